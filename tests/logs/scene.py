"""Everything that one test starts. Leaving the scene stops and removes all of it."""

import itertools
import socket
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

from databases import NodeDatabase, ServerDatabase, SqliteDatabase
from node import Node, reserve_port, wait_until
from process import Process
from servers import new_server
from sessions import DRIVER_ERRORS
from stepper import Stepper

NUMBERS = itertools.count(1)


class SharedServers(dict):
    """One server for each engine, started at its first use."""

    def __missing__(self, engine):
        # A new file leaves MariaDB's last commit unproved, and the earlier tests would decide whom that hits.
        self[engine] = new_server(engine, ["max-binlog-size=1G"] if engine == "mariadb" else [])
        self[engine].create()
        return self[engine]

    def drop(self, database):
        """If a test has left something in the way, the next test gets a new server."""
        try:
            if database.engine in self:
                database.server.drop_database(database.name)
        except (AssertionError, *DRIVER_ERRORS):
            self.pop(database.engine).close()

    def close(self):
        for server in self.values():
            server.close()


class Scene(ExitStack):
    def __init__(self, program, shared):
        super().__init__()
        self.program = program
        self.shared = shared
        self.environment = {}
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="syncline-logs-")))
        self.processes = []
        self.nodes = []

    def own(self, resource):
        return self.enter_context(closing(resource))

    def port(self):
        port, lock = reserve_port()
        self.own(lock)
        return port

    def server(self, engine, *settings):
        """A server that the test may crash or reconfigure."""
        server = self.own(new_server(engine, settings))
        server.create()
        return server

    def standby(self, primary, *settings):
        server = self.own(new_server(primary.engine, [*primary.settings, *settings]))
        server.create_standby(primary)
        return server

    def node(self, name, databases):
        """The node is not started yet."""
        self.nodes.append(self.own(Node(self.program, self.folder / name, databases)))
        return self.nodes[-1]

    def database(self, place, *statements):
        """`place` is a server of this test, or the name of an engine."""
        name = f"db{next(NUMBERS)}"
        if place == "sqlite":
            database = SqliteDatabase(self.folder / f"{name}.db")
            database.sql("PRAGMA journal_mode = WAL")
        elif place == "node":
            database = NodeDatabase(self.node(name, {"main": {"preset": "readers"}}).start())
        else:
            is_shared = isinstance(place, str)
            database = ServerDatabase(self.shared[place] if is_shared else place, name)
            database.server.create_database(name)
            if is_shared:
                self.callback(self.shared.drop, database)
        database.sql(*statements)
        return database

    def launch(self, command, environment=None, kind=Process, **options):
        folder = self.folder / f"process{next(NUMBERS)}"
        process = self.own(kind(command, folder, {**self.environment, **(environment or {})}, **options))
        self.processes.append(process)
        return process.start()

    def spawn(self, *arguments, environment=None):
        return self.launch([self.program, *arguments], environment)

    def run(self, *arguments, code=0, environment=None):
        """Runs the program to its end. With `code=None`, any exit code will do."""
        process = self.spawn(*arguments, environment=environment)
        exit_code = process.wait()
        assert code in (None, exit_code), f"{arguments[0]} exited with {exit_code} instead of {code}"
        return SimpleNamespace(
            returncode=exit_code, stdout=process.read("stdout"), stderr=process.read("stderr"), lines=process.lines()
        )

    def follow(self, a, b, *flags, environment=None):
        return self.spawn("sync", a, b, "--log", "--json", *flags, environment=environment)

    def step(self, a, b, *flags, slice_rows=None, apart=False, copy=None, check=True):
        """`copy` is the database behind `b`, if that is a URL. With `apart`, no round is a single transaction."""
        environment = {}
        if slice_rows:
            environment["SYNCLINE_SLICE_ROWS"] = str(slice_rows)
        if apart:
            environment["SYNCLINE_WRITE_APART"] = "1"
        command = [self.program, "sync", a, b, "--log", "--json", *flags]
        return self.launch(command, environment, Stepper, copy=copy or b, check=check)

    def gateway(self, database, *flags):
        port = self.port()
        gateway = self.spawn("gateway", database, "--listen", f"127.0.0.1:{port}", *flags)
        gateway.url = f"http://127.0.0.1:{port}"
        wait_until("the gateway listens", lambda: socket.create_connection(("127.0.0.1", port))).close()
        return gateway

    def outputs(self):
        """Yields a title and a text for each stream of each process."""
        for node in self.nodes:
            yield node.folder.name, node.log()
        for process in self.processes:
            for stream in ("stdout", "stderr"):
                yield f"{stream} of {' '.join(map(str, process.command[1:]))}", process.read(stream)
