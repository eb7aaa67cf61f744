"""`syncline run` as an application's entry point, and `syncline backup FILE`."""

import json
import os
import shlex
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

from node import PATIENCE, Refused, request, reserve_port, wait_until
from scene import Skipped

# The application. It runs each line of its input, and answers with the rows.
APPLICATION = """
import os, signal, sqlite3, sys
db = sqlite3.connect("app.db", isolation_level=None, timeout=60)
db.create_function("own", 1, str, deterministic=True)
db.execute("CREATE TABLE IF NOT EXISTS t (n)")
def last_write(*_):
    # If `run` is killed, Linux may send the signal once for each of its threads.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    db.execute("INSERT INTO t SELECT count(*) FROM t")
    os._exit(0)
signal.signal(signal.SIGTERM, last_write)
# Python would miss a signal that arrives just before a read.
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.2, 0.2)
for line in sys.stdin:
    print(db.execute(line).fetchall(), flush=True)
signal.alarm(0)
"""
PYTHON = [sys.executable, "-S", "-c"]
INSERT = "INSERT INTO t SELECT count(*) FROM t"
COUNT = "SELECT count(*) FROM t"
SLOW_UPLOAD = "WARN still waiting for the backup"


class Machine:
    """A folder with the application's file. All machines of a test share one backup."""

    def __init__(self, scene, name="a"):
        self.scene = scene
        self.folder = scene.folder / name
        self.folder.mkdir()
        self.file = self.folder / "app.db"
        self.backup = scene.folder / "backup"
        self.settings = ["--mirror", "app.db", "--backup", self.backup]
        self.environment = {"SYNCLINE__LIMITS__DRAIN": "5s", "SYNCLINE_LEASE_MS": "3000"}

    def start(self, *flags, command=(*PYTHON, APPLICATION), launcher=()):
        words = [*launcher, self.scene.program, "run", *self.settings, *flags, "--", *command]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        environment = {**os.environ, "SYNCLINE_LOG": "info", **self.environment}
        process = subprocess.Popen(words, cwd=self.folder, env=environment, text=True, umask=0o022, **pipes)
        self.scene.enter_context(process)
        self.scene.callback(process.kill)
        return process

    def end(self, process, lines="", exits=0):
        output, self.log = process.communicate(lines, timeout=PATIENCE)
        assert process.returncode == exits, f"run exited with {process.returncode}, not {exits}:\n{self.log}"
        assert "panicked" not in self.log, self.log
        return output

    def run(self, *statements, flags=(), exits=0):
        return self.end(self.start(*flags), "\n".join(statements), exits)

    def assert_rows(self, count, *flags):
        output = self.run(COUNT, flags=flags)
        assert output == f"[({count},)]\n", f"{output}, not {count} rows:\n{self.log}"

    def assert_refused(self, code, *flags, exits=4):
        assert self.run(COUNT, flags=flags, exits=exits) == "", "the command has started"
        assert self.log.count(f"({code})") == 1, self.log

    def assert_no_warning(self):
        """On a busy machine, any upload may be slow."""
        assert "WARN" not in self.log.replace(SLOW_UPLOAD, ""), self.log

    def wipe(self):
        shutil.rmtree(self.folder)
        self.folder.mkdir()

    def break_backup(self):
        self.backup.rename(self.scene.folder / "away")
        self.backup.touch()

    def repair_backup(self):
        self.backup.unlink()
        (self.scene.folder / "away").rename(self.backup)


def ask(process, statement):
    print(statement, file=process.stdin, flush=True)
    assert process.stdout.readline(), process.stderr.read()


def execute(file, script):
    with closing(sqlite3.connect(file)) as db:
        db.executescript(script)


def stored_rows(scene, backup="backup"):
    file = scene.folder / "restored.db"
    file.unlink(missing_ok=True)
    scene.command("restore", scene.folder / backup, "--to", file)
    with closing(sqlite3.connect(file)) as db:
        return [n for (n,) in db.execute("SELECT n FROM t")]


def test_short_runs_without_a_volume_lose_no_row(scene):
    runs = 100 if os.environ.get("SYNCLINE_ALL") or os.environ.get("SYNCLINE_LONG") else 6
    machine = Machine(scene)
    for number in range(runs):
        process = machine.start()
        if number % 2:
            ask(process, COUNT)
            process.terminate()
            process.wait(PATIENCE)
        machine.end(process, "" if number % 2 else INSERT)
        machine.assert_no_warning()
        assert machine.file.stat().st_mode & 0o777 == 0o644
        machine.wipe()
    assert stored_rows(scene) == list(range(runs))
    scene.command("backup", "verify", machine.backup)


def test_a_killed_run_is_continued_with_or_without_its_volume(scene):
    machine = Machine(scene)

    def kill_after_storing(rows):
        process = machine.start()
        ask(process, INSERT)
        wait_until("the row is stored", lambda: len(stored_rows(scene)) == rows)
        process.kill()
        process.wait()
        process.stdout.read()  # The command gets SIGTERM, and writes one more row.

    machine.run()
    kill_after_storing(1)
    machine.wipe()
    machine.assert_rows(1)
    machine.assert_no_warning()
    kill_after_storing(2)
    machine.run()
    assert len(stored_rows(scene)) >= 3


def test_exit_codes_streams_and_umask_are_the_commands(scene):
    machine = Machine(scene)
    process = machine.start("--json", command=["sh", "-c", "umask; cat; exit 7"])
    assert machine.end(process, "in", 7) == "0022\nin"
    assert all(json.loads(line) for line in machine.log.splitlines())
    for command, code in [(["sh", "-c", "kill -9 $$"], 137), (["./absent"], 127), (["./app.db"], 126)]:
        machine.end(machine.start(command=command), exits=code)
    process = machine.start(command=["sh", "-c", "echo; exec sleep 600"])
    process.stdout.readline()
    process.send_signal(signal.SIGUSR1)
    machine.end(process, exits=128 + signal.SIGUSR1)


def test_the_last_write_of_a_shells_child_is_stored(scene):
    machine = Machine(scene)
    process = machine.start(command=["sh", "-c", '"$@"; true', "sh", *PYTHON, APPLICATION])
    ask(process, COUNT)
    process.terminate()
    process.wait(PATIENCE)
    machine.end(process, exits=143)
    assert stored_rows(scene) == [0]


def test_process_1_reaps_orphans(scene):
    launcher = ["unshare", "--pid", "--kill-child", "--mount-proc"]
    if not shutil.which("unshare") or subprocess.run([*launcher, "true"], capture_output=True).returncode:
        raise Skipped("it needs a PID namespace")
    machine = Machine(scene)
    script = 'orphan=$(sleep 0.1 & echo $!); while [ -e /proc/$orphan ]; do sleep 0.05; done; echo "$PPID"'
    assert machine.end(machine.start(command=["sh", "-c", script], launcher=launcher)) == "1\n"


def listening_ports(process):
    sockets = set()
    for descriptor in Path(f"/proc/{process.pid}/fd").iterdir():
        with suppress(OSError):
            sockets.add(os.readlink(descriptor))
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return [int(row[1][-4:], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets]


def test_only_a_port_that_was_asked_for_opens_and_a_second_run_is_refused(scene):
    machine = Machine(scene)
    process = machine.start()
    ask(process, INSERT)
    assert listening_ports(process) == []
    machine.assert_refused("HOLDER_ALIVE", "--data-dir", "other", "--wait", "0")
    machine.end(process)

    port, lock = reserve_port()
    scene.enter_context(lock)
    process = machine.start("--admin-listen", f"127.0.0.1:{port}")
    ask(process, COUNT)
    assert listening_ports(process) == [port]
    assert "syncline_mirror" in request(port, "/metrics")[0]
    assert "main" in scene.command("status", f"http://127.0.0.1:{port}")
    for path, body in ("/v1/export", None), ("/v1/databases/main/query", {"sql": "SELECT * FROM t"}):
        try:
            raise AssertionError(f"{path} serves rows without a token: {request(port, path, body)}")
        except Refused as refusal:
            assert "AUTH_SCOPE" in str(refusal), refusal
    machine.end(process)


def test_an_unreachable_backup_fails_the_exit_and_the_own_copy_has_the_rows(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    machine.break_backup()
    assert machine.run(INSERT, COUNT, exits=5) == "[]\n[(2,)]\n"
    assert machine.log.count("(BACKUP_INCOMPLETE)") == 1, machine.log
    machine.file.unlink()
    for blind in machine, Machine(scene, "b"):
        blind.assert_refused("BACKUP_UNAVAILABLE", exits=5)
        assert not blind.file.exists()
    machine.repair_backup()
    machine.assert_rows(2)
    assert stored_rows(scene) == [0, 1]


def test_an_old_volume_does_not_undo_another_machines_commits(scene):
    old = Machine(scene)
    old.run(INSERT)
    Machine(scene, "b").run(INSERT)
    old.assert_refused("RESTORED")
    old.assert_refused("RESTORED")
    old.file.unlink()
    old.assert_rows(2)


def test_a_seed_file_needs_keep_source(scene):
    machine = Machine(scene)
    execute(machine.file, "CREATE TABLE t (n)")
    seed = machine.file.read_bytes()
    machine.run(INSERT)
    machine.file.write_bytes(seed)
    machine.assert_refused("RESTORED")
    machine.wipe()
    machine.file.write_bytes(seed)
    machine.assert_refused("RESTORED")
    assert stored_rows(scene) == [0]
    machine.assert_rows(0, "--keep-source")
    assert stored_rows(scene) == []


def test_the_wal_of_a_lost_file_is_not_applied(scene):
    machine = Machine(scene)
    wal = machine.folder / "app.db-wal"
    process = machine.start()
    ask(process, INSERT)
    old_frames = wal.read_bytes()
    machine.end(process, INSERT)
    machine.wipe()
    wal.write_bytes(old_frames)
    machine.assert_rows(2)
    assert (machine.folder / "app.db-wal.orphaned").read_bytes() == old_frames


def test_an_inexact_restore_is_announced_and_must_be_allowed(scene):
    machine = Machine(scene)
    machine.run(INSERT, "CREATE INDEX by_own ON t (own(n))")
    assert "--allow-inexact" in machine.log, machine.log
    machine.wipe()
    for _ in range(2):
        machine.assert_refused("RESTORE_INEXACT")
        assert "by_own" in machine.log
    machine.assert_rows(1, "--allow-inexact")


def test_an_older_backup_names_its_unchecked_indexes(scene):
    """The backup has a table `t` with one row, and the three indexes below."""
    machine = Machine(scene)
    shutil.copytree(Path(__file__).parents[1] / "fixtures/v0.3.0/mirror-backup", machine.backup)
    assert 'REINDEX main."t"' in scene.command("restore", machine.backup, "--to", scene.folder / "out.db", exits=4)
    machine.assert_refused("RESTORE_INEXACT")
    assert "by_expression" in machine.log and "by_virtual" in machine.log and "by_column" not in machine.log, (
        machine.log
    )
    machine.assert_rows(1, "--allow-inexact")
    assert "an older release" in machine.log and "plain table" not in machine.log, machine.log


def test_an_older_form_is_announced_unless_it_is_converted_at_once(scene):
    machine = Machine(scene)
    never = ["env", "SYNCLINE__DATABASES__MAIN__FORMAT_UPGRADE=never"]
    machine.end(machine.start(launcher=never), "CREATE TABLE sums (n, s AS (n + 1) STORED)")
    assert "will need --allow-inexact" in machine.log, machine.log
    machine.run()
    machine.assert_no_warning()
    machine.wipe()
    machine.assert_rows(0)


def test_an_idle_run_yields_to_a_successor_that_does_not_wait(scene):
    old = Machine(scene)
    old.run(INSERT)
    process = old.start(command=["sh", "-c", "echo; exec cat"])
    process.stdout.readline()
    Machine(scene, "b").run(INSERT, flags=["--wait", "0"])
    process.wait(PATIENCE)
    old.end(process, exits=4)
    assert "BACKUP_INCOMPLETE" not in old.log, old.log
    assert stored_rows(scene) == [0, 1]


def test_a_promotion_elsewhere_fails_the_exit(scene):
    machine = Machine(scene)
    port, lock = reserve_port()
    scene.enter_context(lock)
    process = machine.start("--listen", f"127.0.0.1:{port}")
    ask(process, INSERT)
    follower = scene.node("follower", {"main": {"follow": [f"http://127.0.0.1:{port}"]}}).start()
    scene.wait_for_state(follower, "ok")
    wait_until("the follower is promoted", lambda: scene.command("promote", follower.admin_url))
    machine.end(process, INSERT, exits=4)
    machine.assert_refused("NOT_WRITER")


def test_a_configuration_restores_every_mirror(scene):
    machine = Machine(scene)
    config = scene.folder / "two.toml"
    config.write_text(
        f'backup.to = "{machine.backup}"\n'
        'databases.app.mirror.source = "app.db"\ndatabases.jobs.mirror.source = "more/jobs.db"\n'
    )
    machine.settings = ["-c", config]
    attach = "ATTACH 'more/jobs.db' AS jobs"
    machine.run(attach, INSERT, "CREATE TABLE jobs.j AS SELECT 7")
    machine.wipe()
    assert machine.run(attach, "SELECT * FROM t, j") == "[]\n[(0, 7)]\n"


def test_a_file_is_backed_up_repeatedly_and_an_older_one_is_refused(scene):
    for mode in "delete", "wal":
        file = scene.folder / f"{mode}.db"
        backup = ["backup", file, "--to", scene.folder / mode]
        execute(file, f"PRAGMA journal_mode = {mode}; CREATE TABLE t (n); {INSERT}")
        first = file.read_bytes()
        scene.command(*backup)
        scene.command(*backup)
        assert file.read_bytes() == first
        execute(file, INSERT)
        assert json.loads(scene.command(*backup, "--json"))["inexact"] == []
        assert stored_rows(scene, mode) == [0, 1]

        file.write_bytes(first)
        assert "--keep-source" in scene.command(*backup, exits=4)
        assert stored_rows(scene, mode) == [0, 1]
        scene.command(*backup, "--keep-source")
        assert stored_rows(scene, mode) == [0]


def test_a_file_does_not_bury_the_backup_of_another(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    execute(scene.source, "CREATE TABLE t (n); INSERT INTO t VALUES (8), (9)")
    scene.command("backup", scene.source, "--to", machine.backup, exits=4)
    scene.command("backup", scene.source, "--to", scene.folder / "right")
    assert "BACKUP_FOREIGN" in scene.command("backup", scene.source, "--to", machine.backup, exits=2)
    machine.run(INSERT)
    assert stored_rows(scene) == [0, 1]
    assert stored_rows(scene, "right") == [8, 9]


def test_an_empty_snapshot_is_stored_again(scene):
    backup = scene.folder / "backup"
    execute(scene.source, f"CREATE TABLE t (n); {INSERT}")
    scene.command("backup", scene.source, "--to", backup)
    (snapshot,) = backup.glob("*/snapshots/*")
    snapshot.write_bytes(b"")
    scene.command("backup", scene.source, "--to", backup)
    scene.command("backup", "verify", backup)
    assert stored_rows(scene) == [0]


def test_a_silent_store_is_warned_of(scene):
    machine = Machine(scene)
    machine.run()
    port = scene.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    machine.settings[-1] = f"s3://bucket/app?endpoint=http://127.0.0.1:{port}&region=us-east-1"
    process = machine.start(command=["true"], launcher=["env", "AWS_ACCESS_KEY_ID=x", "AWS_SECRET_ACCESS_KEY=x"])
    assert any(SLOW_UPLOAD in line for line in process.stderr)


def test_the_hints_for_an_unusable_location_suit_a_mirror(scene):
    machine = Machine(scene)
    machine.run(INSERT)
    machine.run(INSERT)
    machine.wipe()
    machine.settings[-1] = scene.folder
    machine.assert_refused("BACKUP_EMPTY", exits=2)
    assert "append /backup" in machine.log, machine.log

    max(machine.backup.glob("*/commits/*")).write_bytes(bytes(20))
    machine.settings[-1] = machine.backup
    machine.assert_refused("BACKUP_DAMAGED")
    _, *restore, target = shlex.split(machine.log.split("`")[-2])
    assert target == "FILE", machine.log
    scene.command(*restore, machine.file)
    machine.settings[-1] = scene.folder / "new"
    machine.assert_rows(1)


def test_an_unknown_exclude_is_warned_of_once(scene):
    machine = Machine(scene)
    config = scene.folder / "exclude.toml"
    config.write_text(
        f'backup.to = "{machine.backup}"\n[databases.app.mirror]\nsource = "app.db"\nexclude = ["cash"]\n'
    )
    machine.settings = ["-c", config]
    machine.run(INSERT)
    assert machine.log.count("mirror.exclude") == 1, machine.log
