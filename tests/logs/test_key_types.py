"""A key from the log must equal the key of its row, for every type. Otherwise a change is silently missed."""

from harness import MYSQLS, SERVERS, each, sized

UUIDS = ["'123e4567-e89b-12d3-a456-426655440000'", "'f47ac10b-58cc-4372-a567-0e02b2c3d420'"]
COMMON = {
    "smallint": ["-32768", "32767"],
    "int": ["-2147483648", "0", "2147483647"],
    "bigint": ["-9223372036854775808", "9223372036854775807"],
    "decimal(30,11)": ["-1234567890123456789.00000000001", "0", "0.5", "1000000000"],
    "decimal(4,4)": ["-0.001", "0.9999"],
    "decimal(9,0)": ["-1", "100"],
    "float4": ["0.1", "-3e38"],
    "float8": ["0.1", "-1e300", "0.30000000000000004"],
    "char(100)": ["''", "' a '", "'é😀'"],
    "varchar(20)": ["''", "'it''s '", "'null'", "'a]:b\n'"],
    "varchar(300)": ["repeat('é', 300)"],
    "date": ["'1000-01-01'", "'2024-02-29'", "'9999-12-31'"],
    "time(6)": ["'00:00:00'", "'23:59:59.000001'"],
    "timestamp(3)": ["'1970-01-02 00:00:01'", "'2038-01-18 03:14:07.120'"],
}
MYSQL = {
    "tinyint": ["-128", "127"],
    "tinyint unsigned": ["255"],
    "mediumint": ["-8388608", "8388607"],
    "int(5) zerofill": ["7", "4294967295"],
    "bigint unsigned": ["1", "18446744073709551615"],
    "boolean": ["0", "1"],
    "bit(1)": ["0", "1"],
    "bit(9)": ["1", "256"],
    "bit(64)": ["1", "18446744073709551615"],
    "double(9,3)": ["-0.1", "1.235", "-0.001", "7"],
    "double(30,20)": ["-0.1", "1.235"],
    "year": ["0", "1901", "2155"],
    "time": ["'-838:59:59'", "'838:59:59'"],
    "time(1)": ["'-00:00:00.1'", "'-01:00:01.9'"],
    "time(4)": ["'-00:00:01.0001'", "'100:00:00.5'"],
    "time(5)": ["'-00:00:01.00001'"],
    "datetime": ["'1000-01-01 00:00:00'", "'9999-12-31 23:59:59'"],
    "datetime(6)": ["'2024-02-29 12:00:00.000010'"],
    "binary(4)": ["x'00'", "x'ff00'", "x'61202020'"],
    "varbinary(9)": ["''", "x'ff00'", "'a '"],
    "enum('z','it''s','a,é')": ["'z'", "'it''s'", "'a,é'"],
    "set('a','b','c','d','e','f','g','h','i')": ["''", "'i,a'"],
    "varchar(9) CHARSET latin1": ["'é€?'"],
    "varchar(9) CHARSET cp1251": ["'Жя'"],
    "varchar(9) CHARSET ascii": ["'a'"],
    "varchar(9) CHARSET gbk": ["'a'"],
    "char(9) CHARSET ucs2": ["'é† '"],
    "char(9) CHARSET utf16": ["'é😀'"],
    "char(9) CHARSET utf16le": ["'é😀†'"],
    "char(9) CHARSET utf32": ["'é😀'"],
}
POSTGRES = {
    "boolean": ["true", "false"],
    "numeric": ["1.500", "1e30"],
    "text": ["'\\'", "'\"'", "'unchanged-toast-datum'"],
    "bytea": ["''", "'\\x00ff27'"],
    "uuid": UUIDS,
    "timestamptz": ["'2024-02-29 12:00:00.5+05:30'"],
}
KEYS = {
    "postgres": COMMON | POSTGRES,
    "mysql": COMMON | MYSQL,
    "mariadb": COMMON | MYSQL | {"uuid": UUIDS, "inet4": ["'10.0.0.0'", "'1.2.3.32'"]},
}

# These may cause comparisons.
UNUSUAL_MYSQL = {
    "varchar(9) CHARSET gbk": ["'中文'"],
    "varchar(9) CHARSET sjis": ["'表'", "'ｱ'"],
    "enum('a\\\\b','c')": ["1"],
    "decimal(6,2) zerofill": ["1.5"],
    "float(5,2)": ["1.23"],
    "date": ["'0000-00-00'", "'2024-00-00'"],
    "datetime": ["'2024-02-31 01:02:03'"],
    "timestamp DEFAULT 0": ["0"],
}
UNUSUAL_KEYS = {
    "postgres": {
        "inet": ["'10.0.0.1'", "'::1/64'"],
        "interval": ["'1 year 2 days 3 seconds'"],
        "int[]": ["'{1,NULL}'"],
        "bit(3)": ["'101'"],
        "date": ["'infinity'", "'0044-03-15 BC'"],
        "float8": ["'Infinity'", "'-Infinity'"],
    },
    "mysql": UNUSUAL_MYSQL,
    "mariadb": UNUSUAL_MYSQL | {"inet6": ["'1:0:2:3:4:5:6:7'"]},
}


def change_rows(scene, engine, target, keys):
    """Inserts, updates, moves and deletes each key. Returns the types whose tables were compared."""
    types = {f"t{number}": declared for number, declared in enumerate(keys)}
    lenient = [] if engine == "postgres" else ["SET sql_mode = ALLOW_INVALID_DATES"]
    creates = [f"CREATE TABLE {t} (n int, id {types[t]}, part int, PRIMARY KEY (part, id))" for t in types]
    a = scene.database(engine, *lenient, *creates)
    b = scene.database(target)
    rows = {t: ", ".join(f"({n}, {key}, 1)" for n, key in enumerate(keys[types[t]])) for t in types}
    # A's values at the start decide whether SQLite gets columns for long numbers.
    a.sql(*lenient, *(f"INSERT INTO {t} VALUES {rows[t]}" for t in types))
    sync = scene.step(a.follower_url, b, "--create", "--yes", check=False).settle()
    sync.compared.clear()
    a.sql(*lenient, *(f"DELETE FROM {t}" for t in types))
    sync.settle()
    summary = " UNION ALL ".join(f"SELECT '{t}', n, part FROM {t}" for t in types)
    for change in ("INSERT INTO {} VALUES {}", "UPDATE {} SET n = n + 9", "UPDATE {} SET part = 2", "DELETE FROM {}"):
        a.sql(*lenient, *(change.format(t, rows[t]) for t in types))
        sync.settle()
        wrong = {(types[t], n) for t, n, _ in set(a.sql(summary)) ^ set(b.sql(summary))}
        assert not wrong, f"B differs after {change}: {wrong}"
    return {types[t] for t in sync.compared}


@each(*((engine, target) for engine in SERVERS for target in ("sqlite", engine)[: sized(1, 2, 2)]))
def test_usual_keys_need_no_comparison(scene, engine, target):
    compared = change_rows(scene, engine, target, KEYS[engine])
    assert not compared, compared


@each(*SERVERS)
def test_unusual_keys_are_not_missed(scene, engine):
    change_rows(scene, engine, "sqlite", UNUSUAL_KEYS[engine])


@each(*MYSQLS)
def test_the_key_is_found_among_other_and_hidden_columns(scene, engine):
    columns = {"json": "'[1]'", "point": "point(1, 2)", "int INVISIBLE": "1", "int AS (n + 1)": "DEFAULT"}
    columns |= dict.fromkeys(["tinyblob", "text", "mediumblob", "longtext"], "'x'")
    if engine == "mariadb":
        compressed = ["text COMPRESSED", "varbinary(254) COMPRESSED", "varbinary(255) COMPRESSED"]
        columns |= dict.fromkeys(compressed, "repeat('x', 200)")
        hidden = "ADD UNIQUE (c5, id), ADD SYSTEM VERSIONING"
    else:
        columns["vector(2)"] = "to_vector('[1, 2]')"
        arrays = (f"ADD INDEX ((CAST(c0->'$.a' AS {kind} ARRAY)))" for kind in ("signed", "char(9)", "decimal(4,1)"))
        hidden = ", ".join(["ADD INDEX ((n * 2))", *arrays])
    names = [f"c{number}" for number in range(len(columns))]
    declarations = ", ".join(map(" ".join, zip(names, columns, strict=True)))
    a = scene.database(engine, f"CREATE TABLE t (n int, {declarations}, id int PRIMARY KEY)", f"ALTER TABLE t {hidden}")
    b = scene.database("sqlite", "CREATE TABLE t (id integer PRIMARY KEY, n int)")
    sync = scene.step(a.follower_url, b, "--columns", "t.n").settle()
    sync.compared.clear()
    insert = f"INSERT INTO t (id, {', '.join(names)}) VALUES (1, {', '.join(columns.values())})"
    for change in (insert, "INSERT INTO t (id) VALUES (2)", "UPDATE t SET n = 5", "DELETE FROM t WHERE id = 1"):
        a.sql(change)
        sync.settle()
    assert b.rows("t") == [(2, 5)]
    assert not sync.compared
