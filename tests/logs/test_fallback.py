"""Routine events in a log cost no more than they must, and never hide a change."""

import threading
from contextlib import closing, contextmanager

from harness import MYSQLS, SERVERS, assert_equal, each, wait_equal, wait_until
from test_mysql import TABLES, expect

AS_STATEMENTS = "SET binlog_format = STATEMENT"
BEATS = "CREATE TABLE beats (id int PRIMARY KEY, at bigint); INSERT INTO beats VALUES (1, 0)"
BEAT = "INSERT INTO beats (id, at) VALUES (1, 1700000000) ON DUPLICATE KEY UPDATE at = at + 1"
ROWS = f"INSERT INTO t VALUES {', '.join(f'({key})' for key in range(20))}"
TABLE = "CREATE TABLE t (id int PRIMARY KEY)"
PARTITIONED = {
    "postgres": f"""{TABLE} PARTITION BY RANGE (id); CREATE TABLE old PARTITION OF t FOR VALUES FROM (0) TO (15);
        CREATE TABLE new PARTITION OF t DEFAULT""",
    "mysql": f"""{TABLE} PARTITION BY RANGE (id)
        (PARTITION old VALUES LESS THAN (15), PARTITION new VALUES LESS THAN MAXVALUE)""",
}


def beside(scene, engine, *flags, user="root"):
    """Returns A, another database of its server, and a sync of A."""
    a = scene.database(scene.server(engine), *TABLES)
    other = scene.database(a.server, BEATS)
    sync = scene.step(a.url_as(user), scene.database("sqlite"), "--create", *flags).settle()
    sync.compared.clear()
    return a, other, sync


@contextmanager
def beating(database):
    is_over = threading.Event()

    def beat():
        with closing(database.connect()) as session:
            while not is_over.wait(0.02):
                session.sql(AS_STATEMENTS, BEAT)

    thread = threading.Thread(target=beat)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@each(*MYSQLS)
def test_a_heartbeat_in_a_system_table_is_ignored(scene, engine):
    a, _, sync = beside(scene, engine, user="follower")
    a.sql("CREATE TABLE mysql.rds_heartbeat2 (id int PRIMARY KEY, at bigint)")
    a.sql(AS_STATEMENTS, BEAT.replace("beats", "mysql.rds_heartbeat2"), "SET binlog_format = ROW", "UPDATE t SET n = 1")
    expect(a, sync)


@each(*MYSQLS)
def test_a_statement_counts_if_a_trigger_or_view_passes_it_on(scene, engine):
    a, other, sync = beside(scene, engine)
    other.sql(AS_STATEMENTS, BEAT)
    expect(a, sync)
    other.sql(
        f"CREATE TRIGGER passing AFTER UPDATE ON beats FOR EACH ROW UPDATE {a.name}.t SET n = n + 1",
        f"CREATE VIEW seen AS SELECT * FROM {a.name}.t",
        "CREATE TABLE plain AS SELECT 1 AS n",
        f"CREATE FUNCTION now () RETURNS int DETERMINISTIC BEGIN UPDATE {a.name}.t SET n = n + 1; RETURN 1; END",
    )
    sync.settle()
    for statement in (BEAT, "DELETE FROM seen WHERE id = 1", "UPDATE plain SET n = now ()"):
        other.sql(AS_STATEMENTS, statement)
        expect(a, sync, ["t", "idle"])


@each(*MYSQLS)
def test_a_trigger_that_is_gone_again_still_counts(scene, engine):
    a, other, sync = beside(scene, engine)
    other.sql(f"CREATE TRIGGER passing AFTER UPDATE ON beats FOR EACH ROW UPDATE {a.name}.t SET n = n + 1")
    sync.settle().compared.clear()
    other.sql(AS_STATEMENTS, BEAT, "DROP TRIGGER passing")
    expect(a, sync, ["t", "idle"])


@each(*MYSQLS)
def test_hidden_triggers_cost_a_comparison_until_the_table_is_ignored(scene, engine):
    a, other, sync = beside(scene, engine, user="follower")
    option = ("--ignore-statements", f"{other.name}.beats")
    other.sql(AS_STATEMENTS, BEAT)
    expect(a, sync, ["t", "idle"])
    sync.run_to("idle")
    sync.wait_for(" ".join(option))
    assert BEAT in sync.output()
    sync.kill()

    a.sql("GRANT PROCESS ON *.* TO follower")
    a.sql("UPDATE t SET note = repeat('x', 1000000)")
    finish = ("sync", a.follower_url, sync.copy, "--finish")
    with beating(other):
        failed = scene.run(*finish, code=1, environment={"SYNCLINE_SLICE_ROWS": "1"})
        assert " ".join(option) in failed.stderr
    sync.command += option
    sync.start().settle().compared.clear()
    other.sql(AS_STATEMENTS, BEAT)
    expect(a, sync)
    sync.kill()
    assert f"{other.name}.beats" in scene.run(*finish, *option).stderr


def partitioned(scene, engine):
    return scene.database(engine, PARTITIONED.get(engine, PARTITIONED["mysql"]), ROWS)


def assert_guarded(sync, rows):
    for _ in range(3):
        sync.round()
    found = sync.copy.value("SELECT count(*) FROM t")
    assert found == rows, f"B differs from what the guard keeps: {found} rows"
    sync.wait_for("TOO_MANY_DELETES")


@each(*SERVERS)
def test_a_dropped_partition_and_a_truncate_pass_the_guard(scene, engine):
    a, b = partitioned(scene, engine), scene.database("sqlite")
    slot = ["--slot", a.name] * (engine == "postgres")
    sync = scene.step(a, b, "--create", *slot, slice_rows=4).settle()
    a.sql("DROP TABLE old" if engine == "postgres" else "ALTER TABLE t DROP PARTITION old")
    sync.round()
    sync.restart().settle()
    assert_equal(a, b)
    a.sql("TRUNCATE t", "INSERT INTO t VALUES (99)")
    sync.settle()
    assert b.rows("t") == [(99,)]


@each(*SERVERS)
def test_an_explicit_limit_stops_a_truncate(scene, engine):
    a = scene.database(engine, TABLE, ROWS)
    sync = scene.step(a, scene.database("sqlite"), "--create", "--max-delete", "20%", check=False).settle()
    a.sql("TRUNCATE t")
    assert_guarded(sync, 20)


@each(*SERVERS)
def test_a_recreated_table_stays_guarded_even_if_it_is_truncated(scene, engine):
    a = scene.database(engine, TABLE, ROWS)
    sync = scene.step(a, scene.database("sqlite"), "--create", check=False).settle()
    a.sql("DROP TABLE t", TABLE, "TRUNCATE t")
    assert_guarded(sync, 20)
    a.sql("TRUNCATE t")
    assert_guarded(sync, 20)


def test_a_record_that_cannot_be_decoded_costs_the_slot_and_a_comparison(scene):
    publication = "CREATE PUBLICATION copy FOR TABLE t"
    a, b = scene.database("postgres", TABLE, publication), scene.database("sqlite")
    sync = scene.follow(a, b, "--create", "--slot", a.name, "--publication", "copy")
    sync.wait_for('"following"')
    with sync.stalled():
        a.sql("DROP PUBLICATION copy", "INSERT INTO t VALUES (1)", publication, "INSERT INTO t VALUES (2)")
    end = a.value("SELECT pg_current_wal_lsn()")
    wait_equal(a, b)
    has_moved = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE slot_name = '{a.name}'"
    wait_until("the slot is beyond the record", lambda: a.value(has_moved))
