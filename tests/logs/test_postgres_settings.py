"""No setting of PostgreSQL's sessions changes a result or ends a sync. `postgres_types::` has those about values."""

from harness import assert_equal, each, wait_until
from test_postgres import TABLE, compared, update

TIME_LIMITS = """SELECT name FROM pg_settings
    WHERE context = 'user' AND name LIKE '%timeout' AND name <> 'wal_sender_timeout'"""
SLOW_TABLE = """CREATE TABLE t (id int PRIMARY KEY, n int);
    CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1.5); RETURN NULL; END';
    CREATE TRIGGER slow AFTER INSERT ON t EXECUTE FUNCTION slow();
    GRANT ALL ON t TO follower; GRANT ALL ON SCHEMA public TO follower"""


def configure(database, **settings):
    role = f"ALTER ROLE follower IN DATABASE {database.name}"
    database.sql(*(f"{role} SET {name} = '{value}'" for name, value in settings.items()))


def limit_time(database):
    """Sets every time limit that this version has."""
    configure(database, **{name: "1s" for (name,) in database.sql(TIME_LIMITS)})


@each("poll", "log")
def test_no_time_limit_ends_a_slow_copy(scene, mode):
    a, b = scene.database("postgres", TABLE), scene.database("postgres", SLOW_TABLE)
    limit_time(a)
    limit_time(b)
    earlier = len(a.server.log())
    arguments = (a.follower_url, b.follower_url)
    if mode == "poll":
        scene.run("sync", *arguments)
    else:
        sync = scene.step(*arguments, "--allow-triggers", copy=b)
        sync.run_to("read", begun=lambda: a.sql("SELECT pg_sleep(1.5)"))
        sync.settle()
    assert_equal(a, b)
    assert "timeout" not in a.server.log()[earlier:]


def test_no_time_limit_ends_a_stream_that_waits_for_its_reader(scene):
    """The server decodes a transaction inside one of its own, which lasts until we have read all of it."""
    a = scene.database("postgres", TABLE, "CREATE TABLE wide (body text)")
    limit_time(a)
    sync = scene.step(a.follower_url, scene.database("sqlite"), "--create", "--tables", "t").settle()
    sender = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walsender' AND datname = current_database()"
    before = a.sql(sender)
    with sync.stalled():
        a.sql(f"INSERT INTO wide SELECT repeat('x', 1000000) FROM generate_series(1, 50); {update(1)}")
        wait_until("the server waits", lambda: a.sql(f"{sender} AND wait_event ILIKE 'WalSenderWriteData'"))
        a.sql("SELECT pg_sleep(2.5)")
    assert not compared(sync)
    assert a.sql(sender) == before


def test_a_filter_finds_the_same_rows_under_any_setting(scene):
    a = scene.database(
        "postgres",
        "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE INDEX ON t USING gin ((ARRAY[n]))",
        "INSERT INTO t SELECT i, 1 FROM generate_series(1, 3000) i; INSERT INTO t VALUES (0, NULL)",
        "VACUUM ANALYZE t",
    )
    b = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, n int)")
    scans = {"enable_seqscan": "off", "enable_indexscan": "off"}
    configure(a, gin_fuzzy_search_limit=10, transform_null_equals="on", **scans)
    scene.run("sync", a.follower_url, b, "--where", "t:ARRAY[n] @> '{1}' OR n = NULL")
    assert b.sql("SELECT count(*), min(id) FROM t") == [(3000, 1)]


def test_an_expected_error_does_not_end_the_session(scene):
    """Swapping two unique values fails at first, and is tried in another way."""
    table = "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE); INSERT INTO t VALUES (1, {}), (2, {})"
    a, b = scene.database("postgres", table.format(1, 2)), scene.database("postgres", table.format(2, 1))
    b.sql(f"ALTER DATABASE {b.name} SET exit_on_error = on")
    earlier = len(b.server.log())
    scene.run("sync", a, b)
    assert_equal(a, b)
    assert "FATAL" not in b.server.log()[earlier:]


def test_a_standby_can_be_read_if_serializable_is_the_default(scene):
    a = scene.database(scene.server("postgres"), TABLE)
    configure(a, default_transaction_isolation="serializable")
    b = scene.database("sqlite")
    scene.run("sync", a.on(scene.standby(a.server)).follower_url, b, "--create")
    assert_equal(a, b)
