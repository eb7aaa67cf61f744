"""One node, as a real process."""

import os
import shutil
import signal
import socket
import subprocess
from contextlib import contextmanager

import configuration
from bucket import LOGIN
from client import BEGIN_LOCAL, Address, HttpSession
from ledger import Failed, Violation
from tables import QUERIES, state_of_rows
from waiting import PATIENCE, eventually


class Node:
    def __init__(self, world, name):
        self.world = world
        self.name = name
        self.program = world.program
        self.folder = world.folder / name
        self.file = world.folder / f"{name}.toml"
        self.log = world.folder / f"{name}.log"
        self.log.touch()
        self.overrides = {}  # configuration keys that an operator has changed; None removes a key
        self.disk = world.unique("disk")
        # The node inherits no real credentials or endpoints.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | LOGIN
        self.process = None
        self.running = False
        self._reservations = []
        self.client = self._reserve()
        self.admin = self._reserve()
        self.proxy = self._reserve()

    def _reserve(self):
        """A bound socket that does not listen keeps the port from other tests, also while the node is down."""
        reservation = socket.socket()
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        self._reservations.append(reservation)
        return Address(reservation.getsockname()[1], self.world.tls, self.world.token)

    def start(self, *options):
        self.world.note(f"start {self.name}")
        self.folder.mkdir(exist_ok=True)
        self.file.write_text(configuration.render(self))
        with self.log.open("a") as log:
            line = [self.program, "serve", "-c", self.file, *options]
            self.process = subprocess.Popen(
                line, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self.running = True
        self.world.network.open(self)

    def start_empty(self):
        """After a lost disk. Beside a backup, an empty leader starts only if a node in `follow` has the database."""
        overrides = self.overrides
        if self.world.setup.has("leader|relay backup"):
            follow = [other.proxy.url for other in self.world.others(self)]
            self.overrides = overrides | {f"databases.{database}.follow": follow for database in self.world.databases}
        self.start()
        self.overrides = overrides

    def wait_until_open(self):
        def is_open():
            self.check_alive()
            return self.admin.call("GET", "/v1/status")

        eventually(f"{self.name} answers", is_open)

    def check_alive(self):
        log = self.log.read_text()
        if "panicked at" in log:
            raise Violation("crash", f"{self.name} {log[log.index('panicked at') :][:400]}")
        if self.running and self.process.poll() is not None:
            raise Violation("crash", f"{self.name} exited with {self.process.returncode}: {log[-400:]}")

    def stop(self, how=signal.SIGTERM):
        """Returns the exit code."""
        self.check_alive()
        self.world.note(f"{how.name} to {self.name}")
        self.running = False
        self.process.send_signal(how)
        try:
            code = self.process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            raise Violation("stuck", f"{self.name} does not stop") from None
        self.world.network.close(self)
        return code

    def restart(self):
        self.stop()
        self.start()
        self.wait_until_open()

    def kill(self):
        self.stop(signal.SIGKILL)

    @contextmanager
    def paused(self):
        self.world.note(f"pause {self.name}")
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def lose_disk(self):
        self.kill()
        self.disk = self.world.unique("disk")
        shutil.rmtree(self.folder)

    def url(self, database):
        return f"{self.client.url}/{database}"

    def status(self, database):
        for status in self.admin.call("GET", f"/v1/status?database={database}")["databases"]:
            if status["name"] == database:
                return status
        raise Failed("NO_COPY", f"{self.name} has no open copy of {database}")

    def state(self, database, begin=BEGIN_LOCAL):
        return state_of_rows(*HttpSession(self.client, database).batch(QUERIES, begin))

    def copy_file(self, database):
        """The path of the setting `copy_file`, if this node has that setting."""
        if "copy_file" in self.world.setup and self.name == "b":
            return self.folder / f"{database}-copy.db"
        return None

    def database_file(self, database):
        if "readers" in self.world.setup:
            return self.world.folder / f"{database}.db"
        folder = self.folder / "data"
        if "placed" in self.world.setup:
            folder /= f"databases/{database}@{self.world.placement(database)['id']}"
        pointer = folder / f"{database}.copy"
        number = pointer.read_text().strip() if pointer.exists() else "0"
        return self.copy_file(database) or folder / (database + (".db" if number == "0" else f".copy-{number}.db"))
