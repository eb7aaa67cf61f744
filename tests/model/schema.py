"""Applies schema steps."""

from clauses import Clause
from data import (
    KEY,
    AddColumn,
    CreateTable,
    DropColumn,
    DropTable,
    Kind,
    Name,
    Rebuild,
    RenameTable,
    Row,
    Step,
    Table,
    Values,
    row_names,
)
from transaction import Held, Transaction


def check_table(transaction: Transaction, table: str) -> None:
    """Holds the transaction unless the name still means the table that its writer saw."""
    if table not in transaction.state.tables:
        raise Held("no such table")
    transaction.hold_if(Clause.HELD_TABLE, transaction.has_pending(Name(table), Kind.HELD))
    transaction.hold_if(Clause.DROPPED_TABLE, transaction.missed_drop(Name(table)))
    if transaction.is_late:
        current = transaction.start.tables.get(table, Table())
        seen = transaction.message.tables.get(table, Table())
        transaction.hold_if(Clause.LATE_SCHEMA, current.history != seen.history)


def apply_step(transaction: Transaction, step: Step) -> None:
    match step:
        case AddColumn():
            add_column(transaction, step)
        case DropColumn():
            drop_column(transaction, step)
        case CreateTable():
            create_table(transaction, step.table, Table(step.columns))
        case DropTable():
            check_digest(transaction, step.table)
            drop_table(transaction, step.table)
        case RenameTable():
            rename_table(transaction, step)
        case Rebuild():
            rebuild(transaction, step)


def check_digest(transaction: Transaction, table: str) -> None:
    current = transaction.start.tables[table]
    seen = transaction.message.tables[table]
    transaction.hold_if(Clause.DIGEST, current.content() != seen.content())


def check_schema(transaction: Transaction) -> None:
    current = transaction.start.tables
    seen = transaction.message.tables
    if current.keys() != seen.keys():
        raise Held("the schema differs")
    for name, table in current.items():
        if table.columns.keys() != seen[name].columns.keys():
            raise Held("the schema differs")
        # A rebuild can change what a column means and leave the schema's text as it was.
        transaction.hold_if(Clause.RENAME_HISTORY, table.history != seen[name].history)


def put_table(transaction: Transaction, name: str, table: Table) -> None:
    history = (*table.history, transaction.message.id)
    transaction.state.tables[name] = table._replace(history=history)


def without(values: Values, column: str) -> Values:
    return {name: value for name, value in values.items() if name != column}


def add_column(transaction: Transaction, step: AddColumn) -> None:
    table = transaction.state.tables[step.table]
    if step.column in table.columns:
        raise Held("duplicate column")
    columns = table.columns | {step.column: step.meaning}
    put_table(transaction, step.table, table._replace(columns=columns))
    transaction.mark(Name(step.table, step.column), Kind.CREATED)


def drop_column(transaction: Transaction, step: DropColumn) -> None:
    table = transaction.state.tables[step.table]
    if step.column not in table.columns:
        raise Held("no such column")
    check_digest(transaction, step.table)
    rows = {}
    for key, row in table.rows.items():
        rows[key] = row._replace(values=without(row.values, step.column))
    columns = without(table.columns, step.column)
    put_table(transaction, step.table, Table(columns, rows, table.history))
    transaction.mark(Name(step.table, step.column), Kind.DROPPED)


def create_table(transaction: Transaction, name: str, table: Table) -> None:
    if name in transaction.state.tables:
        raise Held("duplicate table")
    put_table(transaction, name, table)
    transaction.mark(Name(name), Kind.CREATED)


def drop_table(transaction: Transaction, name: str) -> None:
    del transaction.state.tables[name]
    transaction.mark(Name(name), Kind.DROPPED)


def rename_table(transaction: Transaction, step: RenameTable) -> None:
    check_schema(transaction)
    table = transaction.state.tables[step.table]
    # Stamps and marks are stored by table name, and stay behind.
    rows = {key: row._replace(stamps={}) for key, row in table.rows.items()}
    drop_table(transaction, step.table)
    create_table(transaction, step.new_name, table._replace(rows=rows))
    transaction.mark(Name(step.new_name), Kind.RENAMED)
    if transaction.state.users == step.table:
        transaction.state.users = step.new_name


def rebuild(transaction: Transaction, step: Rebuild) -> None:
    """Compares old and new rows by key. What is equal keeps its marks and stamps."""
    check_schema(transaction)
    check_digest(transaction, step.table)
    old = transaction.state.tables[step.table]
    columns = without(old.columns, step.dropped_column) | step.meanings
    added_columns = columns.keys() - old.columns.keys()

    rows = {}
    changed_columns: set[str] = set()
    for key, values in step.rows.items():
        rows[key] = Row(values)
        if key in old.rows:
            before = old.rows[key].values
            compared = (before.keys() | values.keys()) - added_columns - {step.dropped_column}
            differing = {column for column in compared if before.get(column) != values.get(column)}
            changed_columns |= differing
            if not differing:
                rows[key] = old.rows[key]._replace(values=values)
                continue
            release_row(transaction, step.table, key, old.rows[key], is_replaced=True)
        if transaction.has(Clause.REBUILD_BORN):
            for name in row_names(step.table, key, values):
                transaction.mark(name, Kind.BORN)
    for key in sorted(old.rows.keys() - rows.keys()):
        release_row(transaction, step.table, key, old.rows[key], is_replaced=False)
    put_table(transaction, step.table, Table(columns, rows, old.history))

    for column in added_columns:
        transaction.mark(Name(step.table, column), Kind.CREATED)
    if step.dropped_column:
        transaction.mark(Name(step.table, step.dropped_column), Kind.DROPPED)
    if transaction.has(Clause.REBUILD_COLUMN):
        for column in changed_columns:
            transaction.mark(Name(step.table, column), Kind.DROPPED)
    keeps_no_row = bool(old.rows) and old.rows.keys().isdisjoint(rows)
    if keeps_no_row and transaction.has(Clause.REBUILD_TABLE):
        transaction.mark(Name(step.table), Kind.DROPPED)


def release_row(
    transaction: Transaction, table: str, key: str, row: Row, is_replaced: bool
) -> None:
    """A rebuild has changed or removed the row. It cannot tell whether the row lives on."""
    transaction.check_versions_seen(row)
    if not is_replaced or transaction.has(Clause.REBUILD_PASSES):
        transaction.released |= row_names(table, key, row.values)
    if transaction.has(Clause.REBUILD_MOVED):
        transaction.mark(Name(table, KEY, key), Kind.MOVED)
