"""Compares the rows of two engines without Syncline's code."""

import json
from collections import Counter
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

from node import wait_until
from sessions import DRIVER_ERRORS


def as_timestamp(value):
    moment = datetime.fromisoformat(str(value))
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


def as_duration(value):
    if isinstance(value, timedelta):
        return value
    hours, minutes, seconds = map(float, str(value).lstrip("-").split(":"))
    duration = timedelta(hours=hours, minutes=minutes, seconds=seconds)
    return -duration if str(value).startswith("-") else duration


def as_document(value):
    return json.dumps(json.loads(value) if isinstance(value, str) else value, sort_keys=True, default=str)


# If one driver returns such a type for a column, the values of both sides are read as that type.
CONVERSIONS = {
    Decimal: lambda value: Decimal(str(value)),
    datetime: as_timestamp,
    date: as_timestamp,
    time: as_duration,
    timedelta: as_duration,
    UUID: lambda value: UUID(bytes=value) if isinstance(value, bytes) else UUID(str(value)),
    dict: as_document,
    list: as_document,
}


def comparable_column(values):
    types = set(map(type, values))
    for kind, convert in CONVERSIONS.items():
        if kind in types:
            return [None if value is None else convert(value) for value in values]
    return values


def assert_same_rows(table, wanted, found):
    columns = [comparable_column(values) for values in zip(*wanted, *found, strict=True)]
    rows = list(zip(*columns, strict=True))
    in_a = Counter(rows[: len(wanted)])
    in_b = Counter(rows[len(wanted) :])
    assert in_a == in_b, f"{table} differs: B lacks {sample(in_a - in_b)}, and has extra {sample(in_b - in_a)}"


def sample(rows):
    return f"{rows.total()} rows {[f'{row!r:.150}' for row in list(rows)[:4]]}"


def read_columns(session, table, columns, condition=None):
    """Reads B's rows with A's columns. A missing table or column is a difference."""
    try:
        rows = session.sql(f"SELECT * FROM {table} WHERE {condition or 'true'}")
        names = [name.lower() for name in session.columns]
        places = [names.index(name.lower()) for name in columns]
    except (*DRIVER_ERRORS, ValueError) as error:
        raise AssertionError(f"{table} differs: {error}") from error
    return [tuple(row[place] for place in places) for row in rows]


def assert_equal(a, b, tables=None):
    """B may have further tables and columns."""
    tables = tables or a.tables()
    assert tables, "A has no tables"
    with closing(a.connect()) as source, closing(b.connect()) as copy:
        for table in tables:
            wanted = source.sql(f"SELECT * FROM {a.quoted(table)}")
            assert_same_rows(table, wanted, read_columns(copy, b.quoted(table), source.columns))


def wait_equal(a, b, tables=None):
    wait_until("B equals A", lambda: assert_equal(a, b, tables) is None)
