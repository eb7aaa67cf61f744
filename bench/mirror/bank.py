"""The measured application, and the reader that watches a copy of its file."""

import os
import sqlite3
import time
from collections import namedtuple
from contextlib import closing
from random import Random

Outcome = namedtuple("Outcome", "locked wal_bytes")

POLL_SECONDS = 0.002
STUCK_SECONDS = 5


class Bank:
    """Each transaction reads, updates a random account and appends an event. It has no busy timeout."""

    def __init__(self, path):
        self.path = path
        self.db = sqlite3.connect(path, isolation_level=None, timeout=0)
        self.random = Random(0)
        self.accounts = 0

    def create(self, accounts, note_bytes):
        self.accounts = accounts
        self.db.executescript(f"""
            PRAGMA journal_mode = OFF;
            CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance, note);
            CREATE TABLE events (id INTEGER PRIMARY KEY, at);
            WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {accounts})
            INSERT INTO accounts SELECT n, 1000, hex(randomblob({note_bytes // 2})) FROM numbers;
            PRAGMA journal_mode = WAL;
            PRAGMA synchronous = NORMAL;
        """)
        self.transact()

    def query(self, sql):
        return self.db.execute(sql).fetchall()

    def last_event(self):
        return self.query("SELECT max(id) FROM events")[0][0]

    def transact(self):
        """Returns whether it committed."""
        account = self.random.randint(1, self.accounts)
        try:
            self.db.execute("BEGIN")
            (balance,) = self.db.execute("SELECT balance FROM accounts WHERE id = ?", [account]).fetchone()
            self.db.execute("UPDATE accounts SET balance = ? WHERE id = ?", [balance + 1, account])
            self.db.execute("INSERT INTO events (at) VALUES (?)", [time.monotonic()])
            self.db.execute("COMMIT")
        except sqlite3.OperationalError as error:
            if "database is locked" not in str(error):
                raise
            self.db.rollback()
            return False
        return True

    def run_paced(self, rate, seconds):
        began = time.monotonic()
        locked = 0
        wal_bytes = 0
        for number in range(int(rate * seconds)):
            # The jitter keeps the commits from locking step with a replicator's timer.
            time.sleep(max(0, began + (number + self.random.random()) / rate - time.monotonic()))
            locked += not self.transact()
            wal_bytes = max(wal_bytes, os.path.getsize(f"{self.path}-wal"))
        return Outcome(locked, wal_bytes)

    def run_unpaced(self, seconds):
        """Returns the commits a second, and the size of the WAL."""
        began = time.monotonic()
        commits = 0
        while (elapsed := time.monotonic() - began) < seconds:
            commits += self.transact()
        return commits / elapsed, os.path.getsize(f"{self.path}-wal")


def events_after(copy, seen):
    """Connects anew each time, because Litestream writes the pages of its copy past SQLite."""
    try:
        with closing(sqlite3.connect(f"file:{copy}?mode=ro", uri=True, timeout=0)) as db:
            return db.execute("SELECT id, at FROM events WHERE id > ? ORDER BY id", [seen]).fetchall()
    except sqlite3.DatabaseError:
        return []


def watch_lags(copy, seen, last_event):
    """For each event after `seen`, the seconds until the copy showed it. `last_event` is a future."""
    lags = []
    deadline = time.monotonic() + STUCK_SECONDS
    while not last_event.done() or seen < last_event.result():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{copy} stays at event {seen}")
        if events := events_after(copy, seen):
            now = time.monotonic()
            lags += [now - at for _, at in events]
            seen = events[-1][0]
            deadline = now + STUCK_SECONDS
        time.sleep(POLL_SECONDS)
    return lags
