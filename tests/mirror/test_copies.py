"""What stands behind a mirror: clients, followers, the feed, a queue, a backup, and a failover."""

import shutil

from library import NEWEST, OLD
from node import Refused, wait_until
from scene import assert_raises, notes, on_every_version, on_versions
from state import assert_same, state_of_file


def test_the_flag_is_enough(scene):
    app = scene.create_notes()
    mirror = scene.node("mirror", {}).start("--mirror", scene.source)
    scene.wait_for_state(mirror, "ok")
    scene.assert_mirrored(app, mirror)


def test_clients_cannot_write(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    for node in (mirror, follower):
        for sql in ("DELETE FROM notes", "CREATE TABLE more (a)", "PRAGMA user_version = 5"):
            assert_raises(Refused, "MIRROR_READ_ONLY", node.execute, sql)
    scene.assert_mirrored(app, mirror, follower)


def test_a_linearizable_read_sees_the_last_commit(scene):
    app = scene.create_notes(1)
    mirror = scene.mirror(every="1m")
    follower = scene.follower(mirror)
    for number, node in enumerate([mirror, follower] * 10):
        app.query("UPDATE notes SET body = ?", number)
        assert node.query("SELECT body FROM notes", read="linearizable") == [(number,)], node.folder.name


def test_the_feed_has_the_net_effect_of_a_round(scene):
    app = scene.create_notes(0)
    app.insert("notes", [(1, "old"), (2, "gone")])
    mirror = scene.mirror()
    position = mirror.position()
    with mirror.stalled():
        app.insert("notes", [(3, "added"), (4, "never seen")])
        app.script("UPDATE notes SET body = 'new' WHERE id = 1; DELETE FROM notes WHERE id IN (2, 4)")
    mirror.force_round()
    (commit,) = mirror.feed(f"changes?after={position}")
    assert sorted((change["op"], change.get("before"), change.get("after")) for change in commit["changes"]) == [
        ("delete", {"id": 2, "body": "gone"}, None),
        ("insert", None, {"id": 3, "body": "added"}),
        ("update", {"id": 1, "body": "old"}, {"id": 1, "body": "new"}),
    ]


def test_the_feed_frees_a_key_before_it_gives_it_to_another_row(scene):
    """REPLACE gives the row a new rowid. A subscriber knows only the primary key."""
    app = scene.create("CREATE TABLE named (id TEXT PRIMARY KEY NOT NULL, n)")
    app.insert("named", [("a", 1), ("b", 2)])
    mirror = scene.mirror()
    position = mirror.position()
    app.script("REPLACE INTO named VALUES ('a', 3)")
    mirror.force_round()
    (commit,) = mirror.feed(f"changes?after={position}")
    assert [change["op"] for change in commit["changes"]] == ["delete", "insert"]


@on_every_version
def test_a_first_load_beside_writes_is_one_state(scene):
    app = scene.create_notes(5000)
    app.script("CREATE TABLE total (n); INSERT INTO total VALUES (5000)")
    mirror = scene.unstarted_mirror()
    mirror.spawn()

    def write_and_read():
        app.script("BEGIN; INSERT INTO notes VALUES (NULL, 1); UPDATE total SET n = n + 1; COMMIT;" * 100)
        return mirror.query("SELECT n - (SELECT count(*) FROM notes) FROM total")

    assert wait_until("the mirror serves rows", write_and_read) == [(0,)]
    scene.assert_mirrored(app, mirror)


def test_nothing_takes_an_unloaded_mirror_for_an_empty_database(scene):
    mirror = scene.unstarted_mirror(scene.with_backup())
    mirror.databases["main"]["queue"] = mirror.url
    mirror.start()
    following = {"follow": [mirror.url]}
    follower = scene.node("follower", {"main": {**following, "copy_file": scene.folder / "copy.db"}}).start()
    relayed = {**following, "preset": "relay", "role": "follower", "queue": mirror.url}
    destination = scene.node("destination", {"main": relayed}).start()
    for node in (follower, destination):
        scene.wait_for_state(node, "loading", "has not loaded its source")
    for node in (mirror, follower, destination):
        assert_raises(Refused, "NOT_READY", node.execute, "SELECT count(*) FROM sqlite_schema")
        assert_raises(Refused, "NOT_READY", node.feed, "snapshot")
    assert not follower.copy_path().exists()
    assert not any(path.is_file() for path in scene.folder.glob("backup/**/*"))

    app = scene.create_notes()
    wait_until("the mirror has read the source", mirror.force_round)
    scene.assert_mirrored(app, mirror, follower, destination)
    assert_same(state_of_file(scene.restore(mirror)), app.state(), "the backup")


def test_a_mirror_with_a_new_data_directory_does_not_empty_its_follower(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    before = app.state()
    mirror.stop()
    shutil.rmtree(mirror.folder / "data")
    app.script("DELETE FROM notes")
    with follower.stalled():
        scene.start_mirror(mirror)
    scene.wait_for_state(follower, "stale", "HISTORY_DISPUTED")
    scene.assert_copies(before, follower)
    scene.command("resolve", follower.admin_url, "--keep", "peer")
    scene.assert_mirrored(app, mirror, follower)


def test_a_wiped_mirror_that_has_taken_its_followers_copy_goes_on_with_its_file(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    before = app.state()
    mirror.stop()
    shutil.rmtree(mirror.folder / "data")
    app.insert("notes", notes(3))
    app.close()
    # Without its file, the load cannot end before the follower calls.
    away = scene.source.rename(scene.folder / "away.db")
    mirror.start()
    scene.wait_for_follower(follower, mirror)
    wait_until("it is a finding", lambda: "nothing mirrors" in scene.command("status", mirror.admin_url, exits=1))
    away.rename(scene.source)

    scene.command("promote", mirror.admin_url, "--accept-loss")
    scene.wait_for_state(mirror, "restored", "not exported")
    scene.assert_copies(before, mirror, follower)
    scene.command("resolve", mirror.admin_url, "--keep", "source")
    scene.assert_mirrored(scene.connect(), mirror, follower)


def test_a_round_beyond_the_commit_limit_is_a_fill(scene):
    app = scene.create_notes()
    mirror = scene.unstarted_mirror(scene.with_backup())
    mirror.limits["commit"] = "1MiB"
    scene.start_mirror(mirror)
    follower = scene.follower(mirror)
    assert_same(state_of_file(scene.restore(mirror)), app.state(), "the backup of the first load")
    before = mirror.status()

    app.insert("notes", [(None, bytes([number]) * 10_000) for number in range(200)])
    wait_until("the mirror has filled", lambda: mirror.status()["mirror"]["fills"] > before["mirror"]["fills"])
    scene.assert_mirrored(app, mirror, follower)
    assert_same(state_of_file(scene.restore(mirror)), app.state(), "the backup of the fill")
    assert follower.status()["held"] == 0

    # A subscriber is told that it has missed rows, and goes on from a snapshot.
    assert_raises(Refused, "COMPACTED", mirror.feed, f"changes?after={before['position']}")
    position = mirror.feed("snapshot")[-1]["position"]
    app.insert("notes", notes(1))
    scene.assert_mirrored(app, mirror, follower)
    assert sum(len(commit["changes"]) for commit in mirror.feed(f"changes?after={position}")) == 1
    assert_same(state_of_file(scene.restore(mirror)), app.state(), "the backup after the fill")
    scene.command("backup", "verify", scene.folder / "backup")


def test_a_fill_between_other_writes_leaves_no_gap_in_the_backup(scene):
    app = scene.create_notes()
    mirror = scene.unstarted_mirror({"backup": {"to": scene.folder / "backup", "every": "2s"}})
    mirror.limits["commit"] = "1MiB"
    scene.restore(scene.start_mirror(mirror))
    for size in (10, 10, 20_000):
        app.query("UPDATE notes SET body = randomblob(?)", size)
        wait_until("the mirror has the change", mirror.force_round)
    app.insert("notes", notes(1))
    mirror.force_round()
    assert mirror.status()["mirror"]["fills"] == 2
    assert_same(state_of_file(scene.restore(mirror)), app.state(), "the backup")
    scene.command("backup", "verify", scene.folder / "backup")


@on_versions(OLD, NEWEST)
def test_an_open_connection_to_a_copy_file_sees_a_fill(scene):
    app = scene.create_notes()
    mirror = scene.unstarted_mirror({"copy_file": scene.folder / "mirror.db"})
    mirror.limits["commit"] = "1MiB"
    scene.start_mirror(mirror)
    follower = scene.follower(mirror, copy_file=scene.folder / "follower.db")
    readers = [scene.connect(node.copy_path()) for node in (mirror, follower)]
    for size in (10, 20_000, 20_000):
        app.query("UPDATE notes SET body = randomblob(?)", size)
        wait_until("the mirror has the change", mirror.force_round)
        scene.assert_mirrored(app, mirror, follower)
        for reader in readers:
            assert_same(reader.state(), app.state(), "what an open connection reads")


def test_a_queue_carries_the_commits(scene):
    app = scene.create_notes()
    mirror = scene.unstarted_mirror()
    mirror.databases["main"]["queue"] = mirror.url
    mirror.limits["commit"] = "1MiB"
    scene.start_mirror(mirror)
    destination = scene.follower(mirror, preset="relay", role="follower", queue=mirror.url)
    taken = destination.copies_taken()
    app.script("DELETE FROM notes WHERE id < 5; ALTER TABLE notes ADD COLUMN seen DEFAULT 0")
    scene.assert_mirrored(app, mirror, destination)
    assert destination.copies_taken() == taken

    # The rows of a fill are in no commit.
    app.script("UPDATE notes SET body = randomblob(20000)")
    wait_until("the mirror has filled", mirror.force_round)
    scene.assert_mirrored(app, mirror, destination)


def fail_over(scene, is_planned):
    app = scene.create_notes()
    app.script("""
        CREATE TABLE named (id TEXT PRIMARY KEY NOT NULL); INSERT INTO named (rowid, id) VALUES (70, 'a');
        CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO counted VALUES (9);
        PRAGMA user_version = 3
    """)
    new_source = scene.folder / "new.db"
    old = scene.mirror()
    standby = scene.follower(old, "standby", mirror={"source": new_source})
    other = scene.follower(old, "other", follow=[old.url, standby.url])
    app.script("DELETE FROM counted")
    scene.assert_mirrored(app, old, standby, other)
    app.close()
    position = other.position()
    taken = [standby.copies_taken(), other.copies_taken()]
    # Its first load counts as one, until it restarts.
    taken_by_old = old.copies_taken() if is_planned else 0
    if not is_planned:
        old.kill()

    scene.command("export", standby.url, "--to", new_source, exits=0 if is_planned else 5)
    app = scene.connect(new_source)
    assert app.value("PRAGMA journal_mode") == "wal"
    scene.command("promote", standby.admin_url, *([] if is_planned else ["--accept-loss"]))
    wait_until("the new mirror has read its source", standby.force_round)
    scene.assert_mirrored(app, standby, other)
    assert not any(commit["changes"] for commit in other.feed(f"changes?after={position}"))
    assert standby.status()["mirror"]["fills"] == 0

    if not is_planned:
        old.start()
    app.insert("notes", notes(5))
    scene.assert_mirrored(app, standby, other, old)
    assert [standby.copies_taken(), other.copies_taken()] == taken
    assert old.copies_taken() == taken_by_old

    # The old mirror follows now, and leaves its source alone.
    stray = scene.connect()
    stray.script("DELETE FROM notes")
    stray.close()
    wait_until("the old source is closed", lambda: not scene.wal.exists())
    scene.assert_mirrored(app, standby, other, old)


@on_every_version
def test_a_failover_from_a_dead_mirror_copies_nothing(scene):
    fail_over(scene, is_planned=False)


def test_a_planned_failover_copies_nothing(scene):
    fail_over(scene, is_planned=True)


def test_failing_back_onto_the_old_file_needs_a_decision(scene):
    scene.create_notes().close()
    new_source = scene.folder / "new.db"
    old = scene.mirror()
    standby = scene.follower(old, "standby", mirror={"source": new_source})
    assert "SOURCE_MISSING" in scene.command("promote", standby.admin_url, exits=2)
    assert old.status()["role"] == "writer"

    # An export may have been written to before the promotion.
    scene.command("export", standby.url, "--to", new_source)
    app = scene.connect(new_source)
    app.script("UPDATE notes SET body = 'paid'")
    scene.command("promote", standby.admin_url)
    scene.assert_mirrored(app, standby, old)

    scene.command("promote", old.admin_url)
    scene.wait_for_state(old, "restored", "not exported")
    scene.assert_copies(app.state(), old, standby)
    scene.wait_for_close(old)
    scene.source.rename(scene.folder / "stale.db")
    scene.command("export", old.url, "--to", scene.source)
    scene.wait_for_state(old, "ok")
    app = scene.connect()
    app.insert("notes", notes(1))
    scene.assert_mirrored(app, old, standby)


def test_an_export_from_before_a_migration_needs_a_decision(scene):
    app = scene.create_notes()
    new_source = scene.folder / "new.db"
    old = scene.mirror()
    standby = scene.follower(old, "standby", mirror={"source": new_source})
    scene.command("export", standby.url, "--to", new_source)
    app.script("CREATE INDEX by_body ON notes (body)")
    scene.catch_up(old, standby)
    scene.command("promote", standby.admin_url)
    scene.wait_for_state(standby, "restored", "not exported")
    scene.assert_copies(app.state(), old, standby)


def test_a_follower_without_a_source_becomes_an_ordinary_leader(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    follower = scene.follower(mirror)
    app.close()
    scene.command("promote", follower.admin_url)
    follower.execute("INSERT INTO notes VALUES (NULL, 'over HTTP')")
    scene.wait_for_follower(follower, mirror)
    assert mirror.query("SELECT count(*) FROM notes") == [(101,)]
    assert scene.connect().value("SELECT count(*) FROM notes") == 100
