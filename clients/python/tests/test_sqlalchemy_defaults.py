"""An engine reads its own writes, and begins a transaction where the application relies on one."""

import asyncio
import concurrent.futures

import pytest
import sqlalchemy as sa
from nodes import PATIENCE, Node
from proxy import Fault
from sqlalchemy.ext.asyncio import create_async_engine

COUNTER = sa.table("counter", sa.column("n"))
READ = sa.select(COUNTER.c.n)
INCREMENT = COUNTER.update().values(n=COUNTER.c.n + 1)
SCHEMA = "CREATE TABLE counter AS SELECT 0 AS n"


@pytest.fixture
def create_engine(node, db):
    db.execute(SCHEMA)
    engines = []

    def create(url=node.url, **options):
        engines.append(sa.create_engine(f"syncline+{url}", **options))
        return engines[-1]

    yield create
    for engine in engines:
        engine.dispose()


def test_every_connection_waits_for_the_latest_write_of_the_engine(create_engine, proxy, db):
    engine = create_engine(proxy.url, isolation_level="AUTOCOMMIT")
    with engine.connect() as early, engine.connect() as late, concurrent.futures.ThreadPoolExecutor() as pool:
        # The earlier write's receipt arrives last.
        proxy.break_next("UPDATE", Fault.HOLD_ANSWER)
        held = pool.submit(early.execute, INCREMENT)
        assert proxy.is_holding.wait(PATIENCE)
        late.execute(INCREMENT)
        proxy.may_answer.set()
        held.result()

        (latest,) = db.execute("SELECT syncline_position()").fetchone()
        with engine.connect() as new:
            new.connection.dbapi_connection.receipt = db.receipt  # an older one
            for connection in (early, early, new):
                assert connection.scalar(READ) == 2
                headers, _ = proxy.requests[-1]
                assert headers["Syncline-Read"] == f"after={latest}"


@pytest.mark.parametrize("listens", [False, True])
@pytest.mark.parametrize(
    "options", [{"isolation_level": "SERIALIZABLE"}, {"execution_options": {"isolation_level": "SERIALIZABLE"}}]
)
def test_serializable_loses_no_update(create_engine, db, options, listens):
    engine = create_engine(**options)
    if listens:
        sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    for _ in range(2):
        with pytest.raises(sa.exc.OperationalError, match="SQLITE_BUSY_SNAPSHOT"), engine.begin() as connection:
            n = connection.scalar(READ)
            db.executescript("UPDATE counter SET n = n + 10")
            connection.execute(COUNTER.update().values(n=n + 1))


def test_no_transaction_begins_unless_requested(create_engine):
    engine = create_engine()
    with engine.connect().execution_options(isolation_level="SERIALIZABLE") as connection:
        connection.exec_driver_sql("PRAGMA foreign_keys = OFF")
        connection.exec_driver_sql("VACUUM")
        assert not connection.connection.in_transaction
    with engine.connect() as connection:
        connection.execute(READ)
        assert not connection.connection.in_transaction
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        connection.execute(READ.with_for_update())
        assert not connection.connection.in_transaction


@pytest.mark.parametrize("listens", [False, True])
def test_releasing_a_savepoint_does_not_commit(create_engine, listens):
    engine = create_engine()
    if listens:
        sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    with engine.connect() as connection:
        with connection.begin_nested():
            connection.execute(INCREMENT)
        connection.rollback()
        assert connection.scalar(READ.with_for_update()) == 0


@pytest.mark.parametrize("mode", ["serial", "concurrent"])
async def test_for_update_makes_other_transactions_wait(own_node, connect, mode):
    own_node.configure(own_node.database("main", f'default = true\ntransactions = "{mode}"')).start()
    db = connect(own_node.url)
    db.execute(SCHEMA)
    engine = create_async_engine(f"syncline+{own_node.url}")

    async def increment(query):
        async with engine.begin() as connection:
            n = await connection.scalar(query)
            await connection.execute(COUNTER.update().values(n=n + 1))

    queries = [READ.with_for_update(), sa.select(READ.with_for_update().subquery())]
    await asyncio.gather(*map(increment, queries * 10))
    await engine.dispose()
    assert db.execute("SELECT n FROM counter").fetchone() == (20,)


@pytest.mark.parametrize("versions", [0, 10], ids=["behind", "ahead"])
@pytest.mark.parametrize(
    "preset", ["", 'preset = "writers"\nqueue = "{url}"\nmerge = "versions"'], ids=["recreated", "writers"]
)
def test_a_receipt_from_another_history_does_not_stop_the_engine(
    create_engine, proxy, connect, tmp_path, preset, versions
):
    with Node(tmp_path / "one") as one, Node(tmp_path / "other") as other:
        for node, writes in ((one, 3), (other, versions)):
            node.configure(
                node.database("main", f"default = true\n{preset.format(url=node.url)}"), busy_timeout="2s"
            ).start()
            connect(node.url, timeout=PATIENCE).executescript(
                "CREATE TABLE counter (id TEXT PRIMARY KEY NOT NULL, n); INSERT INTO counter VALUES ('a', 0);"
                + "UPDATE counter SET n = n + 1;" * writes
            )
        proxy.node_port = one.port
        engine = create_engine(proxy.url, poolclass=sa.NullPool)
        with engine.begin() as connection:
            connection.execute(INCREMENT)

        proxy.node_port = other.port
        proxy.requests.clear()
        for _ in range(3):
            with engine.connect() as connection:
                assert connection.scalar(READ) == versions
        assert sum("after=" in headers.get("Syncline-Read", "") for headers, _ in proxy.requests) == 1


def test_a_repeated_commit_does_not_move_the_receipt_backwards(create_engine, proxy, db, monkeypatch):
    engine = create_engine(proxy.url)
    faults = [Fault.DROP_ANSWER, None]

    def write_before_the_retry(body):
        if b"COMMIT" not in body or not faults:
            return None
        fault = faults.pop(0)
        if fault is None:
            late.execute(INCREMENT)
            late.commit()
        return fault

    with engine.connect() as early, engine.connect() as late:
        monkeypatch.setattr(proxy, "take_fault", write_before_the_retry)
        early.execute(INCREMENT)
        early.commit()
        assert db.execute("SELECT n, syncline_position() FROM counter").fetchone() == (2, late.connection.receipt)


@pytest.mark.parametrize("first", range(3), ids=["reader", "earlier writer", "later writer"])
def test_each_connection_learns_once_that_its_write_was_undone(create_engine, proxy, connect, tmp_path, first):
    with Node(tmp_path / "one") as one, Node(tmp_path / "other") as other:
        connect(one.configure().start().url).execute(SCHEMA)
        connect(other.configure().start().url).executescript(SCHEMA + "; UPDATE counter SET n = n + 10" * 5)
        proxy.node_port = one.port
        engine = create_engine(proxy.url, isolation_level="AUTOCOMMIT")
        with engine.connect() as reader, engine.connect() as early, engine.connect() as late:
            early.execute(INCREMENT)
            late.execute(INCREMENT)
            proxy.node_port = other.port
            connections = [reader, early, late]
            for connection in connections[first:] + connections[:first]:
                if connection is not reader:
                    with pytest.raises(sa.exc.OperationalError) as raised:
                        connection.scalar(READ)
                    assert raised.value.orig.code == "UNDONE"
                assert connection.scalar(READ) == 50


@pytest.mark.parametrize(("level", "query"), [("SERIALIZABLE", READ), (None, READ.with_for_update())])
def test_a_transaction_of_the_dialect_does_not_silently_ignore_the_foreign_keys_pragma(create_engine, level, query):
    with create_engine(isolation_level=level).connect() as connection:
        connection.execute(query)
        connection.exec_driver_sql("PRAGMA foreign_keys = ON")  # no change
        with pytest.raises(sa.exc.ProgrammingError, match="no effect"):
            connection.exec_driver_sql("PRAGMA foreign_keys = OFF")
        connection.commit()
        connection.exec_driver_sql("PRAGMA foreign_keys = OFF")
        connection.execute(query)
        connection.execute(INCREMENT)
        connection.exec_driver_sql("PRAGMA foreign_keys = ON")  # ignored after a write, as in sqlite3
        assert connection.exec_driver_sql("PRAGMA foreign_keys").scalar() == 0
