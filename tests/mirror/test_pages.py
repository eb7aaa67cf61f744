"""From changed pages to changed rows."""

import math

from library import NEWEST, OLD
from scene import NOTES, notes, on_every_version, on_versions


@on_every_version
def test_a_change_of_one_overflow_page_arrives(scene):
    app = scene.create_notes()
    app.query("INSERT INTO notes VALUES (500, ?)", bytes(30_000))
    mirror = scene.mirror()
    for number in range(1, 4):
        app.query("UPDATE notes SET body = ? WHERE id = 500", bytes(29_999) + bytes([number]))
        scene.assert_mirrored(app, mirror)
        app.write_blob("notes", "body", 500, 7000 * number, b"changed")
        scene.assert_mirrored(app, mirror)


@on_versions(OLD, NEWEST)
def test_rows_in_interior_pages_arrive(scene):
    app = scene.create("CREATE TABLE pairs (value, id PRIMARY KEY) WITHOUT ROWID", "PRAGMA page_size = 512")
    mirror = scene.mirror(max_delete="100%")
    app.insert("pairs", [("a" * 80, number) for number in range(200)])
    scene.assert_mirrored(app, mirror)
    # A leaf holds at most five rows, so one of any six neighbours lies in an interior page.
    for number in range(6):
        app.query("UPDATE pairs SET value = ? WHERE id = ?", "b" * 80, number)
        scene.assert_mirrored(app, mirror)
    app.script("DELETE FROM pairs WHERE id % 3")
    scene.assert_mirrored(app, mirror)


@on_every_version
def test_moved_roots_are_followed(scene):
    """Under auto_vacuum, the last root takes the place of a dropped table's. A new table then gets its old page."""
    app = scene.create(f"CREATE TABLE first (a); {NOTES}", "PRAGMA auto_vacuum = FULL")
    app.insert("notes", notes(100))
    mirror = scene.mirror()
    root = "SELECT rootpage FROM sqlite_master WHERE name = 'notes'"
    before = app.value(root)
    app.script("BEGIN; DROP TABLE first; CREATE TABLE last (a, b); INSERT INTO last VALUES (1, 2); COMMIT")
    assert app.value(root) != before
    scene.assert_mirrored(app, mirror)
    app.insert("notes", notes(1))
    scene.assert_mirrored(app, mirror)


@on_every_version
def test_vacuum_shrinks_the_file_and_renumbers_keyless_rows(scene):
    app = scene.create(f"{NOTES}; CREATE TABLE keyless (a, b)")
    app.insert("notes", notes(500))
    app.insert("keyless", notes(100))
    mirror = scene.mirror()
    app.script("DROP TABLE notes; DELETE FROM keyless WHERE rowid % 2")
    scene.assert_mirrored(app, mirror)
    app.script("VACUUM")
    assert app.value("SELECT max(rowid) FROM keyless") == 50
    scene.assert_mirrored(app, mirror)


@on_every_version
def test_a_round_without_a_difference_makes_no_commit(scene):
    app = scene.create_notes()
    app.script("ANALYZE")
    mirror = scene.mirror()
    position = mirror.force_round()
    app.script("UPDATE notes SET body = body; VACUUM; ANALYZE")
    assert mirror.force_round() == position


@on_every_version
def test_a_short_record_has_the_defaults(scene):
    app = scene.create_notes()
    app.script("ALTER TABLE notes ADD COLUMN early DEFAULT 'before the first load'")
    mirror = scene.mirror()
    for number, column in enumerate(["REAL DEFAULT 3", "TEXT DEFAULT 5", "INT DEFAULT '-7'", "DEFAULT x'00ff'", ""]):
        app.script(f"ALTER TABLE notes ADD COLUMN added{number} {column}")
        scene.assert_mirrored(app, mirror)
    # This changes a record, and leaves it short.
    app.write_blob("notes", "body", 1, 0, b"N")
    scene.assert_mirrored(app, mirror)


@on_every_version
def test_unique_values_change_places(scene):
    app = scene.create("CREATE TABLE seats (id INTEGER PRIMARY KEY, seat UNIQUE ON CONFLICT REPLACE)")
    app.insert("seats", [(number, number) for number in range(1, 10)])
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.script("BEGIN; UPDATE seats SET seat = -seat; UPDATE seats SET seat = -seat % 9 + 1; COMMIT")
    scene.assert_mirrored(app, mirror, follower)


@on_every_version
def test_every_kind_of_value_keeps_its_type(scene):
    app = scene.create("CREATE TABLE kinds (a, b INTEGER, c REAL, d TEXT, e NUMERIC)")
    integers = [edge for bits in (0, 1, 7, 15, 23, 31, 47, 53, 63) for edge in (2**bits - 1, -(2**bits))]
    values = [None, 1.0, 0.1, 5e-324, math.inf, "", "12", "a\0b", "\N{GRINNING FACE}", b"", b"\xff", *integers]
    rows = [(value,) * 5 for value in values]
    app.insert("kinds", rows)
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.insert("kinds", rows)
    app.insert("kinds (rowid)", [(2**63 - 1,), (-(2**63),)])
    app.script("UPDATE kinds SET a = 1.0 WHERE a = 1")
    scene.assert_mirrored(app, mirror, follower)


def test_a_recount_agrees_with_the_pages_on_utf16(scene):
    app = scene.create(f"{NOTES}; CREATE TABLE keyed (id PRIMARY KEY) WITHOUT ROWID", "PRAGMA encoding = 'UTF-16be'")
    mirror = scene.mirror()
    for value in ("", "a\0b", "\N{GRINNING FACE}", "é" * 700, "x" * 5000, b"", b"odd", bytes(5000)):
        app.insert("notes", [(None, value)])
        app.insert("keyed", [(value,)])
        scene.assert_mirrored(app, mirror)
        scene.command("verify", mirror.admin_url)


def test_a_small_commit_reads_few_pages(scene):
    app = scene.create_notes(20_000)
    assert app.checkpoint("TRUNCATE")
    mirror = scene.mirror()
    before = mirror.status()["mirror"]
    app.script("UPDATE notes SET body = 'changed' WHERE id = 10000")
    assert mirror.query("SELECT body FROM notes WHERE id = 10000", read="linearizable") == [("changed",)]
    after = mirror.status()["mirror"]
    assert after["scans"] == before["scans"]
    assert after["read_bytes"] - before["read_bytes"] <= 20 * 4096
