"""A move from one server to another: swapped arguments, late writers, and schemas that have drifted apart."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from harness import MYSQLS, SERVERS, assert_equal, each, wait_until
from test_finish import assert_refused, assert_still_written, finish, next_id, shop


def run_advice(b, lines):
    for line in lines:
        if "in B, run: " in line:
            b.sql(line.split("in B, run: ")[1].removesuffix(" (CUT_OVER_INCOMPLETE)"))


@each("--yes", "--state=state.json")
def test_swapped_arguments_are_refused_until_the_cut_over(scene, flag):
    a = shop(scene, "mariadb")
    b = scene.database("postgres")
    scene.step(a, b, "--create", flag).settle().stop()
    a.sql("UPDATE orders SET n = 9")
    for mode in ("--finish", "--log"):
        assert "SYNC_REVERSED" in scene.run("sync", b, a, mode, flag, code=2).stderr
    assert (a.sql("SHOW TABLES"), a.rows("orders")) == ([("orders",)], [(1, 9)])
    finish(scene, a, b, flag)
    b.sql("UPDATE orders SET n = 10")
    scene.step(b, a, flag).settle()
    assert a.rows("orders") == [(1, 10)]


def test_other_tables_may_flow_back_and_the_hint_turns_a_sync_around(scene):
    a = shop(scene, "mariadb")
    b = scene.database("postgres", "CREATE TABLE prices (id int PRIMARY KEY)")
    scene.step(a, b, "--create").settle().stop()
    scene.step(b, a, "--create", "--tables=prices").settle().stop()
    assert "once with --yes" in scene.run("sync", b, a, "--log", code=2).stderr
    scene.run("sync", b, a, "--yes")
    b.sql("UPDATE orders SET n = 9")
    scene.step(b, a).settle()
    assert a.rows("orders") == [(1, 9)]


@each(("mariadb", "postgres"), ("mariadb", "mariadb"), ("mysql", "postgres"), ("mysql", "mariadb"))
def test_an_unsigned_bigint_is_numbered_and_bits_keep_their_defaults(scene, source, target):
    a = scene.database(
        source,
        """CREATE TABLE orders (id bigint unsigned AUTO_INCREMENT PRIMARY KEY, n int, up bigint unsigned,
            is_open bit(1) NOT NULL DEFAULT b'1', flags bit(8) DEFAULT b'101',
            FOREIGN KEY (up) REFERENCES orders (id))""",
        "INSERT INTO orders (up) VALUES (NULL), (1), (1); DELETE FROM orders WHERE id = 3",
    )
    b = scene.database(target, "CREATE SEQUENCE orders_id_seq")
    assert finish(scene, a, b, "--create")["schema_differences"] == []
    assert next_id(b) == 4
    assert b.value("SELECT count(*) FROM orders WHERE is_open AND flags = 5") == 3


@each(("postgres", "int"), ("postgres", "numeric(20)"), ("mariadb", "int"))
def test_a_key_without_a_counter_fails_until_the_printed_statement_is_run(scene, target, kind):
    a = shop(scene, "mariadb")
    b = scene.database(target, f"CREATE TABLE orders (id {kind} PRIMARY KEY, n int)")
    output = scene.run("sync", a, b, "--finish", code=1).stderr
    run_advice(b, output.split("B cannot replace A yet")[1].splitlines())
    finish(scene, a, b)
    assert next_id(b) == 4


@each(*((source, target) for source in SERVERS for target in ("postgres", "mariadb", "sqlite")))
def test_created_tables_have_no_schema_differences(scene, source, target):
    items = """CREATE TABLE items (id int PRIMARY KEY, up int, code varchar(9) NOT NULL DEFAULT 'it''s' UNIQUE,
        price decimal(8, 2) DEFAULT -1.5, is_sold boolean DEFAULT false, made timestamp NULL DEFAULT CURRENT_TIMESTAMP,
        opens time DEFAULT '10:00:00', since {} NULL DEFAULT '2020-01-01',
        note varchar(9) DEFAULT NULL, body text, extra json, CHECK (price BETWEEN -2 AND 100), CHECK (id IN (1, 2)),
        FOREIGN KEY (up) REFERENCES orders (id) ON DELETE CASCADE)"""
    items = items.format("timestamp" if source == "postgres" else "datetime")
    # SQLite cannot ignore the case of all letters in `code`.
    accepted = ["--accept-difference=ascii-case:items.code"] * (source != "postgres" and target == "sqlite")
    finished = finish(scene, shop(scene, source, items), scene.database(target), "--create", *accepted)
    assert len(finished["schema_differences"]) == len(accepted), finished


@each(*SERVERS)
def test_later_constraints_are_named_while_following_and_at_the_cut_over(scene, engine):
    a = shop(scene, engine, "CREATE TABLE items (id int PRIMARY KEY, up int, n int DEFAULT 1)")
    b = scene.database("postgres")
    sync = scene.step(a, b, "--create").settle()
    a.sql(
        "ALTER TABLE items " + ("ALTER n SET NOT NULL" if engine == "postgres" else "MODIFY n int NOT NULL"),
        "ALTER TABLE items ALTER n SET DEFAULT 7, ADD UNIQUE (n), ADD CHECK (n > 0)",
        "ALTER TABLE items ADD FOREIGN KEY (up) REFERENCES orders (id) ON DELETE CASCADE",
    )
    sync.settle().stop()
    assert_refused(scene, [a, b], "[default:items.n]", "[unique:items.n]", "[foreign-key:items.up]")
    accepted = (f"--accept-difference={kind}:items" for kind in ("default", "unique", "foreign-key"))
    differences = finish(scene, a, b, *accepted)["schema_differences"]
    for difference, kind in zip(differences, ("NOT NULL", "default", "UNIQUE", "FOREIGN KEY", "CHECK"), strict=True):
        assert kind in difference and f"schema: {difference}" in sync.output(), difference
    run_advice(b, differences)
    scene.run("sync", a, b, "--undo-finish")
    assert finish(scene, a, b)["schema_differences"] == []


def test_other_expressions_and_constraints_of_b_are_listed(scene):
    table = "CREATE TABLE t (id int PRIMARY KEY, n int {}, g int GENERATED ALWAYS AS (n * {}) STORED)"
    a = scene.database("postgres", table.format("CHECK (n > 0)", 3))
    b = scene.database("postgres", table.format("CHECK (n > 1) UNIQUE", 2))
    assert_refused(scene, [a, b], "[generated:t.g]")
    result = scene.run("sync", a, b, "--finish", "--accept-difference=generated:t.g").stdout
    for text in ("g is computed as", "only B has UNIQUE (n)", "B lacks CHECK", "only B has CHECK"):
        assert text in result, text


def test_a_dropped_column_and_a_renamed_parent_fail_before_the_comparison(scene):
    items = "CREATE TABLE items (id int PRIMARY KEY, old int NOT NULL, up int, FOREIGN KEY (up) REFERENCES orders (id))"
    a = shop(scene, "mariadb", items)
    b = scene.database("postgres")
    scene.run("sync", a, b, "--create")
    a.sql("ALTER TABLE items DROP old; RENAME TABLE orders TO sales")
    output = scene.run("sync", a, b, "--finish", "--create", "--exclude=orders", code=1).stderr
    before, error = output.split("B cannot replace A yet")
    assert '"old" DROP NOT NULL' in error and "REFERENCES orders; drop it" in error and "final check" not in before
    b.sql("ALTER TABLE items DROP old")
    b.sql("ALTER TABLE items DROP CONSTRAINT items_ibfk_1")
    assert_refused(scene, [a, b], "drop it in B too")
    b.sql("DROP TABLE orders")
    assert "REFERENCES sales" in finish(scene, a, b, "--create")["carried_over"][0]


def test_the_hint_for_a_missing_table_has_real_line_breaks(scene):
    a = shop(scene, "mariadb")
    b = scene.database("sqlite")
    sync = scene.step(a, b, "--create").settle()
    sync.stop()
    a.sql("CREATE TABLE later (id int PRIMARY KEY)")
    output = scene.run("sync", a, b, "--finish", code=1).stderr
    assert "hint: --create makes it" in output and "\\n" not in output


@each(
    *((engine, "BEGIN; SELECT * FROM orders FOR UPDATE") for engine in SERVERS),
    *((engine, "LOCK TABLES orders READ") for engine in MYSQLS),
    ("postgres", "BEGIN; LOCK orders IN SHARE MODE"),
)
def test_an_update_that_waits_for_a_lock_is_a_writer(scene, engine, lock):
    def is_waiting():
        if engine == "postgres":
            return a.sql("SELECT 1 FROM pg_locks WHERE NOT granted")
        if lock.startswith("LOCK"):
            return "metadata lock" in str(a.sql("SHOW PROCESSLIST"))
        # The text before this list can describe a deadlock of an earlier test.
        return "LOCK WAIT" in str(a.sql("SHOW ENGINE INNODB STATUS")).partition("LIST OF TRANSACTIONS")[2]

    a = shop(scene, engine)
    b = scene.database("sqlite")
    sync = scene.step(a, b, "--create", "--finish")
    sync.run_to("compared")
    with ThreadPoolExecutor() as pool, closing(a.connect()) as holder:
        holder.sql(lock)
        pool.submit(a.sql, "UPDATE orders SET n = 9")
        wait_until("the update waits", is_waiting)
        assert_still_written(sync)
    finish(scene, a, b)
    assert_equal(a, b)
