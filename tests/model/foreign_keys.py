"""Keeps each reference with the row that its writer meant."""

from clauses import Clause
from data import Kind, Name, Reference, references
from transaction import Transaction

PARENT_TABLES = ("orders", "tags", "labels")  # and the table of users


def write_reference(transaction: Transaction, reference: Reference) -> None:
    parent = transaction.state.parent(reference)
    altered_by_held = transaction.has_pending(Name(parent.table), Kind.HELD)
    transaction.hold_if(Clause.HELD_PARENT_TABLE, altered_by_held)
    transaction.hold_if(Clause.RENAMED_PARENT, transaction.has_recent_rename(parent.table))
    transaction.hold_if(Clause.HELD_ROW, transaction.builds_on_held_row(parent))
    transaction.hold_if(Clause.SAME_PARENT, not transaction.is_same_row(parent))
    if transaction.is_late:
        transaction.hold_if(Clause.LATE_PARENT, not transaction.seen_insertions(parent))
    transaction.mark(parent, Kind.REFERRED)
    transaction.parents.add(parent)


def check_references(transaction: Transaction) -> None:
    """Runs at the transaction's end."""
    state = transaction.state
    parents = set(transaction.parents)
    if transaction.released:
        for row in state.all_rows():
            parents.update(map(state.parent, references(row.values)))
        parents &= transaction.parents | transaction.released
    is_dangling = any(state.find(parent) is None for parent in parents)
    transaction.hold_if(Clause.FOREIGN_KEY, is_dangling)

    for name in sorted(transaction.released):
        is_parent = name.table == state.users or name.table in PARENT_TABLES
        if is_parent and state.find(name) is not None:
            check_passing(transaction, name)


def check_passing(transaction: Transaction, name: Name) -> None:
    """A key has passed to another row, so the writer must have known every reference to it."""
    transaction.hold_if(Clause.REFERRED, transaction.has_unseen(name, Kind.REFERRED))
    transaction.hold_if(Clause.UNLINK_HELD, transaction.has_pending(name, Kind.UNLINK_HELD))
    transaction.hold_if(Clause.LATE_PASSING, transaction.is_late)
    transaction.hold_if(Clause.RENAMED_PASSING, transaction.has_recent_rename(name.table))
