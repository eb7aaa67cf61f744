"""Every built-in type of MySQL and MariaDB must arrive as the server's command-line client prints it."""

import json
import re
import shutil
import subprocess
from decimal import Decimal

from harness import MYSQLS, Skipped, each


def exactly(printed, stored):
    return printed == stored.encode() if isinstance(stored, str) else False


def as_bytes(printed, stored):
    return printed == stored


def as_number(printed, stored):
    """Zeros before the number and behind its fraction are only its format."""
    return Decimal(printed.decode()) == Decimal(str(stored))


def as_float(printed, stored):
    """The client prints only six digits of a FLOAT."""
    return float(printed) == float(f"{stored:.6g}")


def as_bits(printed, stored):
    return int.from_bytes(printed, "big") == int(stored)


def as_time(printed, stored):
    """A fraction has six digits, unless it is zero."""
    whole, _, fraction = printed.decode().partition(".")
    return f"{whole}.{fraction:0<6}".removesuffix(".000000") == stored


def as_document(printed, stored):
    """MySQL keeps a document, and not its text. SQLite stores a bare number as a number."""
    return json.loads(printed) == json.loads(str(stored))


def shape(text, *srid):
    return f"st_geomfromtext({', '.join([repr(text), *map(str, srid)])})"


TEXTS = ["''", "' é😀 '", r"'a\t\n\0\\'", "'NULL'", "'007'", "'1.50'"]
BYTES = ["''", "x'00ff20'", "'12'"]
DOCUMENTS = ["""'{"b": 10.0, "a": [1.50, 1e2, 18446744073709551615, null]}'""", "'\"é\\\\n\"'", "'null'", "'1.5'"]
SHAPES = {
    "point": "POINT(1 -2.5)",
    "linestring": "LINESTRING(0 0,1 1)",
    "polygon": "POLYGON((0 0,1 0,1 1,0 0))",
    "multipoint": "MULTIPOINT(0 0,1 1)",
    "multilinestring": "MULTILINESTRING((0 0,1 1))",
    "multipolygon": "MULTIPOLYGON(((0 0,1 0,1 1,0 0)))",
    "geometrycollection": "GEOMETRYCOLLECTION(POINT(1 2))",
    "geometry": "POINT(3 4)",
}
INTEGER_BITS = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "bigint": 64}
CHARSETS = {"latin1": "é€", "cp1251": "Жя", "gbk": "中文", "sjis": "表ｱ", "utf8mb3": "字", "ucs2": "é†", "utf16": "😀"}

# Each type has its rule for what SQLite may store, and values.
COMMON = {
    **{kind: (as_number, [-(1 << bits - 1), (1 << bits - 1) - 1]) for kind, bits in INTEGER_BITS.items()},
    **{f"{kind} unsigned": (as_number, [0, (1 << bits) - 1]) for kind, bits in INTEGER_BITS.items()},
    "int(5) zerofill": (as_number, [7]),
    "boolean": (as_number, [0, 1, 5]),
    "year": (as_number, [0, 1901, 2155]),
    "decimal(65,30)": (as_number, ["-" + "9" * 35 + "." + "9" * 30, "1e-30", "10.50"]),
    "decimal(6,2) zerofill": (as_number, ["1.5", 0]),
    "float": (as_float, ["0.1", "-3.40282e38", "1.17549e-38", "16777216", "1.2345678"]),
    "float(9,4)": (as_float, ["1.2346", "-0.5"]),
    "double": (as_number, ["0.30000000000000004e0", "-1.7976931348623157e308", "5e-324", "1e15"]),
    "double(20,3)": (as_number, ["1.235", "-0.1"]),
    "bit(1)": (as_bits, [0, 1]),
    "bit(9)": (as_bits, [65, 256]),
    "bit(64)": (as_bits, [49, (1 << 64) - 1]),
    "date": (exactly, ["'0000-00-00'", "'2024-00-00'", "'0001-01-01'", "'9999-12-31'"]),
    "time": (as_time, ["'-838:59:59'", "'838:59:59'", "'24:00:00'", "0"]),
    "time(6)": (as_time, ["'-00:00:00.000001'", "'100:00:00.5'"]),
    "datetime": (as_time, ["'0000-00-00'", "'2024-05-00 01:02:03'", "'0001-01-01'", "'9999-12-31 23:59:59'"]),
    "datetime(6)": (as_time, ["'2024-02-29 12:00:10'", "'9999-12-31 23:59:59.999999'"]),
    "timestamp(3)": (as_time, ["0", "'1970-01-01 00:00:01'", "'2038-01-19 03:14:07.120'"]),
    **dict.fromkeys(["char(9)", "varchar(9)", "tinytext", "text", "mediumtext", "longtext"], (exactly, TEXTS)),
    **{f"char(9) CHARSET {charset}": (exactly, [f"'{text} '"]) for charset, text in CHARSETS.items()},
    "varchar(9) COLLATE utf8mb4_bin": (exactly, TEXTS),
    "enum('2','1','it''s','')": (exactly, ["'1'", "'2'", "'it''s'", "''"]),
    "set('2','1','é')": (exactly, ["''", "'1'", "'é,1,2'"]),
    **dict.fromkeys(["binary(4)", "varbinary(9)", "tinyblob", "blob", "mediumblob", "longblob"], (as_bytes, BYTES)),
    **{kind: (as_bytes, [shape(text), shape(text, 4326)]) for kind, text in SHAPES.items()},
}
TYPES = {
    "mariadb": COMMON
    | {
        "json": (as_document, DOCUMENTS),
        "uuid": (exactly, ["'6BA7B810-9dad-11d1-80b4-00c04fd430c8'", "'f47ac10b58cc4372a5670e02b2c3d420'"]),
        "inet4": (exactly, ["'10.0.0.1'", "'0.0.0.0'"]),
        "inet6": (exactly, ["'::'", "'::ffff:1.2.3.4'", "'2001:DB8:0:0:1:0:0:1'"]),
        "text COMPRESSED": (exactly, ["repeat('é', 500)"]),
        "blob COMPRESSED": (as_bytes, ["repeat(x'ff', 500)"]),
    },
    "mysql": COMMON
    | {
        "json": (as_document, [*DOCUMENTS, "json_array(1.25, DATE '2024-02-29', TIME '01:02:03', x'00ff')"]),
        "vector(3)": (as_bytes, ["to_vector('[0.1, -2, 3e38]')", "to_vector('[1]')"]),
    },
}
NOT_LOGGED = "^decimal.*zerofill|gbk|sjis|json|vector|inet6|COMPRESSED|" + "|".join(SHAPES)
ESCAPES = {b"0": b"\0", b"t": b"\t", b"n": b"\n", b"\\": b"\\"}


def printed(database, columns):
    """The rows of `t` in the order of their ids, as the client prints them."""
    server = database.server
    client = shutil.which("mysql", path=server.program.parent) or "mariadb"
    options = ["--no-defaults", f"--socket={server.folder}/socket", "--user=root", "--default-character-set=utf8mb4"]
    query = f"SELECT {', '.join(f'{name} IS NULL, {name}' for name in columns)} FROM t ORDER BY id"
    output = subprocess.check_output([client, *options, "-BN", database.name, "-e", query])
    rows = [line.split(b"\t") for line in output.split(b"\n")[:-1]]

    def value(is_null, text):
        return None if is_null == b"1" else re.sub(rb"\\(.)", lambda match: ESCAPES[match[1]], text)

    return [list(map(value, row[::2], row[1::2], strict=True)) for row in rows]


def insert_rows(a, first_id):
    """Row n has the n-th value of each type, or NULL."""
    columns = [values for _, values in TYPES[a.engine].values()]
    for n in range(max(map(len, columns)) + 1):
        values = ", ".join(str(values[n]) if n < len(values) else "NULL" for values in columns)
        a.sql("SET sql_mode = STRICT_ALL_TABLES", f"INSERT INTO t VALUES ({first_id + n}, {values})")


def assert_arrived(a, same_engine, file):
    types = TYPES[a.engine]
    columns = [f"c{number}" for number in range(len(types))]
    stored = file.sql(f"SELECT {', '.join(columns)} FROM t ORDER BY id")
    wrong = []
    for rows in zip(printed(a, columns), printed(same_engine, columns), stored, strict=True):
        for kind, in_a, in_b, in_file in zip(types, *rows, strict=True):
            is_right = in_a is in_file if None in (in_a, in_file) else types[kind][0](in_a, in_file)
            if in_b != in_a or not is_right:
                wrong.append((kind, in_a, in_b, in_file))
    assert not wrong, f"B differs: {wrong}"


@each(*MYSQLS)
def test_every_type_arrives_as_the_client_prints_it(scene, engine):
    columns = ", ".join(f"c{number} {kind} NULL" for number, kind in enumerate(TYPES[engine]))
    table = f"CREATE TABLE t (id int PRIMARY KEY, {columns})"
    # Such a table gets its new rows from the log, which does not show the values of some types.
    logged = [f"c{number}" for number, kind in enumerate(TYPES[engine]) if not re.search(NOT_LOGGED, kind)]
    logged = ", ".join(logged)
    a = scene.database(engine, table)
    copies = [scene.database(engine), scene.database("sqlite")]
    insert_rows(a, 0)
    a.sql("SET sql_mode = ''", f"CREATE TABLE keyless AS SELECT {logged} FROM t")
    for copy in copies:
        scene.run("sync", a, copy, "--create")
        scene.run("diff", a, copy)
    assert_arrived(a, *copies)

    followers = [scene.step(a, copy, check=False).settle() for copy in copies]
    insert_rows(a, 100)
    a.sql("SET sql_mode = ''", f"INSERT INTO keyless SELECT {logged} FROM t")
    for sync in followers:
        sync.compared.clear()
        assert not sync.settle().compared
        scene.run("diff", a, sync.copy)
    assert_arrived(a, *copies)


@each(*MYSQLS)
def test_vectors_are_inserted_and_updated(scene, engine):
    a, b = scene.database(engine), scene.database(engine)
    if a.server.version < (11 if a.server.is_maria else 9):
        raise Skipped("this server has no VECTOR")
    vector = "vec_fromtext" if a.server.is_maria else "to_vector"
    a.sql("CREATE TABLE t (id int PRIMARY KEY, v vector(2) NOT NULL, w vector(1))")
    a.sql("INSERT INTO t VALUES " + ", ".join(f"({n}, {vector}('[{n}, -0.1]'), NULL)" for n in range(60)))
    scene.run("sync", a, b, "--create")
    a.sql(f"UPDATE t SET v = {vector}('[2, 3e9]'), w = {vector}('[2]')")
    scene.run("sync", a, b)
    sync = scene.step(a, b, check=False).settle()
    a.sql(f"UPDATE t SET v = {vector}('[0.3, 0]') WHERE id = 1")
    sync.settle()
    assert printed(a, ["v", "w"]) == printed(b, ["v", "w"])


def test_the_list_has_the_types_of_all_plugins(scene):
    query = "SELECT lower(plugin_name) FROM information_schema.plugins WHERE plugin_type = 'DATA TYPE'"
    plugins = {name for (name,) in scene.database("mariadb").sql(query)}
    assert plugins and plugins <= set(TYPES["mariadb"]), plugins


@each(*MYSQLS)
def test_a_double_with_a_scale_is_a_key_and_a_version(scene, engine):
    """The server stores these numbers with an error in their last digit, which its client does not print."""
    table = "CREATE TABLE t (id double(9,3) PRIMARY KEY, v double(9,3), n int)"
    a = scene.database(engine, table, "INSERT INTO t VALUES (-0.1, 1.235, 1)")
    b, back = scene.database("sqlite"), scene.database(engine, table)
    flags = ["--create", "--version-column", "t=v", "--overlap", "0s"]
    scene.run("sync", a, b, *flags)
    a.sql("INSERT INTO t VALUES (-0.001, 2.235, 2)", "UPDATE t SET n = 3, v = 3.235 WHERE n = 1")
    scene.run("sync", a, b, *flags)
    assert b.rows("t") == [(-0.1, 3.235, 3), (-0.001, 2.235, 2)]
    scene.run("sync", b, back)
    assert back.rows("t") == a.rows("t")
