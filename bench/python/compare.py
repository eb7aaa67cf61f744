"""Measures the Python driver beside `libsql` on one private node, and prints a Markdown table.

    SYNCLINE=target/release/syncline target/clients/driver/bin/python bench/python/compare.py [RUNS]

The clients take turns, and each figure is the median of the runs.
"""

import statistics
import sys
import tempfile
import time
from pathlib import Path

import libsql

import syncline

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "clients/python/tests"))

from nodes import Node

ROWS = 100_000
QUERIES = 2_000
FILL = f"""
    CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, quantity INTEGER, price REAL, note TEXT);
    WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
    INSERT INTO items SELECT i, 'item number ' || i, i % 1000, i / 8.0, iif(i % 2, NULL, hex(i)) FROM n;
"""


def fetch_all(db):
    return db.execute("SELECT * FROM items").fetchall()


def fetch_single_rows(db):
    return [db.execute("SELECT * FROM items WHERE id = ?", (1 + i * 37,)).fetchone() for i in range(QUERIES)]


def measure(work, clients, runs):
    """Returns each client's median in seconds. A first round warms the node, and checks that the clients agree."""
    assert work(clients[0]()) == work(clients[1]())
    seconds = [[] for _ in clients]
    for _ in range(runs):
        for connect, samples in zip(clients, seconds, strict=True):
            db = connect()
            start = time.perf_counter()
            work(db)
            samples.append(time.perf_counter() - start)
            db.close()
    return [statistics.median(samples) for samples in seconds]


def main():
    runs = int(sys.argv[1]) if len(sys.argv) > 1 else 11
    with tempfile.TemporaryDirectory() as directory, Node(directory) as node:
        node.configure().start()
        syncline.connect(node.url).executescript(FILL)
        clients = [lambda: syncline.connect(node.url), lambda: libsql.connect(node.url)]
        print("| | `syncline` | `libsql` | ratio of times |\n| --- | --: | --: | --: |")
        ours, theirs = measure(fetch_all, clients, runs)
        print(f"| {ROWS:,} rows of five columns | {ours * 1e3:.0f} ms | {theirs * 1e3:.0f} ms | {ours / theirs:.2f} |")
        ours, theirs = (1e6 * seconds / QUERIES for seconds in measure(fetch_single_rows, clients, runs))
        print(f"| one row by its key | {ours:.0f} µs | {theirs:.0f} µs | {ours / theirs:.2f} |")


if __name__ == "__main__":
    main()
