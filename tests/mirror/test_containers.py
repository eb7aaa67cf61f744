"""`syncline run` on a container platform: deploys, a sick store, small volumes, and replaced files."""

import json
import os
import signal
import sqlite3
import subprocess
import threading
import time
from contextlib import closing

from node import PATIENCE, reserve_port, wait_until
from store import CREDENTIALS, Store
from test_run import COUNT, INSERT, PYTHON, Machine, ask, execute, stored_rows

OPENING = """
import os, sqlite3, sys, time
def connect():
    return sqlite3.connect("app.db", isolation_level=None, timeout=60)
def close(db):
    db.close()
    while os.path.exists("app.db-wal"):
        time.sleep(0.01)
db = connect()
"""


def script(code):
    return [*PYTHON, OPENING + code]


def wait_for_log(process, text):
    assert any(text in line for line in process.stderr), f"the log lacks {text}"


def in_bucket(scene, store, name="a"):
    machine = Machine(scene, name)
    machine.settings[-1] = store.location
    machine.environment = {**CREDENTIALS, "SYNCLINE_LEASE_MS": "3000"}
    return machine


def test_a_file_that_the_application_replaces_is_backed_up(scene):
    machine = Machine(scene)
    machine.run(INSERT, INSERT, INSERT)
    restore_own_backup = """
db.executescript("VACUUM INTO 'saved.db'; DELETE FROM t WHERE n = 0")
close(db)
os.replace("saved.db", "app.db")
db = connect()
db.execute("INSERT INTO t VALUES (3)")
assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
"""
    machine.end(machine.start(command=script(restore_own_backup)))
    assert stored_rows(scene) == [0, 1, 2, 3]
    machine.assert_rows(4)


def test_a_damaged_replacement_stops_the_backup(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    index_of_other_column = "UPDATE sqlite_master SET sql = 'CREATE INDEX i ON t (m)' WHERE name = 'i'"
    execute(machine.folder / "bad.db", "CREATE TABLE t (n, m); INSERT INTO t VALUES (7, 8); CREATE INDEX i ON t (n)")
    execute(machine.folder / "bad.db", f"PRAGMA writable_schema = ON; {index_of_other_column}")
    machine.end(machine.start(command=script('close(db); os.replace("bad.db", "app.db")')), exits=5)
    assert "SOURCE_DAMAGED" in machine.log, machine.log
    assert stored_rows(scene) == [0]


def test_the_version_before_most_rows_vanished_is_kept_until_it_is_released(scene):
    machine = Machine(scene)
    machine.environment["SYNCLINE__DATABASES__MAIN__BACKUP__KEEP_FOR"] = "1s"
    machine.run(*[INSERT] * 5)
    execute(machine.folder / "seed.db", "CREATE TABLE t (n)")
    machine.end(machine.start(command=script('close(db); os.replace("seed.db", "app.db")')), exits=4)
    version = machine.log.split("--position ")[1].split()[0]
    for _ in range(3):
        time.sleep(1.1)
        machine.run(INSERT)
    restore = ("restore", machine.backup, "--position", version, "--to")
    scene.command(*restore, scene.folder / "before.db")
    with closing(sqlite3.connect(scene.folder / "before.db")) as db:
        assert db.execute(COUNT).fetchone() == (5,)
    assert f"version {version}" in scene.command("backup", "expire", machine.backup, "--keep-for", "1s", "--yes")
    scene.command(*restore, scene.folder / "gone.db", exits=2)


def test_a_small_file_that_is_copied_over_the_database_is_noticed(scene):
    machine = Machine(scene)
    grow = "INSERT INTO t SELECT zeroblob(999) FROM json_each('[1,2,3,4,5,6,7,8]')"
    machine.run(INSERT, "VACUUM INTO 'saved.db'", grow)
    copy_and_write = """
import shutil
db.execute("SELECT * FROM t").fetchall()
close(db)
shutil.copyfile("saved.db", "app.db")
connect().execute("INSERT INTO t VALUES (1)")
"""
    machine.end(machine.start(command=script(copy_and_write)), exits=4)
    assert "lacks 7 of its 9 rows" in machine.log or "lacks 8 of its 9 rows" in machine.log, machine.log


def test_an_application_that_empties_its_tables_between_connections_is_no_alarm(scene):
    machine = Machine(scene)
    machine.run(*[INSERT] * 5)
    machine.end(machine.start(command=script('close(db); connect().execute("DELETE FROM t")')))
    assert stored_rows(scene) == []


def test_a_new_run_waits_for_the_old_one(scene):
    old, new, impatient = (Machine(scene, name) for name in "abc")
    running = old.start()
    ask(running, INSERT)
    waiting = new.start()
    wait_for_log(waiting, "waiting for it to end")
    # This is longer than a lease lives without renewals.
    impatient.assert_refused("BACKUP_IN_USE", "--wait", "5s")
    assert "Recreate" in impatient.log and not impatient.file.exists()
    stopped = impatient.start()
    wait_for_log(stopped, "waiting for it to end")
    stopped.terminate()
    impatient.end(stopped, exits=143)
    old.end(running, INSERT)
    assert new.end(waiting, COUNT) == "[(2,)]\n"
    assert not list(old.backup.glob("leases/*"))


def test_a_second_run_on_one_volume_waits_and_a_restart_does_not(scene):
    machine = Machine(scene)
    machine.environment["SYNCLINE_LEASE_MS"] = "600000"
    first = machine.start()
    ask(first, INSERT)
    second = machine.start()
    wait_for_log(second, "waiting for it to end")
    first.kill()
    first.stdout.read()
    machine.end(second, INSERT)
    assert len(stored_rows(scene)) == 3


def test_a_run_that_holds_its_lease_contests_a_recovery(scene):
    production = Machine(scene)
    production.run(INSERT)
    running = production.start()
    ask(running, COUNT)
    # A single backup takes no lease.
    execute(scene.source, "CREATE TABLE t (n)")
    scene.command("backup", scene.source, "--to", production.backup, "--keep-source")
    production.end(running, exits=4)
    Machine(scene, "b").assert_refused("BACKUP_BRANCHED")


def test_a_run_whose_lease_has_lapsed_yields(scene):
    old = Machine(scene)
    old.run(INSERT)
    frozen = old.start(command=["sh", "-c", "echo; exec cat"])
    frozen.stdout.readline()
    frozen.send_signal(signal.SIGSTOP)
    Machine(scene, "b").run(INSERT)
    frozen.send_signal(signal.SIGCONT)
    frozen.wait(PATIENCE)
    old.end(frozen, exits=4)
    assert "BACKUP_INCOMPLETE" not in old.log, old.log
    assert stored_rows(scene) == [0, 1]


def test_an_unanswered_upload_and_an_outage_at_the_stop_cost_no_commit(scene):
    store = scene.enter_context(Store())
    machine = in_bucket(scene, store)
    process = machine.start()
    ask(process, INSERT)
    is_stalled, is_over = threading.Event(), threading.Event()
    scene.callback(is_over.set)

    def stall_one(request):
        if request.command == "PUT" and "/commits/" in request.key and not is_stalled.is_set():
            is_stalled.set()
            is_over.wait()

    store.fault = stall_one
    ask(process, INSERT)
    assert is_stalled.wait(PATIENCE)
    segments = len(store.objects)
    wait_until("the upload is repeated", lambda: len(store.objects) > segments)

    store.fault = lambda _: (503, "SlowDown")
    process.terminate()
    for _ in range(4):
        wait_for_log(process, "waiting, because")
    store.fault = lambda _: None
    machine.end(process)
    in_bucket(scene, store, "b").assert_rows(3)


def test_rotated_credentials_are_read(scene):
    store = scene.enter_context(Store())
    machine = in_bucket(scene, store)
    file = scene.folder / "credentials"
    del machine.environment["AWS_ACCESS_KEY_ID"], machine.environment["AWS_SECRET_ACCESS_KEY"]
    machine.environment["AWS_SHARED_CREDENTIALS_FILE"] = str(file)

    def rotate(key, keeps_date=False):
        date = file.stat().st_mtime_ns if keeps_date else time.time_ns()
        file.write_text(f"[default]\naws_access_key_id = {key}\naws_secret_access_key = secret\n")
        os.utime(file, ns=(date, date))
        store.fault = lambda request: None if key in request.headers["Authorization"] else (400, "ExpiredToken")

    rotate("FIRST")
    process = machine.start()
    for key, keeps_date in ("SECOND", False), ("THIRD", True):
        ask(process, COUNT)
        rotate(key, keeps_date)
        known = len(store.objects)
        ask(process, INSERT)
        wait_until("the commit is stored", lambda known=known: len(store.objects) > known)
    machine.end(process)


def test_a_point_in_time_is_refused_if_the_stores_clock_is_slow(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 1))
    time.sleep(1.1)
    machine.run("DELETE FROM t")
    for file in machine.backup.rglob("*"):
        os.utime(file, (file.stat().st_mtime - 300,) * 2)
    refusal = scene.command("restore", machine.backup, "--at", moment, "--to", scene.folder / "out.db", exits=2)
    assert refusal.count("--position") == 2, refusal
    scene.command("restore", machine.backup, "--at", "2099-01-01T00:00:00Z", "--to", scene.folder / "out.db")


def test_an_empty_start_needs_a_location_that_is_no_mistake(scene):
    Machine(scene).run(INSERT)
    for number, name in enumerate(
        ["ltx/0/01-01.ltx", "generations/0123456789abcdef/snapshots/0.snapshot.lz4", "notes.txt"]
    ):
        (scene.folder / f"other{number}" / name).parent.mkdir(parents=True)
        (scene.folder / f"other{number}" / name).touch()
    locations = {"other0": "Litestream", "other1": "Litestream", "backup/app": "one folder above"}
    for number, (location, cause) in enumerate(locations.items()):
        machine = Machine(scene, f"b{number}")
        machine.settings[-1] = scene.folder / location
        machine.assert_refused("BACKUP_EMPTY", exits=2)
        assert cause in machine.log and not machine.file.exists(), machine.log
        machine.assert_rows(0, "--start-empty")
    machine = Machine(scene, "c")
    machine.settings[-1] = scene.folder / "other2"
    machine.assert_rows(0)
    assert "notes.txt" in machine.log, machine.log


def test_a_file_without_tables_is_a_finding(scene):
    machine = Machine(scene)
    machine.environment["SYNCLINE_EXPECT_TABLES"] = "1"
    port, lock = reserve_port()
    scene.enter_context(lock)
    process = machine.start("--admin-listen", f"127.0.0.1:{port}", command=["cat"])
    wait_for_log(process, "still has no table")
    assert "has no table" in scene.command("status", f"http://127.0.0.1:{port}", exits=1)


def test_the_log_keeps_little_of_what_the_backup_has(scene):
    machine = Machine(scene)
    machine.environment["SYNCLINE__DATABASES__MAIN__BACKUP__EVERY"] = "50ms"
    process = machine.start()
    ask(process, INSERT)
    for _ in range(10):
        ask(process, "UPDATE t SET n = randomblob(100000)")
        time.sleep(0.1)
    machine_copy = f"file:{machine.folder}/app.db-syncline/main.copy-1.db?mode=ro"

    def logged():
        with closing(sqlite3.connect(machine_copy, uri=True)) as db:
            return db.execute("SELECT count(*) FROM _syncline_log").fetchone()[0]

    wait_until("the log is trimmed", lambda: logged() <= 1)
    machine.end(process)


def lose_power(scene, machine, lost=1):
    machine.run(INSERT)
    process = machine.start(command=[*PYTHON, OPENING + "for line in sys.stdin: print(db.execute(line), flush=True)"])
    ask(process, INSERT)
    on_disk = (machine.folder / "app.db-wal").stat().st_size
    for _ in range(lost):
        ask(process, INSERT)
    wait_until("the rows are stored", lambda: len(stored_rows(scene)) == 2 + lost)
    mark = machine.folder / "app.db-syncline" / "main.wal-mark"
    frames = (machine.folder / "app.db-wal").stat().st_size // (4096 + 24)
    wait_until("the mark is saved", lambda: mark.exists() and json.loads(mark.read_text())["frames"] == frames)
    process.send_signal(signal.SIGSTOP)
    subprocess.run(["pkill", "-KILL", "-P", str(process.pid)], check=True)
    process.kill()
    process.wait()
    os.truncate(machine.folder / "app.db-wal", on_disk)


def test_the_application_starts_after_a_power_loss(scene):
    machine = Machine(scene)
    lose_power(scene, machine)
    machine.assert_rows(3)
    assert "power loss" in machine.log, machine.log
    with closing(sqlite3.connect(machine.folder / "app.db.orphaned")) as db:
        assert db.execute(COUNT).fetchone() == (2,)


def test_a_second_power_loss_keeps_the_first_orphan(scene):
    machine = Machine(scene)
    lose_power(scene, machine)
    (machine.folder / "app.db.orphaned").write_text("earlier")
    machine.assert_rows(3)
    assert (machine.folder / "app.db.orphaned").read_text() == "earlier"
    assert (machine.folder / "app.db.orphaned-2").exists()


def test_commits_after_a_power_loss_are_not_replaced(scene):
    machine = Machine(scene)
    lose_power(scene, machine, lost=5)
    alone = OPENING + "db.execute('PRAGMA user_version = 7'); import os; os._exit(0)"
    subprocess.run([*PYTHON, alone], cwd=machine.folder, check=True)
    machine.assert_refused("RESTORED")


def test_a_deleted_wal_is_no_power_loss(scene):
    machine = Machine(scene)
    lose_power(scene, machine)
    (machine.folder / "app.db-wal").unlink()
    machine.assert_refused("RESTORED")


def test_text_that_is_not_utf8_comes_back(scene):
    machine = Machine(scene)
    bad = "CAST(x'436166c3' AS TEXT)"
    machine.run(
        "CREATE TABLE v (agent TEXT PRIMARY KEY, mixed, photo) WITHOUT ROWID",
        "CREATE TRIGGER counting AFTER UPDATE ON v BEGIN INSERT INTO t VALUES (0); END",
        f"INSERT INTO v VALUES ({bad}, {bad}, x'ff'), ('fine', x'41', NULL)",
    )
    assert "--allow-inexact" not in machine.log, machine.log
    machine.wipe()
    types = "SELECT typeof(agent), typeof(mixed), hex(mixed), typeof(photo) FROM v ORDER BY agent"
    wanted = "[('text', 'text', '436166C3', 'blob'), ('text', 'blob', '41', 'null')]\n[(0,)]\n[('ok',)]\n"
    assert machine.run(types, COUNT, "PRAGMA integrity_check") == wanted
    # Now the bytes no longer show which values are text.
    machine.run("UPDATE v SET mixed = x'ff' WHERE agent = 'fine'")
    machine.wipe()
    machine.assert_refused("RESTORE_INEXACT")


def test_a_strict_table_with_such_text_comes_back(scene):
    machine = Machine(scene)
    machine.run(
        "CREATE TABLE v (a TEXT) STRICT", "CREATE INDEX i ON v (a)", "INSERT INTO v VALUES (CAST(x'c3' AS TEXT))"
    )
    questions = "SELECT typeof(a), hex(a) FROM v", "SELECT sql FROM sqlite_master", "PRAGMA integrity_check"
    before = machine.run(*questions)
    machine.wipe()
    assert machine.run(*questions) == before


def test_a_hanging_store_does_not_delay_a_stop_that_lacks_no_commit(scene):
    store = scene.enter_context(Store())
    machine = in_bucket(scene, store)
    machine.run(INSERT)
    process = machine.start()
    ask(process, COUNT)
    wait_until("the epoch has begun", lambda: sum(key.endswith(".begun") for key in store.objects.copy()) == 2)
    is_over = threading.Event()
    scene.callback(is_over.set)
    time.sleep(1)
    store.fault = lambda _: is_over.wait() and None
    machine.end(process)
    assert "all commits were stored" in machine.log, machine.log


def test_later_starts_need_no_more_requests(scene):
    store = scene.enter_context(Store())
    machine = in_bucket(scene, store)
    counts = []
    for _ in range(26):
        before = store.requests
        process = machine.start()
        ask(process, INSERT)
        counts.append(store.requests - before)
        machine.end(process)
        machine.wipe()
    assert max(counts[18:]) <= max(counts[:10]) + 5, counts


def test_signals_reach_the_command_and_suspend_nothing(scene):
    machine = Machine(scene)
    signals = [signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU, signal.SIGPROF, signal.SIGRTMIN + 3]
    echo = f"""
import signal
wanted = {list(map(int, signals))}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print(flush=True)
for _ in wanted:
    print(int(signal.sigwait(wanted)), flush=True)
"""
    process = machine.start(command=script(echo))
    process.stdout.readline()
    for sent in signals:
        process.send_signal(sent)
        assert process.stdout.readline() == f"{int(sent)}\n"
    machine.end(process)


def test_a_shells_child_gets_the_supervisors_time(scene):
    machine = Machine(scene)
    machine.run()
    del machine.environment["SYNCLINE__LIMITS__DRAIN"]
    slow = """
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print(flush=True)
signal.sigwait([signal.SIGTERM])
time.sleep(6)
db.execute("INSERT INTO t VALUES (7)")
"""
    process = machine.start(command=["sh", "-c", '"$@"; true', "sh", *script(slow)])
    process.stdout.readline()
    process.terminate()
    machine.end(process, exits=143)
    assert stored_rows(scene) == [7]
