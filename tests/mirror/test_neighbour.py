"""The mirror as the file's second process: the application must not suffer from it."""

import fcntl
import os
import shutil
from functools import partial

from library import OLD
from node import wait_until
from scene import NOBODY, assert_intact, assert_raises, notes, on_every_version, on_versions, require_root
from state import assert_same


@on_every_version
def test_the_file_is_whole_after_both_have_closed(scene):
    app = scene.create_notes()
    mirror = scene.mirror(linger="50ms")
    app.insert("notes", notes(100))
    last = app.state()
    app.close()
    scene.wait_for_close(mirror)
    scene.assert_copies(last, mirror)
    copied = shutil.copy(scene.source, scene.folder / "copied.db")
    assert_same(scene.connect(copied).state(), last, "a plain copy of the file")


@on_every_version
def test_a_stopping_mirror_leaves_no_wal(scene):
    mirror = commit_after_rollback_to(scene)
    mirror.stop()
    assert_commit_is_kept(scene)


@on_versions(OLD)
def test_the_mirror_does_not_linger_on_a_wal_that_recovery_would_lose(scene):
    mirror = commit_after_rollback_to(scene)
    scene.wait_for_close(mirror)
    mirror.kill()
    assert_commit_is_kept(scene)


def commit_after_rollback_to(scene):
    app = scene.create_notes(0)
    mirror = scene.mirror(linger="1h")
    app.commit_after_rollback_to()
    scene.assert_mirrored(app, mirror)
    app.close()
    return mirror


def assert_commit_is_kept(scene):
    assert not scene.wal.exists()
    app = scene.connect()
    assert app.query("SELECT body FROM notes") == [("kept",)]
    assert_intact(app)


@on_every_version
def test_a_short_visit_to_the_closed_file_is_noticed(scene):
    scene.create_notes().close()
    mirror = scene.mirror(linger="50ms")
    scene.wait_for_close(mirror)
    with mirror.stalled():
        app = scene.connect()
        app.script("UPDATE notes SET body = 'visited' WHERE id = 1")
        app.close()
    wait_until("the row has arrived", lambda: mirror.query("SELECT id FROM notes WHERE body = 'visited'"))
    scene.wait_for_close(mirror)


@on_every_version
def test_a_connection_for_each_request_costs_no_scan(scene):
    scene.create_notes().close()
    mirror = scene.mirror(linger="1h")
    scans = mirror.status()["mirror"]["scans"]
    for _ in range(3):
        app = scene.connect()
        app.insert("notes", notes(1))
        app.close()
        mirror.force_round()
    scene.assert_mirrored(scene.connect(), mirror)
    assert mirror.status()["mirror"]["scans"] == scans


@on_every_version
def test_the_mirror_writes_nothing(scene):
    app = scene.create_notes()
    file = scene.source.read_bytes()
    mirror = scene.mirror()
    for _ in range(3):
        app.insert("notes", notes(10))
        wal = scene.wal.read_bytes()
        scene.assert_mirrored(app, mirror)
    mirror.stop()
    assert_unchanged(scene, file, wal)


def assert_unchanged(scene, file, wal):
    assert scene.source.read_bytes() == file, "the mirror changed the file"
    assert scene.wal.read_bytes() == wal, "the mirror changed the WAL"


@on_every_version
def test_the_mirror_keeps_its_locks(scene):
    """Closing any descriptor of a file drops the process's locks, and the application then takes itself for alone."""
    app = scene.create_notes()
    mirror = scene.mirror(scene.with_backup(), linger="1h")
    app.insert("notes", notes(10))
    scene.assert_mirrored(app, mirror)
    scene.command("verify", mirror.admin_url)
    scene.command("export", mirror.url, "--to", scene.folder / "exported.db")
    mirror.status()
    with mirror.stalled():
        assert_locks_outlast(scene, app)


def assert_locks_outlast(scene, app):
    """Closes the application. Another process must then still hold its locks."""
    app.close()
    assert scene.wal.exists(), "the application removed the WAL under the mirror"
    # Each process that uses the wal-index holds a shared lock on its byte 128.
    with scene.shm.open("r+b") as shm:
        assert_raises(BlockingIOError, "", fcntl.lockf, shm, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 128)


@on_every_version
def test_an_application_that_has_lost_its_locks_keeps_its_wal(scene):
    """It has read its own files, as for a backup. To SQLite in a second process, the WAL then looks abandoned."""
    app = scene.create_notes()
    mirror = scene.mirror(linger="1ms")
    app.read_files(scene.source, scene.shm)
    for _ in range(10):
        app.insert("notes", notes(1))
        mirror.force_round()
        mirror.force_round()
    mirror.stop()
    assert scene.wal.exists(), "the mirror removed the WAL under the application"
    scene.assert_copies(app.state(), mirror)

    mirror.start()
    wait_until("the mirror stays out", lambda: "SOURCE_UNLOCKED" in mirror.status()["note"])
    app.insert("notes", notes(1))
    app.close()
    scene.wait_for_state(mirror, "ok")
    scene.assert_mirrored(scene.connect(), mirror)


@on_every_version
def test_checkpoints_finish_between_rounds(scene):
    app = scene.create_notes()
    mirror = scene.mirror()
    app.set_busy_timeout(0)
    for mode in ("PASSIVE", "FULL", "RESTART", "TRUNCATE"):
        app.insert("notes", notes(10))
        scene.assert_mirrored(app, mirror)
        wait_until(f"a {mode} checkpoint finishes", partial(app.checkpoint, mode))


@on_every_version
def test_an_application_without_a_busy_timeout_is_never_locked_out(scene):
    app = scene.create_notes()
    mirror = scene.mirror(every="1ms")
    app.set_busy_timeout(0)
    app.script("PRAGMA wal_autocheckpoint = 100")
    for _ in range(2000):
        app.script("BEGIN; SELECT max(id) FROM notes; INSERT INTO notes VALUES (NULL, 'more'); COMMIT")
    scene.assert_mirrored(app, mirror)


def test_another_user_is_refused(scene):
    require_root()
    scene.create_notes().close()
    mirror = scene.unstarted_mirror()
    for path in (scene.folder, mirror.folder):
        os.chown(path, NOBODY, NOBODY)
    scene.source.chmod(0o666)
    # The program may lie in a folder that is closed to that user.
    mirror.program = shutil.copy(scene.program, scene.folder)
    scene.assert_start_refused(mirror, "SOURCE_OWNER", user=NOBODY, group=NOBODY, cwd=scene.folder)
    assert not scene.wal.exists() and not scene.shm.exists()


def test_root_gives_the_wal_to_the_owner_of_the_file(scene):
    require_root()
    scene.create_notes().close()
    os.chown(scene.source, NOBODY, NOBODY)
    scene.mirror(linger="1h")
    assert scene.wal.stat().st_uid == scene.shm.stat().st_uid == NOBODY
