"""The asyncio connection."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Any

from .. import options
from ..callers import attributed
from ..cursor import Parameters
from ..errors import ProgrammingError
from .cursor import Cursor
from .scheduling import ScheduledConnection


class Connection(ScheduledConnection):
    """Like `syncline.Connection`. Tasks that share a connection take turns, and share its transaction."""

    # The task of each `async with` block that is open.
    _block_owners: tuple[object, ...] = ()

    def cursor(self, factory: Callable[[Connection], Cursor] = Cursor) -> Cursor:
        self._check_usable()
        cursor = factory(self)
        if self.row_factory is not None:
            cursor.row_factory = self.row_factory
        return cursor

    @attributed
    async def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        return await self.cursor().execute(sql, parameters)

    @attributed
    async def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        return await self.cursor().executemany(sql, parameters)

    @attributed
    async def executescript(self, script: str, /) -> Cursor:
        return await self.cursor().executescript(script)

    @attributed
    async def commit(self) -> None:
        self._check_usable()
        await self._schedule(self._executor.commit())

    @attributed
    async def rollback(self) -> None:
        await self._schedule_rollback()

    async def close(self) -> None:
        """Rolls back the open transaction."""
        await self._schedule_close()

    async def __aenter__(self) -> Connection:
        self._check_usable()
        task = asyncio.current_task()
        if self._block_owners and task not in self._block_owners:
            raise ProgrammingError("another task has a transaction on this connection; give each task a connection")
        self._block_owners += (task,)
        self._executor.origin().caller.has_own_work = True
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Commits, or rolls back after an exception. As in `sqlite3`, the connection stays open."""
        has_committed = False
        try:
            if kind is None:
                await self.commit()
                has_committed = True
        finally:
            self._block_owners = self._block_owners[:-1]
            if not has_committed:
                await self.rollback()

    def _prepare_autocommit(self) -> None:
        if self.in_transaction:
            raise ProgrammingError("a transaction is open; await commit() before you set isolation_level to None")


async def connect(
    url: str,
    token: str | None = None,
    *,
    isolation_level: str | None = "",
    detect_types: int = 0,
    check_same_thread: bool = True,
    factory: type[Connection] = Connection,
    **arguments: Any,
) -> Connection:
    """Returns a connection, which contacts a node with its first statement. See `syncline.connect` for the options."""
    return factory(
        options.parse(url, {"token": token, **arguments}),
        isolation_level=isolation_level,
        detect_types=detect_types,
        check_same_thread=check_same_thread,
    )
