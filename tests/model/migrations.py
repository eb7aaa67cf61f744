"""The application's transactions that change the schema. Each function is one transaction."""

from application import pick_column
from client import Client
from data import (
    AddColumn,
    CreateTable,
    DropColumn,
    DropTable,
    Rebuild,
    RenameTable,
    Text,
)


def spare_column(client: Client) -> str:
    return client.choose({"c1", "c2", "c3"} - client.view.tables[client.users].columns.keys())


def meaning_of(client: Client, column: str) -> str:
    return client.view.tables[client.users].columns[column]


def log_rebuild(client: Client, meanings: dict[str, str], dropped_column: str = "") -> None:
    rows = dict(client.rows[client.users])
    client.operations.append(Rebuild(client.users, rows, meanings, dropped_column))


def copy_column(client: Client) -> None:
    """Renames a column by add, copy and drop."""
    old = pick_column(client)
    new = spare_column(client)
    rows = client.rows[client.users]
    client.operations.append(AddColumn(client.users, new, meaning_of(client, old)))
    for key, values in list(rows.items()):
        if old in values:
            client.update(client.users, key, {new: values[old]})
    client.operations.append(DropColumn(client.users, old))
    for key, values in rows.items():
        rows[key] = {column: value for column, value in values.items() if column != old}


def rebuild_renaming_column(client: Client) -> None:
    old = pick_column(client)
    new = spare_column(client)
    rows = client.rows[client.users]
    for key, values in rows.items():
        rows[key] = {new if column == old else column: value for column, value in values.items()}
    log_rebuild(client, {new: meaning_of(client, old)}, dropped_column=old)


def rebuild_transforming(client: Client) -> None:
    """Converts a column's values to another format, which gives the column another meaning."""
    column = pick_column(client)
    meaning = f"format {client.id}"
    rows = client.rows[client.users]
    # A conversion that changes no row leaves no trace, so the rules cannot protect it.
    client.choose(key for key, values in rows.items() if column in values)
    for key, values in rows.items():
        if column in values:
            owner = client.owner(client.users, key)
            client.resolved_owners.add(owner)
            rows[key] = values | {column: Text(owner, meaning, client.id)}
    log_rebuild(client, {column: meaning})


def rebuild_renumbering(client: Client) -> None:
    """Gives a user a free key, or swaps the keys of two users."""
    rows = client.rows[client.users]
    old_key = client.pick(client.users)
    new_key = client.choose(set("pqrs") - {old_key})
    client.resolved_owners.add(client.owner(client.users, old_key))
    moved = rows.pop(old_key)
    if new_key in rows:
        client.resolved_owners.add(client.owner(client.users, new_key))
        rows[old_key] = rows[new_key]
    rows[new_key] = moved
    log_rebuild(client, {})
    client.update_user_references()


def leave_out_user(client: Client, key: str) -> None:
    client.resolved_owners.add(client.owner(client.users, key))
    client.delete_children(client.users, key)
    del client.rows[client.users][key]


def rebuild_filtering(client: Client) -> None:
    leave_out_user(client, client.pick(client.users))
    log_rebuild(client, {})


def rebuild_emptying(client: Client) -> None:
    """Starts the table anew, with another meaning for one column."""
    leave_out_user(client, client.pick(client.users))
    for key in list(client.rows[client.users]):
        leave_out_user(client, key)
    log_rebuild(client, {pick_column(client): f"format {client.id}"})


def rename_table(client: Client, old: str, new: str) -> None:
    client.operations.append(RenameTable(old, new))
    client.rows[new] = client.rows.pop(old)


def rename_users(client: Client) -> None:
    rename_table(client, client.users, client.choose({"users", "people"} - {client.users}))


def rotate_logs(client: Client) -> None:
    if "old_logs" in client.rows:
        client.operations.append(DropTable("old_logs"))
    rename_table(client, "logs", "old_logs")
    client.operations.append(CreateTable("logs", client.view.tables["logs"].columns))
    client.rows["logs"] = {}
