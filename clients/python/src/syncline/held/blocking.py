"""The blocking client for held transactions."""

from collections.abc import Iterator, Mapping
from typing import Any

from ..waiting import BlockingWaiter, run_blocking
from .entries import Entry, ListedEntry, ReplayReport
from .routes import Progress, Routes, Statements
from .watching import Watch


class HeldTransactions:
    """The held transactions of a database.

    `url` is the holding node's admin address and the database, such as `http://berlin:8079/shop`. The options `ca`,
    `connect_timeout`, `response_timeout` and `failover_timeout` are those of `syncline.connect`.

    Each entry is decided once. If somebody else was first, you get an error with the code HELD_UNKNOWN.
    """

    def __init__(self, url: str, token: str | None = None, **options: Any) -> None:
        self._routes = Routes(url, {"token": token, **options}, BlockingWaiter())

    def entries(self) -> list[ListedEntry]:
        """Lists all entries in replay order, without their rows."""
        listed, _ = run_blocking(self._routes.entries())
        return listed

    def get(self, id: int) -> Entry:
        """Returns an entry with its rows and the current rows."""
        return run_blocking(self._routes.get(id))

    def watch(self, *, timeout: float | None = None, retry_after: float = 60.0) -> Iterator[Entry]:
        """Yields each entry once those that it builds on are decided, and waits for new ones.

        An entry that you leave held comes again after `retry_after` seconds. The iteration ends after `timeout`
        seconds without an entry.
        """
        watch = Watch(self._routes, timeout, retry_after)
        while entry := run_blocking(watch.next()):
            yield entry

    def sql(self, id: int) -> str:
        """Returns the entry as a script that you can edit and pass to `resolve`."""
        return run_blocking(self._routes.sql(id))

    def resolve(self, id: int, statements: Statements) -> None:
        """Commits the statements in place of the entry and closes the entry, in one transaction."""
        run_blocking(self._routes.resolve(id, statements))

    def discard(self, id: int, *, dependents: bool = False) -> list[int]:
        """Returns the ids that were discarded. With `dependents`, they include the entries that build on this one."""
        return run_blocking(self._routes.discard(id, dependents))

    def replay(self, id: int, *, force: bool = False, values: Mapping[str, Any] | None = None) -> list[str]:
        """Applies the entry again, and returns warnings. `values` supplies missing columns, by "TABLE.COLUMN"."""
        return run_blocking(self._routes.replay(id, force, values))

    def replay_all(
        self,
        *,
        dry_run: bool = False,
        force: bool = False,
        values: Mapping[str, Any] | None = None,
        progress: Progress | None = None,
    ) -> ReplayReport:
        """Replays every entry that is safe to replay, and calls `progress(done, total)` meanwhile."""
        return run_blocking(self._routes.replay_all(dry_run, force, values, progress))
