"""Migrations of A neither end a running sync nor stop its other tables, and each problem names its fix."""

from harness import assert_equal, each, wait_equal, wait_until
from test_command import ROWS, TABLE, of_type, wait_status
from test_postgres import require_pgoutput
from test_postgres_server import fixes, refusal

LATER = "CREATE TABLE later (id integer PRIMARY KEY)"


def running(scene, a, b, *flags):
    sync = scene.follow(a, b, *flags)
    sync.wait_for("caught up")
    return sync


def pause_of(sync):
    return wait_until("a table is paused", lambda: of_type(sync, "paused"))[0]


@each("grant", "unlogged", "publication", "myisam")
def test_a_table_that_cannot_be_followed_pauses_only_itself(scene, problem):
    a, b = scene.database("mariadb" if problem == "myisam" else "postgres", TABLE, ROWS), scene.database("sqlite")
    url, flags = a.url, ()
    if problem == "grant":
        a.sql(f"CREATE USER {a.name} REPLICATION; GRANT SELECT ON t TO {a.name}")
        url = a.url_as(a.name)
    if problem == "publication":
        require_pgoutput(a)
        a.sql("CREATE PUBLICATION p FOR TABLE t")
        flags = ("--publication", "p")
    sync = running(scene, url, b, "--create", *flags)
    tables = {"unlogged": LATER.replace("TABLE", "UNLOGGED TABLE"), "myisam": LATER + " ENGINE = MyISAM"}
    a.sql(tables.get(problem, LATER))
    pause = pause_of(sync)
    a.sql("INSERT INTO later VALUES (1)", "UPDATE t SET n = 7")
    wait_until("the other table goes on", lambda: b.rows("t") == a.rows("t"))
    a.sql(*fixes(pause["reason"]))
    wait_equal(a, b)


def test_publishing_a_keyless_table_does_not_break_its_next_partition(scene):
    partition = "CREATE TABLE e{0} PARTITION OF e FOR VALUES IN ({0})".format
    a = scene.database("postgres", "CREATE TABLE e (day int) PARTITION BY LIST (day)", partition(1), partition(2))
    require_pgoutput(a)
    a.sql("CREATE PUBLICATION p")
    flags = ("--publication", "p", "--slot", a.name)
    a.sql(*fixes(refusal(scene, a, *flags)))
    sync = scene.step(a, scene.database("sqlite"), "--create", *flags).settle()
    a.sql(partition(3), "INSERT INTO e VALUES (1), (3)", "UPDATE e SET day = day")
    identity, publish = fixes(refusal(scene, a, "--publication", "p"))
    a.sql(identity)
    # The log omits this write, which commits after the new partition was read.
    writer = scene.own(a.connect())
    writer.sql("BEGIN", "INSERT INTO e VALUES (3)")
    a.sql(publish)
    sync.settle()
    writer.sql("COMMIT")
    sync.settle()
    assert_equal(a, sync.copy)


def test_a_column_that_is_added_while_b_gets_another_causes_no_error(scene):
    a, b = scene.database("postgres", TABLE, ROWS, "ALTER TABLE t ADD one int"), scene.database("postgres", TABLE)
    b.sql(
        """CREATE FUNCTION hold() RETURNS event_trigger LANGUAGE plpgsql SET lock_timeout = 0
            AS 'BEGIN PERFORM pg_advisory_xact_lock(1); END'""",
        "CREATE EVENT TRIGGER hold ON ddl_command_end WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION hold()",
    )
    blocker = scene.own(b.connect())
    blocker.sql("SELECT pg_advisory_lock(1)")
    sync = scene.follow(a, b, "--create")
    wait_until("B gets the column", lambda: b.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
    a.sql("ALTER TABLE t ADD two int DEFAULT 2")
    blocker.sql("SELECT pg_advisory_unlock(1)")
    sync.wait_for("caught up")
    assert_equal(a, b)


@each("column", "policy")
def test_a_sync_waits_while_its_only_table_is_paused(scene, cause):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite", TABLE)
    sync = running(scene, a.follower_url, b)
    change, undo, named = {
        "column": ("ADD extra int", "DROP extra", "COLUMNS_DIFFER"),
        "policy": ("ENABLE ROW LEVEL SECURITY", "DISABLE ROW LEVEL SECURITY", "BYPASSRLS"),
    }[cause]
    a.sql(f"ALTER TABLE t {change}", "UPDATE t SET n = 7")
    sync.wait_for(named)
    wait_status(sync, state="retrying")
    a.sql(f"ALTER TABLE t {undo}")
    wait_equal(a, b)


@each("sqlite", "postgres", "mariadb")
def test_a_dropped_not_null_column_names_its_fix(scene, engine):
    a = scene.database("postgres", "CREATE TABLE t (id integer PRIMARY KEY, n integer NOT NULL)", ROWS)
    b = scene.database(engine)
    sync = running(scene, a, b, "--create")
    a.sql("ALTER TABLE t DROP n", "INSERT INTO t VALUES (3)")
    sync.wait_for("A has no column n: drop it in B")
    sync.stop()
    b.sql("ALTER TABLE t DROP n")
    running(scene, a, b, "--force-retry")
    assert_equal(a, b)
