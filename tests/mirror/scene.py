"""What a test works with: a folder, applications and nodes. All of them end with the test."""

import os
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from application import Application
from library import NEWEST, VERSIONS, snapshot
from node import PATIENCE, Node, wait_until
from remote import Remote
from state import assert_same, state_of_file

NOBODY = 65534
NOTES = "CREATE TABLE notes (id INTEGER PRIMARY KEY, body)"


class Skipped(Exception):
    pass


def require_root():
    if os.getuid() != 0:
        raise Skipped("only root can act for two users")


def on_versions(*versions):
    """Runs a test with each of these versions as the application's SQLite. Other tests run with the newest."""

    def mark(test):
        test.versions = versions
        return test

    return mark


on_every_version = on_versions(*VERSIONS)


def notes(count):
    return [(None, f"note {number:05} " + "." * 100) for number in range(count)]


class Scene(ExitStack):
    def __init__(self, program, version=NEWEST, parent=None):
        super().__init__()
        self.program = program
        self.version = version
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="syncline-mirror-", dir=parent)))
        self.source = self.folder / "app.db"
        self.wal = self.folder / "app.db-wal"
        self.shm = self.folder / "app.db-shm"
        self.nodes = []

    def remote(self, factory, *arguments):
        remote = Remote(factory, *arguments)
        self.callback(remote.kill)
        return remote

    def connect(self, path=None):
        return self.remote(Application, path or self.source, self.version)

    def create(self, schema, pragmas="", path=None):
        """An application with a new file in WAL mode."""
        app = self.connect(path)
        app.script(f"{pragmas}; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; {schema}")
        return app

    def create_notes(self, count=100, path=None):
        app = self.create(NOTES, path=path)
        app.insert("notes", notes(count))
        return app

    def node(self, name, databases):
        node = Node(self.program, self.folder / name, databases)
        self.callback(node.close)
        self.nodes.append(node)
        return node

    def unstarted_mirror(self, database=None, **options):
        """`options` are keys of the section `mirror`, and `database` has the database's other keys."""
        mirror = {"source": f"sqlite:{self.source}", **options}
        return self.node("mirror", {"main": {"preset": "mirror", "mirror": mirror, **(database or {})}})

    def mirror(self, database=None, **options):
        return self.start_mirror(self.unstarted_mirror(database, **options))

    def start_mirror(self, mirror):
        mirror.start()
        wait_until("the mirror has read the source", mirror.force_round)
        return mirror

    def follower(self, leader, name="follower", **database):
        database = {"follow": [leader.url], **database}
        follower = self.node(name, {"main": database}).start()
        self.wait_for_follower(leader, follower)
        return follower

    def command(self, *arguments, exits=0):
        command = [self.program, *arguments]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE)
        assert done.returncode == exits, f"{arguments[0]} exited with {done.returncode}, not {exits}:\n{done.stdout}"
        return done.stdout

    def wait_for_state(self, node, state, code=""):
        def has_state():
            status = node.status()
            return status["state"] == state and code in status["note"]

        wait_until(f"the state is {state} {code}", has_state)

    def wait_for_close(self, mirror):
        wait_until("the mirror has closed the file", lambda: not mirror.status()["mirror"]["is_open"])
        wait_until("the WAL is gone", lambda: not self.wal.exists())

    def wait_for_follower(self, leader, follower, database="main"):
        wait_until("the follower has caught up", lambda: follower.position(database) == leader.position(database))

    def catch_up(self, mirror, *followers):
        mirror.force_round()
        for follower in followers:
            self.wait_for_follower(mirror, follower)

    def assert_mirrored(self, app, mirror, *followers):
        """One round must make the copies equal the source."""
        self.catch_up(mirror, *followers)
        self.assert_copies(app.state(), mirror, *followers)

    def assert_copies(self, wanted, *nodes):
        for node in nodes:
            assert_same(state_of_file(node.copy_path()), wanted, f"the copy at {node.folder.name}")
            with snapshot(node.copy_path()) as copy:
                assert_intact(copy)

    def assert_start_refused(self, mirror, code, **options):
        mirror.spawn(**options)
        wait_until("the start is refused", lambda: mirror.process.poll() is not None)
        assert mirror.process.returncode == 2
        assert code in mirror.log()

    def restore(self, mirror):
        """Restores the mirror's backup, once that has its last commit, and returns the file."""
        wait_until("the backup is complete", lambda: mirror.status()["backup"]["behind"] == 0)
        restored = self.folder / f"restored-{mirror.position()}.db"
        self.command("restore", mirror.databases["main"]["backup"]["to"], "--to", restored)
        return restored

    def with_backup(self):
        return {"backup": {"to": self.folder / "backup", "every": "100ms"}}


def assert_intact(connection):
    verdict = connection.query("PRAGMA integrity_check")
    assert verdict == [("ok",)], f"integrity_check: {verdict[:3]}"


def assert_raises(kind, text, action, *arguments):
    try:
        action(*arguments)
    except kind as error:
        assert text in str(error), f"expected {text}: {error}"
    else:
        raise AssertionError(f"expected {text}, but {arguments} succeeded")


def overwrite(path, offset, data):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), data, offset)
