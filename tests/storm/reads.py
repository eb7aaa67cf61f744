"""One read of each level of freshness. Each function records its answer in the ledger, or raises `Failed`."""

import random
import time
from contextlib import closing

from client import BEGIN_LOCAL, HttpSession, SocketSession
from ledger import Failed, Position, Read

COUNTERS = "SELECT * FROM counters"


def open_session(node, database, level):
    session = SocketSession if "websocket" in node.world.setup else HttpSession
    headers = {"Syncline-Timeout": "1s"} | ({"Syncline-Read": level} if level else {})
    return closing(session(node.client, database, headers))


def linearizable(node, database):
    began = time.monotonic()
    # The default of a cluster's member must pass the same check, unless a node runs the last release.
    is_default = node.world.setup.has("quorum !previous") and node in node.world.members and random.random() < 0.7
    with open_session(node, database, None if is_default else "linearizable") as session:
        rows = session.execute(COUNTERS, last=True)
    node.world.ledger.unchecked_reads.append(Read(database, node.name, began, time.monotonic(), rows))


def snapshot(node, database, begin=BEGIN_LOCAL):
    began = time.monotonic()
    disk = node.disk
    with open_session(node, database, "any") as session:
        # The position is exact only if an earlier request has taken the snapshot.
        rows, [(position,)] = session.interactive([COUNTERS, "SELECT syncline_position()"], begin=begin)
    read = Read(database, node.name, began, time.monotonic(), rows, Position.parse(position))
    # A node without a copy of a placed database asks any node that has one.
    if begin == BEGIN_LOCAL and disk == node.disk and "placed" not in node.world.setup:
        read.disk = disk
    node.world.ledger.unchecked_reads.append(read)


def after(node, request):
    """Looks for an acknowledged write, with its receipt."""
    try:
        with open_session(node, request.database, f"after={request.receipt_text}") as session:
            rows = session.execute(f"SELECT 1 FROM requests WHERE request = {request.id}", last=True)
    except Failed as error:
        if error.code != "UNDONE":
            raise
        rows = []
    if not rows:
        request.missed_at = node.name
