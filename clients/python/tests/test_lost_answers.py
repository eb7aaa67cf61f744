"""A proxy loses requests and answers. A write must happen once, or the error must say that its outcome is unknown."""

import pytest
from nodes import PATIENCE
from proxy import Fault

import syncline
from syncline import silence
from syncline.options import Address

LOSSES = [Fault.DROP_REQUEST, Fault.DROP_ANSWER, Fault.CUT_ANSWER, Fault.BAD_GATEWAY]


@pytest.fixture(autouse=True)
def table(db):
    db.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, a UNIQUE)")


def count(db):
    return db.execute("SELECT count(*) FROM t").fetchone()[0]


@pytest.mark.parametrize("fault", LOSSES)
def test_a_write_happens_once(proxy, connect, db, fault):
    client = connect(proxy.url, isolation_level=None)
    proxy.break_next("INSERT", fault, times=2)
    cursor = client.execute("INSERT INTO t DEFAULT VALUES RETURNING id")
    assert (cursor.fetchall(), cursor.rowcount, cursor.lastrowid) == ([(1,)], 1, 1)
    proxy.break_next("INSERT", fault)
    assert client.executemany("INSERT INTO t (a) VALUES (?)", [(None,), (None,)]).rowcount == 2
    assert count(db) == 3
    assert not proxy.faults


@pytest.mark.parametrize("fault", LOSSES)
def test_a_query_is_repeated(proxy, connect, fault):
    proxy.break_next("SELECT", fault)
    assert count(connect(proxy.url)) == 0
    assert not proxy.faults


@pytest.mark.parametrize("fault", LOSSES)
@pytest.mark.parametrize(
    ("begin", "end"), [("BEGIN", "COMMIT"), ("BEGIN CONCURRENT", "COMMIT"), ("SAVEPOINT s", "RELEASE s")]
)
def test_a_commit_is_resolved(proxy, connect, db, fault, begin, end):
    client = connect(proxy.url)
    client.execute(begin)
    client.execute("INSERT INTO t DEFAULT VALUES")
    proxy.break_next(end, fault)
    client.execute(end)
    assert not proxy.faults
    assert not client.in_transaction
    assert client.receipt is not None
    assert count(db) == 1


def test_a_commit_that_may_still_arrive_is_unknown(own_node, proxy, connect):
    proxy.node_port = own_node.configure().start().port
    client = connect(proxy.url)
    client.execute("CREATE TABLE t (a)")
    client.execute("BEGIN CONCURRENT")
    client.execute("INSERT INTO t DEFAULT VALUES")
    proxy.break_next("COMMIT", Fault.DROP_REQUEST, times=2)
    with pytest.raises(syncline.OperationalError, match="unknown") as raised:
        client.commit()
    assert raised.value.code == "OUTCOME_UNKNOWN"
    assert not client.in_transaction


def test_a_write_without_any_answer_is_unknown(proxy, connect):
    proxy.break_next("INSERT", Fault.DROP_ANSWER, times=100)
    with pytest.raises(syncline.OperationalError) as raised:
        connect(proxy.url, isolation_level=None, failover_timeout=0).execute("INSERT INTO t DEFAULT VALUES")
    assert raised.value.code == "OUTCOME_UNKNOWN"


def test_a_script_is_never_repeated(proxy, connect, db):
    proxy.break_next("INSERT", Fault.DROP_ANSWER)
    with pytest.raises(syncline.OperationalError) as raised:
        connect(proxy.url).executescript("INSERT INTO t DEFAULT VALUES; INSERT INTO t DEFAULT VALUES")
    assert raised.value.code == "OUTCOME_UNKNOWN"
    assert count(db) == 2


def test_a_stored_answer_without_its_rows_or_its_error_is_not_a_success(proxy, connect, db):
    client = connect(proxy.url, isolation_level=None)
    proxy.break_next("INSERT", Fault.DROP_ANSWER, times=1)
    with pytest.raises(syncline.DataError, match="has happened"):
        client.execute("INSERT INTO t DEFAULT VALUES RETURNING zeroblob(100000)")
    proxy.break_next("INSERT", Fault.DROP_ANSWER, times=1)
    with pytest.raises(syncline.DatabaseError):
        client.executemany("INSERT INTO t (a) VALUES (?)", [(1,), (1,), (2,)])
    assert count(db) == 2


def test_a_lost_statement_ends_its_transaction(own_node, proxy, connect):
    proxy.node_port = own_node.configure().start().port
    client = connect(proxy.url)
    client.execute("CREATE TABLE t (a)")
    client.execute("INSERT INTO t VALUES (1)")
    proxy.break_next("INSERT", Fault.DROP_ANSWER)
    for _ in range(2):
        with pytest.raises(syncline.OperationalError) as raised:
            client.execute("INSERT INTO t VALUES (2)")
        assert raised.value.code == "TRANSACTION_ROLLED_BACK"
    client.rollback()
    assert count(client) == 0


def test_a_silent_node_is_left_for_the_next(proxy, node, connect):
    proxy.break_next("SELECT", Fault.STAY_SILENT, times=100)
    assert count(connect(f"{proxy.url},{node.url}", response_timeout=0.2)) == 0


@pytest.mark.parametrize("isolation_level", [None, "IMMEDIATE"])
def test_only_one_connection_waits_for_a_frozen_node(proxy, node, connect, isolation_level):
    url = f"{proxy.url},{node.url}"
    proxy.break_next("COMMIT" if isolation_level else "INSERT", Fault.FREEZE)
    with connect(url, isolation_level=isolation_level, connect_timeout=0.5) as client:
        client.execute("INSERT INTO t DEFAULT VALUES")
    assert proxy.probes > 0

    proxy.is_frozen = False
    proxy.requests.clear()
    assert count(connect(url)) == 1
    assert not proxy.requests


def test_a_slow_node_is_not_taken_for_frozen(proxy, node, connect, db, monkeypatch):
    monkeypatch.setattr("syncline.channel._PROBE_AFTER_SECONDS", 0.05)
    proxy.break_next("INSERT", Fault.ANSWER_LATE)
    connect(f"{proxy.url},{node.url}", connect_timeout=PATIENCE).executescript("INSERT INTO t DEFAULT VALUES")
    assert count(db) == 1


def test_a_silent_node_is_tried_last_and_then_forgotten(proxy, node, own_node, connect, monkeypatch):
    address = Address(False, "127.0.0.1", proxy.port, "")
    silence.remember(address)
    assert count(connect(f"{proxy.url},{own_node.url}")) == 0

    proxy.requests.clear()
    monkeypatch.setattr(silence, "_REMEMBER_SECONDS", 0)
    silence.remember(address)
    count(connect(f"{proxy.url},{node.url}"))
    assert proxy.requests


def test_a_new_session_asks_for_the_last_write(proxy, connect):
    client = connect(proxy.url, isolation_level=None)
    client.execute("INSERT INTO t DEFAULT VALUES")
    proxy.break_next("SELECT", Fault.DROP_REQUEST)
    count(client)
    headers, _ = proxy.requests[-1]
    assert headers["Syncline-Read"] == f"after={client.receipt}"
