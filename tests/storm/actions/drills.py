"""Other nodes that read production's backup, or write to it by mistake."""

import sqlite3
from contextlib import closing, nullcontext

import checkpoint
import configuration
from client import HttpSession
from ledger import Violation
from oracle import expect_equal
from waiting import eventually
from workload import traffic, write
from world import DATABASE

from .registry import action

STAGING_ROW = ("staging", 1)


def staging_node(world, **backup):
    node = world.add_node(world.unique("staging"))
    settings = configuration.node_settings(node)
    node.overrides = {key: None for key in settings if key.startswith(("databases.", "template."))}
    node.overrides |= configuration.section(f"databases.{DATABASE}.backup", **backup)
    return node


def write_at(staging):
    return HttpSession(staging.client, DATABASE).batch([f"REPLACE INTO settings VALUES {STAGING_ROW}"])


def compete(world, rival):
    """Both histories go on. Production must say so, and the backup must keep the rival's commits too."""
    world.has_rival = True
    location = world.backup_of(DATABASE)
    eventually("the rival takes a write", lambda: write_at(rival))
    eventually("production takes a write", lambda: write(world, world.leader, "beside a rival"))

    def has_rival_row():
        lines = world.command("backup list", location, "--json", allow=(0, 1, 4)).lines
        branches = [line["branch"] for line in lines if line.get("address") == rival.proxy.url]
        return branches and STAGING_ROW in checkpoint.restore(world, location, "--branch", branches[-1])[0]["settings"]

    with traffic(world):
        eventually("the rival's branch restores", has_rival_row)
        checkpoint.check_backup_age(world)
        world.random.choice([rival.stop, rival.kill])()


@action("backup !writers", alone=True)
def safe_drill(world):
    """A staging node starts with `restore_from`, and takes a write. Production needs no repair afterwards."""
    location = eventually("the database is listed", lambda: world.backup_of(DATABASE))
    staging = staging_node(world, restore_from=world.location(location))
    staging.start()
    staging.wait_until_open()
    state = eventually("the staging node has the database", lambda: staging.state(DATABASE))
    expect_equal("copy", "the staging node", world.oracles[DATABASE].state, state)
    with traffic(world):
        eventually("the staging node takes a write", lambda: write_at(staging))
        staging.stop()


@action("backup readers|leader|quorum|relay !placed", alone=True)
def drill(world):
    """A staging node starts with the backup section of production. It is refused only if it can reach production."""
    staging = staging_node(world, to=world.location(world.backup_of(DATABASE)), restore="if-empty")
    with world.isolated(staging) if world.random.random() < 0.7 else nullcontext():
        staging.start()
        eventually("the staging node serves or exits", lambda: staging.process.poll() or staging.state(DATABASE))
    if staging.process.poll() is None:
        compete(world, staging)
    elif "BACKUP_IN_USE" in staging.log.read_text():
        staging.running = False
        world.network.close(staging)
    else:
        raise Violation("crash", f"{staging.name} exited: {staging.log.read_text()[-400:]}")


@action("backup readers|leader|quorum|relay !placed", alone=True)
def run_clone(world):
    """A node runs on a copy of the leader's file, with the same backup. After a restart, their epochs may be equal."""
    clone = staging_node(world, to=world.location(world.backup_of(DATABASE)))
    file = world.folder / f"{clone.name}.db"
    original = f"file:{world.leader.database_file(DATABASE)}?mode=ro"
    with closing(sqlite3.connect(original, uri=True)) as source, closing(sqlite3.connect(file)) as copy:
        source.backup(copy)
    clone.overrides[f"databases.{DATABASE}.backing"] = f"sqlite:{file}"
    if world.random.random() < 0.5:
        world.leader.restart()
        checkpoint.checkpoint(world)
    # The copy may still have the lease of its original.
    clone.start("--take-over")
    compete(world, clone)
