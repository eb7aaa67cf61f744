"""The same calls go to sqlite3 and to a node. Everything that an application can observe must agree."""

import collections
import contextlib
import datetime
import decimal
import enum
import math
import os
import random
import sqlite3
import struct

import pytest

import syncline

# sqlite3 deprecates its default adapters and converters, which the driver also has.
pytestmark = pytest.mark.filterwarnings("ignore:The default .* is deprecated:DeprecationWarning")

SCHEMA = """
    CREATE TABLE parent (id INTEGER PRIMARY KEY, name TEXT UNIQUE, n NOT NULL DEFAULT 0 CHECK (n < 100));
    CREATE TABLE child (parent REFERENCES parent ON DELETE CASCADE);
    CREATE TABLE late (parent REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
"""


def observe(connection, method, *arguments):
    try:
        cursor = getattr(connection, method)(*arguments)
        # repr tells 1 from 1.0, and 0.0 from -0.0.
        seen = cursor and (repr(cursor.fetchall()), cursor.description, cursor.rowcount)
        if method == "execute" and arguments[0].startswith("INSERT") and cursor.rowcount > 0:
            seen += (cursor.lastrowid,)
    except sqlite3.IntegrityError as error:
        seen = (type(error).__name__, str(error), getattr(error, "sqlite_errorcode", None))
    except Exception as error:
        seen = type(error).__name__
    return seen, connection.in_transaction


@pytest.fixture
def twins(connect):
    with contextlib.ExitStack() as stack:

        def twins(**options):
            ours = connect(**options)
            theirs = stack.enter_context(contextlib.closing(sqlite3.connect(":memory:", **options)))
            theirs.execute("PRAGMA foreign_keys = ON")

            def both(*call):
                expected = observe(theirs, *call)
                assert observe(ours, *call) == expected, call
                return expected[0]

            both("executescript", SCHEMA)
            return both

        yield twins


class Colour(enum.IntEnum):
    RED = 1


class Conforming:
    def __conform__(self, protocol):
        return "conformed" if protocol is sqlite3.PrepareProtocol else None


def test_values_keep_every_digit(twins):
    both = twins()
    integers = [0, -1, 2**53 + 1, 2**63 - 1, -(2**63), 2**63, True, Colour.RED]
    floats = [1.0, -0.0, 0.1 + 0.2, 5e-324, 1.7976931348623157e308, 1e16, 1e22, math.nan]
    texts = ["", "a\0b", 'é😀"\\\n\u2028', '{"type":"row","row":[1]}', "\ud800"]
    blobs = [b"", b"\0", b"\xff\xfe", bytearray(b"abc"), memoryview(bytes(range(256)))]
    others = [None, Conforming(), decimal.Decimal(1), [1], datetime.date(2020, 1, 2), datetime.datetime(2020, 1, 2, 3)]
    for value in integers + floats + texts + blobs + others:
        both("execute", "SELECT ?1, typeof(?1)", (value,))
    generator = random.Random(1)
    doubles = struct.unpack("500d", generator.randbytes(4000))
    both("execute", "VALUES " + ",".join(["(?)"] * len(doubles)), doubles)


def test_infinities(twins):
    both = twins()
    both("execute", "SELECT ?, ?, 9e999", (math.inf, -math.inf))
    both("execute", "INSERT INTO parent (n) VALUES (?) RETURNING n", (-math.inf,))


@pytest.mark.parametrize(
    "call",
    [
        ("SELECT :a, @b, $c, :a", {"a": 1, "b": 2, "c": 3, "unused": object()}),
        ("SELECT ':a', \"name\" AS [:b] /* :c */, :d FROM parent -- :e", {"d": 1}),
        ("SELECT :größe", {"größe": 1}),
        ("SELECT :a", collections.defaultdict(int)),
        ("SELECT :a", {}),
        ("SELECT ?", {"a": 1}),
        ("SELECT ?, ?", (1,)),
        ("SELECT ?", ()),
        ("SELECT 1", (1,)),
        ("SELECT ?, ?", range(2)),
        ("SELECT ?", 1),
        ("SELECT 1; SELECT 2",),
        ("SELECT 1; -- the end",),
        ("",),
        ("/* nothing */ ;",),
        ("'text'",),
        ("SELECT '\0'",),
        (b"SELECT 1",),
        ("SELEC 1",),
        ("INSERT INTO missing VALUES (1)",),
        ("INSERT INTO parent (id) VALUES ('text')",),
        ("INSERT INTO parent (id) VALUES (0)",),
        ("/* first */ INSERT INTO parent DEFAULT VALUES",),
        ("WITH one AS (SELECT 1) INSERT INTO parent (id) SELECT * FROM one",),
        ("WITH one AS (SELECT replace('a', 'a', 'b')) SELECT * FROM one",),
        ("SELECT abs(-9223372036854775808)",),
        ("SELECT * FROM parent",),
        ("PRAGMA table_info(parent)",),
        ("COMMIT",),
        ("ROLLBACK",),
    ],
    ids=lambda call: repr(call[0]),
)
def test_statement(twins, call):
    twins()("execute", *call)


def rows_then_failure():
    yield (1,)
    raise KeyError


@pytest.mark.parametrize("isolation_level", ["", None])
def test_executemany_keeps_the_rows_before_a_failure(twins, isolation_level):
    both = twins(isolation_level=isolation_level)
    insert = "INSERT INTO parent (id) VALUES (?)"
    for sql, rows in [
        (insert, []),
        (insert, [(10,), (11,)]),
        (insert, [(12,), (12,), (13,)]),
        (insert, [(14,), (object(),), (15,)]),
        (insert, [(16,), (17, 18), (19,)]),
        ("INSERT OR ROLLBACK INTO parent (id) VALUES (?)", [(20,), (20,), (21,)]),
        ("INSERT INTO late VALUES (?)", [(10,), (99,), (11,)]),
        ("INSERT INTO missing VALUES (?)", [(1,)]),
        ("UPDATE parent SET n = :n", [{"n": 1}, {"n": 2}]),
        ("SELECT ?", [(1,)]),
    ]:
        both("executemany", sql, rows)
        both("execute", "SELECT id FROM parent UNION ALL SELECT * FROM late")
        both("commit")
        both("rollback")


def test_executemany_runs_the_rows_that_an_iterator_gave_before_it_failed(db):
    db.executescript(SCHEMA)
    with pytest.raises(KeyError):
        db.executemany("INSERT INTO parent (id) VALUES (?)", rows_then_failure())
    assert db.execute("SELECT id FROM parent").fetchall() == [(1,)]


def test_converters(twins):
    for module in (sqlite3, syncline):
        module.register_converter("tagged", lambda data: ("tagged", data))
    both = twins(detect_types=syncline.PARSE_DECLTYPES | syncline.PARSE_COLNAMES)
    both("execute", "CREATE TABLE t (a TAGGED(10), b date, c timestamp, d tagged blob)")
    moment = datetime.datetime(2020, 1, 2, 3, 4, 5, 600)
    for value in (1, 1.5, "é", b"\0", "", None):
        both("execute", "INSERT INTO t VALUES (?1, ?2, ?3, ?1) RETURNING b", (value, moment.date(), moment))
    both("execute", "SELECT * FROM t")
    both("execute", 'SELECT b AS "b [tagged]", b AS "b[unknown]", max(b) FROM t')


def test_a_repeated_query_follows_new_converters_and_column_types(twins):
    both = twins(detect_types=syncline.PARSE_DECLTYPES)
    both("executescript", "CREATE TABLE t (a belated); INSERT INTO t VALUES ('x')")
    both("execute", "SELECT a FROM t")
    for converter in (bytes.upper, None, len):
        for module in (sqlite3, syncline):
            module.register_converter("belated", converter)
        both("execute", "SELECT a FROM t")
    both("executescript", "DROP TABLE t; CREATE TABLE t (a text); INSERT INTO t VALUES ('x')")
    both("execute", "SELECT a FROM t")


def test_the_text_factory_skips_converted_columns(connect):
    db = connect(detect_types=syncline.PARSE_COLNAMES)
    db.text_factory = bytes
    row = db.execute("""SELECT '2020-01-02' AS "day [date]", 'x', 1""").fetchone()
    assert row == (datetime.date(2020, 1, 2), b"x", 1)


def random_call(generator):
    key = generator.randrange(1, 6)
    savepoint = generator.choice("ab")
    return generator.choice(
        [
            ("execute", "INSERT INTO parent (name) VALUES (?)", (str(key),)),
            ("execute", "INSERT INTO parent (id) VALUES (?) RETURNING *", (key,)),
            ("execute", "INSERT OR ROLLBACK INTO parent (id) VALUES (?)", (key,)),
            ("execute", "INSERT OR IGNORE INTO parent (id) VALUES (?)", (key,)),
            ("execute", "REPLACE INTO parent (id) VALUES (?)", (key,)),
            ("execute", "INSERT INTO child VALUES (?)", (key,)),
            ("execute", "INSERT INTO late VALUES (?)", (key,)),
            ("execute", "UPDATE parent SET n = n + 30 * :key", {"key": key}),
            ("execute", "DELETE FROM parent WHERE id = ?", (key,)),
            ("execute", "DELETE FROM late"),
            ("execute", "SELECT * FROM parent LEFT JOIN child ON parent = id ORDER BY id"),
            ("execute", generator.choice(["BEGIN", "BEGIN IMMEDIATE", "COMMIT", "END", "ROLLBACK"])),
            ("execute", f"SAVEPOINT {savepoint}"),
            ("execute", f"RELEASE {savepoint}"),
            ("execute", f"ROLLBACK TO {savepoint}"),
            ("execute", f"PRAGMA foreign_keys = {key % 2}"),
            ("execute", "PRAGMA foreign_keys"),
            ("executemany", "INSERT INTO parent (id) VALUES (?)", [(key + 1,), (key,)]),
            ("executescript", f"DELETE FROM late; BEGIN; INSERT INTO child VALUES ({key})"),
            ("commit",),
            ("rollback",),
        ]
    )


@pytest.mark.parametrize("isolation_level", ["", "IMMEDIATE", None])
@pytest.mark.parametrize("seed", range(30 if os.environ.get("SYNCLINE_LONG") else 1))
def test_random_calls(twins, isolation_level, seed):
    both = twins(isolation_level=isolation_level)
    generator = random.Random(f"{seed} {isolation_level}")
    for _ in range(400):
        both(*random_call(generator))
