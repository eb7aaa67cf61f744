"""Within one engine, B must print the same values and the same schema as A. The engine is the oracle."""

import os
import random
import re

from harness import SERVERS, each, sized, wait_until

SEED = int(os.environ.get("SYNCLINE_SEED") or sized(1, *[random.randrange(1 << 30)] * 2))
TABLES = sized(12, 60, 400)

DECIMALS = ["10.50", "10.5", "0.000", "100", "-7.10", "1234567890123456789012.3400"]
DOCUMENTS = ["""'{"b": 10.0, "a": [1.50, 1e2, -0.0]}'""", "'10.00'", "'\"é\"'", "'[]'"]
COMMON = {
    "smallint": ["-32768", "7"],
    "int": ["0", "2147483647"],
    "bigint": ["-9223372036854775807", "1"],
    "decimal(30,4)": DECIMALS,
    "float4": ["0.1", "-3e38", "1.17549e-38"],
    "float8": ["0.1", "-1e300", "0.30000000000000004"],
    "char(8)": ["''", "' a '", "'é😀'"],
    "varchar(20)": ["''", "'it''s '", "'É'"],
    "text": ["'a\nb '", "'10.50'"],
    "date": ["'1000-01-01'", "'2024-02-29'"],
    "time(3)": ["'00:00:00'", "'23:59:59.120'"],
    "json": DOCUMENTS,
}
POSTGRES = COMMON | {
    "numeric": [*DECIMALS, "'NaN'", "1e-20", "0.10e3"],
    "float8": ["0.1", "'-0'", "'NaN'", "'-Infinity'"],
    "jsonb": DOCUMENTS,
    "bpchar": ["'a  '", "'a'"],
    'text COLLATE "POSIX"': ["'b'"],
    "boolean": ["true", "false"],
    "bytea": ["'\\x00ff'", "''"],
    "uuid": ["'123e4567-e89b-12d3-a456-426655440000'"],
    "timestamp(3)": ["'2024-02-29 12:00:00.120'", "'infinity'"],
    "timestamptz": ["'2024-02-29 12:00:00.5+05:30'"],
    "timetz": ["'12:00+05:30'"],
    "interval": ["'1 mon -2 days 00:00:01.5'", "'36 hours'"],
    "numeric[]": ["'{1.50,NULL}'", "'{}'"],
    "jsonb[]": ["""ARRAY['{"a": 1.0}'::jsonb]"""],
    "numrange": ["'[1.50,2.0)'"],
    "inet": ["'10.0.0.1/8'"],
    "bit(3)": ["B'101'"],
    "mood": ["'sad'", "'it''s ok'"],
    "mood[]": ["'{sad}'"],
    "price": ["10.50", "3"],
}
MYSQL = COMMON | {
    "tinyint(1)": ["0", "1", "5"],
    "mediumint unsigned": ["16777215"],
    "bigint unsigned": ["18446744073709551615", "9"],
    "int(5) zerofill": ["7"],
    "year": ["1901"],
    "bit(9)": ["256"],
    "binary(4)": ["'ab'", "x'ff00'"],
    "blob": ["x'00ff'", "''"],
    "datetime(6)": ["'2024-02-29 12:00:00.000010'"],
    "time": ["'-838:59:59'"],
    "enum('z','it''s')": ["'z'", "'it''s'"],
    "set('a','b')": ["''", "'b,a'"],
    "varchar(9) CHARSET latin1": ["'é€'"],
    "varchar(9) COLLATE utf8mb4_unicode_ci": ["'ß'"],
}
SQLITE = {kind: [*DECIMALS, *DOCUMENTS, "x'00'", "'10.50'"] for kind in ("", "TEXT", "NUMERIC", "REAL", "JSON")}
TYPES = {"postgres": POSTGRES, "mariadb": MYSQL, "mysql": MYSQL, "sqlite": SQLITE}
KEYS = {
    "postgres": ["int", "serial", "bigint GENERATED ALWAYS AS IDENTITY", "numeric", "text", "varchar(9)"],
    "mariadb": ["int", "bigint unsigned AUTO_INCREMENT", "decimal(9,2)", "varchar(9)"],
    "sqlite": ["INTEGER", "TEXT"],
}
KEYS["mysql"] = KEYS["mariadb"]
USER_TYPES = "CREATE TYPE mood AS ENUM ('sad', 'it''s ok'); CREATE DOMAIN price AS numeric CHECK (VALUE > 0)"

POSTGRES_SCHEMA = [
    """SELECT attname, format_type(atttypid, atttypmod), attnotnull, attidentity, attcollation::regcollation::text,
        pg_get_expr(adbin, adrelid) FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
        WHERE attrelid = '{0}'::regclass AND attnum > 0 ORDER BY attnum""",
    # Created foreign keys can be deferred, which changes nothing until a transaction asks for it.
    """SELECT conname, replace(pg_get_constraintdef(oid), ' DEFERRABLE', '') FROM pg_constraint
        WHERE conrelid = '{0}'::regclass ORDER BY 1""",
    "SELECT indexdef FROM pg_indexes WHERE tablename = '{0}' AND indexname !~ '^_syncline' ORDER BY 1",
]


def default_of(engine, kind):
    """MySQL takes no plain default for its long types."""
    return "" if engine == "mysql" and re.match("text|blob|json", kind) else f" DEFAULT {TYPES[engine][kind][0]}"


class RandomTable:
    def __init__(self, chance, engine, name, parent):
        self.chance, self.engine, self.name = chance, engine, name
        self.key = chance.choice(KEYS[engine])
        self.types = chance.sample(sorted(TYPES[engine]), 4)
        parts = [f"id {self.key} PRIMARY KEY", "n int", "parent int"]
        for number, kind in enumerate(self.types):
            default = default_of(engine, kind) if chance.random() < 0.3 else ""
            parts.append(f"c{number} {kind}{default}")
        constraints = [f"CONSTRAINT {name}_positive CHECK (n > 0)", f"CONSTRAINT {name}_link {parent}"]
        parts += [f"CONSTRAINT {name}_once UNIQUE (n)", *(it for it in constraints if chance.random() < 0.6)]
        self.statements = [
            f"CREATE TABLE {name} ({', '.join(parts)})",
            f"CREATE INDEX {name}_lookup ON {name} (parent, n)",
        ]
        overriding = " OVERRIDING SYSTEM VALUE" * ("ALWAYS" in self.key)
        for row in range(1, 12):
            key = f"{row}.50" if self.key == "numeric" else f"'{row}'"
            values = ", ".join(map(self.value, self.types))
            self.statements.append(f"INSERT INTO {name}{overriding} VALUES ({key}, {row}, 1, {values})")

    def value(self, kind):
        return self.chance.choice([*TYPES[self.engine][kind], "NULL"])

    def updates(self):
        for row in range(1, 12):
            column = self.chance.randrange(4)
            yield f"UPDATE {self.name} SET c{column} = {self.value(self.types[column])} WHERE n = {row}"


def printed_rows(database, table):
    if database.engine == "postgres":
        return database.sql(f"SELECT t::text FROM {table} t ORDER BY n")
    printed = "quote({})" if database.engine == "sqlite" else "hex(concat({}))"
    columns = ", ".join(printed.format(name) for name in ("id", "c0", "c1", "c2", "c3"))
    return database.sql(f"SELECT {columns} FROM {table} ORDER BY n")


def printed_schema(database, table):
    if database.engine == "postgres":
        return [row for query in POSTGRES_SCHEMA for row in database.sql(query.format(table))]
    if database.engine == "sqlite":
        return database.sql(
            f"SELECT replace(sql, '\"', '') FROM sqlite_master WHERE tbl_name = '{table}' ORDER BY name"
        )
    text = re.sub(r" AUTO_INCREMENT=\d+", "", database.sql(f"SHOW CREATE TABLE {table}")[0][1])
    # A collation implies its character set, which MySQL prints only if the column's definition has named either.
    text = re.sub(r" CHARACTER SET \w+(?= COLLATE)", "", text)
    return sorted(line.strip(" ,") for line in text.split("\n"))


def assert_printed_alike(a, b, tables, printed):
    for table in tables:
        in_a, in_b = printed(a, table.name), printed(b, table.name)
        only = [[it for it in these if it not in those] for these, those in ((in_a, in_b), (in_b, in_a))]
        assert in_a == in_b, f"seed {SEED}: {table.statements[0]} differs: A has {only[0]}, B has {only[1]}"


@each(*SERVERS, "sqlite")
def test_random_schemas_and_values_arrive_as_the_engine_prints_them(scene, engine):
    chance = random.Random(SEED)
    a, b = scene.database(engine, *[USER_TYPES] * (engine == "postgres")), scene.database(engine)
    a.sql("CREATE TABLE parents (id int PRIMARY KEY)", "INSERT INTO parents VALUES (1)")
    parent = "FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE CASCADE"
    tables = [RandomTable(chance, engine, f"t{number}", parent) for number in range(TABLES)]
    a.sql(*(statement for table in tables for statement in table.statements))
    # Whether the constraints come before the rows or after them must not show.
    scene.run("sync", a, b, "--create", environment={"SYNCLINE_LOAD_BARE": "1"})
    assert_printed_alike(a, b, tables, printed_schema)
    assert_printed_alike(a, b, tables, printed_rows)

    a.sql(*(statement for table in tables for statement in table.updates()))
    scene.run("sync", a, b)
    assert_printed_alike(a, b, tables, printed_rows)
    if engine != "sqlite":
        scene.follow(a, b).wait_for('"following"')
        a.sql(*(statement for table in tables for statement in table.updates()))
        a.sql("INSERT INTO parents VALUES (2)")
        wait_until("the updates have arrived", lambda: b.sql("SELECT 1 FROM parents WHERE id = 2"))
        assert_printed_alike(a, b, tables, printed_rows)


@each(*SERVERS)
def test_every_type_keeps_its_default(scene, engine):
    columns = ", ".join(f"c{number} {kind}{default_of(engine, kind)}" for number, kind in enumerate(TYPES[engine]))
    table = f"CREATE TABLE t (id int PRIMARY KEY, {columns})"
    a, b = scene.database(engine, *[USER_TYPES] * (engine == "postgres"), table), scene.database(engine)
    scene.run("sync", a, b, "--create")
    in_a, in_b = printed_schema(a, "t"), printed_schema(b, "t")
    assert in_a == in_b, [pair for pair in zip(in_a, in_b, strict=False) if pair[0] != pair[1]]


@each("direct", "gateway")
def test_a_copy_with_rewritten_numbers_is_repaired(scene, route):
    table = "CREATE TABLE t (id numeric PRIMARY KEY, price numeric, body jsonb, n int)"
    a = scene.database("postgres", table, """INSERT INTO t VALUES (1.0, 10.50, '[10.0]', 1), (2, 3, '{}', 2)""")
    b = scene.database("postgres", table, """INSERT INTO t VALUES (1, 10.5, '[10]', 1), (2, 3, '{}', 2)""")
    url = b if route == "direct" else scene.gateway(b).url
    scene.run("diff", a, url, code=1)
    scene.run("sync", a, url)
    assert printed_rows(b, "t") == printed_rows(a, "t")
    scene.run("diff", a, url)


def test_a_scale_reaches_postgres_from_another_engine(scene):
    a = scene.database("mariadb", "CREATE TABLE t (id int PRIMARY KEY, price decimal(9,2), body json)")
    a.sql("INSERT INTO t VALUES (1, 10.5, '[10.0]')")
    b = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, price numeric, body jsonb)")
    scene.run("sync", a, b)
    assert b.sql("SELECT price::text, body::text FROM t") == [("10.50", "[10.0]")]
    scene.run("diff", a, b)
