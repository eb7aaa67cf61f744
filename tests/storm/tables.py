"""The tables under test, and their contents in a form that does not depend on generated keys."""

import sqlite3
from collections import Counter
from contextlib import closing

COUNTERS = 4
SCHEMA = [
    # `request` is not unique, so that a request that runs twice leaves two rows.
    "CREATE TABLE IF NOT EXISTS requests (id INTEGER PRIMARY KEY, request INTEGER NOT NULL)",
    "CREATE TABLE IF NOT EXISTS counters (id INTEGER PRIMARY KEY, value INTEGER)",
    "CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, author REFERENCES requests (id), counter, text)",
    # Only operators write to these two tables.
    "CREATE TABLE IF NOT EXISTS edits (request INTEGER PRIMARY KEY)",
    "CREATE TABLE IF NOT EXISTS settings (name TEXT PRIMARY KEY NOT NULL, value)",
    *(f"INSERT OR IGNORE INTO counters VALUES ({number}, 0)" for number in range(COUNTERS)),
]
QUERIES = [f"SELECT * FROM {table} ORDER BY 1" for table in ("requests", "counters", "notes", "edits", "settings")]


def new_database():
    connection = sqlite3.connect(":memory:", isolation_level=None)
    for statement in SCHEMA:
        connection.execute(statement)
    return connection


def state_of_rows(requests, counters, notes, edits, settings):
    """Renames the generated keys in the results of QUERIES.

    A key of `requests` becomes the request's id. Notes lose their keys, but those of one counter stay in key order:
    their transactions depend on each other, so they must get keys in the same order as on plain SQLite.
    """
    request_of = dict(requests)
    renamed = [(counter, request_of.get(author), *rest) for _, author, counter, *rest in notes]
    return {
        "requests": sorted(request_of.values()),
        "counters": counters,
        "notes": sorted(renamed, key=lambda note: note[0]),
        "edits": [request for (request,) in edits],
        "settings": settings,
    }


def state_of(connection):
    return state_of_rows(*(connection.execute(query).fetchall() for query in QUERIES))


def state_of_file(path):
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True, timeout=30)) as connection:
        connection.execute("BEGIN")
        return state_of(connection)


def markers(state):
    """Counts how often each request has taken effect."""
    return Counter(state["requests"] + state["edits"])


def difference(expected, found):
    for table, rows in expected.items():
        if found[table] != rows:
            missing = list(Counter(rows) - Counter(found[table]))
            extra = list(Counter(found[table]) - Counter(rows))
            return f"{table} lacks {missing[:5]} and adds {extra[:5]}" if missing or extra else f"{table} is reordered"
    return None
