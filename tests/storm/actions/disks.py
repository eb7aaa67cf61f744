"""Disks that are lost, or replaced by an old copy."""

import shutil
import time

import runbook
from checkpoint import checkpoint, containing, read_feed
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
        else:
            node.start_empty()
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


def reset(world, node, *options):
    if node.running:
        node.stop()
    world.insist("cluster reset", "-c", node.file, *options)


def write_and_read_feed(world, node, database):
    """Only the survivor's log reaches back, and a placed database may soon move to new copies alone."""
    request = eventually("a write succeeds", lambda: write(world, node, "after the reset", database=database))
    read_feed(world, database, request.id)


@action("quorum", alone=True)
def lose_majority(world):
    """Two disks are lost. One survivor has every write, another may lag, and the operator follows the hints."""
    holders = world.members
    if "placed" in world.setup:
        names = world.placement(DATABASE)["members"]
        holders = [node for node in holders if node.name in names]
    survivor = holders[-1]
    lost = world.random.sample(world.others(survivor), 2)
    for lagging in set(world.others(survivor)) - set(lost):
        lagging.kill()
    request = eventually("a write succeeds", lambda: write(world, survivor, "before the reset"))
    eventually("the survivor has the write", lambda: containing({request.id}, survivor.state(DATABASE)))
    for node in lost:
        node.lose_disk()
    for node in lost:
        node.start()

    runbook.await_hint(world, survivor, "stop all nodes and run `syncline cluster reset` on each")
    for node in world.members:
        reset(world, node)
    late = world.random.choice([survivor, lost[0]])
    early = world.others(late)
    for node in world.random.sample(early, len(early)):
        time.sleep(world.random.uniform(0, LEASE))
        node.start()
    if late in lost:
        hint = runbook.await_hint(world, survivor, rf"`syncline cluster reset (--without {late.name})`")
        reset(world, survivor, *hint[1].split())
        survivor.start()
        write_and_read_feed(world, survivor, DATABASE)
    time.sleep(2 * LEASE)
    late.start()
    # This fails while a database is missing, or waits for the operator to accept a loss.
    world.insist("cluster recover", survivor.admin.url)
    for database in world.databases:
        write_and_read_feed(world, survivor, database)
