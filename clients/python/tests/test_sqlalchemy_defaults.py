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
