"""`sync --finish`: the counters move, and no doubt ends in success."""

from harness import SERVERS, assert_equal, each

NUMBERED = {
    "postgres": "serial PRIMARY KEY",
    "mariadb": "int AUTO_INCREMENT PRIMARY KEY",
    "mysql": "int AUTO_INCREMENT PRIMARY KEY",
    "node": "INTEGER PRIMARY KEY AUTOINCREMENT",
    "sqlite": "INTEGER PRIMARY KEY AUTOINCREMENT",
}


def shop(scene, engine, *statements):
    """The highest orders are deleted, so only the counter knows that the next id is 4."""
    return scene.database(
        engine,
        f"CREATE TABLE orders (id {NUMBERED[engine]}, n int)",
        "INSERT INTO orders (n) VALUES (1), (2), (3); DELETE FROM orders WHERE id > 1",
        *statements,
    )


def finish(scene, a, b, *flags):
    lines = scene.run("sync", a, b, "--finish", "--json", *flags).lines
    (finished,) = (line for line in lines if line.get("type") == "finished")
    return finished


def assert_refused(scene, arguments, *texts):
    result = scene.run("sync", *arguments, "--finish", code=1)
    for text in texts:
        assert text in result.stderr, f"the error lacks {text!r}"


def assert_still_written(sync):
    sync.disconnect()
    assert sync.wait() == 1, "the cut-over missed a write"
    assert "SOURCE_STILL_WRITTEN" in sync.output()


def assert_finished(sync):
    assert sync.wait() == 2 and "SYNC_FINISHED" in sync.output(), "a sync ran after the cut-over"


def next_id(database, table="orders"):
    database.sql(f"INSERT INTO {table} (n) VALUES (0)")
    return database.value(f"SELECT max(id) FROM {table}")


@each(
    ("node", "postgres"),
    ("postgres", "mariadb"),
    ("mariadb", "sqlite"),
    ("mysql", "postgres"),
    ("postgres", "mysql"),
)
def test_b_does_not_reuse_the_ids_of_deleted_rows(scene, source, target):
    emptied = f"CREATE TABLE jobs (id {NUMBERED[source]}, n int); INSERT INTO jobs (n) VALUES (1); DELETE FROM jobs"
    a = shop(scene, source, emptied)
    b = scene.database(target)
    finished = finish(scene, a, b, "--create")
    assert_equal(a, b)
    assert (next_id(b), next_id(b, "jobs")) == (4, 2), "B reuses an id"
    assert (finished["tables"], finished["warnings"]) == (2, [])


@each(*SERVERS, "sqlite")
def test_counters_move_only_forward_through_a_gateway(scene, target):
    a = shop(scene, "node")
    b = scene.database(target)
    gateway = scene.gateway(b)
    finish(scene, a, gateway.url, "--create")
    assert [next_id(b), next_id(b)] == [4, 5]
    scene.run("sync", a, gateway.url, "--undo-finish")
    finish(scene, a, gateway.url, "--yes")
    assert_equal(a, b)
    assert next_id(b) == 6


def test_sequences_of_every_kind_move(scene):
    schema = """
        CREATE SCHEMA "Other"; CREATE SEQUENCE "Other"."it's"; CREATE SEQUENCE down INCREMENT -5;
        CREATE SEQUENCE unused; CREATE SEQUENCE ring MAXVALUE 3 CYCLE; CREATE TABLE excluded (id serial)"""
    a = shop(
        scene,
        "postgres",
        schema,
        "CREATE SEQUENCE only_a START 7; INSERT INTO excluded DEFAULT VALUES",
    )
    b = scene.database("postgres", schema, "CREATE SEQUENCE odd INCREMENT 2")
    b.sql("CREATE TABLE orders (id int PRIMARY KEY DEFAULT nextval('odd'), n int)")
    take = """SELECT nextval('"Other"."it''s"'), nextval('down'), nextval('ring')"""
    a.sql(take, take, take)
    (warning,) = finish(scene, a, b, "--exclude", "excluded")["warnings"]
    assert "only_a" in warning and "start at 7" in warning
    assert b.sql(take) == a.sql(take) == [(4, -16, 1)]
    assert b.sql("SELECT nextval('unused'), nextval('excluded_id_seq'), nextval('odd')") == [(1, 1, 5)]


@each(("mariadb", "postgres"), ("postgres", "mariadb"))
def test_mariadb_sequences_move(scene, source, target):
    take = {
        "mariadb": "SELECT nextval(invoices)",
        "postgres": "SELECT nextval('invoices')",
    }
    a = shop(scene, source, "CREATE SEQUENCE invoices", *[take[source]] * 5)
    b = scene.database(target, "CREATE SEQUENCE invoices", take[target])
    finish(scene, a, b, "--create")
    assert b.value(take[target]) > 5


def test_a_sequence_that_cannot_move_fails_and_keeps_the_slot(scene):
    a = shop(scene, "postgres", "CREATE SEQUENCE invoices START 100000")
    b = scene.database("postgres", "CREATE SEQUENCE invoices AS smallint")
    flags = ["--create", "--slot", "cut_over"]
    slots = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'cut_over'"
    assert_refused(
        scene,
        [a, b, *flags],
        "CUT_OVER_INCOMPLETE",
        "invoices in B cannot be set to 100000",
    )
    assert a.value(slots) == 1
    b.sql("ALTER SEQUENCE invoices AS bigint")
    finish(scene, a, b, *flags)
    assert_finished(scene.spawn("sync", a, b, "--log", *flags))
    assert a.value(slots) == 0


def test_an_unreadable_sequence_is_not_skipped(scene):
    a = shop(
        scene,
        "postgres",
        "CREATE ROLE tables_only LOGIN REPLICATION; GRANT SELECT ON orders TO tables_only",
    )
    b = scene.database("sqlite")
    assert_refused(
        scene,
        [a.url_as("tables_only"), b, "--create"],
        'GRANT SELECT ON SEQUENCE "orders_id_seq"',
    )


def test_a_site_leaves_the_shared_counters_alone(scene):
    finished = finish(
        scene,
        shop(scene, "node"),
        scene.database("sqlite"),
        "--create",
        "--site",
        "shop=7",
    )
    assert finished["counters"] == [] and "all sites share" in finished["warnings"][0]


@each("node", *SERVERS)
def test_a_write_after_the_comparison_is_noticed(scene, engine):
    a = shop(scene, engine)
    sync = scene.step(a, scene.database("sqlite"), "--create", "--finish")
    sync.run_to("compared")
    a.sql("UPDATE orders SET n = 9")
    assert_still_written(sync)


@each(
    *((engine, "UPDATE orders SET n = 9") for engine in ("node", *SERVERS)),
    ("postgres", "SELECT nextval('s')"),
)
def test_a_write_during_the_comparison_is_noticed(scene, engine, write):
    sequence = ["CREATE SEQUENCE s"] if engine == "postgres" else []
    a = shop(scene, engine, *sequence)
    sync = scene.step(a, scene.database("postgres", *sequence), "--create", "--finish")
    sync.round()
    sync.run_to("idle")
    a.sql(write)
    assert_still_written(sync)


@each("node", *SERVERS)
def test_an_open_writer_is_noticed_and_can_still_commit(scene, engine):
    a = shop(scene, engine)
    b = scene.database("sqlite")
    sync = scene.step(a, b, "--create", "--finish")
    sync.run_to("compared")
    writer = scene.own(a.connect())
    writer.sql("BEGIN", "UPDATE orders SET n = 9")
    assert_still_written(sync)
    writer.sql("COMMIT")
    finish(scene, a, b)
    assert_equal(a, b)


@each("--yes", "--state=state.json", "--site=shop=7")
def test_no_sync_runs_after_the_cut_over_until_that_is_undone(scene, flag):
    a = shop(scene, "node", "CREATE TABLE old (id INTEGER PRIMARY KEY)")
    b = scene.database("sqlite")
    finish(scene, a, b, "--create", flag)
    b.sql("UPDATE orders SET n = 9; DROP TABLE old")
    for mode in ("--create", "--tables=orders", "--follow", "--log", "--finish"):
        assert_finished(scene.spawn("sync", a, b, flag, mode))
    assert (b.tables(), b.value("SELECT n FROM orders")) == (["orders"], 9)
    assert scene.run("sync", a, b, flag, "--undo-finish", "--json").lines[0]["was_finished"]
    assert b.value("SELECT n FROM orders") == 9
    scene.step(a, b, "--create", flag).settle()
    assert_equal(a, b)


@each("--yes", "--state=state.json")
def test_a_running_sync_stops_at_the_cut_over_and_the_way_back_is_open(scene, flag):
    a = shop(scene, "mariadb")
    b = scene.database("sqlite")
    sync = scene.step(a, b, "--create", flag)
    sync.run_to("read")
    finish(scene, a, b, flag)
    b.sql("UPDATE orders SET n = 9")
    sync.disconnect()
    assert_finished(sync)
    scene.run("sync", b, a, flag)
    assert a.rows("orders") == [(1, 9)]


def test_a_row_that_was_changed_in_b_is_repaired(scene):
    a = shop(scene, "node")
    b = scene.database("sqlite")
    scene.step(a, b, "--create").settle().stop()
    b.sql("UPDATE orders SET n = 9")
    finish(scene, a, b)
    assert_equal(a, b)


def test_held_paused_and_left_out_rows_fail_the_cut_over(scene):
    a = shop(
        scene,
        "node",
        "CREATE VIRTUAL TABLE search USING fts5(text); CREATE TABLE wide (id INTEGER PRIMARY KEY, n)",
    )
    b = scene.database("sqlite", "CREATE TABLE orders (id INTEGER PRIMARY KEY, n int CHECK (n > 1))")
    b.sql("CREATE TABLE wide (id INTEGER PRIMARY KEY)")
    texts = [
        "CUT_OVER_INCOMPLETE",
        "B refuses 1 of its rows",
        "wide is paused",
        "search cannot be synced",
    ]
    assert_refused(scene, [a, b], *texts)


def test_a_trigger_that_changes_other_rows_in_b_fails_the_cut_over(scene):
    a = shop(scene, "node", "INSERT INTO orders VALUES (2, 2)")
    b = scene.database(
        "postgres",
        """CREATE TABLE orders (id serial PRIMARY KEY, n int); INSERT INTO orders VALUES (1, 1), (2, 0);
        CREATE FUNCTION spoil() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN UPDATE orders SET n = 0 WHERE id <> NEW.id; RETURN NULL; END';
        CREATE TRIGGER spoil AFTER UPDATE ON orders FOR EACH ROW WHEN (NEW.n > 0) EXECUTE FUNCTION spoil()""",
    )
    assert_refused(scene, [a, b, "--allow-triggers"], "CUT_OVER_INCOMPLETE", "orders: rows differ again")
