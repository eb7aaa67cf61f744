"""Retries a transaction with the driver and with SQLAlchemy. Copy the functions `retrying` and `can_retry`.

Each transaction adds 1 to a counter of 100. During its first attempt, another connection adds 10.
The database needs `transactions = "concurrent"`.
"""

import os
import random
import time
from collections.abc import Callable

import sqlalchemy as sa

import syncline


def retrying[T](transaction: Callable[[], T]) -> T:
    attempt = 1
    while True:
        try:
            return transaction()
        except (syncline.OperationalError, sa.exc.OperationalError) as caught:
            if attempt == 20 or not can_retry(getattr(caught, "orig", caught)):
                raise
        time.sleep(random.random() * 0.005 * attempt)
        attempt += 1


def can_retry(error: object) -> bool:
    """Whether the transaction has conflicted, or was rolled back by a failover or a time limit."""
    if not isinstance(error, syncline.OperationalError):
        return False
    is_lost = error.code in ("TRANSACTION_ROLLED_BACK", "TRANSACTION_TIMEOUT")
    return is_lost or error.sqlite_errorname == "SQLITE_BUSY_SNAPSHOT"


url = os.environ["SYNCLINE_URL"]
db = syncline.connect(url)
other = syncline.connect(url, isolation_level=None)
engine = sa.create_engine(f"syncline+{url}")
# Like `sqlite3`, the driver begins a transaction only at the first write. BEGIN makes it include the reads.
sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))


def with_driver() -> None:
    with db:
        db.execute("BEGIN")
        (n,) = db.execute("SELECT n FROM counter").fetchone()
        think()
        db.execute("UPDATE counter SET n = ?", (n + 1,))


def with_sqlalchemy() -> None:
    with engine.begin() as connection:
        n = connection.scalar(sa.text("SELECT n FROM counter"))
        think()
        connection.execute(sa.text("UPDATE counter SET n = :n"), {"n": n + 1})


def think() -> None:
    global attempts
    attempts += 1
    if attempts == 1:
        other.execute("UPDATE counter SET n = n + 10")


for increment in (with_driver, with_sqlalchemy):
    other.executescript("DROP TABLE IF EXISTS counter; CREATE TABLE counter AS SELECT 100 AS n")
    attempts = 0
    retrying(increment)
    print(f"{increment.__name__}: {attempts} attempts, {other.execute('SELECT n FROM counter').fetchone()[0]}")
