"""A transaction at its place in the stream: what its writer saw, and the marks that say so."""

from clauses import Clause, Clauses
from data import (
    HANDLE,
    Kind,
    Mark,
    Message,
    Name,
    Row,
    Stamp,
    State,
    Version,
    Write,
)


class Held(Exception):
    """The transaction does not apply. The argument is the reason."""


class Transaction:
    def __init__(self, start: State, message: Message, time: int, clauses: Clauses) -> None:
        self.start = start
        self.message = message
        self.clauses = clauses
        self.stamp = Stamp(time, message.writer)
        self.state = start.copy()
        self.place = len(start.stream) + 1
        self.seen = self.count_seen()
        self.is_late = self.seen < start.horizon
        self.writes = [write for write in message.operations if isinstance(write, Write)]
        # Keys that a row gave up here. One that has a row again at the end has passed.
        self.released: set[Name] = set()
        self.parents: set[Name] = set()

    def count_seen(self) -> int:
        """Returns -1 if the writer read another stream."""
        count = len(self.message.seen)
        # The stream's digests are not kept behind the horizon.
        if count < self.start.horizon or not self.has(Clause.SAME_STREAM):
            return count
        return count if self.start.stream[:count] == self.message.seen else -1

    def has(self, clause: Clause) -> bool:
        return clause in self.clauses

    def hold_if(self, clause: Clause, condition: bool) -> None:
        if condition and self.has(clause):
            raise Held(clause.name)

    def marks(self, name: Name, *kinds: Kind) -> list[Mark]:
        return [mark for mark in self.state.marks.get(name, ()) if mark.kind in kinds]

    def mark(self, name: Name, kind: Kind) -> None:
        if name.column == HANDLE and not self.has(Clause.UNIQUE_MARKS):
            return
        kept = self.state.marks.get(name, ())
        if kind is Kind.BORN:
            kept = tuple(mark for mark in kept if mark.kind not in (Kind.BORN, Kind.JOINED))
        new = Mark(kind, self.place, self.message.id, self.message.writer)
        self.state.marks[name] = (*kept, new)

    def saw(self, mark: Mark) -> bool:
        if mark.place <= self.seen or mark.transaction == self.message.id:
            return True
        if self.has(Clause.PENDING):
            return mark.transaction in self.message.pending
        return mark.writer == self.message.writer

    def saw_version(self, version: Version) -> bool:
        trusts_count = not self.is_late or not self.has(Clause.LATE_VERSIONS)
        if trusts_count and version.place <= self.seen:
            return True
        if self.has(Clause.VERSIONS_PENDING):
            return version.value.transaction in self.message.pending
        return version.writer == self.message.writer

    def has_unseen(self, name: Name, kind: Kind) -> bool:
        return not all(self.saw(mark) for mark in self.marks(name, kind))

    def has_pending(self, name: Name, kind: Kind, after: int = 0) -> bool:
        """Whether the writer's tables showed such a mark's transaction as unconfirmed."""
        since = max(after, self.seen)
        return any(mark.place > since and self.saw(mark) for mark in self.marks(name, kind))

    def seen_insertions(self, name: Name) -> list[Mark]:
        return [mark for mark in self.marks(name, Kind.BORN, Kind.JOINED) if self.saw(mark)]

    def is_same_row(self, name: Name) -> bool:
        return not self.marks(name, Kind.BORN) or bool(self.seen_insertions(name))

    def builds_on_held_row(self, name: Name) -> bool:
        # An own insertion that applied later makes the held one irrelevant.
        inserted = max((mark.place for mark in self.seen_insertions(name)), default=0)
        return self.has_pending(name, Kind.HELD, after=inserted)

    def missed_drop(self, name: Name) -> bool:
        creations = [mark.place for mark in self.marks(name, Kind.CREATED) if self.saw(mark)]
        created = max(creations, default=0)
        drops = self.marks(name, Kind.DROPPED)
        return any(mark.place > created and not self.saw(mark) for mark in drops)

    def has_recent_rename(self, table: str) -> bool:
        """Whether marks that the writer has not seen may lie under the table's former name."""
        renames = self.marks(Name(table), Kind.RENAMED)
        return any(self.seen < mark.place < self.place for mark in renames)

    def check_versions_seen(self, row: Row) -> None:
        self.hold_if(Clause.VERSIONS_DELETE, not all(map(self.saw_version, row.versions)))

    def put_row(self, table: str, key: str, row: Row | None) -> None:
        rows = dict(self.state.tables[table].rows)
        if row is None:
            del rows[key]
        else:
            rows[key] = row
        self.state.tables[table] = self.state.tables[table]._replace(rows=rows)
