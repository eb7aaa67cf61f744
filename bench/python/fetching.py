"""Queries through DB-API alone, without an ORM."""

import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

QUERIES = 2_000

Fetch = Callable[[Any, int], list[Any]]


def load_statements(rows: int) -> list[str]:
    return [
        "CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, quantity INTEGER, price REAL, note TEXT)",
        f"""WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
            INSERT INTO items SELECT i, 'item number ' || i, i % 1000, i / 8.0, iif(i % 2, NULL, hex(i)) FROM n""",
    ]


def all_rows(db: Any, rows: int) -> list[Any]:
    return db.execute("SELECT * FROM items LIMIT ?", (rows,)).fetchall()


def single_rows(db: Any, rows: int) -> list[Any]:
    return [db.execute("SELECT * FROM items WHERE id = ?", (1 + i * 37 % rows,)).fetchone() for i in range(QUERIES)]


def rows_per_second(driver: Any, url: str, fetch: Fetch, rows: int) -> float:
    with closing(driver.connect(url)) as db:
        began = time.perf_counter()
        fetched = fetch(db, rows)
        return len(fetched) / (time.perf_counter() - began)
