"""The asyncio cursor."""

# Without this, `inspect.signature` fails on a name that is imported only for type checkers.
from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import TYPE_CHECKING, Any

from ..callers import attributed
from ..cursor import BaseCursor, Parameters

if TYPE_CHECKING:
    from .connection import Connection


class Cursor(BaseCursor, AsyncIterator[Any]):
    """Like `syncline.Cursor`. `execute` receives the whole result, so fetching never waits for the node."""

    connection: Connection

    @attributed
    async def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        self._check_usable()
        await self.connection._schedule(self._execute(sql, parameters))
        return self

    @attributed
    async def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        self._check_usable()
        await self.connection._schedule(self._execute_many(sql, parameters))
        return self

    @attributed
    async def executescript(self, script: str, /) -> Cursor:
        self._check_usable()
        # With a call of its own, this transaction is not reported as rolled back if the script is cancelled.
        await self.connection.commit()
        await self.connection._schedule(self._execute_script(script))
        return self

    async def fetchone(self) -> Any:
        return await anext(self, None)

    async def fetchmany(self, size: int | None = None) -> list[Any]:
        return self._fetch(size)

    async def fetchall(self) -> list[Any]:
        return self._fetch(-1)

    async def close(self) -> None:
        self._close()

    async def __anext__(self) -> Any:
        rows = self._fetch(1)
        if not rows:
            raise StopAsyncIteration
        return rows[0]
