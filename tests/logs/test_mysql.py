"""MySQL and MariaDB as the source: invisible commits, DDL, XA, unusual events, restores, logins and the start check."""

import os

from harness import MYSQLS, assert_equal, each, only_in, wait_equal

TABLES = (
    "CREATE TABLE t (id int PRIMARY KEY, n int, note longtext)",
    "INSERT INTO t (id, n) VALUES (1, 0), (2, 0), (3, 0)",
    "CREATE TABLE idle (id int PRIMARY KEY)",
    "INSERT INTO idle VALUES (1)",
)
# This is more than fits in one file of the log.
LARGE_WRITE = "UPDATE t SET note = repeat('x', 300000) WHERE id = 1"


def write(key):
    return f"UPDATE t SET n = n + 1 WHERE id = {key}"


def start(scene, a):
    sync = scene.step(a.follower_url, scene.database("sqlite"), "--create", "--yes").settle()
    sync.compared.clear()
    return sync


def follow(scene, place, *statements):
    a = scene.database(place, *TABLES, *statements)
    return a, start(scene, a)


def expect(a, sync, compared=()):
    """B becomes equal to A, and exactly these tables need a comparison for that."""
    sync.settle()
    assert_equal(a, sync.copy)
    assert sync.compared == set(compared), f"sync compared {sync.compared}"
    sync.compared.clear()


def expect_cause(a, sync, cause):
    expect(a, sync, ["t", "idle"])
    sync.run_to("idle")
    sync.wait_for(cause)


@each(*MYSQLS)
def test_commits_around_the_snapshot(scene, engine):
    a, sync = follow(scene, engine)
    sync.round(before_snapshot=lambda: a.sql(write(1)))
    sync.round(after_snapshot=lambda: a.sql(write(2)))
    expect(a, sync)


@each(*MYSQLS)
def test_a_commit_is_logged_before_it_is_visible(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    with a.server.unseen_commit(a, write(1)):
        sync.round()
        sync.restart().round()
    expect(a, sync)


@each(*MYSQLS)
def test_an_invisible_commit_fills_the_file(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    with a.server.unseen_commit(a, LARGE_WRITE):
        sync.round()
        newcomer = start(scene, a)
    expect(a, sync)
    expect(a, newcomer)


@each(*MYSQLS)
def test_a_commit_that_becomes_visible_arrives_without_another_event(scene, engine):
    a = scene.database(scene.server(engine), *TABLES)
    b = scene.database("sqlite")
    with a.server.unseen_commit(a, write(1)):
        scene.follow(a.follower_url, b, "--create")
        wait_equal(a, b)
    wait_equal(a, b)


@each(*MYSQLS)
def test_ddl_compares_only_its_table(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    a.server.sql(f"/* from elsewhere */ TRUNCATE {a.name}.t")
    a.sql("INSERT INTO t (id, n) VALUES (1, 7), (2, 8)")
    expect(a, sync, ["t"])
    a.sql(write(1), "ALTER TABLE t MODIFY n int FIRST", write(2))
    expect(a, sync, ["t"])
    a.sql(write(1))
    expect(a, sync)
    sync.round(begun=lambda: a.sql("ALTER TABLE t DROP note"))
    expect(a, sync, ["t"])
    expect(a, sync.restart())


@each(*MYSQLS)
def test_an_invisible_commit_follows_a_move_of_the_key(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    a.sql("ALTER TABLE t MODIFY n int FIRST")
    with a.server.unseen_commit(a, write(3)):
        sync.round()
    expect(a, sync, ["t"])


@each(*MYSQLS)
def test_a_table_that_is_swapped_in_looks_empty_to_the_snapshot(scene, engine):
    a, sync = follow(scene, engine, "CREATE TABLE new LIKE t")
    a.sql(write(1))
    sync.round(begun=lambda: a.sql("INSERT INTO new SELECT * FROM t", "RENAME TABLE t TO old, new TO t, old TO new"))
    assert_equal(a, sync.copy, ["t"])


@each(*MYSQLS)
def test_maintenance_and_other_databases_cost_no_comparison(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    scene.database(a.server, *TABLES, "TRUNCATE t")
    a.sql("FLUSH TABLES", "FLUSH PRIVILEGES", "FLUSH BINARY LOGS", "ANALYZE TABLE t")
    a.sql("BEGIN", write(1), "SAVEPOINT s", write(2), "ROLLBACK TO s", "COMMIT")
    for checksum in ("NONE", "CRC32"):
        a.sql(f"SET GLOBAL binlog_checksum = {checksum}", write(3), "FLUSH BINARY LOGS", write(1))
        expect(a, sync)
        expect(a, sync.restart())


@each(*MYSQLS)
def test_xa_counts_at_its_commit(scene, engine):
    def prepare(xid, key):
        session = scene.own(a.connect())
        session.sql(f"XA START {xid}", write(key), f"XA END {xid}", f"XA PREPARE {xid}")
        return session

    a = scene.database(scene.server(engine), *TABLES)
    early = prepare("'early'", 1)
    a.sql(write(3))
    sync = start(scene, a)
    for decision in ("COMMIT", "ROLLBACK"):
        session = prepare("'x', 'z', 7", 2)
        sync.round()
        session.sql(f"XA {decision} 'x', 'z', 7")
        expect(a, sync)
    a.sql("XA START 'y'", write(3), "XA END 'y'", "XA COMMIT 'y' ONE PHASE")
    expect(a, sync)
    early.sql("XA COMMIT 'early'")
    expect_cause(a, sync, "unexplained")


@each(*MYSQLS)
def test_a_session_logs_statements(scene, engine):
    a, sync = follow(scene, scene.server(engine, "secure-file-priv="))
    file = a.server.folder / "rows"
    a.sql(f"SELECT 4, 0, 'loaded' INTO OUTFILE '{file}'")
    for statement in (write(1), f"LOAD DATA INFILE '{file}' INTO TABLE t"):
        a.sql("SET binlog_format = STATEMENT", statement)
        expect_cause(a, sync, "unexplained")


@each(("mariadb", "log-bin-compress"), ("mysql", "binlog-transaction-compression"))
def test_compressed_events(scene, engine, setting):
    a, sync = follow(scene, scene.server(engine, setting))
    a.sql(LARGE_WRITE, "INSERT INTO t VALUES (4, 0, repeat('y', 999))")
    expect(a, sync)
    a.sql("DELETE FROM t WHERE id = 4", f"TRUNCATE /* {'long ' * 99} */ idle")
    expect(a, sync, ["idle"])


@each(*MYSQLS)
def test_minimal_images(scene, engine):
    pairs = "CREATE TABLE pairs (n int, b int DEFAULT 9, a int DEFAULT 9, PRIMARY KEY (a, b))"
    a, sync = follow(scene, engine, pairs, "INSERT INTO pairs VALUES (0, 1, 1), (0, 2, 2), (0, 3, 3)")
    minimal = "SET binlog_row_image = MINIMAL"
    a.sql(minimal, write(1), "UPDATE pairs SET b = 7 WHERE a = 1", "DELETE FROM pairs WHERE a = 2")
    expect(a, sync)
    for insert in ("INSERT INTO pairs (a) VALUES (4)", "INSERT INTO pairs VALUES ()"):
        a.sql(minimal, insert)
        sync.settle()


@each("mysql")
def test_partial_json_and_tagged_gtids(scene, engine):
    documents = "CREATE TABLE documents (body json, id int PRIMARY KEY)"
    a, sync = follow(scene, engine, documents, "INSERT INTO documents SELECT json_array(1, repeat('x', 99)), id FROM t")
    a.sql(
        "SET binlog_row_value_options = PARTIAL_JSON, gtid_next = 'AUTOMATIC:batch'",
        "UPDATE documents SET body = json_set(body, '$[0]', 2)",
    )
    sync.settle()
    a.sql(write(1))
    sync.restart().settle()
    assert not sync.compared


@only_in("all")
@each(*MYSQLS)
def test_rows_that_span_several_frames(scene, engine):
    a = scene.database(scene.server(engine, "max-allowed-packet=64M", "max-binlog-size=1G"), *TABLES)
    sync = start(scene, a)
    for megabytes, compared in ((17, []), (41, ["t"])):
        a.sql(f"INSERT INTO t VALUES (4, 0, repeat('x', {megabytes << 20}))", "DELETE FROM t WHERE id = 4", write(1))
        expect(a, sync, compared)


@each(*MYSQLS)
def test_a_crash_resumes_and_a_purged_log_compares(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    a.sql(write(1))
    a.server.crash()
    a.server.start()
    a.sql(write(2))
    expect(a, sync)
    sync.kill()
    a.sql(write(3))
    a.server.purge_log()
    expect_cause(a, sync.start(), "log_lost")


@each(*MYSQLS)
def test_a_damaged_file_is_skipped(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    sync.kill()
    name, size, *_ = a.sql(write(1), "FLUSH BINARY LOGS", "SHOW BINARY LOGS")[-2]
    os.truncate(a.server.data / name, size - 80)
    a.sql(write(2))
    expect_cause(a, sync.start(), "log_lost")


@each(*MYSQLS)
def test_a_restored_disk_gives_the_same_ids_to_other_commits(scene, engine):
    a = scene.database(scene.server(engine), *TABLES)
    a.server.save_disk()
    sync = start(scene, a)
    a.sql(write(1))
    expect(a, sync)
    a.server.restore_disk()
    a.sql(write(2), write(2))
    expect_cause(a, sync.restart(), "other_history")


@each(*((engine, outcome) for engine in MYSQLS for outcome in ("complete", "lossy")))
def test_failover(scene, engine, outcome):
    a = scene.database(scene.server(engine), *TABLES)
    replica = scene.standby(a.server)
    sync = start(scene, a)
    a.sql(write(3))
    replica.catch_up(a.server)
    assert "is a replica" in refusal(scene, a.on(replica).follower_url)
    if outcome == "lossy":
        replica.sql("STOP REPLICA")
    a.sql(write(1))
    expect(a, sync)
    a.sql(write(2))
    if outcome == "complete":
        replica.catch_up(a.server)
    replica.take_over(a.server)
    a = a.on(replica)
    a.sql(write(3), write(3))
    expect(a, sync, ["t", "idle"])


@each(*MYSQLS)
def test_a_promoted_replica_has_the_witness_but_other_rows(scene, engine):
    a, sync = follow(scene, scene.server(engine))
    replica = scene.standby(a.server)
    a.on(replica).sql("SET sql_log_bin = 0", "DELETE FROM idle")
    replica.take_over(a.server)
    expect_cause(a.on(replica), sync, "other_history")


@each(("mariadb", "log-slave-updates=OFF"), ("mysql", "log-replica-updates=OFF"))
def test_the_source_was_a_replica_for_a_while_and_logged_nothing(scene, engine, setting):
    def write_elsewhere(key):
        a.sql("START REPLICA")
        a.on(other).sql(write(key))
        a.server.catch_up(other)
        a.sql("STOP REPLICA")

    a = scene.database(scene.server(engine, setting), *TABLES)
    other = scene.standby(a.server)
    other.promote()
    a.server.replicate_from(other)
    a.sql("STOP REPLICA")
    sync = start(scene, a)
    write_elsewhere(1)
    expect(a, sync, ["t", "idle"])
    write_elsewhere(2)
    expect(a, sync.restart(), ["t", "idle"])
    a.sql(write(3))
    expect(a, sync)


@each(*MYSQLS)
def test_a_round_gives_way_to_a_lock(scene, engine):
    a, sync = follow(scene, engine)
    locker = scene.own(a.connect())
    locker.sql(write(1), "INSERT INTO idle VALUES (2)", "LOCK TABLES t WRITE")
    sync.run_to("begun")
    assert sync.advance() == "idle"
    a.sql("SET lock_wait_timeout = 1", "LOCK TABLES idle WRITE")
    locker.sql("UNLOCK TABLES")
    expect(a, sync)


@only_in("long")
@each(*MYSQLS)
def test_the_server_ends_the_snapshot_of_a_stalled_sync(scene, engine):
    a, sync = follow(scene, engine)
    sync.run_to("read")
    a.sql("SET lock_wait_timeout = 50", "ALTER TABLE t FORCE")
    expect(a, sync, ["t"])


@only_in("all")
@each(*MYSQLS)
def test_a_backlog_of_many_transactions(scene, engine):
    loop = """CREATE PROCEDURE fill(i int) WHILE i > 3 DO INSERT INTO t (id) VALUES (i); SET i = i - 1; END WHILE"""
    a, sync = follow(scene, engine, loop)
    a.sql("CALL fill(4500)")
    expect(a, sync)


@only_in("all")
@each(("mariadb", "RESET MASTER"), ("mysql", "RESET BINARY LOGS AND GTIDS"))
def test_the_log_is_reset_while_it_is_read(scene, engine, reset):
    a, sync = follow(scene, scene.server(engine))
    a.sql(write(1), reset, write(2))
    expect(a, sync, ["t", "idle"])


def refusal(scene, url):
    result = scene.run("sync", url, scene.database("sqlite"), "--log", "--create", code=2)
    assert "LOG_UNAVAILABLE" in result.stderr
    return result.stderr


@each(("mariadb", "binlog-format=MIXED"), ("mysql", "gtid-mode=OFF"))
def test_the_start_check_lists_statements_that_fix_everything(scene, engine, setting):
    a = scene.database(scene.server(engine, setting), *TABLES, "CREATE USER weak", "GRANT SELECT ON t TO weak")
    problems = [line for line in refusal(scene, a.url_as("weak")).splitlines() if line.lstrip().startswith("- ")]
    assert len(problems) == 4, problems
    for problem in problems:
        a.sql(*problem.split(": ", 1)[1].split(";")[:-1])
    sync = scene.step(a.url_as("weak"), scene.database("sqlite"), "--create").settle()
    a.sql(write(1))
    expect(a, sync, ["t", "idle"])
    a.sql("ALTER TABLE idle ENGINE = MyISAM")
    assert "ALTER TABLE `idle` ENGINE = InnoDB" in refusal(scene, a.follower_url)


@each(("skip-log-bin", "add log_bin"), ("binlog-do-db=other", "add binlog_do_db"))
def test_a_log_without_the_database_is_refused(scene, setting, fix):
    a = scene.database(scene.server("mariadb", setting), *TABLES)
    assert fix in refusal(scene, a.follower_url)


@each(*MYSQLS)
def test_passwords_and_tls(scene, engine):
    server = scene.server(engine)
    request = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert
        -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"""
    server.run(*request.split())
    server.crash()
    server.settings += [f"ssl-cert={server.folder}/cert", f"ssl-key={server.folder}/key"]
    server.start()
    a = scene.database(server, *TABLES)
    logins = [
        ("BY 'secret'", ""),
        ("BY 'secret' REQUIRE SSL", "?sslmode=require"),
        ("BY 'secret' REQUIRE SSL", f"?sslmode=verify-full&sslrootcert={server.folder}/cert"),
    ]
    if server.is_maria:
        a.sql("INSTALL SONAME 'auth_ed25519'")
        logins.append(("VIA ed25519 USING PASSWORD('secret')", ""))
    for number, (identified, parameters) in enumerate(logins):
        user = f"user{number}"
        a.sql(f"CREATE USER {user} IDENTIFIED {identified}", f"GRANT ALL ON *.* TO {user}")
        sync = scene.step(a.url_as(user, "secret") + parameters, scene.database("sqlite"), "--create")
        # MySQL then forgets the first login, and asks the stream for the password itself.
        sync.round(idle=lambda: a.sql("FLUSH PRIVILEGES"))
        a.sql(write(1))
        expect(a, sync, ["t", "idle"])
