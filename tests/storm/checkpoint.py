"""After each step: waits for the nodes to recover, and shows the oracle every way in which data leaves them."""

import sqlite3
import time
from contextlib import suppress
from functools import partial

import runbook
from ledger import Failed, Position, Violation
from oracle import check_complete
from tables import markers, state_of_file
from waiting import DETECTION_TIME, PATIENCE, eventually, retry
from workload import write
from world import DATABASE

# The reported age leaves out this much of a mirror's lag.
AGE_PRECISION = 0.1


def checkpoint(world):
    probes = {database: recover(world, database) for database in world.databases}
    for database in world.databases:
        check_nodes(world, database, probes[database])
    check_complete(world.ledger, {number for oracle in world.oracles.values() for number in oracle.applied})
    for read in sorted(world.ledger.unchecked_reads, key=lambda read: read.began):
        world.oracles[read.database].check_read(read)
    world.ledger.unchecked_reads.clear()
    for database in world.databases:
        source = world.any_member().url(database)
        check_file(world, database, "an export", *eventually("an export succeeds", partial(export, world, source)))
        if "backup" in world.setup:
            expect_working(world, "the backup restores", partial(check_backup, world, database, probes[database]))
    world.leader = eventually("a node leads", partial(find_leader, world))


def find_leader(world):
    world.members[0].state(DATABASE, "BEGIN")  # opens an idle database at its leader
    return next(iter(runbook.leaders(world.statuses(DATABASE))), None)


def expect_working(world, what, attempt):
    """Repeats `attempt` until it succeeds. Meanwhile, the verdict must not stay good beyond the detection time."""
    good_since = time.monotonic()

    def attempt_or_repair():
        nonlocal good_since
        overdue = time.monotonic() - good_since > DETECTION_TIME
        for node in world.nodes:
            node.check_alive()
        try:
            return retry(attempt, 1)
        except Failed as error:
            try:
                runbook.verdict(world)
            except Failed as complaint:
                runbook.follow(world)
                good_since = time.monotonic()
                raise Failed(error.code, f"{error}; the verdict is {complaint}") from None
            if overdue:
                raise Violation("false-verdict", f"all is well, but it is not true that {what}: {error}") from None
            raise

    return eventually(what, attempt_or_repair)


def recover(world, database):
    """Waits for a good verdict and a write through every member. Returns the ids of those writes."""

    def is_well():
        for node in world.nodes:
            node.check_alive()
        runbook.follow(world)
        runbook.verdict(world)
        return True

    eventually("the verdict is good", is_well)
    probes = set()
    for node in world.members:
        probe = partial(write, world, node, "probe", database=database)
        probes.add(expect_working(world, f"a write at {node.name} succeeds", probe).id)
    return probes


def containing(requests, state):
    if missing := requests - set(markers(state)):
        raise Failed("INCOMPLETE", f"the requests {sorted(missing)[:5]} are missing")
    return state


def check_nodes(world, database, probes):
    def current_states():
        states = {}
        for node in world.servers:
            states[f"node {node.name}"] = containing(probes, node.state(database))
            if file := node.copy_file(database):
                states["copy_file"] = containing(probes, state_of_file(file))
        return states

    # The members' verdict does not cover the lag of a destination.
    if world.destination:
        eventually("the destination has the writes", lambda: containing(probes, world.destination.state(database)))
    states = expect_working(world, "every copy has the writes", current_states)
    oracle = world.oracles[database]
    if "writers" in world.setup:
        # After the stream has lost messages, the writers need some more time to repair their differences.
        with suppress(Failed):
            retry(lambda: len(set(map(repr, current_states().values()))) == 1, PATIENCE)
        runbook.follow(world)
        oracle.check_merged(eventually("every writer answers", current_states))
        return
    read_feed(world, database, max(probes))
    for source, state in states.items():
        oracle.check_copy(source, state)


def read_feed(world, database, request=None, position=None):
    """Feeds the oracle until it has reached a request or a position. A new copy lacks the log, so any node will do."""
    oracle = world.oracles[database]

    def has_arrived():
        return oracle.knows(position) if position else request in oracle.applied

    def read():
        errors = []
        for node in world.random.sample(world.members, len(world.members)):
            try:
                for commit in node.client.lines(f"/v1/databases/{database}/changes?after={oracle.cursor}"):
                    # Later commits may not be acknowledged yet.
                    if "changes" in commit and not has_arrived():
                        oracle.apply(commit)
            except Failed as error:
                errors.append(error)
            if has_arrived():
                return True
        if len(errors) == len(world.members) and any(error.code == "DIVERGED" for error in errors):
            raise Violation("lost", f"the acknowledged history up to {oracle.cursor} was undone")
        if position and not errors:
            return True
        raise Failed("INCOMPLETE", errors)

    if not has_arrived():
        eventually("the feed continues", read)


def snapshot_position(node, database):
    return eventually("a snapshot succeeds", lambda: node.client.lines(f"/v1/databases/{database}/snapshot"))[-1][
        "position"
    ]


def export(world, source):
    return read_output(world.command("export", source, "--to", world.folder / world.unique("export"), "--json"))


def restore(world, location, *options):
    file = world.folder / world.unique("restored")
    return read_output(world.command("restore", location, *options, "--to", file, "--json"))


def read_output(output):
    summary = output.lines[-1]
    try:
        return state_of_file(summary["file"]), Position.parse(summary["position"])
    except sqlite3.Error as error:
        raise Failed("INCOMPLETE", error) from None


def check_file(world, database, source, state, position):
    if "writers" not in world.setup:
        read_feed(world, database, position=position)
    world.oracles[database].check_copy(source, state, position)


def check_backup(world, database, requests):
    state, position = restore(world, world.backup_of(database))
    check_file(world, database, "the backup", containing(requests, state), position)
    return True


def check_backup_age(world):
    """Under a good verdict, a restore has every write that was acknowledged longer ago than the reported age."""

    def is_as_reported():
        asked = time.monotonic()
        backups = [status["backup"] for status in world.statuses(DATABASE).values() if status.get("backup")]
        if not backups:
            raise Failed("NO_BACKUP", "no node reports a backup")
        age = max(backup["age_ms"] for backup in backups) / 1000 + AGE_PRECISION
        # One of many writers promises nothing about the others' writes.
        due = set() if "writers" in world.setup else world.ledger.acknowledged_before(DATABASE, asked - age)
        return containing(due, restore(world, world.backup_of(DATABASE))[0])

    expect_alarm_or(world, "a restore has every write that is older than the backup's age", is_as_reported)


def expect_alarm_or(world, what, attempt):
    """While something is broken, `attempt` must succeed, or the verdict must turn bad within the detection time."""
    try:
        retry(lambda: not runbook.verdict_is_good(world) or attempt(), DETECTION_TIME)
    except Failed as error:
        raise Violation("false-verdict", f"all is well, but it is not true that {what}: {error}") from None
