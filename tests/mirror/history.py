"""Checks that every commit of a mirror is a state that the application committed, in the application's order."""

from contextlib import closing
from copy import deepcopy

from commits import read_commits
from library import Connection
from state import assert_same, exact, has_rows, shape_of

NOTES_TABLE = "syncline_mirror_schema"


def check_history(copy, states, forced):
    """Returns the number of commits.

    `forced` has a pair for each linearizable read: the version that it saw, and the index of the application's state
    at that time. The first pair is that of the first load.
    """
    previous, at = forced[0]
    first = previous
    replica = Replica(deepcopy(states[at]))
    check_forced(replica.state, first, states, forced)
    for version, body in read_commits(copy):
        if version <= first:
            continue
        assert version == previous + 1, f"the log goes from version {previous} to {version}"
        body.replay(replica)
        at = find_state(replica.state, version, states, at)
        check_forced(replica.state, version, states, forced)
        previous = version
    assert_same(replica.state, states[-1], f"the last commit, version {previous},")
    return previous - first


def find_state(state, version, states, start):
    if state in states[start:]:
        return states.index(state, start)
    nearest = min(range(len(states)), key=lambda index: len(state.differences(states[index])))
    summary = f"version {version} is no state of the application from {start} on; the nearest is {nearest}"
    raise AssertionError("\n".join([summary, *state.differences(states[nearest])]))


def check_forced(state, version, states, forced):
    for seen, index in forced:
        if seen == version:
            assert_same(state, states[index], f"the linearizable read of version {version}, in state {index},")


def default_value(definition):
    with closing(Connection(":memory:")) as scratch:
        scratch.script(f"CREATE TABLE probe (value {definition}); INSERT INTO probe DEFAULT VALUES")
        return scratch.value("SELECT value FROM probe")


class Replica:
    """Applies the entries of commits to a `State`. `test_exact.py` covers the notes about the source."""

    def __init__(self, state):
        self.state = state

    def insert(self, table, row):
        if table == NOTES_TABLE:
            return
        self.add(table, row)
        self.count(table, row)

    def update(self, table, before, after):
        if table == NOTES_TABLE:
            return
        self.delete(table, before)
        self.add(table, after)

    def add(self, table, row):
        assert exact(row) not in self.state.tables[table], f"{table} has an inserted row already: {row!r:.200}"
        self.state.tables[table].add(exact(row))

    def count(self, table, row):
        """A copy advances its own counter when it inserts. The programs' counted tables begin with their key."""
        _, sql = self.state.objects["table", table]
        if "AUTOINCREMENT" in sql:
            self.state.sequences[table] = max(self.state.sequences.get(table, 0), row[0])

    def delete(self, table, row):
        if table == NOTES_TABLE:
            return
        assert exact(row) in self.state.tables[table], f"{table} lacks a before-image: {row!r:.200}"
        self.state.tables[table].remove(exact(row))

    def create(self, new):
        self.state.objects[new.kind, new.name] = (new.table, new.sql)
        if has_rows(new.kind, new.sql):
            self.state.tables[new.name] = set()

    def drop(self, old):
        objects = self.state.objects
        objects.pop((old.kind, old.name), None)
        if old.kind in ("table", "view"):
            self.state.objects = {key: (table, sql) for key, (table, sql) in objects.items() if table != old.name}
            self.state.tables.pop(old.name, None)
            self.state.sequences.pop(old.name, None)

    def alter(self, pairs, dropped_column):
        for old, new in pairs:
            assert self.state.objects.pop((old.kind, old.name)) == (old.table, old.sql), f"{old} is not in the schema"
            self.state.objects[new.kind, new.name] = (new.table, new.sql)
            if has_rows(old.kind, old.sql):
                self.alter_rows(old, new, dropped_column)

    def alter_rows(self, old, new, dropped_column):
        before = shape_of(old.name, old.sql)
        after = shape_of(new.name, new.sql)
        rows = self.state.tables.pop(old.name)
        if len(after.columns) < len(before.columns):
            place = before.has_hidden_rowid + before.columns.index(dropped_column)
            rows = {row[:place] + row[place + 1 :] for row in rows}
        added = exact(map(default_value, after.definitions[len(before.columns) :]))
        self.state.tables[new.name] = {row + added for row in rows}
        if old.name in self.state.sequences:
            self.state.sequences[new.name] = self.state.sequences.pop(old.name)

    def set_sequence(self, table, _before, after):
        if after is None:
            self.state.sequences.pop(table, None)
        else:
            self.state.sequences[table] = after

    def set_setting(self, name, _before, after):
        self.state.settings[name] = after
