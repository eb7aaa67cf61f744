"""`syncline run --publish`: the proxy, the gate, the working copy, and the cluster."""

import json
import shutil
import signal
import socket
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

from node import PATIENCE, Refused, request, wait_until
from published import cluster, configure, leader_of, single, start_cluster, wait_until_whole
from scene import Skipped, assert_raises
from store import Store
from test_platform import IS_FULL

ORDERS = "CREATE TABLE orders (number INTEGER PRIMARY KEY AUTOINCREMENT, name)"
ONE_FILE = ("app.db",)
# Enough for an answer that is not held to arrive.
MOMENT = 0.5


def run_sql(file, script):
    with closing(sqlite3.connect(file)) as db:
        db.executescript(script)


def create_orders(file, *names):
    run_sql(file, "; ".join([ORDERS, *(f"INSERT INTO orders (name) VALUES ('{name}')" for name in names)]))


def assert_exits(machine, code, text):
    assert machine.process.wait(PATIENCE) == code, machine.log()
    assert text in machine.log(), machine.log()


@contextmanager
def connection_with(machine, head):
    with socket.create_connection(("127.0.0.1", machine.port), PATIENCE) as connection:
        connection.sendall(f"{head}\r\nHost: shop\r\n\r\n".encode())
        yield connection


def read_until(connection, wanted):
    seen = b""
    while wanted not in seen:
        part = connection.recv(1 << 16)
        assert part, f"the connection has ended after {seen}"
        seen += part
    return seen


def ask_sql(machine, sql):
    with connection_with(machine, f"POST /sql HTTP/1.1\r\nContent-Length: {len(sql)}") as connection:
        connection.sendall(sql.encode())
        read_until(connection, b"200 OK")


def assert_silent(connection):
    connection.settimeout(MOMENT)
    assert_raises(TimeoutError, "", connection.recv, 1)
    connection.settimeout(PATIENCE)


@contextmanager
def held_uploads(store):
    """The store takes no commit of the main file, but goes on with everything else."""
    released = threading.Event()

    def hold(request):
        if request.command == "PUT" and "/commits/" in request.key and "/jobs/" not in request.key:
            released.wait()

    store.fault = hold
    try:
        yield
    finally:
        released.set()


def has_order(machine, name):
    with closing(sqlite3.connect(machine.file)) as db:
        return db.execute("SELECT 1 FROM orders WHERE name = ?", [name]).fetchall()


def test_an_answer_a_read_an_event_and_a_frame_all_wait_for_the_store(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    events = scene.enter_context(connection_with(machine, "GET /events HTTP/1.1"))
    lines = scene.enter_context(
        connection_with(machine, "GET /socket HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: lines")
    )
    read_until(events, b"data: first")
    assert read_until(lines, b"\r\n\r\n").startswith(b"HTTP/1.1 101")

    with held_uploads(store):
        write = scene.enter_context(connection_with(machine, "POST /write/second HTTP/1.1"))
        wait_until("the application has committed", lambda: has_order(machine, "second"))
        lines.sendall(b"third\n")
        read = scene.enter_context(connection_with(machine, "GET /latest HTTP/1.1"))
        for connection in write, read, events, lines:
            assert_silent(connection)
    read_until(write, b"200 OK")
    read_until(read, b"second")
    read_until(events, b"data: third")
    read_until(lines, b"3\n")
    assert machine.status()["application"]["held_total_ms"] > 4 * MOMENT * 1000


def test_an_answer_that_is_held_for_too_long_has_an_unknown_outcome(scene):
    if not IS_FULL:
        raise Skipped("it waits for half a minute: ./test --all")
    store = scene.enter_context(Store())
    machine = single(scene, store.location, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    with held_uploads(store):
        assert_raises(Refused, "OUTCOME_UNKNOWN", machine.ask, "/write/second")
    assert machine.names() == ["first", "second"]


def test_an_answer_without_a_new_commit_needs_no_request_to_the_store(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location).start()
    machine.wait_for_answer("/write/first")
    machine.ask("/latest")
    holds = machine.status()["application"]["holds"]
    for _ in range(20):
        machine.ask("/latest")
    assert machine.status()["application"]["holds"] < holds + 10


def test_no_listing_delays_an_answer(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location, files=ONE_FILE)
    # A busy machine renews a short lease too late. Answers then rightly wait for a listing that finds no successor.
    del machine.environment["SYNCLINE_LEASE_MS"]
    machine.start().wait_for_answer("/write/first")
    is_listing, released = threading.Event(), threading.Event()
    scene.callback(released.set)

    def hold_listings(request):
        if not request.key and "leases" not in request.path:
            is_listing.set()
            released.wait()

    store.fault = hold_listings
    wait_until("the backup is being listed", lambda: machine.ask("/write/more") and is_listing.is_set())
    with connection_with(machine, "POST /write/last HTTP/1.1") as write:
        write.settimeout(5)
        read_until(write, b"200 OK")


def test_no_answer_relies_on_a_backup_that_is_known_to_be_lost(scene):
    if not IS_FULL:
        raise Skipped("it waits for the backup's review: ./test --all")
    store = scene.enter_context(Store())
    machine = single(scene, store.location, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    store.fault = lambda it: (
        (403, "AccessDenied") if it.command in ("PUT", "POST") and "/snapshots/" in it.key else None
    )
    for key in [key for key in store.objects if "leases/" not in key]:
        del store.objects[key]
    wait_until("the loss is noticed", lambda: "has lost objects" in machine.log())
    with connection_with(machine, "POST /write/second HTTP/1.1") as write:
        assert_silent(write)
        store.fault = lambda _: None
        read_until(write, b"200 OK")
    machine.wipe()
    assert machine.start().names() == ["first", "second"]


def test_an_idle_connection_does_not_keep_a_server_with_one_thread(scene):
    machine = single(scene, files=ONE_FILE)
    machine.environment["ONE_THREAD"] = "1"
    machine.start().wait_for_answer()
    with ThreadPoolExecutor() as pool:
        assert sorted(pool.map(machine.ask, ["/slow/first", "/slow/second"])) == [1, 2]


def test_a_restore_succeeds_only_once_it_is_stored(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location, files=ONE_FILE)
    machine.start("--listen", f"127.0.0.1:{machine.node_port}").wait_for_answer("/write/mistake")
    create_orders(scene.folder / "saved.db", "saved")
    position = machine.status()["position"]
    with ThreadPoolExecutor() as pool:
        with held_uploads(store):
            restoring = pool.submit(scene.command, "restore", scene.folder / "saved.db", "--into", machine.url, "--yes")
            wait_until("the restore is committed", lambda: machine.status()["position"] != position)
            assert_raises(TimeoutError, "", restoring.result, 2 * MOMENT)
        restoring.result()
    machine.wipe()
    assert machine.start().names() == ["saved"]


def test_a_job_is_stored_only_after_its_row(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location).start()
    machine.wait_for_answer("/write/first")
    position = machine.status("jobs")["position"]
    with held_uploads(store), connection_with(machine, "POST /write/second HTTP/1.1") as write:
        wait_until("the application has committed", lambda: has_order(machine, "second"))
        assert_silent(write)
        assert machine.status("jobs")["position"] == position
    wait_until("the job is mirrored", lambda: machine.status("jobs")["position"] != position)


def test_a_broken_lease_holds_even_reads_until_it_is_mended(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location, files=ONE_FILE).start()
    pid = machine.wait_for_answer()["pid"]
    store.fault = lambda request: (503, "SlowDown") if "leases/" in request.key else None
    wait_until("the lease is broken", lambda: "is not confirmed" in machine.log())
    with connection_with(machine, "GET /about HTTP/1.1") as read:
        assert_silent(read)
        store.fault = lambda _: None
        read_until(read, f'"pid": {pid}'.encode())


def test_a_frozen_run_answers_nothing_after_its_standby_and_becomes_one(scene):
    first, second = (single(scene, name=name) for name in "ab")
    first.start("--wait", "forever").wait_for_answer("/write/first")
    second.start("--wait", "forever")
    wait_until("the standby is alive", lambda: request(second.admin_port, "/health"))
    assert_raises(Refused, "503", request, second.admin_port, "/ready")
    first.signal(signal.SIGSTOP)
    second.wait_for_answer("/write/second")
    with connection_with(first, "POST /write/late HTTP/1.1") as late:
        first.signal(signal.SIGCONT)
        wait_until("the old run waits", lambda: "waiting for it to end" in first.log())
        with suppress(ConnectionResetError):
            assert b"200 OK" not in late.recv(1 << 16)
    assert second.stop() == 143
    assert first.names() == ["first", "second"]
    scene.command("status", first.admin)


def test_a_share_that_is_not_mounted_is_not_taken_for_the_backup(scene):
    share, mount_point, path = (scene.folder / it for it in ("share", "mount-point", "path"))

    def mount(folder):
        (scene.folder / "link").symlink_to(folder)
        (scene.folder / "link").rename(path)

    share.mkdir()
    mount_point.mkdir()
    mount(share)
    first, standby = (single(scene, path, name, ONE_FILE) for name in "ab")
    first.start().wait_for_answer("/write/first")
    standby.start("--wait", "forever")
    wait_until("the standby waits", lambda: "waiting for it to end" in standby.log())
    mount(mount_point)
    with connection_with(first, "POST /write/second HTTP/1.1") as write:
        assert_silent(write)
        assert "the command has started" not in standby.log()
        assert not list(mount_point.iterdir())
        mount(share)
        read_until(write, b"200 OK")
    first.kill()
    assert standby.names() == ["first", "second"]

    # After a reboot, the old leader may start before its share is there.
    standby.ask("/write/third")
    standby.stop()
    mount(mount_point)
    first.start("--wait", "forever")
    wait_until("the old leader waits", lambda: "this standby waits for one" in first.log())
    mount(share)
    assert first.names() == ["first", "second", "third"]


def test_the_application_sees_the_host_and_the_true_client(scene):
    claims = {"Host": "shop.example", "X-Forwarded-For": "192.0.2.1", "X-Real-IP": "192.0.2.1"}
    for name, flags, forwarded_for in [
        ("a", [], "127.0.0.1"),
        ("b", ["--trusted-proxy", "127.0.0.0/8"], "192.0.2.1, 127.0.0.1"),
    ]:
        machine = single(scene, scene.folder / f"backup-{name}", name, ONE_FILE).start(*flags)
        machine.wait_for_answer()
        seen = dict(json.loads(request(machine.port, "/about", {}, claims)[0])["headers"])
        assert (seen["host"], seen["x-forwarded-for"]) == ("shop.example", forwarded_for), seen
        assert ("x-real-ip" in seen) == bool(flags)


def test_large_bodies_and_a_slow_client_cost_bounded_memory(scene):
    def peak_mebibytes():
        status = Path(f"/proc/{machine.process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) >> 10

    machine = single(scene, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    before, size = peak_mebibytes(), 200
    with closing(HTTPConnection("127.0.0.1", machine.port, timeout=PATIENCE)) as connection:
        connection.request("POST", "/upload", (bytes(1 << 20) for _ in range(size)), {"Content-Length": size << 20})
        assert json.load(connection.getresponse()) == size << 20
        connection.request("GET", f"/download/{size}")
        response = connection.getresponse()
        for _ in range(20):
            machine.ask("/write/meanwhile")
        assert sum(len(part) for part in iter(lambda: response.read(1 << 20), b"")) == size << 20
    assert peak_mebibytes() < before + size // 4


def test_bad_input_is_refused_before_anything_starts(scene):
    machine = single(scene)
    for port, text in (machine.port, "cannot listen"), (machine.application_port, "the application's port"):
        with socket.create_server(("127.0.0.1", port)):
            assert_exits(machine.start(), 2, text)
    assert_exits(machine.start("--publish", "9:9"), 2, "both have the port 9")
    assert_exits(machine.start("--publish", "80"), 2, "as in 80:3000")
    assert_exits(machine.start("--mirror", "./jobs.db"), 2, "is named twice")
    assert_exits(machine.start("--keep-source", "--wait", "forever"), 2, "a standby would undo")

    store = scene.enter_context(Store())
    store.fault = lambda it: (403, "AccessDenied") if it.command == "PUT" and it.key in store.objects else None
    other = single(scene, store.location, "b")
    assert_exits(other.start(), 2, "which a published port needs")
    assert not machine.file.exists() and not other.file.exists()


def test_a_second_file_leaves_the_backup_where_it_is_and_cannot_take_its_place(scene):
    machine = single(scene, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    machine.stop()
    both = single(scene, name="b").start()
    both.wait_for_answer("/write/second")
    both.stop()
    assert_exits(single(scene, name="c", files=("jobs.db", "app.db")).start(), 2, "name the same file first")
    assert_exits(single(scene, name="e", files=ONE_FILE).start(), 2, "jobs has the backup of a further file")
    restored = single(scene, name="d").start().wait_for_answer("/all")
    assert restored == {"orders": [[1, "first"], [2, "second"]], "jobs": [[2, "second"]]}


def test_the_file_decides_at_the_first_start_and_after_a_clean_stop_but_not_after_a_crash(scene):
    machine = single(scene, files=ONE_FILE)
    create_orders(machine.file, "existing")
    assert machine.start().names() == ["existing"]
    assert machine.stop() == 143
    run_sql(machine.file, "INSERT INTO orders (name) VALUES ('migrated')")
    assert machine.start().names() == ["existing", "migrated"]

    # A counter alone is a difference too.
    for damage in "DELETE FROM orders", "UPDATE sqlite_sequence SET seq = 0", "DROP TABLE orders":
        machine.kill()
        run_sql(machine.file, damage)
        assert machine.start().names() == ["existing", "migrated"]
    assert machine.log().count("writing it anew") == 3
    kept = sorted(it.name for it in machine.folder.glob("app.db.*") if not it.name.endswith("-wal"))
    assert kept == ["app.db.replaced-1", "app.db.replaced-2"], kept


def test_a_run_without_a_port_undoes_no_answer_after_a_power_loss(scene):
    machine = single(scene, files=ONE_FILE)
    machine.use_shim()
    machine.start().wait_for_answer("/write/first")
    machine.lose_power()
    count = f"import sqlite3; print(sqlite3.connect('{machine.file}').execute('SELECT name FROM orders').fetchall())"
    database = f'[databases.main]\npreset = "mirror"\nmirror.source = "{machine.file}"\n'
    node = f'[node]\ndata_dir = "{machine.file}-syncline"\nlisten = "127.0.0.1:{machine.node_port}"\n'
    (scene.folder / "serve.toml").write_text(node + database)
    assert "has not stopped cleanly" in scene.command("serve", "-c", scene.folder / "serve.toml", exits=4)
    words = ["run", "--mirror", machine.file, "--backup", scene.folder / "backup", "--", "python3", "-c", count]
    assert "[('first',)]" in scene.command(*words)


def test_a_clean_stop_survives_a_power_loss_while_a_reader_keeps_the_wal(scene):
    machine = single(scene, files=ONE_FILE)
    machine.use_shim()
    machine.start().wait_for_answer("/write/first")
    with closing(sqlite3.connect(machine.file, isolation_level=None)) as reader:
        reader.executescript("BEGIN; SELECT * FROM orders")
        reader.setconfig(sqlite3.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE)
        ask_sql(machine, "UPDATE orders SET name = 'later'")
        assert machine.stop() == 143
    machine.lose_power()
    assert machine.start().names() == ["later"]


def test_no_command_starts_while_another_process_has_the_file_open(scene):
    machine = single(scene, files=ONE_FILE)
    with closing(sqlite3.connect(machine.file)) as other:
        other.executescript(f"PRAGMA journal_mode = WAL; {ORDERS}")
        assert_exits(machine.start(), 4, "HOLDER_ALIVE")


def test_an_odd_value_does_not_prevent_a_failover(scene):
    machine = single(scene, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    ask_sql(machine, "CREATE TABLE odd AS SELECT CAST(x'ff' AS TEXT) || '' AS value UNION ALL SELECT x'fe'")
    machine.wipe()
    assert machine.start().names() == ["first"]
    assert "differs from the original" in machine.log()


def test_a_command_that_replaces_its_file_at_each_start_is_not_started_for_ever(scene):
    machine = single(scene, files=ONE_FILE)
    create_orders(machine.folder / "seed.db", "seed")
    machine.command[2] = "cp seed.db new.db && mv new.db app.db && exec sleep 600"
    machine.start()
    wait_until("run gives up", lambda: "until it is restarted" in machine.log())
    assert len([it for it in machine.folder.glob("app.db.orphaned*") if not it.name.endswith("-wal")]) == 1


def test_an_orphan_is_ended_before_the_next_command_starts(scene):
    machine = single(scene).start()
    orphan = machine.wait_for_answer()["pid"]
    machine.signal(signal.SIGSTOP, run=False)
    machine.process.kill()
    machine.process.wait()
    assert machine.start().wait_for_answer()["pid"] != orphan
    assert orphan not in machine.processes()


def test_a_file_that_is_renamed_into_place_is_undone(scene):
    machine = single(scene, files=ONE_FILE).start()
    machine.wait_for_answer("/write/first")
    create_orders(machine.folder / "saved.db", "other")
    (machine.folder / "saved.db").rename(machine.file)
    assert machine.names() == ["first"]
    assert "command-failed" in json.dumps(machine.status())


def test_a_schema_that_could_not_be_written_back_fails_at_once_and_twice_for_good(scene):
    machine = single(scene, files=ONE_FILE).start()
    for _ in range(2):
        machine.wait_for_answer("/write/kept")
        with connection_with(machine, "POST /sql HTTP/1.1\r\nContent-Length: 44") as migration:
            migration.sendall(b"CREATE INDEX special ON orders (own(name))  ")
            read_until(migration, b"OUTCOME_UNKNOWN")
    wait_until("run gives up", lambda: "until it is restarted" in machine.log())
    assert "RESTORE_INEXACT" in machine.log()
    machine.stop()
    assert machine.start().names() == ["kept", "kept"]


def test_a_cluster_begins_with_the_one_file_and_every_node_passes_requests_on(scene):
    machines = cluster(scene)
    create_orders(machines[1].file, "existing")
    leader = start_cluster(machines)
    for machine in machines:
        assert machine.names() == ["existing"]
        assert machine.status()["application"]["node"] == leader.name
        request(machine.admin_port, "/ready")
    assert [it for it in machines if it.is_running_application()] == [leader]
    wait_until_whole(scene, leader)
    lowering = ["cluster", "set", leader.admin, "--database", "jobs", "--acknowledge", "disk"]
    assert "wait for a majority" in scene.command(*lowering, exits=2)

    survivor, *others = sorted(machines, key=lambda it: it is leader)
    for other in others:
        other.kill()
    wait_until("the node is not ready", lambda: [assert_raises(Refused, "503", request, survivor.admin_port, "/ready")])


def test_a_cluster_begins_with_equal_files_but_not_with_different_ones(scene):
    machines = cluster(scene, ONE_FILE)
    create_orders(machines[0].file, "ours")
    create_orders(machines[1].file, "theirs")
    for machine in machines:
        machine.start()
    for machine in machines:
        assert_exits(machine, 4, "have different files")
        assert "the command has started" not in machine.log()
    shutil.copy(machines[0].file, machines[1].file)
    assert start_cluster(machines).names() == ["ours"]


def test_a_node_that_names_other_files_does_not_join(scene):
    machines = cluster(scene)
    del machines[2].configuration["databases"]["jobs"]
    configure(machines[2])
    for machine in machines:
        machine.start()
    assert_exits(machines[2], 2, "name the same files on all nodes")
    assert all("the command has started" not in it.log() for it in machines)


def test_a_single_run_becomes_a_cluster_and_a_seed_cannot_win(scene):
    alone = single(scene, name="alone").start()
    alone.wait_for_answer("/write/first")
    alone.stop()
    machines = cluster(scene, backup=scene.folder / "backup")
    create_orders(machines[0].file, "seed")
    for machine in machines:
        machine.start()
    assert_exits(machines[0], 4, "RESTORED")

    machines[0].file.unlink()
    machines[0].start().wait_for_answer("/write/second")
    assert machines[1].names() == ["first", "second"]
    leader = leader_of(machines)
    wait_until("the cluster has stored", lambda: leader.status()["backup"]["behind"] == 0)
    assert_exits(alone.start(), 4, "a cluster was the last to write")


def test_the_directory_of_a_killed_single_run_becomes_a_member(scene):
    machines = cluster(scene, backup=scene.folder / "backup")
    first, settings = machines[0], machines[0].settings
    first.settings = ["--mirror", "app.db", "--mirror", "jobs.db", "--data-dir", "data"]
    first.start("--backup", scene.folder / "backup").wait_for_answer("/write/first")
    first.kill()
    first.settings = settings

    # While the first node waits for the others, a standby must not take over. That node may restart.
    first.start()
    wait_until("the node has stored its last commits", lambda: request(first.admin_port, "/health"))
    assert_exits(single(scene, name="standby").start("--wait", "forever"), 4, "a cluster was the last to write")
    first.stop()
    assert start_cluster(machines).names() == ["first"]


def test_a_planned_move_fails_no_request_and_closes_the_streams(scene):
    def keep_writing(machine, name):
        names = []
        while not is_done.is_set():
            names.append(f"{name}-{len(names)}")
            machine.ask(f"/{name.split('-')[0]}/{names[-1]}")
        return names

    machines = cluster(scene, lease="3s")
    leader = start_cluster(machines)
    client, successor = (it for it in machines if it is not leader)
    is_done = threading.Event()
    with ThreadPoolExecutor() as pool:
        try:
            writers = [pool.submit(keep_writing, client, name) for name in ("write-1", "write-2", "slow-1")]
            for move in lambda: scene.command("promote", successor.admin), successor.stop:
                mover = wait_until("the application runs", lambda: leader_of(machines))
                with connection_with(client, "GET /events HTTP/1.1") as events:
                    read_until(events, b"data: slow")
                    move()
                    read_until(events, b"0\r\n\r\n")
                assert leader_of(machines) is not mover
        finally:
            is_done.set()
    assert successor.process.returncode == 0
    assert sorted(client.names()) == sorted(name for writer in writers for name in writer.result())


def test_a_node_whose_command_fails_hands_over(scene):
    machines = cluster(scene)
    create_orders(machines[0].file, "existing")
    machines[0].command = ["false"]
    assert start_cluster(machines) is not machines[0]
    assert machines[0].names() == ["existing"]
    assert "the command has ended with the code 1" in json.dumps(machines[0].status())


def test_promote_fails_if_the_application_cannot_start_there(scene):
    machines = cluster(scene, ONE_FILE)
    for machine in machines:
        machine.command[2] = f"[ -e broken ] && exit 1; {machine.command[2]}"
    leader = start_cluster(machines)
    wait_until_whole(scene, leader)
    target = next(it for it in machines if it is not leader)
    (target.folder / "broken").touch()
    assert f"has failed at {target.name}" in scene.command("promote", target.admin, exits=1)


def test_a_new_epoch_of_the_same_leader_keeps_the_command(scene):
    machines = cluster(scene, lease="3s")
    leader = start_cluster(machines)
    pid, epoch = leader.ask("/about")["pid"], leader.status()["position"].split(".")[0]
    follower = next(it for it in machines if it is not leader)
    follower.wipe()
    follower.start()
    wait_until("a new epoch", lambda: leader.ask("/write/more") and leader.status()["position"].split(".")[0] != epoch)
    wait_until_whole(scene, leader)
    assert follower.wait_for_answer()["pid"] == pid


def test_serve_does_not_take_a_member_out_of_its_cluster(scene):
    machines = cluster(scene, ONE_FILE)
    leader = start_cluster(machines)
    leader.stop()
    assert "syncline run -c" in scene.command("serve", *leader.settings, exits=2)
