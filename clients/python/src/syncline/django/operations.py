"""SQL that Django's SQLite backend would get from the local library."""

from collections.abc import Iterable
from typing import Any

from django.db.backends.sqlite3 import operations as sqlite

import syncline


class DatabaseOperations(sqlite.DatabaseOperations):
    def _quote_params_for_last_executed_query(self, params: Iterable[Any]) -> tuple[str, ...]:
        # Django asks SQLite's QUOTE(). That would double the requests under DEBUG, and in a lost
        # transaction its error would hide that of the statement.
        return tuple(_quote(syncline.adapt(value)) for value in params)

    def force_group_by(self) -> list[str]:
        return []


def _quote(value: object) -> str:
    if value is None:
        return "NULL"
    if isinstance(value, int):
        return str(int(value))
    if isinstance(value, float):
        return repr(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return f"X'{value.hex().upper()}'"
    text = str(value).replace("'", "''")
    return f"'{text}'"
