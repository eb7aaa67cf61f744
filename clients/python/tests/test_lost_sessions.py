"""A session expires or its node restarts. Its settings must survive, and its transaction must not become autocommit."""

import re

import pytest
from nodes import Node, wait_until

import syncline

SCHEMA = """
    DROP TABLE IF EXISTS child;
    DROP TABLE IF EXISTS parent;
    CREATE TABLE parent (id INTEGER PRIMARY KEY);
    CREATE TABLE child (parent REFERENCES parent ON DELETE CASCADE);
    INSERT INTO parent VALUES (1);
    INSERT INTO child VALUES (1);
"""


@pytest.fixture(scope="module")
def impatient_node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("impatient")) as node:
        yield node.configure(idle_stream="300ms").start()


@pytest.fixture
def db(impatient_node, connect):
    db = connect(impatient_node.url, isolation_level=None)
    db.executescript(SCHEMA)
    return db


@pytest.fixture(params=["expiry", "restart"])
def lose_session(request, impatient_node):
    def has_no_sessions():
        return re.search(r"^syncline_streams\S* 0$", impatient_node.admin("/metrics"), re.MULTILINE)

    if request.param == "restart":
        return impatient_node.restart
    return lambda: wait_until(has_no_sessions, "the session expires")


def value(db, sql):
    return db.execute(sql).fetchone()[0]


def test_settings_are_restored(db, lose_session):
    db.execute('/* a migration */ pragma main."Foreign_Keys"(off)')
    db.executescript("SELECT 1; PRAGMA recursive_triggers = ON; PRAGMA case_sensitive_like = ON")
    lose_session()
    db.execute("DROP TABLE parent")
    assert value(db, "SELECT count(*) FROM child") == 1
    assert value(db, "PRAGMA recursive_triggers") == 1
    assert value(db, "SELECT 'a' LIKE 'A'") == 0


@pytest.mark.parametrize("name", ["busy_timeout", "legacy_alter_table", "query_only"])
def test_further_settings_are_restored(db, impatient_node, name):
    db.execute(f"PRAGMA {name} = 1")
    impatient_node.restart()
    assert value(db, f"PRAGMA {name}") == 1


def test_foreign_keys_are_restored_as_explicit_only_if_they_were(db, impatient_node):
    db.execute("PRAGMA foreign_keys")
    db.executescript("BEGIN; PRAGMA foreign_keys = OFF; SELECT 'PRAGMA foreign_keys = ON'; COMMIT")
    impatient_node.restart()
    db.execute("DROP TABLE parent")
    assert value(db, "SELECT count(*) FROM child") == 1
    db.executescript("CREATE TABLE parent (id INTEGER PRIMARY KEY); INSERT INTO parent VALUES (1)")

    db.execute("PRAGMA foreign_keys = ON")
    impatient_node.restart()
    db.execute("DROP TABLE parent")
    assert value(db, "SELECT count(*) FROM child") == 0


def test_a_lost_transaction_refuses_everything_until_it_is_ended(db, lose_session):
    db.executescript("BEGIN; INSERT INTO parent VALUES (2); SAVEPOINT s")
    lose_session()
    for sql in ["INSERT INTO parent VALUES (3)", "SELECT 1", "ROLLBACK TO s", "RELEASE s", "CREATE TABLE t (a)"]:
        with pytest.raises(syncline.OperationalError) as raised:
            db.execute(sql)
        assert raised.value.code == "TRANSACTION_ROLLED_BACK"
        assert db.in_transaction
    with pytest.raises(syncline.OperationalError):
        db.executemany("INSERT INTO parent VALUES (?)", [(4,)])
    db.rollback()
    assert value(db, "SELECT count(*) FROM parent") == 1


def test_the_commit_of_a_lost_transaction_fails(db, lose_session):
    db.executescript("BEGIN; INSERT INTO parent VALUES (2)")
    lose_session()
    with pytest.raises(syncline.OperationalError) as raised:
        db.commit()
    assert raised.value.code == "TRANSACTION_ROLLED_BACK"
    assert value(db, "SELECT count(*) FROM parent") == 1


def test_a_pragma_without_effect_is_not_restored(db, impatient_node):
    db.executescript("BEGIN; PRAGMA foreign_keys = OFF; PRAGMA defer_foreign_keys = ON; COMMIT")
    impatient_node.restart()
    assert value(db, "PRAGMA foreign_keys") == 1
    assert value(db, "PRAGMA defer_foreign_keys") == 0


def test_state_that_cannot_be_restored_is_an_error(db, impatient_node):
    db.execute("INSERT INTO parent VALUES (2)")
    impatient_node.restart()
    with pytest.raises(syncline.OperationalError, match="last_insert_rowid"):
        db.execute("INSERT INTO child VALUES (last_insert_rowid())")

    db.execute("SELECT syncline_lock('jobs=1')")
    impatient_node.restart()
    for _ in range(2):
        with pytest.raises(syncline.OperationalError, match="syncline_lock"):
            db.execute("DELETE FROM parent")
    db.execute("SELECT syncline_lock('')")
    assert value(db, "SELECT count(*) FROM parent") == 2


def test_a_transaction_that_the_node_ends_does_not_become_autocommit(own_node, connect):
    own_node.configure(contended_idle_transaction="50ms").start()
    db = connect(own_node.url)
    db.executescript("CREATE TABLE t (a); BEGIN IMMEDIATE; INSERT INTO t VALUES (1)")
    connect(own_node.url, isolation_level=None).execute("INSERT INTO t VALUES (2)")
    for sql in ["SELECT 1", "INSERT INTO t VALUES (3)", "INSERT INTO t VALUES (4)"]:
        with pytest.raises(syncline.OperationalError):
            db.execute(sql)
        assert db.in_transaction
    with pytest.raises(syncline.OperationalError):
        db.commit()
    assert db.execute("SELECT * FROM t").fetchall() == [(2,)]


def test_an_address_that_never_answered_fails_at_once(own_node, connect):
    with pytest.raises(syncline.OperationalError) as raised:
        connect(own_node.url, failover_timeout=1e9).execute("SELECT 1")
    assert raised.value.code == "UNREACHABLE"
