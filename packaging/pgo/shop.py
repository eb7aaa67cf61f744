"""The data and the requests of the small shop that train.py runs."""

import csv
import itertools
import json
import socket
import sqlite3
import time
import uuid
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

ITEMS = 30_000
STORES = 20
RETRY_SECONDS = 30
SCHEMA = """
    CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT NOT NULL, price REAL, stock INTEGER, picture BLOB);
    CREATE TABLE stores (id INTEGER PRIMARY KEY, sold INTEGER NOT NULL);
    CREATE TABLE orders (id INTEGER PRIMARY KEY, item INTEGER, amount INTEGER, at TEXT DEFAULT CURRENT_TIMESTAMP);
    CREATE INDEX orders_by_item ON orders (item);
    CREATE TABLE events (item INTEGER, note TEXT);
    CREATE TABLE carts (token TEXT PRIMARY KEY, contents TEXT);
"""

Json = dict[str, Any]


def write_files(folder: Path) -> None:
    choices = Random(0)
    items = [(n, f"item number {n}", choices.randrange(9999) / 100, n, choices.randbytes(n % 16)) for n in range(ITEMS)]
    with closing(sqlite3.connect(folder / "shop.db")) as database, database:
        database.executescript(SCHEMA)
        database.executemany("INSERT INTO items VALUES (?, ?, ?, ?, ?)", items)
        database.executemany("INSERT INTO stores VALUES (?, 0)", [(n,) for n in range(STORES)])
    with (folder / "visits.csv").open("w", newline="") as file:
        rows = csv.writer(file)
        rows.writerow(["item", "page", "seconds", "referrer", "at"])
        rows.writerows((n, f"/items/{n}", n % 900 / 10, n % 5 or None, "2026-05-01 12:00:00") for n in range(ITEMS))


def statement(sql: str, *values: int | str) -> Json:
    arguments = [{"type": "text" if isinstance(value, str) else "integer", "value": str(value)} for value in values]
    return {"stmt": {"sql": sql, "args": arguments}}


class RequestFailed(Exception):
    """The node has answered with an error."""


class Client:
    """A client of the libSQL protocol. With http.client, requests would arrive too slowly to queue up."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.responses = self.socket.makefile("rb")
        self.baton: str | None = None
        name = uuid.uuid4()
        self.keys = (f"{name}, {number}" for number in itertools.count(1))

    def close(self) -> None:
        self.responses.close()
        self.socket.close()

    def send(self, *requests: Json, headers: str = "") -> None:
        body = json.dumps({"baton": self.baton, "requests": requests}, separators=(",", ":"))
        head = f"POST /v2/pipeline HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n{headers}"
        self.socket.sendall(f"{head}content-length: {len(body)}\r\n\r\n{body}".encode())
        length = 0
        while line := self.responses.readline().strip():
            if line.startswith(b"content-length:"):
                length = int(line.split()[1])
        if length == 0:
            raise ConnectionError("the node closed the connection")
        response = json.loads(self.responses.read(length))
        self.baton = response.get("baton")
        for result in response.get("results", [{"error": response}]):
            if "error" in result:
                raise RequestFailed(result["error"])

    def execute(self, sql: str, *values: int | str, headers: str = "") -> None:
        self.send({"type": "execute", **statement(sql, *values)}, headers=headers)

    def finish(self, sql: str, *values: int | str, headers: str = "") -> None:
        """Also closes the stream."""
        self.send({"type": "execute", **statement(sql, *values)}, {"type": "close"}, headers=headers)


def look_up(client: Client, choices: Random) -> None:
    client.finish("SELECT name, stock FROM items WHERE id = ?", choices.randrange(ITEMS))


def browse(client: Client, choices: Random) -> None:
    first = choices.randrange(ITEMS)
    headers = choices.choice(["", "syncline-values: plain\r\n"])
    client.execute("SELECT * FROM items WHERE id >= ? ORDER BY id LIMIT 50", first, headers=headers)
    client.finish(
        "SELECT name, count(*), sum(amount * price) AS total FROM orders JOIN items ON items.id = item"
        f" WHERE item BETWEEN {first} AND {first + 300} AND name LIKE 'item%' GROUP BY name ORDER BY total LIMIT 5",
        headers=headers,
    )


def record(client: Client, choices: Random) -> None:
    item = choices.randrange(ITEMS)
    if item % 2:
        client.finish("INSERT INTO events VALUES (?, ?)", item, "viewed from the front page")
    else:
        client.finish("INSERT INTO orders (item, amount) VALUES (?, 1)", item)


def order(begin: str, client: Client, choices: Random) -> None:
    item, amount = choices.randrange(ITEMS), choices.randint(1, 5)
    client.execute(begin)
    if item % 3 == 0:
        client.execute("SELECT price FROM items WHERE id = ?", item)
    client.execute("UPDATE items SET stock = stock - ? WHERE id = ?", amount, item)
    client.execute("SELECT stock FROM items WHERE id = ?", item)
    client.execute("UPDATE stores SET sold = sold + ? WHERE id = ?", amount, item % STORES)
    if item % 2:
        client.execute("INSERT INTO orders (item, amount) VALUES (?, ?) RETURNING id", item, amount)
    else:
        client.execute("INSERT INTO events VALUES (?, 'reserved at ' || CURRENT_TIMESTAMP)", item)
    client.finish("COMMIT")


def replace_cart(client: Client, choices: Random) -> None:
    """Sends a batch with an idempotency key, as drivers do."""
    steps = [
        statement("BEGIN"),
        statement("DELETE FROM carts WHERE token = ?", f"cart-{choices.randrange(500)}"),
        statement("REPLACE INTO carts VALUES (?, json_array(?))", f"cart-{choices.randrange(500)}", "tea"),
        statement("COMMIT"),
    ]
    for number, step in enumerate(steps[1:]):
        step["condition"] = {"type": "ok", "step": number}
    headers = f"idempotency-key: {next(client.keys)}\r\n"
    client.send({"type": "batch", "batch": {"steps": steps}}, {"type": "close"}, headers=headers)


Workload = Callable[[Client, Random], None]


def run_with_retries(workload: Workload, client: Client, choices: Random) -> None:
    """Conflicts are expected, and a busy machine can cause a failover. An error that lasts is raised."""
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            return workload(client, choices)
        except RequestFailed:
            if time.monotonic() > deadline:
                raise
            with suppress(RequestFailed):
                client.send({"type": "close"})


# Each workload, with the number of its runs.
WORKLOADS: list[tuple[Workload, int]] = [
    (record, 12_000),
    (partial(order, "BEGIN CONCURRENT"), 5_000),
    (partial(order, "BEGIN IMMEDIATE"), 1_500),
    (replace_cart, 2_000),
    (look_up, 25_000),
    (browse, 1_500),
]
