"""The tables that `inspectdb` and `flush` see."""

from typing import Any

from django.db.backends.sqlite3 import introspection as sqlite


class DatabaseIntrospection(sqlite.DatabaseIntrospection):
    def get_table_list(self, cursor: Any) -> list[Any]:
        # A node keeps statistics by itself, so `sqlite_stat1` may appear at any time.
        return [table for table in super().get_table_list(cursor) if not table.name.startswith("sqlite_")]
