"""What the copies get of a schema, above all of one that Syncline's SQLite cannot run."""

from library import NEWEST, OLD, snapshot
from scene import NOTES, assert_intact, notes, on_every_version, on_versions
from state import state_of_file


def inexact(mirror):
    return {entry["name"] for entry in mirror.status()["mirror"]["inexact"]}


def left_out(node):
    return dict(node.query("SELECT name, sql FROM syncline_mirror_schema WHERE sql <> ''"))


def assert_same_rows(scene, app, mirror, follower):
    scene.catch_up(mirror, follower)
    assert state_of_file(follower.copy_path()).tables == app.state().tables
    # This connection has none of the application's extensions.
    with snapshot(follower.copy_path()) as copy:
        assert_intact(copy)


def create_unknown_virtual_table(app, name):
    """Leaves in the file what an extension's CREATE VIRTUAL TABLE would."""
    app.script(f"BEGIN; CREATE TABLE {name}_chunks (id INTEGER PRIMARY KEY, data); PRAGMA writable_schema = ON")
    app.insert("sqlite_master", [("table", name, name, 0, f"CREATE VIRTUAL TABLE {name} USING vec0(v float[4])")])
    app.insert(f"{name}_chunks", notes(5))
    app.script("PRAGMA writable_schema = OFF; COMMIT")


@on_every_version
def test_an_unknown_module_keeps_its_entry_and_its_shadow_tables(scene):
    app = scene.create_notes()
    create_unknown_virtual_table(app, "early")
    mirror = scene.mirror(scene.with_backup())
    follower = scene.follower(mirror)
    create_unknown_virtual_table(app, "late")
    app.insert("early_chunks", notes(5))
    scene.assert_mirrored(app, mirror, follower)
    assert state_of_file(scene.restore(mirror)) == app.state()
    assert follower.query("SELECT count(*) FROM late_chunks") == [(5,)]


@on_every_version
def test_an_index_with_an_unknown_collation_or_function_is_left_out(scene):
    indexes = {"by_ending": "CREATE INDEX by_ending ON notes (body COLLATE backwards)"}
    app = scene.create(f"{NOTES}; {indexes['by_ending']}")
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    if scene.version >= OLD:
        indexes["by_double"] = "CREATE INDEX by_double ON notes (twice(id))"
        app.script(indexes["by_double"])
    app.insert("notes", notes(50))
    assert_same_rows(scene, app, mirror, follower)
    assert inexact(mirror) == indexes.keys()
    assert left_out(follower) == indexes
    assert indexes["by_ending"] in scene.command("export", follower.url, "--to", scene.folder / "out.db", exits=4)

    for name in indexes:
        app.script(f"DROP INDEX {name}")
    scene.assert_mirrored(app, mirror, follower)
    assert not inexact(mirror)
    scene.command("export", follower.url, "--to", scene.folder / "whole.db")


@on_every_version
def test_a_table_with_an_unknown_collation_or_function_becomes_plain(scene):
    tables = {
        "collated": "CREATE TABLE collated (id TEXT COLLATE backwards PRIMARY KEY NOT NULL, n)",
        "checked": "CREATE TABLE checked (id, n CHECK (twice(n) >= 0))",
    }
    if scene.version >= OLD:
        tables["ordered"] = "CREATE TABLE ordered (id TEXT COLLATE backwards PRIMARY KEY, n) WITHOUT ROWID"
    app = scene.create(";".join(tables.values()))
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    for table in tables:
        app.insert(table, [(f"key {number}", number) for number in range(500)])
        mirror.force_round()
        app.script(f"DELETE FROM {table} WHERE n % 7 = 0; UPDATE {table} SET n = n + 1 WHERE n % 5 = 0")
    assert_same_rows(scene, app, mirror, follower)
    assert inexact(mirror) == tables.keys()
    assert left_out(follower) == tables
    position = mirror.position()
    mirror.stop()
    assert scene.start_mirror(mirror).status()["digest"] == follower.status()["digest"]
    assert not any(commit["changes"] for commit in mirror.feed(f"changes?after={position}"))


def test_a_recount_looks_up_no_key_by_an_unknown_collation(scene):
    """With these statistics, SQLite reads a table WITHOUT ROWID through another index, despite NOT INDEXED."""
    scene.create("""
        CREATE TABLE keyed (id TEXT COLLATE backwards PRIMARY KEY, n, v) WITHOUT ROWID;
        CREATE INDEX by_n ON keyed (n);
        INSERT INTO keyed VALUES ('a', 1, 1), ('b', 2, 2), ('c', 3, 3);
        ANALYZE;
        CREATE TABLE other (a);
        UPDATE sqlite_stat1 SET tbl = 'other';
        DELETE FROM sqlite_stat1 WHERE idx != 'by_n'
    """)
    assert "by_n" in str(scene.connect().query("EXPLAIN QUERY PLAN SELECT * FROM keyed NOT INDEXED"))
    mirror = scene.mirror()
    assert "keyed is not mirrored exactly" in scene.command("verify", mirror.admin_url, exits=1)
    status = mirror.status()
    assert (status["mismatches"], int(status["verified"])) == (0, 1)


def test_columns_generated_by_an_unknown_function_shift_no_others(scene):
    app = scene.create("CREATE TABLE own (id INTEGER PRIMARY KEY, g AS (twice(n)), n, s AS (twice(n)) STORED, v)")
    mirror = scene.mirror()
    app.insert("own", [(1, 5, "last")])
    assert mirror.query("SELECT id, n, v FROM own", read="linearizable") == [(1, 5, "last")]
    assert inexact(mirror) == {"own"}


@on_every_version
def test_text_that_is_not_utf8_becomes_a_blob(scene):
    app = scene.create_notes(1)
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.script("UPDATE notes SET body = CAST(x'636166e9' AS TEXT)")
    scene.catch_up(mirror, follower)
    assert follower.query("SELECT typeof(body), hex(body) FROM notes") == [("blob", "636166E9")]
    assert inexact(mirror) == {"notes"}
    mirror.stop()
    assert inexact(scene.start_mirror(mirror)) == {"notes"}


@on_versions(OLD, NEWEST)
def test_external_content_search_finds_the_right_row_at_a_follower(scene):
    app = scene.create("""
        CREATE TABLE pages (slug TEXT PRIMARY KEY NOT NULL, body);
        CREATE VIRTUAL TABLE search USING fts5 (body, content = pages);
        CREATE TRIGGER indexing AFTER INSERT ON pages
            BEGIN INSERT INTO search (rowid, body) VALUES (new.rowid, new.body); END
    """)
    app.insert("pages (rowid, slug, body)", [(70, "a", "apple"), (3, "b", "birch")])
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.insert("pages (rowid, slug, body)", [(40, "c", "cedar"), (1, "d", "daisy")])
    scene.assert_mirrored(app, mirror, follower)
    for word in ("apple", "birch", "cedar", "daisy"):
        found = follower.query(f"SELECT slug FROM pages WHERE rowid IN (SELECT rowid FROM search('{word}'))")
        assert found == [(word[0],)]


@on_every_version
def test_known_modules_answer_at_a_follower(scene):
    app = scene.create("CREATE VIRTUAL TABLE words USING fts4 (body)")
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.script("CREATE VIRTUAL TABLE boxes USING rtree (id, low, high); INSERT INTO words VALUES ('one two')")
    app.insert("boxes", [(number, number, number + 1) for number in range(200)])
    scene.assert_mirrored(app, mirror, follower)
    assert follower.query("SELECT rowid FROM words WHERE words MATCH 'two'") == [(1,)]
    assert follower.query("SELECT id FROM boxes WHERE low < 7.5 AND high > 7.5") == [(7,)]


@on_every_version
def test_triggers_and_constraints_do_not_run_again(scene):
    app = scene.create(f"""
        {NOTES};
        CREATE TABLE tags (note REFERENCES notes ON DELETE CASCADE, weight CHECK (weight > 0));
        CREATE TRIGGER tagging AFTER INSERT ON notes BEGIN INSERT INTO tags VALUES (new.id, twice(new.id)); END;
        CREATE VIEW doubled AS SELECT twice(id) FROM notes
    """)
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.insert("notes", notes(5))
    assert_same_rows(scene, app, mirror, follower)
    app.script("DELETE FROM notes; PRAGMA ignore_check_constraints = ON; INSERT INTO tags VALUES (99, -1)")
    scene.catch_up(mirror, follower)
    assert state_of_file(follower.copy_path()).tables == app.state().tables


@on_every_version
def test_unusual_names_and_old_spellings(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.script("""
        CREATE TABLE "a ""b"" ü" ([select], `x y`, rowid); INSERT INTO "a ""b"" ü" VALUES (1, 2, 'no rowid');
        CREATE TABLE 'quoted' (state CHECK (state IN ("on", "off")) /* strings */); INSERT INTO quoted VALUES ('on');
        CREATE INDEX other_case ON NOTES (BODY)
    """)
    assert_same_rows(scene, app, mirror, follower)


def test_one_alter_ships_no_rows(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    for change in ("ADD COLUMN a DEFAULT 1", "RENAME COLUMN a TO b", "DROP COLUMN b", "RENAME TO renamed"):
        position = mirror.position()
        app.script(f"ALTER TABLE notes {change}")
        scene.assert_mirrored(app, mirror)
        (commit,) = mirror.feed(f"changes?after={position}")
        assert {entry["op"] for entry in commit["changes"]} == {"schema"}, change


def test_a_rebuilt_table_keeps_its_counter(scene):
    app = scene.create("CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO counted VALUES (9)")
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    for column, kept in ("a", "id = 9"), ("b, c", "id = 5"), ("d", "FALSE"):
        app.script(f"""
            BEGIN; DROP TABLE counted; CREATE TABLE counted ({column}, id INTEGER PRIMARY KEY AUTOINCREMENT);
            INSERT INTO counted (id) VALUES (5), (9); DELETE FROM counted WHERE NOT {kept}; COMMIT
        """)
        scene.assert_mirrored(app, mirror, follower)


def test_an_excluded_table_stays_out(scene):
    app = scene.create_notes()
    wanted = app.state()
    app.script("CREATE TABLE cache (id INTEGER PRIMARY KEY AUTOINCREMENT, body); CREATE INDEX cached ON cache (body)")
    mirror = scene.mirror(exclude=["cache"])
    position = mirror.position()
    app.insert("cache", notes(100))
    assert mirror.force_round() == position
    scene.assert_copies(wanted, mirror)
    assert mirror.status()["mirror"]["excluded"] == ["cache"]
    scene.command("verify", mirror.admin_url)

    mirror.stop()
    mirror.databases["main"]["mirror"]["exclude"] = []
    scene.assert_mirrored(app, scene.start_mirror(mirror))
