"""Commands that change or repair the contents of a database."""

import sqlite3
import time
from contextlib import closing

from ledger import Failed, Outcome
from waiting import eventually
from workload import write
from world import DATABASE, at

from .registry import action


@action(commits="Client Spanning")
def watch(world):
    """Leaves the database to its clients."""
    time.sleep(3)
    world.operate("health", world.any_member().client.url)


@action(commits="Vacuum")
def vacuum(world):
    if world.application:
        world.application.execute("VACUUM")
    else:
        world.operate("shell", world.any_member().url(DATABASE), "-c", "VACUUM")


@action("!mirror")
def import_csv(world):
    request = world.ledger.begin(DATABASE, "import")
    file = world.folder / f"{request.id}.csv"
    file.write_text(f"request\n{request.id}\n")
    # An import has several commits, so one that fails may have stored its rows. The same command resumes it.
    request.outcome = Outcome.UNKNOWN
    world.command("import", world.any_member().url(DATABASE), "--csv", file, "--table", "requests")
    request.succeed()


@action()
def migrate(world):
    name = world.unique("added")
    statements = [f"ALTER TABLE notes ADD COLUMN {name} DEFAULT 7", f"CREATE INDEX by_{name} ON notes ({name})"]
    if world.application:
        world.application.write("migrate", statements)
        return
    run_script(world, name, statements)


@action("!mirror !writers")
def backfill(world):
    """Unlike a migration, this script would succeed if it ran again."""
    run_script(world, world.unique("backfill"), ["UPDATE counters SET value = value + 1"])


def run_script(world, name, statements):
    request = world.ledger.begin(DATABASE, "script", statements)
    script = ";\n".join(request.statements)
    url = world.any_member().admin.url
    world.operate("database run", url, "--match", DATABASE, "--name", name, script, request=request)


def edit_file(world, node):
    """Changes a node's file with plain SQLite. The edit counts as refused until a command adopts it."""
    request = world.ledger.begin(DATABASE, "external edit", marker="edits")
    try:
        uri = f"file:{node.database_file(DATABASE)}?mode=rw"
        with closing(sqlite3.connect(uri, uri=True, isolation_level=None, timeout=20)) as connection:
            connection.execute(request.statements[0])
    except sqlite3.OperationalError as error:
        raise Failed("NOT_EDITED", error) from None
    world.afterwards.append(lambda: eventually("the edited copy is sound", lambda: mend(world, node, request)))
    return request


def mend(world, node, request):
    try:
        return world.command("verify", *at(node), "--repair")
    except Failed as error:
        if error.code != "REPAIR_IMPOSSIBLE":
            raise
    # A leader whose log does not reach back to the first commit can only accept the edit.
    world.operate("verify", *at(node), "--adopt", request=request)
    return True


@action("!mirror", commits="Adopt")
def adopt_edit(world):
    request = edit_file(world, world.leader)
    try:
        world.operate("verify", *at(world.leader), "--adopt", request=request)
    except Failed:
        # Many writers refuse to adopt.
        if "writers" not in world.setup:
            raise


@action("!mirror", commits="Repair")
def repair_edit(world):
    mend(world, world.leader, edit_file(world, world.leader))


@action("locks", commits="Lock")
def end_lock(world):
    name = world.unique("lock")
    world.any_member().client.call("POST", f"/v1/databases/{DATABASE}/locks/{name}", {"owner": "stuck", "ttl": "1h"})
    world.operate("end lock", *at(world.leader), name)
    world.operate("lock", world.any_member().url(DATABASE), name, "--", "true")


@action()
def purge(world):
    """Fills a table and empties it again."""
    rows = ", ".join(f"('{world.unique('session')}', 0)" for _ in range(300))
    node = world.any_member()
    write(world, node, "fill", f"INSERT INTO settings VALUES {rows}")
    write(world, node, "purge", "DELETE FROM settings WHERE name LIKE 'session%'")
