"""Unusual files that SQLite finds healthy, and indexes that the application builds differently from Syncline."""

import json
import sys

from application import Application
from library import DETERMINISTIC, NEWEST, OLD, UTF8, backwards, snapshot
from node import Refused, wait_until
from scene import NOTES, assert_intact, assert_raises, notes, on_versions
from state import state_of_file


class UnusualApplication(Application):
    def define_as_twice(self, name):
        flags = UTF8 | DETERMINISTIC
        code = self.library.sqlite3_create_function(self.handle, name.encode(), 1, flags, None, self.twice, None, None)
        self.check(code, name)

    def define_as_backwards(self, name):
        self.check(self.library.sqlite3_create_collation(self.handle, name.encode(), UTF8, None, backwards), name)

    def latin1_script(self, sql):
        self.check(self.library.sqlite3_exec(self.handle, sql.encode("latin-1"), None, None, None), sql)


def unusual(scene, path=None):
    """An application with an `abs` and a NOCASE of its own."""
    app = scene.remote(UnusualApplication, path or scene.source, scene.version)
    app.define_as_twice("abs")
    app.define_as_backwards("NOCASE")
    app.script("PRAGMA journal_mode = WAL")
    return app


def inexact(mirror):
    return {entry["name"] for entry in mirror.status()["mirror"]["inexact"]}


def assert_carried(scene, app, changes, queries):
    """Follows a file through a fill, commits, an early and a late follower, a restart, an export and a restore."""
    mirror = scene.mirror(scene.with_backup())
    early = scene.follower(mirror)
    for change in changes:
        app.script(change)
        # A round of the widest table can outlast one request on a busy machine.
        wait_until("the mirror has the change", mirror.force_round)
        scene.catch_up(mirror, early)
    mirror.stop()
    scene.start_mirror(mirror)
    late = scene.follower(mirror, "late")
    scene.command("verify", mirror.admin_url)
    files = [scene.restore(mirror)]
    for node in early, late:
        scene.wait_for_follower(mirror, node)
        files.append(scene.folder / f"{node.folder.name}.db")
        scene.command("export", node.url, "--to", files[-1])
        node.query(queries[0])
    for file in files:
        with snapshot(file) as copy:
            assert_intact(copy)
            for query in [*queries, "SELECT name, sql FROM sqlite_master ORDER BY name"]:
                assert copy.query(query) == app.query(query), f"{file.name}: {query}"
    return late


def test_triggers_on_shadow_tables(scene):
    """`sqlite-utils enable-counts` writes such triggers. Defensive mode used to refuse the whole schema."""
    trigger = "CREATE TRIGGER on_{0} AFTER INSERT ON search_{0} BEGIN UPDATE counts SET n = n + 1; END"
    app = scene.create("CREATE TABLE counts AS SELECT 0 AS n; CREATE VIRTUAL TABLE search USING fts5(text)")
    app.script(trigger.format("docsize"))
    changes = ["INSERT INTO search VALUES ('one')", trigger.format("content"), "INSERT INTO search VALUES ('two')"]
    assert_carried(scene, app, changes, ["SELECT rowid FROM search('two')", "SELECT n FROM counts"])


def test_latin1_in_the_comments_of_a_schema(scene):
    app = unusual(scene)
    app.latin1_script(
        """CREATE TABLE t (a /* Größe */, b DEFAULT (1 /* é */ + 1), c VARCHAR /* é */ (5));
        CREATE INDEX i ON t (a /* é */ + 1);
        CREATE VIEW v AS SELECT /* é */ * FROM t;
        CREATE TRIGGER g AFTER DELETE ON t BEGIN SELECT /* é */ 1; END"""
    )
    assert_carried(scene, app, ["INSERT INTO t (a) VALUES (1)", "ALTER TABLE t ADD d"], ["SELECT * FROM v"])


def test_the_widest_table_and_a_wide_key(scene):
    columns = [f"c{number}" for number in range(2000)]
    key = ", ".join(columns[:510])
    app = scene.create(
        f"""CREATE TABLE wide ({", ".join(columns)}); INSERT INTO wide (rowid, c0) VALUES (5, 1), (7, 2);
        CREATE TABLE keyed ({key}, PRIMARY KEY ({key})) WITHOUT ROWID"""
    )
    app.insert("keyed", [(1,) * 510, (2,) * 510])
    change = """INSERT INTO wide (c1999) VALUES (3); UPDATE wide SET c1999 = 4 WHERE c0 = 2;
        DELETE FROM wide WHERE c0 = 1; DELETE FROM keyed WHERE c0 = 1"""
    queries = ["SELECT * FROM wide", "SELECT rowid FROM wide", "SELECT * FROM keyed"]
    follower = assert_carried(scene, app, [change], queries)
    assert_raises(Refused, "too many columns", follower.query, "SELECT rowid, * FROM wide")


def test_functions_whose_names_mean_something_else_in_syncline(scene):
    """Ours are an aggregate, one with two arguments, and one that is not deterministic."""
    names = {"median", "pow", "randomblob"}
    app = unusual(scene)
    app.script(NOTES)
    for name in names:
        app.define_as_twice(name)
        app.script(f"CREATE INDEX {name} ON notes ({name}(id))")
    app.insert("notes", notes(3))
    mirror = scene.mirror()
    assert mirror.query("SELECT count(*) FROM notes") == [(3,)]
    assert inexact(mirror) == names


def test_a_schema_edit_that_leaves_the_cookie(scene):
    """The edit changes only an overflow page of sqlite_schema, and with it the value that an old record stands for."""
    app = scene.create(f"CREATE TABLE t (a /* {'.' * 9000} */, b); INSERT INTO t VALUES (1, 2)")
    app.script("ALTER TABLE t ADD c DEFAULT 'old'")
    mirror = scene.mirror()
    scene.command("verify", mirror.admin_url)
    cookie = app.value("PRAGMA schema_version")
    app.script("PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = replace(sql, 'old', 'new')")
    assert app.value("PRAGMA schema_version") == cookie
    scene.catch_up(mirror)
    assert mirror.query("SELECT c FROM t") == [("new",)]
    scene.assert_copies(state_of_file(scene.source), mirror)


def test_schema_entries_in_unusual_spellings(scene):
    app = scene.create_notes(3)
    app.script("PRAGMA writable_schema = ON; UPDATE sqlite_master SET type = 'TABLE', sql = CAST(sql AS BLOB)")
    assert scene.mirror().query("SELECT count(*) FROM notes") == [(3,)]


INDEXED = """
    CREATE TABLE t (n, word, size AS (abs(n)));
    CREATE INDEX computed ON t (abs(n));
    CREATE INDEX partial ON t (word) WHERE abs(n) > 2;
    CREATE INDEX generated ON t (size);
    CREATE INDEX collated ON t (word COLLATE NOCASE);
    CREATE INDEX same ON t (n + 1, word COLLATE RTRIM);
    CREATE TABLE keyed (word COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID;
    INSERT INTO t VALUES (1, 'az'), (2, 'by'), (3, 'cx');
    INSERT INTO keyed SELECT word FROM t"""


def test_indexes_that_differ_are_named_until_they_agree(scene):
    differing = {"computed", "partial", "generated", "collated", "sqlite_autoindex_keyed_1"}
    app = unusual(scene)
    app.script(INDEXED)
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    assert "computed is not mirrored exactly" in scene.command("verify", mirror.admin_url, exits=1)
    assert inexact(mirror) == differing

    scene.catch_up(mirror, follower)
    file = scene.folder / "out.db"
    report = json.loads(scene.command("export", follower.url, "--to", file, "--json", exits=4))
    successor = unusual(scene, file)
    assert successor.query("PRAGMA integrity_check") != [("ok",)]
    successor.script(report["schema_sql"])
    assert_intact(successor)

    app.script("BEGIN; DROP INDEX computed; CREATE INDEX computed ON t (n); COMMIT")
    scene.catch_up(mirror)
    assert inexact(mirror) == differing - {"computed"}
    scene.connect().script("REINDEX")
    scene.command("verify", mirror.admin_url)
    scene.command("export", mirror.url, "--to", scene.folder / "exact.db")


def create_large_table(scene):
    """Rounds do not compare the index of so large a table. Both kinds of `abs` agree on its rows."""
    app = unusual(scene)
    app.script(
        """CREATE TABLE t (n); CREATE INDEX computed ON t (abs(n));
        WITH s (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM s WHERE i < 10000) INSERT INTO t SELECT 0 FROM s"""
    )
    return app


def assert_backup_names_the_index(scene):
    assert "computed" in scene.command("restore", scene.folder / "backup", "--to", scene.folder / "out.db", exits=4)


def test_a_stop_compares_the_indexes_and_a_restart_keeps_the_finding(scene):
    app = create_large_table(scene)
    mirror = scene.mirror(scene.with_backup())
    scene.command("verify", mirror.admin_url)
    app.script("INSERT INTO t VALUES (1)")
    mirror.stop()
    assert_backup_names_the_index(scene)
    scene.start_mirror(mirror)
    assert inexact(mirror) == {"computed"}
    app.script("DELETE FROM t WHERE n")
    scene.command("verify", mirror.admin_url)


def test_a_short_run_compares_the_indexes(scene):
    create_large_table(scene).close()
    write = f"""if True:
        import sqlite3
        db = sqlite3.connect({str(scene.source)!r}, timeout=60, isolation_level=None)
        db.create_function("abs", 1, lambda n: 2 * n, deterministic=True)
        db.execute("INSERT INTO t VALUES (1)")"""
    run = ["run", "--mirror", scene.source, "--backup", scene.folder / "backup"]
    assert "computed" in scene.command(*run, "--", sys.executable, "-c", write)
    assert_backup_names_the_index(scene)


@on_versions(OLD, NEWEST)
def test_equal_indexes_are_never_named(scene):
    """Every kind of value, in trees of several levels and with overflow pages, in UTF-8 and in UTF-16."""
    encoding = "UTF-16le" if scene.version == OLD else "UTF-8"
    numbers = [0, -0.0, 1, 1.0, 1.5, -1e300, 2**53, 2**53 + 1, float(2**53), 2**63 - 1, 2.0**63, -(2**63), 1e999]
    texts = ["", " ", "a", "A", "a ", "a\t", "_", "Z", "é", "Ā", "\uff21", "😀", "a\0z", "a\0ab", "7", "x" * 900]
    values = [None, b"", b"a", *numbers, *texts]
    if scene.version == OLD:
        # Its indexes do differ for these: RTRIM has another order, and a REAL column keeps all digits of an integer.
        values = [value for value in values if value not in ("a\t", "a\0z", "a\0ab", 2**53 + 1, 2**63 - 1, -(2**63))]
    app = scene.create(
        """CREATE TABLE t (a, b, r REAL);
        CREATE INDEX collated ON t (a COLLATE nocase DESC, b COLLATE RTRIM);
        CREATE INDEX computed ON t (coalesce(a, b) DESC, r, typeof(b) COLLATE NOCASE);
        CREATE INDEX partial ON t (abs(a), CAST(b AS BLOB) IS NULL, -r) WHERE t.a BETWEEN 0 AND 5 OR a IS NULL;
        CREATE TABLE k (desc, a COLLATE NOCASE, n, UNIQUE (n), PRIMARY KEY (a DESC, n)) WITHOUT ROWID;
        CREATE INDEX of_key ON k (typeof(desc), n > desc DESC)""",
        f"PRAGMA page_size = 512; PRAGMA encoding = '{encoding}'",
    )
    app.insert("t", [(a, b, b) for a in values for b in values])
    app.script("INSERT INTO k SELECT b, a, rowid FROM t WHERE a NOT NULL")
    if scene.version == NEWEST:
        app.script("ALTER TABLE t ADD v NUMERIC AS (a); ALTER TABLE t ADD w REAL AS (b); CREATE INDEX v ON t (v, w)")
    scene.command("verify", scene.mirror().admin_url)


def test_status_names_a_table_whose_large_values_are_stored_again(scene):
    app = scene.create("CREATE TABLE chunks AS SELECT zeroblob(1 << 20) AS data; CREATE TABLE uploads (data)")
    mirror = scene.mirror()
    for offset in range(10):
        assert mirror.status()["mirror"]["large_values"] == []
        app.write_blob("chunks", "data", 1, offset, b"x")
        app.script("INSERT INTO uploads VALUES (zeroblob(1 << 20))")
        scene.catch_up(mirror)
    assert mirror.status()["mirror"]["large_values"] == [{"table": "chunks", "updates": 10, "bytes": 10 << 20}]
    assert "chunks: large values were stored again 10 times, 10 MiB" in scene.command("status", mirror.admin_url)
