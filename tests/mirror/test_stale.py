"""A stale file stops the mirror, however little it lacks. Ordinary work does not, however much it deletes."""

import os
import shutil
import time

from node import wait_until
from scene import notes, on_every_version

PAY = "UPDATE notes SET body = 'paid' WHERE id = 1"
ORDINARY_WORK = [
    "CREATE TABLE prices (id INTEGER PRIMARY KEY, item UNIQUE); INSERT INTO prices SELECT id, id FROM notes",
    "REPLACE INTO prices (item) SELECT id FROM notes",
    "CREATE TABLE rebuilt AS SELECT item, 0 AS price FROM prices; DROP TABLE prices",
    "DELETE FROM rebuilt",
    "INSERT INTO rebuilt SELECT id, body FROM notes",
    "DELETE FROM rebuilt",  # The rows are those of an earlier version again.
    "DELETE FROM notes WHERE id > 5; VACUUM",
]


def write(scene, sql, path=None):
    app = scene.connect(path)
    app.script(sql)
    state = app.state()
    app.close()
    return state


def assert_refused(scene, mirror, why):
    scene.wait_for_state(mirror, "restored", why)
    assert mirror.query("SELECT body FROM notes WHERE id = 1") == [("paid",)]


def copy_over(scene, content):
    """Like `cp`, in a later tick of the file system's clock than all that came before."""
    before = max(path.stat().st_mtime_ns for path in (scene.folder, scene.wal) if path.exists())
    wait_until(
        "the clock has advanced", lambda: scene.source.write_bytes(content) and scene.source.stat().st_mtime_ns > before
    )


def paid_and_stopped(scene, database=None):
    """Returns the mirror, and the file's bytes from before a commit that left its header unchanged."""
    scene.create_notes().close()
    older = scene.source.read_bytes()
    mirror = scene.mirror(database)
    write(scene, PAY)
    mirror.force_round()
    mirror.stop()
    assert scene.source.read_bytes()[:100] == older[:100]
    return mirror, older


def paid_and_crashed(scene):
    """Like `paid_and_stopped`, but the commit is only in the WAL."""
    scene.create_notes().close()
    older = scene.source.read_bytes()
    write(scene, "UPDATE notes SET body = 'sent' WHERE id = 100")
    os.utime(scene.source, (time.time() - 10,) * 2)
    mirror = scene.mirror(linger="1h")
    write(scene, PAY)
    mirror.force_round()
    mirror.kill()
    return mirror, older


@on_every_version
def test_ordinary_work_on_a_closed_file(scene):
    scene.create_notes().close()
    mirror = scene.mirror(linger="10ms")
    for sql in ORDINARY_WORK:
        scene.wait_for_close(mirror)
        with mirror.stalled():
            state = write(scene, sql)
        mirror.force_round()
        scene.assert_copies(state, mirror)


def test_ordinary_work_while_the_node_is_down(scene):
    scene.create_notes().close()
    mirror = scene.mirror()
    for number, sql in enumerate(ORDINARY_WORK):
        (mirror.stop if number % 2 else mirror.kill)()
        scene.assert_copies(write(scene, sql), scene.start_mirror(mirror))


def test_a_checkpoint_while_the_node_is_down_is_no_overwrite(scene):
    mirror, _ = paid_and_crashed(scene)
    app = scene.connect()
    app.script("DELETE FROM notes WHERE id > 1")
    assert app.checkpoint("PASSIVE")
    state = app.state()
    app.kill()
    os.utime(scene.wal, (time.time() - 10,) * 2)
    scene.assert_copies(state, scene.start_mirror(mirror))


def test_an_older_file_is_refused_and_the_right_one_can_return(scene):
    mirror, older = paid_and_stopped(scene)
    state = write(scene, "DELETE FROM notes WHERE id > 1")
    right = scene.source.rename(scene.folder / "right.db")
    scene.source.write_bytes(older)
    assert_refused(scene, mirror.start(), "another file")
    scene.wait_for_close(mirror)
    right.replace(scene.source)
    scene.wait_for_state(mirror, "ok")
    scene.assert_copies(state, mirror)


def test_an_older_copy_in_the_same_inode(scene):
    mirror, older = paid_and_stopped(scene)
    copy_over(scene, older)
    assert_refused(scene, mirror.start(), "overwritten")


def test_an_older_copy_that_sqlite_has_read(scene):
    mirror, older = paid_and_stopped(scene)
    copy_over(scene, older)
    write(scene, "SELECT * FROM notes")
    assert_refused(scene, mirror.start(), "earlier start or stop")


def test_a_smaller_copy_that_the_application_has_written_to(scene):
    mirror, older = paid_and_stopped(scene)
    write(scene, "INSERT INTO notes VALUES (NULL, zeroblob(50000))")
    scene.start_mirror(mirror).stop()
    copy_over(scene, older)
    write(scene, "UPDATE notes SET body = 'new' WHERE id = 2")
    assert_refused(scene, mirror.start(), "has decreased")


def test_a_lost_wal(scene):
    mirror, _ = paid_and_crashed(scene)
    scene.wal.unlink()
    assert_refused(scene, mirror.start(), "last written before")


def test_an_older_copy_under_the_old_wal(scene):
    mirror, older = paid_and_crashed(scene)
    copy_over(scene, older)
    assert_refused(scene, mirror.start(), "overwritten")
    assert scene.source.read_bytes() == older


def test_after_a_recovery_only_the_current_file_is_accepted(scene):
    mirror, older = paid_and_stopped(scene, {"backup": {"to": scene.folder / "backup", "restore": "if-empty"}})
    shutil.rmtree(mirror.folder / "data")
    scene.start_mirror(mirror).stop()
    shutil.rmtree(mirror.folder / "data")
    copy_over(scene, older)
    assert_refused(scene, mirror.start(), "not on record")
    mirror.process.terminate()
    assert mirror.process.wait() != 0


def test_a_seed_file_over_an_export(scene):
    mirror, older = paid_and_stopped(scene, scene.with_backup())
    scene.source.unlink()
    scene.command("restore", scene.folder / "backup", "--to", scene.source)
    copy_over(scene, older)
    write(scene, "UPDATE notes SET body = 'new' WHERE id = 2")
    assert_refused(scene, mirror.start(), "has decreased")


def with_standby(scene):
    app = scene.create_notes()
    old = scene.mirror(linger="10ms")
    new_source = scene.folder / "new.db"
    standby = scene.follower(old, "standby", mirror={"source": new_source})
    scene.command("export", standby.url, "--to", new_source)
    return app, old, standby


def test_a_lagging_export_that_the_application_has_written_to(scene):
    app, _, standby = with_standby(scene)
    app.script(PAY)
    write(scene, "INSERT INTO notes VALUES (NULL, 'new')", scene.folder / "new.db")
    scene.command("promote", standby.admin_url)
    assert_refused(scene, standby, "dates from position")


def test_a_failback_is_not_ok_before_the_file_is_compared(scene):
    app, old, standby = with_standby(scene)
    # The comparison must take longer than a request.
    app.insert("notes", notes(50_000))
    scene.catch_up(old, standby)
    app.close()
    new_source = scene.folder / "new.db"
    new_source.unlink()
    scene.command("export", standby.url, "--to", new_source)
    scene.command("promote", standby.admin_url)
    scene.wait_for_state(standby, "ok")
    write(scene, PAY, new_source)
    scene.catch_up(standby, old)

    scene.command("promote", old.admin_url)
    assert old.status()["state"] != "ok", "the application would start on a stale file"
    assert_refused(scene, old, "not exported")


def test_a_stopped_mirror_fails_a_backup_and_a_handover(scene):
    app, old, standby = with_standby(scene)
    app.close()
    scene.wait_for_close(old)
    with old.stalled():
        write(scene, f"PRAGMA journal_mode = DELETE; {PAY}")
    assert "BACKUP_INCOMPLETE" in scene.command("backup", old.url, "--to", scene.folder / "nightly", exits=5)
    assert "LOSS_POSSIBLE" in scene.command("promote", standby.admin_url, exits=4)
    assert old.status()["role"] == "writer"
    scene.command("promote", standby.admin_url, "--accept-loss")
    scene.wait_for_follower(standby, old)


def test_a_deposed_mirror_reports_that_its_application_still_writes(scene):
    app, old, standby = with_standby(scene)

    def is_reported():
        return any(finding["code"] == "source-written" for finding in old.status()["health"]["findings"])

    scene.command("promote", standby.admin_url)
    scene.catch_up(standby, old)
    assert not is_reported()
    assert not (scene.folder / "new.db-version").exists()
    app.insert("notes", notes(1))
    wait_until("the write is reported", is_reported)
    app.close()
    scene.source.rename(scene.folder / "away.db")
    wait_until("the finding is gone", lambda: not is_reported())
