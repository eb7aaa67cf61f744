"""Operations that give up a node or a copy while acknowledged writes exist only there."""

import threading
from contextlib import suppress

from client import HttpSession
from ledger import Failed, Outcome, Violation
from tables import markers
from waiting import DETECTION_TIME, eventually, retry
from workload import write
from world import DATABASE, at

from .conflicts import wait_until_held
from .failovers import expect_kept, write_at
from .nodes import reconfigure
from .registry import action
from .tenants import drain, drop_by_mistake, move


@action("queue|relay|writers !previous", alone=True)
def stop_unpublished(world):
    """The queue is down when the leader stops, and may return in time. After exit code 0, readers have every write."""
    leader = world.leader
    reader = world.destination or world.others(leader)[0]
    world.queue.kill()
    request = eventually("a write succeeds", lambda: write(world, leader, "before the stop"))
    restart = threading.Timer(world.random.choice([0, 2, 3600]), world.queue.start)
    restart.start()
    code = leader.stop()
    restart.cancel()
    restart.join()
    if not world.queue.running:
        world.queue.start()
    world.note(f"the exit code is {code}")
    # In a cluster, the successor publishes the write.
    if code == 0:
        try:
            retry(lambda: request.id in markers(reader.state(DATABASE)), DETECTION_TIME)
        except Failed:
            raise Violation("lost", f"{reader.name} lacks {request} after a clean stop") from None
    leader.start()


@action("relay !spanning !previous", alone=True)
def promote_unread(world):
    """Only the queue has the last write of a leader that dies."""
    old = world.leader
    new, other = world.random.sample(world.others(old), 2)
    new.kill()
    other.kill()
    request = write_at(world, old)
    eventually("it is published", lambda: old.status(DATABASE)["queue"]["unpublished"]["commits"] == 0)
    old.kill()
    new.start()
    world.insist("promote", *at(new), "--accept-loss")
    expect_kept(new, request)
    other.start()
    old.start()


@action("leader !spanning !queue !backup !previous", alone=True)
def promote_degraded(world):
    """The leader has gone on alone before it dies. The promotion must say so, and the old leader holds that write."""
    old = world.leader
    overrides = old.overrides
    reconfigure(world, [old], overrides | {f"databases.{DATABASE}.on_timeout": "degrade"})
    write_at(world, old)
    followers = world.others(old)
    for node in followers:
        node.kill()
    request = world.ledger.begin(DATABASE, "degraded", marker="edits")
    request.outcome = Outcome.UNKNOWN
    HttpSession(old.client, DATABASE, {"Syncline-Timeout": "500ms"}).batch(request.statements)
    old.kill()
    old.overrides = overrides
    for node in followers:
        node.start()
        node.wait_until_open()
    said = world.insist("promote", *at(followers[0]), "--accept-loss").text
    if "may be lost" not in said:
        raise Violation("false-verdict", f"`promote` hides the loss of {request}: {said}")
    write_at(world, followers[0])
    old.start()
    wait_until_held(world, old, request)


def remove_leader(world):
    node, url = world.leader, world.others(world.leader)[0].admin.url
    world.command("cluster remove", url, node.name)
    world.insist("cluster add", url, f"{node.name}={node.proxy.url}")


@action("quorum bucket !previous", alone=True)
def give_up_unsaved(world):
    """The bucket refuses the last write. A drop must not succeed. After a failover, the other operations may."""
    operations = [remove_leader]
    if "placed" in world.setup:
        operations = [drop_by_mistake, *([move, drain] if "fourth_node" in world.setup else [])]
    operation = world.random.choice(operations)
    with world.bucket.sick("denies"):
        request = write_at(world, world.leader)
        with suppress(Failed):
            operation(world)
            if operation is drop_by_mistake:
                raise Violation("lost", f"`database drop` succeeds although the backup lacks {request}")
