"""Writes that are undone and held, and what operators do with them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import runbook
from checkpoint import containing
from client import HttpSession
from ledger import Failed, Outcome, Violation
from waiting import eventually
from workload import traffic, write
from world import DATABASE, at

from .registry import action


def wait_until_held(world, node, request):
    def entries():
        return [entry for entry, requests in runbook.held_entries(world, node).items() if request in requests]

    entry = eventually(f"{request} is held", entries)[0]
    request.outcome = Outcome.REFUSED
    return entry


def wait_until_everywhere(world, request):
    eventually(f"{request} arrives", lambda: all(containing({request.id}, n.state(DATABASE)) for n in world.members))


@action("leader|relay !queue", commits="Replay", alone=True)
def replay_undone(world):
    """A failover loses a write that only the leader had. That node holds the write, and the operator replays it."""
    old = world.leader
    new = world.random.choice(world.others(old))
    request = world.ledger.begin(DATABASE, "replay", marker="edits")
    with world.isolated(old):
        request.outcome = Outcome.UNKNOWN
        HttpSession(old.client, DATABASE, {"Syncline-Acknowledge": "disk"}).batch(request.statements)
        world.insist("promote", *at(new), "--accept-loss")
        later = eventually("the new leader writes", lambda: write(world, new, "after the failover"))
    entry = wait_until_held(world, old, request)
    wait_until_everywhere(world, later)
    world.operate("held replay", *at(old), entry, request=request)


def sign_up_twice(world, winner, loser):
    """Two writers insert one key during a cut, and the loser updates its row. Returns the loser's requests."""
    name = world.unique("user")
    with world.isolated(loser):
        first = write(world, winner, "sign-up", f"INSERT INTO settings VALUES ('{name}', 'first')")
        # The oracle replays in the order of the ids, in which the key is still taken.
        insert = write(world, loser, "sign-up", f"INSERT INTO settings VALUES ('{name}', 'second')")
        insert.statements.insert(1, f"DELETE FROM settings WHERE name = '{name}'")
        update = write(world, loser, "update", f"UPDATE settings SET value = 'changed' WHERE name = '{name}'")
        update.requires = insert.id
        (third,) = set(world.members) - {winner, loser}
        eventually("the first insert is merged", lambda: containing({first.id}, third.state(DATABASE)))
    return name, [insert, update]


@action("writers", commits="Merge MergeDecision", alone=True)
def replay_conflict(world):
    """The operator removes the obstacle, and replays the held transactions."""
    winner, loser = world.random.sample(world.members, 2)
    name, requests = sign_up_twice(world, winner, loser)
    entries = [wait_until_held(world, winner, request) for request in requests]
    write(world, winner, "make room", f"DELETE FROM settings WHERE name = '{name}'")
    for entry, request in zip(entries, requests, strict=True):
        world.operate("held replay", *at(winner), entry, request=request)
    eventually("the replayed row arrives", lambda: (name, "changed") in loser.state(DATABASE)["settings"])


@action("writers", alone=True)
def replay_blindly(world):
    """The operator replays every held transaction without reading it, and ignores errors."""
    winner, loser = world.random.sample(world.members, 2)
    for request in sign_up_twice(world, winner, loser)[1]:
        with suppress(Failed):
            world.operate("held replay", *at(winner), wait_until_held(world, winner, request), request=request)
    replay_all(world, loser, runbook.held_entries(world, winner))


def replay_all(world, node, entries):
    """Returns the entries that the command has replayed. `entries` has the requests in each one."""
    try:
        lines = world.command("held replay", *at(node), "--all", "--json", allow=(0, 4)).lines
    except Failed:
        # Earlier steps of the command may have been committed.
        for requests in entries.values():
            for request in requests:
                request.outcome = max(request.outcome, Outcome.UNKNOWN)
        raise
    replayed = [line["id"] for line in lines if line["type"] == "replayed"]
    for entry in replayed:
        for request in entries[entry]:
            request.succeed()
    return replayed


def resolve(world, node, entry):
    """Commits a new request in place of the entry. Two such requests do not conflict in any row."""
    request = world.ledger.begin(DATABASE, "resolution", ["UPDATE counters SET value = value + 1 WHERE id = 0"])
    file = world.folder / f"resolution-{request.id}.sql"
    file.write_text(";\n".join(request.statements))
    world.operate("held resolve", *at(node), entry, "--sql", file, request=request)
    return [entry]


def discard(world, node, entry):
    lines = world.command("held discard", *at(node), entry, "--dependents", "--json").lines
    return [line["id"] for line in lines]


def hold_replayable(world):
    """Holds a sign-up and its update, and removes the obstacle. Maps the entries to their requests, in that order."""
    winner, loser = world.random.sample(world.members, 2)
    name, requests = sign_up_twice(world, winner, loser)
    entries = {wait_until_held(world, winner, request): [request] for request in requests}
    wait_until_everywhere(world, write(world, winner, "make room", f"DELETE FROM settings WHERE name = '{name}'"))
    return entries


@action("writers", alone=True)
def replay_in_bulk(world):
    """A bulk replay runs beside clients, and does what its dry run has predicted."""
    entries = hold_replayable(world)
    node = world.any_member()
    with traffic(world):
        lines = world.command("held replay", *at(node), "--all", "--dry-run", "--json").lines
        predicted = [line["id"] for line in lines if line["type"] == "replayed"]
        replayed = replay_all(world, node, entries)
    if not predicted == replayed == list(entries):
        raise Violation("answer", f"of {list(entries)}, the dry run named {predicted}, and {replayed} were replayed")


@action("writers", alone=True)
def race_decisions(world):
    """A resolver and somebody else decide about one entry, at two writers that cannot see each other."""
    entries = hold_replayable(world)
    entry = next(iter(entries))
    resolver = partial(resolve, entry=entry)
    rival = world.random.choice([resolver, partial(discard, entry=entry), partial(replay_all, entries=entries)])
    decide_first, decide_late = world.random.sample([resolver, rival], 2)
    first, late = world.random.sample(world.members, 2)
    eventually("the writers are equal", lambda: all(n.status(DATABASE)["writers"]["equal"] for n in world.members))
    with ThreadPoolExecutor(1) as pool, world.isolated(late, delay=True):
        command = pool.submit(decide_late, world, late)
        eventually("the late writer decides", lambda: command.done() or late.status(DATABASE)["writers"]["unconfirmed"])
        decided = decide_first(world, first)
    with suppress(Failed):
        decided += command.result()
    if decided.count(entry) > 1:
        raise Violation("twice", f"both {first.name} and {late.name} claim to have decided {entry}")


@action("writers", alone=True)
def choose_version(world):
    name = world.unique("price")
    chosen, other = world.random.sample(world.members, 2)
    wait_until_everywhere(world, write(world, chosen, "setting", f"INSERT INTO settings VALUES ('{name}', 0)"))
    with world.isolated(other):
        for node in (chosen, other):
            write(world, node, "version", f"UPDATE settings SET value = '{node.name}' WHERE name = '{name}'")
    place = at(world.any_member())

    def listed():
        return [line for line in world.command("conflicts list", *place, "--json").lines if line["key"] == [name]]

    (conflict,) = eventually("the conflict is listed", listed)
    (writer,) = [version["writer"] for version in conflict["versions"] if version["value"] == chosen.name]
    assert writer in (chosen.name, "earlier"), conflict
    world.operate("conflicts resolve", *place, conflict["id"], "--take", writer)
    eventually("the chosen value arrives", lambda: (name, chosen.name) in other.state(DATABASE)["settings"])
