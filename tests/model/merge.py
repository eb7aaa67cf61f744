"""Gives each transaction its verdict, from the stream alone."""

from typing import NamedTuple

from clauses import Clause, Clauses
from data import (
    CreateTable,
    Entry,
    Kind,
    Message,
    Name,
    Record,
    RenameTable,
    State,
    Write,
    references,
    row_names,
)
from foreign_keys import check_references
from rows import apply_write
from schema import apply_step, check_table
from transaction import Held, Transaction

PERMANENT_MARKS = (Kind.CREATED, Kind.DROPPED)


class Outcome(NamedTuple):
    state: State
    held: str | None  # the reason


def merge_record(state: State, record: Record, clauses: Clauses) -> Outcome:
    """Judges a transaction at its final place."""
    time = effective_time(state, record, clauses)
    transaction = Transaction(state, record.message, time, clauses)
    outcome = judge(transaction)
    outcome.state.stream += (digest_entry(record, clauses),)
    advance_horizon(outcome.state, record.message, transaction.seen)
    return outcome


def apply_unconfirmed(state: State, message: Message, clauses: Clauses) -> Outcome:
    """Judges a writer's own transaction on top of its tables."""
    outcome = judge(Transaction(state, message, message.time, clauses))
    outcome.state.stream += (Entry(message.id),)
    return outcome


def digest_entry(record: Record, clauses: Clauses) -> Entry:
    # A record that the queue lost arrives again at another time, perhaps at the same place.
    if record.is_far_ahead() and Clause.CLAMP_IN_DIGEST in clauses:
        return Entry(record.message.id, record.arrival)
    return Entry(record.message.id)


def effective_time(state: State, record: Record, clauses: Clauses) -> int:
    if not record.is_far_ahead() or Clause.CLAMP not in clauses:
        return record.message.time
    if Clause.CLAMP_ABOVE_NEWEST not in clauses:
        return record.arrival
    return max(record.arrival, state.newest_time + 1)


def judge(transaction: Transaction) -> Outcome:
    try:
        apply_operations(transaction)
    except Held as held:
        transaction.state = transaction.start.copy()
        mark_held(transaction)
        return Outcome(transaction.state, str(held))
    return Outcome(transaction.state, None)


def apply_operations(transaction: Transaction) -> None:
    if not transaction.message.operations:
        return
    for operation in transaction.message.operations:
        if not isinstance(operation, CreateTable):
            check_table(transaction, operation.table)
        if isinstance(operation, Write):
            apply_write(transaction, operation)
        else:
            apply_step(transaction, operation)
    check_references(transaction)
    transaction.state.newest_time = max(transaction.state.newest_time, transaction.stamp.time)


def mark_held(transaction: Transaction) -> None:
    """Marks what the writer's later transactions may have built on."""
    for operation in transaction.message.operations:
        if isinstance(operation, Write):
            mark_held_write(transaction, operation)
            continue
        transaction.mark(Name(operation.table), Kind.HELD)
        if isinstance(operation, RenameTable):
            transaction.mark(Name(operation.new_name), Kind.HELD)


def mark_held_write(transaction: Transaction, write: Write) -> None:
    # Rows that it only updated get no mark, or one held order would hold all that share its stock.
    old_names = row_names(write.table, write.old_key, write.before)
    new_names = row_names(write.table, write.new_key, write.after)
    for name in new_names - old_names:
        transaction.mark(name, Kind.HELD)
    for reference in set(references(write.before)) - set(references(write.after)):
        transaction.mark(transaction.state.parent(reference), Kind.UNLINK_HELD)


def advance_horizon(state: State, message: Message, seen: int) -> None:
    state.heard = state.heard | {message.writer: seen}
    state.heard.pop(message.removes, None)
    horizon = min(state.heard.values())
    if horizon <= state.horizon:
        return
    state.horizon = horizon
    for name, marks in list(state.marks.items()):
        kept = tuple(it for it in marks if it.place > horizon or it.kind in PERMANENT_MARKS)
        if kept:
            state.marks[name] = kept
        else:
            del state.marks[name]
