"""Under `syncline run`, the application's own close removes the WAL, and the mirror still misses no commit."""

import json
import os
import signal
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

from library import NEWEST, OLD
from node import request, reserve_port, wait_until
from scene import NOTES, assert_intact, notes, on_every_version, on_versions
from state import assert_same, state_of_file
from test_run import Machine


class Running:
    """A `run` whose command only waits. The test opens the file as the application."""

    def __init__(self, scene):
        self.scene = scene
        self.machine = Machine(scene)
        self.machine.environment["SYNCLINE__DATABASES__MAIN__BACKUP__EVERY"] = "20ms"
        self.file = self.machine.file
        self.wal, self.shm = (Path(f"{self.file}-{suffix}") for suffix in ("wal", "shm"))
        app = scene.create(f"{NOTES}; CREATE TABLE other (n)", path=self.file)
        app.insert("notes", notes(200))
        app.close()
        self.port, lock = reserve_port()
        scene.enter_context(lock)
        listen = ("--admin-listen", f"127.0.0.1:{self.port}")
        self.process = self.machine.start(*listen, command=["sh", "-c", "echo; exec cat"])
        assert self.process.stdout.readline(), self.process.stderr.read()
        wait_until("the mirror has closed the file", lambda: not self.wal.exists())

    def connect(self):
        return self.scene.connect(self.file)

    def is_connected(self):
        for descriptor in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with suppress(OSError):
                if os.readlink(descriptor) == str(self.file):
                    return True
        return False

    def wait_for(self, state):
        pointer = self.machine.folder / "app.db-syncline/main.copy"

        def has_state():
            assert_same(state_of_file(pointer.with_suffix(f".copy-{int(pointer.read_text())}.db")), state, "the copy")
            return True

        wait_until("the copy has the state", has_state)
        wait_until("the round has ended", lambda: not self.is_connected(), patience=10)

    def write(self, app, sql="INSERT INTO notes VALUES (NULL, 'more')"):
        app.script(sql)
        self.wait_for(app.state())

    def scans(self):
        (database,) = json.loads(request(self.port, "/v1/status")[0])["databases"]
        return database["mirror"]["scans"]

    @contextmanager
    def stalled(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WNOWAIT)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def end_with(self, state):
        self.machine.end(self.process)
        assert not self.wal.exists()
        restored = self.scene.folder / "restored.db"
        self.scene.command("restore", self.machine.backup, "--to", restored)
        assert_same(state_of_file(restored), state, "the backup")
        assert_same(self.connect().state(), state, "the application's file")


def assert_replacement_is_sound(running, app):
    saved = running.scene.folder / "saved.db"
    other = running.scene.create(f"{NOTES}; CREATE INDEX by_body ON notes (body)", path=saved)
    other.insert("notes", notes(300))
    state = other.state()
    other.close()
    running.write(app, "DELETE FROM notes WHERE id <= 30")
    # However late the mirror is, the application must not depend on it.
    with running.stalled():
        app.close()
        saved.replace(running.file)
        app = running.connect()
        assert_intact(app)
        assert_same(app.state(), state, "the saved file")
    running.write(app)
    state = app.state()
    app.close()
    running.end_with(state)


@on_every_version
def test_a_file_that_is_renamed_into_place_after_the_close_is_sound(scene):
    running = Running(scene)
    assert_replacement_is_sound(running, running.connect())


@on_versions(OLD, NEWEST)
def test_an_application_without_locks_is_followed_and_may_replace_its_file(scene):
    running = Running(scene)
    app = running.connect()
    # It loses them before the mirror has noticed it, and again inside a transaction.
    app.state()
    app.read_files(running.file, running.shm)
    running.write(app)
    with running.stalled():
        app.insert("notes", notes(1))
        committed = app.state()
        app.script("PRAGMA cache_size = 5; BEGIN")
        app.insert("notes", notes(1000))
        app.read_files(running.file, running.shm)
    running.wait_for(committed)
    running.write(app, "COMMIT; DELETE FROM notes WHERE id > 200")
    assert_replacement_is_sound(running, app)


@on_versions(OLD, NEWEST)
def test_a_close_or_a_crash_costs_no_scan(scene):
    """A large file's last commits would not be stored within a supervisor's time."""
    running = Running(scene)
    scans = running.scans()
    for ending in "close", "kill", "close":
        app = running.connect()
        running.write(app)
        with running.stalled():
            app.script("INSERT INTO other VALUES (1)")
            state = app.state()
            getattr(app, ending)()
        running.wait_for(state)
    assert running.scans() == scans
    running.end_with(state)


def test_a_visit_between_two_looks_is_noticed(scene):
    running = Running(scene)
    app = running.connect()
    running.write(app)
    with running.stalled():
        app.close()
        app.reopen(running.file)
        app.script("INSERT INTO other VALUES (1)")
        state = app.state()
        app.close()
    running.end_with(state)


def test_a_count_of_commits_that_was_reset_hides_no_commit(scene):
    running = Running(scene)
    app = running.connect()
    running.write(app)

    def count():
        return int.from_bytes(running.shm.read_bytes()[8:12], sys.byteorder)

    with running.stalled():
        before = count()
        app.kill()
        app = running.connect()
        for _ in range(before):
            app.script("INSERT INTO other VALUES (1)")
        assert app.checkpoint("TRUNCATE") and count() == before
    running.write(app)


def test_commits_that_a_leftover_index_lacks_are_kept(scene):
    running = Running(scene)
    app = running.connect()
    running.write(app)
    with running.stalled():
        app.kill()
        app = running.connect()
        app.script("PRAGMA locking_mode = EXCLUSIVE; INSERT INTO other VALUES (1)")
        state = app.state()
        app.kill()
    running.end_with(state)


def test_the_commits_of_a_replacement_do_not_go_into_the_old_file(scene):
    """The mirror is connected to the old file, so the application's close leaves the new file's WAL to it."""
    newer = scene.folder / "newer.db"
    scene.create_notes(10, newer).close()
    scene.create_notes().close()
    mirror = scene.mirror(linger="1h")
    with mirror.stalled():
        newer.replace(scene.source)
        app = scene.connect()
        app.insert("notes", notes(1))
        app.close()
    scene.wait_for_state(mirror, "restored")
    assert scene.connect().value("SELECT count(*) FROM notes") == 11
