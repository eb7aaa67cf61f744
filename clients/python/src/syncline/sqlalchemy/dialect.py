"""What differs from SQLAlchemy's dialect for `sqlite3`."""

from typing import Any
from urllib.parse import urlencode

from sqlalchemy import URL, AsyncAdaptedQueuePool, Connection, Engine, NullPool, Pool, QueuePool
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.exc import ArgumentError

import syncline

from .. import options
from ..receipts import LastWrite
from .aio import AsyncEngineConnection, AsyncExecutionContext
from .transactions import EngineConnection, LockingCompiler


class SynclineDialect(SQLiteDialect_pysqlite):
    driver = "http"
    supports_statement_cache = True
    statement_compiler = LockingCompiler
    _connection_class = EngineConnection
    _pool_shares_connections = True

    @classmethod
    def get_async_dialect_cls(cls, url: URL) -> type[SynclineDialect]:
        return AsyncHttpsDialect if cls.driver == "https" else AsyncDialect

    @classmethod
    def import_dbapi(cls) -> Any:
        return syncline

    @classmethod
    def get_pool_class(cls, url: URL) -> type[Pool]:
        return AsyncAdaptedQueuePool if cls.is_async else QueuePool

    @classmethod
    def engine_created(cls, engine: Engine) -> None:
        """Unlike StaticPool, the usual pools lend a connection to one user at a time."""
        assert isinstance(engine.dialect, SynclineDialect)
        engine.dialect._pool_shares_connections = not isinstance(engine.pool, (QueuePool, NullPool))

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
        if url.password:
            query["token"] = url.password
        arguments: dict[str, Any] = {"check_same_thread": False, "factory": self._connection_class}
        if "detect_types" in query:
            arguments["detect_types"] = int(query.pop("detect_types"))
        if "isolation_level" in query:
            arguments["isolation_level"] = query.pop("isolation_level")
        if url.get_backend_name() == "sqlite":
            # Applications that take the database for SQLite, such as MLflow, register what SQLite usually lacks.
            query.setdefault("node_functions", "regexp,percentile")
        scheme = "https" if options.boolean("tls", query.pop("tls", "off")) else self.driver
        return [f"{scheme}://{nodes}/{url.database or ''}?{urlencode(query)}"], arguments

    def on_connect(self) -> Any:
        """Makes an engine read its own writes. Unlike `sqlite3`, the node needs no REGEXP or floor() from Python."""
        last_writes: dict[str, LastWrite] = {}

        def set_up(connection: Any) -> None:
            connection._executor.may_be_shared = self._pool_shares_connections
            # A `do_connect` listener can choose another database for each connection.
            database = connection._options.addresses[0].path
            connection._session.last_write = last_writes.setdefault(database, LastWrite(is_shared=True))

        return set_up

    def _get_server_version_info(self, connection: Connection) -> tuple[int, ...]:
        version = connection.exec_driver_sql("SELECT sqlite_version()").scalar_one()
        return tuple(int(part) for part in version.split("."))

    def get_isolation_level(self, dbapi_connection: Any) -> Any:
        return dbapi_connection.requested_isolation or "SERIALIZABLE"

    def reset_isolation_level(self, dbapi_connection: Any) -> None:
        """SQLAlchemy resets a connection by setting the default level, which is not a request of the application."""
        super().reset_isolation_level(dbapi_connection)  # type: ignore[no-untyped-call]
        if self._on_connect_isolation_level is None:
            dbapi_connection.requested_isolation = None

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


class AsyncDialect(SynclineDialect):
    is_async = True
    has_terminate = True
    supports_statement_cache = True
    supports_server_side_cursors = True
    execution_ctx_cls = AsyncExecutionContext
    _connection_class = AsyncEngineConnection

    def do_terminate(self, dbapi_connection: Any) -> None:
        """The pool calls this after a cancellation, and from the garbage collector, where nothing can be awaited."""
        dbapi_connection._discard()


class AsyncHttpsDialect(AsyncDialect):
    driver = "https"
    supports_statement_cache = True
