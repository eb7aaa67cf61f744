"""A `syncline serve` process on loopback, with its HTTP interface and its commands."""

import fcntl
import itertools
import json
import os
import signal
import socket
import subprocess
import time
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

PATIENCE = float(os.environ.get("SYNCLINE_PATIENCE", 60))

# The range and the lock files are those of tests/kit/src/ports.rs, which explains them.
PORT_LOCKS = Path(f"/tmp/syncline-test-ports-{os.getuid()}")
PORT_OFFSETS = itertools.count(os.getpid() % 20 * 1000)


class Refused(Exception):
    """A node answered with an error."""


def wait_until(what, condition, patience=PATIENCE):
    """Returns the first true result. A failed assertion or request counts as false."""
    deadline = time.monotonic() + patience
    pause = 0.005
    while True:
        reason = ""
        try:
            if result := condition():
                return result
        except (AssertionError, HTTPException, OSError, Refused) as error:
            reason = f": {error}"
        assert time.monotonic() < deadline, f"timed out waiting until {what}{reason}"
        time.sleep(pause)
        pause = min(pause * 1.5, 0.2)


def lock_port(port):
    """Returns the open file that reserves the port, or None if the port is taken."""
    PORT_LOCKS.mkdir(exist_ok=True)
    lock = (PORT_LOCKS / str(port)).open("w")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("127.0.0.1", port))
    except OSError:
        lock.close()
        return None
    return lock


def reserve_port():
    """Returns a free port, and the open file that reserves it."""
    while True:
        port = 10_000 + next(PORT_OFFSETS) % 20_000
        if lock := lock_port(port):
            return port, lock


def toml_lines(table, prefix=""):
    for key, value in table.items():
        if isinstance(value, dict):
            yield from toml_lines(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key} = {json.dumps(value, default=str)}\n"


def request(port, path, body=None, headers=None):
    with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
        if body is None:
            connection.request("GET", path)
        else:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json", **(headers or {})})
        response = connection.getresponse()
        text = response.read().decode()
    if response.status != 200:
        raise Refused(f"{response.status} {text}")
    return text, response.headers


def version_of(position):
    return int(position.split(".")[1])


class Node:
    """`databases` and `limits` are those sections of its configuration. Each start writes them anew."""

    def __init__(self, program, folder, databases):
        self.program = program
        self.launcher = []  # A command that runs the program, for example as another user.
        self.folder = folder
        self.databases = databases
        self.limits = {}
        self.port, self.port_lock = reserve_port()
        self.admin_port, self.admin_port_lock = reserve_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.admin_url = f"http://127.0.0.1:{self.admin_port}"
        self.process = None
        folder.mkdir()

    def spawn(self, *arguments, **options):
        node = {
            "name": self.folder.name,
            "data_dir": self.folder / "data",
            "listen": f"127.0.0.1:{self.port}",
            "admin_listen": f"127.0.0.1:{self.admin_port}",
        }
        config = self.folder / "node.toml"
        config.write_text("".join(toml_lines({"node": node, "limits": self.limits, "databases": self.databases})))
        command = [*self.launcher, self.program, "serve", "-c", config, *arguments]
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, **options)

    def start(self, *arguments, **options):
        self.spawn(*arguments, **options)
        wait_until(f"{self.folder.name} answers", lambda: self.process.poll() is not None or self.statuses())
        assert self.process.poll() is None, f"{self.folder.name} exited with {self.process.returncode}"
        return self

    def stop(self):
        self.process.terminate()
        assert self.process.wait(PATIENCE) == 0, f"{self.folder.name} exited with {self.process.returncode}"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def close(self):
        self.kill()
        self.port_lock.close()
        self.admin_port_lock.close()

    @contextmanager
    def stalled(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def log(self):
        return (self.folder / "log").read_text(errors="replace") if self.process else ""

    def statuses(self):
        text, _ = request(self.admin_port, "/v1/status")
        return {database["name"]: database for database in json.loads(text)["databases"]}

    def status(self, database="main"):
        return self.statuses()[database]

    def position(self, database="main"):
        return self.status(database)["position"]

    def copies_taken(self, database="main"):
        """How often it has compared or copied all rows, where commits did not bring it up to date."""
        healed = self.status(database)["healed"]
        return healed["diff"] + healed["full"]

    def query(self, sql, read="any"):
        text, _ = request(self.port, "/", {"statements": [sql]}, {"Syncline-Read": read})
        (answer,) = json.loads(text)
        if "error" in answer:
            raise Refused(answer["error"])
        return [tuple(row) for row in answer["results"]["rows"]]

    def execute(self, sql, database="main", read="any"):
        """Returns the position at which the statement ran."""
        # On a busy machine, a round can outlast the default timeout.
        options = {"Syncline-Read": read, "Syncline-Timeout": "30s"}
        _, headers = request(self.port, f"/{database}/v1/execute", {"stmt": {"sql": sql}}, options)
        return headers["Syncline-Position"]

    def force_round(self, database="main"):
        """Returns a position that has all that the application has committed."""
        return self.execute("SELECT count(*) FROM sqlite_schema", database, read="linearizable")

    def feed(self, path):
        text, _ = request(self.port, f"/v1/databases/main/{path}")
        return [json.loads(line) for line in text.splitlines()]

    def copy_path(self, database="main"):
        if path := self.databases.get(database, {}).get("copy_file"):
            return path
        pointer = self.folder / f"data/{database}.copy"
        number = int(pointer.read_text()) if pointer.exists() else 0
        return pointer.with_suffix(f".copy-{number}.db" if number else ".db")
