"""The application's schema and its everyday transactions. Each function is one transaction."""

from client import TOTAL, Client
from data import HANDLE, KEY, UNIQUE, VERSIONS, Reference, Row, State, Table, Text

MONEY = 300
ADDRESSES = (("Berlin", "DE"), ("Bonn", "DE"), ("Paris", "FR"))


def initial_state() -> State:
    """The column `born` tells the oracle which row is which."""
    plain = ("lines", "posts", "tags", "labels", "pages", "topics", "events")
    tables = dict.fromkeys(plain, Table())
    tables["users"] = Table({"born": "born", VERSIONS: VERSIONS, "c1": "mail", "c2": "password"})
    tables["orders"] = Table({"born": "born"})
    tables["logs"] = Table({"born": "born", "c1": "entry"})
    tables["accounts"] = Table(rows={key: Row({"balance": MONEY // 3}) for key in "pqr"})
    tables["totals"] = Table(rows={TOTAL: Row({"count": 0})})
    return State(tables)


def pick_column(client: Client) -> str:
    """Returns one of the users' columns that migrations change."""
    return client.choose(client.view.tables[client.users].columns.keys() - {"born", VERSIONS})


def set_text(client: Client, table: str, key: str, column: str) -> None:
    meaning = client.view.tables[table].columns[column]
    client.update(table, key, {column: Text(client.owner(table, key), meaning, client.id)})


def insert_user(client: Client, key: str, handle: str | None = None) -> None:
    values = client.new_texts(client.users)
    for column in UNIQUE:
        values[column] = client.free_value(column)
    if handle is not None:
        values[HANDLE] = handle
    client.insert(client.users, key, values)


def sign_up(client: Client) -> None:
    insert_user(client, client.free_name(client.users))


def edit_user(client: Client) -> None:
    set_text(client, client.users, client.pick(client.users), pick_column(client))


def edit_bio(client: Client) -> None:
    key = min(client.pick(client.users), client.pick(client.users))
    client.resolved_owners.add(client.owner(client.users, key))
    set_text(client, client.users, key, VERSIONS)


def replace_user(client: Client) -> None:
    """INSERT OR REPLACE."""
    key = client.pick(client.users)
    column = pick_column(client)
    meaning = client.view.tables[client.users].columns[column]
    text = Text(client.owner(client.users, key), meaning, client.id)
    values = client.rows[client.users][key] | {column: text}
    client.delete(client.users, key)
    client.insert(client.users, key, values)


def delete_user(client: Client) -> None:
    """Sometimes another person takes the key and the handle at once."""
    key = client.pick(client.users)
    handle = client.rows[client.users][key][HANDLE]
    client.delete_children(client.users, key)
    client.delete(client.users, key)
    if client.dice.random() < 0.5:
        insert_user(client, key, handle)


def change_user_key(client: Client) -> None:
    """Sometimes another person takes the old key at once."""
    key = client.pick(client.users)
    client.update(client.users, key, {}, new_key=client.free_name(client.users))
    client.update_user_references()
    if client.dice.random() < 0.4:
        insert_user(client, key)


def change_unique(client: Client) -> None:
    """Sometimes another user takes the old value at once."""
    key = client.pick(client.users)
    column = client.dice.choice([HANDLE, *UNIQUE])
    old_value = client.rows[client.users][key][column]
    client.update(client.users, key, {column: client.free_value(column)})
    if client.dice.random() < 0.4:
        client.update(client.users, client.pick(client.users, key), {column: old_value})
    client.update_user_references()


def add_post(client: Client) -> None:
    author = client.refer_to_user(client.pick(client.users), HANDLE)
    client.insert("posts", client.generated_key("posts"), {"user": author})


def reassign(client: Client) -> None:
    table = client.dice.choice(["orders", "posts"])
    key = client.pick(table)
    old = client.rows[table][key]["user"]
    new = client.refer_to_user(client.pick(client.users), old.column)
    if new != old:
        client.update(table, key, {"user": new})


def refer_to_order(client: Client, key: str) -> Reference:
    return Reference("orders", KEY, key, client.owner("orders", key))


def add_order(client: Client) -> None:
    table = client.dice.choice(["tags", "tags", "labels"])
    tag = client.dice.choice("xy")
    if tag not in client.rows[table]:
        client.insert(table, tag, {}, said_ignore=True)
    values = client.new_texts("orders")
    values["user"] = client.refer_to_user(client.pick(client.users))
    values["tag"] = Reference(table, KEY, tag)
    values["count"] = 0
    values["city"], values["country"] = ADDRESSES[0]
    key = client.generated_key("orders")
    client.insert("orders", key, values)
    client.insert("lines", client.generated_key("lines"), {"order": refer_to_order(client, key)})


def change_address(client: Client) -> None:
    city, country = client.dice.choice(ADDRESSES)
    client.update("orders", client.pick("orders"), {"city": city, "country": country})


def add_line(client: Client) -> None:
    order = refer_to_order(client, client.pick("orders"))
    client.insert("lines", client.generated_key("lines"), {"order": order})


def move_line(client: Client) -> None:
    key = client.pick("lines")
    order = client.pick("orders", other_than=client.rows["lines"][key]["order"].value)
    client.update("lines", key, {"order": refer_to_order(client, order)})


def delete_row(client: Client) -> None:
    tables = [table for table in ("lines", "orders", "posts", "tags") if client.rows[table]]
    table = client.choose(tables)
    key = client.pick(table)
    client.delete_children(table, key)
    client.delete(table, key)


def transfer(client: Client) -> None:
    source = client.pick("accounts")
    amount = client.dice.randint(1, 9)
    client.add("accounts", client.pick("accounts", source), "balance", amount)
    client.add("accounts", source, "balance", -amount)


def close_account(client: Client) -> None:
    source = client.pick("accounts")
    amount = client.rows["accounts"][source]["balance"]
    client.add("accounts", client.pick("accounts", source), "balance", amount)
    client.delete("accounts", source)


def open_account(client: Client) -> None:
    client.insert("accounts", client.free_name("accounts"), {"balance": 0})


def record_event(client: Client) -> None:
    """DO NOTHING, after which the application counts the row because it was new."""
    client.insert("events", client.free_name("events"), {}, said_ignore=True)
    client.add("totals", TOTAL, "count", 1)


def count_hit(client: Client) -> None:
    """An upsert, or INSERT OR REPLACE."""
    table = client.dice.choice(["pages", "topics"])
    key = client.dice.choice("xy")
    client.hits = 1
    if key not in client.rows[table]:
        client.insert(table, key, {"hits": 1})
    elif client.dice.random() < 0.3:
        hits = client.rows[table][key]["hits"]
        client.delete(table, key)
        client.insert(table, key, {"hits": hits + 1})
    else:
        client.add(table, key, "hits", 1)


def add_log(client: Client) -> None:
    client.insert("logs", client.free_name("logs"), client.new_texts("logs"))


def change_log(client: Client) -> None:
    table = client.choose(client.rows.keys() & {"logs", "old_logs"})
    key = client.pick(table)
    if client.dice.random() < 0.4:
        client.delete(table, key)
    else:
        set_text(client, table, key, "c1")
