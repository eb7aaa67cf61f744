"""The connection and its cursor."""

import datetime
import decimal
from collections.abc import Iterable, Mapping
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db.backends.sqlite3 import base as sqlite
from django.utils.asyncio import async_unsafe
from django.utils.dateparse import parse_date, parse_datetime, parse_time
from django.utils.functional import cached_property

import syncline

from .client import DatabaseClient
from .creation import DatabaseCreation
from .features import DatabaseFeatures
from .introspection import DatabaseIntrospection
from .operations import DatabaseOperations
from .schema import DatabaseSchemaEditor
from .transactions import LostTransactions

# What Django's SQLite backend registers with `sqlite3`.
syncline.register_converter("bool", lambda value: value == b"1")
syncline.register_converter("date", sqlite.decoder(parse_date))
syncline.register_converter("time", sqlite.decoder(parse_time))
syncline.register_converter("datetime", sqlite.decoder(parse_datetime))
syncline.register_converter("timestamp", sqlite.decoder(parse_datetime))
syncline.register_adapter(decimal.Decimal, str)
syncline.register_adapter(datetime.date, sqlite.adapt_date)
syncline.register_adapter(datetime.datetime, sqlite.adapt_datetime)


class DatabaseWrapper(LostTransactions, sqlite.DatabaseWrapper):
    # `vendor` stays "sqlite": it selects the SQL of Django's expressions, and of other packages.
    display_name = "Syncline"

    Database = syncline
    SchemaEditorClass = DatabaseSchemaEditor
    client_class = DatabaseClient
    creation_class = DatabaseCreation
    features_class = DatabaseFeatures
    introspection_class = DatabaseIntrospection
    ops_class = DatabaseOperations

    #: While a schema editor is open, foreign keys are off, also on a connection that replaces a closed one.
    open_schema_editors = 0

    def connect(self) -> None:
        # django-tasks-db assigns EXCLUSIVE to a closed connection, and connecting resets the mode from the settings.
        wants_lock = getattr(self, "transaction_mode", None) == "EXCLUSIVE"
        super().connect()
        if wants_lock:
            self.transaction_mode = "EXCLUSIVE"

    def get_connection_params(self) -> dict[str, Any]:
        settings = self.settings_dict
        if not str(settings["NAME"]).startswith(("http://", "https://")):
            raise ImproperlyConfigured(
                f"settings.DATABASES[{self.alias!r}]['NAME'] is not the address of a database. "
                "Write it as 'http://HOST:8080/DATABASE', or several of them with commas."
            )
        params = super().get_connection_params()
        del params["database"], params["uri"]
        # Django does not retry a transaction, and one that begins by reading can fail at its first write.
        if "transaction_mode" not in settings["OPTIONS"]:
            self.transaction_mode = "IMMEDIATE"
        return {
            "token": settings["PASSWORD"] or None,
            # A request must see what the one before it wrote, although another process served that one.
            "read": "writer",
            **params,
            "url": settings["NAME"],
            "foreign_keys": False if self.open_schema_editors else params.get("foreign_keys") or None,
        }

    @async_unsafe
    def get_new_connection(self, conn_params: dict[str, Any]) -> syncline.Connection:
        connection = syncline.connect(**conn_params)
        # Django keeps one transaction state for the connection, in whichever task or thread it runs.
        connection._executor.may_be_shared = False
        # Django needs foreign keys, but turning them on explicitly would let DROP TABLE cascade.
        session = connection._session
        session.requires_foreign_keys = True
        session.has_chosen_read = bool(self.settings_dict["OPTIONS"].get("read"))
        if not self.open_schema_editors and not session.has_explicit_foreign_keys:
            session.settings.pop("foreign_keys", None)
        try:
            for command in self.init_commands:
                if command.strip():
                    connection.execute(command)
        except BaseException:
            connection.close()
            raise
        return connection

    def enable_constraint_checking(self) -> None:
        self.ensure_connection()
        with self.wrap_database_errors:
            self.connection._resume_foreign_keys()

    def create_cursor(self, name: str | None = None) -> Any:
        return self.connection.cursor(factory=FormatCursor)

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
        if isinstance(parameters, (tuple, list)) and "%%" not in sql:
            # Without escapes, this equals Django's much slower regular expression.
            return sql.replace("%s", "?")
        names = list(parameters) if isinstance(parameters, Mapping) else None
        return str(self.convert_query(sql, param_names=names))
