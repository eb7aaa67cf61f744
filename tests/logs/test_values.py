"""Values arrive as B's application would have written them."""

import re
import sqlite3

from harness import MYSQLS, SERVERS, each, wait_until

ID = "0b7e2c1a-5d3f-4e8a-9c21-7f6a5b4c3d2e"
OTHER_ID = "ffffffff-5d3f-4e8a-9c21-7f6a5b4c3d2e"


def is_refused(database, statement):
    try:
        database.sql(statement)
    except sqlite3.IntegrityError:
        return True
    return False


@each(*((engine, site) for engine in SERVERS for site in ("", "--site=shop=one")))
def test_numbers_are_numbers_in_sqlite_while_they_fit(scene, engine, site):
    key, price = ("numeric(20)", "numeric") if engine == "postgres" else ("bigint unsigned", "decimal(40,20)")
    a = scene.database(
        engine,
        f"CREATE TABLE t (id {key} PRIMARY KEY, price {price}, exact {price})",
        "INSERT INTO t VALUES (9, 9.5, 0.12345678901234567891), (10, 250, 1), (9223372036854775807, 1000.25, 1)",
    )
    b = scene.database("sqlite")
    flags = ["--create", *filter(None, [site])]
    assert "the numbers of exact as text" in scene.run("sync", a, b, *flags).stderr
    assert b.sql("SELECT id FROM t WHERE price > 100 ORDER BY id") == [(10,), (2**63 - 1,)]
    assert b.value("SELECT exact FROM t WHERE id = 9") == "0.12345678901234567891"

    a.sql("INSERT INTO t VALUES (18446744073709551615, 1, 1), (11, 0.12345678901234567891, 1), (12, 1, 1)")
    later = scene.run("sync", a, b, *flags, code=1)
    assert "2 rows held" in later.stdout and "the numbers of exact as text" in later.stderr
    assert b.value("SELECT count(*) FROM t") == 4


@each(*MYSQLS)
def test_sqlite_numbers_an_unsigned_id(scene, engine):
    a = scene.database(
        engine, "CREATE TABLE t (id bigint unsigned AUTO_INCREMENT PRIMARY KEY)", "INSERT INTO t VALUES (9)"
    )
    b = scene.database("sqlite")
    scene.run("sync", a, b, "--create")
    b.sql("INSERT INTO t DEFAULT VALUES")
    assert b.rows("t") == [(9,), (10,)]


def test_created_checks_accept_what_a_accepts(scene):
    a = scene.database(
        "postgres",
        """CREATE TABLE t (id int PRIMARY KEY, long numeric CHECK (long >= 0.00 AND long <= 100),
            share numeric CHECK (share < 1), net numeric(5,2), tax numeric(5,2), gross numeric(5,2),
            CHECK (net + tax = gross));
        INSERT INTO t VALUES (1, 25.00000000000000000001, 0.99999999999999999999, 0.1, 0.2, 0.3), (2, 0, 0, 1, 1, 2)""",
    )
    b = scene.database("sqlite")
    assert scene.run("sync", a, b, "--create").stderr.count("not carried over: CHECK") == 2
    assert is_refused(b, "UPDATE t SET long = '100.5'")


def braced(uuid):
    return f"{{{uuid}}}"


def bare(uuid):
    return uuid.replace("-", "")


@each(str.upper, bare, braced)
def test_uuids_keep_the_spelling_of_a_file(scene, spell):
    tables = """CREATE TABLE cart (id {0} PRIMARY KEY, n int);
        CREATE TABLE item (id int PRIMARY KEY, cart {0} REFERENCES cart)"""
    a = scene.database("postgres", tables.format("uuid"), f"INSERT INTO cart VALUES ('{ID}', 1), ('{OTHER_ID}', 1)")
    a.sql(f"INSERT INTO item VALUES (1, '{ID}'), (2, '{OTHER_ID}')")
    b = scene.database("sqlite", *tables.format("text").split(";"), f"INSERT INTO cart VALUES ('{spell(ID)}', 0)")
    scene.run("sync", a, scene.gateway(b).url)
    assert b.sql("SELECT cart, n FROM item JOIN cart ON cart.id = cart ORDER BY 1") == [
        (spell(ID), 1),
        (spell(OTHER_ID), 1),
    ]


@each(("sqlite", "postgres"), ("postgres", "postgres"), *((engine, "postgres") for engine in MYSQLS))
def test_char_32_gets_32_digits_and_keys_in_capitals_are_found(scene, target, source):
    a = scene.database(source, "CREATE TABLE t (id uuid PRIMARY KEY, n int)")
    a.sql(f"INSERT INTO t VALUES ('{ID}', 1), ('{OTHER_ID}', 1)")
    b = scene.database(target, "CREATE TABLE t (id char(32) PRIMARY KEY, n int)")
    scene.run("sync", a, b)
    b.sql(f"UPDATE t SET id = upper(id), n = 0 WHERE id = '{bare(OTHER_ID)}'")
    scene.run("sync", a, b)
    assert b.rows("t") == [(bare(ID), 1), (bare(OTHER_ID).upper(), 1)]


def test_a_log_finds_times_in_any_spelling(scene):
    spellings = ["2024-01-01 00:00:00.000000", "2024-01-02T02:00:00+02:00", "2024-01-03", "2024-01-04T00:00:00Z"]
    a = scene.database("postgres", "CREATE TABLE t (at timestamp PRIMARY KEY, n int)")
    a.sql("INSERT INTO t SELECT date '2024-01-01' + n, 0 FROM generate_series(0, 3) n")
    b = scene.database("sqlite", "CREATE TABLE t (at datetime PRIMARY KEY, n int)")
    b.sql(*(f"INSERT INTO t VALUES ('{it}', 0)" for it in spellings))
    scene.follow(a, b).wait_for('"following"')
    a.sql("UPDATE t SET n = 1; DELETE FROM t WHERE at = '2024-01-04'; INSERT INTO t VALUES ('2024-01-05', 2)")
    wanted = [*((it, 1) for it in spellings[:3]), ("2024-01-05 00:00:00.000000", 2)]
    wait_until("B has the changes", lambda: b.rows("t") == wanted)


@each(
    (None, "2024-05-06 07:08:09.120000", "2024-05-06 07:08:10"),
    ("2020-01-01T00:00:00.123Z", "2024-05-06T07:08:09.120Z", "2024-05-06T07:08:10.000Z"),
    ("2020-01-01 00:00:00 +0000 UTC", "2024-05-06 07:08:09.120000 +0000 UTC", "2024-05-06 07:08:10 +0000 UTC"),
)
def test_new_times_are_spelled_like_old_ones(scene, old, fraction, whole):
    a = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, at timestamp)")
    a.sql("INSERT INTO t VALUES (1, NULL), (2, '2024-05-06 07:08:09.12'), (3, '2024-05-06 07:08:10')")
    b = scene.database("sqlite", "CREATE TABLE t (id int PRIMARY KEY, at datetime)")
    b.sql(f"INSERT INTO t VALUES (1, nullif('{old}', 'None'))")
    scene.run("sync", a, b)
    assert b.rows("t") == [(1, None), (2, fraction), (3, whole)]


@each(*SERVERS)
def test_times_of_go_and_dotnet_arrive(scene, engine):
    a = scene.database(
        "sqlite",
        "CREATE TABLE t (id integer PRIMARY KEY, go datetime, net datetime, utc datetime)",
        """INSERT INTO t VALUES (1, '2024-06-25 14:34:01.574204593 +0200 CEST m=+0.000000001',
            '2024-06-25T12:34:01.5742049Z', '2024-06-25 12:34:01.574204000 +0000 UTC')""",
    )
    b = scene.database(engine)
    for verdict in (scene.run("sync", scene.gateway(a).url, b, "--create"), scene.run("diff", a, b)):
        assert "times to the microsecond only in t.go, t.net\n" in verdict.stdout
    assert {str(it) for it in b.rows("t")[0][1:]} == {"2024-06-25 12:34:01.574204"}

    coarse = scene.database(engine, "CREATE TABLE t (id int PRIMARY KEY, go timestamp(3) NULL)")
    assert "1 row held" in scene.run("sync", a, coarse, "--columns", "t.go", code=1).stdout


@each(*SERVERS)
def test_times_that_would_collide_in_a_key_are_held(scene, engine):
    a = scene.database("sqlite", "CREATE TABLE t (sensor int, at datetime, PRIMARY KEY (sensor, at))")
    rows = [
        (1, "10.000001001"),
        (1, "10.000001002"),
        (2, "10.000001003"),
        (1, "10.000002001"),
        (1, "20"),
        (1, "20.0000001"),
    ]
    a.sql(*(f"INSERT INTO t VALUES ({sensor}, '2024-01-01 00:00:{second}Z')" for sensor, second in rows))
    b = scene.database(engine)
    for _ in range(2):
        assert "3 rows held" in scene.run("sync", a, b, "--create", code=1).stdout
        assert [(sensor, at.second, at.microsecond) for sensor, at in b.rows("t")] == [
            (1, 10, 2),
            (1, 20, 0),
            (2, 10, 1),
        ]


@each(*SERVERS)
def test_a_statement_converts_milliseconds(scene, engine):
    a = scene.database(
        "sqlite", "CREATE TABLE t (id int PRIMARY KEY, at datetime)", "INSERT INTO t VALUES (1, 1719318841574)"
    )
    b = scene.database(engine)
    a.sql(re.search("UPDATE .*", scene.run("sync", a, b, "--create", code=1).stderr).group())
    scene.run("sync", a, b)
    assert str(b.value("SELECT at FROM t")) == "2024-06-25 12:34:01.574000"


@each(
    ("mariadb", "postgres"),
    ("postgres", "mariadb"),
    ("postgres", "mysql"),
    ("sqlite", "postgres"),
    ("sqlite", "mariadb"),
)
def test_a_default_keeps_its_time_zone(scene, source, target):
    local, utc = {
        "mariadb": ("datetime DEFAULT CURRENT_TIMESTAMP", "datetime DEFAULT utc_timestamp()"),
        "postgres": ("timestamp DEFAULT now()", "timestamptz DEFAULT now()"),
        "sqlite": ("datetime DEFAULT (datetime('now', 'localtime'))", "datetime DEFAULT CURRENT_TIMESTAMP"),
    }[source]
    a = scene.database(source, f"CREATE TABLE t (id int PRIMARY KEY, here {local}, utc {utc})")
    b = scene.database(target)
    scene.run("sync", a, b, "--create")
    b.sql(
        "SET timezone = 'Asia/Tokyo'" if target == "postgres" else "SET time_zone = '+09:00'",
        "INSERT INTO t (id) VALUES (1)",
    )
    [(_, here, utc)] = b.rows("t")
    assert round((here - utc).total_seconds() / 60) == 9 * 60


@each(*MYSQLS)
def test_char_comes_back_without_padding(scene, engine):
    a = scene.database(engine, "CREATE TABLE t (code char(5) PRIMARY KEY, n int)", "INSERT INTO t VALUES ('ab', 1)")
    b = scene.database("postgres")
    scene.follow(a, b, "--create").wait_for('"following"')
    a.sql("UPDATE t SET n = 2")
    wait_until("B has the change", lambda: b.rows("t") == [("ab", 2)])


@each("sqlite", "mariadb")
def test_durations_are_microseconds_beside_an_integer(scene, engine):
    a = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, span interval)")
    a.sql("INSERT INTO t VALUES (1, '-1 day 23:59:59.5'), (2, '2 days'), (3, '-100:00:00.000001'), (4, '0')")
    b = scene.database(engine, "CREATE TABLE t (id int PRIMARY KEY, span bigint)")
    scene.run("sync", a, b)
    assert b.rows("t") == [(1, -500_000), (2, 172_800_000_000), (3, -360_000_000_001), (4, 0)]
    back = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, span interval)")
    scene.run("sync", b, back)
    assert back.rows("t") == a.rows("t")


def test_a_log_and_its_cut_over_take_nanoseconds(scene):
    a = scene.database("node", "CREATE TABLE t (at datetime NOT NULL PRIMARY KEY, n int)")
    b = scene.database("postgres")
    sync = scene.follow(a, b, "--create")
    sync.wait_for('"following"')
    a.sql("INSERT INTO t VALUES ('2024-01-01 02:00:00.123456789 +0200 CEST', 1)")
    wait_until("B has the row", lambda: b.sql("SELECT at::text FROM t") == [("2024-01-01 00:00:00.123456",)])
    assert sync.stop() == 0
    assert "times to the microsecond only in t.at" in scene.run("sync", a, b, "--finish").stdout


def test_advice_keeps_the_default_of_an_instant_in_utc(scene):
    a = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, at timestamptz DEFAULT now())")
    sync = scene.follow(a, scene.database("mariadb", "CREATE TABLE t (id int PRIMARY KEY, at datetime)"))
    wait_until("the statement is printed", lambda: "SET DEFAULT (utc_timestamp(0))" in sync.output())


@each(
    ("10.000001001Z", "10.000001002Z", 2),
    ("10.000001001 +0200 CEST", "10.000001002 +0200 CEST", 2),
    ("10.500000001Z", "10.5Z", 1),
    ("10+02:00", "10.0000001+02:00", 1),
)
def test_a_log_holds_keys_that_begin_to_collide(scene, old, new, held):
    a = scene.database("node", "CREATE TABLE t (at datetime NOT NULL PRIMARY KEY, n int)")
    a.sql(f"INSERT INTO t VALUES ('2024-01-01 00:00:{old}', 1)")
    b = scene.database("postgres")
    sync = scene.follow(a, b, "--create")
    sync.wait_for('"following"')
    a.sql(f"INSERT INTO t VALUES ('2024-01-01 00:00:{new}', 2)")
    wait_until("the rows are held", lambda: any(line.get("held") == held for line in sync.lines()))
    a.sql("DELETE FROM t WHERE n = 1")
    wait_until("the other row arrives", lambda: b.sql("SELECT n FROM t") == [(2,)])


def test_any_time_of_a_key_may_collide(scene):
    a = scene.database("sqlite", "CREATE TABLE t (since datetime, upto datetime, PRIMARY KEY (since, upto))")
    rows = [("1.000001001", "2"), ("1.000001002", "2"), ("3.5", "4.0000001"), ("3.5000001", "4"), ("1.000001003", "5")]
    a.sql(*(f"INSERT INTO t VALUES ('2024-01-01 00:00:0{x}Z', '2024-01-01 00:00:0{y}Z')" for x, y in rows))
    b = scene.database("postgres")
    assert "4 rows held" in scene.run("sync", a, b, "--create", code=1).stdout
    assert [upto.second for _, upto in b.rows("t")] == [5]


@each(("at, sensor", "at, sensor"), ("sensor", "at, sensor"))
def test_many_rows_may_share_a_time_in_their_key(scene, key_of_a, key_of_b):
    """The sync times out if it compares each row with all others."""
    table = "CREATE TABLE t (at timestamp NOT NULL, sensor int, PRIMARY KEY ({}))"
    a = scene.database(
        "sqlite",
        table.format(key_of_a),
        """WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 15000)
        INSERT INTO t SELECT '2024-01-01 00:00:00.123456789Z', i FROM n""",
    )
    b = scene.database("postgres", table.format(key_of_b))
    scene.run("sync", a, b)


NANOSECONDS = "2024-01-01 00:00:00.123456789"


@each("sqlite", *SERVERS)
def test_a_gateway_with_a_list_of_tables_names_truncated_times(scene, engine):
    a = scene.database(engine, "CREATE TABLE t (id int PRIMARY KEY, fine text, plain text)")
    a.sql(f"INSERT INTO t VALUES (1, '{NANOSECONDS}', '2024-01-01 00:00:00.123456000')")
    b = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, fine timestamp, plain timestamp)")
    assert "microsecond only in t.fine\n" in scene.run("sync", scene.gateway(a, "--tables", "t").url, b).stdout


@each(*SERVERS)
def test_a_gateway_with_a_list_of_tables_gives_numbers(scene, engine):
    a = scene.database(engine, "CREATE TABLE t (id int PRIMARY KEY, price decimal(40,20), exact decimal(40,20))")
    a.sql("INSERT INTO t VALUES (1, 9.5, 0.12345678901234567891)")
    b = scene.database("sqlite")
    scene.run("sync", scene.gateway(a, "--tables", "t").url, b, "--create")
    assert b.rows("t") == [(1, 9.5, "0.12345678901234567891")]


@each(("node", "--log"), ("sqlite", "--follow"))
def test_times_of_later_rows_and_tables_are_named(scene, engine, mode):
    a = scene.database(engine, "CREATE TABLE t (id int PRIMARY KEY, at datetime)")
    b = scene.database("postgres")
    sync = scene.spawn("sync", a, b, "--create", mode, *(["--every", "100ms"] if mode == "--follow" else []))
    wait_until("B has the table", lambda: "t" in b.tables())
    a.sql(f"CREATE TABLE u (id int PRIMARY KEY, at datetime); INSERT INTO u VALUES (1, '{NANOSECONDS}')")
    wait_until("the new table is named", lambda: "dropped in u.at" in sync.output())

    def is_named_after_a_write():
        a.sql(f"INSERT INTO t SELECT count(*), '{NANOSECONDS}' FROM t")
        return "dropped in t.at" in sync.output()

    wait_until("the table that was empty is named", is_named_after_a_write)


def test_a_run_by_versions_looks_only_at_new_times(scene):
    a = scene.database(
        "sqlite",
        "CREATE TABLE t (id integer PRIMARY KEY, v int, old datetime, new datetime)",
        f"""WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 5000)
        INSERT INTO t SELECT i, i, iif(i = 1, '{NANOSECONDS}', NULL), NULL FROM n""",
    )
    command = ("sync", a, scene.database("postgres"), "--create", "--version-column", "t=v")
    assert "microsecond only in t.old\n" in scene.run(*command).stdout
    a.sql(f"INSERT INTO t VALUES (5001, 5001, NULL, '{NANOSECONDS}')")
    assert "microsecond only in t.new\n" in scene.run(*command).stdout


DJANGO = "CREATE TABLE django_migrations (id int PRIMARY KEY)"
MD5 = "d41d8cd98f00b204e9800998ecf8427e"


@each(("sqlite", "postgres"), ("mariadb", "postgres"), ("sqlite", "mariadb"), ("mariadb", "mariadb"))
def test_only_the_uuids_and_addresses_of_django_are_converted(scene, source, target):
    a = scene.database(
        source,
        DJANGO,
        "CREATE TABLE t (id char(32) PRIMARY KEY, ip char(39), word char(32), host char(39), md5 char(32) UNIQUE)",
        "CREATE TABLE u (id int PRIMARY KEY, md5 char(32), FOREIGN KEY (md5) REFERENCES t (md5))",
        f"INSERT INTO t VALUES ('{bare(ID)}', '::1', 'word', 'host', '{MD5}')",
    )
    b = scene.database(target)
    notes = scene.run("sync", a, b, "--create").stderr
    [(key, _, *others)] = b.rows("t")
    assert [str(key), *others] == [bare(ID) if source == target else ID, "word", "host", MD5]
    if source != target:
        assert f"converted: t.id{', t.ip' if target == 'postgres' else ''}\n" in notes and "t.md5, u.md5\n" in notes


CARTS = [
    "CREATE TABLE cart (id uuid PRIMARY KEY, name varchar(2000))",
    "CREATE TABLE item (id int PRIMARY KEY, cart uuid, FOREIGN KEY (cart) REFERENCES cart (id))",
    f"INSERT INTO cart VALUES ('{ID}', 'a'), ('{OTHER_ID}', 'b')",
    f"INSERT INTO item VALUES (1, '{ID}')",
]
JOINED = "SELECT count(*) FROM item JOIN cart ON cart.id = item.cart"


@each(("postgres", ""), ("mariadb", ""), ("sqlite", ""), ("sqlite", "--site=shop=one --constraints"))
def test_the_text_of_a_uuid_finds_its_row_in_mysql(scene, source, flags):
    a, b = scene.database(source, *CARTS), scene.database("mysql")
    if source != "mariadb":
        # The text gets what the UUID leaves of an index entry.
        a.sql("CREATE UNIQUE INDEX widest ON cart (id, name)")
    scene.run("sync", a, b, "--create", "--tables=cart", *flags.split())
    scene.run("sync", a, b, "--create", *flags.split())
    assert b.value(f"{JOINED} WHERE cart.id = '{ID}' AND item.cart = '{ID.upper()}'") == 1
    assert b.value("SELECT cart FROM item") == ID


@each(
    ("postgres", "binary(16)", ""),
    ("postgres", "varchar(36)", ""),
    ("sqlite", "char(32)", ""),
    ("sqlite", "binary(16)", "--site=shop=one"),
    ("sqlite", "binary(16)", "--site=shop=one --constraints"),
)
def test_a_new_child_stores_a_uuid_like_its_existing_parent(scene, source, declared, flags):
    key = "shop varchar(20), PRIMARY KEY (shop, id)" if flags else "PRIMARY KEY (id)"
    a = scene.database(source, *CARTS)
    b = scene.database("mysql", f"CREATE TABLE cart (id {declared}, name text, {key})")
    assert "collation" not in scene.run("sync", a, b, "--create", *flags.split()).stderr
    assert b.value(JOINED) == 1


@each(f"'{bare(ID)}'", f"X'{bare(ID)}'")
def test_a_files_uuid_keeps_its_form_in_mysql(scene, value):
    a = scene.database("sqlite", "CREATE TABLE t (id uuid PRIMARY KEY)", f"INSERT INTO t VALUES ({value})")
    b = scene.database("mysql")
    scene.run("sync", a, b, "--create")
    assert b.value(f"SELECT count(*) FROM t WHERE id = {value}") == 1


@each(*SERVERS, "sqlite")
def test_a_column_without_a_type_goes_by_its_values(scene, target):
    a = scene.database("sqlite", "CREATE TABLE t (id PRIMARY KEY, reals, numbers, mixed)")
    a.sql("INSERT INTO t VALUES (9, 9.5, 9.5, 9), (10, 1e300, 10, 'x')")
    b = scene.database(target)
    scene.run("sync", a, b, "--create")
    a.sql("ALTER TABLE t ADD later", "UPDATE t SET later = id")
    scene.run("sync", a, b, "--create")
    assert b.sql("SELECT max(id), max(reals), max(numbers), max(mixed), max(later) FROM t") == [
        (10, 1e300, 10, "x", 10)
    ]
    a.sql("UPDATE t SET later = '007' WHERE id = 9")
    scene.run("sync", a, b, code=int(target != "sqlite"))
