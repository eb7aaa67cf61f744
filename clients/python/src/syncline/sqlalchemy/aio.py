"""The connections of `create_async_engine`.

SQLAlchemy calls an async driver through the blocking DB-API, from a greenlet that `await_only` suspends. So these are
the blocking dialect's connections, with the I/O and the scheduling of `syncline.aio`.
"""

from collections.abc import Callable
from typing import Any

from sqlalchemy.dialects.sqlite.base import SQLiteExecutionContext
from sqlalchemy.util import await_only

from ..aio.scheduling import ScheduledConnection
from ..callers import attributed
from ..connection import Connection
from ..cursor import Cursor
from ..waiting import Call
from .transactions import EngineConnection


class _Cursor(Cursor):
    async def _async_soft_close(self) -> None:
        """SQLAlchemy calls this before a result leaves the greenlet. The cursor holds nothing at the node."""


class AsyncEngineConnection(ScheduledConnection, EngineConnection):
    def cursor(self, factory: Callable[[Connection], Cursor] = _Cursor) -> Cursor:
        return super().cursor(factory)

    @attributed
    def rollback(self) -> None:
        await_only(self._schedule_rollback())

    def close(self) -> None:
        await_only(self._schedule_close())

    def _run(self, call: Call) -> None:
        await_only(self._schedule(call))


class AsyncExecutionContext(SQLiteExecutionContext):
    def create_server_side_cursor(self) -> Any:
        """`stream()` requires this method. The cursor still receives the whole result at once."""
        return self._dbapi_connection.cursor()
