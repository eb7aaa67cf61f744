"""Random writes and migrations. Each is valid on the application's version, so that any error is a fault.

The tables named t1, t2, … come and go. Each has the columns `id`, `n` and `v`, and maybe added ones named c1, c2, ….
"""

import itertools
import math

from library import NEWEST, OLD, OLDEST

# Each comes with the first of our versions that has it.
TABLES = [
    (OLDEST, "(id INTEGER PRIMARY KEY, n INT, v)"),
    (OLDEST, "(id INTEGER PRIMARY KEY AUTOINCREMENT, n REAL, v)"),
    (OLDEST, "(n, id INTEGER PRIMARY KEY DESC, v)"),
    (OLDEST, "(id, n, v)"),
    (OLDEST, "(id TEXT PRIMARY KEY NOT NULL, n, v)"),
    (OLDEST, "(id TEXT COLLATE NOCASE PRIMARY KEY, n UNIQUE ON CONFLICT REPLACE, v)"),
    (OLD, "(id TEXT COLLATE NOCASE PRIMARY KEY, n, v) WITHOUT ROWID"),
    (OLD, "(v, n REAL, id TEXT, PRIMARY KEY (id DESC, n)) WITHOUT ROWID"),
    (NEWEST, "(id INTEGER PRIMARY KEY, g AS (n + 1), n CHECK (n >= 0), s AS (n * 2) STORED, v)"),
    (NEWEST, "(g AS (n + 1), v, s AS (n * 2) STORED, id TEXT PRIMARY KEY, n) WITHOUT ROWID"),
]
COLUMNS = [
    (OLDEST, ""),
    (OLDEST, "REAL DEFAULT 3"),
    (OLDEST, "TEXT DEFAULT 5"),
    (OLDEST, "INT NOT NULL DEFAULT -7"),
    (OLDEST, "DEFAULT 'it''s'"),
    (OLDEST, "BLOB DEFAULT x'00ff'"),
    (NEWEST, "AS (n - 1)"),
]
# REPLACE corrupts an index on an expression in 3.15.0, also without a mirror.
INDEXES = [(OLDEST, "(n)"), (OLDEST, "(v, n DESC)"), (NEWEST, "(n + 1)"), (NEWEST, "(id) WHERE n > 5")]
MODULES = [(OLDEST, "fts4 (body)"), (OLD, "fts5 (body)")]
SETTINGS = [(OLDEST, "user_version"), (OLD, "application_id")]

FILE_BYTES = 9000
FIXED_TABLES = f"""
    CREATE TABLE audit (n);
    CREATE TABLE seats (id INTEGER PRIMARY KEY, seat INT UNIQUE);
    INSERT INTO seats (seat) SELECT 1 UNION SELECT 2 UNION SELECT 3;
    CREATE TABLE files (id INTEGER PRIMARY KEY, data BLOB);
    INSERT INTO files VALUES (1, zeroblob({FILE_BYTES}));
"""


class Statements:
    def __init__(self, random, db):
        self.random = random
        self.db = db
        self.numbers = itertools.count(1)

    def create_schema(self):
        self.db.script(FIXED_TABLES)
        for _ in range(4):
            self.create_table()
        for _ in range(4):
            self.insert()
            self.migrate()

    def write(self):
        weights = {
            self.insert: 6,
            self.update: 3,
            self.change_key: 1,
            self.delete: 2,
            self.swap_unique_values: 1,
            self.write_blob: 1,
            self.update_with_equal_size: 1,
        }
        self.random.choices(list(weights), weights.values())[0]()

    def migrate(self):
        migrations = [self.create_table, self.drop_table, self.rename_table, self.swap_tables, self.rebuild_table]
        migrations += [self.add_column, self.add_column, self.copy_table, self.toggle_search]
        migrations += [self.create_index, self.create_view, self.create_trigger, self.drop_object]
        migrations += [self.change_setting, self.change_sequence, self.analyze]
        if self.db.version == NEWEST:
            migrations += [self.drop_column, self.rename_column, self.alter_constraint] * 2
        self.random.choice(migrations)()

    # Choices

    def supported(self, choices):
        return self.random.choice([text for since, text in choices if since <= self.db.version])

    def new_name(self, letter):
        return f"{letter}{next(self.numbers)}"

    def names(self, pattern):
        return [
            name for (name,) in self.db.query("SELECT name FROM sqlite_master WHERE name GLOB ? ORDER BY 1", pattern)
        ]

    def table(self):
        return self.random.choice(self.names("t*"))

    def definition(self, table):
        return self.db.value("SELECT sql FROM sqlite_master WHERE name = ?", table)

    def added_columns(self, table):
        return [name for _, name, *_ in self.db.query(f"PRAGMA table_info({table})") if name.startswith("c")]

    def any_added_column(self):
        """A list of one table and column, or an empty one."""
        columns = [(table, column) for table in self.names("t*") for column in self.added_columns(table)]
        return self.random.sample(columns, min(len(columns), 1))

    def number(self):
        return self.random.randrange(20)

    def key(self, definition):
        random = self.random
        if "id TEXT" in definition:
            return f"{random.choice('kK')}{random.randrange(200)}" + "é" * random.choice([0] * 12 + [40, 40, 700])
        return random.choice([None, None, random.randrange(-100, 100), -random.getrandbits(62)])

    def value(self):
        random = self.random
        if random.random() < 0.06:
            return random.choice([random.randbytes(random.randrange(6000)), "x" * random.randrange(6000)])
        integer = random.choice([1, -1]) * random.getrandbits(random.randrange(64))
        special = random.choice([0, 1, 1.0, math.inf, -(2**63), "", b"", "a\0b", "\N{GRINNING FACE}"])
        return random.choice([None, special, integer, random.random(), "ü" * self.number(), random.randbytes(80)])

    # Writes

    def insert(self):
        table = self.table()
        definition = self.definition(table)
        for _ in range(self.random.choice([1, 1, 4, 25])):
            row = (self.key(definition), self.number(), self.value())
            self.db.query(f"INSERT OR REPLACE INTO {table} (id, n, v) VALUES (?, ?, ?)", *row)

    def update(self):
        table = self.table()
        column = self.random.choice(["v", *self.added_columns(table)])
        self.db.query(f"UPDATE OR IGNORE {table} SET {column} = ? WHERE n = ?", self.value(), self.number())

    def change_key(self):
        table = self.table()
        change = "id = upper(id)" if "WITHOUT ROWID" in self.definition(table) else "rowid = rowid + 7"
        self.db.query(f"UPDATE OR IGNORE {table} SET {change} WHERE n = ?", self.number())

    def delete(self):
        table = self.random.choice(["audit", *self.names("t*")])
        low = self.number()
        condition = self.random.choice([f"WHERE n BETWEEN {low} AND {low + self.number()}"] * 6 + [""])
        self.db.script(f"DELETE FROM {table} {condition}")

    def swap_unique_values(self):
        first, second = self.random.sample([1, 2, 3], 2)
        for old, new in (first, 0), (second, first), (0, second):
            self.db.query("UPDATE seats SET seat = ? WHERE seat = ?", new, old)

    def write_blob(self):
        self.db.write_blob("files", "data", 1, self.random.randrange(FILE_BYTES - 8), self.random.randbytes(8))

    def update_with_equal_size(self):
        self.db.query("UPDATE files SET data = ?", bytes(FILE_BYTES - 8) + self.random.randbytes(8))

    def index_text(self):
        if self.names("search"):
            rowid = self.number()
            self.db.query("DELETE FROM search WHERE rowid = ?", rowid)
            self.db.query("INSERT INTO search (rowid, body) VALUES (?, ?)", rowid, f"w{self.number()} w{self.number()}")

    # Migrations

    def create_table(self):
        table = self.new_name("t")
        self.db.script(f"CREATE TABLE {table} {self.supported(TABLES)}")
        return table

    def copy_table(self):
        self.db.script(f"CREATE TABLE {self.new_name('t')} AS SELECT id, n, v FROM {self.table()} LIMIT 20")

    def drop_table(self):
        if len(self.names("t*")) > 2:
            self.drop_with_views(self.table())

    def drop_with_views(self, table):
        # The newest SQLite refuses an ALTER while any view lacks its table.
        for view in self.names("w*"):
            if table in self.definition(view):
                self.db.script(f"DROP VIEW {view}")
        self.db.script(f"DROP TABLE {table}")

    def rename_table(self):
        self.db.script(f"ALTER TABLE {self.table()} RENAME TO {self.new_name('t')}")

    def swap_tables(self):
        first, second = self.random.sample(self.names("t*"), 2)
        for old, new in (first, "aside"), (second, first), ("aside", second):
            self.db.script(f"ALTER TABLE {old} RENAME TO {new}")

    def rebuild_table(self):
        old = self.table()
        new = self.create_table()
        # No key is NULL: 3.15.0 can store a rowid twice if one INSERT has both given and generated ones.
        key = "coalesce(id, n)"
        if "id TEXT" not in self.definition(new):
            key = f"CAST({key} AS INTEGER) + CAST(n AS INTEGER)"
        self.db.script(f"INSERT OR IGNORE INTO {new} (id, n, v) SELECT {key}, n, v FROM {old}")
        self.drop_with_views(old)
        self.db.script(f"ALTER TABLE {new} RENAME TO {old}")

    def add_column(self):
        self.db.script(f"ALTER TABLE {self.table()} ADD COLUMN {self.new_name('c')} {self.supported(COLUMNS)}")

    def drop_column(self):
        for table, column in self.any_added_column():
            self.db.script(f"ALTER TABLE {table} DROP COLUMN {column}")

    def rename_column(self):
        for table, column in self.any_added_column():
            self.db.script(f"ALTER TABLE {table} RENAME COLUMN {column} TO {self.new_name('c')}")

    def alter_constraint(self):
        table = self.table()
        check = "DROP CONSTRAINT low" if "low" in self.definition(table) else "ADD CONSTRAINT low CHECK (n < 99)"
        change = self.random.choice([check, "ALTER COLUMN n SET NOT NULL", "ALTER COLUMN n DROP NOT NULL"])
        self.db.script(f"ALTER TABLE {table} {change}")

    def toggle_search(self):
        if not self.names("search"):
            self.db.script(f"CREATE VIRTUAL TABLE search USING {self.supported(MODULES)}")
        # The oldest version crashes if the transaction has written to the table.
        elif self.db.version != OLDEST:
            self.db.script("DROP TABLE search")

    def create_index(self):
        table = self.table()
        if self.random.random() < 0.3:
            # The index would refuse the rows of the state before.
            self.db.script(f"DELETE FROM {table} WHERE n IN (SELECT n FROM {table} GROUP BY n HAVING count(*) > 1)")
            self.db.script(f"CREATE UNIQUE INDEX {self.new_name('i')} ON {table} (n)")
        else:
            self.db.script(f"CREATE INDEX {self.new_name('i')} ON {table} {self.supported(INDEXES)}")

    def create_view(self):
        self.db.script(f"CREATE VIEW {self.new_name('w')} AS SELECT id, n FROM {self.table()}")

    def create_trigger(self):
        event, row = self.random.choice([("INSERT", "new"), ("UPDATE", "new"), ("DELETE", "old")])
        self.db.script(
            f"CREATE TRIGGER {self.new_name('r')} AFTER {event} ON {self.table()} WHEN {row}.n < 5 "
            f"BEGIN INSERT INTO audit VALUES ({row}.n); END"
        )

    def drop_object(self):
        if objects := self.db.query("SELECT type, name FROM sqlite_master WHERE name GLOB '[irw]*' ORDER BY name"):
            kind, name = self.random.choice(objects)
            self.db.script(f"DROP {kind} {name}")

    def change_setting(self):
        self.db.script(f"PRAGMA {self.supported(SETTINGS)} = {self.random.randrange(-5, 1000)}")

    def change_sequence(self):
        if self.names("sqlite_sequence"):
            update = f"UPDATE sqlite_sequence SET seq = {self.random.randrange(1000)}"
            self.db.script(self.random.choice([update, "DELETE FROM sqlite_sequence"]))

    def analyze(self):
        self.db.script("ANALYZE")
