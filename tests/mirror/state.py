"""All that a mirror must carry, read by SQL alone: schema, rows with their rowids, sequences and settings."""

import re
from contextlib import closing
from dataclasses import dataclass
from functools import cache

from library import Connection, snapshot

INTERNAL_PREFIXES = ("sqlite_", "syncline_", "_syncline_")
# Copies hold STORED columns as plain ones. So does a state, which therefore has their values.
STORED_CLAUSE = re.compile(r"AS \([^()]*\) STORED")


@dataclass
class State:
    objects: dict  # (type, name): (table, sql)
    tables: dict  # name: set of rows. A hidden rowid comes first.
    sequences: dict
    settings: dict

    def differences(self, wanted):
        found = []
        for part in ("objects", "tables", "sequences", "settings"):
            own = getattr(self, part)
            other = getattr(wanted, part)
            for name in sorted(own.keys() | other.keys()):
                if own.get(name) != other.get(name):
                    found.append(f"{part} {name}: {describe(own.get(name), other.get(name))}")
        return found


@dataclass
class Shape:
    columns: list  # The names of those that are not generated.
    definitions: list  # Their types and defaults, as SQL.
    has_hidden_rowid: bool


def describe(found, wanted):
    if isinstance(found, set) and isinstance(wanted, set):
        return f"unexpected {sample(found - wanted)}, missing {sample(wanted - found)}"
    return f"{found!r:.300} instead of {wanted!r:.300}"


def sample(rows):
    first = min(rows, key=repr, default=())
    return f"{len(rows)} rows ({', '.join(f'{value!r:.40}' for value in first)})"


def assert_same(found, wanted, what):
    assert found == wanted, "\n".join([f"{what} differs from the source", *found.differences(wanted)])


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def exact(values):
    """Wraps each real in a tuple, because Python takes 1.0 for 1."""
    return tuple([(value,) if type(value) is float else value for value in values])


def has_rows(kind, sql):
    return kind == "table" and not sql.startswith("CREATE VIRTUAL")


@cache
def shape_of(name, sql):
    """Asks the newest SQLite, since the old ones lack these pragmas."""
    with closing(Connection(":memory:")) as scratch:
        scratch.add_extensions()
        scratch.script(sql)
        columns = scratch.query("SELECT name, type, dflt_value, pk FROM pragma_table_xinfo(?) WHERE NOT hidden", name)
        has_key_index = scratch.query("SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk'", name)
        is_without_rowid = scratch.value("SELECT wr FROM pragma_table_list(?)", name)
    key_is_rowid = any(key for *_, key in columns) and not has_key_index
    return Shape(
        columns=[column for column, *_ in columns],
        definitions=[f"{declared} DEFAULT ({default or 'NULL'})" for _, declared, default, _ in columns],
        has_hidden_rowid=not is_without_rowid and not key_is_rowid,
    )


def read_state(connection):
    settings = {"user_version": connection.value("PRAGMA user_version")}
    # The oldest SQLite has no such pragma.
    settings["application_id"] = sum(number for (number,) in connection.query("PRAGMA application_id"))
    state = State(objects={}, tables={}, sequences={}, settings=settings)
    for kind, name, table, sql in connection.query("SELECT type, name, tbl_name, sql FROM sqlite_master"):
        if name == "sqlite_sequence":
            # Old versions can write NULL, which they read as 0.
            state.sequences = dict(connection.query("SELECT name, coalesce(seq, 0) FROM sqlite_sequence"))
        if name.startswith(INTERNAL_PREFIXES):
            continue
        plain_sql = STORED_CLAUSE.sub("", sql)
        state.objects[kind, name] = (table, plain_sql)
        if has_rows(kind, sql):
            shape = shape_of(name, plain_sql)
            columns = ["_rowid_"] * shape.has_hidden_rowid + [quoted(column) for column in shape.columns]
            state.tables[name] = set(map(exact, connection.query(f"SELECT {', '.join(columns)} FROM {quoted(name)}")))
    return state


def state_of_file(path):
    with snapshot(path) as connection:
        return read_state(connection)
