"""Every kind of B, and the options that choose what B receives."""

from harness import assert_equal, each, sized, wait_equal, wait_until

SHOP = (
    "CREATE TABLE customers (id int PRIMARY KEY, name varchar(20), secret varchar(20))",
    "CREATE TABLE orders (id int PRIMARY KEY, customer int, total int,"
    " FOREIGN KEY (customer) REFERENCES customers (id))",
    "INSERT INTO customers VALUES (1, 'Ada', 'a'), (2, 'Bo', 'b'), (3, 'Cy', 'c')",
    "INSERT INTO orders VALUES (1, 1, 10), (2, 2, 200), (3, 3, 300)",
)
CHANGES = (
    "INSERT INTO customers VALUES (4, 'Di', 'd')",
    "UPDATE orders SET customer = 4, total = 100 WHERE id = 1",
    "UPDATE orders SET total = 20 WHERE id = 2",
    "DELETE FROM orders WHERE id = 3",
    "DELETE FROM customers WHERE id IN (1, 3)",
)
ALL_ROUTES = [
    (source, target, route)
    for source in ("postgres", "mariadb", "mysql", "node")
    for target in ("postgres", "mariadb", "mysql", "sqlite")
    for route in ("direct", "gateway")
]
SOME_ROUTES = [
    ("postgres", "mariadb", "direct"),
    ("postgres", "sqlite", "gateway"),
    ("mariadb", "postgres", "gateway"),
    ("node", "postgres", "direct"),
]
ROUTES = sized(SOME_ROUTES, ALL_ROUTES, ALL_ROUTES)


def address(scene, b, route):
    return scene.gateway(b).url if route == "gateway" else b.url


def wait_rows(b, query, expected):
    def has_rows():
        found = sorted(map(tuple, b.sql(query)))
        assert found == expected, f"{query} differs: {found}"
        return True

    wait_until("B has the rows", has_rows)


@each(*ROUTES)
def test_later_rows_tables_and_columns_arrive(scene, source, target, route):
    a = scene.database(source, *SHOP)
    b = scene.database(target)
    scene.follow(a, address(scene, b, route), "--create")
    wait_equal(a, b)
    a.sql(*CHANGES)
    wait_equal(a, b)
    a.sql(
        "ALTER TABLE orders ADD COLUMN tax int DEFAULT 7",
        "CREATE TABLE notes (id int PRIMARY KEY, note varchar(20))",
        "INSERT INTO notes VALUES (1, 'later')",
    )
    wait_equal(a, b)


@each(*ROUTES)
def test_a_small_round_is_one_transaction(scene, source, target, route):
    """A reader of B sees each transfer between two tables whole."""
    a = scene.database(source)
    for table in ("checking", "savings"):
        a.sql(
            f"CREATE TABLE {table} (id int PRIMARY KEY, n int)",
            f"INSERT INTO {table} VALUES (1, 100)",
        )
    b = scene.database(target)
    scene.follow(a, address(scene, b, route), "--create")
    wait_equal(a, b)
    reader = scene.own(b.connect())

    def shows(saved):
        for _ in range(200):
            balances.add(tuple(reader.sql("SELECT c.n, s.n FROM checking c, savings s")[0]))
        return (200 - saved, saved) in balances

    balances = set()
    for saved in range(101, 106):
        a.sql("BEGIN; UPDATE checking SET n = n - 1; UPDATE savings SET n = n + 1; COMMIT")
        wait_until("the transfer arrives", lambda saved=saved: shows(saved))
    assert {sum(pair) for pair in balances} == {200}


@each(*ROUTES)
def test_rows_enter_and_leave_a_filter_and_other_columns_stay_behind(scene, source, target, route):
    a = scene.database(source, *SHOP)
    b = scene.database(target, *SHOP[:2])
    scene.follow(
        a,
        address(scene, b, route),
        "--where",
        "orders:total >= 100",
        "--columns",
        "customers.name",
    )
    wait_rows(b, "SELECT id FROM orders", [(2,), (3,)])
    a.sql(*CHANGES)
    wait_rows(b, "SELECT * FROM orders", [(1, 4, 100)])
    wait_rows(b, "SELECT * FROM customers", [(2, "Bo", None), (4, "Di", None)])


@each(*ROUTES)
def test_sites_with_the_same_keys_stay_apart(scene, source, target, route):
    b = scene.database(target)
    url = address(scene, b, route)
    sites = {name: scene.database(source, *SHOP) for name in ("north", "south")}
    for name, a in sites.items():
        scene.follow(a, url, "--create", "--site", f"site={name}").wait_for('"following"')
    sites["north"].sql(*CHANGES)
    for name, a in sites.items():
        for query in (
            "SELECT id, name FROM customers",
            "SELECT id, customer, total FROM orders",
        ):
            wait_rows(b, f"{query} WHERE site = '{name}'", sorted(map(tuple, a.sql(query))))
    wait_until("both sites are reported as healthy", lambda: scene.run("sites", url))


def test_a_state_file_leaves_no_table_in_b(scene):
    a = scene.database("mariadb", *SHOP)
    b = scene.database("sqlite")
    sync = scene.step(a, b, "--create", "--state", scene.folder / "state.json")
    sync.settle()
    sync.kill()
    a.sql(*CHANGES)
    sync.restart()
    sync.compared.clear()
    sync.settle()
    assert_equal(a, b)
    assert not sync.compared
    assert not b.sql("SELECT name FROM sqlite_schema WHERE name = '_syncline_sync'")


EDGE_VALUES = {
    "bigint": ("-9223372036854775808", "9223372036854775807"),
    "bigint unsigned": ("1", "18446744073709551615"),
    "decimal(65,0)": ("-1", "9" * 65),
    "decimal(65,30)": ("0." + "0" * 29 + "1", "9" * 35 + "." + "9" * 30),
    "double": ("5e-324", "1.7976931348623157e308"),
    "date": ("'0000-00-00'", "'2020-00-31'"),
    "datetime(6)": ("'0000-00-00'", "'9999-12-31 23:59:59.999999'"),
    "timestamp(3)": ("'0000-00-00'", "'2030-01-01 00:00:00.001'"),
    "varchar(9) CHARACTER SET latin1": ("''", "'é '"),
    "text CHARACTER SET utf8mb4": ("'007'", "'😀'"),
    "blob": ("''", "x'ff00c3'"),
}


@each("mariadb", "mysql")
def test_grouped_updates_keep_values_and_spare_other_rows(scene, engine):
    columns = ", ".join(f"c{number} {kind} NULL" for number, kind in enumerate(EDGE_VALUES))
    schema = (
        f"CREATE TABLE t (id int, tag varbinary(4), place int UNIQUE, {columns}, PRIMARY KEY (tag, id))",
        "INSERT INTO t (id, tag, place) VALUES " + ", ".join(f"({n}, x'ff0{n % 2}', {n})" for n in range(130)),
    )
    a = scene.database(engine, *schema)
    b = scene.database(engine, *schema)
    query = "SELECT * FROM t"
    scene.follow(a, b)
    for shift in range(3):
        values = ", ".join(
            f"c{number} = CASE (id + {shift}) % 3 WHEN 0 THEN {low} WHEN 1 THEN {high} END"
            for number, (low, high) in enumerate(EDGE_VALUES.values())
        )
        a.sql("SET sql_mode = ''", f"UPDATE t SET {values} WHERE id % 10 > 0")
        wait_rows(b, query, sorted(map(tuple, a.sql(query))))
    a.sql("UPDATE t SET place = place + 1 ORDER BY place DESC")
    wait_rows(b, query, sorted(map(tuple, a.sql(query))))


@each("postgres", "mariadb", "mysql")
def test_many_neighbouring_rows_change_in_different_columns(scene, engine):
    """Such keys are read as a range, and only the columns that differ are set."""
    table = "CREATE TABLE t (id int PRIMARY KEY, note text, n int, rare int, at timestamp NULL{})"
    rows = ", ".join(f"({key}, 'same', 0, 0, '2020-01-01')" for key in range(-150, 300))
    a = scene.database(engine, table.format(""), f"INSERT INTO t VALUES {rows}")
    b = scene.database(engine, table.format("" if engine == "postgres" else " ON UPDATE CURRENT_TIMESTAMP"))
    sync = scene.step(a, b, slice_rows=200).settle()
    for change in (
        "UPDATE t SET n = id; UPDATE t SET rare = NULL WHERE id = 77",
        "UPDATE t SET n = n + 1 WHERE id % 9 <> 0",
        "DELETE FROM t WHERE id > 0 AND id % 9 <> 0",
        "DELETE FROM t WHERE id < 0",
    ):
        a.sql(change)
        sync.round()
        assert_equal(a, b)


@each("mysql")
def test_a_locked_row_of_a_small_table_does_not_delay_the_others(scene, engine):
    """MySQL would scan so small a table, and wait for every row of it."""
    table = ("CREATE TABLE t (id varchar(9) PRIMARY KEY, n int)", "INSERT INTO t VALUES ('a', 1), ('z', 1)")
    a, b = scene.database("sqlite", *table), scene.database(engine, *table)
    a.sql(*(f"INSERT INTO t VALUES ('{key}', 1)" for key in "bcdefghij"))
    scene.own(b.connect()).sql("BEGIN", "SELECT * FROM t WHERE id = 'a' FOR UPDATE")
    waits = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_waits'"
    before = b.sql(waits)
    scene.run("sync", a, b)
    assert b.sql(waits) == before, "sync waited for a lock"
    assert_equal(a, b)
