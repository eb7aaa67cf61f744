"""PyPI sqlalchemy-libsql: SQLAlchemy over libsql-experimental."""

import sqlalchemy as sa
from harness import BODY, OTHER_URL, ROWS, SERIES, T, TOKEN, URL, check, check_tokens, eventually, fails
from harness import restart_node, run
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship


def engine(url=URL, token=TOKEN):
    scheme, place = url.split("://")
    address = f"sqlite+libsql://{place}" + ("" if scheme == "http" else "?secure=true")
    # The dialect takes an address without a path for a database in memory: one connection a thread.
    return sa.create_engine(address, connect_args={"auth_token": token}, poolclass=sa.pool.QueuePool)


class Base(DeclarativeBase):
    pass


class Blob(sa.types.UserDefinedType):
    """Hands bytes on as they are. LargeBinary asks the driver for a `Binary` that it does not have."""

    cache_ok = True

    def get_col_spec(self):
        return "BLOB"


class Person(Base):
    __tablename__ = f"{T}_people"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(unique=True)
    age: Mapped[int | None]
    body: Mapped[bytes | None] = mapped_column(Blob)
    things: Mapped[list["Thing"]] = relationship(back_populates="owner")


class Thing(Base):
    __tablename__ = f"{T}_things"
    id: Mapped[int] = mapped_column(primary_key=True)
    owner_id: Mapped[int] = mapped_column(sa.ForeignKey(Person.id))
    owner: Mapped[Person] = relationship(back_populates="things")


db = engine()


def named(like, session=None):
    query = sa.select(Person.name).where(Person.name.like(like)).order_by(Person.id)
    if session:
        return list(session.scalars(query))
    with Session(db) as session:
        return list(session.scalars(query))


def add(*people, by=None):
    with Session(by or db) as session, session.begin():
        session.add_all(people)


@check
def schema():
    Base.metadata.drop_all(db)
    Base.metadata.create_all(db)
    found = sa.inspect(db)
    assert {Person.__tablename__, Thing.__tablename__} <= set(found.get_table_names())
    assert not any(name.startswith("_syncline") for name in found.get_table_names())
    assert [c["name"] for c in found.get_columns(Person.__tablename__)] == ["id", "name", "age", "body"]
    assert found.get_foreign_keys(Thing.__tablename__)[0]["referred_table"] == Person.__tablename__
    add(Person(name="ada", things=[Thing(), Thing()]))


@check
def migration():
    with db.begin() as connection:
        connection.execute(sa.text(f"ALTER TABLE {Person.__tablename__} ADD COLUMN more TEXT DEFAULT 'new'"))
        connection.execute(sa.text(f"CREATE INDEX {T}_age ON {Person.__tablename__} (age)"))
        connection.execute(sa.text(f"UPDATE {Person.__tablename__} SET age = 36"))
    found = sa.inspect(db)
    assert "more" in [c["name"] for c in found.get_columns(Person.__tablename__)]
    assert [i["name"] for i in found.get_indexes(Person.__tablename__)] == [f"{T}_age"]


@check
def transaction():
    with Session(db) as session, session.begin():
        grace = Person(name="grace", age=1)
        session.add(grace)
        session.flush()
        session.execute(sa.update(Person).where(Person.id == grace.id).values(age=Person.age + 1))
        assert session.scalar(sa.select(Person.age).where(Person.name == "grace")) == 2
        with session.begin_nested() as point:
            session.add(Person(name="nested and undone"))
            session.flush()
            point.rollback()
    assert named("grace") == ["grace"] and named("nested%") == []


@check
def rollback():
    with Session(db) as session:
        session.add(Person(name="undone"))
        session.flush()
        assert named("undone", session) == ["undone"]
        assert named("undone") == [], "no other client sees it"
        session.rollback()
    assert named("undone") == []


@check
def batch():
    with db.begin() as connection:
        connection.execute(sa.insert(Person), [{"name": f"many{i}"} for i in range(100)])
    assert len(named("many%")) == 100


@check
def blobs():
    add(Person(name="blob", body=BODY), Person(name="blob empty", body=b""), Person(name="blob null"))
    with Session(db) as session:
        found = list(session.scalars(sa.select(Person.body).where(Person.name.like("blob%")).order_by(Person.id)))
    assert found == [BODY, b"", None]


@check
def integers_beyond_2_53():
    # Read only: libsql-experimental hands on no argument of more than 32 bits.
    with db.connect() as connection:
        for value in [2**53 + 1, 2**63 - 1, -(2**63)]:
            assert connection.scalar(sa.text(f"SELECT {value}")) == value


@check
def errors():
    fails(lambda: add(Person(name="ada")), "UNIQUE")
    fails(lambda: add(Thing(owner_id=4711)), "FOREIGN KEY")
    with db.connect() as connection:
        fails(lambda: connection.execute(sa.text("SELEC 1")), "syntax error")
    with db.connect() as connection:
        fails(lambda: connection.execute(sa.text("SELECT * FROM no_such_table")), "no such table")


@check
def large_result():
    with db.connect() as connection:
        found = connection.execute(sa.text(SERIES)).all()
    assert len(found) == ROWS and tuple(found[-1]) == (ROWS, f"row {ROWS}")


@check
def reads_its_writes():
    for i in range(20):
        add(Person(name=f"ryw{i}"))
        assert named(f"ryw{i}") == [f"ryw{i}"]


@check
def a_write_shows_on_the_other_node():
    add(Person(name="from the other"), by=engine(OTHER_URL))

    def shows():
        assert named("from the other") == ["from the other"]

    eventually(shows)


@check
def base_path():
    orders = engine(f"{URL}/orders")
    Base.metadata.drop_all(orders)
    Base.metadata.create_all(orders)
    add(Person(name="of the orders"), by=orders)
    with Session(orders) as session:
        assert named("of the%", session) == ["of the orders"]
    assert named("of the%") == []


def execute(by, sql):
    with by.begin() as connection:
        connection.execute(sa.text(sql))


check_tokens(
    engine,
    lambda by: named("%", Session(by)),
    [
        lambda by: add(Person(name="sneaked"), by=by),
        lambda by: execute(by, f"DELETE FROM {Thing.__tablename__}"),
        lambda by: execute(by, f"CREATE TABLE {T}_sneaked (a)"),
    ],
)


@check
def reconnect():
    restart_node()
    eventually(lambda: add(Person(name="after the restart")))
    assert named("after%") == ["after the restart"]


run({"read_only": "SQLAlchemy has no transactions that only read, and the driver begins its own"})
