"""The asyncio client for held transactions."""

from collections.abc import AsyncIterator, Mapping
from typing import Any

from ..held.entries import Entry, ListedEntry, ReplayReport
from ..held.routes import Progress, Routes, Statements
from ..held.watching import Watch
from .waiting import AsyncioWaiter


class HeldTransactions:
    """Like `syncline.HeldTransactions`. If you cancel a decision, its outcome is unknown, and you can repeat it."""

    def __init__(self, url: str, token: str | None = None, **options: Any) -> None:
        self._routes = Routes(url, {"token": token, **options}, AsyncioWaiter())

    async def entries(self) -> list[ListedEntry]:
        listed, _ = await self._routes.entries()
        return listed

    async def get(self, id: int) -> Entry:
        return await self._routes.get(id)

    async def watch(self, *, timeout: float | None = None, retry_after: float = 60.0) -> AsyncIterator[Entry]:
        watch = Watch(self._routes, timeout, retry_after)
        while entry := await watch.next():
            yield entry

    async def sql(self, id: int) -> str:
        return await self._routes.sql(id)

    async def resolve(self, id: int, statements: Statements) -> None:
        await self._routes.resolve(id, statements)

    async def discard(self, id: int, *, dependents: bool = False) -> list[int]:
        return await self._routes.discard(id, dependents)

    async def replay(self, id: int, *, force: bool = False, values: Mapping[str, Any] | None = None) -> list[str]:
        return await self._routes.replay(id, force, values)

    async def replay_all(
        self,
        *,
        dry_run: bool = False,
        force: bool = False,
        values: Mapping[str, Any] | None = None,
        progress: Progress | None = None,
    ) -> ReplayReport:
        return await self._routes.replay_all(dry_run, force, values, progress)
