"""Placed databases, which move, close when they are idle, and are dropped."""

import time
from contextlib import suppress
from functools import partial

from checkpoint import expect_alarm_or
from configuration import CLOSE_AFTER
from ledger import Failed, Violation
from waiting import DETECTION_TIME, eventually, retry
from world import DATABASE, at

from .data import edit_file
from .registry import action


def wait_until_placed(world):
    eventually("the move ends", lambda: world.placement(DATABASE)["state"] in ("open", "closed"))


@action("placed fourth_node")
def move(world):
    members = world.placement(DATABASE)["members"]
    leaving = world.random.choice(members)
    names = ",".join(node.name for node in world.members if node.name != leaving)
    world.afterwards.append(lambda: wait_until_placed(world))
    world.operate("database move", world.any_member().admin.url, DATABASE, "--to", names)


@action("placed fourth_node")
def drain(world):
    arguments = [world.any_member().admin.url, world.leader.name]
    world.afterwards.append(lambda: world.insist("cluster drain", *arguments, "--undo"))
    world.afterwards.append(lambda: wait_until_placed(world))
    world.operate("cluster drain", *arguments)


@action("placed fourth_node", alone=True)
def resume_feed(world):
    """A subscriber that was offline during a move resumes at each node."""
    path = f"/v1/databases/{DATABASE}/changes?after={world.oracles[DATABASE].cursor}"
    world.insist("shell", world.leader.url(DATABASE), "-c", "VACUUM")
    with suppress(Failed):
        move(world)
    for node in world.members:
        eventually(f"the feed resumes at {node.name}", partial(node.client.lines, path))


@action("placed")
def drop_by_mistake(world):
    node = world.any_member()

    def undrop():
        with suppress(Failed):
            world.operate("database undrop", node.admin.url, DATABASE)
        return all(member.state(DATABASE) for member in world.members)

    def is_unhealthy():
        try:
            world.command("health", node.url(DATABASE))
        except Failed:
            return True
        return False

    world.afterwards.append(lambda: eventually("the database is back", undrop))
    world.operate("database drop", node.admin.url, DATABASE, "--yes")
    try:
        retry(is_unhealthy, DETECTION_TIME)
    except Failed:
        raise Violation("false-verdict", "`health` succeeds for a dropped database") from None


@action("placed", alone=True)
def idle(world):
    """Sends nothing until the database has closed. A database may have reasons to stay open."""
    with suppress(Failed):
        retry(lambda: world.placement(DATABASE)["state"] == "closed", 5 * CLOSE_AFTER)


@action("locks", commits="LockExpiry", alone=True)
def abandon_lock(world):
    """The holder of a lock dies. Another machine asks for the lock now and then, as cron would."""
    name = world.unique("lock")
    ttl = 3 * CLOSE_AFTER
    body = {"owner": "dead", "ttl": f"{ttl}s"}
    path = f"/v1/databases/{DATABASE}/locks/{name}"
    eventually("a free lock is granted", lambda: world.leader.client.call("POST", path, body))

    def take_over():
        time.sleep(ttl)
        return world.command("lock", world.leader.url(DATABASE), name, "--", "true")

    eventually("the lock expires", take_over)


@action("placed", alone=True)
def postpone_repair(world):
    """`verify` finds damage, and the operator repairs it only after a quiet period."""
    request = eventually("the file is edited", lambda: edit_file(world, world.leader))
    with suppress(Failed):
        world.command("verify", *at(world.leader))
    idle(world)
    expect_alarm_or(world, "the damage is gone", lambda: request.id not in world.leader.state(DATABASE)["edits"])
