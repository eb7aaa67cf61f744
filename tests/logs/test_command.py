"""The command line of `sync --log`: options, output, metrics, reconnects and signals."""

import signal
import socket
import time
from contextlib import closing
from urllib.request import ProxyHandler, build_opener

from harness import assert_equal, only_in, wait_equal, wait_until
from test_targets import wait_rows

TABLE = "CREATE TABLE t (id integer PRIMARY KEY, n integer)"
ROWS = "INSERT INTO t VALUES (1, 1), (2, 2)"
SLOTS = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database() ORDER BY 1"
LAG = 'syncline_sync_lag_seconds{sync="1"}'


def of_type(sync, kind):
    return [line for line in sync.lines() if line["type"] == kind]


def wait_status(sync, condition=lambda _: True, **fields):
    """Waits until the newest status has these fields and meets the condition."""

    def matching():
        newest = of_type(sync, "status")[-1:]
        return [status for status in newest if status == status | fields and condition(status)]

    return wait_until(f"the status matches {fields}", matching)[0]


def scrape(port):
    with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}/metrics", timeout=30) as response:
        series = [line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line[0] != "#"]
    return {name: float(value) for name, value in series}


def test_options_without_effect_are_refused(scene):
    for flags, named in [
        ("--slot s", "--log"),
        ("--follow --publication p", "--log"),
        ("--follow --metrics-listen 127.0.0.1:0", "--log"),
        ("--log --metrics-listen 9100", "HOST:PORT"),
        ("--log --dry-run", "--dry-run"),
        ("--finish --dry-run", "--dry-run"),
        ("--log --version-column t=n", "--version-column"),
        ("--log --overlap 1m", "--overlap"),
        ("--log --create", "LOG_UNAVAILABLE"),
    ]:
        assert named in scene.run("sync", "a.db", "b.db", *flags.split(), code=2).stderr, flags
    assert not (scene.folder / "b.db").exists()

    section = "[[sync]]\na = 'a.db'\nb = 'b.db'\n"
    for text, flags, named in [
        (section + "slot = 's'", "", "need log = true"),
        (section + "log = true\nversion_column = ['t=n']", "", "no effect"),
        (2 * (section + "log = true\nslot = 's'\n"), "", "two syncs"),
        (section, "--metrics-listen 127.0.0.1:0", "log = true"),
        (section, "--finish", "--finish"),
    ]:
        (scene.folder / "sync.toml").write_text(text)
        assert named in scene.run("sync", "-c", "sync.toml", *flags.split(), code=2).stderr, text


def test_each_written_row_is_printed_once_even_just_before_a_stop(scene):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite", TABLE)
    started = int(time.time())
    sync = scene.follow(a.url_as("follower", "hunter2"), b)
    status = wait_status(sync, state="following", comparisons={"first_load": 1}, comparing=[], written=2)
    assert status["last_comparison"] >= started
    for key in range(3, 8):
        a.sql(f"INSERT INTO t VALUES ({key}, 0)")
        wait_equal(a, b)
    assert sync.stop() == 0
    assert sum(line["inserted"] for line in of_type(sync, "table")) == 7
    assert "hunter2" not in sync.output()


def test_the_lag_grows_while_a_round_is_stuck(scene):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite", TABLE)
    port = scene.port()
    sync = scene.follow(a, b, "--metrics-listen", f"127.0.0.1:{port}")
    wait_status(sync, state="following")
    # A silent client must not block the scrapes.
    with closing(b.connect()) as blocker, socket.create_connection(("127.0.0.1", port)):
        blocker.sql("BEGIN IMMEDIATE")
        a.sql("UPDATE t SET n = 9")
        status = wait_status(sync, lambda status: status["lag_seconds"] > 1.5 and status["state"] != "following")
        wait_until("sync says so", lambda: "waiting: B" in sync.output() or "trying again" in sync.output())
        wait_until("the metric grows too", lambda: scrape(port)[LAG] > status["lag_seconds"])
    wait_equal(a, b)
    wait_until("the lag falls", lambda: scrape(port)[LAG] < 1)
    assert scrape(port)['syncline_sync_written_rows_total{sync="1"}'] == 4


def test_an_outage_of_b_shows_the_retained_log_and_needs_no_comparison(scene):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("postgres", TABLE)
    sync = scene.follow(a, b)
    wait_status(sync, state="following")
    b.server.sql(
        f"ALTER DATABASE {b.name} ALLOW_CONNECTIONS false",
        f"SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE datname = '{b.name}'",
    )
    a.sql("INSERT INTO t SELECT i, 0 FROM generate_series(3, 2000) i")
    status = wait_status(sync, lambda status: (status["retained_log_bytes"] or 0) > 100_000, state="retrying")
    assert status["error"]["code"]
    b.server.sql(f"ALTER DATABASE {b.name} ALLOW_CONNECTIONS true")
    wait_status(sync, state="following", error=None, comparisons={"first_load": 1})
    assert_equal(a, b)
    assert "same command again" not in sync.output()


def test_a_load_does_not_wait_for_every_and_neither_does_a_stop(scene):
    a = scene.database("postgres", TABLE, "INSERT INTO t SELECT i, 0 FROM generate_series(1, 20) i")
    b = scene.database("sqlite", TABLE)
    sync = scene.follow(a, b, "--every", "1h", environment={"SYNCLINE_SLICE_ROWS": "5"})
    wait_status(sync, state="following")
    assert_equal(a, b)
    (progress,) = next(line for line in of_type(sync, "status") if line["state"] == "comparing")["comparing"]
    assert (progress["table"], progress["cause"], progress["rows"]) == ("t", "first_load", 5)
    sync.process.send_signal(signal.SIGINT)
    assert sync.wait() == 0


def test_an_interrupted_cut_over_is_no_success(scene):
    sync = scene.follow(f"postgres://nobody@127.0.0.1:{scene.port()}/gone", "b.db", "--finish")
    wait_status(sync, state="retrying")
    assert sync.stop() == 1
    assert sync.lines()[-1]["code"] == "INTERRUPTED"


def test_a_failing_sync_of_a_file_does_not_stop_the_others(scene):
    a, b = scene.database("mariadb", TABLE, ROWS), scene.database("sqlite", TABLE)
    pairs = [("a.db", "unused.db"), (a, b)]
    (scene.folder / "sync.toml").write_text("".join(f"[[sync]]\na = '{x}'\nb = '{y}'\nlog = true\n" for x, y in pairs))
    port = scene.port()
    sync = scene.spawn("sync", "-c", "sync.toml", "--metrics-listen", f"127.0.0.1:{port}")
    sync.wait_for("LOG_UNAVAILABLE")
    sync.wait_for("caught up")
    for n in range(4):
        a.sql(f"UPDATE t SET n = {n}")
        wait_equal(a, b)
    metrics = scrape(port)
    assert metrics['syncline_sync_rounds_total{sync="1"}'] == 0
    assert metrics['syncline_sync_comparisons_total{sync="2",cause="first_load"}'] == 1
    assert sync.stop() == 0
    assert sync.output().count("LOG_UNAVAILABLE") == 1


def test_release_drops_only_the_named_slot_and_only_if_it_is_unused(scene):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite", TABLE)
    a.sql("SELECT pg_create_logical_replication_slot('kept', 'test_decoding')")
    sync = scene.follow(a, b, "--slot", "retired")
    wait_status(sync, lambda status: status["retained_log_limit_bytes"], state="following")
    assert scene.run("release", a, "--slot", "retired", "--yes", code=None).returncode != 0
    assert sync.stop() == 0
    wait_until("the slot is free", lambda: not a.sql(SLOTS.replace("WHERE", "WHERE active AND")))
    scene.run("release", a, "--slot", "retired", code=4)
    assert a.sql(SLOTS) == [("kept",), ("retired",)]
    released = scene.run("release", a, "--slot", "retired", "--yes", "--json")
    assert released.lines == [{"type": "released", "slot": "retired"}]
    assert a.sql(SLOTS) == [("kept",)]
    assert "SLOT_UNKNOWN" in scene.run("release", a, "--slot", "retired", "--yes", code=1).stderr


def test_a_site_reports_held_rows_and_keeps_out_a_second_source(scene):
    a = scene.database("postgres", TABLE, ROWS)
    central = (
        "CREATE TABLE t (site text NOT NULL, id integer NOT NULL, n integer CHECK (n > 0), PRIMARY KEY (site, id))"
    )
    b = scene.database("sqlite", central)
    sync = scene.follow(a, b, "--site", "site=north")
    wait_status(sync, state="following")
    wait_until("the site is healthy", lambda: scene.run("sites", b, code=None).returncode == 0)
    a.sql("INSERT INTO t VALUES (3, -1)")
    wait_until("the held row is listed", lambda: "key 3" in scene.run("sites", b, code=None).stdout)

    clone = scene.database("mariadb", TABLE, "INSERT INTO t VALUES (1, 7), (2, 7)")
    assert "SITE_TAKEN" in scene.run("sync", clone, b, "--log", "--site", "site=north", code=4).stderr
    assert b.rows("t") == [("north", 1, 1), ("north", 2, 2)]


@only_in("all")
def test_the_new_owner_of_a_site_repairs_what_the_old_one_wrote_last(scene):
    old, new = scene.database("postgres", TABLE, ROWS), scene.database("mariadb", TABLE, ROWS)
    b = scene.database("sqlite")
    site = ("--site", "site=north")
    old_sync = scene.follow(old, b, *site, "--create")
    wait_until("the site is healthy", lambda: scene.run("sites", b, code=None).returncode == 0)
    scene.run("sites", b, *site, "--release")
    wait_status(scene.follow(new, b, *site), state="following")
    old.sql("UPDATE t SET n = 666")
    assert old_sync.wait() == 4
    wait_until("the rows are repaired", lambda: b.sql("SELECT id, n FROM t ORDER BY id") == new.rows("t"))


@only_in("all")
def test_a_cut_over_gives_up_on_an_unreachable_source(scene):
    result = scene.run("sync", f"postgres://nobody@127.0.0.1:{scene.port()}/gone", "b.db", "--finish", code=2)
    assert "ENDPOINT_UNREACHABLE" in result.stderr


def install(a, table, item, rows):
    a.sql(
        f"DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (id integer PRIMARY KEY, item text);"
        f"INSERT INTO {table} SELECT i, '{item}' FROM generate_series(1, {rows}) i"
    )


def follow_site(scene, *tables):
    a, b = scene.database("postgres"), scene.database("sqlite")
    for table in tables:
        install(a, table, "old", 500)
    wait_status(scene.follow(a, b, "--site", "site=north", "--create"), state="following")
    return a, b


def wait_for_question(scene, b):
    wait_until("the site asks", lambda: "waits with" in scene.run("sites", b, code=None).stdout)


def test_an_approval_does_not_cover_the_next_reinstall(scene):
    a, b = follow_site(scene, "orders")
    install(a, "orders", "new", 3)
    wait_for_question(scene, b)
    scene.run("sites", b, "--site", "site=north", "--approve")
    wait_rows(b, "SELECT count(*) FROM orders", [(3,)])
    a.sql("INSERT INTO orders SELECT i, 'new' FROM generate_series(4, 500) i")
    wait_rows(b, "SELECT count(*) FROM orders", [(500,)])
    wait_until("the site is healthy", lambda: scene.run("sites", b, code=None).returncode == 0)
    install(a, "orders", "third", 3)
    wait_for_question(scene, b)
    assert b.sql("SELECT count(*) FROM orders WHERE item = 'new'") == [(500,)]


def test_a_reinstall_that_lacks_a_table_overwrites_no_other_until_it_is_approved(scene):
    a, b = follow_site(scene, "orders", "products")
    a.sql("DROP TABLE orders")
    install(a, "products", "new", 500)
    wait_for_question(scene, b)
    assert b.sql("SELECT count(*) FROM products WHERE item = 'old'") == [(500,)]
    scene.run("sites", b, "--site", "site=north", "--approve")
    wait_rows(b, "SELECT count(*) FROM products WHERE item = 'new'", [(500,)])


def test_a_table_that_stays_locked_at_a_site_stops_only_itself(scene):
    a, b = scene.database("postgres"), scene.database("sqlite")
    for table in ("orders", "products"):
        install(a, table, "old", 1)
    sync = scene.follow(a, b, "--site", "site=north", "--create")
    wait_status(sync, state="following")
    with closing(a.connect()) as holder:
        sync.process.send_signal(signal.SIGSTOP)
        a.sql("UPDATE orders SET item = 'new'; UPDATE products SET item = 'new'")
        holder.sql("BEGIN; LOCK orders")
        sync.process.send_signal(signal.SIGCONT)
        wait_rows(b, "SELECT item FROM products", [("new",)])
    wait_rows(b, "SELECT item FROM orders", [("new",)])


def test_a_single_run_of_a_site_syncs_the_tables_that_it_may_read(scene):
    a, b = scene.database("postgres"), scene.database("sqlite")
    for table in ("aa", "mm", "zz"):
        install(a, table, "old", 1)
    user = f"reader_{a.name}"
    a.sql(f"CREATE USER {user}; GRANT SELECT ON aa, zz TO {user}")
    assert "mm" in scene.run("sync", a.url_as(user), b, "--site", "site=north", "--create", code=2).stderr
    assert b.sql("SELECT count(*) FROM aa UNION ALL SELECT count(*) FROM zz") == [(1,), (1,)]
