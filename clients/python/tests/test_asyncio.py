"""The asyncio driver: its interface, its I/O, tasks that share a connection, and cancellation."""

import asyncio
import contextlib

import pytest
import sqlalchemy as sa
from nodes import PATIENCE
from proxy import Fault
from sqlalchemy.ext.asyncio import create_async_engine

import syncline


@pytest.fixture(autouse=True)
def table(db):
    db.execute("CREATE TABLE t (a)")


@contextlib.asynccontextmanager
async def connected(url, **options):
    client = await syncline.aio.connect(url, **options)
    try:
        yield client
    finally:
        await client.close()


async def values(client):
    return [a async for (a,) in await client.execute("SELECT a FROM t ORDER BY a")]


async def values_once_unlocked(node):
    """Fails if a transaction was left open, because the node keeps that for longer than a write waits."""
    async with connected(node.url) as client:
        await client.execute("UPDATE t SET a = a")
        return await values(client)


async def hold(proxy, text, call):
    """Starts the call, and returns its task when the node has answered the request that contains `text`."""
    proxy.break_next(text, Fault.HOLD_ANSWER)
    task = asyncio.create_task(call)
    assert await asyncio.to_thread(proxy.is_holding.wait, PATIENCE)
    return task


async def cancel(task):
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_statements_rows_and_transactions(node):
    async with connected(node.url.replace("127.0.0.1", "localhost")) as client:
        await client.executescript("INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)")
        async with client:
            assert (await client.executemany("INSERT INTO t VALUES (?)", [(3,), (4,)])).rowcount == 2
        with pytest.raises(syncline.ProgrammingError, match="await commit"):
            async with client:
                assert (await client.execute("INSERT INTO t VALUES (:a)", {"a": 5})).lastrowid == 5
                client.isolation_level = None
        client.row_factory = syncline.Row
        cursor = await client.execute("SELECT a FROM t")
        assert (await cursor.fetchone())["a"] == 1
        assert [row["a"] for row in await cursor.fetchmany(2)] == [2, 3]
        assert [row["a"] for row in await cursor.fetchall()] == [4]
        assert await cursor.fetchone() is None
    with pytest.raises(syncline.ProgrammingError, match="closed"):
        await values(client)


@pytest.mark.parametrize("fault", [Fault.DROP_REQUEST, Fault.CUT_ANSWER, Fault.FREEZE])
async def test_a_lost_commit_happens_once(proxy, node, fault, monkeypatch):
    monkeypatch.setattr("syncline.channel._PROBE_AFTER_SECONDS", 0.2)
    async with connected(f"{proxy.url},{node.url}", connect_timeout=1) as client:
        await client.execute("INSERT INTO t VALUES (1)")
        proxy.break_next("COMMIT", fault)
        await client.commit()
        assert not proxy.faults
        assert await values(client) == [1]


async def test_tasks_take_turns_on_one_connection(node):
    async with connected(node.url, isolation_level=None) as client:
        inserts = [client.execute("INSERT INTO t VALUES (?) RETURNING a", (a,)) for a in range(20)]
        assert [await cursor.fetchone() for cursor in await asyncio.gather(*inserts)] == [(a,) for a in range(20)]


async def test_two_tasks_cannot_mix_their_transaction_blocks(node):
    async def insert(a):
        async with client:
            await client.execute("INSERT INTO t VALUES (?)", (a,))

    async with connected(node.url) as client:
        _, refusal = await asyncio.gather(insert(1), insert(2), return_exceptions=True)
        assert isinstance(refusal, syncline.ProgrammingError)
        await insert(3)
        assert await values(client) == [1, 3]


@pytest.mark.parametrize("sql", ["SELECT 99", "BEGIN IMMEDIATE", "INSERT INTO t VALUES (1)"])
async def test_a_cancelled_first_statement_leaves_nothing_behind(proxy, node, sql):
    async with connected(proxy.url) as client:
        await cancel(await hold(proxy, sql, client.execute(sql)))
        proxy.may_answer.set()
        assert await values_once_unlocked(node) == []
        assert await values(client) == []
        assert not client.in_transaction


@pytest.mark.parametrize("sql", ["INSERT INTO t VALUES (2)", "INSERT OR ROLLBACK INTO t (rowid) VALUES (1)"])
async def test_the_rest_of_a_cancelled_transaction_cannot_commit(proxy, node, sql):
    async with connected(proxy.url) as client:
        await client.execute("INSERT INTO t VALUES (1)")
        await cancel(await hold(proxy, sql, client.execute(sql)))
        proxy.may_answer.set()
        assert await values_once_unlocked(node) == []
        for call in (client.execute("INSERT INTO t VALUES (3)"), client.commit()):
            with pytest.raises(syncline.OperationalError) as raised:
                await call
            assert raised.value.code == "TRANSACTION_ROLLED_BACK"
        assert await values(client) == []


async def test_rollback_and_close_do_not_wait_for_a_cancelled_statement(proxy, node):
    async def transaction():
        async with connected(proxy.url, response_timeout=2 * PATIENCE) as client, client:
            await client.execute("INSERT INTO t VALUES (1)")
            await values(client)

    await cancel(await hold(proxy, "SELECT", transaction()))
    proxy.may_answer.set()
    assert await values_once_unlocked(node) == []


async def test_a_cancelled_commit_finishes_before_the_next_statement(proxy):
    async with connected(proxy.url) as client:
        await client.execute("INSERT INTO t VALUES (1)")
        await cancel(await hold(proxy, "COMMIT", client.commit()))
        proxy.may_answer.set()
        assert await values(client) == [1]
        assert client.receipt is not None


async def test_a_cancelled_call_sends_no_further_request(proxy, monkeypatch):
    monkeypatch.setattr("syncline.executor._MAX_BATCH_ROWS", 1)
    async with connected(proxy.url, isolation_level=None) as client:
        await cancel(await hold(proxy, "INSERT", client.executemany("INSERT INTO t VALUES (?)", [(1,), (2,)])))
        proxy.may_answer.set()
        assert await values(client) == [1]


async def test_cancelling_a_call_before_its_turn_does_not_affect_the_transaction(proxy):
    async with connected(proxy.url) as client:
        first = await hold(proxy, "INSERT", client.execute("INSERT INTO t VALUES (1)"))
        second = asyncio.create_task(client.execute("INSERT INTO t VALUES (2)"))
        await asyncio.sleep(0)
        await cancel(second)
        proxy.may_answer.set()
        await first
        await client.commit()
        assert await values(client) == [1]


@pytest.mark.parametrize("first", ["SELECT 1", "INSERT INTO t VALUES (1)"], ids=["read", "transaction"])
async def test_a_cancelled_query_stops_at_the_node(node, first):
    endless = "WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"
    async with connected(node.url) as client:
        await client.execute("SELECT syncline_time_limit('10m')")
        await client.execute(first)
        task = asyncio.create_task(client.execute(endless))
        await asyncio.sleep(0.3)
        await cancel(task)
        await client.rollback()
        assert await asyncio.wait_for(values(client), PATIENCE) == []
    assert await values_once_unlocked(node) == []


async def test_a_connection_that_is_collected_frees_the_writer(node):
    await (await syncline.aio.connect(node.url)).execute("INSERT INTO t VALUES (1)")
    assert await values_once_unlocked(node) == []


@pytest.mark.parametrize(("text", "expected"), [("INSERT", []), ("UPDATE", []), ("COMMIT", [2])])
async def test_cancellation_in_sqlalchemy_frees_the_writer_and_the_pool(proxy, node, text, expected):
    engine = create_async_engine(f"syncline+{proxy.url}", pool_size=1, max_overflow=0)

    async def transaction():
        async with engine.begin() as connection:
            await connection.exec_driver_sql("INSERT INTO t VALUES (1)")
            await connection.exec_driver_sql("UPDATE t SET a = 2")

    await cancel(await hold(proxy, text, transaction()))
    proxy.may_answer.set()
    assert await values_once_unlocked(node) == expected
    async with engine.connect() as connection:
        assert list(await connection.scalars(sa.text("SELECT a FROM t"))) == expected
    await engine.dispose()


@pytest.mark.parametrize("rolls_back", [False, True])
async def test_repeating_a_cancelled_commit_reports_its_unknown_outcome(proxy, monkeypatch, rolls_back):
    def hold_and_drop(_):
        proxy.is_holding.set()
        proxy.may_answer.wait()
        return Fault.DROP_ANSWER

    async with connected(proxy.url) as client:
        await client.execute("INSERT INTO t VALUES (1)")
        with monkeypatch.context() as patch:
            patch.setattr(proxy, "take_fault", hold_and_drop)
            await cancel(await hold(proxy, "COMMIT", client.commit()))
        proxy.may_answer.set()
        for _ in range(2):
            with pytest.raises(syncline.OperationalError) as raised:
                await client.commit()
            assert raised.value.code == "OUTCOME_UNKNOWN"
            assert await values(client) == [1]
        await (client.rollback() if rolls_back else client.execute("INSERT INTO t VALUES (2)"))
        await client.commit()
        await client.commit()


def test_an_idle_connection_can_move_to_another_event_loop(node):
    async def read_twice():
        return await asyncio.gather(values(client), values(client))

    client = asyncio.run(syncline.aio.connect(node.url))
    for _ in range(2):
        assert asyncio.run(read_twice()) == [[], []]
    asyncio.run(client.close())


def test_a_commit_that_its_event_loop_interrupts_has_an_unknown_outcome(proxy):
    async def leave_during_commit():
        await client.execute("INSERT INTO t VALUES (1)")
        await hold(proxy, "COMMIT", client.commit())

    client = asyncio.run(syncline.aio.connect(proxy.url))
    asyncio.run(leave_during_commit())
    proxy.may_answer.set()
    with pytest.raises(syncline.OperationalError) as raised:
        asyncio.run(client.commit())
    assert raised.value.code == "OUTCOME_UNKNOWN"
    assert asyncio.run(values(client)) == [1]
    asyncio.run(client.close())
