"""Chooses the next entry for a resolver.

A pass goes through one list in replay order, so a long chain of entries needs only one list. An entry is read just
before the resolver gets it, so that its current rows include the decisions before it.
"""

import math
import time
from collections import deque

from ..errors import Error, ProgrammingError
from .entries import Entry, ListedEntry
from .routes import Routes

# Proxies commonly end a request after a minute of silence.
_LONGEST_WAIT_SECONDS = 30.0


class Watch:
    def __init__(self, routes: Routes, timeout: float | None, retry_after: float) -> None:
        if not retry_after > 0:
            raise ProgrammingError("retry_after must be more than 0 seconds")
        self._routes = routes
        self._timeout = math.inf if timeout is None else timeout
        self._retry_after = retry_after
        self._state: str | None = None
        self._pass: deque[ListedEntry] = deque()
        # Whether each entry was still held when this pass last needed to know.
        self._is_held: dict[int, bool] = {}
        self._retry_at: dict[int, float] = {}
        self._offered: list[int] = []

    async def next(self) -> Entry | None:
        """Returns None after the timeout."""
        deadline = time.monotonic() + self._timeout
        entry = await self._next_of_pass()
        while entry is None:
            await self._begin_pass(deadline)
            entry = await self._next_of_pass()
            if time.monotonic() >= deadline:
                break
        return entry

    async def _begin_pass(self, deadline: float) -> None:
        now = time.monotonic()
        # The pause begins after the pass. Otherwise, a pass that takes longer than the pause would repeat without end.
        self._retry_at.update(dict.fromkeys(self._offered, now + self._retry_after))
        self._offered.clear()
        wake_at = min(deadline, now + _LONGEST_WAIT_SECONDS, *self._retry_at.values())
        listed, self._state = await self._routes.entries(self._state, max(0, wake_at - now))
        now = time.monotonic()
        self._retry_at = {id: due for id, due in self._retry_at.items() if due > now}
        # An undone commit that is too large to examine, or that writes no rows, names no tables and shows no changes.
        # A resolver would commit nothing in its place, and so discard it.
        self._pass = deque(entry for entry in listed if entry.writer is not None or entry.tables)
        self._is_held.clear()

    async def _next_of_pass(self) -> Entry | None:
        while self._pass:
            listed = self._pass.popleft()
            if listed.id in self._retry_at or await self._is_blocked(listed):
                self._is_held[listed.id] = True
            elif entry := await self._get_if_held(listed.id):
                self._offered.append(entry.id)
                return entry
        return None

    async def _is_blocked(self, listed: ListedEntry) -> bool:
        for id in listed.builds_on:
            if id not in self._is_held:
                self._is_held[id] = await self._get_if_held(id) is not None
            if self._is_held[id]:
                return True
        return False

    async def _get_if_held(self, id: int) -> Entry | None:
        try:
            return await self._routes.get(id)
        except Error as error:
            if error.code != "HELD_UNKNOWN":
                raise
            return None
