"""One `syncline run` takes the lease of another, which is frozen, cut off or dead."""

import json
import shutil
import signal
import sqlite3
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

from node import PATIENCE, request, reserve_port, wait_until
from store import Store
from test_containers import in_bucket, lose_power, script, wait_for_log
from test_run import Machine, execute, stored_rows

# It runs each line of its input, and writes nothing when it is ended.
APPLICATION = script("""
db.execute("CREATE TABLE IF NOT EXISTS t (n)")
for line in sys.stdin:
    print(db.execute(line).fetchall(), flush=True)
""")
AT_ONCE = ["--wait", "0"]
FINDING = "lacks commits of a `run` that was replaced"


def start(machine, *flags, command=APPLICATION):
    process = machine.start(*flags, command=command)
    rows(process)
    return process


def answer(process, statement):
    print(statement, file=process.stdin, flush=True)
    line = process.stdout.readline()
    assert line, process.stderr.read()
    return line


def rows(process):
    return json.loads(answer(process, "SELECT json_group_array(n) FROM t")[3:-5])


def insert(process, number):
    answer(process, f"INSERT INTO t VALUES ({number})")


def run(machine, *numbers, flags=()):
    """Returns the rows with which the application has started."""
    process = machine.start(*flags, command=APPLICATION)
    found = rows(process)
    for number in numbers:
        insert(process, number)
    machine.end(process)
    return found


def freeze(machine, command=APPLICATION):
    """Stops a `run` whose backup has row 1. Its application goes on."""
    process = start(machine, command=command)
    insert(process, 1)

    def is_stored():
        # The first snapshot has no table.
        with suppress(sqlite3.OperationalError):
            return stored_rows(machine.scene) == [1]

    wait_until("the row is stored", is_stored)
    process.send_signal(signal.SIGSTOP)
    return process


def assert_is_ended(machine, process):
    process.send_signal(signal.SIGCONT)
    process.wait(PATIENCE)
    machine.end(process, exits=4)
    assert "has taken over the backup" in machine.log, machine.log


def kill(process):
    process.kill()
    process.wait()
    process.stdout.read()


def branches(machine, state):
    lines = map(json.loads, machine.scene.command("backup", "list", machine.backup, "--json").splitlines())
    return [line["branch"] for line in lines if line["type"] == "branch" and line["state"] == state]


def rows_of(file):
    with closing(sqlite3.connect(file)) as db:
        return [n for (n,) in db.execute("SELECT n FROM t")]


def displaced_rows(machine, *flags):
    (branch,) = branches(machine, "displaced")
    file = machine.scene.folder / "displaced.db"
    file.unlink(missing_ok=True)
    machine.scene.command("restore", machine.backup, "--branch", branch, *flags, "--to", file)
    return rows_of(file)


def overlap(scene, *written, flags=()):
    """The old run confirms row 2 after a successor has come, written these rows, and released its lease."""
    old, new = Machine(scene, "old"), Machine(scene, "new")
    process = freeze(old)
    assert run(new, *written, flags=flags) == [1]
    insert(process, 2)
    assert_is_ended(old, process)
    return old, new


def cut_off(store, key="old"):
    store.fault = lambda it: (503, "SlowDown") if f"Credential={key}/" in it.headers["Authorization"] else None


def pair_in_bucket(scene):
    store = scene.enter_context(Store())
    old, new = in_bucket(scene, store, "old"), in_bucket(scene, store, "new")
    old.environment |= {"AWS_ACCESS_KEY_ID": "old", "SYNCLINE__LIMITS__DRAIN": "1s"}
    run(old, 1)
    return store, old, new


def epochs_stored(store):
    return len({key.split("/")[-1][:30] for key in store.objects.copy() if "/commits/" in key})


def test_a_command_that_ignores_sigterm_is_ended_beside_a_running_successor(scene):
    old, new = Machine(scene, "old"), Machine(scene, "new")
    deaf = ["sh", "-c", 'trap "" TERM; "$@"; true', "sh", *APPLICATION]
    process = freeze(old, deaf)
    successor = start(new)
    assert_is_ended(old, process)
    insert(successor, 3)
    new.end(successor)
    assert stored_rows(scene) == [1, 3]
    assert FINDING not in new.log, new.log


def test_an_unreachable_store_or_a_waiting_run_ends_nothing(scene):
    store, old, new = pair_in_bucket(scene)
    process = start(old)
    new.assert_refused("BACKUP_IN_USE", "--wait", "2s")
    cut_off(store)
    # Meanwhile the lease lapses, and the store loses it.
    time.sleep(3.5)
    for key in [key for key in store.objects.copy() if "/leases/" in key]:
        del store.objects[key]
    looks = threading.Semaphore(0)
    store.fault = lambda it: looks.release() if "leases" in it.path and it.command == "GET" else None
    assert all(looks.acquire(timeout=PATIENCE) for _ in range(3))
    insert(process, 2)
    old.end(process)
    assert run(new) == [1, 2]


def test_every_disk_follows_a_successor_that_has_written(scene):
    old, new = overlap(scene, 3)
    assert "the next start follows that branch" in old.log, old.log
    assert stored_rows(scene) == [1, 3]
    scene.command("backup", "verify", old.backup)
    for machine in new, old, Machine(scene, "empty"):
        assert run(machine) == [1, 3]
        assert FINDING in machine.log, machine.log
    assert displaced_rows(old) == rows_of(old.folder / "app.db.orphaned") == [1, 2]


def test_nothing_is_given_up_for_a_successor_that_has_not_written(scene):
    for name in "old", "new", "empty":
        old, new = overlap(scene, flags=() if name == "empty" else AT_ONCE)
        assert stored_rows(scene) == [1, 2]
        machine = {"old": old, "new": new}.get(name) or Machine(scene, name)
        assert run(machine, 4) == [1, 2]
        assert stored_rows(scene) == [1, 2, 4]
        assert FINDING not in machine.log and not branches(old, "displaced"), machine.log
        for folder in old.folder, new.folder, old.backup:
            shutil.rmtree(folder)


def test_an_idle_successor_reports_the_late_commits_and_stops_cleanly(scene):
    old, new = Machine(scene, "old"), Machine(scene, "new")
    process = freeze(old)
    successor = start(new)
    insert(process, 2)
    assert_is_ended(old, process)
    wait_for_log(successor, "a restart before the first write gets them back")
    new.end(successor)
    assert run(new) == [1, 2]


def test_displaced_commits_are_a_finding_and_do_not_expire_until_they_are_dismissed(scene):
    old, new = Machine(scene, "old"), Machine(scene, "new")
    for machine in old, new:
        machine.environment["SYNCLINE__DATABASES__MAIN__BACKUP__KEEP_FOR"] = "1s"
    process = freeze(old)
    run(new, 3)
    insert(process, 2)
    assert_is_ended(old, process)

    def expire():
        time.sleep(1.1)
        run(new, 4)
        scene.command("backup", "expire", new.backup, "--keep-for", "1s", "--yes")

    expire()
    expire()
    assert displaced_rows(old) == [1, 2]
    (displaced,) = branches(old, "displaced")

    port, lock = reserve_port()
    scene.enter_context(lock)
    process = start(new, "--admin-listen", f"127.0.0.1:{port}")

    def findings():
        (database,) = json.loads(request(port, "/v1/status")[0])["databases"]
        return [it for it in database["health"]["findings"] if it["code"] == "displaced"]

    (finding,) = wait_until("the commits are reported", findings)
    assert displaced in finding["what"], finding
    _, *keep = finding["hint"].split("`")[-2].replace("LOCATION", str(new.backup)).split()
    scene.command(*keep, "--yes")
    wait_until("the finding has ended", lambda: not findings())
    new.end(process)
    expire()
    scene.command("restore", new.backup, "--branch", displaced, "--to", scene.folder / "gone.db", exits=2)


def test_the_old_disk_does_not_bring_dismissed_commits_back(scene):
    old, _ = overlap(scene, 3, flags=AT_ONCE)
    scene.command("backup", "keep", old.backup, *branches(old, "standing"), "--yes")
    assert run(old) == [1, 3]
    assert FINDING not in old.log, old.log


def test_the_old_branch_can_be_chosen_instead(scene):
    old, _ = overlap(scene, 3, flags=AT_ONCE)
    scene.command("backup", "keep", old.backup, *branches(old, "displaced"), "--yes")
    assert run(old, 4) == [1, 2]
    assert stored_rows(scene) == [1, 2, 4]


def test_commits_that_only_the_old_file_has_become_a_branch(scene):
    old, new = Machine(scene, "old"), Machine(scene, "new")
    process = freeze(old)
    insert(process, 2)
    kill(process)
    run(new, 3)
    with closing(sqlite3.connect(old.file)) as outliving:
        outliving.execute("SELECT * FROM t").fetchall()
        old.assert_refused("HOLDER_ALIVE")
    assert run(old) == [1, 3]
    assert displaced_rows(old) == [1, 2]


def test_the_old_disk_follows_after_a_power_loss(scene):
    old = Machine(scene, "old")
    lose_power(scene, old)
    run(Machine(scene, "new"), 7)
    assert run(old) == [0, 1, 2, 7]


def test_commits_that_only_the_successors_file_has_make_it_win(scene):
    old, new = Machine(scene, "old"), Machine(scene, "new")
    process = freeze(old)
    successor = start(new)
    insert(process, 2)
    assert_is_ended(old, process)
    successor.send_signal(signal.SIGSTOP)
    insert(successor, 3)
    kill(successor)
    assert run(new) == stored_rows(scene) == [1, 3]
    assert displaced_rows(old) == [1, 2]


def test_a_successor_on_a_copy_of_the_volume_wins_over_later_epochs_of_the_original(scene):
    old, new = Machine(scene, "old"), Machine(scene, "new")
    run(old, 1)
    shutil.copytree(old.folder, new.folder, dirs_exist_ok=True)
    run(old)
    process = start(old)
    wait_until("the epoch is announced", lambda: len(list(old.backup.glob("*/notes/*.begun"))) >= 3)
    process.send_signal(signal.SIGSTOP)
    run(new, 3)
    insert(process, 2)
    assert_is_ended(old, process)
    assert run(old) == [1, 3]
    assert displaced_rows(old) == [1, 2]


def test_an_old_run_that_cannot_upload_stores_its_commits_at_its_next_start(scene):
    store, old, new = pair_in_bucket(scene)
    process = start(old)
    wait_until("the epoch is stored", lambda: epochs_stored(store) == 2)
    cut_off(store)
    run(new, 3)
    insert(process, 2)
    store.fault = lambda it: (503, "SlowDown") if it.command == "PUT" and "/commits/" in it.key else None
    assert_is_ended(old, process)
    assert "BACKUP_INCOMPLETE" in old.log, old.log
    old.assert_refused("BACKUP_UNAVAILABLE", exits=5)
    store.fault = lambda _: None
    assert run(old) == [1, 3]
    assert FINDING in old.log and rows_of(old.folder / "app.db.orphaned") == [1, 2], old.log


def test_a_run_that_restarts_while_it_is_cut_off_finds_the_successor_that_has_ended(scene):
    store, old, new = pair_in_bucket(scene)
    process = start(old)
    cut_off(store)
    kill(process)
    process = start(old)
    insert(process, 2)
    run(new, 3)
    store.fault = lambda _: None
    assert_is_ended(old, process)
    assert run(in_bucket(scene, store, "empty")) == [1, 3]


def test_a_run_that_has_started_without_a_lease_yields_to_the_holder(scene):
    store, old, new = pair_in_bucket(scene)
    cut_off(store)
    process = start(old)
    insert(process, 2)
    successor = start(new)
    insert(successor, 3)
    store.fault = lambda _: None
    assert_is_ended(old, process)
    new.end(successor)
    assert run(old) == [1, 3]
    assert FINDING in old.log, old.log


def test_a_takeover_does_not_decide_against_a_writer_that_is_no_run(scene):
    production = Machine(scene)
    process = freeze(production)
    execute(scene.source, "CREATE TABLE t (n); INSERT INTO t VALUES (9)")
    scene.command("backup", scene.source, "--to", production.backup, "--keep-source")
    insert(process, 2)
    process.send_signal(signal.SIGCONT)
    wait_for_log(process, "BACKUP_SUPERSEDED")
    process.send_signal(signal.SIGSTOP)
    Machine(scene, "b").assert_refused("BACKUP_BRANCHED")
    assert_is_ended(production, process)
    Machine(scene, "c").assert_refused("BACKUP_BRANCHED")


def test_a_run_of_release_0_5_is_replaced_too(scene):
    """`before` is the backup of a frozen `run`, with row 1. `late` has what it stored after it woke up, with row 2."""
    fixture = Path(__file__).parents[1] / "fixtures/v0.5.0/replaced-run"
    for written, wanted in ((), [1, 2]), ((3,), [1, 3]):
        new = Machine(scene, f"new{len(written)}")
        shutil.rmtree(new.backup, ignore_errors=True)
        shutil.copytree(fixture / "before", new.backup, copy_function=shutil.copy)
        assert run(new, *written) == [1]
        shutil.copytree(fixture / "late", new.backup, copy_function=shutil.copy, dirs_exist_ok=True)
        assert run(new) == wanted
    assert displaced_rows(new) == [1, 2]


def test_the_last_successor_that_has_written_wins(scene):
    first, second = Machine(scene, "first"), Machine(scene, "second")
    oldest = freeze(first)
    middle = start(second, *AT_ONCE)
    wait_until("both are announced", lambda: len(list(first.backup.glob("*/notes/*.begun"))) >= 3)
    middle.send_signal(signal.SIGSTOP)
    assert run(Machine(scene, "idle"), flags=AT_ONCE) == [1]
    for number in 2, 3:
        insert(oldest, number)
    insert(middle, 4)
    assert_is_ended(second, middle)
    assert_is_ended(first, oldest)
    assert stored_rows(scene) == [1, 4]
    assert displaced_rows(first) == [1, 2, 3]
