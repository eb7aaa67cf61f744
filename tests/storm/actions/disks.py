"""Disks that are lost, or replaced by an old copy."""

import shutil
import time

import runbook
from checkpoint import checkpoint, containing
from configuration import LEASE
from waiting import eventually
from workload import traffic, write
from world import DATABASE, at

from .registry import action


def expendable_member(world):
    """A node whose disk may be lost without losing an acknowledged write."""
    if world.setup.has("leader|quorum"):
        return world.random.choice([world.leader, world.any_member()])
    leaders = [node for database in world.databases for node in runbook.leaders(world.statuses(database))]
    return world.random.choice([node for node in world.members if node not in leaders])


def replace_disk(world, node, clone=None):
    led = [database for database in world.databases if node in runbook.leaders(world.statuses(database))]
    with traffic(world):
        node.lose_disk()
        if "leader" in world.setup:
            for database in led:
                world.insist("promote", *at(world.others(node)[0], database))
        if clone:
            clone.rename(node.folder)
        node.start()
        node.wait_until_open()
        time.sleep(LEASE)


@action("!writers", alone=True)
def lose_disk(world):
    replace_disk(world, expendable_member(world))


@action("!writers", alone=True)
def clone_disk(world):
    """Copies a node's files, lets the node go on, and later starts it from the outdated copy."""
    node = expendable_member(world)
    clone = world.folder / world.unique("clone")
    with traffic(world):
        node.stop()
        shutil.copytree(node.folder, clone)
        node.start()
    checkpoint(world)
    replace_disk(world, node, clone)


@action("queue|relay|writers", alone=True)
def lose_queue(world):
    with traffic(world):
        world.queue.lose_disk()
        time.sleep(1)
        world.queue.start()


@action("quorum !placed", alone=True)
def lose_majority(world):
    """Two disks are lost. The last member survives with every write, and the operator resets the cluster."""
    survivor = world.members[-1]
    lost = world.members[:2]
    for lagging in world.members[2:-1]:
        lagging.kill()
    request = eventually("a write succeeds", lambda: write(world, survivor, "before the reset"))
    eventually("the survivor has the write", lambda: containing({request.id}, survivor.state(DATABASE)))
    for node in lost:
        node.lose_disk()
    survivor.stop()
    for node in world.members[2:]:
        world.insist("cluster reset", "-c", node.file)
    for node in world.members:
        time.sleep(world.random.uniform(0, LEASE))
        node.start()
