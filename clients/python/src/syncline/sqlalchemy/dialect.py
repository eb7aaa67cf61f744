"""What differs from SQLAlchemy's dialect for `sqlite3`."""

from typing import Any
from urllib.parse import urlencode

from sqlalchemy import URL, Connection, Pool, QueuePool
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.exc import ArgumentError

import syncline

from .migrations import MigratingConnection


class _Connection(MigratingConnection):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.requested_isolation = "SERIALIZABLE"
        self.begin_mode = self.isolation_level or ""
        """The driver's isolation level to return to after AUTOCOMMIT, such as IMMEDIATE."""


class SynclineDialect(SQLiteDialect_pysqlite):
    driver = "http"
    supports_statement_cache = True

    @classmethod
    def import_dbapi(cls) -> Any:
        return syncline

    @classmethod
    def get_pool_class(cls, url: URL) -> type[Pool]:
        return QueuePool

    def create_connect_args(self, url: URL) -> tuple[list[str], dict[str, Any]]:
        """SQLAlchemy's URL has room for one host, so `?nodes=b:8080,c:8080` names the others."""
        if not url.host:
            raise ArgumentError("the URL names no node; write syncline://HOST:PORT/DATABASE")
        if url.username:
            raise ArgumentError("the URL has a user name; write a token as the password: syncline://:TOKEN@HOST:PORT")
        query = {name: ",".join(values) for name, values in url.normalized_query.items()}
        nodes = f"[{url.host}]" if ":" in url.host else url.host
        if url.port is not None:
            nodes += f":{url.port}"
        if "nodes" in query:
            nodes += f",{query.pop('nodes')}"
        arguments: dict[str, Any] = {"token": url.password, "check_same_thread": False, "factory": _Connection}
        if "detect_types" in query:
            arguments["detect_types"] = int(query.pop("detect_types"))
        if "isolation_level" in query:
            arguments["isolation_level"] = query.pop("isolation_level")
        return [f"{self.driver}://{nodes}/{url.database or ''}?{urlencode(query)}"], arguments

    def on_connect(self) -> Any:
        """The node has REGEXP and floor() itself."""
        return None

    def _get_server_version_info(self, connection: Connection) -> tuple[int, ...]:
        version = connection.exec_driver_sql("SELECT sqlite_version()").scalar_one()
        return tuple(int(part) for part in version.split("."))

    def get_isolation_level(self, dbapi_connection: Any) -> Any:
        return dbapi_connection.requested_isolation

    def set_isolation_level(self, dbapi_connection: Any, level: str) -> None:
        """READ UNCOMMITTED changes nothing, as in SQLite without a shared cache."""
        if level == "AUTOCOMMIT":
            dbapi_connection.isolation_level = None
        else:
            dbapi_connection.isolation_level = dbapi_connection.begin_mode
            dbapi_connection.requested_isolation = level

    def do_execute(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        cursor.connection.prepare_for(statement, context)
        cursor.execute(statement, parameters)

    def do_execute_no_params(self, cursor: Any, statement: str, context: Any = None) -> None:
        self.do_execute(cursor, statement, (), context)

    def do_executemany(self, cursor: Any, statement: str, parameters: Any, context: Any = None) -> None:
        cursor.connection.prepare_for(statement, context)
        cursor.executemany(statement, parameters)

    def do_rollback(self, dbapi_connection: Any) -> None:
        """The pool calls this when it takes a connection back."""
        super().do_rollback(dbapi_connection)  # type: ignore[no-untyped-call]
        if not dbapi_connection.in_transaction:
            dbapi_connection.end_migration()


class SynclineHttpsDialect(SynclineDialect):
    driver = "https"
    supports_statement_cache = True
