"""The work of the servers alone: decoding the log, and then plain bulk statements in the copy."""

import time
from contextlib import closing

from databases import ServerDatabase

ROWS_PER_INSERT = 100


def inserts(rows: int) -> list[str]:
    values = [f"({key}, 0, '{'x' * 96}')" for key in range(rows)]
    groups = (values[first : first + ROWS_PER_INSERT] for first in range(0, rows, ROWS_PER_INSERT))
    return [f"INSERT INTO t VALUES {', '.join(group)}" for group in groups]


def seconds_of(database: ServerDatabase, *statements: str) -> float:
    with closing(database.connect()) as session:
        began = time.monotonic()
        session.sql(*statements)
        return time.monotonic() - began


class Floor:
    """It sends neither the log nor the changed rows anywhere, and checks nothing."""

    def __init__(self, source: ServerDatabase, copy: ServerDatabase) -> None:
        self.source = source
        self.copy = copy

    def before_backlog(self) -> None:
        if self.source.engine == "postgres":
            self.source.sql("SELECT pg_create_logical_replication_slot('floor', 'test_decoding')")

    def decoding(self) -> float:
        if self.source.engine != "postgres":
            return 0
        seconds = seconds_of(self.source, "SELECT count(*) FROM pg_logical_slot_peek_changes('floor', NULL, NULL)")
        self.source.sql("SELECT pg_drop_replication_slot('floor')")
        return seconds

    def writing(self, *statements: str) -> float:
        return seconds_of(self.copy, "BEGIN", *statements, "COMMIT")
