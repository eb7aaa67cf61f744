"""Failures of the leader whose order matters, so that the random timing of `faults.py` would rarely produce them."""

import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial

import reads
from checkpoint import checkpoint
from client import HttpSession
from ledger import Failed, Violation
from node import Node
from tables import markers
from waiting import eventually
from workload import submit, traffic, write
from world import DATABASE, at

from .registry import action

INCREMENT = "UPDATE counters SET value = value + 1 WHERE id = 0"
CRASHES = 4


def write_at(world, node):
    return eventually(f"a write at {node.name} succeeds", lambda: write(world, node, "failover", INCREMENT))


def expect_kept(node, request):
    if request.id not in markers(eventually(f"{node.name} answers", lambda: node.state(DATABASE))):
        raise Violation("lost", f"{node.name} leads without {request}")


@contextmanager
def killed(node):
    node.kill()
    yield
    node.start()


def every_read(node, request):
    return [
        partial(reads.linearizable, node, DATABASE),
        partial(reads.snapshot, node, DATABASE),
        partial(reads.after, node, request),
    ]


def try_once(operation):
    with suppress(Failed):
        operation()


def depose(world, outage, answers_clients):
    """Replaces the leader during `outage`, and asks it for a write of its successor before it can know of that."""
    old = world.leader
    other = world.random.choice(world.others(old))
    with traffic(world), ThreadPoolExecutor() as pool, outage:
        if answers_clients:
            session = HttpSession(old.client, DATABASE, {"Syncline-Timeout": "200ms"})
            try_once(partial(submit, world.ledger.begin(DATABASE, "at the old leader", [INCREMENT]), session))
            try_once(partial(reads.linearizable, old, DATABASE))
        if "leader" in world.setup:
            world.insist("promote", *at(other))
        request = write_at(world, other)
        pending = [pool.submit(try_once, read) for read in every_read(old, request)]
        if answers_clients:
            for read in pending:
                read.result()
        else:
            # A paused node then finds the reads in its sockets when it continues.
            time.sleep(0.2)
    for read in pending:
        read.result()
    world.afterwards.append(lambda: read_everywhere(world, request))


def read_everywhere(world, request):
    """Clients ignore a failed read, so a node that refuses all reads would otherwise pass."""
    for node in world.members:
        for read in every_read(node, request):
            eventually(f"{node.name} serves reads", lambda read=read: read() or True)


# A second database may have another leader, whose outage would need more of the operator.
ONE_LEADER = "leader|quorum !spanning"


@action(ONE_LEADER, alone=True)
def depose_killed(world):
    depose(world, killed(world.leader), answers_clients=False)


@action(ONE_LEADER, alone=True)
def depose_paused(world):
    depose(world, world.leader.paused(), answers_clients=False)


@action(ONE_LEADER, alone=True)
def depose_isolated(world):
    depose(world, world.isolated(world.leader), answers_clients=True)


@action("quorum !spanning !placed", alone=True)
def depose_unreachable(world):
    """The leader still reaches the others, but they cannot confirm it."""
    depose(world, world.network.unreachable(world.leader), answers_clients=True)


@action("leader !spanning", alone=True)
def promote_lagging(world):
    """The leader loses its disk while its successor lags, so that only the third node has the last writes."""
    for lag in (world.isolated, Node.paused, killed):
        old = world.leader
        new, witness = world.random.sample(world.others(old), 2)
        with traffic(world):
            with lag(new):
                # A paused follower still receives the answer to its last fetch.
                write_at(world, old)
                request = write_at(world, old)
                old.lose_disk()
                if lag is killed:
                    witness.kill()
                    witness.start()
            # The follower would catch up by itself in the time that a command needs to start.
            eventually("it is promoted", partial(new.admin.call, "POST", f"/v1/databases/{DATABASE}/promote", {}))
            expect_kept(new, request)
            old.start_empty()
        checkpoint(world)


@action("readers", alone=True)
def crash_writer(world):
    """Kills the writer again and again, right after it has acknowledged a write."""
    writer = world.leader
    for _ in range(CRASHES):
        with traffic(world):
            request = write_at(world, writer)
            writer.kill()
            writer.start()
        write_at(world, writer)
        expect_kept(writer, request)
        with closing(sqlite3.connect(f"file:{writer.database_file(DATABASE)}?mode=ro", uri=True, timeout=30)) as file:
            if (damage := file.execute("PRAGMA integrity_check").fetchall()) != [("ok",)]:
                raise Violation("copy", f"the backing file is damaged: {damage}")
