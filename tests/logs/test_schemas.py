"""What B lacks or refuses costs only that part of a definition, and no constraint becomes stricter than A's."""

from harness import MYSQLS, Skipped, assert_equal, each
from test_exact import printed_schema
from test_postgres_types import BUILT_IN, INTERNAL

ROUTES = ("direct", "gateway")


def create(scene, a, b, *flags, route="direct", code=0):
    """Returns the notes."""
    return scene.run("sync", a, scene.gateway(b).url if route == "gateway" else b, "--create", *flags, code=code).stderr


def column_types(database, table):
    if database.engine == "postgres":
        query = f"""SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute
            WHERE attrelid = '{table}'::regclass AND attnum > 0"""
        return dict(database.sql(query))
    return {name: declared for name, declared, *_ in database.sql(f"SHOW COLUMNS FROM {table}")}


def postgres_18(scene, *statements):
    database = scene.database("postgres")
    if int(database.value("SHOW server_version_num")) < 180000:
        raise Skipped("needs PostgreSQL 18: ./test newest logs")
    database.sql(*statements)
    return database


def test_a_sequence_leaves_a_column_its_domain_and_its_nulls(scene):
    a = scene.database(
        "postgres",
        """CREATE DOMAIN counter AS bigint CHECK (VALUE >= 0); CREATE SEQUENCE ids; CREATE SEQUENCE tickets;
        CREATE TABLE t (id counter PRIMARY KEY DEFAULT nextval('ids'), ticket int DEFAULT nextval('tickets'));
        INSERT INTO t (ticket) VALUES (NULL), (DEFAULT)""",
    )
    b = scene.database("postgres")
    assert "not carried over" not in create(scene, a, b)
    assert column_types(b, "t") == column_types(a, "t")
    assert b.sql("INSERT INTO t DEFAULT VALUES RETURNING *") == [(3, 2)]


@each(*ROUTES)
def test_postgres_loses_only_what_it_refuses(scene, route):
    a = scene.database(
        "postgres",
        """CREATE COLLATION pg_catalog.rare FROM "C"; CREATE TYPE mood AS ENUM ('up'); CREATE TYPE pair AS (x int);
        CREATE TABLE t (id int CONSTRAINT taken PRIMARY KEY, one text COLLATE rare, other text COLLATE "POSIX",
            mood mood, pair pair, CONSTRAINT free CHECK (id > 0));
        CREATE TABLE u (id int CONSTRAINT own PRIMARY KEY, mood mood, name text COLLATE rare);
        INSERT INTO t VALUES (1, 'a', 'b', 'up', '(1)')""",
    )
    b = scene.database("postgres", "CREATE TABLE taken ()")
    notes = create(scene, a, b, route=route)
    assert "t, u: not carried over: the collation rare" in notes and "the type pair" in notes
    assert column_types(b, "t") == column_types(a, "t") | {"pair": "text"}
    assert column_types(b, "u") == column_types(a, "u")
    assert b.value("SELECT collation for (other) FROM t") == '"POSIX"'
    assert len(b.sql("SELECT 1 FROM pg_constraint WHERE conname IN ('free', 'own')")) == 2
    a.sql("ALTER TABLE u ADD later pair")
    assert "the type pair" in create(scene, a, b, route=route)


@each(("mysql", "mariadb", "utf8mb4_ja_0900_as_cs"), ("mariadb", "mysql", "utf8mb4_uca1400_ai_ci"))
def test_mysql_loses_only_the_collation_that_it_lacks(scene, source, target, collation):
    a = scene.database(
        source,
        f"""CREATE TABLE t (id int PRIMARY KEY, one varchar(9) COLLATE {collation}, born year,
            other varchar(9) COLLATE utf8mb4_turkish_ci, CONSTRAINT sane CHECK (id > 0)) COLLATE utf8mb4_bin""",
    )
    b = scene.database(target)
    assert f"the collation {collation}" in create(scene, a, b)
    definition = b.sql("SHOW CREATE TABLE t")[0][1]
    assert all(kept in definition for kept in ("utf8mb4_turkish_ci", "year", "sane")), definition


@each("mysql")
def test_a_refused_generated_column_costs_no_default(scene, target):
    a = scene.database(
        "mariadb", "CREATE TABLE t (id int PRIMARY KEY, made datetime DEFAULT now(), at datetime AS (now()))"
    )
    b = scene.database(target)
    assert "the generated column at" in create(scene, a, b)
    b.sql("INSERT INTO t (id) VALUES (1)")
    assert b.value("SELECT made FROM t")


def test_a_type_of_an_extension_is_kept_if_b_has_it(scene):
    a = scene.database("postgres", "CREATE EXTENSION cube; CREATE TABLE t (id int PRIMARY KEY, c cube, many cube[])")
    a.sql("INSERT INTO t VALUES (1, '(1, 2)', '{(3)}'); CREATE INDEX ON t USING gist (c)")
    b, without = scene.database("postgres", "CREATE EXTENSION cube"), scene.database("postgres")
    assert "not carried over" not in create(scene, a, b)
    assert printed_schema(b, "t") == printed_schema(a, "t")
    assert "the type cube" in create(scene, a, without, "--dry-run", code=None)
    assert "the type cube" in create(scene, a, without)
    assert column_types(without, "t")["c"] == "text"


def test_postgis_keeps_its_types_and_its_own_table(scene):
    a, b = scene.database("postgres"), scene.database("postgres")
    if not a.sql("SELECT 1 FROM pg_available_extensions WHERE name = 'postgis'"):
        raise Skipped("PostGIS is not installed")
    a.sql("CREATE EXTENSION postgis; CREATE TABLE t (id int PRIMARY KEY, place geometry(Point, 4326))")
    a.sql("INSERT INTO t VALUES (1, 'SRID=4326;POINT(10 50)')")
    b.sql("CREATE EXTENSION postgis")
    scene.run("sync", a, b, "--create", "--log", "--finish")
    assert column_types(b, "t") == column_types(a, "t")
    assert b.value("SELECT ST_AsText(place) FROM t") == "POINT(10 50)"


@each(*ROUTES)
def test_the_table_of_an_extension_is_synced_only_by_name(scene, route):
    a = scene.database("postgres", "CREATE EXTENSION cube; CREATE TABLE t (id int); CREATE TABLE owned (id int)")
    a.sql("ALTER EXTENSION cube ADD TABLE owned")
    source, b = scene.gateway(a).url if route == "gateway" else a, scene.database("postgres")
    assert "owned" in create(scene, source, b)
    assert b.tables() == ["t"]
    scene.run("diff", source, b)
    create(scene, source, b, "--tables", "owned")
    scene.run("diff", source, b)
    assert b.tables() == ["owned", "t"]


@each(*((engine, *shape) for engine in MYSQLS for shape in ((34, 60), (70, 255))))
def test_a_wide_table_fits_and_keeps_most_lengths(scene, engine, count, length):
    columns = ", ".join(f"c{n} varchar({length})" for n in range(count))
    values = f", '{'😀' * length}'" * count
    a = scene.database(
        "sqlite", f"CREATE TABLE t (id integer PRIMARY KEY, {columns}); INSERT INTO t VALUES (1{values})"
    )
    b = scene.database(engine)
    create(scene, a, b)
    assert list(column_types(b, "t").values()).count(f"varchar({length})") > 0.8 * count
    for n in range(4):
        a.sql(f"ALTER TABLE t ADD later{n} varchar({length})", f"UPDATE t SET later{n} = c0")
    create(scene, a, b)
    assert_equal(a, b)


def test_a_table_that_only_myisam_holds_is_made_to_fit(scene):
    columns = ", ".join(f"c{n} varchar(60)" for n in range(40))
    a = scene.database("mariadb", f"CREATE TABLE t (id int PRIMARY KEY, {columns}) ENGINE MyISAM CHARSET utf8mb4")
    assert "Row size too large" in create(scene, a, scene.database("mariadb"))


@each(*((engine, route) for engine in ("postgres", "mariadb", "sqlite") for route in ROUTES))
def test_a_refusal_names_its_table_and_its_reason(scene, engine, route):
    a = scene.database("postgres", 'CREATE TABLE fine (id int); CREATE TABLE odd (x int, "X" int)')
    b = scene.database(engine, *["CREATE TYPE odd AS ENUM ()"] * (engine == "postgres"))
    error = create(scene, a, b, route=route, code=2)
    assert "B refuses the table odd" in error and "filter" not in error
    assert ("already exists" if engine == "postgres" else "duplicate column") in error.lower()


@each(*((source, target) for source in MYSQLS for target in ("postgres", *MYSQLS)))
def test_an_invisible_column_takes_no_positional_value(scene, source, target):
    a = scene.database(
        source,
        "CREATE TABLE t (id int AUTO_INCREMENT INVISIBLE PRIMARY KEY, post int, voter int) COLLATE utf8mb4_bin",
        "INSERT INTO t VALUES (1, 2)",
    )
    b = scene.database(target)
    assert ("INVISIBLE of id" in create(scene, a, b)) == (target == "postgres")
    if target != "postgres":
        a.sql("ALTER TABLE t ADD later int INVISIBLE")
        create(scene, a, b)
    b.sql("INSERT INTO t VALUES (7, 8)")
    assert b.sql("SELECT id, post, voter FROM t WHERE id > 1") == [(2, 7, 8)]


@each("mysql")
def test_versioned_comments_are_part_of_the_definition(scene, engine):
    a = scene.database(
        engine,
        """CREATE TABLE t (id int PRIMARY KEY, body text, FULLTEXT words (body) WITH PARSER ngram,
            CHECK (id > 0) NOT ENFORCED)""",
        "INSERT INTO t VALUES (-1, 'a')",
    )
    b = scene.database(engine)
    assert "NOT ENFORCED" in create(scene, a, b)
    assert "ngram" in b.sql("SHOW CREATE TABLE t")[0][1]


def test_a_compressed_column_keeps_its_type(scene):
    a = scene.database("mariadb", "CREATE TABLE t (id int PRIMARY KEY, body varchar(999) COMPRESSED)")
    b = scene.database("mariadb")
    create(scene, a, b)
    assert column_types(b, "t")["body"] == "varchar(999)"


@each(*MYSQLS)
def test_a_virtual_column_stays_one_beside_a_cascade(scene, engine):
    a = scene.database(
        engine,
        "CREATE TABLE users (id int PRIMARY KEY)",
        """CREATE TABLE t (id int PRIMARY KEY, owner int, is_owned bool AS (owner IS NOT NULL) VIRTUAL,
            FOREIGN KEY (owner) REFERENCES users (id) ON DELETE SET NULL)""",
    )
    b = scene.database(engine)
    assert "not carried over" not in create(scene, a, b)
    assert "VIRTUAL" in b.sql("SHOW CREATE TABLE t")[0][1]
    b.sql("INSERT INTO users VALUES (1)", "INSERT INTO t (id, owner) VALUES (1, 1)", "DELETE FROM users")
    assert b.rows("t") == [(1, None, 0)]


@each(*MYSQLS)
def test_a_stored_column_of_another_engine_gives_way_to_a_cascade(scene, engine):
    a = scene.database(
        "sqlite",
        """CREATE TABLE users (id integer PRIMARY KEY); CREATE TABLE t (id integer PRIMARY KEY,
            owner int REFERENCES users ON DELETE SET NULL, stored int AS (owner + 1) STORED)""",
    )
    assert "the generated column stored" in create(scene, a, scene.database(engine))


@each(*MYSQLS, "sqlite")
def test_a_key_to_a_plain_index_is_kept_or_named(scene, target):
    a = scene.database(
        "mariadb",
        "CREATE TABLE products (id int PRIMARY KEY, sku int, KEY (sku)) COLLATE utf8mb4_bin",
        "CREATE TABLE stock (id int PRIMARY KEY, sku int, FOREIGN KEY (sku) REFERENCES products (sku))",
        "INSERT INTO products VALUES (1, 5), (2, 5)",
        "INSERT INTO stock VALUES (1, 5)",
    )
    b = scene.database(target)
    notes = create(scene, a, b, "--log", "--finish") if target == "mariadb" else create(scene, a, b)
    assert ("not carried over: FOREIGN KEY (sku)" in notes) == (target != "mariadb")
    assert_equal(a, b)
    b.sql(*["PRAGMA foreign_keys = ON"] * (target == "sqlite"), "INSERT INTO stock VALUES (2, 5)")


def test_unvalidated_constraints_hold_no_row(scene):
    a = scene.database(
        "postgres",
        """CREATE DOMAIN amount AS int; CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1);
        CREATE TABLE t (id int PRIMARY KEY, sound int, broken int, n amount); INSERT INTO t VALUES (1, 1, 9, -1);
        ALTER TABLE t ADD FOREIGN KEY (sound) REFERENCES p NOT VALID, ADD FOREIGN KEY (broken) REFERENCES p NOT VALID;
        ALTER DOMAIN amount ADD CHECK (VALUE > 0) NOT VALID""",
    )
    b = scene.database("postgres")
    notes = create(scene, a, b)
    assert "t_broken_fkey" in notes and "of the domain of n" in notes
    assert b.sql("SELECT conname FROM pg_constraint WHERE contype = 'f'") == [("t_sound_fkey",)]
    assert column_types(b, "t") == column_types(a, "t")


def test_deferrable_keys_stay_deferrable(scene):
    a = scene.database(
        "postgres",
        """CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, place int UNIQUE DEFERRABLE,
            p int REFERENCES p INITIALLY DEFERRED); INSERT INTO t VALUES (1, 1), (2, 2)""",
    )
    b, file = scene.database("postgres"), scene.database("sqlite")
    scene.environment["SYNCLINE_LOAD_BARE"] = "1"
    assert "not carried over" not in create(scene, a, b)
    for database in (a, b):
        database.sql("UPDATE t SET place = place + 1")
    a.sql("UPDATE t SET place = 5 - place")
    create(scene, a, b)
    create(scene, a, file)
    file.sql("PRAGMA foreign_keys = ON", "BEGIN", "UPDATE t SET p = 1", "INSERT INTO p VALUES (1)", "COMMIT")


@each("postgres", "mariadb")
def test_the_constraints_of_postgres_18_hold_no_row(scene, target):
    a = postgres_18(
        scene,
        """CREATE EXTENSION btree_gist; CREATE TABLE users (id int PRIMARY KEY, mail text);
        CREATE TABLE rates (room int, valid daterange, PRIMARY KEY (room, valid WITHOUT OVERLAPS));
        CREATE TABLE stays (id int PRIMARY KEY CHECK (id > 0) NOT ENFORCED, guest int REFERENCES users NOT ENFORCED,
            room int, valid daterange, FOREIGN KEY (room, PERIOD valid) REFERENCES rates (room, PERIOD valid));
        INSERT INTO users VALUES (1, NULL); ALTER TABLE users ADD NOT NULL mail NOT VALID;
        INSERT INTO rates VALUES (1, '[2030-01-01,2031-01-01)');
        INSERT INTO stays VALUES (-1, 99, 1, '[2030-03-01,2030-03-05)')""",
    )
    notes = create(scene, a, scene.database(target))
    for part in ("WITHOUT OVERLAPS", "temporal foreign key", "users(id) NOT ENFORCED", "NOT NULL mail NOT VALID"):
        assert part in notes, part


def test_postgres_18_keeps_uuidv7_and_virtual_columns(scene):
    a = postgres_18(
        scene, "CREATE TABLE t (id uuid PRIMARY KEY DEFAULT uuidv7(), n int, twice int GENERATED ALWAYS AS (2 * n))"
    )
    b = scene.database("postgres")
    assert "not carried over" not in create(scene, a, b)
    assert b.sql("INSERT INTO t (n) VALUES (1) RETURNING uuid_extract_version(id), twice") == [(7, 2)]
    assert b.value("SELECT attgenerated FROM pg_attribute WHERE attname = 'twice'") == "v"


@each(*ROUTES)
def test_postgres_keeps_its_built_in_types_and_large_objects_their_references(scene, route):
    a, b = scene.database("postgres"), scene.database("postgres")
    names = [name for (name,) in a.sql(BUILT_IN) if name not in INTERNAL]
    columns = ", ".join(f'"{name}" "{name}", "{name}s" "{name}"[]' for name in names)
    a.sql(
        f"CREATE TABLE every (id int PRIMARY KEY, {columns})",
        """CREATE EXTENSION lo; SELECT lo_from_bytea(4711, 'x');
        CREATE TABLE t (id oid PRIMARY KEY, d lo, flag "char" DEFAULT 'y', language regconfig DEFAULT 'german');
        INSERT INTO t VALUES (4711, 4711)""",
    )
    notes = create(scene, a, b, route=route)
    assert "not carried over" not in notes and "t: check d: its lo values" in notes and "its xid8 values" in notes
    assert all(printed_schema(a, table) == printed_schema(b, table) for table in ("every", "t"))
    b.sql("SELECT lo_from_bytea(4711, 'x')")
    assert b.sql("SELECT lo_get(id)::text, lo_get(d)::text FROM t") == [(r"\x78", r"\x78")]
    assert b.value("SELECT count(*) FROM pg_extension WHERE extname = 'lo'") == 1


def test_a_name_that_b_lacks_costs_only_its_row_or_its_columns_type(scene):
    a = scene.database(
        "postgres",
        """CREATE VIEW v AS SELECT 1;
        CREATE TABLE t (id int PRIMARY KEY, r regclass); INSERT INTO t VALUES (1, 't'), (2, 'v');
        CREATE TABLE u (id int PRIMARY KEY, r regclass DEFAULT 'v'); INSERT INTO u VALUES (1)""",
    )
    b = scene.database("postgres")
    assert "u: not carried over: the type pg_catalog.regclass" in create(scene, a, b, code=1)
    assert b.sql("SELECT r = 't'::regclass FROM t") == [(True,)] and b.rows("u") == [(1, "v")]
    b.sql("CREATE VIEW v AS SELECT 1")
    create(scene, a, b)


SEQUENCES = """CREATE SEQUENCE pooled INCREMENT 50; CREATE SEQUENCE ring MINVALUE 5 MAXVALUE 9 START 7 CYCLE;
    CREATE TABLE t (id int PRIMARY KEY GENERATED ALWAYS AS IDENTITY (INCREMENT 50), n int DEFAULT nextval('pooled'),
        ring smallint DEFAULT nextval('ring'));
    CREATE TABLE "Down" (id int PRIMARY KEY GENERATED BY DEFAULT AS IDENTITY (INCREMENT -2));
    INSERT INTO t DEFAULT VALUES; INSERT INTO t DEFAULT VALUES; INSERT INTO "Down" VALUES (DEFAULT), (DEFAULT)"""


@each(*ROUTES)
def test_a_sequence_keeps_its_step_and_its_bounds(scene, route):
    a, b = scene.database("postgres", SEQUENCES), scene.database("postgres")
    assert "not carried over" not in create(scene, a, b, route=route)
    scene.run("sync", a, b, "--log", "--finish")
    for table in ("t", '"Down"') * 2:
        insert = f"INSERT INTO {table} DEFAULT VALUES RETURNING *"
        assert b.sql(insert) == a.sql(insert)


@each("mariadb", "sqlite")
def test_another_engine_names_a_step_and_does_not_reverse_a_sequence(scene, target):
    a, b = scene.database("postgres", SEQUENCES), scene.database(target)
    notes = create(scene, a, b)
    assert "the sequence options of id (INCREMENT 50 " in notes and "Down: not carried over: the automatic" in notes
    accepted = (f"--accept-difference=default:{it}" for it in ("t.n", "t.ring", "Down.id"))
    scene.run("sync", a, b, "--log", "--finish", *accepted)
