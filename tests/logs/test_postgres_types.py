"""Every built-in type of PostgreSQL arrives as `psql` prints it, whatever settings Syncline's user has."""

import os
import subprocess
from contextlib import suppress

from harness import each
from sessions import DRIVER_ERRORS


def with_six_digits(time):
    whole, _, fraction = time.partition(".")
    return f"{whole}.{fraction:0<6}" if fraction else whole


# The types that have a canonical form of their own, and how to get from psql's text to what SQLite stores.
CONVERTED = {
    "bool": (["t", "f"], lambda text: int(text == "t")),
    "int2": (["-32768", "7"], int),
    "int4": (["0", "2147483647"], int),
    "int8": (["-9223372036854775808", "1"], int),
    "float4": (["0.1", "-3e38"], float),
    "float8": (["0.30000000000000004", "1e300"], float),
    "numeric": (["1.50", "123456789012345678901234567890.5"], str),
    "bytea": ([r"\x00ff5c", ""], lambda text: bytes.fromhex(text[2:])),
    "bpchar": (["a", " é"], str),
    "varchar": (["a ", ""], str),
    "text": (["NULL", "a\\b'\n😀"], str),
    "uuid": (["123E4567-E89B-12D3-A456-426655440000"], str),
    "date": (["2024-02-29", "0044-03-15 BC"], str),
    "time": (["23:59:59.12", "24:00"], with_six_digits),
    "timestamp": (["2024-02-03 12:00:00.5", "infinity"], with_six_digits),
    "timestamptz": (["2024-02-03 12:00:00.5+05:30"], lambda text: with_six_digits(text.removesuffix("+00"))),
    "json": (['{"b": 1,  "a": 1.50}'], str),
    "jsonb": (['{"b": 1, "a": 1.50}'], lambda text: text.replace(" ", "")),
}
RANGES = {
    "int4": "[1,5]",
    "int8": "(,9)",
    "num": "[1.50,2.0)",
    "date": "[2024-02-03,infinity)",
    "ts": '["2024-02-03 04:05:06.7",)',
    "tstz": '["2024-02-03 04:05+09",)',
}
PRINTED = {
    "inet": ["192.0.2.7", "2001:db8::1", "192.0.2.7/24", "::ffff:1.2.3.4/128"],
    "cidr": ["192.0.2.7", "10/8", "2001:db8::/32"],
    "macaddr": ["08-00-2B-01-02-03"],
    "macaddr8": ["08-00-2B-01-02-03"],
    "xml": ['<?xml version="1.0"?>\n<a>é</a>', "text <b/> and more", '<?xml version="1.0" standalone="yes"?><a/>'],
    "char": ["a", "", r"\303"],
    "name": ["It's ", ""],
    "bit": ["101"],
    "varbit": ["", "0010"],
    "money": ["-1234.56"],
    "interval": ["1 year -2 days 03:04:05.6", "-36 hours"],
    "timetz": ["12:00:00.5+05:30"],
    "point": ["(0.30000000000000004,2)"],
    "line": ["{1,-1,0.1}"],
    "lseg": ["(0,0),(1,1)"],
    "box": ["(0,0),(1,1)"],
    "path": ["[(0,0),(1,1)]", "(0,0),(1,1)"],
    "polygon": ["(0,0),(1,1),(2,0)"],
    "circle": ["(0,0),1.5"],
    "tsvector": ["b:2A 'it''s'"],
    "tsquery": ["a & !(b <-> c:*)"],
    "jsonpath": ["$.a[*] ? (@ > 1.50)"],
    "oid": ["4294967295"],
    "tid": ["(1,2)"],
    "xid": ["7"],
    "xid8": ["18446744073709551615"],
    "cid": ["7"],
    "int2vector": ["1 2"],
    "oidvector": ["1 2"],
    "pg_lsn": ["16/b374d848"],
    "pg_snapshot": ["10:20:10,14"],
    "txid_snapshot": ["10:20:10,14"],
    "refcursor": ["a b"],
    "aclitem": ["postgres=r/postgres"],
    "regclass": ["pg_class", "information_schema.tables"],
    "regcollation": ['"C"'],
    "regconfig": ["english"],
    "regdictionary": ["simple"],
    "regnamespace": ["public"],
    "regoper": ["||/"],
    "regoperator": ["+(int,int)"],
    "regproc": ["now"],
    "regprocedure": ["abs(int)"],
    "regrole": ["postgres"],
    "regtype": ["int4", "text"],
    **{f"{kind}range": [text, "empty"] for kind, text in RANGES.items()},
    **{f"{kind}multirange": [f"{{{text}}}", "{}"] for kind, text in RANGES.items()},
}
# No statement can write a value of these.
INTERNAL = {"gtsvector", "pg_node_tree", "pg_ndistinct", "pg_dependencies", "pg_mcv_list"}
INTERNAL |= {"pg_brin_bloom_summary", "pg_brin_minmax_multi_summary"}
BUILT_IN = """SELECT typname FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace
    AND typtype NOT IN ('c', 'p') AND oid NOT IN (SELECT typarray FROM pg_type)"""

USER_TYPES = """
    CREATE TYPE addresses AS RANGE (subtype = inet);
    CREATE TYPE mood AS ENUM ('sad', 'ok');
    CREATE FUNCTION shout(mood) RETURNS text LANGUAGE sql AS 'SELECT upper(concat($1))';
    CREATE CAST (mood AS text) WITH FUNCTION shout;
    CREATE TYPE pair AS (address inet, n int);
    CREATE FUNCTION first(pair) RETURNS text LANGUAGE sql AS 'SELECT host($1.address)';
    CREATE CAST (pair AS text) WITH FUNCTION first"""
PRINTED |= {"addresses": ["[192.0.2.1,192.0.2.9)"], "mood": ["sad", "ok"], "pair": ["(,)", "(192.0.2.7,)"]}
SAMPLES = {name: samples for name, (samples, _) in CONVERTED.items()} | PRINTED
# What a table without a key gets from the log. Two servers exchange the other types in a form that the log lacks.
LOGGED = "SELECT id, {} FROM plain".format(", ".join(f'"{name}"' for name in SAMPLES if name not in ("xml", "cidr")))

SETTINGS = {
    "array_nulls": "off",
    "bytea_output": "escape",
    "client_encoding": "LATIN1",
    "datestyle": "SQL, DMY",
    "default_transaction_isolation": "serializable",
    "exit_on_error": "on",
    "extra_float_digits": "-10",
    "intervalstyle": "sql_standard",
    "quote_all_identifiers": "on",
    "standard_conforming_strings": "off",
    "timezone": "Asia/Kolkata",
    "xmloption": "document",
}
# A table for each way to use a type: the column's type, and its value.
SHAPES = {
    "plain": ('"{0}"', "{1}"),
    "domains": ("outer_{0}", "{1}"),
    "arrays": ("inner_{0}[]", "ARRAY[{1}, NULL]::inner_{0}[]"),
}


def literal(name, row):
    return f'$${SAMPLES[name][row]}$$::"{name}"' if row < len(SAMPLES[name]) else f'NULL::"{name}"'


def create(database):
    """Returns the types that can be a key. Each has a table of its own."""
    database.sql(
        USER_TYPES,
        *(f'CREATE DOMAIN inner_{name} AS "{name}"; CREATE DOMAIN outer_{name} AS inner_{name}' for name in SAMPLES),
        "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO follower; GRANT ALL ON SCHEMA public TO follower",
        *(f"ALTER ROLE follower IN DATABASE {database.name} SET {name} = '{it}'" for name, it in SETTINGS.items()),
    )
    for table, (kind, _) in SHAPES.items():
        columns = ", ".join(f'"{name}" {kind.format(name)}' for name in SAMPLES)
        database.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, {columns})")
    database.sql(f"CREATE TABLE keyless AS {LOGGED}")
    keys = []
    for name in PRINTED:
        with suppress(*DRIVER_ERRORS):
            database.sql(f'CREATE TABLE key_{name} (id int, "{name}" outer_{name} PRIMARY KEY)')
            keys.append(name)
    return keys


def changes(keys):
    """Yields scripts that insert every sample, write each over another, and delete some."""
    rows = range(max(map(len, SAMPLES.values())) + 1)
    inserts, updates = [], []
    for table, (_, value) in SHAPES.items():
        for row in rows:
            values = ", ".join(value.format(name, literal(name, row)) for name in SAMPLES)
            inserts.append(f"INSERT INTO {table} VALUES ({row}, {values})")
        updates.append(f"UPDATE {table} SET id = id + 100; UPDATE {table} SET id = (id + 1) % {len(rows)}")
    inserts.append(f"INSERT INTO keyless {LOGGED}")
    for name in keys:
        inserts += [f"INSERT INTO key_{name} VALUES ({row}, {literal(name, row)})" for row in range(len(SAMPLES[name]))]
        updates.append(f"UPDATE key_{name} SET id = id + 1; DELETE FROM key_{name} WHERE id = 2")
    yield "; ".join(inserts)
    yield "; ".join(updates)


def printed(database, tables):
    """Maps (table, id, column) to psql's text, under the server's default settings."""
    command = [database.server.program.with_name("psql"), "-XqA", "-F", "\1", "-R", "\2", "-P", "null=\3", database.url]
    script = "".join(f"TABLE {table};\n\\echo '\\004'\n" for table in tables)
    environment = {"PGCLIENTENCODING": "UTF8", "PATH": os.environ["PATH"]}
    output = subprocess.run(command, input=script.encode(), env=environment, capture_output=True, check=True).stdout
    found = {}
    for table, result in zip(tables, output.decode().split("\4\n")[:-1], strict=True):
        names, *rows, _footer = (line.split("\1") for line in result.split("\2"))
        for row in rows:
            for name, text in zip(names[1:], row[1:], strict=True):
                found[table, int(row[0]), name] = None if text == "\3" else text
    return found


def stored(file, tables):
    found = {}
    for table in tables:
        names = [name for (name,) in file.sql(f"SELECT name FROM pragma_table_info('{table}')")]
        for key, *values in file.rows(table):
            found |= {(table, key, name): value for name, value in zip(names[1:], values, strict=True)}
    return found


def assert_as_printed(a, b):
    tables = a.tables()
    wanted = printed(a, tables)
    if b.engine == "postgres":
        found = printed(b, tables)
    else:
        found = stored(b, tables)
        for (table, key, name), text in wanted.items():
            if name in CONVERTED and table != "arrays" and text is not None:
                wanted[table, key, name] = CONVERTED[name][1](text)
    wrong = {it: (wanted.get(it), found.get(it)) for it in wanted | found if wanted.get(it, ()) != found.get(it, ())}
    assert wanted and not wrong, f"B differs from psql: {wrong}"


def test_no_built_in_type_lacks_a_sample(scene):
    assert not {name for (name,) in scene.database("postgres").sql(BUILT_IN)} - SAMPLES.keys() - INTERNAL


@each(*((mode, target) for mode in ("poll", "log") for target in ("sqlite", "postgres")))
def test_every_type_arrives_as_psql_prints_it(scene, mode, target):
    a, b = scene.database("postgres"), scene.database(target)
    keys = create(a)
    assert {"inet", "cidr", "mood", "pair"} <= set(keys)
    if target == "postgres":
        create(b)
    addresses = (a.follower_url, b.follower_url)
    # SQLite gets a column for long numbers only if A has one at the start.
    a.sql(
        *(f'INSERT INTO {table} (id, "numeric") VALUES (-1, {literal("numeric", 1)})' for table in ("plain", "domains"))
    )
    a.sql(f"INSERT INTO keyless {LOGGED}")
    sync = mode == "log" and scene.step(*addresses, "--create", "--yes", check=False).settle()
    a.sql("DELETE FROM plain; DELETE FROM domains")
    for script in changes(keys):
        a.sql(script)
        if sync:
            sync.compared.clear()
            assert not sync.settle().compared
        else:
            scene.run("sync", *addresses, "--create", "--yes")
        assert_as_printed(a, b)
    scene.run("diff", *addresses)


def test_a_logged_row_keeps_what_a_key_ignores(scene):
    a = scene.database("postgres", "CREATE TABLE t (c char(3), d numeric, e numeric(5, 2), f float4, g float8)")
    b = scene.database("postgres")
    sync = scene.step(a, b, "--create", check=False).settle()
    a.sql("INSERT INTO t VALUES ('a', 1.50, 10, '-0', '-0'), ('', 'NaN', 0, 'NaN', '-Infinity')")
    sync.settle()
    assert sorted(b.sql("SELECT t::text FROM t")) == sorted(a.sql("SELECT t::text FROM t"))


@each("sqlite", "postgres")
def test_an_xml_column_takes_documents_as_they_are_written(scene, source):
    """Its output function drops the declaration and a line break, so such a row would look altered by B."""
    document = '<?xml version="1.0"?>\n\n<a/>'
    table = "CREATE TABLE t (id int PRIMARY KEY, body {})"
    a = scene.database(source, table.format("text" if source == "sqlite" else "xml"))
    a.sql(f"INSERT INTO t VALUES (1, '{document}')")
    b = scene.database("postgres", "CREATE DOMAIN page AS xml", table.format("page"))
    scene.run("sync", a, b)
    assert b.value("SELECT body::text FROM t") == document


@each(("cidr", "inet"), ("inet", "cidr"))
def test_a_single_host_moves_between_cidr_and_inet(scene, source, target):
    table = "CREATE TABLE t (id int PRIMARY KEY, address {})"
    a = scene.database("postgres", table.format(source), "INSERT INTO t VALUES (1, '192.0.2.7')")
    b = scene.database("postgres", table.format(target))
    scene.run("sync", a, b)
    assert b.value("SELECT address::text FROM t") == "192.0.2.7/32"


def test_a_logged_name_follows_the_schema_in_the_url(scene):
    a = scene.database("postgres", "CREATE SCHEMA app; CREATE TABLE app.t (id regclass PRIMARY KEY)")
    b = scene.database("sqlite")
    sync = scene.step(f"{a}?schema=app", b, "--create").settle()
    a.sql("INSERT INTO app.t VALUES ('app.t')")
    sync.settle()
    assert b.rows("t") == [("t",)]
