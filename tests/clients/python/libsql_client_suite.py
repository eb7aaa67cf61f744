"""PyPI libsql-client, over http (/v1/execute and /v1/batch, each request on its own) and over ws."""

import libsql_client
from harness import BODY, OTHER_URL, ROWS, SERIES, T, TOKEN, URL, WIDE, check, check_tokens, eventually, fails
from harness import restart_node, run

OVER_HTTP = URL.startswith("http")


def connect(url=URL, token=TOKEN):
    return libsql_client.create_client_sync(url, auth_token=token or None)


db = connect()


def rows(sql, args=(), by=db):
    return [tuple(row) for row in by.execute(sql, list(args)).rows]


def named(name, by=db):
    return rows(f"SELECT name FROM {T} WHERE name = ?", [name], by)


@check
def schema():
    db.batch(
        [
            f"DROP TABLE IF EXISTS {T}_child",
            f"DROP TABLE IF EXISTS {T}",
            f"CREATE TABLE {T} (id INTEGER PRIMARY KEY, name TEXT UNIQUE, body)",
            f"CREATE TABLE {T}_child (id INTEGER PRIMARY KEY, parent INTEGER NOT NULL REFERENCES {T}(id))",
        ]
    )
    inserted = db.execute(f"INSERT INTO {T} (name) VALUES (:name)", {"name": "ada"})
    assert inserted.rows_affected == 1
    assert rows(f"SELECT id FROM {T}") == [(inserted.last_insert_rowid,)]
    db.execute(f"INSERT INTO {T}_child (parent) VALUES (?)", [inserted.last_insert_rowid])
    found = db.execute(f"SELECT id, name AS who FROM {T}")
    assert found.columns == ("id", "who") and found.rows[0]["who"] == "ada"
    assert not any(name.startswith("_syncline") for (name,) in rows("SELECT name FROM sqlite_master"))


@check
def migration():
    # Nothing that must be set before the transaction which a batch is.
    db.batch(
        [
            f"ALTER TABLE {T} ADD COLUMN age INTEGER DEFAULT 36",
            f"CREATE TABLE {T}_new (id INTEGER PRIMARY KEY, parent INTEGER NOT NULL REFERENCES {T}(id), more TEXT)",
            f"INSERT INTO {T}_new SELECT id, parent, 'new' FROM {T}_child",
            f"DROP TABLE {T}_child",
            f"ALTER TABLE {T}_new RENAME TO {T}_child",
        ]
    )
    assert rows(f"SELECT name, age FROM {T}") == [("ada", 36)]
    assert rows(f"SELECT name, more FROM {T}_child JOIN {T} ON {T}.id = parent") == [("ada", "new")]


@check
def transaction():
    with db.transaction() as tx:
        tx.execute(f"INSERT INTO {T} (name, age) VALUES ('grace', 1)")
        tx.execute(f"UPDATE {T} SET age = age + 1 WHERE name = 'grace'")
        assert rows(f"SELECT age FROM {T} WHERE name = 'grace'", by=tx) == [(2,)]
        tx.commit()
    assert rows(f"SELECT age FROM {T} WHERE name = 'grace'") == [(2,)]


@check
def rollback():
    with db.transaction() as tx:
        tx.execute(f"INSERT INTO {T} (name) VALUES ('undone')")
        assert named("undone", tx) == [("undone",)]
        assert named("undone") == [], "no other client sees it"
        tx.rollback()
    assert named("undone") == []


@check
def batch():
    inserted, found = db.batch(
        [(f"INSERT INTO {T} (name) VALUES (?)", ["batched"]), f"SELECT count(*) FROM {T} WHERE name = 'batched'"]
    )
    assert inserted.rows_affected == 1 and tuple(found.rows[0]) == (1,)
    insert = f"INSERT INTO {T} (name) VALUES (?)"
    fails(lambda: db.batch([(insert, ["half"]), (insert, ["ada"])]), "SQLITE_CONSTRAINT")
    assert named("half") == []


@check
def blobs():
    values = [BODY, b"", "κόσμε 🌍", "", 1.5, None]
    for i, value in enumerate(values):
        db.execute(f"INSERT INTO {T} (name, body) VALUES (?, ?)", [f"v{i}", value])
    assert [row[0] for row in rows(f"SELECT body FROM {T} WHERE name LIKE 'v%' ORDER BY id")] == values


@check
def integers_beyond_2_53():
    for value in WIDE:
        db.execute(f"UPDATE {T} SET body = ? WHERE name = 'ada'", [value])
        assert rows(f"SELECT body FROM {T} WHERE name = 'ada'") == [(value,)]


@check
def errors():
    fails(lambda: db.execute(f"INSERT INTO {T} (name) VALUES ('ada')"), "SQLITE_CONSTRAINT", "UNIQUE")
    fails(lambda: db.execute(f"INSERT INTO {T}_child (parent) VALUES (4711)"), "SQLITE_CONSTRAINT", "FOREIGN KEY")
    fails(lambda: db.execute("SELEC 1"), "SQL_PARSE_ERROR")
    fails(lambda: db.execute("SELECT * FROM no_such_table"), "SQL_PARSE_ERROR", "no such table")


@check
def large_result():
    found = rows(SERIES)
    assert len(found) == ROWS and found[-1] == (ROWS, f"row {ROWS}")


@check
def reads_its_writes():
    for i in range(20):
        db.execute(f"INSERT INTO {T} (name) VALUES (?)", [f"ryw{i}"])
        assert named(f"ryw{i}") == [(f"ryw{i}",)]


@check
def a_write_shows_on_the_other_node():
    other = connect(OTHER_URL)
    other.execute(f"INSERT INTO {T} (name) VALUES ('from the other')")
    other.close()

    def shows():
        assert named("from the other") == [("from the other",)]

    eventually(shows)


@check
def base_path():
    orders = connect(f"{URL}/orders/")
    orders.batch([f"DROP TABLE IF EXISTS {T}_orders", f"CREATE TABLE {T}_orders (id INTEGER PRIMARY KEY)"])
    orders.execute(f"INSERT INTO {T}_orders VALUES (1)")
    assert rows(f"SELECT id FROM {T}_orders", by=orders) == [(1,)]
    orders.close()
    fails(lambda: db.execute(f"SELECT id FROM {T}_orders"), "no such table")


check_tokens(
    connect,
    lambda by: rows(f"SELECT name FROM {T}", by=by),
    [
        lambda by: by.execute(f"INSERT INTO {T} (name) VALUES ('sneaked')"),
        lambda by: by.batch([f"DELETE FROM {T}_child"]),
        lambda by: by.execute(f"CREATE TABLE {T}_sneaked (a)"),
    ],
)


@check
def reconnect():
    restart_node()
    eventually(lambda: db.execute(f"INSERT INTO {T} (name) VALUES ('after the restart')"))
    assert named("after the restart") == [("after the restart",)]


cannot = {"read_only": "the client begins every transaction itself, for writing"}
if OVER_HTTP:
    cannot |= dict.fromkeys(["transaction", "rollback"], "over http this client has batches, and no transactions")
run(cannot)
