"""B's foreign keys and unique keys, while its tables are compared in slices.

The stepper compares B with the snapshot after every round, so a row that is held behind a cursor fails the test.
"""

import random
from contextlib import closing, suppress

import psycopg2
from harness import SERVERS, assert_equal, each, only_in, sized, wait_equal, wait_until

TREE = "CREATE TABLE tree (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES tree (id))"
USERS = "CREATE TABLE users (id int PRIMARY KEY, badge int UNIQUE)"
ORDERS = "CREATE TABLE orders (id int PRIMARY KEY, buyer int, FOREIGN KEY (buyer) REFERENCES users (id))"


def insert(table, rows):
    return f"INSERT INTO {table} VALUES {', '.join(map(str, rows))}".replace("None", "NULL")


@each(*SERVERS)
def test_parents_beyond_the_cursor_come_with_their_children(scene, engine):
    a = scene.database("postgres", TREE, insert("tree", ((n, n + 10 if n < 20 else None) for n in range(30))))
    b = scene.database(engine, TREE)
    sync = scene.step(a, b, slice_rows=5)
    sync.round()
    assert b.value("SELECT count(*) FROM tree") == 15, "the number of rows differs"
    a.sql("UPDATE tree SET up = 19 WHERE id = 1", "DELETE FROM tree WHERE id IN (11, 21)")
    sync.settle()


def test_a_linked_list_is_loaded_in_one_round(scene):
    a = scene.database("postgres", TREE, insert("tree", ((n, (n + 1) % 500) for n in range(500))))
    assert scene.step(a, scene.database("postgres", TREE), slice_rows=5).round()


@each(("postgres", "NULL", ""), ("postgres", "NOT NULL", "DEFERRABLE"), ("mariadb", "NOT NULL", ""))
def test_tables_that_refer_to_each_other(scene, engine, null, deferrable):
    tables = [f"CREATE TABLE {name} (id int PRIMARY KEY, other int {null})" for name in "xy"]
    rows = [(n, 11 - n) for n in range(12)]
    a = scene.database("postgres", *tables, insert("x", rows), insert("y", rows))
    keys = [f"ALTER TABLE {x} ADD FOREIGN KEY (other) REFERENCES {y} (id) {deferrable}" for x, y in ("xy", "yx")]
    sync = scene.step(a, scene.database(engine, *tables, *keys), slice_rows=5).settle()
    a.sql("INSERT INTO x VALUES (20, 21); INSERT INTO y VALUES (21, 20)")
    sync.round()
    if engine == "postgres":  # MySQL itself cannot delete such rows with its checks on.
        a.sql("DELETE FROM x WHERE id = 20; DELETE FROM y WHERE id = 21")
        sync.round()


@each(*SERVERS)
def test_stale_children_do_not_keep_their_parent(scene, engine):
    schema = (
        "CREATE TABLE shelf (room varchar(9), n int, PRIMARY KEY (room, n))",
        """CREATE TABLE book (n int, title varchar(9), room varchar(9), PRIMARY KEY (title, n),
           FOREIGN KEY (room, n) REFERENCES shelf (room, n) ON DELETE CASCADE)""",
    )
    shelves = [(room, n) for room in "ab" for n in range(4)]
    a = scene.database("postgres", *schema, insert("shelf", shelves[1:]), insert("book", [(0, "moved", "b")]))
    books = insert("book", [(0, "moved", "a"), (0, "gone", "a")])
    b = scene.database(engine, *schema, insert("shelf", shelves[:3]), books)
    scene.step(a, b, "--yes", slice_rows=2).settle()


@each("sqlite", *SERVERS)
def test_stale_rows_give_up_their_unique_values(scene, engine):
    a = scene.database("postgres", USERS, insert("users", ((n, n) for n in range(12))))
    b = scene.database(engine, USERS, insert("users", ((n, 12 - n) for n in range(1, 13))))
    scene.step(a, b, "--yes", slice_rows=3).settle()


RENAMED = (
    "CREATE TABLE users (id int PRIMARY KEY, badge int NOT NULL UNIQUE)",
    """CREATE TABLE orders (id int PRIMARY KEY, badge int NOT NULL,
       FOREIGN KEY (badge) REFERENCES users (badge) ON UPDATE CASCADE)""",
    "CREATE TABLE items (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES orders (id) ON DELETE CASCADE)",
    *(insert(table, [(1, 1), (2, 2)]) for table in ("users", "orders", "items")),
)


def test_a_parent_and_its_children_change_together(scene):
    a = scene.database("postgres", *RENAMED)
    sync = scene.step(a, scene.database("postgres", *RENAMED)).settle()
    for change in ("badge = 7", "badge = 1", "badge = 7", "id = 9"):
        a.sql(f"UPDATE users SET {change} WHERE id = 1")
        sync.round()


@each(("postgres", "column"), ("postgres", "table"), ("mariadb", "column"))
def test_a_rename_is_held_rather_than_lose_what_only_b_has(scene, engine, extra):
    a = scene.database("postgres", *RENAMED)
    b = scene.database(engine, *RENAMED, "ALTER TABLE items ADD note int; UPDATE items SET note = 5")
    sync = scene.step(a, b, *(["--exclude=items"] if extra == "table" else []), check=False).settle()
    rename = "UPDATE users SET badge = 7 WHERE id = 1"
    a.sql(rename)
    sync.round()
    sync.kill()
    assert b.rows("users") == [(1, 1), (2, 2)]
    assert b.rows("items") == [(1, 1, 5), (2, 2, 5)]
    b.sql(rename)
    scene.run("sync", a, b, "--finish")


def test_deletes_beyond_the_cursor_count_for_the_guard(scene):
    kept = insert("tree", ((n, None) for n in range(1, 9)))
    a = scene.database("postgres", TREE, kept)
    b = scene.database("postgres", TREE, kept, insert("tree", [(0, None), *((n, 0) for n in range(10, 40))]))
    sync = scene.step(a, b, "--max-delete", "5", slice_rows=3)
    sync.round()
    sync.round()
    assert b.value("SELECT count(*) FROM tree") == 39
    sync.wait_for("TOO_MANY_DELETES")


@each("sqlite", "postgres")
def test_children_follow_when_their_held_parent_is_corrected(scene, engine):
    a = scene.database("postgres", USERS, ORDERS, insert("users", [(1, -1), (2, 2)]))
    a.sql(insert("orders", [(1, 1), (2, 2)]))
    b = scene.database(engine, USERS.replace("UNIQUE", "CHECK (badge > 0)"), ORDERS)
    scene.step(a, b, slice_rows=1, check=False).settle().kill()
    assert b.rows("orders") == [(2, 2)]
    scene.follow(a, b)
    a.sql("INSERT INTO orders VALUES (3, 1), (4, 2)")
    wait_until("the other order arrives", lambda: b.rows("orders") == [(2, 2), (4, 2)])
    a.sql("UPDATE users SET badge = 1 WHERE id = 1")
    wait_equal(a, b)


@each(("sqlite", "NOCASE"), ("mariadb", "utf8mb4_general_ci"))
def test_keys_that_change_only_their_spelling(scene, engine, collation):
    table = "CREATE TABLE tags (name varchar(9) COLLATE {} PRIMARY KEY, n int)"
    a = scene.database("mariadb", table.format("utf8mb4_general_ci"), insert("tags", ((it, 0) for it in "AbCdEf")))
    b = scene.database(engine, table.format(collation), insert("tags", ((it, 0) for it in "aBcDeF")))
    sync = scene.step(a, b, "--yes", slice_rows=2, check=False).settle()
    sync.round()
    assert_equal(a, b)
    a.sql("UPDATE tags SET name = 'a' WHERE name = 'A'", "UPDATE tags SET name = 'b ' WHERE name = 'b'")
    sync.round()
    assert_equal(a, b)


@only_in("all")
@each("sqlite", "postgres")
def test_more_conflicts_than_can_be_held(scene, engine):
    a = scene.database("postgres", USERS, insert("users", ((n, n + 1) for n in range(30_000))))
    b = scene.database(engine, USERS, insert("users", ((n, n) for n in range(30_000))))
    scene.step(a, b).settle()


def write_randomly(a, chance, count):
    statements = (
        "INSERT INTO users VALUES ({0}, {1})",
        "INSERT INTO users VALUES ({0}, NULL)",
        "INSERT INTO orders VALUES ({0}, {1})",
        "INSERT INTO tree VALUES ({0}, NULL)",
        "UPDATE users SET badge = {1} WHERE id = {0}",
        "UPDATE orders SET buyer = {1} WHERE id = {0}",
        "UPDATE tree SET up = {1} WHERE id = {0}",
        "DELETE FROM orders WHERE buyer = {0}; DELETE FROM users WHERE id = {0}",
        "UPDATE tree SET up = {1} WHERE up = {0}; DELETE FROM tree WHERE id = {0}",
    )
    with closing(a.connect()) as session:
        for _ in range(count):
            with suppress(psycopg2.IntegrityError):
                session.sql(chance.choice(statements).format(chance.randrange(24), chance.randrange(24)))


@each(*SERVERS)
def test_random_writes_during_comparisons(scene, engine):
    """Each restart loses the temporary slot, so that stale tables are compared."""
    a = scene.database("postgres", TREE, USERS, ORDERS)
    sync = scene.step(a, scene.database(engine, TREE, USERS, ORDERS), "--yes", slice_rows=4)
    chance = random.Random(1)
    for _ in range(sized(1, 10, 200)):
        write_randomly(a, chance, 300)
        sync.restart()
        while not sync.round():
            write_randomly(a, chance, 20)
