"""What SQLAlchemy's own suite does not cover: URLs, and Alembic's rebuilds of a parent table."""

import textwrap

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy.ext.asyncio import create_async_engine


@pytest.fixture
def url(node, db):
    db.executescript("""
        CREATE TABLE parent (id INTEGER PRIMARY KEY, name TEXT, old TEXT);
        CREATE TABLE child (parent INTEGER REFERENCES parent (id) ON DELETE CASCADE);
        INSERT INTO parent (id) VALUES (1);
        INSERT INTO child VALUES (1);
    """)
    return f"syncline://127.0.0.1:{node.port}/main"


@pytest.fixture
def engine(url):
    engine = sa.create_engine(url)
    yield engine
    engine.dispose()


def rebuild_parent(connection):
    with Operations(MigrationContext.configure(connection)).batch_alter_table("parent", recreate="always") as batch:
        batch.drop_column("old")


def assert_rebuilt_with_children(db):
    assert [column[0] for column in db.execute("SELECT * FROM parent").description] == ["id", "name"]
    assert db.execute("SELECT * FROM child").fetchall() == [(1,)]


@pytest.mark.parametrize("first", ["pass", "op.execute(\"UPDATE parent SET name = 'a'\")"], ids=["alone", "after_dml"])
@pytest.mark.parametrize("template", ["generic", "async"])
@pytest.mark.parametrize("isolation_level", [None, "SERIALIZABLE"])
def test_an_unmodified_alembic_project_keeps_the_children(url, db, tmp_path, first, template, isolation_level):
    config = Config()
    if isolation_level:
        config.set_main_option("sqlalchemy.isolation_level", isolation_level)
    config.set_main_option("script_location", str(tmp_path / "migrations"))
    config.set_main_option("sqlalchemy.url", url)
    command.init(Config(tmp_path / "alembic.ini"), str(tmp_path / "migrations"), template)
    migration = f"""
        from alembic import op

        revision = "one"
        down_revision = None

        def upgrade():
            {first}
            with op.batch_alter_table("parent", recreate="always") as batch:
                batch.drop_column("old")
            with op.batch_alter_table("parent") as batch:
                batch.create_unique_constraint("one_name", ["name"])
    """
    (tmp_path / "migrations/versions/one.py").write_text(textwrap.dedent(migration))
    command.upgrade(config, "head")
    assert_rebuilt_with_children(db)
    assert db.execute("SELECT * FROM alembic_version").fetchall() == [("one",)]


@pytest.mark.parametrize("isolation_level", ["SERIALIZABLE", "AUTOCOMMIT"])
def test_foreign_keys_are_on_again_after_a_rebuild(engine, db, isolation_level):
    with engine.connect().execution_options(isolation_level=isolation_level) as connection:
        rebuild_parent(connection)
        connection.commit()
        assert_rebuilt_with_children(db)
        with pytest.raises(sa.exc.IntegrityError):
            connection.exec_driver_sql("INSERT INTO child VALUES (2)")


def test_the_pool_gets_no_connection_with_foreign_keys_off(engine):
    with engine.begin() as connection:
        rebuild_parent(connection)
    raw = engine.raw_connection()
    assert raw.cursor().execute("PRAGMA foreign_keys").fetchone() == (1,)
    raw.close()


def test_a_rebuild_does_not_turn_foreign_keys_on_explicitly(engine, db):
    with engine.begin() as connection:
        rebuild_parent(connection)
    with engine.begin() as connection:
        connection.exec_driver_sql("DROP TABLE parent")
    assert db.execute("SELECT * FROM child").fetchall() == [(1,)]


def test_a_rebuild_that_would_cascade_is_refused(engine, url, db):
    with pytest.raises(sa.exc.OperationalError, match="foreign_keys=off"), engine.begin() as connection:
        connection.exec_driver_sql("BEGIN")
        rebuild_parent(connection)

    with sa.create_engine(f"{url}?foreign_keys=off", poolclass=sa.NullPool).begin() as connection:
        connection.exec_driver_sql("BEGIN")
        rebuild_parent(connection)
    assert_rebuilt_with_children(db)


def rebuild_parent_by_hand(op):
    op.execute("CREATE TABLE copy (id INTEGER PRIMARY KEY, name TEXT)")
    op.execute("INSERT INTO copy SELECT id, name FROM parent")
    op.drop_table("parent")
    op.rename_table("copy", "parent")


def test_a_rebuild_by_hand_that_would_cascade_is_refused(engine, db):
    with pytest.raises(sa.exc.OperationalError, match="foreign_keys=off"), engine.begin() as connection:
        connection.exec_driver_sql("UPDATE parent SET name = 'a'")
        rebuild_parent_by_hand(Operations(MigrationContext.configure(connection)))

    with engine.begin() as connection, Operations.context(MigrationContext.configure(connection)) as op:
        rebuild_parent_by_hand(op)
    assert_rebuilt_with_children(db)


@pytest.mark.parametrize(
    "drop",
    [
        "drop table PARENT;",
        'DROP TABLE IF EXISTS "main"."parent"',
        "DROP TABLE[parent]",
        "DROP TABLE 'parent'",
        "-- why\n/* a */ DROP /* b */ TABLE main . `parent` -- c",
        'DROP TABLE "a ""b"""',
    ],
)
def test_no_spelling_of_a_drop_cascades(engine, db, drop):
    db.executescript("""
        CREATE TABLE [a "b"] (id INTEGER PRIMARY KEY);
        CREATE TABLE other (a REFERENCES [a "b"] ON DELETE SET NULL);
    """)
    with engine.begin() as connection, Operations.context(MigrationContext.configure(connection)) as op:
        connection.connection.execute("BEGIN")
        with pytest.raises(sa.exc.OperationalError) as raised:
            op.get_bind().exec_driver_sql(drop)
        assert raised.value.orig.code == "CASCADE_REFUSED"

    with engine.begin() as connection:
        Operations(MigrationContext.configure(connection)).execute(drop)
    assert db.execute("SELECT * FROM child").fetchall() == [(1,)]


def test_other_drops_are_not_refused(engine, db):
    db.execute("CREATE TABLE tree (id INTEGER PRIMARY KEY, up REFERENCES tree ON DELETE CASCADE)")
    with engine.begin() as connection:
        connection.exec_driver_sql("BEGIN")
        Operations(MigrationContext.configure(connection)).drop_table("tree")
        connection.exec_driver_sql("DROP TABLE parent")
    assert db.execute("SELECT name FROM sqlite_master WHERE name IN ('tree', 'parent')").fetchall() == []
    assert db.execute("SELECT * FROM child").fetchall() == [(1,)]


def test_the_url_names_further_nodes_and_options(own_node, proxy):
    url = f"syncline://127.0.0.1:{own_node.port}/main?nodes=127.0.0.1:{proxy.port}&read=writer"
    with sa.create_engine(url, poolclass=sa.NullPool).connect() as connection:
        assert connection.scalar(sa.select(1)) == 1
    headers, _ = proxy.requests[0]
    assert headers["Syncline-Read"] == "writer"


def test_the_sqlite_url_accepts_the_functions_that_mlflow_registers(url):
    engine = sa.create_engine(f"sqlite+{url}", poolclass=sa.NullPool)

    @sa.event.listens_for(engine, "connect")
    def register(connection, _):
        connection.create_function("regexp", 2, min)
        connection.create_aggregate("percentile", 2, object)

    with engine.connect() as connection:
        assert connection.exec_driver_sql("SELECT 'a' REGEXP 'a', percentile(id, 50) FROM parent").all() == [(1, 1)]


async def test_an_async_engine_streams(url):
    engine = create_async_engine(url, pool_pre_ping=True)
    for _ in range(2):
        async with engine.connect() as connection:
            assert [row async for row in await connection.stream(sa.text("VALUES (1), (2)"))] == [(1,), (2,)]
    await engine.dispose()
