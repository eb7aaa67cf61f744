"""Values, tables, transactions and the merged state. Tables and rows are immutable."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, NamedTuple

SECOND = 1000
CLOCK_TOLERANCE = 5 * SECOND
WRITERS = ("a", "b", "c")

# Column rules. Every other column is `last-writer`.
SUMS = frozenset({"balance", "count", "hits"})
VERSIONS = "bio"
TOGETHER = frozenset({"city", "country"})

# Constraints. A foreign key refers to a table's KEY or to the UNIQUE column HANDLE.
KEY = "key"
HANDLE = "handle"
UNIQUE = (HANDLE, "phone")

Values = dict[str, Any]  # by column; NULL is left out


class Text(NamedTuple):
    """A value that is written once. Its fields tell the oracle where it belongs."""

    owner: int  # the transaction that first inserted its row
    meaning: str
    transaction: int


@dataclass(frozen=True)
class Reference:
    """A value under a foreign key."""

    table: str  # as first named: see `State.parent`
    column: str
    value: str
    owner: int = field(default=0, compare=False)  # for the oracle: the row that the client meant


class Name(NamedTuple):
    """What carries marks: a table, a column, or one value of KEY or HANDLE."""

    table: str
    column: str = ""
    value: str = ""


class Kind(Enum):
    BORN = auto()  # a row took this key
    JOINED = auto()  # an insert met the row and joined it
    MOVED = auto()  # the row left for another key
    HELD = auto()  # a held transaction gave a row this key, or altered this table
    REFERRED = auto()  # a reference to this key was written
    UNLINK_HELD = auto()  # a held transaction removed a reference to this key
    CREATED = auto()
    DROPPED = auto()
    RENAMED = auto()  # on the new name


class Mark(NamedTuple):
    kind: Kind
    place: int
    transaction: int
    writer: str


class Stamp(NamedTuple):
    time: int = 0
    writer: str = ""


class Version(NamedTuple):
    """A value that lost in a `versions` column."""

    value: Text
    place: int  # where it was listed
    writer: str


class Row(NamedTuple):
    values: Values
    stamps: dict[str, Stamp] = {}
    versions: tuple[Version, ...] = ()


class Table(NamedTuple):
    # The columns that hold a Text, each with its meaning. Only the oracle reads the meanings.
    columns: dict[str, str] = {}
    rows: dict[str, Row] = {}
    history: tuple[int, ...] = ()  # the transactions that altered it; a hash in practice

    def content(self) -> dict[str, Values]:
        """Stands for the table's digest."""
        return {key: row.values for key, row in self.rows.items()}


class Write(NamedTuple):
    """An insert has no old key, a delete no new key."""

    table: str
    old_key: str | None
    new_key: str | None
    before: Values
    after: Values
    said_ignore: bool = False  # OR IGNORE or DO NOTHING
    fired_trigger: bool = False


class AddColumn(NamedTuple):
    table: str
    column: str
    meaning: str


class DropColumn(NamedTuple):
    table: str
    column: str


class CreateTable(NamedTuple):
    table: str
    columns: dict[str, str]


class DropTable(NamedTuple):
    table: str


class RenameTable(NamedTuple):
    table: str
    new_name: str


class Rebuild(NamedTuple):
    """Creates a table, fills it, drops the old one, and gives the new one its name."""

    table: str
    rows: dict[str, Values]
    meanings: dict[str, str]  # of the columns that are new or transformed
    dropped_column: str = ""


Step = AddColumn | DropColumn | CreateTable | DropTable | RenameTable | Rebuild


class Entry(NamedTuple):
    """What the stream's digest covers of one record."""

    transaction: int
    arrival: int = 0  # only where it replaces the transaction's time


class Message(NamedTuple):
    """A transaction, or a watermark if it has no operations."""

    id: int
    writer: str
    time: int
    seen: tuple[Entry, ...]  # the stream as its writer had read it; in practice count and digest
    pending: frozenset[int]  # the own unconfirmed transactions that its writer's tables showed
    # The tables at its start. In practice a message carries only hashes: of a table's history,
    # of the schema if it renames, and of the rows that it drops.
    tables: dict[str, Table]
    operations: tuple[Write | Step, ...] = ()
    removes: str = ""  # a writer that stops counting for the horizon


class Record(NamedTuple):
    message: Message
    arrival: int  # by the queue's clock

    def is_far_ahead(self) -> bool:
        return self.message.time > self.arrival + CLOCK_TOLERANCE


@dataclass
class State:
    tables: dict[str, Table]
    users: str = "users"  # that table's current name
    marks: dict[Name, tuple[Mark, ...]] = field(default_factory=dict)
    stream: tuple[Entry, ...] = ()
    heard: dict[str, int] = field(default_factory=lambda: dict.fromkeys(WRITERS, 0))
    horizon: int = 0  # the lowest `seen` in `heard`; it never falls
    newest_time: int = 0

    def copy(self) -> State:
        return State(
            dict(self.tables),
            self.users,
            dict(self.marks),
            self.stream,
            self.heard,
            self.horizon,
            self.newest_time,
        )

    def parent(self, reference: Reference) -> Name:
        """Foreign keys follow a renamed table."""
        table = self.users if reference.table == "users" else reference.table
        return Name(table, reference.column, reference.value)

    def find(self, name: Name) -> Row | None:
        rows = self.tables[name.table].rows
        if name.column == KEY:
            return rows.get(name.value)
        for row in rows.values():
            if row.values.get(name.column) == name.value:
                return row
        return None

    def all_rows(self) -> list[Row]:
        return [row for table in self.tables.values() for row in table.rows.values()]


def references(values: Values) -> list[Reference]:
    return [value for value in values.values() if isinstance(value, Reference)]


def row_names(table: str, key: str | None, values: Values) -> set[Name]:
    """The names by which a foreign key can refer to a row."""
    if key is None:
        return set()
    names = {Name(table, KEY, key)}
    if HANDLE in values:
        names.add(Name(table, HANDLE, values[HANDLE]))
    return names
