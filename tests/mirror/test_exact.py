"""An export or a restore gives back what the application stored, or names what differs."""

import json

from library import snapshot
from node import Refused, wait_until
from scene import NOTES, assert_intact, assert_raises, notes, on_every_version

# The values stand for those of another SQLite: the definition says `net * 2`, but row 2 holds 5.
INVOICES = """
    CREATE TABLE invoices (id INTEGER PRIMARY KEY, total AS (gross + 1) STORED, net, gross INT UNIQUE);
    INSERT INTO invoices VALUES (1, 1, 2), (2, 2, 5);
    PRAGMA writable_schema = ON;
    UPDATE sqlite_master SET sql = replace(sql, 'gross INT', 'gross INT AS (net * 2) STORED');
    PRAGMA writable_schema = RESET
"""
AMOUNTS = "SELECT gross, total FROM invoices ORDER BY id"
STORED_AMOUNTS = [(2, 3), (5, 6)]


def contents(path):
    with snapshot(path) as file:
        file.add_extensions()
        assert_intact(file)
        found = {name: file.value(f"PRAGMA {name}") for name in ("page_size", "auto_vacuum", "encoding")}
        found["schema"] = file.query("SELECT type, name, tbl_name, CAST(sql AS BLOB) FROM sqlite_master")
        for (table,) in file.query("SELECT name FROM sqlite_master WHERE type = 'table' AND rootpage"):
            has_rowid = file.value("SELECT NOT wr FROM pragma_table_list(?)", table)
            found[table] = file.query(f"SELECT {'rowid, ' * has_rowid}* FROM {table} NOT INDEXED")
    return found | {"mode": path.stat().st_mode}


def assert_same_file(scene, path):
    found = contents(path)
    for part, wanted in contents(scene.source).items():
        assert found[part] == wanted, f"{part}: {found[part]!r:.900} instead of {wanted!r:.900}"


def export(scene, node, exits=0):
    path = scene.folder / f"exported-{node.position()}.db"
    scene.command("export", node.url, "--to", path, exits=exits)
    return path


def form(node):
    return node.query("SELECT reason FROM syncline_mirror_schema WHERE type = 'form'")[0][0]


def assert_generates(node):
    node.execute("INSERT INTO invoices (net) VALUES (10)")
    assert node.query(AMOUNTS) == [(2, 3), (4, 5), (20, 21)]


def test_stored_columns_keep_their_values_and_their_definitions(scene):
    app = scene.create(INVOICES, pragmas="PRAGMA page_size = 8192; PRAGMA encoding = 'UTF-16le'")
    mirror = scene.mirror(scene.with_backup())
    follower = scene.follower(mirror)
    app.script("""
        CREATE TABLE odd (v AS (n + 1), "a, (b" DECIMAL(9, 2) CONSTRAINT c GENERATED /* , */ ALWAYS
            AS (CAST(twice(n) AS TEXT) || ') STORED') -- AS (1) STORED
            stored NOT NULL, n PRIMARY KEY, stored REAL AS(n)STORED) WITHOUT ROWID;
        INSERT INTO odd VALUES (1), (2)
    """)
    scene.catch_up(mirror, follower)
    assert follower.query(AMOUNTS) == STORED_AMOUNTS
    assert_same_file(scene, export(scene, follower))
    assert_same_file(scene, scene.restore(mirror))
    scene.command("verify", mirror.admin_url)


@on_every_version
def test_order_statistics_layout_and_mode_come_back(scene):
    app = scene.create(
        f"""{NOTES}; CREATE INDEX by_body ON notes (body); CREATE VIEW ids AS SELECT id FROM notes;
        CREATE TABLE gone (id INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE gone; CREATE VIRTUAL TABLE fts USING fts4;
        CREATE TABLE dbstat (a UNIQUE); INSERT INTO dbstat (rowid, a) VALUES (7, 1); ANALYZE""",
        pragmas="PRAGMA page_size = 1024; PRAGMA auto_vacuum = 2",
    )
    mirror = scene.mirror(scene.with_backup())
    scene.source.chmod(0o640)
    app.insert("notes", notes(50))
    app.script("ANALYZE")
    mirror.force_round()
    assert_same_file(scene, export(scene, mirror))
    assert_same_file(scene, scene.restore(mirror))


def test_triggers_keep_their_order_when_only_the_first_changes(scene):
    app = scene.create("""
        CREATE TABLE t (a); CREATE TABLE fired (who);
        CREATE TRIGGER one AFTER INSERT ON t WHEN new.a BEGIN INSERT INTO fired VALUES (1); END;
        CREATE TRIGGER two AFTER INSERT ON t BEGIN INSERT INTO fired VALUES (2); END
    """)
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.script("ALTER TABLE t RENAME a TO b")
    scene.catch_up(mirror, follower)
    scene.command("promote", follower.admin_url)
    follower.execute("INSERT INTO t VALUES (1)")
    app.insert("t", [(1,)])
    assert follower.query("SELECT who FROM fired") == app.query("SELECT who FROM fired")


def test_excluded_tables_come_back_empty_and_leave_no_samples(scene):
    scene.create(f"""
        CREATE TABLE cache (k UNIQUE); CREATE VIRTUAL TABLE search USING fts5 (k); {NOTES};
        CREATE TRIGGER indexing AFTER INSERT ON cache BEGIN INSERT INTO search VALUES (new.k); END;
        INSERT INTO cache VALUES ('secret'); ANALYZE
    """)
    found = contents(export(scene, scene.mirror(exclude=["cache", "search"])))
    assert found["schema"] == contents(scene.source)["schema"]
    assert found["cache"] == found["search_content"] == found["sqlite_stat1"] == []


def test_schema_text_that_is_not_utf8_comes_back(scene):
    app = scene.create("""
        CREATE TABLE t (a /* # */, s AS (a) STORED); INSERT INTO t VALUES (1); ALTER TABLE t ADD b DEFAULT 'l''#';
        PRAGMA writable_schema = ON;
        UPDATE sqlite_master SET sql = replace(sql, '#', CAST(x'e9' AS TEXT));
        PRAGMA writable_schema = RESET
    """)
    mirror = scene.mirror()
    assert mirror.query("SELECT hex(b) FROM t") == [("6C27E9",)]
    assert_same_file(scene, export(scene, mirror))
    app.script("UPDATE t SET b = 'valid'")
    mirror.force_round()
    assert_same_file(scene, export(scene, mirror))


def test_inexact_values_are_named_without_the_mirror_until_they_are_gone(scene):
    app = scene.create_notes(1)
    mirror = scene.mirror(scene.with_backup())
    follower = scene.follower(mirror)
    # Beside a binary blob, the bytes do not show which value is text.
    app.script("UPDATE notes SET body = CAST(x'e9' AS TEXT); INSERT INTO notes (body) VALUES (x'ff')")
    scene.catch_up(mirror, follower)
    assert "notes is not mirrored exactly" in scene.command("status", follower.admin_url)
    mirror.stop()
    output = scene.command("restore", scene.folder / "backup", "--to", scene.folder / "out.db", "--json", exits=4)
    assert [entry["name"] for entry in json.loads(output.splitlines()[-1])["inexact"]] == ["notes"]

    app.script("UPDATE notes SET body = 'valid'")
    scene.catch_up(scene.start_mirror(mirror), follower)
    assert not follower.status()["inexact"]
    assert_same_file(scene, scene.restore(mirror))


def test_a_copy_in_the_older_form_says_so_and_converts(scene):
    scene.create(INVOICES).close()
    mirror = scene.mirror({"format_upgrade": "never"})
    follower = scene.follower(mirror)
    export(scene, follower, exits=4)
    assert "until you remove format_upgrade" in scene.command("verify", mirror.admin_url, exits=1)
    mirror.stop()
    del mirror.databases["main"]["format_upgrade"]
    scene.start_mirror(mirror)
    wait_until("the copies are converted", lambda: form(follower) == "originals")
    scene.command("verify", mirror.admin_url)
    assert_same_file(scene, export(scene, follower))


def test_a_leader_without_a_source_generates_the_columns_at_every_copy(scene):
    scene.create(INVOICES)
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    scene.command("promote", follower.admin_url)
    assert_generates(follower)
    assert "changed values: 2" in follower.log()
    scene.wait_for_follower(follower, mirror)
    assert mirror.query(AMOUNTS) == follower.query(AMOUNTS)
    assert mirror.copies_taken() == 0
    scene.command("verify", follower.admin_url)
    export(scene, follower)


def test_a_leader_that_cannot_generate_a_column_takes_no_write(scene):
    scene.create("CREATE TABLE t (n, s AS (twice(n)) STORED); INSERT INTO t VALUES (1)")
    follower = scene.follower(scene.mirror())
    scene.command("promote", follower.admin_url)
    assert_raises(Refused, "generated columns of t", follower.execute, "UPDATE t SET n = 2")
    assert "no such function: twice" in follower.log()
    assert_same_file(scene, export(scene, follower))


def test_an_ordinary_database_gets_the_definitions_from_a_mirrors_backup(scene):
    scene.create(INVOICES)
    scene.mirror(scene.with_backup()).stop()
    backup = scene.folder / "backup"
    clone = scene.node("clone", {"main": {"backup": {"restore_from": backup}}}).start()
    wait_until("the clone has the rows", lambda: clone.query(AMOUNTS))
    assert_generates(clone)
    for selection in [], ["--tables", "invoices"]:
        clone.execute("DROP TABLE invoices")
        assert "changed values: 2" in scene.command("restore", backup, "--into", clone.url, "--yes", *selection)
        assert_generates(clone)
