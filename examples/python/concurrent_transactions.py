"""Another client updates an account during two concurrent transactions. Only the one that has read the balance fails.

The final balance includes both deposits and one withdrawal, because the failed transaction wrote nothing.
"""

import os

import syncline

url, token = os.environ["SYNCLINE_URL"], os.environ.get("SYNCLINE_TOKEN")
db = syncline.connect(url, token=token)
other = syncline.connect(url, token=token, isolation_level=None)
other.executescript("""
    DROP TABLE IF EXISTS py_accounts;
    CREATE TABLE py_accounts (id INTEGER PRIMARY KEY, balance INTEGER);
    INSERT INTO py_accounts VALUES (1, 70);
""")

for reads_first in (False, True):
    try:
        with db:
            db.execute("BEGIN CONCURRENT")
            if reads_first:
                db.execute("SELECT balance FROM py_accounts WHERE id = 1")
            db.execute("UPDATE py_accounts SET balance = balance - 10 WHERE id = 1")
            other.execute("UPDATE py_accounts SET balance = balance + 1 WHERE id = 1")
        print(f"{reads_first=}: committed")
    except syncline.OperationalError as error:
        print(f"{reads_first=}: {error.sqlite_errorname}")
print("balance:", other.execute("SELECT balance FROM py_accounts WHERE id = 1").fetchone()[0])
