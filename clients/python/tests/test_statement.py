"""The driver reads SQL as SQLite does. `sqlite3` is the oracle, and no node is needed."""

import collections
import contextlib
import random
import sqlite3

import pytest

from syncline.sqlalchemy.migrations import _DROP_TABLE, _unquote
from syncline.statement import Kind, classify

ROUNDS = 1000
FRAGMENTS = [*";'\"`[]/*\\\n\r\xa0", "--", "/*", "*/", " :x ", " delete ", " to ", " changes() "]


@pytest.fixture
def plain():
    with contextlib.closing(sqlite3.connect(":memory:", isolation_level=None, cached_statements=0)) as connection:
        yield connection


@pytest.fixture
def rng():
    return random.Random(1)


def noise(rng):
    return "".join(rng.choices(FRAGMENTS, k=rng.randrange(6)))


def spaced(rng, *words):
    """Joins words with random white space and comments."""
    sql = ""
    for word in words:
        block = "/*" + noise(rng).replace("*/", "* /") + "*/"
        line = "--" + noise(rng).replace("\n", "") + "\n"
        sql += rng.choice([block, line, " ", "\r\n", "\f", " \ufeff"]) + word
    return sql + rng.choice(["", ";", "-- :x", "/*/ :x"])


def name(rng):
    quote = rng.choice("'\"`")
    quoted = quote + noise(rng).replace(quote, quote * 2) + quote
    bracketed = "[" + noise(rng).replace("]", "") + "]"
    return rng.choice([quoted, bracketed, rng.choice(["a$to", "€$b", "\xa0delete", "to€"])])


def parameter(rng):
    suffix = "(" + "".join(noise(rng).replace(")", "").split()) + ")"
    return rng.choice("$:@#") + rng.choice(["a", "delete", "a::b", "€", "a\xa0b"]) + rng.choice(["", suffix])


def test_parameters_are_those_that_sqlite_binds(plain, rng):
    for _ in range(ROUNDS):
        sql = spaced(rng, "SELECT", parameter(rng), "AS", name(rng), ",", ":last")
        asked = collections.defaultdict(int)
        plain.execute(sql, asked)
        assert [found[1:] for found in classify(sql).parameter_names] == list(asked), sql


def test_a_with_statement_is_a_query_unless_it_writes(plain, rng):
    plain.execute("CREATE TABLE t (x)")
    bodies = [
        "SELECT replace(1,2,3)",
        "REPLACE INTO t SELECT 1",
        "INSERT INTO t SELECT 1",
        "DELETE FROM t",
        "UPDATE t SET x=1",
    ]
    for _ in range(ROUNDS):
        sql = spaced(rng, "WITH", name(rng), "AS (SELECT", parameter(rng), ")", *rng.choice(bodies).split())
        has_columns = plain.execute(sql, collections.defaultdict(int)).description is not None
        assert (classify(sql).kind is Kind.QUERY) == has_columns, sql


def test_a_rollback_is_whole_if_it_ends_the_transaction(plain, rng):
    for _ in range(ROUNDS):
        plain.execute("SAVEPOINT s")
        sql = spaced(rng, "ROLLBACK", "TRANSACTION", name(rng), rng.choice(["", "TO s"]))
        plain.execute(sql)
        assert (classify(sql).kind is Kind.ROLLBACK) != plain.in_transaction, sql


def test_two_spellings_name_the_same_savepoint_if_they_do_in_sqlite(plain, rng):
    names = ["ab", "AB", "[aB]", "'a''b'", '"a\'b"', "[a'b]", "`a``b`", "[a`b]", "b", "é", "É"]
    for first in names:
        for second in names:
            savepoint = spaced(rng, "SAVEPOINT", first)
            rollback = spaced(rng, "ROLLBACK", "TO", rng.choice(["", "SAVEPOINT"]), second)
            plain.execute(savepoint)
            is_same = classify(savepoint).savepoint == classify(rollback).savepoint
            with contextlib.nullcontext() if is_same else pytest.raises(sqlite3.OperationalError):
                plain.execute(rollback)
            plain.rollback()


def test_session_functions_are_those_that_sqlite_calls(plain, rng):
    plain.create_function("changes", 0, lambda: 1)
    plain.create_function("a$changes", 0, lambda: 0)
    for _ in range(ROUNDS):
        function = rng.choice(["CHANGES", '"changes"', "[changes]", "`changes`", "a$changes"])
        sql = spaced(rng, "SELECT", function, "(", ")", name(rng))
        assert len(classify(sql).session_functions) == plain.execute(sql).fetchone()[0], sql


def test_comments_and_semicolons_are_empty(plain, rng):
    for _ in range(ROUNDS):
        sql = spaced(rng, "", ";", rng.choice(["", "SELECT 1"]))
        assert (classify(sql).kind is Kind.EMPTY) == (plain.execute(sql).description is None), sql


def test_migrations_know_which_table_is_dropped(plain, rng):
    for _ in range(ROUNDS):
        table = name(rng)
        plain.execute(f"CREATE TABLE {table} (x)")
        [(stored,)] = plain.execute("SELECT name FROM sqlite_master")
        sql = spaced(rng, "DROP", "TABLE", *rng.choice([[], ["IF", "EXISTS"], ["main", "."]]), table)
        plain.execute(sql)
        assert _unquote(_DROP_TABLE.match(sql)[1]) == stored, sql
