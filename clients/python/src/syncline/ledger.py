"""Remembers who wrote in a connection's transaction, so that everybody whose write is lost gets an error.

Callers that share a connection share its transaction, and any of them can end it. Unless it commits, each of its
writers gets a `_Loss`, and so does each writer after a savepoint that is rolled back. That caller's next write fails,
so that the rest of its work does not go on without the beginning, and so does its commit. A loss is settled when its
caller rolls back, or receives the error that ends its transaction. So a single caller sees what `sqlite3` would show.

A caller that only possibly continues a writer's work (see `callers`) gets the error too, unless somebody already has.
It does not settle the loss, which the writer or its heir still gets.

Left out: the ledger does not separate the callers. A commit stores everybody's writes, so an error says nothing about
writes that another caller had committed before.
"""

import copy
import enum
import weakref
from dataclasses import dataclass, field

from .callers import Caller, Origin, Relation
from .errors import Error

_MIN_COMPACTION_SIZE = 32


class _State(enum.IntEnum):
    """Ordered by how much the loss still demands."""

    REPEATED = enum.auto()
    """The error may have reached nobody, or the wrong caller. Every commit fails until a write or a rollback."""
    REPORTED = enum.auto()
    """The commit fails."""
    UNREPORTED = enum.auto()
    """The next write and the commit fail."""


@dataclass(frozen=True)
class _Loss:
    error: Error
    state: _State


@dataclass
class _Level:
    """The part of the transaction from a savepoint, or from the beginning, to the next savepoint."""

    savepoint: str | None
    writers: set[Caller] = field(default_factory=set)


class Ledger:
    """Only the holder of the connection's lock may change it."""

    def __init__(self) -> None:
        self.has_seen_overlap = False
        """Whether two calls have ever overlapped, which proves that the connection is shared, not handed over."""
        self._levels = [_Level(None)]
        self._losses: dict[Caller, _Loss] = {}
        # Callers whose transaction has ended with an error, so that their rollback() would come too late for it.
        # Until its next call, each keeps the error that it may have missed.
        self._failed: weakref.WeakKeyDictionary[Caller, Error | None] = weakref.WeakKeyDictionary()
        self._compaction_size = _MIN_COMPACTION_SIZE

    def record_call(self, caller: Caller) -> None:
        """The caller goes on after its failure, or after that of the caller that started it."""
        if self._failed:
            self._failed.pop(caller, None)
            self._failed.pop(caller.heir or caller, None)

    def record_write(self, origin: Origin) -> None:
        origin.caller.last_write = origin.time
        level = self._levels[-1]
        level.writers.add(origin.caller)
        if len(level.writers) + len(self._losses) > self._compaction_size:
            self._compact()

    def record_savepoint(self, name: str) -> None:
        self._levels.append(_Level(name))

    def record_release(self, name: str) -> None:
        index = self._find(name)
        writers = self._take_writers(index)
        self._levels[max(index - 1, 0)].writers |= writers
        del self._levels[max(index, 1) :]

    def record_rollback_to(self, name: str, caller: Caller, error: Error) -> None:
        losses = dict.fromkeys(self._take_writers(self._find(name)), _Loss(error, _State.UNREPORTED))
        for writer, loss in _settled(losses, caller).items():
            self._add(writer, loss)

    def record_end(self, error: Error | None) -> None:
        """The transaction has ended, and `error` is what its writers must learn."""
        writers = self._take_writers(0)
        if error is not None:
            # The copy has no traceback, which would keep the connection alive.
            loss = _Loss(copy.copy(error), _State.UNREPORTED)
            for writer in writers:
                self._add(writer, loss)

    def record_cancelled_commit(self, caller: Caller, error: Error) -> None:
        self.record_failure(caller, may_be_missed=False)
        self._add(caller, _Loss(copy.copy(error), _State.REPEATED))

    def record_failure(self, caller: Caller, may_be_missed: bool) -> None:
        """A call has raised the error that ends the caller's transaction."""
        self._failed[caller] = self.commit_error(caller) if may_be_missed else None
        repeated = {
            writer: _Loss(loss.error, _State.REPEATED)
            for writer, loss in self._losses_of(caller)
            if loss.state is _State.REPEATED or (writer.has_ended and writer.heir is not caller)
        }
        self._losses = repeated | _settled(self._losses, caller)

    def record_rollback(self, caller: Caller) -> None:
        """A task may roll back for the task that started it, or after a failure of its own that nobody awaits."""
        unconfirmed = {
            writer: _Loss(loss.error, _State.REPEATED)
            for writer, loss in self._losses_of(caller)
            if caller.is_task and caller is not writer
            if loss.state is _State.UNREPORTED and not writer.has_ended
        }
        self._losses = unconfirmed | _settled(self._losses, caller)
        self.record_call(caller)

    def report(self, caller: Caller) -> Error | None:
        """Before a write, returns the error of a loss that nobody has reported yet."""
        errors = []
        for writer, loss in self._losses_of(caller):
            if loss.state is _State.REPEATED:
                del self._losses[writer]
            elif _is_unreported(writer, loss):
                self._losses[writer] = _Loss(loss.error, _State.REPORTED)
                errors.append(loss.error)
        if not errors:
            return None
        self._add(caller, _Loss(_gravest(errors), _State.REPORTED))
        return copy.copy(_gravest(errors))

    def commit_error(self, caller: Caller) -> Error | None:
        errors = [loss.error for _, loss in self._losses_of(caller)]
        return copy.copy(_gravest(errors) if errors else self._failed.get(caller))

    def has_lost_transaction(self, caller: Caller) -> bool:
        return any(loss.state is not _State.REPEATED for _, loss in self._losses_of(caller))

    def has_open_writes(self, caller: Caller) -> bool:
        return any(caller.relation_to(writer) is not Relation.NONE for writer in self._writers())

    def is_left_behind(self, caller: Caller) -> bool:
        """Whether the caller's transaction is gone, and other callers are at work in a new one.

        Its rollback must then spare the new one. Otherwise each loss would cause the next, for as long as there is
        load. To spare a caller's own writes would be far worse, so this needs proof that there are several callers.
        """
        if not self.has_seen_overlap or not (caller in self._failed or self._losses_of(caller)):
            return False
        return any(not writer.has_ended for writer in self._writers()) and not self.has_open_writes(caller)

    def _writers(self) -> set[Caller]:
        return set().union(*(level.writers for level in self._levels))

    def _losses_of(self, caller: Caller) -> list[tuple[Caller, _Loss]]:
        found = []
        # `in_transaction` reads without the lock.
        for writer, loss in self._losses.copy().items():
            relation = caller.relation_to(writer)
            is_news = _is_unreported(writer, loss) or loss.state is _State.REPEATED
            if relation is Relation.SAME or (relation is Relation.POSSIBLE and is_news):
                found.append((writer, loss))
        return found

    def _find(self, savepoint: str) -> int:
        """An unknown savepoint comes from the script that began the transaction, so it precedes the known ones."""
        return next((i for i in reversed(range(len(self._levels))) if self._levels[i].savepoint == savepoint), 0)

    def _take_writers(self, index: int) -> set[Caller]:
        """Empties the level, and removes the later ones."""
        writers: set[Caller] = set().union(*(level.writers for level in self._levels[index:]))
        self._levels[index:] = [_Level(self._levels[index].savepoint)]
        return writers

    def _add(self, writer: Caller, loss: _Loss) -> None:
        other = self._losses.get(writer, loss)
        self._losses[writer] = _Loss(_gravest([loss.error, other.error]), max(loss.state, other.state))

    def _compact(self) -> None:
        """Keeps the ledger in proportion to the callers that still run."""
        for level in self._levels:
            level.writers = set(_representatives(level.writers).values())
        losses = self._losses
        compacted = Ledger()
        for writer, representative in _representatives(set(losses)).items():
            compacted._add(representative, losses[writer])
        self._losses = compacted._losses
        self._compaction_size = _MIN_COMPACTION_SIZE + 2 * (len(self._levels[-1].writers) + len(self._losses))


def _is_unreported(writer: Caller, loss: _Loss) -> bool:
    """Whoever waited for a cancelled writer has had an exception instead."""
    return loss.state is _State.UNREPORTED and not writer.was_cancelled


def _settled(losses: dict[Caller, _Loss], caller: Caller) -> dict[Caller, _Loss]:
    """The losses that remain when the caller knows that its writes are gone."""
    remaining = {}
    for writer, loss in losses.items():
        match caller.relation_to(writer):
            case Relation.NONE:
                remaining[writer] = loss
            case Relation.POSSIBLE:
                is_still_owed = not writer.has_ended or writer.heir is not None
                if is_still_owed and loss.state is not _State.REPEATED:
                    remaining[writer] = _Loss(loss.error, _State.REPORTED)
            case Relation.SAME:
                pass
    return remaining


def _representatives(writers: set[Caller]) -> dict[Caller, Caller]:
    """Of the ended writers with the same heir, the oldest is related to everybody to whom any of them is."""
    oldest: dict[tuple[Caller | None, bool], Caller] = {}
    return {
        writer: oldest.setdefault((writer.heir, writer.was_cancelled), writer) if writer.has_ended else writer
        for writer in sorted(writers, key=lambda writer: writer.first_seen)
    }


def _gravest(errors: list[Error]) -> Error:
    """An application repeats a transaction that was rolled back, which is wrong if some of it may have committed."""
    return next((error for error in errors if error.code != "TRANSACTION_ROLLED_BACK"), errors[0])
