"""Tasks or threads share a connection. Whoever has lost a write gets an error, and nobody else does."""

import asyncio
import concurrent.futures
import contextlib
import functools
import gc
import inspect
import json
import os
import queue
import random
import threading
from unittest import mock

import anyio.to_thread
import pytest
import sqlalchemy as sa
from proxy import Fault
from sqlalchemy.ext.asyncio import create_async_engine
from test_asyncio import cancel, hold

import syncline
from syncline.callers import Caller

INSERT = "INSERT INTO t VALUES (?)"
FAIL_AND_ROLL_BACK = "INSERT OR ROLLBACK INTO t VALUES (NULL)"
SEEDS = range(40 if os.environ.get("SYNCLINE_LONG") else 2)
if "SYNCLINE_SEED" in os.environ:
    SEEDS = [int(os.environ["SYNCLINE_SEED"])]


@pytest.fixture(autouse=True)
def table(db):
    db.execute("CREATE TABLE t (a NOT NULL)")


def stored(db):
    return {a for (a,) in db.execute("SELECT a FROM t")}


def end_session(node, client):
    """Ends the client's session behind its back, as an expiry or a restart does."""
    if client._session._baton is not None:
        body = json.dumps({"baton": client._session._baton, "requests": [{"type": "close"}]})
        node.post("/v3/pipeline", body)


@contextlib.contextmanager
def fails_with(code):
    with pytest.raises(syncline.Error) as raised:
        yield
    assert raised.value.code == code


rolled_back = functools.partial(fails_with, "TRANSACTION_ROLLED_BACK")


async def resolved(value):
    return await value if inspect.isawaitable(value) else value


def in_executor(*call):
    return asyncio.get_running_loop().run_in_executor(None, *call)


def later(client, name, arguments):
    """A function of the application's, which looks the method up where it runs."""
    return lambda: getattr(client, name)(*arguments)


async def in_own_coroutine(client, name, arguments):
    return await getattr(client, name)(*arguments)


# The ways in which one caller runs a method.
ASYNCIO_STYLES = {
    "task": lambda c, name, args: getattr(c, name)(*args),
    "wait_for": lambda c, name, args: asyncio.wait_for(getattr(c, name)(*args), 600),
    "shield": lambda c, name, args: asyncio.shield(getattr(c, name)(*args)),
    "shield a function": lambda c, name, args: asyncio.shield(in_own_coroutine(c, name, args)),
}
BLOCKING_STYLES = {
    "thread": lambda c, name, args: getattr(c, name)(*args),
    "to_thread": lambda c, name, args: asyncio.to_thread(getattr(c, name), *args),
    "run_in_executor": lambda c, name, args: in_executor(getattr(c, name), *args),
    "to_thread a function": lambda c, name, args: asyncio.to_thread(later(c, name, args)),
    "anyio a function": lambda c, name, args: anyio.to_thread.run_sync(later(c, name, args)),
}
STYLES = ASYNCIO_STYLES | BLOCKING_STYLES


class Sharer:
    """A task, or a thread, that calls the connection's methods when it is told to."""

    def __init__(self, client, style):
        self.client = client
        self.style = style
        self.unconfirmed = set()
        if style == "thread":
            self._orders = queue.SimpleQueue()
            self._runner = threading.Thread(target=self._run_thread)
            self._runner.start()
        else:
            self._orders = asyncio.Queue()
            self._runner = asyncio.create_task(self._run_task())

    async def __call__(self, name, *arguments):
        return await self.run(lambda: STYLES[self.style](self.client, name, arguments))

    async def run(self, function):
        outcome = concurrent.futures.Future()
        self._orders.put_nowait((function, outcome))
        return await asyncio.wrap_future(outcome)

    async def write(self, value):
        await self("execute", INSERT, (value,))

    async def end(self):
        self._orders.put_nowait(None)
        await (asyncio.to_thread(self._runner.join) if self.style == "thread" else self._runner)

    def _run_thread(self):
        for function, outcome in iter(self._orders.get, None):
            try:
                outcome.set_result(function())
            except Exception as error:
                outcome.set_exception(error)

    async def _run_task(self):
        while order := await self._orders.get():
            function, outcome = order
            try:
                outcome.set_result(await resolved(function()))
            except Exception as error:
                outcome.set_exception(error)


@contextlib.asynccontextmanager
async def sharing(url, *styles):
    """Yields a connection, and a sharer of it for each style."""
    is_async = styles[0] in ASYNCIO_STYLES
    client = await syncline.aio.connect(url) if is_async else syncline.connect(url, check_same_thread=False)
    sharers = [Sharer(client, style) for style in styles]
    try:
        for sharer in sharers:
            if sharer.style.endswith("a function"):
                # Among several sharers, the driver can only trace a function to one that it has seen.
                await sharer.run(lambda: client.in_transaction)
        yield client, *sharers
    finally:
        for sharer in sharers:
            await sharer.end()
        await resolved(client.close())


def leave_block(client, error=None):
    async def leave_async():
        async with client:
            if error:
                raise error

    if isinstance(client, syncline.aio.Connection):
        return leave_async()
    with client:
        if error:
            raise error


async def lose_by_block(node, other):
    with pytest.raises(KeyError):
        await other.run(lambda: leave_block(other.client, KeyError()))


async def lose_by_statement(node, other):
    with pytest.raises(syncline.IntegrityError):
        await other("execute", FAIL_AND_ROLL_BACK)


async def lose_by_executemany(node, other):
    with pytest.raises(syncline.IntegrityError):
        await other("executemany", FAIL_AND_ROLL_BACK, [()])


async def lose_session_in_query(node, other):
    end_session(node, other.client)
    with rolled_back():
        await other("execute", "SELECT 1")
    await other("rollback")


async def lose_session_in_commit(node, other):
    end_session(node, other.client)
    with rolled_back():
        await other("commit")


LOSSES = {
    "rollback": lambda node, other: other("rollback"),
    "ROLLBACK": lambda node, other: other("execute", "ROLLBACK"),
    "ROLLBACK TO": lambda node, other: other("execute", "ROLLBACK TO [S]"),
    "with": lose_by_block,
    "OR ROLLBACK": lose_by_statement,
    "executemany": lose_by_executemany,
    "session": lose_session_in_query,
    "commit": lose_session_in_commit,
}
COMMITS = {
    "commit": lambda sharer: sharer("commit"),
    "COMMIT": lambda sharer: sharer("execute", "COMMIT"),
    "RELEASE": lambda sharer: sharer("execute", "RELEASE s"),
    "executescript": lambda sharer: sharer("executescript", "SELECT 1"),
    "with": lambda sharer: sharer.run(lambda: leave_block(sharer.client)),
}


@pytest.mark.parametrize("style", ["task", "thread"])
@pytest.mark.parametrize("loss", LOSSES)
async def test_every_way_to_commit_reports_every_kind_of_loss(node, db, style, loss):
    async with sharing(node.url, *[style] * (1 + len(COMMITS))) as (client, other, *writers):
        await other("execute", "SAVEPOINT s")
        for writer in writers:
            await writer.write("lost")
        await LOSSES[loss](node, other)
        await other.write("other")
        await other("commit")
        for writer, commit in zip(writers, COMMITS.values(), strict=True):
            assert await writer.run(lambda: client.in_transaction)
            with rolled_back():
                await commit(writer)
            await writer("rollback")
            await writer.write("again")
            await writer("commit")
    assert stored(db) == {"other", "again"}


@pytest.mark.parametrize(
    ("style", "error"), [("task", syncline.ProgrammingError), ("thread", syncline.OperationalError)]
)
async def test_changing_to_autocommit_reports_a_loss(node, style, error):
    async with sharing(node.url, style, style) as (client, writer, other):
        await writer.write(1)
        await other("rollback")
        with pytest.raises(error):
            await writer.run(lambda: setattr(client, "isolation_level", None))


@pytest.mark.parametrize(
    "call",
    [
        ("execute", "CREATE TABLE u (a)"),
        ("execute", "PRAGMA user_version = 7"),
        ("execute", "WITH one AS (SELECT 1) INSERT INTO t SELECT * FROM one"),
        ("executemany", INSERT, [(1,), (None,)]),
        ("execute", "INSERT OR FAIL INTO t VALUES (1), (NULL)"),
        ("executescript", "BEGIN; INSERT INTO t VALUES (1)"),
    ],
)
async def test_every_kind_of_write_is_remembered(node, call):
    async with sharing(node.url, "task", "task") as (_, writer, other):
        await other("execute", "BEGIN")
        with contextlib.suppress(syncline.IntegrityError):
            await writer(*call)
        await other("rollback")
        with rolled_back():
            await writer("commit")


@pytest.mark.parametrize("style", STYLES)
async def test_the_rest_of_a_lost_transaction_does_not_join_the_next(node, db, style):
    async with sharing(node.url, style, style) as (_, writer, other):
        await writer.write("first half")
        await other.write("other")
        await other("rollback")
        with rolled_back():
            await writer.write("second half")
        await other.write("other")
        await other("commit")
        with rolled_back():
            await writer("commit")
    assert stored(db) == {"other"}


async def test_a_cancelled_query_fails_the_commit_of_every_writer(proxy, db):
    async with sharing(proxy.url, "task", "wait_for", "shield") as (client, *writers):
        for writer in writers:
            await writer.write(1)
        await cancel(await hold(proxy, "SELECT", client.execute("SELECT 1")))
        await client.rollback()
        for writer in writers:
            assert await writer.run(lambda: client.in_transaction)
        proxy.may_answer.set()
        for writer in writers:
            with rolled_back():
                await writer("commit")
        await client.commit()
    assert stored(db) == set()


async def test_an_error_that_a_cancellation_swallows_settles_nothing(proxy):
    async with sharing(proxy.url, "task") as (client, other):
        await client.execute(INSERT, (1,))
        await cancel(await hold(proxy, "OR ROLLBACK", client.execute(FAIL_AND_ROLL_BACK)))
        proxy.may_answer.set()
        with rolled_back():
            await other("commit")
        with rolled_back():
            await client.commit()


@pytest.mark.parametrize("style", ["task", "thread"])
@pytest.mark.parametrize("end", ["COMMIT", "RELEASE s"])
async def test_every_writer_learns_that_the_outcome_is_unknown(proxy, db, style, end):
    async with sharing(f"{proxy.url}?failover_timeout=0", style, style) as (_, writer, other):
        await writer("execute", "SAVEPOINT s")
        await writer.write(1)
        proxy.break_next(end, Fault.DROP_ANSWER, times=100)
        with fails_with("OUTCOME_UNKNOWN"):
            await other("execute", end)
        await other("rollback")
        with fails_with("OUTCOME_UNKNOWN"):
            await writer("commit")
    assert stored(db) == {1}


async def test_a_commit_repeats_the_error_of_a_shielded_commit_that_nobody_awaited(node):
    async with sharing(node.url, "task") as (client, other):
        await client.execute(INSERT, (1,))
        await other("rollback")
        abandoned = asyncio.create_task(client.commit())
        await asyncio.wait([abandoned])
        assert abandoned.exception()
        with rolled_back():
            await client.commit()
        await client.commit()


async def test_a_conflict_reaches_every_writer(node, db):
    async with sharing(node.url, "task", "task") as (_, writer, other):
        await other("execute", "BEGIN CONCURRENT")
        await other("execute", "SELECT count(*) FROM t")
        await writer.write(1)
        with db:
            db.execute(INSERT, (2,))
        for sharer in (other, writer):
            with fails_with("SQLITE_BUSY"):
                await sharer("commit")
        with fails_with("SQLITE_BUSY"):
            await other.run(lambda: leave_block(other.client))
        with rolled_back():
            await writer("commit")
    assert stored(db) == {2}


async def test_commits_that_wait_behind_close_fail(proxy):
    async with sharing(proxy.url, "task", "task") as (client, *writers):
        for writer in writers:
            await writer.write(1)
        query = await hold(proxy, "SELECT", client.execute("SELECT 1"))
        closing = asyncio.create_task(client.close())
        commits = asyncio.gather(*(writer("commit") for writer in writers), return_exceptions=True)
        for _ in range(10):
            await asyncio.sleep(0)
        proxy.may_answer.set()
        await asyncio.gather(query, closing)
        assert [error.code for error in await commits] == ["TRANSACTION_ROLLED_BACK"] * 2


async def test_one_loss_does_not_cause_the_next(node, db):
    async with sharing(node.url, "task", "task", "task") as (_, first, second, other):
        await asyncio.gather(first.write(1), second.write(2))
        await other("rollback")
        await other.write(3)
        with rolled_back():
            await first("commit")
        await first("rollback")
        await second("rollback")
        await other("commit")
    assert stored(db) == {3}


async def test_a_rollback_spares_nothing_without_proof_of_sharing(node, db):
    """The two threads may be those of a pool that runs one caller's work."""
    async with sharing(node.url, "thread", "thread") as (_, first, second):
        await first.write(1)
        await second("rollback")
        await second.write(2)
        await first("rollback")
        with rolled_back():
            await second("commit")
    assert stored(db) == set()


HAND_OVERS = [ASYNCIO_STYLES, BLOCKING_STYLES | {"job": lambda c, name, args: in_executor(later(c, name, args))}]


@pytest.mark.parametrize(
    ("styles", "writing", "ending"),
    [
        pytest.param(styles, writing, ending, id=f"{writing}, {ending}")
        for styles in HAND_OVERS
        for writing in styles
        for ending in styles
        # A job has no context, so it cannot be traced to a caller that still runs.
        if ending != "job" or writing == "job"
    ],
)
async def test_a_caller_may_write_in_one_place_and_end_in_another(node, db, styles, writing, ending):
    async def write(value):
        await resolved(styles[writing](client, "execute", (INSERT, (value,))))

    async def end(name, *arguments):
        await resolved(styles[ending](client, name, arguments))

    async with sharing(node.url, next(iter(styles))) as (client, other):
        await write("rolled back")
        await end("rollback")
        await write(1)
        await end("execute", "SAVEPOINT s")
        await write("rolled back to s")
        await end("execute", "ROLLBACK TO s")
        await end("commit")

        await write("lost")
        end_session(node, client)
        with rolled_back():
            await end("commit")
        if writing == "job":
            await end("rollback")
        await write(2)
        await end("commit")

        await write("lost by another")
        await other.write("other")
        await other("rollback")
        if writing != "job":
            with rolled_back():
                await end("commit")
        await write(3)
        await end("commit")
    assert stored(db) == {1, 2, 3}


async def test_the_loss_of_tasks_that_have_ended_goes_to_the_task_that_started_them(node):
    async def write_and_roll_back():
        await client.execute(INSERT, (0,))
        await client.rollback()

    client = await syncline.aio.connect(node.url)
    await client.execute("BEGIN")
    await asyncio.gather(*(in_own_coroutine(client, "execute", (INSERT, (a,))) for a in range(100)))
    await asyncio.create_task(write_and_roll_back())
    with rolled_back():
        await client.commit()
    await client.commit()
    await client.close()


async def test_a_background_task_that_only_rolls_back_does_not_hide_the_loss(node):
    client = await syncline.aio.connect(node.url)
    await client.execute(INSERT, (1,))
    await asyncio.create_task(in_own_coroutine(client, "rollback", ()))
    with rolled_back():
        await client.commit()
    await client.close()


async def test_a_new_task_that_writes_under_wait_for_learns_of_anothers_rollback(node):
    async def save():
        await asyncio.wait_for(in_own_coroutine(client, "execute", (INSERT, (1,))), 60)
        written.set()
        await given_up.wait()
        with rolled_back():
            await client.commit()

    async def give_up():
        await written.wait()
        await asyncio.wait_for(in_own_coroutine(client, "execute", (INSERT, (2,))), 60)
        await client.rollback()
        given_up.set()

    written, given_up = asyncio.Event(), asyncio.Event()
    async with sharing(node.url, "task") as (client, _):
        await asyncio.gather(save(), give_up())


async def test_new_tasks_that_write_through_functions_all_get_the_error(node):
    async def save():
        await asyncio.shield(in_own_coroutine(client, "execute", (INSERT, (1,))))
        written.release()
        await may_commit.wait()
        with rolled_back():
            await client.commit()

    written, may_commit = asyncio.Semaphore(0), asyncio.Event()
    async with sharing(node.url, "task") as (client, _):
        tasks = [asyncio.create_task(save()) for _ in range(3)]
        for _ in tasks:
            await written.acquire()
        end_session(node, client)
        may_commit.set()
        await asyncio.gather(*tasks)


async def test_a_stored_method_belongs_to_whoever_calls_it(node):
    async with sharing(node.url, "thread", "thread") as (client, writer, other):
        execute, commit, rollback = client.execute, client.commit, client.rollback
        execute("SELECT 1"), commit(), rollback()
        await writer.run(lambda: execute(INSERT, (1,)))
        await other.run(rollback)
        with rolled_back():
            await writer.run(commit)


async def test_methods_still_look_like_methods(node):
    client = await syncline.aio.connect(node.url)
    assert inspect.iscoroutinefunction(client.commit)
    assert (client.commit.__name__, client.commit.__self__) == ("commit", client)
    assert list(inspect.signature(client.execute).parameters) == ["sql", "parameters"]
    mock.create_autospec(syncline.Connection, instance=True).execute("SELECT 1")
    await mock.create_autospec(syncline.aio.Connection, instance=True).commit()


@pytest.mark.parametrize("loses", [False, True])
async def test_tasks_that_come_and_go_leave_nothing_behind(node, loses):
    def count_callers():
        gc.collect()
        return sum(type(value) is Caller for value in gc.get_objects())

    async def write_and_start_successor(remaining):
        with contextlib.suppress(syncline.OperationalError):
            await client.execute(INSERT, (1,))
            if loses:
                await other("rollback")
        if remaining:
            tasks.append(asyncio.create_task(write_and_start_successor(remaining - 1)))
            await asyncio.sleep(0)

    async with sharing(node.url, "task") as (client, other):
        await other("execute", "SELECT 1")
        await client.execute("SELECT 1")
        before = count_callers()
        tasks = [asyncio.create_task(write_and_start_successor(400))]
        while tasks:
            await tasks.pop()
        assert count_callers() - before < 100
        with rolled_back() if loses else contextlib.nullcontext():
            await client.commit()


async def test_a_pool_hands_a_connection_over_between_running_threads(node, db):
    engine = sa.create_engine(f"syncline+{node.url}", pool_size=1, max_overflow=0)
    async with sharing(node.url, "thread", "thread") as (_, first, second):
        for end in ("close", "commit"):
            connection = engine.connect()
            await first.run(functools.partial(connection.exec_driver_sql, INSERT, (end,)))
            await second.run(getattr(connection, end))
        connection.close()
    engine.dispose()
    assert stored(db) == {"commit"}


async def test_the_users_of_a_static_pool_share_a_connection(node):
    async def leave_early():
        async with engine.connect() as other:
            await other.exec_driver_sql(INSERT, (2,))

    engine = create_async_engine(f"syncline+{node.url}", poolclass=sa.StaticPool)
    with pytest.raises(sa.exc.OperationalError, match="rolled back"):
        async with engine.begin() as connection:
            await connection.exec_driver_sql(INSERT, (1,))
            await asyncio.create_task(leave_early())
    async with engine.begin() as connection:
        await connection.exec_driver_sql(INSERT, (3,))
    await engine.dispose()


@pytest.mark.parametrize("styles", [ASYNCIO_STYLES, BLOCKING_STYLES], ids=["asyncio", "blocking"])
@pytest.mark.parametrize("seed", SEEDS)
async def test_random_turns_fail_exactly_the_commits_that_have_lost_a_row(node, db, styles, seed):
    """Before each commit, a query on the shared connection shows which of the sharer's rows are left."""
    print(f"SYNCLINE_SEED={seed}")
    rng = random.Random(seed)
    confirmed = set()
    outcomes = set()

    async def visible():
        cursor = await referee("execute", "SELECT a FROM t")
        return {a for (a,) in await resolved(cursor.fetchall())}

    async def write(sharer, row):
        has_lost = not sharer.unconfirmed <= await visible()
        try:
            await sharer.write(row)
            sharer.unconfirmed.add(row)
        except syncline.OperationalError:
            assert has_lost

    async def commit(sharer, _):
        has_lost = not sharer.unconfirmed <= await visible()
        with rolled_back() if has_lost else contextlib.nullcontext():
            await COMMITS[rng.choice(["commit", "with", "executescript"])](sharer)
        if not has_lost:
            confirmed.update(sharer.unconfirmed)
        elif sharer.style not in ("task", "thread"):
            # A commit that directly followed would repeat the error, in case that was missed.
            await sharer("rollback")
        outcomes.add(has_lost)
        sharer.unconfirmed.clear()

    async def rollback(sharer, _):
        await sharer("rollback")
        sharer.unconfirmed.clear()

    async def savepoint(sharer, _):
        if sharer.unconfirmed <= (before := await visible()):
            verb = rng.choice(["SAVEPOINT", "SAVEPOINT", "RELEASE", "ROLLBACK TO", "ROLLBACK TO"])
            try:
                await sharer("execute", f"{verb} {rng.choice('aAb')}")
            except syncline.OperationalError as error:
                assert "no such savepoint" in str(error)
            sharer.unconfirmed -= before - await visible()

    async def break_transaction(*_):
        if await referee.run(lambda: client.in_transaction):
            await LOSSES[rng.choice(["with", "OR ROLLBACK", "session", "ROLLBACK"])](node, referee)

    chosen = [rng.choice(list(styles)) for _ in range(4)]
    async with sharing(node.url, next(iter(styles)), *chosen) as (client, referee, *sharers):
        for row in range(300):
            (step,) = rng.choices([write, commit, rollback, savepoint, break_transaction], [8, 4, 1, 5, 1])
            await step(rng.choice(sharers), row)
    assert confirmed <= stored(db)
    assert outcomes == {False, True}


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("is_async", [True, False], ids=["asyncio", "blocking"])
async def test_racing_tasks_are_told_the_truth(node, db, is_async, seed):
    """Short-lived tasks write and commit at once, while some roll back, and the calls of others are cancelled."""
    print(f"SYNCLINE_SEED={seed}")
    styles = ["task", "wait_for", "shield"] if is_async else ["to_thread", "run_in_executor"]
    confirmed, failed = set(), set()

    async def save(number):
        rng = random.Random(f"{seed} {number}")

        async def call(name, *arguments):
            task = asyncio.ensure_future(STYLES[rng.choice(styles)](client, name, arguments))
            if is_async and rng.random() < 0.05:
                asyncio.get_running_loop().call_later(rng.random() * 0.01, task.cancel)
            await task

        rows = {f"{number}.{part}" for part in range(rng.randint(1, 2))}
        try:
            for row in rows:
                await call("execute", INSERT, (row,))
            if rng.random() < 0.05:
                await call("execute", FAIL_AND_ROLL_BACK)
            if rng.random() < 0.05:
                await call("rollback")
                return
            try:
                await call("commit")
            except asyncio.CancelledError:
                await call("commit")
            confirmed.update(rows)
        except syncline.Error, asyncio.CancelledError:
            failed.add(number)
            if rng.random() < 0.7:
                await resolved(client.rollback())

    async def save_in_turn(numbers):
        for number in numbers:
            await asyncio.create_task(save(number))

    async with sharing(node.url, styles[0]) as (client, _):
        await asyncio.gather(*(save_in_turn(range(start, 200, 4)) for start in range(4)))
    assert confirmed <= stored(db)
    assert confirmed and failed
