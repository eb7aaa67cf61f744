"""Runs one setup: starts the nodes, and alternates between steps and checkpoints until the first violation."""

import random
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import faults
from actions import ACTIONS
from application import Application
from checkpoint import checkpoint, snapshot_position
from client import HttpSession
from ledger import Failed, Outcome, Violation
from oracle import MergeOracle, Oracle
from pairs import pairs_of
from setups import Setup
from tables import SCHEMA
from waiting import eventually
from workload import traffic
from world import World

# How often an action may fail although no fault strikes. A busy machine causes failovers of its own.
ATTEMPTS = 4


@dataclass
class Result:
    setup: Setup
    folder: Path
    action: str = "start"
    steps_begun: int = 0
    kind: str = ""
    violation: str = ""
    seconds: float = 0
    outcomes: Counter = field(default_factory=Counter)
    pairs: Counter = field(default_factory=Counter)


def run(setup, program, previous):
    """Needs a process of its own."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    began = time.monotonic()
    result = Result(setup, Path(tempfile.mkdtemp(prefix=f"storm-{setup.seed}-")))
    world = World(setup, result.folder, program, previous)
    try:
        start(world)
        for step in setup.steps:
            result.action = step.action
            result.steps_begun += 1
            result.pairs.update(pairs_of(take_step(world, step)))
    except Violation as violation:
        result.kind = violation.kind
        result.violation = str(violation)
    except Exception:
        result.kind = "tester"
        result.violation = traceback.format_exc(limit=-4)
    finally:
        world.close()
    requests = world.ledger.requests.values()
    (result.folder / "ledger").write_text("".join(f"{request!r}\n" for request in requests))
    result.outcomes.update(request.outcome.name.lower() for request in requests)
    result.seconds = time.monotonic() - began
    return result


def start(world):
    first = world.members[0]
    if "mirror" in world.setup:
        world.application = Application(world.ledger, first)
        for statement in SCHEMA:
            world.application.execute(statement)
    for node in filter(None, [world.queue, *world.servers]):
        node.start()
        if "quorum" not in world.setup:
            node.wait_until_open()
    for database in world.databases:
        eventually(f"{database} is created", partial(create, world, database))
        if "writers" in world.setup:
            world.oracles[database] = MergeOracle(world.ledger, database)
        else:
            position = snapshot_position(first, database)
            world.oracles[database] = Oracle(world.ledger, database, position, mirror="mirror" in world.setup)
    checkpoint(world)


def create(world, database):
    first = world.members[0]
    for node in world.nodes:
        node.check_alive()
    if "placed" in world.setup:
        # An earlier attempt may have created the database.
        with suppress(Failed):
            world.command("database create", first.admin.url, database)
    if not world.application:
        HttpSession(first.client, database).batch(SCHEMA)
    return all(node.state(database)["counters"] for node in world.servers)


def take_step(world, step):
    """Returns the features that have met. An action or a kind of client counts only if it has succeeded."""
    world.note(f"STEP {'+'.join(step.words)}")
    # A step makes the same choices when shrinking has removed other steps.
    world.random = random.Random(f"{world.setup.seed} {step.action}")
    world.repeats_commands = step.twice
    world.has_rival = False
    earlier = len(world.ledger.requests)
    for _ in range(ATTEMPTS):
        error = attempt(world, step)
        while world.afterwards:
            world.afterwards.pop(0)()
        checkpoint(world)
        if not error or step.fault:
            break
    else:
        raise Violation("refused", f"{step.action} fails on healthy nodes: {error}")
    requests = list(world.ledger.requests.values())[earlier:]
    absent = {"locks", "spanning"} - {request.origin for request in requests if request.outcome == Outcome.DONE}
    if error:
        absent.add(step.action)
    return {world.setup.preset, *world.setup.features, *step.words} - absent


def attempt(world, step):
    """Returns the error with which the action has ended, if any."""
    action = ACTIONS[step.action]

    def act():
        try:
            action.run(world)
        except Failed as error:
            world.note(f"{step.action} failed: {error}")
            return error
        return None

    if action.alone:
        return act()
    choices = random.Random(world.random.random())
    with traffic(world), ThreadPoolExecutor(1) as pool:
        operator = pool.submit(act)
        if step.fault:
            faults.strike(world, step.fault, choices)
        return operator.result()
