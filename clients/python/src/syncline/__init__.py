"""A DB-API 2.0 driver for Syncline, in the manner of `sqlite3`.

    import syncline

    db = syncline.connect("http://a:8080,b:8080,c:8080/orders")
    with db:
        db.execute("INSERT INTO items (name) VALUES (?)", ("apple",))

A statement passes through these modules, from the top down:

    connection, cursor   the DB-API, with `row` and `adapters`
    executor             the transaction rules of `sqlite3`, with `statement` and `encode`
    ledger               whose writes a shared transaction holds or has lost, with `callers`
    session              the state at the node, and what is repeated when it is lost, with `receipts`
    nodes                the addresses and failover, with `silence` and `decode`
    transport            HTTP
    channel              the socket, with `tls` and `waiting`

`syncline.aio` replaces only the top layer and the way of waiting.
`syncline.sqlalchemy` and `syncline.django` build on this interface.
`syncline.held` resolves the conflicts of a multi-master database, and shares the layers from `nodes` down.
"""

import datetime
import importlib
import time
from typing import TYPE_CHECKING

from .adapters import PARSE_COLNAMES, PARSE_DECLTYPES, PrepareProtocol, adapt, register_adapter, register_converter
from .connection import Connection, connect
from .cursor import Cursor
from .errors import (
    DatabaseError,
    DataError,
    Error,
    IntegrityError,
    InterfaceError,
    InternalError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    Warning,
)
from .held import HeldTransactions
from .row import Row

apilevel = "2.0"
paramstyle = "qmark"
threadsafety = 2
"""Threads may share a connection that has `check_same_thread=False`, but not a cursor."""

sqlite_version_info = (3, 46, 0)
"""Every node has at least this version of SQLite. `SELECT sqlite_version()` gives a node's own."""
sqlite_version = ".".join(map(str, sqlite_version_info))

Binary = memoryview
Date = datetime.date
Time = datetime.time
Timestamp = datetime.datetime


def DateFromTicks(ticks: float) -> datetime.date:
    return Date(*time.localtime(ticks)[:3])


def TimeFromTicks(ticks: float) -> datetime.time:
    return Time(*time.localtime(ticks)[3:6])


def TimestampFromTicks(ticks: float) -> datetime.datetime:
    return Timestamp(*time.localtime(ticks)[:6])


if TYPE_CHECKING:
    from . import aio as aio
else:

    def __getattr__(name):
        """Imports `syncline.aio` on first use, so that blocking programs do not pay for importing asyncio."""
        if name == "aio":
            return importlib.import_module(".aio", __name__)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = [
    "PARSE_COLNAMES",
    "PARSE_DECLTYPES",
    "Binary",
    "Connection",
    "Cursor",
    "DataError",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "Error",
    "HeldTransactions",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "NotSupportedError",
    "OperationalError",
    "PrepareProtocol",
    "ProgrammingError",
    "Row",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "Warning",
    "adapt",
    "apilevel",
    "connect",
    "paramstyle",
    "register_adapter",
    "register_converter",
    "sqlite_version",
    "sqlite_version_info",
    "threadsafety",
]
