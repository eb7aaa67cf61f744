"""Prints all that a restore must keep of a SQLite file: its mode, settings, schema in order, rows and rowids."""

import os
import sqlite3
import sys
from contextlib import closing

SETTINGS = ["page_size", "auto_vacuum", "encoding", "user_version", "application_id"]
STORED_TABLES = """
    SELECT name, wr FROM pragma_table_list JOIN sqlite_schema USING (name) WHERE rootpage > 0 ORDER BY name
"""


def compare_without_case(left, right):
    return (left.casefold() > right.casefold()) - (left.casefold() < right.casefold())


def dump(database):
    for setting in SETTINGS:
        print(setting, *database.execute(f"PRAGMA {setting}"))
    for entry in database.execute("SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY rowid"):
        print(ascii(entry))
    for table, without_rowid in database.execute(STORED_TABLES).fetchall():
        # The rowids of SQLite's own tables have no meaning.
        columns = "*" if without_rowid or table.startswith("sqlite_") else "_rowid_, *"
        for row in sorted(map(ascii, database.execute(f'SELECT {columns} FROM "{table}" NOT INDEXED'))):
            print(table, row)


print("mode", oct(os.stat(sys.argv[1]).st_mode))
with closing(sqlite3.connect(sys.argv[1], timeout=60)) as connection:
    connection.text_factory = lambda text: text.decode(errors="surrogateescape")
    # SQLite cannot read some of Anki's tables without a collation of this name.
    connection.create_collation("unicase", compare_without_case)
    dump(connection)
