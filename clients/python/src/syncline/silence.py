"""Remembers which nodes were silent, so that the process's other connections do not wait for them too.

The table is replaced, never changed. So it needs no lock, which fork() could copy while another thread holds it. If two
threads race, one entry is lost, and one more connection waits for that node.
"""

import time
from collections.abc import Sequence

from .options import Address

_REMEMBER_SECONDS = 300.0
_MAX_ENTRIES = 256

_silent_until: dict[Address, float] = {}


def remember(address: Address) -> None:
    global _silent_until
    entries = [entry for entry in _silent_until.items() if entry[0] != address]
    entries.append((address, time.monotonic() + _REMEMBER_SECONDS))
    _silent_until = dict(entries[-_MAX_ENTRIES:])


def choose(addresses: Sequence[Address], current: int) -> int:
    """The index of the first node from `current` on that was not silent, or else of the one silent longest ago."""
    table = _silent_until
    if not table:
        return current
    now = time.monotonic()
    in_turn: list[int] = [*range(current, len(addresses)), *range(current)]
    return min(in_turn, key=lambda index: max(now, table.get(addresses[index], now)))
