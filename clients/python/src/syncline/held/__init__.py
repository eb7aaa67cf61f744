"""Reads and decides held transactions: those that lost a conflict, and those that a failover or restore has undone.

    held = syncline.HeldTransactions("http://berlin:8079/shop")
    for entry in held.watch():
        held.resolve(entry.id, [("INSERT INTO lost (reason) VALUES (?)", (entry.reason,))])

`entries` has the data, `routes` the requests, and `watching` the order in which a resolver gets its entries.
`blocking` and `syncline.aio.held` are the two interfaces to them.
"""

from .blocking import HeldTransactions
from .entries import Change, Clash, Entry, Hazard, ListedEntry, RemainingEntry, ReplayReport

__all__ = ["Change", "Clash", "Entry", "Hazard", "HeldTransactions", "ListedEntry", "RemainingEntry", "ReplayReport"]
