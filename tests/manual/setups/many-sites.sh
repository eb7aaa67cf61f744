# shellcheck shell=bash
# The databases of two shops, which use the same ids.

# Usage: token_works SITE. The gateway takes up to a second to read a new token.
token_works() {
    SYNCLINE_TOKEN_FILE=$1.token syncline sync "$1.db" 'https://localhost:8090?ca=cert.pem' --site "shop=$1" --create --dry-run
}

sqlite3 north.db "CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT)" &&
    cp north.db south.db &&
    sqlite3 north.db "INSERT INTO orders VALUES (1, 'lamp'), (2, 'desk')" &&
    sqlite3 south.db "INSERT INTO orders VALUES (1, 'rug')"
