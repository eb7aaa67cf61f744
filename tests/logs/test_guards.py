"""What every kind of sync refuses or postpones by default: mass deletes, another source, and swapped arguments."""

from harness import SERVERS, assert_equal, each, wait_until
from test_finish import next_id, shop
from test_targets import wait_rows

SITE = ("--site", "site=north", "--create")
CONTINUOUS = ("--follow", "--log")


def table(name, rows, parent=None):
    reference = f"REFERENCES {parent}" if parent else ""
    return (
        f"CREATE TABLE {name} (id int PRIMARY KEY, up int {reference}, price int);"
        f"INSERT INTO {name} SELECT i, i, 25 FROM generate_series(1, {rows}) i"
    )


def count(database, rows):
    return database.value(f"SELECT count(*) FROM {rows}")


def wait_count(database, rows, expected):
    wait_rows(database, f"SELECT count(*) FROM {rows}", [(expected,)])


def start_site(scene, a, b, mode):
    """With its temporary slot, each start of --log compares all rows."""
    return scene.spawn("sync", a, b, *SITE, mode, "--every", "100ms")


def loaded_site(scene, mode, *tables):
    a, b = scene.database("postgres", table("invoices", 5000), *tables), scene.database("sqlite")
    sync = start_site(scene, a, b, mode)
    wait_until("the site is healthy", lambda: scene.run("sites", b, code=None).returncode == 0)
    return a, b, sync


def waiting(scene, b):
    record = scene.run("sites", b, "--json", code=None).lines[0]
    return {it["table"]: (it["deletes"], it["updates"]) for it in record.get("waiting") or []}


def wait_question(scene, b, **expected):
    wait_until(f"the site asks about {expected}", lambda: waiting(scene, b) == expected)


def test_a_table_that_keeps_its_size_may_replace_all_its_rows(scene):
    a, b = scene.database("postgres", table("invoices", 5000), table("cart", 300)), scene.database("sqlite")
    for _ in range(4):
        scene.run("sync", a, b, *SITE)
        a.sql("UPDATE cart SET id = id + 300")
    assert b.value("SELECT min(id) FROM cart") == 901


@each(*CONTINUOUS)
def test_only_the_deletes_of_a_shrinking_table_and_of_its_parents_wait(scene, mode):
    tables = table("users", 400), table("orders", 400, "users"), table("cart", 10)
    a, b, sync = loaded_site(scene, mode, *tables)
    sync.stop()
    a.sql("DELETE FROM orders WHERE id > 100; DELETE FROM users WHERE id = 400; DELETE FROM cart WHERE id > 5")
    a.sql("UPDATE orders SET price = 1 WHERE id = 1; UPDATE invoices SET price = 1 WHERE id <= 1000")
    sync = start_site(scene, a, b, mode)
    wait_question(scene, b, orders=(300, 0), users=(1, 0))
    for rows, expected in (("cart", 5), ("orders WHERE price = 1", 1), ("invoices WHERE price = 1", 1000)):
        wait_count(b, rows, expected)

    # New rows do not end the stop, not even after a restart.
    a.sql("INSERT INTO orders SELECT i, 1, 7 FROM generate_series(1001, 2000) i")
    wait_count(b, "orders", 1400)
    sync.stop()
    a.sql("UPDATE invoices SET price = 2 WHERE id = 1")
    start_site(scene, a, b, mode)
    wait_count(b, "invoices WHERE price = 2", 1)
    wait_question(scene, b, orders=(300, 0), users=(1, 0))
    assert (count(b, "orders"), count(b, "users")) == (1400, 400)

    scene.run("sites", b, "--site", "site=north", "--approve")
    wait_count(b, "orders", 1100)
    wait_count(b, "users", 399)


@each(*CONTINUOUS)
def test_factory_prices_wait_beside_the_deletes_until_the_rows_are_back(scene, mode):
    a, b, sync = loaded_site(scene, mode, table("orders", 400), table("products", 50))
    sync.stop()
    a.sql("DELETE FROM orders; UPDATE products SET price = 0")
    start_site(scene, a, b, mode)
    wait_question(scene, b, orders=(400, 0), products=(0, 50))
    a.sql("UPDATE invoices SET price = 1 WHERE id = 1")
    wait_count(b, "invoices WHERE price = 1", 1)
    assert count(b, "products WHERE price = 25") == 50
    a.sql("INSERT INTO orders SELECT i, i, 25 FROM generate_series(1, 399) i")
    wait_count(b, "products WHERE price = 0", 50)
    wait_count(b, "orders", 399)


@each(*CONTINUOUS)
def test_a_queue_may_return_to_a_size_that_it_has_had(scene, mode):
    a, b, sync = loaded_site(scene, mode, table("queue", 2))
    a.sql("INSERT INTO queue SELECT i, i, 0 FROM generate_series(3, 900) i")
    wait_count(b, "queue", 900)
    a.sql("UPDATE invoices SET price = 1 WHERE id = 1")
    wait_count(b, "invoices WHERE price = 1", 1)
    sync.stop()
    a.sql("DELETE FROM queue WHERE id > 1")
    start_site(scene, a, b, mode)
    wait_count(b, "queue", 1)


def test_deletes_that_the_log_names_pass_while_others_wait(scene):
    a, b, sync = loaded_site(scene, "--log", table("orders", 400))
    sync.stop()
    a.sql("DELETE FROM orders WHERE id > 100")
    start_site(scene, a, b, "--log")
    wait_question(scene, b, orders=(300, 0))
    a.sql("DELETE FROM orders WHERE id = 1; DELETE FROM invoices")
    wait_count(b, "invoices", 0)
    assert count(b, "orders") == 399


@each("--json", *CONTINUOUS, "--finish")
def test_staging_does_not_replace_the_rows_of_production_but_a_standby_follows_it(scene, mode):
    tables = table("products", 500), table("counters", 3)
    production, standby, staging = (scene.database("postgres", *tables) for _ in range(3))
    b = scene.database("sqlite")
    scene.run("sync", staging, b, "--create")
    scene.run("sync", production, b)
    staging.sql("UPDATE products SET price = 0; INSERT INTO products VALUES (501, 0, 0)")
    for _ in range(2):
        assert "another source" in scene.run("sync", staging, b, mode, code=4).stderr
    assert_equal(production, b)

    standby.sql("UPDATE products SET price = 1 WHERE id <= 10; UPDATE counters SET price = 1")
    sync = scene.spawn("sync", standby, b, mode, "--max-delete", "0")
    wait_count(b, "counters WHERE price = 1", 3)
    wait_count(b, "products WHERE price = 1", 10)
    sync.kill()
    scene.run("sync", staging, b, "--yes")
    assert_equal(staging, b)


@each(*((engine, flag) for engine in ("sqlite", "postgres") for flag in ("--json", "--state=state.json")))
def test_a_swapped_sync_is_refused_until_a_single_run_confirms_it(scene, engine, flag):
    original, copy = shop(scene, engine), scene.database("sqlite")
    scene.run("sync", original, copy, "--create", flag)
    original.sql("UPDATE orders SET n = 9")
    for flags in ((), ("--follow",), ("--follow", "--yes")):
        assert "SYNC_REVERSED" in scene.run("sync", copy, original, flag, *flags, code=2).stderr
    assert "SYNC_REVERSED" in scene.run("sync", copy, original, flag, "--dry-run").stderr
    assert original.rows("orders") == [(1, 9)]
    scene.run("sync", copy, original, flag, "--yes")
    copy.sql("UPDATE orders SET n = 10")
    scene.run("sync", copy, original, flag)
    assert original.rows("orders") == [(1, 10)]
    assert "SYNC_REVERSED" in scene.run("sync", original, copy, flag, code=2).stderr


def test_a_copy_refills_its_lost_original_and_stays_the_copy(scene):
    original, copy = shop(scene, "postgres"), scene.database("sqlite")
    scene.run("sync", original, copy, "--create")
    original.sql("DROP TABLE orders")
    scene.run("sync", copy, original, "--create")
    original.sql("UPDATE orders SET n = 9")
    assert "SYNC_REVERSED" in scene.run("sync", copy, original, code=2).stderr
    scene.run("sync", original, copy)
    assert copy.rows("orders") == [(1, 9)]


@each(*((source, target) for source in ("sqlite", *SERVERS) for target in ("sqlite", "postgres", "mariadb")))
def test_a_copy_does_not_give_out_a_deleted_id(scene, source, target):
    a, b = shop(scene, source), scene.database(target)
    scene.run("sync", a, b, "--create")
    assert next_id(b) == 4


@each(*CONTINUOUS)
def test_the_counters_of_a_copy_follow_without_a_cut_over(scene, mode):
    a, b = shop(scene, "postgres"), scene.database("sqlite")
    scene.spawn("sync", a, b, "--create", mode, "--every", "100ms")
    wait_until("B has the table", lambda: "orders" in b.tables())
    wait_rows(b, "SELECT seq FROM sqlite_sequence WHERE name = 'orders'", [(3,)])
    a.sql("INSERT INTO orders (n) VALUES (4); DELETE FROM orders WHERE id = 4")
    wait_rows(b, "SELECT seq FROM sqlite_sequence WHERE name = 'orders'", [(4,)])


def test_a_plain_sync_refuses_a_b_that_is_a_under_another_name(scene):
    a = shop(scene, "postgres")
    assert "SAME_ENDPOINT" in scene.run("sync", a, a.url.replace("127.0.0.1", "localhost"), code=2).stderr


def step_site(scene, a, b, *flags):
    return scene.step(a, b, *SITE, *flags, slice_rows=50, check=False)


def test_rows_that_b_does_not_have_yet_do_not_end_a_stop(scene):
    a, b = scene.database("postgres", table("invoices", 2000), table("orders", 400)), scene.database("sqlite")
    scene.run("sync", a, b, *SITE)
    a.sql("DELETE FROM orders WHERE id > 100")
    sync = step_site(scene, a, b).settle()
    a.sql("INSERT INTO orders SELECT i, 1, 7 FROM generate_series(1001, 2000) i")
    sync.restart().settle()
    sync.settle()
    assert count(b, "orders") == 1400


def test_a_stop_of_all_tables_outlasts_the_comparisons_that_have_found_it(scene):
    a, b = scene.database("postgres", table("small", 100), table("large", 1000)), scene.database("sqlite")
    scene.run("sync", a, b, *SITE)
    a.sql("DELETE FROM small WHERE id > 55; DELETE FROM large WHERE id > 810")
    sync = step_site(scene, a, b).settle()
    a.sql("UPDATE large SET price = 0 WHERE id = 1")
    for _ in range(30):
        sync.round()
    assert (count(b, "small"), count(b, "large WHERE price = 25")) == (100, 1000)


@each(*CONTINUOUS)
def test_later_factory_prices_wait_too_with_or_without_a_key(scene, mode):
    keyless = "CREATE TABLE taxes AS SELECT i, 25 AS price FROM generate_series(1, 50) i"
    a, b, sync = loaded_site(scene, mode, table("orders", 400), table("products", 50), keyless)
    sync.stop()
    a.sql("DELETE FROM orders; UPDATE taxes SET price = 0")
    start_site(scene, a, b, mode)
    wait_question(scene, b, orders=(400, 0), taxes=(50, 0))
    a.sql("UPDATE products SET price = 0")
    wait_question(scene, b, orders=(400, 0), taxes=(50, 0), products=(0, 50))
    assert (count(b, "products WHERE price = 25"), count(b, "taxes WHERE price = 25")) == (50, 50)


def test_reused_keys_do_not_overwrite_the_rows_whose_deletes_wait(scene):
    a, b, _ = loaded_site(scene, "--follow", table("orders", 400))
    a.sql("DELETE FROM orders")
    wait_question(scene, b, orders=(400, 0))
    a.sql("INSERT INTO orders VALUES (1, 1, 7)")
    wait_question(scene, b, orders=(399, 1))
    assert count(b, "orders WHERE price = 25") == 400


def test_a_swap_is_refused_under_another_address_and_from_a_centre(scene):
    original, copy, centre = shop(scene, "postgres"), scene.database("sqlite"), scene.database("sqlite")
    scene.run("sync", original, copy, "--create")
    alias = original.url.replace("127.0.0.1", "localhost")
    assert "SYNC_REVERSED" in scene.run("sync", copy, alias, code=2).stderr
    site = shop(scene, "sqlite")
    scene.run("sync", site, centre, *SITE)
    assert "SYNC_REVERSED" in scene.run("sync", centre, site, "--create", code=2).stderr
    assert site.tables() == ["orders"]


@each("limit", "own_limit", "filter", "move")
def test_a_stop_outlasts_other_options_and_a_move(scene, change):
    a, b = scene.database("postgres", table("invoices", 5000), table("orders", 400)), scene.database("sqlite")
    scene.run("sync", a, b, *SITE)
    a.sql("DELETE FROM orders")
    scene.run("sync", a, b, *SITE, code=4)
    a.sql("INSERT INTO orders SELECT i, i, 0 FROM generate_series(1, 400) i")
    flags = {
        "limit": ["--max-delete=10%"],
        "own_limit": ["--max-delete=orders=10%"],
        "filter": ["--where=invoices:id>0"],
    }
    if change == "move":
        scene.run("sites", b, "--site", "site=north", "--release")
        a = scene.database("postgres", table("invoices", 5000), table("orders", 400), "UPDATE orders SET price = 0")
    for _ in range(2):
        scene.run("sync", a, b, *SITE, *flags.get(change, []), code=4)
    assert count(b, "orders WHERE price = 25") == 400


def test_a_table_that_returns_with_other_rows_waits(scene):
    a, b, sync = loaded_site(scene, "--follow", table("orders", 400))
    a.sql("DROP TABLE orders")
    sync.wait_for("MISSING_TABLE")
    a.sql(f"BEGIN; {table('orders', 400)}; UPDATE orders SET price = 0; COMMIT")
    wait_question(scene, b, orders=(0, 400))
