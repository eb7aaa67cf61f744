"""The schema, statements and migrations of the random application, for each kind of source.

Every commit keeps two invariants: `here` and `there` sum to zero, and `reloaded` has twenty rows.
"""

CASCADE = "ON DELETE CASCADE ON UPDATE CASCADE"
COUNTERS = ["here", "there", "reloaded", "ledger"]


def twenty_rows(value):
    return "VALUES " + ", ".join(f"({key}, {value})" for key in range(20))


class Workload:
    """A statement may fail, for example on a taken key. Its transaction is then rolled back."""

    flags = ()
    own_tables = ()
    parent_columns = "id int PRIMARY KEY, n int"

    def tables(self):
        return [*COUNTERS, "parents", "children", "leaves", "profiles", "seats", "tags", "keyless", *self.own_tables]

    def schema(self):
        return [
            *(f"CREATE TABLE {table} (id int PRIMARY KEY, n int)" for table in COUNTERS),
            *(f"INSERT INTO {table} {twenty_rows(0)}" for table in COUNTERS),
            f"CREATE TABLE parents ({self.parent_columns})",
            f"""CREATE TABLE children (id int PRIMARY KEY, parent int,
                FOREIGN KEY (parent) REFERENCES parents (id) {CASCADE})""",
            """CREATE TABLE leaves (id int PRIMARY KEY, child int,
                FOREIGN KEY (child) REFERENCES children (id) ON DELETE SET NULL)""",
            f"CREATE TABLE profiles (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES parents (id) {CASCADE})",
            "CREATE TABLE seats (line int, place int, guest int UNIQUE, PRIMARY KEY (line, place))",
            "CREATE TABLE keyless (n int)",
            f"INSERT INTO parents (id, n) {twenty_rows(0)}",
            "INSERT INTO children SELECT id, 19 - id FROM parents",
            "INSERT INTO leaves SELECT id, 19 - id FROM children",
            "INSERT INTO profiles SELECT id FROM parents",
            "INSERT INTO seats SELECT id % 5, id % 6, id FROM parents",
        ]

    def insert(self, rest):
        return f"INSERT INTO {rest} ON CONFLICT DO NOTHING"

    def statements(self, a, b, c):
        """The choices for one step, given three random numbers below 30."""
        tag = f"'it''s [a]:\n{a}'"
        seat = f"line = {a % 5} AND place = {a % 6}"
        parent = self.insert(f"parents (id, n) VALUES ({a}, 0)")
        child = self.insert(f"children VALUES ({b}, {a})")
        return [
            f"UPDATE here SET n = n - {b} WHERE id = {a % 20}; UPDATE there SET n = n + {b} WHERE id = {c % 20}",
            f"UPDATE reloaded SET n = {b} WHERE id = {a}",
            f"{parent}; {child}",
            f"{parent}; {child}; DELETE FROM leaves WHERE id = {c}; INSERT INTO leaves VALUES ({c}, {b})",
            f"{parent}; " + self.insert(f"profiles VALUES ({a})"),
            f"UPDATE parents SET n = n + 1 WHERE id = {a}",
            f"UPDATE parents SET id = {b} WHERE id = {a}",
            f"UPDATE children SET parent = {a} WHERE id = {b}; DELETE FROM parents WHERE id = {a}",
            f"UPDATE seats SET guest = NULL WHERE guest = {b}; UPDATE seats SET guest = {b} WHERE {seat}",
            f"UPDATE seats SET line = {b % 5}, place = {b % 6} WHERE {seat}",
            self.insert(f"tags (id, n) VALUES ({tag}, 0)") + f"; UPDATE tags SET n = n + 1 WHERE id = {tag}",
            f"SAVEPOINT s; DELETE FROM tags WHERE id = {tag}; {'ROLLBACK TO' if b % 4 else 'RELEASE'} SAVEPOINT s",
            f"INSERT INTO keyless VALUES ({a % 5})" if b % 2 else f"DELETE FROM keyless WHERE n = {a % 5}",
        ]

    def migrations(self, value):
        return [f"ALTER TABLE tags ADD x int DEFAULT {value}", "ALTER TABLE tags DROP x"]

    def two_phase(self, body, _name):
        return f"BEGIN; {body}; COMMIT"

    def commits_of_prepared(self, _database):
        """The statements that commit the transactions which a crash has left prepared."""
        return []


class Node(Workload):
    engine = "node"

    def schema(self):
        return [*super().schema(), "CREATE TABLE tags (id text PRIMARY KEY, n int) WITHOUT ROWID"]

    def session_settings(self, _writer):
        return ["PRAGMA foreign_keys = ON"]

    def statements(self, a, b, c):
        return [
            *super().statements(a, b, c),
            f"REPLACE INTO parents VALUES ({a}, {b})",
            f"REPLACE INTO seats VALUES ({a % 5}, {a % 6}, {b})",
        ]

    def migrations(self, value):
        return [
            *super().migrations(value),
            "DELETE FROM children",
            f"""BEGIN; CREATE TABLE spare (id int PRIMARY KEY, n int); INSERT INTO spare {twenty_rows(value)};
                DROP TABLE reloaded; ALTER TABLE spare RENAME TO reloaded; COMMIT""",
        ]


class Postgres(Workload):
    engine = "postgres"
    flags = ("--slot", "random")
    own_tables = ("parted", "deferred")
    parent_columns = """"odd ]:name" text DEFAULT ' id[integer]:7 new-tuple: ''', id int PRIMARY KEY, n int, doc text"""

    ATTACH = "ALTER TABLE parted ATTACH PARTITION high FOR VALUES FROM (15) TO (30)"
    DETACH = "ALTER TABLE parted DETACH PARTITION high"

    def schema(self):
        return [
            *super().schema(),
            "ALTER TABLE parents ALTER doc SET STORAGE EXTERNAL",
            "CREATE TYPE mood AS ENUM ('a')",
            "CREATE TABLE tags (id text PRIMARY KEY, n int, mood mood DEFAULT 'a')",
            "CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE, n int); INSERT INTO deferred TABLE here",
            "CREATE TABLE parted (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)",
            "CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (15)",
            f"CREATE TABLE high (n int, id int PRIMARY KEY); {self.ATTACH}; INSERT INTO parted TABLE here",
        ]

    def session_settings(self, writer):
        return [f"SET synchronous_commit = {'local' if writer else 'off'}"]

    def statements(self, a, b, c):
        return [
            *super().statements(a, b, c),
            f"UPDATE parents SET doc = repeat(md5('{b}'), 70) WHERE id = {a}",
            self.insert(f"parted VALUES ({a}, 0)") if c % 3 else f"DELETE FROM parted WHERE id = {a}",
            f"UPDATE parted SET id = {b} WHERE id = {a}",
            f"UPDATE high SET n = n + 1 WHERE id = {a}",
            f"UPDATE deferred SET id = {b} WHERE id = {a}",
        ]

    def migrations(self, value):
        return [
            *super().migrations(value),
            *[f"TRUNCATE reloaded; INSERT INTO reloaded {twenty_rows(value)}"] * 3,
            "TRUNCATE low, keyless",
            "ALTER TABLE parents ALTER n TYPE bigint USING n + 1",
            self.DETACH,
            *[self.ATTACH] * 2,
            f"{self.DETACH}; UPDATE high SET n = n + 1; {self.ATTACH}",
            "ALTER TABLE tags RENAME TO away; UPDATE away SET n = n + 1; ALTER TABLE away RENAME TO tags",
            "ALTER TYPE mood RENAME VALUE 'a' TO 'b'",
            "ALTER TYPE mood RENAME VALUE 'b' TO 'a'",
        ]


class Pgoutput(Postgres):
    flags = (*Postgres.flags, "--publication", "random")

    def schema(self):
        return [
            *super().schema(),
            "ALTER TABLE keyless REPLICA IDENTITY FULL; ALTER TABLE deferred REPLICA IDENTITY FULL",
            f"CREATE PUBLICATION random FOR TABLE {', '.join(self.tables())}",
        ]

    def migrations(self, value):
        alter = "ALTER PUBLICATION random"
        unpublished = f"{alter} DROP TABLE tags; UPDATE tags SET n = n + 1; {alter} ADD TABLE tags"
        return [*super().migrations(value), unpublished]


class Mariadb(Workload):
    engine = "mariadb"
    own_tables = ("audit",)
    parent_columns = "doc json, id int PRIMARY KEY, n int"

    def schema(self):
        return [
            *super().schema(),
            """CREATE TABLE tags (id varchar(20) COLLATE utf8mb4_bin PRIMARY KEY, n int)
                PARTITION BY KEY (id) PARTITIONS 2""",
            "CREATE TABLE spare LIKE reloaded; CREATE TABLE audit LIKE reloaded",
            "CREATE TRIGGER audited AFTER UPDATE ON tags FOR EACH ROW REPLACE INTO audit VALUES (NEW.n % 9, NEW.n)",
        ]

    def session_settings(self, writer):
        return [f"SET binlog_row_image = {['FULL', 'MINIMAL', 'NOBLOB'][writer]}", self.compression(writer)]

    def compression(self, _writer):
        return "SET GLOBAL log_bin_compress = ON"

    def insert(self, rest):
        return f"INSERT IGNORE INTO {rest}"

    def statements(self, a, b, c):
        return [
            *super().statements(a, b, c),
            f"REPLACE INTO parents (id, n) VALUES ({a}, {b})",
            f"UPDATE parents SET doc = json_object('n', {b}, 'pad', repeat('x', 300)) WHERE id = {a}",
        ]

    def migrations(self, value):
        swap = f"""DELETE FROM spare; INSERT INTO spare {twenty_rows(value)};
            RENAME TABLE reloaded TO away, spare TO reloaded, away TO spare; DELETE FROM spare"""
        return [
            *super().migrations(value),
            *[swap] * 3,
            "TRUNCATE keyless",
            "ALTER TABLE tags TRUNCATE PARTITION p0",
            f"ALTER TABLE tags ADD x int DEFAULT {value} FIRST",
            "ALTER TABLE parents MODIFY n bigint FIRST",
            "ALTER TABLE parents MODIFY n int AFTER id",
            "SET binlog_format = STATEMENT; UPDATE tags SET n = n + 1; SET binlog_format = ROW",
            "FLUSH BINARY LOGS",
        ]

    def two_phase(self, body, name):
        return f"XA START '{name}'; {body}; XA END '{name}'; XA PREPARE '{name}'; DO sleep(0.05); XA COMMIT '{name}'"

    def commits_of_prepared(self, database):
        names = [row[3] if isinstance(row[3], str) else row[3].decode() for row in database.sql("XA RECOVER")]
        return [f"XA COMMIT '{name}'" for name in names]


class Mysql(Mariadb):
    engine = "mysql"

    def compression(self, writer):
        return f"SET binlog_transaction_compression = {writer % 2}"

    def migrations(self, value):
        partial = f"SET binlog_row_value_options = PARTIAL_JSON; UPDATE parents SET doc = json_set(doc, '$.n', {value})"
        return [*super().migrations(value), partial + "; SET binlog_row_value_options = ''"]


WORKLOADS = {kind.__name__.lower(): kind() for kind in (Node, Postgres, Pgoutput, Mariadb, Mysql)}
