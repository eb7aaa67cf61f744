"""The mirror may remove a WAL only with proof that no other process has it open. Locks and /proc are no such proof."""

import fcntl
import os
import time

from confined import OWN_PID_NAMESPACE, as_nobody, launch_mirror, mirror_without_lease
from library import OLD
from node import wait_until
from scene import NOBODY, Skipped, assert_intact, notes, on_every_version, on_versions, overwrite

# In WAL mode, every connection holds a shared lock on this byte of the database file.
FILE_USERS_BYTE = 0x4000_0002
# A checkpoint locks this byte of -shm.
CHECKPOINT_BYTE = 121


def let_linger_pass(mirror):
    for _ in range(5):
        mirror.force_round()


def assert_file_has(scene, count):
    app = scene.connect()
    found = app.value("SELECT count(*) FROM notes")
    assert found == count, f"the application's own file has {found} of {count} rows"
    assert_intact(app)


def assert_survives_without_locks(scene, app, mirror):
    app.read_files(scene.source, scene.shm)
    for _ in range(3):
        let_linger_pass(mirror)
        assert scene.wal.exists(), "the idle mirror removed the WAL"
        app.insert("notes", notes(1))
    # A recount opens and closes a second connection.
    scene.command("verify", mirror.admin_url)
    scene.assert_mirrored(app, mirror)
    assert mirror.status()["mirror"]["lease_error"] is None
    app.kill()
    scene.wait_for_close(mirror)
    assert_file_has(scene, 103)


def test_an_application_in_another_group_keeps_its_wal(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody(group=NOBODY - 1))
    app.become(NOBODY)
    app.set_dumpable(True)
    assert_survives_without_locks(scene, app, mirror)


def test_an_undumpable_application_keeps_its_wal(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody())
    app.become(NOBODY)
    app.set_dumpable(False)
    assert_survives_without_locks(scene, app, mirror)


def test_an_application_in_another_pid_namespace_keeps_its_wal(scene):
    app = scene.create_notes()
    assert_survives_without_locks(scene, app, launch_mirror(scene, OWN_PID_NAMESPACE))


def begin_writing_without_locks(scene, app):
    """Leaves 1,000 uncommitted rows, most of them already in the WAL."""
    app.script("PRAGMA cache_size = 5; BEGIN")
    app.insert("notes", notes(1000))
    app.read_files(scene.source, scene.shm)


@on_every_version
def test_a_stop_spares_a_hidden_transaction(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody(), linger="1h")
    begin_writing_without_locks(scene, app)
    mirror.stop()
    app.script("COMMIT")
    app.kill()
    assert_file_has(scene, 1100)


@on_every_version
def test_a_start_spares_a_hidden_transaction(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody())
    mirror.stop()
    begin_writing_without_locks(scene, app)
    index = scene.shm.read_bytes()
    scene.wait_for_state(mirror.start(), "stale", "SOURCE_UNLOCKED")
    assert scene.shm.read_bytes() == index
    app.script("COMMIT")
    app.kill()
    scene.wait_for_state(mirror, "ok")
    assert_file_has(scene, 1100)
    scene.assert_mirrored(scene.connect(), mirror)


@on_every_version
def test_an_application_whose_index_was_removed_keeps_its_commits(scene):
    app = scene.create_notes()
    mirror = scene.unstarted_mirror().start()
    scene.wait_for_state(mirror, "ok")
    scene.shm.unlink()
    scene.wait_for_state(mirror, "stale", "SOURCE_UNLOCKED")
    app.insert("notes", notes(20))
    app.close()
    scene.wait_for_state(mirror, "ok")
    assert_file_has(scene, 120)
    scene.assert_mirrored(scene.connect(), mirror)


def test_a_start_during_the_first_write_of_a_checkpoint_is_no_overwrite(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    mirror.stop()
    app.script("PRAGMA wal_checkpoint(TRUNCATE)")
    app.insert("notes", notes(1))
    with scene.shm.open("r+b") as shm:
        fcntl.lockf(shm, fcntl.LOCK_EX, 1, CHECKPOINT_BYTE)
        later = scene.wal.stat().st_mtime_ns + 1_000_000
        os.utime(scene.source, ns=(later, later))
        scene.assert_mirrored(app, mirror.start())


def test_a_start_spares_an_exclusive_application_that_has_lost_its_lock(scene):
    scene.create_notes().close()
    app = scene.connect()
    app.script("PRAGMA locking_mode = EXCLUSIVE")
    app.insert("notes", notes(1))
    app.read_files(scene.source)
    assert not scene.shm.exists()
    scene.wait_for_state(scene.unstarted_mirror().start(), "loading", "SOURCE_UNLOCKED")
    app.insert("notes", notes(1))
    app.kill()
    assert_file_has(scene, 102)


def test_a_failed_round_spares_a_hidden_application(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody(), linger="1h")
    app.read_files(scene.source, scene.shm)
    # The lower schema version makes this look like an older file.
    app.script("BEGIN; DELETE FROM notes; PRAGMA schema_version = 0; COMMIT")
    wait_until("the round has failed", lambda: not mirror.status()["mirror"]["is_open"])
    app.insert("notes", notes(1))
    app.kill()
    assert_file_has(scene, 1)


def test_a_moved_file_keeps_the_wal_of_a_hidden_application(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody(), linger="1h")
    begin_writing_without_locks(scene, app)
    wal = scene.wal.read_bytes()
    scene.source.rename(scene.folder / "moved.db")
    scene.wait_for_state(mirror, "stale", "SOURCE_MISSING")
    assert scene.wal.read_bytes() == wal, "the mirror changed the WAL"


def test_a_handover_spares_a_hidden_transaction(scene):
    app = scene.create_notes()
    mirror = launch_mirror(scene, as_nobody(), linger="1h")
    follower = scene.follower(mirror)
    begin_writing_without_locks(scene, app)
    scene.command("promote", follower.admin_url)
    wait_until("the mirror has stepped down", lambda: not mirror.status().get("mirror"))
    app.script("COMMIT")
    app.kill()
    assert_file_has(scene, 1100)


@on_every_version
def test_without_a_lease_the_mirror_stays_and_says_so(scene):
    app = scene.create_notes()
    mirror = mirror_without_lease(scene)
    assert "cannot take a file lease" in scene.command("status", mirror.admin_url)
    app.close()
    let_linger_pass(mirror)
    status = mirror.status()["mirror"]
    assert status["is_open"] and "denied" in status["lease_error"]
    before = scene.source.read_bytes(), scene.wal.read_bytes()
    mirror.stop()
    assert (scene.source.read_bytes(), scene.wal.read_bytes()) == before, "the mirror ran a checkpoint"
    assert scene.shm.exists()
    assert_file_has(scene, 100)


@on_every_version
def test_without_a_lease_a_stop_spares_a_hidden_transaction(scene):
    app = scene.create_notes()
    mirror = mirror_without_lease(scene)
    begin_writing_without_locks(scene, app)
    mirror.stop()
    app.script("COMMIT")
    app.kill()
    assert_file_has(scene, 1100)


def assert_stop_empties_wal(scene, mirror, rows):
    mirror.stop()
    assert scene.wal.exists() and scene.shm.exists(), "the mirror removed the WAL"
    assert scene.wal.stat().st_size == 0, "the mirror left a WAL that cannot be recovered"
    assert_file_has(scene, rows)


@on_versions(OLD)
def test_without_a_lease_a_stop_saves_frames_without_checksums(scene):
    app = scene.create_notes(0)
    mirror = mirror_without_lease(scene)
    app.commit_after_rollback_to()
    app.close()
    assert_stop_empties_wal(scene, mirror, 1)


def test_without_a_lease_a_stop_saves_a_frame_with_a_wrong_checksum(scene):
    app = scene.create_notes()
    mirror = mirror_without_lease(scene)
    last_checksum = scene.wal.stat().st_size - app.value("PRAGMA page_size") - 8
    overwrite(scene.wal, last_checksum, bytes(8))
    app.close()
    assert_stop_empties_wal(scene, mirror, 100)


def test_without_a_lease_a_replacement_does_not_inherit_the_wal(scene):
    older = scene.folder / "older.db"
    scene.create_notes(10, older).close()
    app = scene.create_notes()
    mirror = mirror_without_lease(scene)
    app.close()
    older.replace(scene.source)
    scene.wait_for_state(mirror, "restored")
    assert_file_has(scene, 10)


def test_an_opener_that_meets_the_lease_does_not_kill_the_mirror(scene):
    if len(os.sched_getaffinity(0)) < 2:
        raise Skipped("the opener and the mirror must run at the same time")
    app = scene.create_notes()
    mirror = scene.mirror(every="1ms", linger="1ms")
    with scene.source.open("rb") as file:
        # With this lock held, the mirror gets the lease again and again, but never the exclusive lock.
        fcntl.lockf(file, fcntl.LOCK_SH, 1, FILE_USERS_BYTE)
        app.close()
        for _ in range(3):
            wait_until(
                "an opener meets the lease", lambda: mirror.process.poll() is not None or app.meets_lease(scene.shm)
            )
        assert mirror.process.poll() is None, "an opener killed the mirror"
        assert mirror.status()["mirror"]["scans"]["reopen"] == 0
    scene.wait_for_close(mirror)


def test_an_opener_that_races_the_close_keeps_its_commits(scene):
    app = scene.create_notes(0)
    mirror = launch_mirror(scene, as_nobody())
    for turn in range(100):
        app.close()
        # The mirror notices the close within 10 ms, so the opener arrives before, during or after the mirror's.
        time.sleep(turn * 0.00015)
        app.reopen_without_locks(scene.source, scene.shm)
        app.insert("notes", notes(1))
        time.sleep(0.015)
        assert scene.wal.exists(), "the mirror removed the WAL"
        app.insert("notes", notes(1))
        app.close()
        app.reopen(scene.source)
        wait_until("the mirror has caught up", mirror.force_round)
    scene.assert_mirrored(app, mirror)
    assert_file_has(scene, 200)
