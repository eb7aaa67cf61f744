# shellcheck shell=bash
# The mirror (job 1) and the read replica of docs/setups/sqlite-file.md, with its row.

sqlite3 app.db "PRAGMA journal_mode = WAL; CREATE TABLE notes (id INTEGER PRIMARY KEY, text);
    INSERT INTO notes (text) VALUES ('edited')" || return
sed -n '/^# b.toml$/,/^mirror.source/p' "$REPOSITORY/docs/setups/sqlite-file.md" >b.toml
syncline serve --mirror app.db >a.log 2>&1 &
until syncline status http://127.0.0.1:8079; do sleep 0.1; done
syncline serve -c b.toml >b.log 2>&1 &
until syncline status http://127.0.0.1:8179; do sleep 0.1; done
