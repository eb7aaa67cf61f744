"""A seeded platform deploys an application again and again, and checks what its containers were told."""

import ast
import os
import random
import shutil
import signal
import threading
import time
from contextlib import suppress

from node import PATIENCE
from store import Store
from test_containers import in_bucket
from test_run import PYTHON

IS_FULL = bool(os.environ.get("SYNCLINE_ALL") or os.environ.get("SYNCLINE_LONG"))
DEPLOYS = int(os.environ.get("SYNCLINE_ROUNDS") or (200 if IS_FULL else 15))
SEED = int(os.environ.get("SYNCLINE_SEED") or (random.randrange(1 << 30) if IS_FULL else 1))
LEASE_SECONDS = 3

APPLICATION = """
import os, signal, sqlite3, sys
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
db = sqlite3.connect("app.db", isolation_level=None, timeout=60)
db.execute("CREATE TABLE IF NOT EXISTS t (n)")
print((os.getpid(), [n for (n,) in db.execute("SELECT n FROM t")]), flush=True)
for line in sys.stdin:
    db.execute("INSERT INTO t VALUES (?)", [int(line)])
    print(flush=True)
"""


class Container:
    def __init__(self, machine):
        self.machine = machine
        self.process = machine.start(command=[*PYTHON, APPLICATION])
        self.rows = None
        self.written = []
        self.starting = threading.Thread(target=self.read_greeting, daemon=True)
        self.starting.start()

    def read_greeting(self):
        if line := self.process.stdout.readline():
            self.application, self.rows = ast.literal_eval(line)

    def has_started(self, within=PATIENCE):
        self.starting.join(within)
        return self.rows is not None

    def write(self, number):
        print(number, file=self.process.stdin, flush=True)
        assert self.process.stdout.readline()
        self.written.append(number)

    def signal_all(self, sent):
        self.process.send_signal(sent)
        with suppress(ProcessLookupError):
            os.kill(self.application, sent)

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENCE)
        self.log = self.process.stderr.read()
        return self.process.returncode


class Platform:
    def __init__(self, scene):
        self.scene = scene
        self.chance = random.Random(SEED)
        self.store = scene.enter_context(Store())
        self.numbers = iter(range(1 << 30))
        # The rows that an exit with 0 has promised.
        self.promised = set()
        self.container = self.started(Container(self.new_machine()))

    def new_machine(self):
        return in_bucket(self.scene, self.store, f"machine{next(self.numbers)}")

    def started(self, container):
        assert container.has_started(), container.process.stderr.read()
        assert self.promised <= set(container.rows), (
            f"{self.promised - set(container.rows)} were promised, and are lost"
        )
        return container

    def make_store_sick(self, seconds):
        until, chance = time.monotonic() + seconds, random.Random(self.chance.random())
        self.store.fault = lambda _: (503, "SlowDown") if time.monotonic() < until and chance.random() < 0.3 else None

    def deploy(self):
        old = self.container
        ending = self.chance.choice(["term", "term", "term", "kill", "freeze"])
        # The lock of a frozen container keeps its volume.
        keeps_volume = ending != "freeze" and self.chance.random() < 0.4
        machine = old.machine if keeps_volume else self.new_machine()
        new = Container(machine) if self.chance.random() < 0.7 else None
        if self.chance.random() < 0.3:
            self.make_store_sick(0.7)
        for _ in range(self.chance.randrange(3)):
            old.write(next(self.numbers))
        assert not (new and new.has_started(self.chance.random())), "two commands run at once"

        ended_at = time.monotonic()
        if ending == "term":
            assert old.stop() == 0, old.log
            self.promised.update(old.rows + old.written)
        else:
            old.signal_all(signal.SIGKILL if ending == "kill" else signal.SIGSTOP)
        self.container = self.started(new or Container(machine))
        if ending == "freeze":
            # A lease is renewed three times in its life.
            assert time.monotonic() - ended_at >= LEASE_SECONDS / 3, "the new command has not waited"
            old.signal_all(signal.SIGKILL)
        if not keeps_volume:
            old.process.wait()
            shutil.rmtree(old.machine.folder)
        for pipe in (old.process.stdin, old.process.stdout, old.process.stderr):
            pipe.close()


def test_deploys_overlap_no_commands_and_lose_no_promised_row(scene):
    platform = Platform(scene)
    for number in range(DEPLOYS):
        try:
            platform.deploy()
        except AssertionError as error:
            raise AssertionError(f"seed {SEED}, deploy {number}: {error}") from error
    assert platform.promised
