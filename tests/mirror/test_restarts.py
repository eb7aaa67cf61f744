"""What `syncline run` does and says when the volume, the file or the backup has changed between two runs."""

import shutil
import sqlite3
from contextlib import closing

from node import wait_until
from test_run import COUNT, INSERT, Machine, ask, execute, stored_rows


def test_a_copied_volume_starts_unless_it_is_older(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    snapshot = shutil.copytree(machine.folder, scene.folder / "snapshot")

    def restore_snapshot():
        shutil.rmtree(machine.folder)
        shutil.copytree(snapshot, machine.folder)

    # These begin epochs that the snapshot does not know.
    machine.assert_rows(1)
    machine.assert_rows(1)
    restore_snapshot()
    machine.run(INSERT)
    assert stored_rows(scene) == [0, 1]
    restore_snapshot()
    machine.assert_refused("RESTORED")
    machine.file.unlink()
    machine.run(INSERT)
    assert stored_rows(scene) == [0, 1, 2]


def test_a_file_is_recognized_after_wal_mode_is_turned_on(scene):
    for name in "run", "backup", "older":
        machine = Machine(scene, name)
        machine.settings[-1] = location = machine.folder / "backup"
        execute(machine.file, "CREATE TABLE t (n)")
        older = machine.file.read_bytes()
        execute(machine.file, INSERT)
        scene.command("backup", machine.file, "--to", location)
        if name == "run":
            execute(machine.file, INSERT)
            machine.assert_rows(2)
        elif name == "backup":
            execute(machine.file, f"PRAGMA journal_mode = WAL; {INSERT}")
            scene.command("backup", machine.file, "--to", location)
            assert stored_rows(scene, location) == [0, 1]
        else:
            machine.file.write_bytes(older)
            execute(machine.file, "INSERT INTO t VALUES (9)")
            machine.assert_refused("RESTORED")
            machine.assert_refused("RESTORED")


def test_rows_that_vanished_between_runs_can_be_restored(scene):
    machine = Machine(scene)
    machine.run(*[INSERT] * 5)
    execute(machine.file, "DELETE FROM t WHERE n > 0")
    machine.assert_rows(1)
    assert "lacks 4 of the copy's 5 rows" in machine.log, machine.log
    version = machine.log.split("--position ")[1].split()[0]
    assert "5 rows" in scene.command("restore", machine.backup, "--position", version, "--to", scene.folder / "old.db")


def test_reserved_names_are_inexact_and_a_plain_table_keeps_its_defaults(scene):
    machine = Machine(scene)
    machine.run(
        "CREATE TABLE _syncline_sync (x)",
        "CREATE TABLE _syncline_log (x)",
        "CREATE INDEX _syncline_index ON t (n)",
        "CREATE TABLE p (x CHECK (own(x) <> ''), a DEFAULT -5, b DEFAULT word, c DEFAULT (own(1 + 1)))",
    )
    machine.wipe()
    machine.assert_refused("RESTORE_INEXACT")
    for name in "sync", "log", "index":
        assert f"_syncline_{name}: left out" in machine.log, machine.log
    output = machine.run("INSERT INTO p (x) VALUES (1)", "SELECT * FROM p", flags=["--allow-inexact"])
    assert output == "[]\n[(1, -5, 'word', '2')]\n", output


def test_a_file_that_sync_has_made_comes_back_with_the_state_of_sync(scene):
    machine = Machine(scene)
    execute(scene.source, "CREATE TABLE t (n INTEGER PRIMARY KEY); INSERT INTO t VALUES (0)")
    scene.command("sync", scene.source, machine.file, "--create")
    state = "SELECT * FROM _syncline_sync ORDER BY name"
    assert machine.run(state) != "[]\n"
    machine.assert_no_warning()
    process = machine.start()
    ask(process, "INSERT INTO _syncline_sync VALUES ('kept', 'old'), ('gone', '')")
    ask(process, INSERT)
    wait_until("the row is stored", lambda: stored_rows(scene) == [0, 1])
    ask(process, "UPDATE _syncline_sync SET value = 'new' WHERE name = 'kept'")
    ask(process, "DELETE FROM _syncline_sync WHERE name = 'gone'")
    questions = state, "SELECT name, sql FROM sqlite_master", "PRAGMA integrity_check"
    before = machine.end(process, "\n".join(questions))
    machine.wipe()
    assert machine.run(*questions) == before


def test_a_negative_zero_in_an_integer_column_comes_back_as_zero(scene):
    """SQLite 3.55 stores it as this edit of the schema leaves it."""
    machine = Machine(scene)
    as_integer = "UPDATE sqlite_master SET sql = 'CREATE TABLE t (n INTEGER)'"
    execute(machine.file, f"CREATE TABLE t (n); INSERT INTO t VALUES (-0.0); PRAGMA writable_schema = ON; {as_integer}")
    assert machine.run("SELECT n FROM t") == "[(-0.0,)]\n"
    machine.wipe()
    assert machine.run("SELECT n FROM t") == "[(0,)]\n"


def test_counters_keep_their_order(scene):
    machine = Machine(scene)
    tables = [f"CREATE TABLE {name} (id INTEGER PRIMARY KEY AUTOINCREMENT)" for name in "abc"]
    machine.run(*tables, *[f"INSERT INTO {name} VALUES (NULL)" for name in "cab"])
    machine.run("INSERT INTO c VALUES (NULL)")
    machine.wipe()
    assert machine.run("SELECT rowid, * FROM sqlite_sequence") == "[(1, 'c', 2), (2, 'a', 1), (3, 'b', 1)]\n"


def test_an_unused_file_and_a_remaining_process_are_reported(scene):
    machine = Machine(scene)
    machine.end(machine.start(command=["true"]))
    assert "no table of" in machine.log, machine.log
    process = machine.start()
    ask(process, INSERT)
    assert "--data-dir" in scene.command("backup", machine.file, "--to", scene.folder / "other", exits=4)
    with closing(sqlite3.connect(machine.file)) as db:
        db.execute(COUNT).fetchall()
        machine.end(process)
    assert "another process still has" in machine.log, machine.log


def test_the_hint_for_a_missing_first_snapshot_leads_out(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    machine.wipe()
    for file in list(machine.backup.rglob("*")):
        if file.is_file() and "snap" in str(file.relative_to(machine.backup)):
            file.unlink()
    machine.assert_refused("BACKUP_EMPTY", exits=2)
    assert "start again with an empty backup location" in machine.log, machine.log
    shutil.rmtree(machine.backup)
    machine.run(INSERT)
    assert stored_rows(scene) == [0]
