"""The DB-API connection."""

import abc
import contextlib
import os
import threading
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import Any, Literal, NoReturn

from . import errors, options
from .callers import attributed
from .cursor import Cursor, Parameters, RowFactory
from .errors import NotSupportedError, ProgrammingError
from .executor import Executor
from .ledger import Ledger
from .process import process_lock
from .session import Session
from .waiting import BlockingWaiter, Call, Waiter, run_blocking

_ISOLATION_LEVELS = ("", "DEFERRED", "IMMEDIATE", "EXCLUSIVE", "CONCURRENT")


class BaseConnection(abc.ABC):
    """What the blocking connection and the asyncio connection share."""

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

    _waiter: Waiter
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
        self._options = parsed
        self._session = Session(parsed, self._waiter)
        self._reset_locks()
        self._executor = Executor(self._session)
        self._trace_callback: Callable[[str], object] | None = None
        self._is_closed = False

    @property
    def in_transaction(self) -> bool:
        """As the node last reported it. A transaction that was lost counts as open until the application ends it."""
        self._check_open()
        return self._executor.in_transaction or self._executor.has_lost_transaction()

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
            self._prepare_autocommit()
        self._set_isolation_level(level)

    @property
    def receipt(self) -> str | None:
        """The receipt of the last write. A connection that is given another's receipt reads that write too."""
        return self._session.receipt

    @receipt.setter
    def receipt(self, receipt: str | None) -> None:
        self._session.receipt = _optional_header("receipt", receipt)

    @property
    def read(self) -> str | None:
        """The level of later reads."""
        return self._session.read

    @read.setter
    def read(self, level: str | None) -> None:
        self._session.read = _optional_header("read", level)
        self._session.has_chosen_read = bool(level)

    @property
    def acknowledge(self) -> str | None:
        """The level at which later writes are acknowledged."""
        return self._session.acknowledge

    @acknowledge.setter
    def acknowledge(self, level: str | None) -> None:
        self._session.acknowledge = _optional_header("acknowledge", level)

    def set_trace_callback(self, callback: Callable[[str], object] | None, /) -> None:
        """Calls `callback` with the SQL of each `execute`, `executemany` and `executescript`, without parameters."""
        self._trace_callback = callback

    def create_function(self, *args: object, **kwargs: object) -> None:
        """Does nothing if the option `node_functions` lists the name, so that SQL calls the node's own function."""
        name = str(args[0] if args else kwargs.get("name")).lower()
        if name not in self._options.node_functions:
            raise NotSupportedError(
                f"SQL runs at the node, which cannot call Python; if the node's own {name}() exists and does the same, "
                f"add node_functions={name} to the URL"
            )

    create_aggregate = create_function
    create_window_function = create_function

    def create_collation(self, *args: object, **kwargs: object) -> NoReturn:
        raise NotSupportedError("SQL runs at the node, which cannot call Python; use the node's own collations")

    def __del__(self) -> None:
        if not self._is_closed:
            with contextlib.suppress(Exception):
                self._discard()

    @property
    def _may_be_shared(self) -> bool:
        return self._executor.may_be_shared

    @abc.abstractmethod
    def _reset_locks(self) -> None:
        """Creates the locks that serialize calls, for a new connection or after fork()."""

    @abc.abstractmethod
    def _prepare_autocommit(self) -> None:
        """Ends the open transaction, or raises."""

    @abc.abstractmethod
    def _discard(self) -> None:
        """Closes the connection, and contacts the node only if a transaction may block other writers."""

    async def _close(self) -> None:
        self._is_closed = True
        await self._session.close()

    def _leave_parent_session(self) -> None:
        """After fork(), the socket and the session belong to the parent. The next statement opens new ones."""
        if self._executor.in_transaction:
            raise ProgrammingError("this connection was in a transaction at fork(); open a new one in the child")
        with process_lock():
            if os.getpid() != self._process:
                self._session.disconnect()
                self._reset_locks()
                self._executor.ledger = Ledger()
                self._process = os.getpid()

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
            self._leave_parent_session()

    def _check_open(self) -> None:
        if self._is_closed:
            raise ProgrammingError("Cannot operate on a closed database.")

    def _check_thread(self) -> None:
        if self._thread is not None and self._thread != threading.get_ident():
            raise ProgrammingError(
                "this connection belongs to another thread; pass check_same_thread=False to share it"
            )


class Connection(BaseConnection):
    """A connection to one database, at one node at a time. `connect` describes the options."""

    _waiter: Waiter = BlockingWaiter()

    def cursor(self, factory: Callable[[Connection], Cursor] = Cursor) -> Cursor:
        self._check_usable()
        cursor = factory(self)
        if self.row_factory is not None:
            cursor.row_factory = self.row_factory
        return cursor

    @attributed
    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        return self.cursor().execute(sql, parameters)

    @attributed
    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        return self.cursor().executemany(sql, parameters)

    @attributed
    def executescript(self, script: str, /) -> Cursor:
        return self.cursor().executescript(script)

    @attributed
    def commit(self) -> None:
        self._check_usable()
        self._run(self._executor.commit())

    @attributed
    def rollback(self) -> None:
        self._check_usable()
        self._run(self._executor.rollback())

    def close(self) -> None:
        """Rolls back the open transaction."""
        self._check_thread()
        if os.getpid() == self._process:
            self._run(self._close())
        else:
            self._discard()

    def __enter__(self) -> Connection:
        self._check_usable()
        self._executor.origin().caller.has_own_work = True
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

    def _run(self, call: Call) -> None:
        if self._lock.acquire(blocking=False):
            self._lock.release()
        else:
            self._executor.ledger.has_seen_overlap = True
        with self._lock:
            try:
                run_blocking(call)
            finally:
                self._executor.end_call(is_delivered=True)

    def _reset_locks(self) -> None:
        self._lock = threading.RLock()

    def _prepare_autocommit(self) -> None:
        self.commit()

    def _discard(self) -> None:
        self._is_closed = True
        if self._executor.in_transaction and os.getpid() == self._process:
            run_blocking(self._session.close())
        else:
            self._session.disconnect()

    def _resume_foreign_keys(self) -> None:
        self._check_usable()
        self._run(self._executor.resume_foreign_keys())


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
    node_functions: str | None = None,
    isolation_level: str | None = "",
    detect_types: int = 0,
    check_same_thread: bool = True,
    factory: type[Connection] = Connection,
) -> Connection:
    """Returns a connection, which contacts a node with its first statement.

    The options from `token` to `node_functions` may also stand in the URL's query. The others are those of `sqlite3`.

    Args:
        url: `http://HOST:PORT/DATABASE` or `https://…`, with commas between several nodes.
        token: The bearer token, if the nodes ask for one.
        ca: A PEM file with the certificates to trust, in place of the system's.
        read: `any`, `latest`, `writer`, `linearizable` or `max-stale=2s`.
        acknowledge: `memory`, `disk`, `followers(N)`, `quorum` or `all`. The default is the database's.
        foreign_keys: Whether foreign keys are enforced. The default is the database's.
        timeout: Seconds that the node waits for a busy database or for followers. The default is the node's.
            With 0, the node does not wait for another transaction's lock, but still waits for followers.
        connect_timeout: Seconds to connect to one node, or for a silent node to answer a probe (5).
        response_timeout: Seconds that a node may stay silent (60), beyond `timeout`. Schema changes get 11 minutes.
        failover_timeout: Seconds after a request's first failure in which the driver tries the nodes again (30).
        node_functions: Names, with commas, for which `create_function` accepts the node's own function instead.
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
        "node_functions": node_functions,
    }
    return factory(
        options.parse(url, arguments),
        isolation_level=isolation_level,
        detect_types=detect_types,
        check_same_thread=check_same_thread,
    )
