# shellcheck shell=bash
# The databases of two shops, which use the same ids.

sqlite3 north.db "CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT)" &&
    cp north.db south.db &&
    sqlite3 north.db "INSERT INTO orders VALUES (1, 'lamp'), (2, 'desk')" &&
    sqlite3 south.db "INSERT INTO orders VALUES (1, 'rug')"
