"""The checks that the other tests rely on must fail on a tampered copy, a doctored history and a bad neighbour."""

from contextlib import closing

from history import check_history
from library import Connection, snapshot
from node import version_of
from scene import assert_raises, notes, on_every_version
from test_neighbour import assert_locks_outlast, assert_unchanged

SCHEMA = """
    CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT, n);
    CREATE TABLE keyless (n);
    CREATE INDEX by_n ON counted (n);
    INSERT INTO counted VALUES (1, 1);
    INSERT INTO keyless VALUES (1)"""


def test_a_tampered_copy_differs(scene):
    app = scene.create(SCHEMA)
    mirror = scene.mirror()
    scene.assert_mirrored(app, mirror)
    mirror.stop()
    for tampering, symptom in [
        ("UPDATE counted SET n = 1.0", "tables counted: unexpected 1 rows"),
        ("UPDATE keyless SET rowid = 2", "tables keyless: unexpected 1 rows"),
        ("DROP INDEX by_n", "objects ('index', 'by_n'): None"),
        ("UPDATE sqlite_sequence SET seq = 9", "sequences counted: 9 instead of 1"),
        ("PRAGMA user_version = 9", "settings user_version: 9 instead of 0"),
    ]:
        with closing(Connection(mirror.copy_path())) as copy:
            copy.script(tampering)
        assert_raises(AssertionError, symptom, scene.assert_copies, app.state(), mirror)


def test_a_doctored_history_does_not_explain_the_log(scene):
    app = scene.create_notes(0)
    mirror = scene.mirror()
    states, forced = [], []
    for index in range(4):
        app.insert("notes", notes(1))
        states.append(app.state())
        forced.append((version_of(mirror.force_round()), index))
    first, second, third, last = states
    start = forced[:1]
    with snapshot(mirror.copy_path()) as copy:
        assert check_history(copy, states, forced) == 3
        for doctored_states, reads, symptom in [
            ([first, third, last], start, "is no state of the application from 0 on"),
            ([first, third, second, last], start, "is no state of the application from 2 on"),
            ([*states, first], start, "the last commit"),
            (states, [*start, (forced[1][0], 2)], "the linearizable read"),
        ]:
            assert_raises(AssertionError, symptom, check_history, copy, doctored_states, reads)


def second_process(scene):
    """Plain SQLite in the mirror's role."""
    neighbour = scene.connect()
    neighbour.query("SELECT count(*) FROM notes")
    return neighbour


@on_every_version
def test_a_neighbour_that_checkpoints_is_seen(scene):
    scene.create_notes()
    file, wal = scene.source.read_bytes(), scene.wal.read_bytes()
    neighbour = second_process(scene)
    assert_unchanged(scene, file, wal)
    neighbour.checkpoint("PASSIVE")
    assert_raises(AssertionError, "changed the file", assert_unchanged, scene, file, wal)


@on_every_version
def test_a_neighbour_that_drops_its_locks_is_seen(scene):
    app = scene.create_notes()
    second_process(scene).read_files(scene.source, scene.shm)
    assert_raises(AssertionError, "removed the WAL", assert_locks_outlast, scene, app)
