"""The connection and its cursor."""

from __future__ import annotations

import datetime
import decimal
from collections.abc import Iterable, Mapping
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError
from django.db.backends.sqlite3 import base as sqlite
from django.utils.asyncio import async_unsafe
from django.utils.dateparse import parse_date, parse_datetime, parse_time
from django.utils.functional import cached_property

import syncline

from .client import DatabaseClient
from .creation import DatabaseCreation
from .features import DatabaseFeatures
from .operations import DatabaseOperations
from .schema import DatabaseSchemaEditor

# What Django's SQLite backend registers with `sqlite3`.
syncline.register_converter("bool", lambda value: value == b"1")
syncline.register_converter("date", sqlite.decoder(parse_date))
syncline.register_converter("time", sqlite.decoder(parse_time))
syncline.register_converter("datetime", sqlite.decoder(parse_datetime))
syncline.register_converter("timestamp", sqlite.decoder(parse_datetime))
syncline.register_adapter(decimal.Decimal, str)
syncline.register_adapter(datetime.date, sqlite.adapt_date)
syncline.register_adapter(datetime.datetime, sqlite.adapt_datetime)

DEFAULT_OPTIONS = {
    # A request must see what the one before it wrote, although another process served that one.
    "read": "writer",
    # Django does not retry a transaction, and one that begins by reading can fail at its first write.
    "transaction_mode": "IMMEDIATE",
}

LOST_TRANSACTION_CODES = ("TRANSACTION_ROLLED_BACK", "TRANSACTION_TIMEOUT")


class DatabaseWrapper(sqlite.DatabaseWrapper):
    # `vendor` stays "sqlite": it selects the SQL of Django's expressions, and of other packages.
    display_name = "Syncline"
    transaction_modes = sqlite.DatabaseWrapper.transaction_modes | {"CONCURRENT"}

    Database = syncline
    SchemaEditorClass = DatabaseSchemaEditor
    client_class = DatabaseClient
    creation_class = DatabaseCreation
    features_class = DatabaseFeatures
    ops_class = DatabaseOperations

    #: While a schema editor is open, foreign keys are off, also on a connection that replaces a closed one.
    open_schema_editors = 0
    _lost_savepoint: str | None = None

    def get_connection_params(self) -> dict[str, Any]:
        settings = self.settings_dict
        if not str(settings["NAME"]).startswith(("http://", "https://")):
            raise ImproperlyConfigured(
                f"settings.DATABASES[{self.alias!r}]['NAME'] is not the address of a database. "
                "Write it as 'http://HOST:8080/DATABASE', or several of them with commas."
            )
        params = {
            "token": settings["PASSWORD"] or None,
            "detect_types": syncline.PARSE_DECLTYPES | syncline.PARSE_COLNAMES,
            **DEFAULT_OPTIONS,
            **settings["OPTIONS"],
            "url": settings["NAME"],
            "foreign_keys": self.open_schema_editors == 0,
            # Django checks this itself, and lets a test's live server share a connection.
            "check_same_thread": False,
        }

        mode = params.pop("transaction_mode")
        self.transaction_mode = mode.upper() if mode else None
        if mode and self.transaction_mode not in self.transaction_modes:
            raise ImproperlyConfigured(
                f"settings.DATABASES[{self.alias!r}]['OPTIONS']['transaction_mode'] is {mode!r}. "
                f"Use one of {', '.join(sorted(self.transaction_modes))}, or None."
            )
        self.init_commands = params.pop("init_command", "").split(";")
        return params

    @async_unsafe
    def get_new_connection(self, conn_params: dict[str, Any]) -> syncline.Connection:
        connection = syncline.connect(**conn_params)
        try:
            for command in self.init_commands:
                if command.strip():
                    connection.execute(command)
        except BaseException:
            connection.close()
            raise
        return connection

    def create_cursor(self, name: str | None = None) -> Any:
        return self.connection.cursor(factory=FormatCursor)

    def _savepoint_rollback(self, sid: str) -> None:
        # If this raises, Django rolls the outer block back without an error, so an application that has caught
        # the inner block's error takes the outer one for committed. Instead, let the outer COMMIT fail.
        try:
            super()._savepoint_rollback(sid)
        except DatabaseError as error:
            if getattr(error.__cause__, "code", None) not in LOST_TRANSACTION_CODES:
                raise
            self._lost_savepoint = sid

    def _savepoint_commit(self, sid: str) -> None:
        # Django releases a savepoint after it has rolled back to it.
        if sid != self._lost_savepoint:
            super()._savepoint_commit(sid)

    @cached_property
    def sqlite_version(self) -> tuple[int, ...]:
        """The version of the node's SQLite."""
        # The driver's own cursor keeps this out of the query log, and out of `assertNumQueries`.
        self.ensure_connection()
        with self.wrap_database_errors:
            (version,) = self.connection.execute("SELECT sqlite_version()").fetchone()
        return tuple(int(part) for part in version.split("."))

    def get_database_version(self) -> Any:
        return self.sqlite_version

    def is_usable(self) -> bool:
        try:
            self.connection.execute("SELECT 1")
        except syncline.Error:
            return False
        return True

    def is_in_memory_db(self) -> bool:
        return False


class FormatCursor(syncline.Cursor):
    """Translates Django's placeholders, `%s` and `%(name)s`, to SQLite's."""

    convert_query = sqlite.SQLiteCursorWrapper.convert_query

    def execute(self, sql: str, parameters: Any = None, /) -> FormatCursor:
        if parameters is None:
            super().execute(sql)
        else:
            super().execute(self._translate(sql, parameters), parameters)
        return self

    def executemany(self, sql: str, rows: Iterable[Any], /) -> FormatCursor:
        rows = list(rows)
        super().executemany(self._translate(sql, rows[0] if rows else ()), rows)
        return self

    def _translate(self, sql: str, parameters: Any) -> str:
        names = list(parameters) if isinstance(parameters, Mapping) else None
        return str(self.convert_query(sql, param_names=names))
