"""`restore --into` a mirror whose application runs behind a published port."""

import itertools
import json
import os
import sqlite3
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection

from node import PATIENCE, version_of, wait_until
from published import FILES, cluster, single, start_cluster, wait_until_whole

SCHEMA = [
    "CREATE TABLE items (id INTEGER PRIMARY KEY AUTOINCREMENT, price, gross AS (price * 2) STORED, label)",
    "CREATE INDEX by_price ON items (price)",
    "CREATE TRIGGER z_first AFTER DELETE ON items BEGIN SELECT 1; END",
    "CREATE TRIGGER a_second AFTER DELETE ON items BEGIN SELECT 2; END",
    "CREATE TABLE tags (name TEXT PRIMARY KEY, size AS (length(name)) STORED)",
    "INSERT INTO items (price, label) VALUES (1, 'one'), (2, CAST(x'ff' AS TEXT))",
    "INSERT INTO tags VALUES ('red')",
    "ANALYZE",
]
MIGRATION = [
    "DROP TABLE items",
    "CREATE TABLE items (id INTEGER PRIMARY KEY AUTOINCREMENT, price, gross AS (price * 3) STORED, label)",
    "CREATE TABLE later (a, b AS (a + 1) STORED)",
    "INSERT INTO items (price) VALUES (7)",
    "INSERT INTO tags VALUES ('green')",
    "ANALYZE",
]


def run(machine, *statements):
    """Sends each as it is, and returns the rows of the last."""
    for sql in statements:
        with closing(HTTPConnection("127.0.0.1", machine.port, timeout=PATIENCE)) as connection:
            connection.request("POST", "/sql", sql)
            rows = json.load(connection.getresponse())
    return rows


def state_of(machine, table=None):
    """What the application sees of one table, or of everything but its orders."""
    where = f"= '{table}'" if table else "NOT NULL"
    queries = [
        f"SELECT type, name, sql FROM sqlite_master WHERE tbl_name {where} ORDER BY rowid",
        f"SELECT * FROM sqlite_stat1 WHERE tbl {where}",
        "SELECT id, price, gross, typeof(label), hex(label) FROM items",
        "PRAGMA integrity_check",
    ]
    if not table:
        queries.append("SELECT * FROM tags")
    return [run(machine, query) for query in queries]


def stored_version(scene, machine, backup):
    version = str(version_of(machine.status()["position"]))
    arguments = ["restore", backup, "--position", version, "--to", scene.folder / "unused.db", "--dry-run"]
    wait_until("the backup has that version", lambda: scene.command(*arguments))
    return version


def answer(scene, arguments, *answers):
    """Runs a command at a terminal, and declines in the end. Returns its output."""
    keyboard, terminal = os.openpty()
    scene.callback(os.close, keyboard)
    scene.callback(os.close, terminal)
    os.write(keyboard, "".join(f"{it}\n" for it in answers).encode())
    done = subprocess.run([scene.program, *arguments], stdin=terminal, capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 1, done.stderr
    return done.stderr


@contextmanager
def heartbeats(machine):
    """Writes all the time. No request may fail."""
    is_over = threading.Event()

    def beat():
        for number in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
            machine.ask(f"/write/beat-{number}")

    with ThreadPoolExecutor(1) as pool:
        beating = pool.submit(beat)
        try:
            wait_until("the heartbeats have begun", lambda: "beat-0" in machine.names())
            yield
        finally:
            is_over.set()
        beating.result()


def test_a_cluster_undoes_a_migration_under_an_application_that_keeps_writing(scene):
    backup = scene.folder / "backup"
    machines = cluster(scene, backup=backup, lease="3s")
    leader = start_cluster(machines)
    follower = next(it for it in machines if it is not leader)
    follower.ask("/write/early")
    run(leader, *SCHEMA)
    then, version = state_of(leader), stored_version(scene, leader, backup)
    run(leader, *MIGRATION)
    follower.ask("/write/late")

    restore = ["restore", backup, "--position", version, "--into", follower.url, "--database", "main"]
    with heartbeats(follower):
        # Nothing stops before the operator has confirmed.
        pid = leader.ask("/about")["pid"]
        scene.command(*restore, "--dry-run")
        assert leader.ask("/about")["pid"] == pid

        # The second question is about the writes since the first, and a no starts the application again at once.
        assert answer(scene, restore, "yes", "no").count("Commit it?") == 2
        assert "late" in follower.names()
        output = scene.command(*restore, "--yes")
    assert "the application has written since" in output and "syncline_mirror_schema" not in output, output
    assert state_of(follower) == then
    assert "early" in follower.names() and "late" not in follower.names()

    # The other copies have the notes too.
    wait_until_whole(scene, follower)
    leader.kill()
    follower.wait_for_answer()
    assert state_of(follower) == then


def test_one_machine_restores_tables_and_files(scene):
    backup = scene.folder / "backup"
    machine = single(scene, files=FILES[:1])
    machine.start("--listen", f"127.0.0.1:{machine.node_port}").wait_for_answer()
    run(machine, *SCHEMA)
    then, items, version = state_of(machine), state_of(machine, "items"), stored_version(scene, machine, backup)
    with closing(sqlite3.connect(scene.folder / "own.db")) as own:
        own.executescript("CREATE TABLE orders (number INTEGER PRIMARY KEY AUTOINCREMENT, name)")
        own.executescript(";".join([*SCHEMA[:5], "INSERT INTO items (price) VALUES (5)"]))
    run(machine, *MIGRATION)
    restore = ["restore", backup, "--position", version, "--into", machine.url, "--yes"]

    # The other tables keep their rows, and their generated columns.
    with heartbeats(machine):
        assert "has written since" not in scene.command(*restore, "--tables", "items")
    assert state_of(machine, "items") == items
    assert run(machine, "INSERT INTO later VALUES (1) RETURNING b") == [[2]]
    assert run(machine, "SELECT * FROM tags") == [["red", 3], ["green", 5]]
    assert "already matches" in scene.command(*restore, "--tables", "items")

    scene.command(*restore, "--tables", "tags", "--as", "old_tags")
    assert run(machine, "SELECT * FROM old_tags") == [["red"]]
    assert "not UTF-8" in scene.command(*restore, "--tables", "items", "--as", "old_items", exits=2)

    scene.command(*restore)
    assert state_of(machine) == then
    assert "already matches" in scene.command(*restore)

    # A file that was never mirrored, such as the application's own backup.
    scene.command("restore", scene.folder / "own.db", "--into", machine.url, "--yes")
    assert run(machine, "INSERT INTO items (price) VALUES (6)", "SELECT gross FROM items") == [[10], [12]]

    # The backup has it all.
    machine.stop()
    machine.wipe()
    machine.start().wait_for_answer()
    assert run(machine, "INSERT INTO items (price) VALUES (7)", "SELECT gross FROM items") == [[10], [12], [14]]
