"""From the WAL to changed pages."""

from library import NEWEST, OLD
from node import wait_until
from scene import NOTES, notes, on_every_version, on_versions

TWO_TABLES = f"{NOTES}; CREATE TABLE counter (n); INSERT INTO counter VALUES (0)"
COUNT = "UPDATE counter SET n = n + 1;"


def lost_wals(mirror):
    return mirror.status()["mirror"]["scans"].get("wal-lost", 0)


def empty_wal(app, mirror):
    """Afterwards the mirror is idle, and the WAL has one commit."""
    assert app.checkpoint("RESTART")
    app.script(COUNT)
    mirror.force_round()
    mirror.force_round()


@on_every_version
def test_lost_frames_cost_a_scan(scene):
    app = scene.create(TWO_TABLES)
    mirror = scene.mirror()
    empty_wal(app, mirror)
    before = lost_wals(mirror)
    with mirror.stalled():
        app.insert("notes", notes(1))
        assert app.checkpoint("RESTART")
        app.script(COUNT * 20)
    scene.assert_mirrored(app, mirror)
    assert lost_wals(mirror) > before


@on_versions(OLD, NEWEST)
def test_a_commit_arrives_although_the_wal_is_empty_again(scene):
    app = scene.create(TWO_TABLES)
    assert app.checkpoint("TRUNCATE")
    mirror = scene.mirror()
    with mirror.stalled():
        app.insert("notes", notes(1))
        assert app.checkpoint("TRUNCATE")
    wait_until("the row has arrived", lambda: mirror.query("SELECT id FROM notes"))


@on_every_version
def test_unread_frames_behind_a_restart_need_no_scan(scene):
    app = scene.create(TWO_TABLES)
    mirror = scene.mirror()
    app.script(COUNT * 20)
    mirror.force_round()
    before = lost_wals(mirror)
    with mirror.stalled():
        app.insert("notes", notes(1))
        assert app.checkpoint("RESTART")
        app.script(COUNT)
    scene.assert_mirrored(app, mirror)
    assert lost_wals(mirror) == before


@on_every_version
def test_padding_does_not_stand_in_for_lost_commits(scene):
    """The oldest SQLite repeats a synced commit's last frame, so the count of commit frames can be right by chance."""
    app = scene.create(TWO_TABLES, "PRAGMA page_size = 512")
    mirror = scene.mirror()
    for lost in range(1, 5):
        empty_wal(app, mirror)
        with mirror.stalled():
            app.script("INSERT INTO notes VALUES (NULL, 1);" * lost)
            assert app.checkpoint("RESTART")
            app.script(f"PRAGMA synchronous = FULL; {COUNT} PRAGMA synchronous = NORMAL; {COUNT * 10}")
        scene.assert_mirrored(app, mirror)


@on_every_version
def test_uncommitted_frames_never_arrive(scene):
    app = scene.create(TWO_TABLES, "PRAGMA cache_size = 10")
    mirror = scene.mirror()
    position = mirror.force_round()
    app.script("BEGIN")
    app.insert("notes", notes(2000))
    assert scene.wal.stat().st_size > 100_000
    assert mirror.force_round() == position
    app.kill()
    app = scene.connect()
    app.script(COUNT)
    scene.assert_mirrored(app, mirror)


@on_every_version
def test_the_copies_follow_the_file_back_after_a_power_loss(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    synced = scene.wal.read_bytes()
    app.insert("notes", notes(5))
    scene.assert_mirrored(app, mirror, follower)
    mirror.kill()
    app.kill()
    scene.wal.write_bytes(synced)
    scene.start_mirror(mirror)
    scene.assert_mirrored(scene.connect(), mirror, follower)
    assert follower.query("SELECT count(*) FROM notes") == [(100,)]


def test_a_growing_wal_is_reported(scene):
    app = scene.create(TWO_TABLES, "PRAGMA page_size = 65536; PRAGMA wal_autocheckpoint = 0")
    mirror = scene.mirror()

    def is_reported():
        return any(finding["code"] == "wal-grows" for finding in mirror.status()["health"]["findings"])

    assert not is_reported()
    app.script(COUNT * 1100)
    wait_until("the WAL is reported", is_reported)
    assert mirror.status()["mirror"]["wal_bytes"] >= 64 << 20
    empty_wal(app, mirror)
    wait_until("the finding is gone", lambda: not is_reported())
