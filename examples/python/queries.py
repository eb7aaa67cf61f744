"""A transaction, a query and an error, with the DB-API driver."""

import os

import syncline

db = syncline.connect(os.environ["SYNCLINE_URL"], token=os.environ.get("SYNCLINE_TOKEN"))
db.executescript("""
    DROP TABLE IF EXISTS py_orders;
    CREATE TABLE py_orders (id INTEGER PRIMARY KEY, item TEXT UNIQUE, quantity INTEGER);
""")
with db:  # commits, or rolls back after an exception
    db.executemany("INSERT INTO py_orders (item, quantity) VALUES (?, ?)", [("apple", 3), ("pear", 4)])

db.row_factory = syncline.Row
for row in db.execute("SELECT * FROM py_orders WHERE quantity >= :least ORDER BY id", {"least": 3}):
    print(row["item"], row["quantity"])

try:
    with db:
        db.execute("INSERT INTO py_orders (item) VALUES ('pear')")
except syncline.IntegrityError as error:
    print(error.sqlite_errorname)
db.close()
