"""A forked process opens a session of its own, and leaves its parent's alone."""

import asyncio
import multiprocessing

import pytest
from nodes import PATIENCE

import syncline


def run_in_child(function):
    child = multiprocessing.get_context("fork").Process(target=function, daemon=True)
    child.start()
    child.join(PATIENCE)
    assert child.exitcode == 0


def test_a_child_reconnects_with_the_same_settings(db):
    db.executescript("PRAGMA recursive_triggers = ON; CREATE TABLE t (a); INSERT INTO t VALUES (1)")

    def child():
        assert db.execute("PRAGMA recursive_triggers").fetchone() == (1,)
        with db:
            db.execute("INSERT INTO t VALUES (2)")
        db.close()

    run_in_child(child)
    # last_insert_rowid() would fail if the child had used the parent's session.
    assert db.execute("SELECT count(*), last_insert_rowid() FROM t").fetchone() == (2, 1)


def test_a_child_cannot_continue_or_end_its_parents_transaction(db):
    db.executescript("CREATE TABLE t (a); BEGIN; INSERT INTO t VALUES (1)")

    def child():
        for call in (db.cursor, db.commit, db.rollback):
            with pytest.raises(syncline.ProgrammingError, match="fork"):
                call()
        db.close()

    run_in_child(child)
    db.commit()
    assert db.execute("SELECT a FROM t").fetchall() == [(1,)]


def test_an_asyncio_connection_works_in_a_child_and_in_another_event_loop(node, db):
    client = asyncio.run(syncline.aio.connect(node.url, isolation_level=None))
    asyncio.run(client.executescript("CREATE TABLE t (a); INSERT INTO t VALUES (1)"))
    run_in_child(lambda: asyncio.run(client.execute("INSERT INTO t VALUES (2)")))
    asyncio.run(client.execute("INSERT INTO t VALUES (last_insert_rowid())"))
    asyncio.run(client.close())
    assert db.execute("SELECT a FROM t").fetchall() == [(1,), (2,), (1,)]
