"""Applies inserts, updates and deletes."""

from clauses import Clause
from data import (
    KEY,
    SUMS,
    TOGETHER,
    UNIQUE,
    VERSIONS,
    Kind,
    Name,
    Row,
    Stamp,
    Text,
    Values,
    Version,
    Write,
    references,
    row_names,
)
from foreign_keys import write_reference
from transaction import Held, Transaction


def apply_write(transaction: Transaction, write: Write) -> None:
    written = written_values(transaction, write)
    columns = transaction.state.tables[write.table].columns
    for column, value in written.items():
        if isinstance(value, Text):
            if column not in columns:
                raise Held("no such column")
            missed_drop = transaction.missed_drop(Name(write.table, column))
            transaction.hold_if(Clause.DROPPED_COLUMN, missed_drop)
    for reference in references(written):
        write_reference(transaction, reference)

    if write.old_key is not None:
        change(transaction, write, write.old_key, written)
    elif write.new_key is not None:
        insert(transaction, write, write.new_key)


def written_values(transaction: Transaction, write: Write) -> Values:
    """A column that is set to its old value is not written."""
    columns = {column for column, value in write.after.items() if write.before.get(column) != value}
    if columns & TOGETHER and transaction.has(Clause.TOGETHER):
        columns |= TOGETHER
    return {column: value for column, value in write.after.items() if column in columns}


def changes_older_sum(transaction: Transaction) -> bool:
    inserted = {(it.table, it.new_key) for it in transaction.writes if it.old_key is None}
    for write in transaction.writes:
        if (write.table, write.new_key) in inserted:
            continue
        if any(write.before.get(column) != write.after.get(column) for column in SUMS):
            return True
    return False


def insert(transaction: Transaction, write: Write, key: str) -> None:
    current = transaction.state.tables[write.table].rows.get(key)
    if current is None:
        stamps = dict.fromkeys(write.after, transaction.stamp)
        store(transaction, write.table, key, Row(write.after, stamps), former_names=set())
        return

    # The insert meets a row. It joins that row, or the transaction is held.
    transaction.hold_if(Clause.JOIN_WITHOUT_TRIGGER, write.fired_trigger)
    is_counter = bool(write.after) and write.after.keys() <= SUMS
    if is_counter and not transaction.is_late:
        totals = {column: current.values[column] + by for column, by in write.after.items()}
        transaction.put_row(write.table, key, current._replace(values=totals))
    elif write.said_ignore and current.values == write.after:
        transaction.hold_if(Clause.JOIN_WITHOUT_SUM, changes_older_sum(transaction))
    else:
        raise Held("PRIMARY KEY")
    transaction.mark(Name(write.table, KEY, key), Kind.JOINED)


def change(transaction: Transaction, write: Write, key: str, written: Values) -> None:
    name = Name(write.table, KEY, key)
    transaction.hold_if(Clause.HELD_ROW, transaction.builds_on_held_row(name))
    row = transaction.state.tables[write.table].rows.get(key)
    is_other_row = transaction.has(Clause.SAME_ROW) and not transaction.is_same_row(name)
    if row is None or is_other_row:
        miss_row(transaction, name, is_key_free=row is None)
        return

    differs = not row.values.items() <= write.before.items()
    exact_clauses = clauses_needing_exact_row(transaction, write)
    for clause in exact_clauses:
        transaction.hold_if(clause, differs)

    former_names = row_names(write.table, key, row.values)
    transaction.put_row(write.table, key, None)
    if write.new_key is None:
        transaction.check_versions_seen(row)
        transaction.released |= former_names
        return

    # A write that found the values that it saw wins over any stamp.
    row = merge_columns(transaction, row, write.before, written, wins=bool(exact_clauses))
    if write.new_key != key:
        if write.new_key in transaction.state.tables[write.table].rows:
            raise Held("PRIMARY KEY")
        transaction.mark(name, Kind.MOVED)
        if not transaction.has(Clause.VERSIONS_MOVE):
            row = row._replace(versions=())
    store(transaction, write.table, write.new_key, row, former_names)


def clauses_needing_exact_row(transaction: Transaction, write: Write) -> list[Clause]:
    clauses = []
    if write.new_key is None:
        clauses.append(Clause.EXACT_DELETE)
    if write.fired_trigger and changes_older_sum(transaction):
        clauses.append(Clause.EXACT_TRIGGER)
    if transaction.is_late:
        clauses.append(Clause.LATE_ROW)
    if transaction.has_recent_rename(write.table):
        clauses.append(Clause.RENAMED_ROW)
    return [clause for clause in clauses if transaction.has(clause)]


def miss_row(transaction: Transaction, name: Name, is_key_free: bool) -> None:
    """Holds the transaction, unless it only deletes and this row is known to be deleted."""
    only_deletes = all(write.new_key is None for write in transaction.writes)
    transaction.hold_if(Clause.WHOLE, not (only_deletes and is_key_free))
    transaction.hold_if(Clause.MOVED, transaction.has_unseen(name, Kind.MOVED))
    transaction.hold_if(Clause.LATE_ROW, transaction.is_late)
    transaction.hold_if(Clause.RENAMED_ROW, transaction.has_recent_rename(name.table))


def store(
    transaction: Transaction, table: str, key: str, row: Row, former_names: set[Name]
) -> None:
    others = transaction.state.tables[table].rows.values()
    for column in UNIQUE:
        if column in row.values:
            is_taken = any(other.values.get(column) == row.values[column] for other in others)
            transaction.hold_if(Clause.UNIQUE, is_taken)
    transaction.put_row(table, key, row)

    names = row_names(table, key, row.values)
    transaction.released |= former_names - names
    for name in names - former_names:
        transaction.mark(name, Kind.BORN)


def merge_columns(
    transaction: Transaction, row: Row, before: Values, written: Values, wins: bool
) -> Row:
    values = dict(row.values)
    stamps = dict(row.stamps)
    versions = row.versions
    for column, value in written.items():
        if column in SUMS:
            values[column] += value - before[column]
            continue
        stamp = stamps.get(column, Stamp())
        is_newer = wins or transaction.stamp >= stamp
        if column == VERSIONS:
            versions = merge_versions(transaction, row, before[column], value, is_newer)
        if is_newer:
            values[column] = value
        stamps[column] = max(stamp, transaction.stamp)
    return Row(values, stamps, versions)


def merge_versions(
    transaction: Transaction, row: Row, seen: Text, written: Text, is_newer: bool
) -> tuple[Version, ...]:
    """Returns the versions that are listed after a write."""
    versions = list(row.versions)
    if transaction.has(Clause.VERSIONS_CLEAR):
        versions = [version for version in versions if not transaction.saw_version(version)]
    if not transaction.has(Clause.VERSIONS_UNSEEN):
        versions = []
    if not transaction.has(Clause.VERSIONS_LIST):
        return tuple(versions)

    current = row.values[VERSIONS]
    if not is_newer:
        versions.append(Version(written, transaction.place, transaction.message.writer))
    elif current != seen:
        author = row.stamps.get(VERSIONS, Stamp()).writer
        versions.append(Version(current, transaction.place, author))
    return tuple(versions)
