"""The application beside a mirror restarts, or moves to another machine."""

import time
from contextlib import suppress

from checkpoint import checkpoint, containing
from ledger import Failed
from waiting import eventually, retry
from workload import traffic
from world import DATABASE, at

from .registry import action


@action("mirror", commits="MirrorRound", alone=True)
def restart_application(world):
    application = world.application
    application.close()
    with suppress(Failed):
        retry(lambda: not application.node.status(DATABASE)["mirror"]["is_open"], 5)
    application.open(application.node)


@action("mirror", alone=True)
def nightly_job(world):
    """A job opens the idle file, and deletes the expired sessions."""
    rows = ", ".join(f"('{world.unique('session')}', 0)" for _ in range(1000))
    world.application.write("fill", [f"INSERT INTO settings VALUES {rows}"])
    checkpoint(world)
    restart_application(world)
    world.application.write("purge", ["DELETE FROM settings"])


def export_for_application(world, node):
    for old in node.folder.glob("application.db*"):
        old.unlink()
    file = node.folder / "application.db"

    def export():
        try:
            world.command("export", node.url(DATABASE), "--to", file)
        except Failed:
            # A follower that is cut off writes the file too.
            if not file.exists():
                raise
        return True

    eventually("`export` writes the file", export)


def start_application(world, node):
    world.insist("promote", *at(node))
    world.insist("status", node.admin.url)
    world.application.open(node)


@action("mirror", alone=True)
def move_application(world):
    old = world.application.node
    new = world.random.choice(world.others(old))
    world.application.close()
    world.insist("diff", old.folder / "application.db", new.url(DATABASE))
    export_for_application(world, new)
    start_application(world, new)


@action("mirror", alone=True)
def export_too_early(world):
    """The operator exports the file for a failover from a follower that lacks the last write."""
    new = world.random.choice(world.others(world.application.node))
    with traffic(world):
        time.sleep(1)
    checkpoint(world)
    with world.isolated(new):
        last = world.application.write("not exported", [])
        eventually("the mirror has the write", lambda: containing({last.id}, world.leader.state(DATABASE)))
        export_for_application(world, new)
    eventually("the follower has the write", lambda: containing({last.id}, new.state(DATABASE)))
    world.application.close()
    try:
        world.command("promote", *at(new))
        retry(lambda: world.command("status", new.admin.url), 10)
    except Failed:
        # The node has noticed, so the operator exports again.
        export_for_application(world, new)
    start_application(world, new)
