"""The application beside a mirror, which writes to its own SQLite file."""

import sqlite3
import threading

from world import DATABASE


class Application:
    def __init__(self, ledger, node):
        self._ledger = ledger
        self._lock = threading.Lock()
        self.open(node)

    def open(self, node):
        self.node = node
        node.folder.mkdir(exist_ok=True)
        file = node.folder / "application.db"
        self._connection = sqlite3.connect(file, isolation_level=None, timeout=60, check_same_thread=False)
        self.execute("PRAGMA journal_mode = WAL")

    def close(self):
        self._connection.close()

    def execute(self, sql):
        with self._lock:
            self._connection.execute(sql).fetchall()

    def write(self, origin, statements):
        with self._lock:
            request = self._ledger.begin(DATABASE, origin, statements)
            for sql in ["BEGIN IMMEDIATE", *request.statements, "COMMIT"]:
                self._connection.execute(sql).fetchall()
            request.succeed()
            return request
