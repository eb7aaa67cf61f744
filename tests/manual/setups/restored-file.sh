# shellcheck shell=bash
# A writer, which is the first job, and a reader of its file. Both have the empty table notes.

# shellcheck source=/dev/null
. "$REPOSITORY/tests/manual/setups/repair.sh"

cat >reader.toml <<'TOML'
[node]
name = "reader"
data_dir = "reader"
listen = "127.0.0.1:8180"
admin_listen = "127.0.0.1:8179"

[databases.main]
role = "reader"
backing = "sqlite:../writer/main.db"
TOML

syncline serve --data-dir writer 2>writer.log &
eventually syncline health http://127.0.0.1:8080 --role writer || return
syncline shell http://127.0.0.1:8080 -c "CREATE TABLE notes (id INTEGER PRIMARY KEY, text)" || return
syncline serve -c reader.toml 2>reader.log &
eventually syncline shell http://127.0.0.1:8180 -c "SELECT * FROM notes"
