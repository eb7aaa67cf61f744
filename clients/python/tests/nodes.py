"""Private nodes for the tests and the benchmark. SYNCLINE names the program."""

import json
import os
import socket
import subprocess
import time
import urllib.request
from pathlib import Path

PROGRAM = os.path.abspath(os.environ.get("SYNCLINE") or Path(__file__).parents[3] / "target/debug/syncline")
PATIENCE = 120
"""Seconds after which a test stops waiting. Only a failure takes that long."""

_without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def wait_until(condition, what):
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, f"gave up waiting until {what}"
        time.sleep(0.02)
    return value


def reserve_port():
    """Returns a bound socket that does not listen. It keeps other programs off the port, also while a node is down."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation


class Node:
    # A busy machine must not run into these limits. A test that wants to lowers them.
    LIMITS = (
        ("idle_stream", "5m"),
        ("idle_transaction", "5m"),
        ("contended_idle_transaction", "5m"),
        ("total_transaction", "5m"),
        ("statement", "2m"),
        ("busy_timeout", "1m"),
    )

    def __init__(self, directory, name="a"):
        self.name = name
        self.directory = Path(directory) / name
        self.directory.mkdir(parents=True)
        self._reservations = [reserve_port(), reserve_port()]
        self.port = self._reservations[0].getsockname()[1]
        self.admin_port = self._reservations[1].getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"
        self._process = None

    def configure(self, sections=None, **limits):
        if sections is None:
            sections = self.database("main", "default = true")
        lines = [f'{name} = "{value}"' for name, value in (dict(self.LIMITS) | limits).items()]
        (self.directory / "node.toml").write_text(
            f'[node]\nname = "{self.name}"\ndata_dir = "{self.directory}/data"\n'
            f'listen = "127.0.0.1:{self.port}"\nadmin_listen = "127.0.0.1:{self.admin_port}"\n'
            "[limits]\n" + "\n".join(lines) + f"\n{sections}"
        )
        return self

    def database(self, name, keys=""):
        return f'[databases.{name}]\nbacking = "sqlite:{self.directory}/{name}.db"\n{keys}\n'

    def spawn(self):
        with open(self.directory / "log", "ab") as log:
            command = [PROGRAM, "serve", "-c", self.directory / "node.toml"]
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start(self, is_ready=None):
        self.spawn()
        self.wait_until_ready(is_ready)
        return self

    def wait_until_ready(self, is_ready=None):
        def has_started():
            assert self._process.poll() is None, (self.directory / "log").read_text()
            return is_ready() if is_ready else self.admin("/ready") is not None

        wait_until(has_started, f"node {self.name} is ready")

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def restart(self):
        self.kill()
        self.start()

    def admin(self, path):
        """Returns the body of a GET at the admin address, or None if that fails."""
        try:
            with _without_proxy.open(f"http://127.0.0.1:{self.admin_port}{path}", timeout=PATIENCE) as response:
                return response.read().decode()
        except OSError:
            return None

    def post(self, path, body):
        request = urllib.request.Request(self.url + path, body.encode(), {"Content-Type": "application/json"})
        _without_proxy.open(request, timeout=PATIENCE).close()

    def leader(self):
        cluster = json.loads(self.admin("/v1/cluster") or "{}")
        return cluster["databases"][0]["leader"] if cluster.get("databases") else None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        for reservation in self._reservations:
            reservation.close()
