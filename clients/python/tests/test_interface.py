"""Cursors, rows, threads, options, and the sizes at which one request is not enough."""

import concurrent.futures
import os
import pickle
import sqlite3
import subprocess

import pytest
from nodes import PROGRAM

import syncline

NUMBERS = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ?) SELECT i, 'é' || i FROM n"


def test_fetching_in_steps(db):
    cursor = db.execute("VALUES (1), (2), (3), (4), (5)")
    assert cursor.fetchone() == (1,)
    assert cursor.fetchmany() == [(2,)]
    assert cursor.fetchmany(2) == [(3,), (4,)]
    assert list(cursor) == [(5,)]
    assert cursor.fetchone() is None
    cursor.close()
    with pytest.raises(syncline.ProgrammingError):
        cursor.fetchall()
    db.close()
    with pytest.raises(syncline.ProgrammingError):
        db.execute("SELECT 1")


def test_row_and_text_factories(db):
    db.row_factory = syncline.Row
    db.text_factory = bytes
    row = db.execute("SELECT 1 AS id, 'a' AS Name").fetchone()
    assert dict(row) == {"id": 1, "Name": b"a"}
    assert row["NAME"] == row[-1]
    assert row == db.execute("SELECT 1 AS id, 'a' AS Name").fetchall()[0]
    with pytest.raises(IndexError):
        row["missing"]


def test_with_commits_or_rolls_back(db):
    db.executescript("CREATE TABLE t (id INTEGER PRIMARY KEY, other REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    with db:
        db.execute("INSERT INTO t VALUES (1, 1)")
    with pytest.raises(KeyError), db:
        db.execute("INSERT INTO t VALUES (2, 1)")
        raise KeyError
    with pytest.raises(syncline.IntegrityError), db:
        db.execute("INSERT INTO t VALUES (3, 99)")
    assert not db.in_transaction
    assert db.execute("SELECT id FROM t").fetchall() == [(1,)]


def test_errors_have_both_kinds_of_code(db):
    db.executescript("CREATE TABLE t (a UNIQUE); INSERT INTO t VALUES (1)")
    with pytest.raises(sqlite3.IntegrityError) as raised:
        db.execute("INSERT INTO t VALUES (1)")
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.code, error.sqlite_errorname) == ("SQLITE_CONSTRAINT", "SQLITE_CONSTRAINT_UNIQUE")
    with pytest.raises(syncline.OperationalError) as raised:
        db.execute("ATTACH 'other.db' AS other")
    assert raised.value.code == "BLOCKED"
    assert raised.value.hint in str(raised.value)


def test_an_error_after_many_rows_is_not_a_short_result(db):
    with pytest.raises(syncline.OperationalError, match="overflow"):
        db.execute(f"SELECT *, abs(-9223372036854775807 - (i = 5000)) FROM ({NUMBERS})", (6000,))
    assert db.execute("SELECT 1").fetchall() == [(1,)]


def test_results_and_batches_beyond_the_limits_of_one_request(own_node, connect):
    own_node.configure(request="64KiB", response="1MiB").start()
    db = connect(own_node.url)
    rows = [(i, f"é{i}") for i in range(1, 30_001)]
    assert db.execute(NUMBERS, (len(rows),)).fetchall() == rows
    assert db.execute("SELECT zeroblob(300000)").fetchall() == [(bytes(300_000),)]

    db.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, name)")
    assert db.executemany("INSERT INTO t VALUES (?, ?)", rows[:5000]).rowcount == 5000
    assert db.execute("SELECT count(*) FROM t").fetchone() == (5000,)
    db.rollback()
    assert db.execute("SELECT count(*) FROM t").fetchone() == (0,)
    with pytest.raises(syncline.DataError):
        db.execute("INSERT INTO t VALUES (1, ?)", (bytes(100_000),))


@pytest.mark.skipif(not os.environ.get("SYNCLINE_LONG"), reason="slow")
def test_executemany_beyond_the_default_limits(db):
    db.execute("CREATE TABLE t (id INTEGER PRIMARY KEY)")
    assert db.executemany("INSERT INTO t VALUES (?)", ((2**62 + i,) for i in range(200_000))).rowcount == 200_000
    db.commit()
    assert len(db.execute("SELECT * FROM t").fetchall()) == 200_000


def test_executemany_is_one_request(proxy, connect):
    db = connect(proxy.url)
    db.execute("CREATE TABLE t (a)")
    proxy.requests.clear()
    db.executemany("INSERT INTO t VALUES (?)", [(i,) for i in range(1000)])
    assert len(proxy.requests) == 1
    db.close()


def test_threads_share_a_connection_only_if_asked(db, connect):
    shared = connect(check_same_thread=False, isolation_level=None)
    shared.execute("CREATE TABLE t (a)")

    def insert(number):
        return shared.execute("INSERT INTO t VALUES (?) RETURNING a", (number,)).fetchone()[0]

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert list(pool.map(insert, range(100))) == list(range(100))
        with pytest.raises(syncline.ProgrammingError):
            pool.submit(db.execute, "SELECT 1").result()


def test_a_connection_that_is_collected_frees_the_writer(node, db):
    db.execute("CREATE TABLE t (a)")
    syncline.connect(node.url).execute("INSERT INTO t VALUES (1)")
    assert db.execute("UPDATE t SET a = 2").rowcount == 0


def test_a_busy_database_is_reported_after_the_timeout(db, connect):
    db.execute("CREATE TABLE t (a)")
    db.execute("BEGIN IMMEDIATE")
    db.execute("INSERT INTO t VALUES (1)")
    other = connect(timeout=0.05)
    with pytest.raises(syncline.OperationalError) as raised:
        other.execute("INSERT INTO t VALUES (2)")
    assert raised.value.code == "SQLITE_BUSY"
    assert not other.in_transaction


def test_a_timeout_of_zero_limits_only_the_wait_for_locks(db, proxy, connect):
    other = connect(proxy.url, timeout=0, response_timeout=30, failover_timeout=0)
    other.execute("CREATE TABLE t (a)")
    assert not any("Syncline-Timeout" in headers for headers, _ in proxy.requests)
    db.execute("INSERT INTO t VALUES (1)")
    # By default, this node would wait for longer than the response timeout.
    with pytest.raises(syncline.OperationalError, match=r"^database is locked$") as raised:
        other.execute("INSERT INTO t VALUES (2)")
    assert raised.value.hint


def test_only_listed_functions_are_replaced_by_those_of_the_node(db, connect):
    with pytest.raises(syncline.NotSupportedError, match="node_functions=regexp"):
        db.create_function("regexp", 2, min)
    accepting = connect(node_functions="regexp")
    accepting.create_function("REGEXP", 2, min, deterministic=True)
    assert accepting.execute("SELECT 'abc' REGEXP 'b+'").fetchone() == (1,)
    with pytest.raises(syncline.NotSupportedError):
        accepting.create_function("lower", 1, str.lower)


def test_levels_reach_the_node(proxy, connect):
    db = connect(f"{proxy.url}/main?read=linearizable&acknowledge=disk", acknowledge="memory")
    db.execute("CREATE TABLE t (a)")
    headers, _ = proxy.requests[-1]
    assert (headers["Syncline-Read"], headers["Syncline-Acknowledge"]) == ("linearizable", "memory")
    db.read = "soon"
    with pytest.raises(syncline.ProgrammingError):
        db.execute("SELECT 1")
    with pytest.raises(syncline.NotSupportedError):
        db.execute("SELECT syncline_read('writer')")


@pytest.mark.parametrize(
    "url",
    [
        "app.db",
        "ws://127.0.0.1:1",
        "http://127.0.0.1:port",
        "http://127.0.0.1:1,",
        "http://127.0.0.1:1/a,127.0.0.1:2/b",
        "http://user:secret@127.0.0.1:1",
        "http://127.0.0.1:1?reed=writer",
        "http://127.0.0.1:1?timeout=soon",
        "http://127.0.0.1:1?foreign_keys=maybe",
        "http://127.0.0.1:1?token=secret%0Aline",
        "https://127.0.0.1:1?ca=missing.pem",
    ],
)
def test_a_wrong_url_is_refused_without_showing_secrets(url):
    with pytest.raises(syncline.ProgrammingError) as raised:
        syncline.connect(url)
    assert "secret" not in str(raised.value)


def test_a_database_that_is_named_once_counts_for_every_node(own_node, node, connect):
    with pytest.raises(syncline.OperationalError) as raised:
        connect(f"{own_node.url}/missing,127.0.0.1:{node.port}").execute("SELECT 1")
    assert raised.value.code == "DATABASE_UNKNOWN"


def test_a_url_without_a_name_still_works_beside_tenants(own_node):
    own_node.configure(own_node.database("main")).start()
    create = [PROGRAM, "database", "create", f"http://127.0.0.1:{own_node.admin_port}", "acme", "--yes"]
    subprocess.run(create, check=True, capture_output=True)
    with pytest.raises(OSError, match="400"):
        own_node.post("/v1/execute", '{"stmt": {"sql": "SELECT 1"}}')
    db = syncline.connect(own_node.url)
    assert db.execute("SELECT 1").fetchall() == [(1,)]
    db.close()
