"""Migrations. Django rebuilds a table to alter it, and with foreign keys on, dropping the old one cascades."""

from contextlib import ExitStack, suppress
from types import TracebackType
from typing import Any

from django.db import Error
from django.db.backends.sqlite3 import schema as sqlite

import syncline


class DatabaseSchemaEditor(sqlite.DatabaseSchemaEditor):
    def __enter__(self) -> DatabaseSchemaEditor:
        try:
            super().__enter__()
        except Error:
            # Foreign keys may be off already, as when BEGIN timed out.
            self._restore_foreign_keys()
            raise
        self.connection.open_schema_editors += 1
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        # If its check of foreign keys fails, Django's editor leaves the transaction open and foreign keys off.
        # At a node that blocks other clients' writes, and the check fails whenever the transaction was lost.
        try:
            if error is None:
                with ExitStack() as transaction:
                    if self.atomic_migration:
                        transaction.push(self.atomic)
                    for sql in self.deferred_sql:
                        self.execute(sql, None)
                    self.connection.check_constraints()
            elif self.atomic_migration:
                self.atomic.__exit__(kind, error, traceback)
        finally:
            self.connection.open_schema_editors -= 1
            self._restore_foreign_keys()

    def _restore_foreign_keys(self) -> None:
        """Switches them on, or else closes the connection: the next one has them on."""
        if self.connection.open_schema_editors or self.connection.in_atomic_block:
            return
        try:
            self.connection.enable_constraint_checking()
        except Error:
            with suppress(Error):
                self.connection.close()

    def quote_value(self, value: Any) -> Any:
        return super().quote_value(syncline.adapt(value))
