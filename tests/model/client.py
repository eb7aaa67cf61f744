"""A client's open transaction: a plain copy of the tables, and a log of what it does to them."""

import random
from collections.abc import Iterable

from data import (
    KEY,
    Name,
    Reference,
    State,
    Step,
    Text,
    Values,
    Write,
    references,
    row_names,
)

COUNTED_TABLES = ("topics", "labels")  # triggers count their rows in `totals`
TOTAL = "all"


class NothingToDo(Exception):
    """The tables have no row, or no free name, for the chosen action."""


class Client:
    def __init__(self, view: State, writer: str, transaction: int, dice: random.Random) -> None:
        self.view = view
        self.writer = writer
        self.id = transaction
        self.dice = dice
        self.users = view.users
        self.rows = {name: table.content() for name, table in view.tables.items()}
        self.operations: list[Write | Step] = []
        # For the oracle.
        self.resolved_owners: set[int] = set()  # it overwrote or removed their versions
        self.hits = 0

    def choose(self, options: Iterable[str]) -> str:
        ordered = sorted(options)
        if not ordered:
            raise NothingToDo
        return self.dice.choice(ordered)

    def pick(self, table: str, other_than: str | None = None) -> str:
        return self.choose(self.rows[table].keys() - {other_than})

    def free_name(self, table: str) -> str:
        """Returns the first free key of a few, so that writers collide."""
        return self.choose(sorted(set("pqrs") - self.rows[table].keys())[:1])

    def free_value(self, column: str) -> str:
        taken = {values[column] for values in self.rows[self.users].values()}
        return self.choose(set("tuvwxy") - taken)

    def generated_key(self, table: str) -> str:
        number = 0
        while f"{self.writer}{number}" in self.rows[table]:
            number += 1
        return f"{self.writer}{number}"

    def new_texts(self, table: str) -> Values:
        columns = self.view.tables[table].columns
        return {column: Text(self.id, meaning, self.id) for column, meaning in columns.items()}

    def owner(self, table: str, key: str) -> int:
        born: Text = self.rows[table][key]["born"]
        return born.owner

    def refer_to_user(self, key: str, column: str = KEY) -> Reference:
        value = key if column == KEY else self.rows[self.users][key][column]
        return Reference("users", column, value, self.owner(self.users, key))

    def insert(self, table: str, key: str, values: Values, said_ignore: bool = False) -> None:
        self.write(Write(table, None, key, {}, values, said_ignore))

    def update(self, table: str, key: str, values: Values, new_key: str | None = None) -> None:
        before = self.rows[table][key]
        self.write(Write(table, key, new_key or key, before, before | values))

    def add(self, table: str, key: str, column: str, amount: int) -> None:
        self.update(table, key, {column: self.rows[table][key][column] + amount})

    def delete(self, table: str, key: str) -> None:
        if table == self.users:
            self.resolved_owners.add(self.owner(table, key))
        self.write(Write(table, key, None, self.rows[table][key], {}))

    def delete_children(self, table: str, key: str) -> None:
        for child in self.children(row_names(table, key, self.rows[table][key])):
            self.delete_children(child.table, child.value)
            self.delete(child.table, child.value)

    def children(self, parents: set[Name]) -> list[Name]:
        found = []
        for table, rows in self.rows.items():
            for key, values in rows.items():
                if any(self.view.parent(it) in parents for it in references(values)):
                    found.append(Name(table, KEY, key))
        return found

    def update_user_references(self) -> None:
        """Points each reference at its user's current key or handle, as ON UPDATE CASCADE does."""
        keys = {self.owner(self.users, key): key for key in self.rows[self.users]}
        for table in ("orders", "posts"):
            for key, values in list(self.rows[table].items()):
                old = values["user"]
                if old.owner in keys:
                    new = self.refer_to_user(keys[old.owner], old.column)
                    if new != old:
                        self.update(table, key, {"user": new})

    def write(self, write: Write) -> None:
        """Logs a write, and runs the triggers that count rows."""
        rows = self.rows[write.table]
        if write.old_key is not None:
            del rows[write.old_key]
        if write.new_key is not None:
            rows[write.new_key] = write.after
        is_counted = write.table in COUNTED_TABLES and write.old_key != write.new_key
        self.operations.append(write._replace(fired_trigger=is_counted or write.table == "lines"))

        if is_counted:
            self.add("totals", TOTAL, "count", -1 if write.new_key is None else 1)
        if "order" in write.before:
            self.add("orders", write.before["order"].value, "count", -1)
        if "order" in write.after:
            self.add("orders", write.after["order"].value, "count", 1)
