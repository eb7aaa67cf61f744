"""A writer: the stream up to some place, with its own unconfirmed transactions on top."""

from dataclasses import dataclass

from application import initial_state
from clauses import Clause, Clauses
from data import Message, Record, State, Text
from merge import apply_unconfirmed, digest_entry, merge_record

WAITING_REASONS = (
    Clause.RENAMED_PARENT.name,
    Clause.RENAMED_PASSING.name,
    Clause.VERSIONS_DELETE.name,
)


@dataclass
class Writer:
    """Fields are replaced, never changed, so a shallow copy is a backup."""

    name: str
    clauses: Clauses
    confirmed: State
    view: State  # what clients see
    own: tuple[Message, ...] = ()  # confirmed ones too, for the queue may lose them
    pending: frozenset[int] = frozenset()
    known_values: frozenset[Text] = frozenset()  # for the oracle: all that its clients have seen

    def begin(self, transaction: int, clock: int) -> Message:
        """Returns a message without operations."""
        time = clock
        if Clause.RISING_TIME in self.clauses:
            time = max(clock, self.view.newest_time + 1)
        seen = self.confirmed.stream
        return Message(transaction, self.name, time, seen, self.pending, self.view.tables)

    def must_wait(self, message: Message) -> bool:
        """Whether it can apply only after an own rename, or an own conflict, is confirmed."""
        held = apply_unconfirmed(self.view, message, self.clauses).held
        return held in WAITING_REASONS

    def commit(self, message: Message) -> None:
        self.own = (*self.own, message)
        self.repeat(message)

    def repeat(self, message: Message) -> None:
        if not message.operations:
            return
        outcome = apply_unconfirmed(self.view, message, self.clauses)
        self.view = outcome.state
        if outcome.held is None:
            self.pending |= {message.id}

    def publish(self, stream: list[Record], now: int, limit: int | None = None) -> None:
        published = {record.message.id for record in stream}
        missing = [message for message in self.own if message.id not in published]
        stream.extend(Record(message, now) for message in missing[:limit])

    def merge(self, stream: list[Record], limit: int | None = None) -> None:
        """Undoes the unconfirmed transactions, applies the stream, and repeats the rest."""
        place = len(self.confirmed.stream)
        end = None if limit is None else place + limit
        if self.confirmed.stream != tuple(digest_entry(it, self.clauses) for it in stream[:place]):
            # The queue has lost its tail.
            self.confirmed = initial_state()
            place = 0
        for record in stream[place:end]:
            self.confirmed = merge_record(self.confirmed, record, self.clauses).state

        self.view = self.confirmed
        self.pending = frozenset()
        merged = {entry.transaction for entry in self.confirmed.stream}
        for message in self.own:
            if message.id not in merged:
                self.repeat(message)
