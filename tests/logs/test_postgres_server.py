"""Connecting to PostgreSQL, the check at the start, and that sync does the server no harm."""

import re
from urllib.parse import quote

from harness import only_in, wait_equal, wait_until
from test_postgres import SLOT, TABLE, compared, follow, require_pgoutput, update

SLOTS = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"


def fixes(message):
    return re.findall(r"(?:ALTER|GRANT|CREATE|SELECT) [^;]*;", message)


def refusal(scene, a, *flags):
    result = scene.run("sync", a, scene.database("sqlite"), "--log", "--create", *flags, code=None)
    assert result.returncode != 0
    assert "LOG_UNAVAILABLE" in result.stderr
    return result.stderr


def test_the_listed_statements_fix_everything(scene):
    server = scene.server("postgres", "wal_level=replica", "max_slot_wal_keep_size=-1", "max_replication_slots=0")
    a = scene.database(server, TABLE, "CREATE UNLOGGED TABLE keyless (n int); CREATE USER plain")
    a.sql("CREATE PUBLICATION p WITH (publish = 'insert', publish_via_partition_root)")
    require_pgoutput(a)
    flags = (*SLOT, "--publication", "p")
    a.sql(*fixes(refusal(scene, a.url_as("plain"), *flags)))
    server.stop()
    server.start()
    a.sql(*fixes(refusal(scene, a.url_as("plain"), *flags)))
    assert not a.sql(SLOTS)
    sync = scene.step(a.url_as("plain"), scene.database("sqlite"), "--create", *flags).settle()
    a.sql("INSERT INTO keyless VALUES (1); UPDATE keyless SET n = 2", update(1))
    assert compared(sync) == {"keyless"}


def test_row_filters_and_the_slots_of_others_are_refused(scene):
    a = scene.database("postgres", TABLE, "SELECT pg_create_logical_replication_slot('theirs', 'pgoutput')")
    assert "no record of creating it" in refusal(scene, a, "--slot", "theirs")
    assert "another database" in refusal(scene, scene.database("postgres", TABLE), "--slot", "theirs")
    assert "slot name" in refusal(scene, a, "--slot", "It's")
    assert "CREATE PUBLICATION" in refusal(scene, a, "--publication", "p")
    if a.server.version >= 15:
        a.sql("CREATE PUBLICATION p FOR TABLE t WHERE (id > 3)")
        assert "filters the rows" in refusal(scene, a, "--publication", "p")
    else:
        assert "needs version 15" in refusal(scene, a, "--publication", "p")
    assert a.sql(SLOTS) == [("theirs",)]


def test_a_new_table_waits_for_its_publication_and_keeps_the_slot(scene):
    a = scene.database("postgres", TABLE, "CREATE PUBLICATION p FOR TABLE t")
    require_pgoutput(a)
    b = scene.database("sqlite")
    sync = scene.follow(a.follower_url, b, "--create", "--publication", "p")
    wait_equal(a, b)
    slots = a.sql(SLOTS)
    a.sql("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
    sync.wait_for("the publication lacks public.later")
    a.sql("ALTER PUBLICATION p ADD TABLE later")
    wait_equal(a, b)
    assert a.sql(SLOTS) == slots


def test_tls_passwords_and_unix_sockets(scene):
    server = scene.server("postgres")
    a = scene.database(server, TABLE)
    rules = ["local all all trust"]
    for user, method in {"scram": "scram-sha-256", "hashed": "md5", "clear": "password"}.items():
        a.sql(
            f"SET password_encryption = '{'md5' if method == 'md5' else 'scram-sha-256'}'",
            f"CREATE USER {user} REPLICATION PASSWORD 'pä ss' IN ROLE follower",
        )
        rules.append(f"hostssl all {user} 127.0.0.1/32 {method}")
    (server.data / "pg_hba.conf").write_text("\n".join(rules))
    certificate = """openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=server
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false
        -keyout data/server.key -out data/server.crt"""
    server.run(*certificate.split())
    server.settings.append("ssl=on")
    server.stop()
    server.start()
    verified = f"?sslmode=verify-full&sslrootcert={server.data}/server.crt"
    for url in (
        a.url_as("scram", "pä ss") + verified + "&channel_binding=require",
        a.url_as("scram", "pä ss") + "?sslmode=prefer&channel_binding=disable",
        a.url_as("hashed", "pä ss").replace("@", f"@127.0.0.1:{scene.port()},") + verified,
        a.url_as("clear", "pä ss") + verified,
        a.follower_url.replace("127.0.0.1", quote(str(server.folder), safe="")),
    ):
        sync = scene.step(url, scene.database("sqlite"), "--create").settle()
        a.sql(update(1))
        assert not compared(sync), url
        sync.kill()


def test_a_stuck_sync_is_no_synchronous_standby_and_lets_the_server_stop(scene):
    a = scene.database(scene.server("postgres"), TABLE)
    follow(scene, a).settle()
    a.sql(update(1), "ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (other, *)'", "SELECT pg_reload_conf()")
    wait_until("the setting is loaded", lambda: a.value("SHOW synchronous_standby_names"))
    assert "synchronous_standby_names" in refusal(scene, a)
    wait_until("sync has confirmed", lambda: a.value("SELECT write_lsn FROM pg_stat_replication"))
    wait_until("sync is not chosen", lambda: a.value("SELECT sync_state FROM pg_stat_replication") == "async")
    a.server.stop()


def test_a_stopped_process_loses_its_locks_and_its_slot(scene):
    a = scene.database("postgres", TABLE)
    a.sql(f"ALTER DATABASE {a.name} SET wal_sender_timeout = '2s'")
    sync = follow(scene, a)
    sync.run_to("read")
    with sync.stalled():
        a.sql("SET lock_timeout = '50s'; ALTER TABLE t ALTER n TYPE bigint USING 7")
        wait_until("the slot is gone", lambda: not a.sql(SLOTS))
    sync.settle()


def test_stuck_rounds_give_up_a_slot_that_has_no_limit(scene):
    settings = ("max_slot_wal_keep_size=-1", "max_wal_size=32MB", "min_wal_size=32MB", "wal_sender_timeout=2s")
    a = scene.database(scene.server("postgres", *settings), TABLE)
    sync = follow(scene, a)
    wait_until("sync has confirmed", lambda: a.value("SELECT write_lsn FROM pg_stat_replication"))
    wait_until("the slot is gone", lambda: not a.sql(update(1), "SELECT pg_switch_wal(), pg_sleep(0.3)", SLOTS))
    assert compared(sync) == {"t"}


@only_in("all")
def test_keepalives_outlast_a_slow_round(scene):
    a = scene.database("postgres", TABLE)
    a.sql(f"ALTER DATABASE {a.name} SET wal_sender_timeout = '5s'")
    sync = follow(scene, a)
    a.sql(update(1), "SELECT pg_sleep(7)")
    assert not compared(sync)


@only_in("all")
def test_a_start_behind_an_open_transaction_names_it_and_can_be_stopped(scene):
    a = scene.database("postgres", TABLE)
    writer = scene.own(a.connect())
    writer.sql("BEGIN", update(1))
    sync = scene.follow(a.follower_url, scene.database("sqlite"), "--create", *SLOT)
    sync.wait_for(f"the oldest is process {writer.connection.get_backend_pid()}")
    sync.stop()
    wait_until("the unfinished slot is gone", lambda: not a.sql(SLOTS))
