"""Restores and disasters, and accidents with the backup location."""

import shutil
import subprocess
import time
from datetime import UTC, datetime
from functools import partial

import checkpoint
import faults
from bucket import SICKNESSES
from client import HttpSession
from ledger import REPOSITORY, Failed, Violation
from oracle import expect_equal
from waiting import DETECTION_TIME, eventually, retry
from workload import traffic, write
from world import DATABASE

from .registry import action
from .tenants import idle


def backup_has(world, location, requests):
    return checkpoint.containing(requests, checkpoint.restore(world, location)[0])


@action("backup !mirror", commits="Restore")
def undo_delete(world):
    node = world.members[0]
    name = world.unique("setting")
    location = world.backup_of(DATABASE)
    good = write(world, node, "setting", f"INSERT INTO settings VALUES ('{name}', 1)")
    mistake = write(world, node, "mistake", "DELETE FROM settings")
    retry(lambda: backup_has(world, location, {mistake.id}), DETECTION_TIME)
    target = world.any_member()
    retry(lambda: checkpoint.containing({mistake.id}, target.state(DATABASE)), DETECTION_TIME)
    request = world.ledger.begin(DATABASE, "restore", marker=None)
    request.restores = good.receipt.version
    options = ["--position", request.restores, "--tables", "settings", "--yes"]
    world.operate("restore", location, *options, "--into", f"{target.admin.url}/{DATABASE}", request=request)
    eventually("the restored row is back", lambda: (name, 1) in node.state(DATABASE)["settings"])


@action("backup !mirror", commits="Restore")
def restore_copy(world):
    """A table that clients keep writing is restored under another name."""
    location = world.backup_of(DATABASE)
    state, position = checkpoint.restore(world, location)
    node = world.any_member()
    name = world.unique("counters_before")
    options = ["--position", position.version, "--tables", "counters", "--as", name, "--yes"]
    world.operate("restore", location, *options, "--into", f"{node.admin.url}/{DATABASE}")
    query = f"SELECT * FROM {name} ORDER BY id"
    rows = retry(lambda: HttpSession(node.client, DATABASE).execute(query, last=True), DETECTION_TIME)
    expect_equal("copy", name, {"counters": state["counters"]}, {"counters": rows})


@action("backup !writers", alone=True)
def restore_past(world):
    location = eventually("the database is listed", lambda: world.backup_of(DATABASE))
    with traffic(world):
        world.insist("backup verify", location)
        period = [line for line in world.insist("backup list", location, "--json").lines if line["type"] == "range"][-1]
        oracle = world.oracles[DATABASE]
        versions = [version for version in oracle.applied.values() if version >= period["first_version"]]
        for version in world.random.sample(versions, min(3, len(versions))):
            attempt = partial(checkpoint.restore, world, location, "--position", version)
            state, position = eventually(f"version {version} restores", attempt)
            if position.version != version:
                raise Violation("copy", f"a restore of version {version} gave {position}")
            oracle.check_copy("a restore", state, position)


@action()
def back_up_once(world):
    location = world.folder / world.unique("backup")
    world.operate("backup", world.leader.url(DATABASE), "--to", location)
    world.operate("backup expire", location, "--keep-for", "1ms", "--yes")
    restored = checkpoint.restore(world, location)
    world.afterwards.append(lambda: checkpoint.checkpoint(world))
    world.afterwards.append(lambda: checkpoint.check_file(world, DATABASE, "a single backup", *restored))


@action("backup !writers", alone=True)
def shut_down(world):
    """If every node exits with 0, the backup has every write that was acknowledged before the shutdown."""
    location = eventually("the database is listed", lambda: world.backup_of(DATABASE))
    with traffic(world):
        time.sleep(world.random.random())
    for _ in range(3):
        eventually("a write succeeds", lambda: write(world, world.leader, "before the shutdown"))
    done = world.ledger.acknowledged_before(DATABASE, time.monotonic())
    codes = [node.stop() for node in [world.leader, *world.others(world.leader)]]
    world.note(f"the exit codes are {codes}")
    if not any(codes):
        try:
            backup_has(world, location, done)
        except Failed as error:
            raise Violation("lost", f"the backup is incomplete after a clean stop: {error}") from None
    for node in world.members:
        node.start()


@action("backup leader|quorum !queue", alone=True)
def lose_everything(world):
    """All disks are lost after the backup has caught up, and empty nodes start from the backup."""
    for node in world.members:
        node.lose_disk()
    for node in world.members:
        node.overrides = {"backup.restore": "if-empty"}
        node.start()
        node.overrides = {}
    node = world.members[0]
    for database, oracle in world.oracles.items():
        state = checkpoint.expect_working(world, "the database is back", partial(node.state, database, "BEGIN"))
        expect_equal("lost", "the restored database", oracle.state, state)
        oracle.advance(checkpoint.snapshot_position(node, database))


@action("backup", alone=True)
def empty_backup(world):
    world.backups.rename(world.folder / world.unique("deleted"))
    with traffic(world):
        checkpoint.check_backup_age(world)


@action("bucket", alone=True)
def sicken_store(world):
    """Uploads fail or hang for a while. Meanwhile, the leader may die, or all nodes may be stopped."""
    sickness = world.random.choice(SICKNESSES)
    ending = world.random.choice(["nothing", "kill", "stop"])
    world.note(f"the bucket {sickness}")
    with world.bucket.sick(sickness):
        with traffic(world):
            time.sleep(2)
            checkpoint.check_backup_age(world)
            if ending == "kill":
                faults.kill(world, world.leader, world.random)
                checkpoint.check_backup_age(world)
        if ending == "stop" and "writers" not in world.setup:
            shut_down(world)


@action("backup !writers", alone=True)
def wrong_clock(world):
    """The leader's clock jumps by ten minutes, and back. A restore to an earlier time is right, or refused."""
    shim = subprocess.check_output([REPOSITORY / "tests/shim/build", world.folder], text=True).strip()
    shift = world.random.choice(["600", "-600"])
    for node in world.members:
        switch = world.folder / f"{node.name}.clock"
        node.environment |= {"LD_PRELOAD": shim, "SHIM_CLOCK_S": shift, "SHIM_CLOCK_FILE": str(switch)}
        node.restart()
    checkpoint.checkpoint(world)
    earlier = world.ledger.acknowledged_before(DATABASE, time.monotonic())
    moment = datetime.now(UTC).isoformat()

    switch = world.folder / f"{world.leader.name}.clock"
    world.note(f"the clock of {world.leader.name} jumps by {shift} s")
    with traffic(world):
        switch.touch()
        time.sleep(3)
        checkpoint.check_backup_age(world)
        switch.unlink()
    checkpoint.checkpoint(world)
    try:
        checkpoint.containing(earlier, checkpoint.restore(world, world.backup_of(DATABASE), "--at", moment)[0])
    except Failed as error:
        if error.code == "INCOMPLETE":
            raise Violation("lost", f"a restore to {moment}: {error}") from None
        if not error.code.startswith("MOMENT_"):
            raise


@action("backup")
def expire_backup(world):
    location = world.backup_of(DATABASE)
    world.operate("backup expire", location, "--keep-for", "1s", "--yes")
    world.afterwards.append(lambda: world.insist("backup verify", location, "--max-age", "1h"))


@action("backup", alone=True)
def break_backup(world):
    """The backup location is unusable for a while."""
    location = eventually("the database is listed", lambda: world.backup_of(DATABASE))
    saved = location.rename(world.folder / world.unique("unmounted"))
    while not location.is_file():
        # The node may create the folder again at any time.
        shutil.rmtree(location, ignore_errors=True)
        location.touch()
    with traffic(world):
        checkpoint.expect_alarm_or(world, "the backup location works", location.is_dir)
    link = world.folder / world.unique("link")
    link.symlink_to(saved)
    link.replace(location)


@action("backup", alone=True)
def relocate_backup(world):
    """The operator configures a new backup location during a quiet period."""
    if "placed" in world.setup:
        idle(world)
    world.backups = world.folder / world.unique("backups")
    for node in world.members:
        node.restart()
    checkpoint.expect_working(
        world, "the new backup restores", lambda: checkpoint.restore(world, world.backup_of(DATABASE))
    )
