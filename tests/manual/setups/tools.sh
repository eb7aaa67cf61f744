# shellcheck shell=bash
# For docs/develop/tools.md: a node with a note, and the tools of `tests/clients/install tools`.

tools=$REPOSITORY/target/clients/tools
PATH=$PATH:$tools/bin
ln -s "$tools/sqlite-jdbc.jar" .

# A page has no network, so DuckDB cannot download it. DuckDB checks its makers' signature on the file.
install_duckdb_extension() {
    duckdb -c "INSTALL '$(find "$tools/" -name sqlite_scanner.duckdb_extension)'"
}

syncline serve --data-dir a 2>a.log &
until syncline health http://127.0.0.1:8080 --role writer; do sleep 0.1; done
syncline shell http://127.0.0.1:8080 -c "CREATE TABLE notes (text); INSERT INTO notes VALUES ('hello')"
