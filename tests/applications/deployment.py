"""A web application on three `syncline run --publish`, under clients that record every answer."""

import itertools
import json
import os
import sys
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from ledger import Ledger
from nodes import DEADLINE_SECONDS, wait_until
from workspace import query

# The machines are those of the mirror's tests. On PYTHONPATH, their modules would also reach the applications.
sys.path.append(str(Path(__file__).resolve().parents[1] / "mirror"))

from published import cluster, leader_of, wait_until_whole
from scene import Scene

ANSWERS_PER_PHASE = 12
# Short, so that a move or a kill finds requests under way.
PAUSE_SECONDS = 0.01


class Site:
    """How to deploy and use an application, whose file is `app.db`. A client gives each write a unique key."""

    path: str  # Takes a POST of `body`, and answers a GET with the newest rows.
    keys_sql: str
    is_migrated_sql: str
    writers = 2
    keeps_connections = True
    write_headers = ()

    def script(self, machine, release):
        """Returns the shell script that migrates to release 1 or 2, and then serves."""
        raise NotImplementedError

    def body(self, key):
        return {"name": key}

    def keys_in(self, answer):
        return answer


class Client(threading.Thread):
    """Uses each node in turn, and writes the lines that `ledger` describes. A key that it is shown is acknowledged."""

    def __init__(self, deployment, name):
        super().__init__(name=name, daemon=True)
        self.site = deployment.site
        self.ports = [machine.port for machine in deployment.machines]
        self.ledger_file = deployment.folder / f"{name}.ledger"
        self.ledger_file.touch()
        self.answers, self.longest_wait = 0, 0
        # An outage may cause failures, but never wrong answers.
        self.failures, self.wrong_answers = [], []
        self.is_done = threading.Event()

    def record(self, event, key):
        with self.ledger_file.open("a") as file:
            print(event, key, file=file)

    def run(self):
        connections = [HTTPConnection("127.0.0.1", port, timeout=DEADLINE_SECONDS) for port in self.ports]
        for number, connection in enumerate(itertools.cycle(connections)):
            if self.is_done.wait(PAUSE_SECONDS):
                break
            try:
                self.visit(connection, f"{self.name}-{number}")
            except (OSError, HTTPException) as error:
                self.failures.append(f"{self.name} at port {connection.port}: {error!r}")
                connection.close()
            except Exception as error:
                self.wrong_answers.append(f"{self.name} at port {connection.port}: {error!r}")
            if not self.site.keeps_connections:
                connection.close()
        for connection in connections:
            connection.close()

    def ask(self, connection, method, body=None, headers=()):
        """Returns the status and the body. A 503 is Syncline's, and counts as a failure."""
        began = time.monotonic()
        connection.request(method, self.site.path, body, dict(headers))
        response = connection.getresponse()
        text = response.read().decode()
        assert response.status in (200, 201, 503), f"{response.status} {text[:300]}"
        self.longest_wait = max(self.longest_wait, time.monotonic() - began)
        if response.status == 503:
            self.failures.append(f"{self.name} at port {connection.port}: {text}")
        else:
            self.answers += 1
        return response.status, json.loads(text)


class Writer(Client):
    def visit(self, connection, key):
        if not connection.sock:
            connection.connect()
        self.record("attempt", key)
        headers = [("Content-Type", "application/json"), *self.site.write_headers]
        status, answer = self.ask(connection, "POST", json.dumps(self.site.body(key)), headers)
        if status != 503:
            self.record("acknowledged", key)
        elif answer["error"]["code"] == "NOT_READY":
            self.record("failed", key)


class Reader(Client):
    def visit(self, connection, _):
        status, answer = self.ask(connection, "GET")
        if status != 503:
            for key in self.site.keys_in(answer):
                self.record("acknowledged", key)


class Listener(Client):
    """Follows the server-sent events of `/events`. As a browser does, it reconnects with the last event's id."""

    def __init__(self, deployment, name):
        super().__init__(deployment, name)
        self.keys, self.last_id, self.streams = [], "0", 0

    def visit(self, connection, _):
        # A planned move also ends the stream, so that is no failure.
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", "/events", headers={"Last-Event-ID": self.last_id})
            response = connection.getresponse()
            if response.status != 200:
                self.failures.append(f"{self.name} at port {connection.port}: {response.read().decode()}")
                return
            self.streams += 1
            fields = {}
            for line in response:
                if line == b"\n":
                    self.receive(fields["id"], fields["data"])
                else:
                    name, _, value = line.decode().rstrip().partition(": ")
                    fields[name] = value

    def receive(self, event_id, key):
        self.record("acknowledged", key)
        self.keys.append(key)
        self.last_id = event_id
        self.answers += 1


class Deployment:
    def __init__(self, workspace, site):
        self.site, self.folder = site, workspace.folder
        self.scene = workspace.stack.enter_context(Scene(os.environ["SYNCLINE"]))
        # A test that fails prints the logs of this folder.
        self.scene.folder = self.folder
        self.machines = cluster(self.scene, ["app.db"], lease="5s")
        for machine in self.machines:
            machine.command = ["sh", "start.sh"]
        self.deploy(1)
        self.clients = [Writer(self, f"writer{number}") for number in range(site.writers)] + [Reader(self, "reader")]
        self.scene.callback(self.stop_clients)

    def deploy(self, release):
        """A release takes effect when a node next starts the application."""
        for machine in self.machines:
            (machine.folder / "start.sh").write_text(f"set -e\n{self.site.script(machine, release)}\n")

    def exercise(self):
        """Goes through a migration, a killed leader and a move back to that node. Returns a summary."""
        self.start()
        self.wait_for_copies(self.site.is_migrated_sql, [(0,)])

        self.deploy(2)
        self.move_to(next(it for it in self.machines if it is not leader_of(self.machines)))
        self.wait_for_copies(self.site.is_migrated_sql, [(1,)])

        killed = leader_of(self.machines)
        killed.kill()
        self.wait_for_answers("after the kill")
        killed.start()
        wait_until_whole(self.scene, killed)
        self.wait_for_answers("after the old leader's return")
        for client in self.clients:
            client.failures.clear()

        # Its file is older than the cluster's rows, and may have commits that nobody was told of.
        self.move_to(killed)
        return self.check()

    def start(self):
        for machine in self.machines:
            machine.start()
        for machine in self.machines:
            machine.wait_for_answer(self.site.path)
        wait_until_whole(self.scene, self.machines[0])
        for client in self.clients:
            client.start()
        self.wait_for_answers("after the start")

    def move_to(self, machine):
        self.scene.command("promote", machine.admin, "--database", "main")
        self.wait_for_answers(f"after the move to {machine.name}")
        assert leader_of(self.machines) is machine, f"{machine.name} does not run the application"
        self.assert_no_failures()

    def assert_no_wrong_answers(self):
        wrong = [answer for client in self.clients for answer in client.wrong_answers]
        assert not wrong, f"{len(wrong)} answers were wrong: {wrong[:3]}"

    def assert_no_failures(self):
        self.assert_no_wrong_answers()
        failures = [failure for client in self.clients for failure in client.failures]
        assert not failures, f"{len(failures)} requests failed although no node was down: {failures[:3]}"

    def wait_for_answers(self, when):
        goals = {client: client.answers + ANSWERS_PER_PHASE for client in self.clients}

        def have_answers():
            self.assert_no_wrong_answers()
            return all(client.answers >= goal for client, goal in goals.items())

        wait_until(f"every client has {ANSWERS_PER_PHASE} more answers {when}", have_answers)

    def wait_for_copies(self, sql, rows):
        def copies_agree():
            return all(sorted(query(machine.url, sql, read="any")) == sorted(rows) for machine in self.machines)

        wait_until(f"every node's own copy gives the expected rows for {sql}", copies_agree)

    def stop_clients(self):
        for client in self.clients:
            client.is_done.set()

    def stored_keys(self):
        return [key for (key,) in query(leader_of(self.machines).url, self.site.keys_sql)]

    def check(self):
        self.stop_clients()
        # A listener ends with its stream.
        askers = [client for client in self.clients if not isinstance(client, Listener)]
        for client in askers:
            client.join()
        self.assert_no_failures()

        ledger, keys = Ledger(client.ledger_file for client in self.clients), self.stored_keys()
        ledger.check(keys)
        self.wait_for_copies(self.site.keys_sql, [(key,) for key in keys])
        leader = leader_of(self.machines)
        self.scene.command("diff", leader.file, leader.url)
        return f"{ledger}; the longest request took {max(client.longest_wait for client in askers):.1f} s"
