"""An application behaves on the tables of `--create` as it did on A's, or is told what differs."""

import re
from uuid import UUID

import psycopg2
from harness import MYSQLS, assert_equal, each, wait_equal
from test_exact import printed_schema

ORDER_INDEXES = "SELECT indexname FROM pg_indexes WHERE indexname LIKE '\\_syncline\\_order%'"


def is_refused(database, statement):
    try:
        database.sql(statement)
    except psycopg2.IntegrityError:
        return True
    return False


def with_language(scene):
    """A database whose collation knows letters beyond ASCII."""
    database = scene.database("postgres")
    database.server.sql(
        f"DROP DATABASE {database.name}", f"CREATE DATABASE {database.name} LOCALE 'C.UTF-8' TEMPLATE template0"
    )
    return database


@each(*MYSQLS)
def test_types_and_names_across_engines(scene, engine):
    a = scene.database(
        engine,
        """CREATE TABLE t (id int PRIMARY KEY, tiny tinyint, small smallint unsigned, big int unsigned,
            huge bigint unsigned, state enum('on', 'off'), CONSTRAINT one_tiny UNIQUE (tiny),
            CONSTRAINT same UNIQUE (big), CONSTRAINT is_small CHECK (small < 9))""",
        "CREATE TABLE u (id int PRIMARY KEY, t int, UNIQUE same (t), "
        "CONSTRAINT link FOREIGN KEY (t) REFERENCES t (id))",
        "INSERT INTO t VALUES (1, -128, 8, 4294967295, 18446744073709551615, 'on')",
    )
    b = scene.database("postgres")
    sync = scene.follow(a, b, "--create")
    wait_equal(a, b)
    types = "SELECT data_type FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position"
    assert [name for (name,) in b.sql(types)] == ["integer", "smallint", "integer", "bigint", "numeric", "text"]
    for column in ("small", "big", "huge"):
        assert is_refused(b, f"UPDATE t SET {column} = -1"), column
    names = {name for (name,) in b.sql("SELECT conname FROM pg_constraint")}
    assert {"one_tiny", "is_small", "link"} <= names and "same" not in names
    assert "the names of the constraints same" in sync.output()
    a.sql("ALTER TABLE t MODIFY state enum('on', 'off', 'much longer')", "UPDATE t SET state = 'much longer'")
    wait_equal(a, b)


@each("postgres", "mariadb", "sqlite")
def test_text_keys_fold_case_and_their_index_goes_at_the_cut_over(scene, engine):
    a = scene.database(engine, "CREATE TABLE t (name varchar(9) PRIMARY KEY)", "INSERT INTO t VALUES ('élan')")
    b = with_language(scene)
    scene.run("sync", a, b, "--create")
    assert b.sql("SELECT upper(name) FROM t WHERE name ILIKE 'ÉLAN'") == [("ÉLAN",)]
    assert b.sql(ORDER_INDEXES)
    if engine != "sqlite":
        scene.run("sync", a, b, "--finish", "--create")
        assert not b.sql(ORDER_INDEXES)


def test_an_existing_table_gets_no_index(scene):
    table = "CREATE TABLE t (name text PRIMARY KEY)"
    a, b = scene.database("postgres", table, "INSERT INTO t VALUES ('a')"), with_language(scene)
    b.sql(table)
    scene.run("sync", a, b, "--create")
    assert_equal(a, b)
    assert not b.sql(ORDER_INDEXES)


def test_a_later_label_of_an_enum_arrives(scene):
    a = scene.database("postgres", "CREATE TYPE mood AS ENUM ('low', 'high')")
    a.sql("CREATE TABLE t (id int PRIMARY KEY, mood mood); INSERT INTO t VALUES (1, 'low')")
    b = scene.database("postgres")
    scene.follow(a, b, "--create")
    wait_equal(a, b)
    a.sql("ALTER TYPE mood ADD VALUE 'fair' AFTER 'low'", "INSERT INTO t VALUES (2, 'fair')")
    wait_equal(a, b)
    assert b.value("SELECT enum_range(NULL::mood)::text") == "{low,fair,high}"


@each(*MYSQLS)
def test_the_cut_over_lists_what_was_left_behind(scene, engine):
    a = scene.database(
        engine,
        "CREATE TABLE t (id int PRIMARY KEY, n int, changed timestamp NULL ON UPDATE CURRENT_TIMESTAMP)",
        "CREATE TRIGGER doubling BEFORE INSERT ON t FOR EACH ROW SET NEW.n = 2 * NEW.n",
        "CREATE PROCEDURE tidy() DELETE FROM t WHERE n = 0",
        "CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO CALL tidy()",
    )
    b = scene.database("postgres")
    scene.run("sync", a, b, "--create")
    finished = scene.run("sync", a, b, "--finish", "--accept-difference=trigger", "--accept-difference=on-update")
    for part in ("doubling", "ON UPDATE CURRENT_TIMESTAMP of changed", "tidy", "nightly"):
        assert part in finished.stdout + finished.stderr, part


def test_a_default_that_mariadb_cannot_print_is_named(scene):
    a = scene.database(
        "mariadb", "CREATE TABLE t (id int PRIMARY KEY, face char(2) DEFAULT '😀', raw binary(2) DEFAULT x'ff00')"
    )
    notes = scene.run("sync", a, scene.database("mariadb"), "--create").stderr
    assert "the DEFAULT of face" in notes and "the DEFAULT of raw" in notes


def test_another_postgres_gets_special_indexes_and_operators(scene):
    a = scene.database(
        "postgres",
        """CREATE TABLE t (id int PRIMARY KEY, email text CHECK (email ~* '@'), body jsonb CHECK (body @> '{}'),
            deleted date);
        CREATE UNIQUE INDEX one_living ON t (lower(email)) WHERE deleted IS NULL;
        CREATE INDEX by_prefix ON t (email text_pattern_ops) INCLUDE (deleted) WITH (fillfactor = 70);
        CREATE INDEX by_body ON t USING gin ((body #> '{a}'));
        INSERT INTO t VALUES (1, 'a@b', '{}', NULL), (2, 'A@b', '{}', '2024-01-01')""",
    )
    b = scene.database("postgres")
    assert "not carried over" not in scene.run("sync", a, b, "--create").stderr
    assert printed_schema(b, "t") == printed_schema(a, "t")

    a.sql(
        "CREATE EXTENSION pg_trgm; CREATE FUNCTION own(text) RETURNS text IMMUTABLE RETURN $1",
        "CREATE INDEX by_trigram ON t USING gin (email gin_trgm_ops); CREATE INDEX by_own ON t (own(email))",
    )
    notes = scene.run("sync", a, scene.database("postgres"), "--create").stderr
    assert "by_trigram" in notes and "by_own" in notes


@each(*MYSQLS)
def test_another_mysql_gets_full_text_and_prefix_indexes(scene, engine):
    a = scene.database(
        engine, "CREATE TABLE t (id int PRIMARY KEY, body text, FULLTEXT words (body), KEY head (body(5)))"
    )
    b = scene.database(engine)
    assert "not carried over" not in scene.run("sync", a, b, "--create").stderr
    assert printed_schema(b, "t") == printed_schema(a, "t")


def test_a_taken_name_costs_no_type_and_an_unchecked_row_arrives(scene):
    a = scene.database("postgres", "CREATE TYPE mood AS ENUM ('low'); CREATE TABLE t (id int PRIMARY KEY, mood mood)")
    a.sql("INSERT INTO t VALUES (-1, 'low'); ALTER TABLE t ADD CHECK (id > 0) NOT VALID")
    b = scene.database("postgres", "CREATE TABLE other (id int CONSTRAINT t_pkey PRIMARY KEY)")
    notes = scene.run("sync", a, b, "--create").stderr
    assert "NOT VALID" in notes and "t_pkey" in notes
    assert b.sql("SELECT id, pg_typeof(mood)::text FROM t") == [(-1, "mood")]


@each(*MYSQLS, "sqlite", "postgres")
def test_ordinary_defaults_of_postgres_work_after_the_cut_over(scene, target):
    fixed = "0b7e2c1a-5d3f-4e8a-9c21-7f6a5b4c3d2e"
    a = scene.database(
        "postgres",
        rf"""CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n int UNIQUE,
            token text DEFAULT gen_random_uuid(), day date DEFAULT now(), clock time(0) DEFAULT localtime(0),
            utc timestamp DEFAULT (now() AT TIME ZONE 'utc'), also timestamp DEFAULT timezone('utc', now()),
            fixed uuid DEFAULT '{fixed}', since timestamptz DEFAULT '2024-01-01 02:00:00.5+02',
            midnight timestamptz DEFAULT '2024-01-01 00:00+00', bytes bytea DEFAULT '\x00ff', empty bytea DEFAULT '');
        INSERT INTO t (n) VALUES (0)""",
    )
    b = scene.database(target)
    done = scene.run("sync", a, b, "--create", "--log", "--finish", environment={"SYNCLINE_LOAD_BARE": "1"})
    assert "not carried over" not in done.stderr
    b.sql("DELETE FROM t", "INSERT INTO t (n) VALUES (1), (2)")
    for key, _, token, day, clock, utc, also, *constants, since, midnight, some, empty in b.rows("t"):
        assert all(str(it) == str(UUID(str(it), version=4)) for it in (key, token))
        assert re.fullmatch(r"[\d-]{10} \d?\d:\d\d:\d\d", f"{day} {clock}") and utc and utc == also
        assert [str(it) for it in constants] == [fixed] and (bytes(some), bytes(empty)) == (b"\0\xff", b"")
        assert str(since).startswith("2024-01-01 00:00:00.5") and str(midnight).startswith("2024-01-01 00:00:00")


@each(("mariadb", "mysql"), ("mysql", "mariadb"), ("mysql", "postgres"), ("mariadb", "sqlite"))
def test_ordinary_defaults_of_mysql_work_after_the_cut_over(scene, source, target):
    key = "uuid" if source == "mariadb" else "char(36)"
    a = scene.database(
        source,
        f"""CREATE TABLE t (id {key} PRIMARY KEY DEFAULT (uuid()), n int, list json DEFAULT (json_array()),
            map json DEFAULT (json_object()), clock time DEFAULT (curtime()), at datetime DEFAULT (now()))""",
    )
    b = scene.database(target)
    assert "DEFAULT" not in scene.run("sync", a, b, "--create", "--log", "--finish").stderr
    b.sql("INSERT INTO t (n) VALUES (1), (2)")
    for key, _, items, mapping, *times in b.rows("t"):
        assert UUID(str(key)) and (str(items), str(mapping)) == ("[]", "{}") and None not in times
