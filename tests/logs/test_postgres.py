"""PostgreSQL as the source: what its log shows, what it omits, and whether a slot continues the copy."""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack

from harness import Skipped, assert_equal, each, only_in, wait_until

TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 50), 0"
PARTITIONS = """
    CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (30) PARTITION BY RANGE (id);
    CREATE TABLE lowest PARTITION OF low DEFAULT;
    INSERT INTO t SELECT generate_series(1, 20), 0"""
ATTACH = """
    CREATE TABLE high (n int, id int PRIMARY KEY); INSERT INTO high VALUES (0, 31), (0, 32);
    ALTER TABLE t ATTACH PARTITION high FOR VALUES FROM (30) TO (60)"""
PLUGINS = ("test_decoding", "pgoutput")
SLOT = ("--slot", "copy")


def require_pgoutput(a):
    if a.server.version < 15:
        raise Skipped("--publication needs PostgreSQL 15")


def follow(scene, a, *flags, plugin="test_decoding", **options):
    if plugin == "pgoutput":
        a.sql(f'CREATE PUBLICATION "It\'s" FOR TABLE {", ".join(map(a.quoted, a.tables()))}')
        flags = (*flags, "--publication", "It's")
    if "--publication" in flags:
        require_pgoutput(a)
    return scene.step(a.follower_url, scene.database("sqlite"), "--create", "--yes", *flags, **options).settle()


def update(key):
    return f"UPDATE t SET n = n + 1 WHERE id = {key}"


def compared(sync):
    """Settles, and returns the tables that needed a comparison."""
    sync.compared.clear()
    return sync.settle().compared


def slot_position(a):
    return a.value("SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = 'copy'")


def await_confirmation(a, b):
    floor = int(b.value("SELECT value FROM _syncline_sync WHERE name LIKE '%lsn'"))
    wait_until("the slot has moved", lambda: slot_position(a) >= floor)


@each(*PLUGINS)
def test_awkward_names_and_values_need_no_comparison(scene, plugin):
    table = '"odd: ""table"", é"'
    a = scene.database(
        "postgres",
        f"""CREATE DOMAIN "x]:y" AS text;
        CREATE TABLE {table} (
            "new-tuple: [" "x]:y" DEFAULT ' id[text]:''x'' ', bits bit(2) DEFAULT '10', id text PRIMARY KEY, doc text);
        ALTER TABLE {table} ALTER id SET STORAGE EXTERNAL""",
    )
    sync = follow(scene, a, plugin=plugin)
    for statement in (
        f"INSERT INTO {table} (id) VALUES ('null'), (''), ('it''s\n\\ new-tuple: é'), (repeat('toasted', 350))",
        f"UPDATE {table} SET doc = 'x'; SELECT pg_logical_emit_message(false, 'other', 'COMMIT 1')",
        f"UPDATE {table} SET id = id || '!'; SELECT pg_logical_emit_message(true, 'syncline', '\\xff00'::bytea)",
        f"INSERT INTO {table} (id, doc) VALUES ('huge', repeat('x', 9000000)); DELETE FROM {table} WHERE id > 'h'",
        "CREATE TEMPORARY TABLE scratch (id int PRIMARY KEY)",
        f"CREATE INDEX ON {table} (bits)",
        f"VACUUM FREEZE ANALYZE {table}",
    ):
        a.sql(statement)
        assert not compared(sync), statement


@each(*PLUGINS)
def test_another_encoding_loses_no_change(scene, plugin):
    server = scene.server("postgres")
    a = scene.database(server)
    server.sql(f"DROP DATABASE {a.name}", f"CREATE DATABASE {a.name} ENCODING LATIN1 TEMPLATE template0")
    a.sql('CREATE TABLE "é" (id text PRIMARY KEY); GRANT SELECT ON "é" TO follower')
    sync = follow(scene, a, plugin=plugin)
    for key, tables in (("a", set()), ("Ã©", {"é"})):
        a.sql(f"""INSERT INTO "é" VALUES ('{key}')""")
        assert compared(sync) == tables


def test_a_commit_just_before_the_snapshot_is_in_its_round(scene):
    a = scene.database("postgres", TABLE)
    sync = follow(scene, a)
    # If its marker is late, a round takes a second snapshot, which would hide the bug.
    for _ in range(3):
        sync.round(before_snapshot=lambda: a.sql(update(1)))


def test_ddl_after_the_snapshot_began_repeats_the_round(scene):
    """The snapshot would show the old rows under the new names, which nobody has committed."""
    a = scene.database("postgres", TABLE, "ALTER TABLE t ADD m int DEFAULT 7")
    sync = follow(scene, a)
    swap = "ALTER TABLE t RENAME n TO x; ALTER TABLE t RENAME m TO n; ALTER TABLE t RENAME x TO m"
    for ddl in (f"{swap}; UPDATE t SET n = m, m = n", "TRUNCATE t; INSERT INTO t VALUES (1, 2, 3)"):
        a.sql(update(1))
        sync.round(begun=lambda ddl=ddl: a.sql(ddl))
        assert_equal(a, sync.copy)


@each(*PLUGINS)
def test_changes_that_the_log_hides_compare_only_their_table(scene, plugin):
    a = scene.database(
        "postgres",
        TABLE,
        """CREATE TYPE mood AS ENUM ('a'); CREATE TYPE pair AS (moods mood[]); ALTER TABLE t ADD p pair DEFAULT '({a})';
        CREATE TABLE other (id int PRIMARY KEY)""",
    )
    sync = follow(scene, a, plugin=plugin)
    for statement in (
        "ALTER TABLE t RENAME TO away; UPDATE away SET n = n + 1; ALTER TABLE away RENAME TO t",
        "ALTER TYPE mood RENAME VALUE 'a' TO 'b'",
        "ALTER TYPE pair ADD ATTRIBUTE more int",
        "ALTER TABLE t ALTER n TYPE bigint USING n + 1",
        "TRUNCATE t",
    ):
        a.sql(statement)
        assert compared(sync) == {"t"}, statement


@each(*PLUGINS)
def test_only_a_removed_partition_compares_its_table(scene, plugin):
    a = scene.database("postgres", PARTITIONS)
    sync = follow(scene, a, plugin=plugin)
    for statement in (update(1), ATTACH, "UPDATE t SET id = 40 WHERE id = 2"):
        a.sql(statement)
        assert not compared(sync), statement
    a.sql("DROP TABLE high")
    assert compared(sync) == {"t"}


def test_a_partition_that_is_dropped_after_half_a_round_leaves_no_rows(scene):
    a = scene.database("postgres", PARTITIONS)
    sync = follow(scene, a, *SLOT, apart=True)
    a.sql(ATTACH)
    sync.run_to("written")
    sync.kill()
    a.sql("DROP TABLE high")
    sync.start().settle()


def test_a_key_outside_the_replica_identity_is_not_trusted(scene):
    a = scene.database("postgres", TABLE.replace("KEY", "KEY DEFERRABLE"), "ALTER TABLE t ADD u serial")
    a.sql("CREATE UNIQUE INDEX other ON t (u) INCLUDE (id)")
    sync = follow(scene, a)
    for identity in ("DEFAULT", "NOTHING", "USING INDEX other", "FULL"):
        a.sql(f"ALTER TABLE t REPLICA IDENTITY {identity}")
        sync.settle()
        a.sql("UPDATE t SET id = id + 100 WHERE u = 1")
        assert bool(compared(sync)) == (identity != "FULL"), identity
    assert "ALTER TABLE public.t REPLICA IDENTITY FULL" in sync.output()


def test_a_write_from_before_its_table_was_published_arrives(scene):
    a = scene.database("postgres", TABLE, "CREATE PUBLICATION p FOR TABLE t")
    sync = follow(scene, a, "--publication", "p", *SLOT)
    writer = scene.own(a.connect())
    for restarts in (False, True):
        a.sql("ALTER PUBLICATION p DROP TABLE t")
        writer.sql("BEGIN", update(1))
        a.sql("ALTER PUBLICATION p ADD TABLE t")
        sync.settle()
        writer.sql("COMMIT")
        if restarts:
            sync.restart()
        sync.settle()
        assert not compared(sync)


@each(*PLUGINS)
def test_a_named_slot_resumes_after_both_crash(scene, plugin):
    a = scene.database(scene.server("postgres"), TABLE)
    sync = follow(scene, a, *SLOT, plugin=plugin)
    a.sql(update(1))
    sync.settle()
    await_confirmation(a, sync.copy)
    assert not compared(sync.restart())
    a.sql("BEGIN", update(2), "PREPARE TRANSACTION 'x'", update(3))
    a.server.crash()
    a.server.start()
    a.sql("COMMIT PREPARED 'x'")
    assert not compared(sync.restart())


def test_a_commit_that_is_logged_but_invisible_is_not_lost(scene):
    a = scene.database(scene.server("postgres"), TABLE)
    sync = follow(scene, a, *SLOT)
    for restarts in (False, True):
        with a.server.unseen_commit(a, update(1)):
            sync.settle().settle()
            await_confirmation(a, sync.copy)
        assert not compared(sync.restart() if restarts else sync)


def test_a_new_slot_omits_a_commit_that_is_still_invisible(scene):
    """A new slot waits for two generations of transactions. The commit belongs to the third."""
    a = scene.database(scene.server("postgres"), TABLE)

    def begin():
        session = scene.own(a.connect())
        session.sql("BEGIN; SELECT pg_current_xact_id()")
        return session

    def await_slot_behind(session):
        pid = session.connection.get_backend_pid()
        query = f"SELECT 1 FROM pg_stat_activity WHERE {pid} = ANY (pg_blocking_pids(pid))"
        wait_until("the slot waits", lambda: a.sql(query))

    a.server.delay_commits()
    first = begin()
    starting = scene.enter_context(ThreadPoolExecutor(1)).submit(follow, scene, a)
    await_slot_behind(first)
    second = begin()
    first.sql("COMMIT")
    await_slot_behind(second)
    with a.server.unseen_commit(a, update(1)):
        second.sql("COMMIT")
        # A sync that did not wait for this commit would end its first load here.
        wait([starting], timeout=0.5)
    starting.result().settle()


def test_a_restored_copy_is_behind_the_slot_but_its_marker_is_not(scene):
    a = scene.database(scene.server("postgres"), TABLE)
    sync = follow(scene, a, *SLOT)
    copy = scene.own(sync.copy.connect()).connection
    backup = scene.own(scene.database("sqlite").connect()).connection
    with ExitStack() as commits:
        commits.enter_context(a.server.unseen_commit(a, update(1)))
        first = a.server.waiting_commits()
        commits.enter_context(a.server.unseen_commit(a, update(2)))
        sync.settle()
        copy.backup(backup)
        a.server.release_commits(first)
        wait_until("the first commit is visible", lambda: a.value("SELECT n FROM t WHERE id = 1"))
        sync.settle()
        await_confirmation(a, sync.copy)
        sync.kill()
    backup.backup(copy)
    sync.start().settle()


def test_a_slot_that_has_outgrown_its_limit_is_replaced(scene):
    a = scene.database(scene.server("postgres", "max_slot_wal_keep_size=16MB"), TABLE)
    sync = follow(scene, a, *SLOT)
    sync.kill()
    for key in range(1, 5):
        a.sql(update(key), "SELECT pg_switch_wal()", "CHECKPOINT")
    assert a.value("SELECT wal_status FROM pg_replication_slots") == "lost"
    assert compared(sync.start()) == {"t"}


@each("confirmed", "written")
def test_a_restored_disk_takes_a_commit_back(scene, point):
    """System id, timeline and slot are the same afterwards, and the log grows past the copy's position."""
    a = scene.database(scene.server("postgres"), TABLE)
    sync = follow(scene, a, *SLOT, apart=True)
    a.server.save_disk()
    a.sql(update(1))
    sync.restart().run_to(point)
    sync.kill()
    a.server.restore_disk()
    a.sql("INSERT INTO t SELECT generate_series(100, 900), 0")
    sync.start().settle()


@only_in("all")
@each("complete", "lossy")
def test_a_failover(scene, kind):
    """From version 17 on, the standby has the slot too."""
    primary = scene.server("postgres")
    keeps_slot = primary.version >= 17
    a = scene.database(primary, TABLE)
    standby = scene.standby(primary, *["sync_replication_slots=on"] * keeps_slot)
    assert "is a standby" in scene.run("sync", a.on(standby), scene.database("sqlite"), "--log", code=None).stderr
    sync = follow(scene, a, *SLOT)

    def has_slot():
        primary.sql("SELECT pg_log_standby_snapshot()")
        sync.settle()
        return standby.sql("SELECT 1 FROM pg_replication_slots WHERE NOT temporary")

    wait_until("the standby has the slot", lambda: not keeps_slot or has_slot())
    standby.catch_up(primary)
    if kind == "lossy":
        standby.crash()
    a.sql(update(1))
    sync.settle()
    if kind == "complete":
        standby.catch_up(primary)
    standby.take_over(primary)
    a.on(standby).sql("INSERT INTO t SELECT generate_series(100, 900), 0")
    assert bool(compared(sync)) == (kind == "lossy" or not keeps_slot)
