"""The receipt that reads must wait for."""

import time

from .process import process_lock

_FALLBACK_SECONDS = 300.0


class LastWrite:
    """The latest write of one connection, or of all connections of a SQLAlchemy engine."""

    def __init__(self, is_shared: bool = False) -> None:
        self.is_shared = is_shared
        self.receipt: str | None = None
        self.losses = 0
        """How often a node has reported the receipt as undone."""
        self._fallback_until = 0.0

    def start_fallback(self) -> None:
        """Makes reads linearizable for a while, which needs no receipt, because a node could not confirm the receipt.

        That node may lag, or belong to another writer, or the database may have been restored or recreated.
        """
        self._fallback_until = time.monotonic() + _FALLBACK_SECONDS

    def end_fallback(self) -> None:
        self._fallback_until = 0.0

    def is_in_fallback(self) -> bool:
        return time.monotonic() < self._fallback_until

    def assign(self, receipt: str | None) -> None:
        """Takes a receipt from the application. A shared receipt only advances, because others rely on it."""
        if not self.is_shared:
            self.receipt = receipt
        elif receipt is not None:
            self.record(receipt, None)

    def record(self, receipt: str, previous: str | None) -> None:
        """`previous` was the latest receipt when the write was first sent. Writes may finish in any order."""
        if not self.is_shared:
            self.receipt = receipt
            return
        with process_lock():
            if self.receipt is None or self.receipt == previous or _order(receipt) > _order(self.receipt):
                self.receipt = receipt

    def forget(self, receipt: str | None) -> None:
        """Drops a receipt that a node has refused, unless a later write has replaced it."""
        with process_lock():
            if self.receipt == receipt:
                self.receipt = None

    def record_loss(self, receipt: str | None) -> None:
        with process_lock():
            self.losses += 1
        self.forget(receipt)


def _order(receipt: str) -> list[int]:
    """A receipt is EPOCH.VERSION.HASH."""
    return [int(part) for part in receipt.split(".")[:2] if part.isdecimal()]
