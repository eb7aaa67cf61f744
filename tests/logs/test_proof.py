"""Differences that a lookup, a filter or a name could hide from `diff` and `--finish`."""

from harness import each

UNUSUAL_KEYS = [
    ("numeric", "NaN"),
    ("numeric", "-Infinity"),
    ("time", "24:00"),
    ("date", "0044-03-15 BC"),
    ("timestamptz", "12000-01-01"),
]
REGIONS = "CREATE TABLE t (id int PRIMARY KEY, region varchar(9))"


def test_keys_without_a_literal_are_compared_updated_and_deleted(scene):
    tables = {f"t{number}": key for number, key in enumerate(UNUSUAL_KEYS)}
    schema = [f"CREATE TABLE {name} (k {kind} PRIMARY KEY, n int)" for name, (kind, _) in tables.items()]
    a, b = scene.database("postgres", *schema), scene.database("postgres", *schema)
    for change in (
        "INSERT INTO {} VALUES ('{}', 1)",
        "UPDATE {} SET n = 2",
        "DELETE FROM {}",
    ):
        a.sql(*(change.format(name, key) for name, (_, key) in tables.items()))
        if change.startswith("INSERT"):
            assert "became equal" not in scene.run("diff", a, b, code=1).stdout
        scene.run("sync", a, b, "--yes")
        for name in tables:
            assert a.sql(f"SELECT k::text, n FROM {name}") == b.sql(f"SELECT k::text, n FROM {name}")


@each("mariadb", "mysql")
def test_a_copied_row_that_the_filter_hides_in_b_prevents_the_cut_over(scene, engine):
    a = scene.database(engine, REGIONS, "INSERT INTO t VALUES (1, 'EU'), (2, 'eu')")
    b = scene.database("postgres", REGIONS, "INSERT INTO t VALUES (3, 'us')")
    unequal = "--where=t:region = 'eu'"
    sync = scene.follow(a, b, unequal)
    sync.wait_for("do not match --where in B")
    sync.stop()
    assert "--where" in scene.run("sync", a, b, "--finish", unequal, code=1).stderr
    a.sql("DELETE FROM t WHERE id = 1")
    assert "do not match --where in B" in scene.run("sync", a, b, "--finish", unequal, code=1).stderr
    scene.run("sync", a, b, "--finish", "--yes", "--where=t:lower(region) = 'eu'")
    assert b.sql("SELECT id FROM t ORDER BY id") == [(2,), (3,)]


def test_the_cut_over_retries_held_rows(scene):
    a = scene.database("postgres", REGIONS, "INSERT INTO t VALUES (1, 'eu')")
    b = scene.database("postgres", REGIONS, "ALTER TABLE t ADD CONSTRAINT high CHECK (id > 1)")
    assert "B refuses 1" in scene.run("sync", a, b, "--finish", code=1).stderr
    b.sql("ALTER TABLE t DROP CONSTRAINT high")
    scene.run("sync", a, b, "--finish")
    assert b.value("SELECT region FROM t") == "eu"


def test_a_trigger_that_changes_another_table_is_reported_and_undone(scene):
    schema = """CREATE TABLE accounts (id int PRIMARY KEY, n int); INSERT INTO accounts VALUES (1, 1);
        CREATE TABLE posts (id int PRIMARY KEY); INSERT INTO posts VALUES (1)"""
    trigger = "CREATE TRIGGER counted AFTER INSERT ON posts FOR EACH ROW UPDATE accounts SET n = n + 1"
    a, b = scene.database("mariadb", schema), scene.database("mariadb", schema, trigger)
    sync = scene.step(a, b, "--allow-triggers").settle()
    sync.wait_for("disable or drop these triggers until the cut-over")
    sync.stop()
    b.sql("DELETE FROM posts")
    scene.run("sync", a, b, "--finish")
    assert b.sql("SELECT n FROM accounts JOIN posts USING (id)") == [(1,)]


def test_two_tables_with_one_name_are_refused(scene):
    a = scene.database(
        "postgres",
        REGIONS,
        'CREATE SCHEMA x; CREATE TABLE x.t (n int); CREATE TABLE "x.t" (n int)',
    )
    b = scene.database("postgres")
    for command in (["diff"], ["sync", "--create"], ["sync", "--create", "--finish"]):
        assert "NAME_AMBIGUOUS" in scene.run(*command, a, b, code=2).stderr
    scene.run("sync", a, b, "--create", "--exclude", "x.t")
