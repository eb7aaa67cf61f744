"""What rounds do with every source: slices, saved state, the walk, the delete guard, pauses and a stuck B."""

import sqlite3
from contextlib import closing

from harness import assert_equal, each, wait_equal, wait_until


def table(name, rows):
    return f"""CREATE TABLE {name} (id integer PRIMARY KEY, n integer);
        INSERT INTO {name} SELECT i, i FROM generate_series(1, {rows}) i"""


def step(scene, a, b, *flags, **options):
    return scene.step(a, b, "--create", "--slot", a.name, *flags, **options)


def count(database, name):
    return database.value(f"SELECT count(*) FROM {name}")


def copy_file(source, target):
    with closing(sqlite3.connect(source)) as old, closing(sqlite3.connect(target)) as new:
        old.backup(new)


def test_a_first_load_follows_the_log_and_resumes(scene):
    a, b = scene.database("postgres", table("t", 50)), scene.database("sqlite")
    sync = step(scene, a, b, slice_rows=10)
    sync.round()
    a.sql("UPDATE t SET n = 0 WHERE id IN (1, 15, 45); DELETE FROM t WHERE id IN (2, 46)")
    sync.round()
    sync.restart().round()
    assert sync.cursors == {"t": [30]}
    sync.settle()
    assert_equal(a, b)


def test_a_table_that_is_always_compared_starves_no_other(scene):
    a = scene.database("postgres", table("busy", 30), table("quiet", 30), "ALTER TABLE busy REPLICA IDENTITY NOTHING")
    b = scene.database("sqlite")
    sync = step(scene, a, b, slice_rows=11)
    for _ in range(8):
        a.sql("UPDATE busy SET n = n + 1")
        sync.round()
    assert (count(b, "busy"), count(b, "quiet")) == (30, 30)
    sync.settle()


def test_a_restore_of_b_under_an_open_connection_is_repaired(scene):
    a, b = scene.database("postgres", table("t", 5)), scene.database("sqlite")
    sync = step(scene, a, b, check=False).settle()
    copy_file(b.path, scene.folder / "backup.db")
    a.sql("UPDATE t SET n = 0")
    sync.round()
    # The next round stores a newer floor in the restored file, before anything is checked.
    sync.round(begun=lambda: copy_file(scene.folder / "backup.db", b.path))
    # A new description checks the stamps at once.
    a.sql(table("other", 1))
    sync.settle()
    assert_equal(a, b)


def test_a_new_b_is_loaded_despite_a_state_file(scene):
    a, b = scene.database("postgres", table("t", 5), table("u", 5), table("v", 5)), scene.database("sqlite")
    sync = step(scene, a, b, "--state", "state.json").settle()
    sync.kill()
    b.sql("DELETE FROM t; DROP TABLE u")
    sync.compared.clear()
    sync.start().settle()
    assert sync.compared == {"t", "u"}
    assert not b.sql("SELECT 1 FROM sqlite_master WHERE name LIKE '%syncline%'")


def test_a_plain_sync_or_another_filter_voids_the_position(scene):
    a, b = scene.database("postgres", table("t", 9)), scene.database("sqlite")
    step(scene, a, b, "--where", "t:id < 5").settle().kill()
    assert count(b, "t") == 4
    sync = step(scene, a, b).settle()
    sync.kill()
    scene.run("sync", a, b)
    sync.compared.clear()
    sync.start().settle()
    assert sync.compared == {"t"}


def test_a_second_sync_replaces_the_first(scene):
    a, b = scene.database("postgres", table("t", 5)), scene.database("postgres")
    first = scene.follow(a, b, "--create")
    wait_equal(a, b)
    second = scene.follow(a, b)
    wait_until("the first sync exits", lambda: a.sql("UPDATE t SET n = n + 1") or not first.is_running())
    assert "SYNC_REPLACED" in first.output()
    wait_equal(a, b)
    assert second.is_running()


def test_an_explicit_limit_lets_logged_deletes_pass_and_stops_a_truncate(scene):
    keyless = "CREATE TABLE keyless AS SELECT i % 3 AS n FROM generate_series(1, 20) i"
    child = "ALTER TABLE child ADD FOREIGN KEY (n) REFERENCES t"
    a = scene.database("postgres", table("t", 20), table("child", 20), child, table("u", 20), keyless)
    b = scene.database("postgres")
    sync = step(scene, a, b, "--max-delete", "20%", check=False).settle()
    a.sql("TRUNCATE t, child")
    sync.round()
    a.sql("DELETE FROM u; DELETE FROM keyless WHERE n > 0")
    sync.round()
    sync.restart().round()
    sync.round()
    assert [count(b, name) for name in ("t", "child", "u", "keyless")] == [20, 20, 0, 6]
    assert "TOO_MANY_DELETES" in sync.output()
    sync.kill()
    step(scene, a, b, "--yes").settle()
    assert_equal(a, b)


def test_the_deletes_of_a_comparison_add_up_over_slices_and_restarts(scene):
    a = scene.database("postgres", table("t", 100), "DELETE FROM t WHERE id % 2 = 1")
    b = scene.database("postgres", table("t", 100))
    # With a temporary slot, each start begins the comparison again.
    sync = scene.step(a, b, slice_rows=8)
    for _ in range(3):
        for _ in range(5):
            sync.round()
        assert count(b, "t") == 84
        sync.restart()


def test_the_walk_repairs_b_and_does_not_blame_logged_changes(scene):
    a, b = scene.database("postgres", table("t", 30)), scene.database("sqlite")
    sync = step(scene, a, b, "--walk", "1s", check=False).settle()
    b.sql("UPDATE t SET n = 0 WHERE id = 20; DELETE FROM t WHERE id = 21; INSERT INTO t VALUES (99, 0)")
    sync.compared.clear()

    def has_walked():
        a.sql("UPDATE t SET n = n + 1 WHERE id < 9")
        sync.round()
        return sync.compared

    wait_until("the walk comes", has_walked)
    assert_equal(a, b)
    sync.round()
    assert [line["rows"] for line in sync.lines() if line["type"] == "repaired"] == [3]


@each("column", "right")
def test_a_paused_table_catches_up_when_it_resumes(scene, missing):
    schema = table("parent", 20), table("t", 5), "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES parent"
    a, b = scene.database("postgres", *schema), scene.database("postgres", *schema)
    b.sql(f"CREATE USER {b.name}; GRANT ALL ON SCHEMA public TO {b.name}; GRANT ALL ON parent, t TO {b.name}")
    sync = scene.follow(a, b.url_as(b.name))
    sync.wait_for("following")
    if missing == "column":
        repair = "ALTER TABLE t ADD extra integer"
        a.sql(repair)
    else:
        repair = f"GRANT ALL ON t TO {b.name}"
        b.sql(f"REVOKE UPDATE ON t FROM {b.name}")
    a.sql("UPDATE t SET n = 1")
    wait_until("t is paused", lambda: any(line["type"] == "paused" for line in sync.lines()))
    a.sql("DELETE FROM parent WHERE id = 2; UPDATE parent SET n = 0")
    wait_until("the parent goes on", lambda: b.value("SELECT n FROM parent WHERE id = 1") == 0)
    b.sql(repair)
    wait_equal(a, b)


def test_rows_beyond_the_limit_of_held_rows_are_not_lost(scene):
    a, b = scene.database("postgres", table("t", 1)), scene.database("sqlite")
    b.sql("CREATE TABLE t (id integer PRIMARY KEY, n integer CHECK (n > 0))")
    sync = step(scene, a, b, check=False).settle()
    a.sql("INSERT INTO t SELECT i, i - 400 FROM generate_series(2, 699) i")
    assert not sync.round(), "skipped rows require a comparison"
    sync.settle()
    assert count(b, "t") == 300
    a.sql("UPDATE t SET n = 1 WHERE n <= 0")
    sync.round()
    assert_equal(a, b)
    assert not b.sql("SELECT 1 FROM _syncline_sync WHERE name LIKE '%/held/%'")


@each("postgres", "mariadb")
def test_create_adds_a_later_index_once(scene, engine):
    a = scene.database(engine, "CREATE TABLE t (id integer PRIMARY KEY, n integer)")
    b = scene.database("sqlite")
    indexes = "SELECT name FROM pragma_index_list('t') WHERE origin = 'c'"
    sync = scene.step(a, b, "--create").settle()
    a.sql("CREATE INDEX by_n ON t (n)")
    sync.settle().round()
    [(name,)] = b.sql(indexes)
    b.sql(f"DROP INDEX {name}")
    sync.restart().settle().round()
    assert not b.sql(indexes)


def test_a_round_larger_than_its_memory_is_spooled(scene):
    a = scene.database("postgres", "CREATE TABLE t (id integer PRIMARY KEY, body text)")
    b = scene.database("sqlite")
    a.sql("INSERT INTO t SELECT i, repeat('x', 1000000) FROM generate_series(1, 36) i")
    sync = scene.follow(a, b, "--create")
    sync.wait_for("following")
    assert b.value("SELECT sum(length(body)) FROM t") == 36_000_000
    a.sql("DELETE FROM t WHERE id = 7; UPDATE t SET id = -id")
    wait_until("the rows have moved", lambda: b.sql("SELECT count(*), max(id) FROM t") == [(35, -1)])


def test_a_stuck_b_does_not_hold_the_snapshot_of_a(scene):
    a = scene.database(
        "mariadb",
        "CREATE TABLE parent (id integer PRIMARY KEY)",
        "CREATE TABLE child (id int PRIMARY KEY, n int, FOREIGN KEY (n) REFERENCES parent (id) ON DELETE CASCADE)",
        "INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1, 1), (2, 2)",
    )
    b = scene.database("sqlite")
    gateway = scene.gateway(b)
    sync = scene.step(a, gateway.url, "--create", copy=b).settle()
    a.sql("DELETE FROM parent WHERE id = 1")
    sync.run_to("begun")
    snapshots = f"""SELECT count(*) FROM information_schema.innodb_trx
        JOIN information_schema.processlist ON id = trx_mysql_thread_id WHERE db = '{a.name}'"""
    # InnoDB refreshes this table only after 0.1 s without a read.
    wait_until("the snapshot shows", lambda: a.sql("DO sleep(0.2)", snapshots) != [(0,)])
    with gateway.stalled():
        sync.resume()
        wait_until("the snapshot ends", lambda: a.sql("DO sleep(0.2)", snapshots) == [(0,)])
    sync.disconnect()
    wait_equal(a, b)
