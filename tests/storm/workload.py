"""The clients, who read and write at all nodes and record every outcome in the ledger."""

import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import reads
from client import HttpSession, SocketSession, rows_of
from ledger import Failed
from tables import COUNTERS
from waiting import retry
from world import DATABASE

CLIENTS = 4


def submit(request, session, pause=None):
    """With a pause before its COMMIT, the transaction is interactive."""
    with closing(session):
        try:
            answers = session.interactive(request.statements, pause) if pause else session.batch(request.statements)
        except Failed as error:
            request.fail(error)
            raise
        request.succeed(answers, session.receipt())
    return request


def write(world, node, origin, *statements, database=DATABASE):
    """Makes one write for an operator or a check. Returns the acknowledged request, or raises `Failed`."""
    if world.application:
        return world.application.write(origin, statements)
    return submit(world.ledger.begin(database, origin, statements), HttpSession(node.client, database))


@contextmanager
def traffic(world):
    """Runs the clients. When the block ends, no request is in progress."""
    stop = threading.Event()
    enough = len(world.ledger.requests) + 4 * CLIENTS
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(Client(world).run, stop) for _ in range(CLIENTS)]
        try:
            # On a busy machine, a fixed time might pass without a request.
            with suppress(Failed):
                retry(lambda: len(world.ledger.requests) >= enough, 5)
            yield
        finally:
            stop.set()
        for client in clients:
            client.result()


class Client:
    def __init__(self, world):
        self.world = world
        self.name = world.unique("client")
        self.random = random.Random(world.random.random())
        self.session = SocketSession if "websocket" in world.setup else HttpSession
        self.tokens = []

    def run(self, stop):
        needs = {
            self.application: "mirror",
            self.batch: "!mirror",
            self.interactive: "!mirror",
            self.without_generated_keys: "concurrent !writers",
            self.without_answers: "concurrent !writers",
            self.retried: "!mirror !writers",
            self.read_linearizable: "!writers",
            self.read_snapshot: "!writers",
            self.read_own_write: "!mirror",
            self.fenced: "locks",
            self.spanning: "spanning",
        }
        operations = [operation for operation, condition in needs.items() if self.world.setup.has(condition)]
        began = time.monotonic()
        # Clients slow down during a long step, which keeps the history short.
        while not stop.wait(self.random.uniform(0, 0.1 + (time.monotonic() - began) / 10)):
            with suppress(Failed):
                self.random.choice(operations)(self.random.choice(self.world.databases))

    def address(self):
        return self.random.choice(self.world.servers).client

    def statements(self):
        counter = self.random.randrange(COUNTERS)
        amount = self.random.randrange(1, 1000)
        if "writers" in self.world.setup:
            return [f"UPDATE counters SET value = value + {amount} WHERE id = {counter}"]
        statements = [
            f"INSERT INTO notes (author, counter, text) VALUES (last_insert_rowid(), {counter}, 'née {amount}')",
            f"SELECT value FROM counters WHERE id IN ({counter}, {self.random.randrange(COUNTERS)}) ORDER BY id",
            # The result depends on the order of all earlier updates.
            f"UPDATE counters SET value = (value * 31 + {amount}) % 1000003 WHERE id = {counter}",
        ]
        if self.random.random() < 0.3:
            statements.append(f"SELECT text FROM notes WHERE counter = {counter} ORDER BY id DESC LIMIT 2")
        if self.random.random() < 0.5:
            statements.append(f"DELETE FROM notes WHERE id = (SELECT min(id) FROM notes WHERE counter = {counter})")
        return statements

    def begin(self, database, origin):
        return self.world.ledger.begin(database, origin, self.statements())

    def application(self, _database):
        self.world.application.write("application", self.statements())

    def batch(self, database):
        submit(self.begin(database, "batch"), self.session(self.address(), database))

    def interactive(self, database):
        submit(
            self.begin(database, "interactive"),
            self.session(self.address(), database),
            pause=self.random.uniform(0.001, 0.15),
        )

    def without_generated_keys(self, database):
        """Generated keys line concurrent transactions up. Without them, only a changed answer causes a conflict."""
        request = self.begin(database, "without generated keys")
        request.statements = [
            "SELECT sum(value) FROM counters",
            f"UPDATE counters SET value = value + {request.id} WHERE id = {self.random.randrange(COUNTERS)}",
            f"INSERT INTO requests VALUES (-{request.id}, {request.id})",
        ]
        submit(request, self.session(self.address(), database), pause=self.random.uniform(0.001, 0.15))

    def without_answers(self, database):
        """No answer can cause a conflict, so only one look-up or one scan orders the keys of these notes."""
        counter = self.random.randrange(2)
        note = "INSERT INTO notes (author, counter, text) VALUES (last_insert_rowid(), {}, {})"
        look_up = [note.format(counter, "''"), f"UPDATE counters SET value = value + 1 WHERE id = {counter}"]
        scan = [note.format(COUNTERS, f"(SELECT count(*) FROM notes WHERE counter = {COUNTERS})")]
        request = self.world.ledger.begin(database, "without answers", self.random.choice([look_up, scan]))
        submit(request, self.session(self.address(), database), pause=self.random.uniform(0.001, 0.3))

    def retried(self, database):
        request = self.begin(database, "retried")
        for _ in range(2):
            with suppress(Failed):
                headers = {"Idempotency-Key": f"{self.name}, {request.id}"}
                submit(request, HttpSession(self.address(), database, headers))

    def read_linearizable(self, database):
        for node in self.random.sample(self.world.servers, 2):
            reads.linearizable(node, database)

    def read_snapshot(self, database):
        node = self.random.choice(self.world.servers)
        reads.snapshot(node, database)
        reads.snapshot(node, database, "BEGIN")

    def read_own_write(self, database):
        node, other = self.random.sample(self.world.servers, 2)
        request = submit(self.begin(database, "read afterwards"), HttpSession(node.client, database))
        # One of many writers knows only its own receipts.
        reads.after(node if "writers" in self.world.setup else other, request)

    def fenced(self, _database):
        """Writes under a lock, and then again with a token that this client has held before."""
        path = f"/v1/databases/{DATABASE}/locks/job"
        token = self.address().call("POST", path, {"owner": self.name, "ttl": "2s"})["token"]
        self.tokens.append(token)
        for fence in (token, self.random.choice(self.tokens)):
            request = self.begin(DATABASE, "locks")
            request.fence = int(fence)
            with suppress(Failed):
                submit(request, HttpSession(self.address(), DATABASE, {"Syncline-Lock": f"job={fence}"}))
        self.address().send("DELETE", f"{path}?token={token}")

    def spanning(self, _database):
        first, second = parts = [self.begin(database, "spanning") for database in self.world.databases]
        first.requires = second.id
        second.requires = first.id
        body = {"databases": {part.database: [{"sql": sql} for sql in part.statements] for part in parts}}
        try:
            answers = self.address().call("POST", "/v1/transactions", body)["databases"]
        except Failed as error:
            for part in parts:
                part.fail(error)
            raise
        for part in parts:
            answer = answers[part.database]
            part.succeed([rows_of(result) for result in answer["results"]], answer["receipt"])
