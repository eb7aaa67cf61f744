"""Begins a transaction where the application relies on one.

Like `sqlite3`, the driver begins a transaction only before a write. That is too late for an explicit SERIALIZABLE, for
`with_for_update()`, and for a savepoint, whose RELEASE would otherwise commit.
"""

from typing import Any

from sqlalchemy.dialects.sqlite.base import SQLiteCompiler

from ..statement import Kind, classify
from .migrations import MigratingConnection


class LockingCompiler(SQLiteCompiler):
    """SQLite has no FOR UPDATE, so the compiled statement only records that the clause was requested."""

    needs_write_lock = False

    def for_update_clause(self, select: Any, **kwargs: Any) -> str:
        self.needs_write_lock = True
        return ""


class EngineConnection(MigratingConnection):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.requested_isolation: str | None = None
        """None unless the application has chosen a level."""
        self.begin_mode = self.isolation_level or ""
        """The driver's isolation level to return to after AUTOCOMMIT, such as IMMEDIATE."""

    def prepare_for(self, sql: str, context: Any) -> None:
        super().prepare_for(sql, context)
        if self.in_transaction or self._begin is None:
            return
        if context is not None and getattr(context.compiled, "needs_write_lock", False):
            # Unlike IMMEDIATE, this takes the lock in a database with concurrent transactions too.
            self.execute("BEGIN EXCLUSIVE")
        elif self._needs_transaction(sql):
            self.execute(self._begin)
        self._executor.began_early = self.in_transaction

    def _needs_transaction(self, sql: str) -> bool:
        statement = classify(sql)
        if statement.kind is Kind.SAVEPOINT:
            return True
        if self.requested_isolation != "SERIALIZABLE" or statement.first_word == "vacuum":
            return False
        return statement.kind in (Kind.QUERY, Kind.SCHEMA, Kind.OTHER) and not self.may_suspend_keys_soon()
