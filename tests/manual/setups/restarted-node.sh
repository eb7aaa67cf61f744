# shellcheck shell=bash
# A single node that has stored a row, and has been stopped and started again.

syncline serve >old.log 2>&1 &
until syncline shell http://127.0.0.1:8080 -c "CREATE TABLE IF NOT EXISTS notes (text)"; do sleep 0.1; done
syncline shell http://127.0.0.1:8080 -c "INSERT INTO notes VALUES ('first')" || return
kill $!
syncline serve >new.log 2>&1 &
until syncline status http://127.0.0.1:8079; do sleep 0.1; done
