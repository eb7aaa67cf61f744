"""The DB-API connection."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import Any, Literal, NoReturn

from . import errors, options
from .cursor import Cursor, Parameters, RowFactory
from .errors import NotSupportedError, ProgrammingError
from .executor import Executor
from .session import Session

_ISOLATION_LEVELS = ("", "DEFERRED", "IMMEDIATE", "EXCLUSIVE", "CONCURRENT")


class Connection:
    """A connection to one database, at one node at a time. `connect` describes the options."""

    Warning = errors.Warning
    Error = errors.Error
    InterfaceError = errors.InterfaceError
    DatabaseError = errors.DatabaseError
    DataError = errors.DataError
    OperationalError = errors.OperationalError
    IntegrityError = errors.IntegrityError
    InternalError = errors.InternalError
    ProgrammingError = errors.ProgrammingError
    NotSupportedError = errors.NotSupportedError

    # Stays set if __init__ raises.
    _is_closed = True

    def __init__(
        self,
        parsed: options.Options,
        *,
        isolation_level: str | None = "",
        detect_types: int = 0,
        check_same_thread: bool = True,
    ) -> None:
        self.row_factory: RowFactory | None = None
        self.text_factory: Callable[[bytes], Any] = str
        self._set_isolation_level(isolation_level)
        self._detect_types = detect_types
        self._thread = threading.get_ident() if check_same_thread else None
        self._process = os.getpid()
        self._lock = threading.RLock()
        self._session = Session(parsed)
        self._executor = Executor(self._session)
        self._trace_callback: Callable[[str], object] | None = None
        self._is_closed = False

    @property
    def in_transaction(self) -> bool:
        """As the node last reported it. A transaction that was lost counts as open until the application ends it."""
        self._check_open()
        return self._executor.in_transaction

    @property
    def total_changes(self) -> int:
        """The rows that `execute` and `executemany` have changed, without those of triggers."""
        self._check_open()
        return self._executor.total_changes

    @property
    def isolation_level(self) -> str | None:
        """The kind of transaction that begins before an INSERT, UPDATE, DELETE or REPLACE. None means autocommit."""
        return self._isolation_level

    @isolation_level.setter
    def isolation_level(self, level: str | None) -> None:
        if level is None:
            self.commit()
        self._set_isolation_level(level)

    @property
    def receipt(self) -> str | None:
        """The receipt of the last write. A connection that is given another's receipt reads that write too."""
        return self._session.receipt

    @receipt.setter
    def receipt(self, receipt: str | None) -> None:
        with self._lock:
            self._session.receipt = _optional_header("receipt", receipt)

    @property
    def read(self) -> str | None:
        """The level of later reads."""
        return self._session.read

    @read.setter
    def read(self, level: str | None) -> None:
        self._session.read = _optional_header("read", level)

    @property
    def acknowledge(self) -> str | None:
        """The level at which later writes are acknowledged."""
        return self._session.acknowledge

    @acknowledge.setter
    def acknowledge(self, level: str | None) -> None:
        self._session.acknowledge = _optional_header("acknowledge", level)

    def cursor(self, factory: Callable[[Connection], Cursor] = Cursor) -> Cursor:
        self._check_usable()
        cursor = factory(self)
        if self.row_factory is not None:
            cursor.row_factory = self.row_factory
        return cursor

    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        return self.cursor().execute(sql, parameters)

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        return self.cursor().executemany(sql, parameters)

    def executescript(self, script: str, /) -> Cursor:
        return self.cursor().executescript(script)

    def commit(self) -> None:
        self._check_usable()
        with self._lock:
            self._executor.commit()

    def rollback(self) -> None:
        self._check_usable()
        with self._lock:
            self._executor.rollback()

    def close(self) -> None:
        """Rolls back the open transaction."""
        self._check_thread()
        with self._lock:
            self._close()

    def set_trace_callback(self, callback: Callable[[str], object] | None, /) -> None:
        """Calls `callback` with the SQL of each `execute`, `executemany` and `executescript`, without parameters."""
        self._trace_callback = callback

    def create_function(self, *args: object, **kwargs: object) -> NoReturn:
        raise NotSupportedError("SQL runs at the node, which cannot call Python; use the node's own functions")

    create_aggregate = create_function
    create_window_function = create_function
    create_collation = create_function

    def __enter__(self) -> Connection:
        self._check_usable()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> Literal[False]:
        if kind is not None:
            self.rollback()
            return False
        try:
            self.commit()
        except errors.Error:
            self.rollback()
            raise
        return False

    def __del__(self) -> None:
        if self._is_closed:
            return
        # The garbage collector should wait for a node only if an open transaction may block other writers.
        with contextlib.suppress(Exception):
            if not self._executor.in_transaction:
                self._session.disconnect()
            self._close()

    def _close(self) -> None:
        self._is_closed = True
        if os.getpid() == self._process:
            self._session.close()
        else:
            # The session belongs to the parent process.
            self._session.disconnect()

    def _set_isolation_level(self, level: str | None) -> None:
        if level is not None:
            level = level.upper()
            if level not in _ISOLATION_LEVELS:
                raise ValueError(f"isolation_level must be None or one of {_ISOLATION_LEVELS}")
        self._isolation_level = level
        self._begin = None if level is None else f"BEGIN {level}".strip()

    def _trace(self, sql: str) -> None:
        if self._trace_callback is not None:
            self._trace_callback(sql)

    def _check_usable(self) -> None:
        self._check_thread()
        self._check_open()
        if os.getpid() != self._process:
            raise ProgrammingError("this connection was opened before fork(); open a new one in the child process")

    def _check_open(self) -> None:
        if self._is_closed:
            raise ProgrammingError("Cannot operate on a closed database.")

    def _check_thread(self) -> None:
        if self._thread is not None and self._thread != threading.get_ident():
            raise ProgrammingError(
                "this connection belongs to another thread; pass check_same_thread=False to share it"
            )


def _optional_header(name: str, value: str | None) -> str | None:
    return None if value is None else options.header_value(name, value) or None


def connect(
    url: str,
    token: str | None = None,
    *,
    ca: str | os.PathLike[str] | None = None,
    read: str | None = None,
    acknowledge: str | None = None,
    foreign_keys: bool | None = None,
    timeout: float | None = None,
    connect_timeout: float | None = None,
    response_timeout: float | None = None,
    failover_timeout: float | None = None,
    isolation_level: str | None = "",
    detect_types: int = 0,
    check_same_thread: bool = True,
    factory: type[Connection] = Connection,
) -> Connection:
    """Returns a connection, which contacts a node with its first statement.

    The options from `token` to `failover_timeout` may also stand in the URL's query. The others are those of `sqlite3`.

    Args:
        url: `http://HOST:PORT/DATABASE` or `https://…`, with commas between several nodes.
        token: The bearer token, if the nodes ask for one.
        ca: A PEM file with the certificates to trust, in place of the system's.
        read: `any`, `writer`, `linearizable` or `max-stale=2s`.
        acknowledge: `memory`, `disk`, `followers(N)`, `quorum` or `all`. The default is the database's.
        foreign_keys: Whether foreign keys are enforced. The default is the database's.
        timeout: Seconds that the node waits for a busy database or for followers. The default is the node's.
        connect_timeout: Seconds to connect to one node, or for a silent node to answer a probe (5).
        response_timeout: Seconds that a node may stay silent (60), beyond `timeout`. Schema changes get 11 minutes.
        failover_timeout: Seconds after a request's first failure in which the driver tries the nodes again (30).
    """
    arguments = {
        "token": token,
        "ca": ca,
        "read": read,
        "acknowledge": acknowledge,
        "foreign_keys": foreign_keys,
        "timeout": timeout,
        "connect_timeout": connect_timeout,
        "response_timeout": response_timeout,
        "failover_timeout": failover_timeout,
    }
    return factory(
        options.parse(url, arguments),
        isolation_level=isolation_level,
        detect_types=detect_types,
        check_same_thread=check_same_thread,
    )
