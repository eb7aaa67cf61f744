"""A seeded platform deploys an application again and again, and checks what its containers were told."""

import ast
import os
import random
import shutil
import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

from node import PATIENCE
from store import Store
from test_containers import in_bucket
from test_run import PYTHON

IS_FULL = bool(os.environ.get("SYNCLINE_ALL") or os.environ.get("SYNCLINE_LONG"))
DEPLOYS = int(os.environ.get("SYNCLINE_ROUNDS") or (200 if IS_FULL else 15))
SEED = int(os.environ.get("SYNCLINE_SEED") or (random.randrange(1 << 30) if IS_FULL else 1))
LEASE_SECONDS = 3

APPLICATION = """
import os, signal, sqlite3, sys, threading
# A handler would miss a signal that arrives just before a read.
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
threading.Thread(target=lambda: (signal.sigwait([signal.SIGTERM]), os._exit(0)), daemon=True).start()
db = sqlite3.connect("app.db", isolation_level=None, timeout=60)
db.execute("CREATE TABLE IF NOT EXISTS t (n)")
print((os.getpid(), [n for (n,) in db.execute("SELECT n FROM t")]), flush=True)
for line in sys.stdin:
    db.execute("INSERT INTO t VALUES (?)", [int(line)])
    print(flush=True)
"""


def describe_process(pid):
    """The state of each thread, and what it waits for in the kernel."""
    threads = []
    for thread in Path(f"/proc/{pid}/task").glob("*"):
        with suppress(OSError):
            status = dict(line.split(":\t", 1) for line in (thread / "status").read_text().splitlines())
            threads.append(f"{status['Name']} {status['State']} in {(thread / 'wchan').read_text()}")
    return "; ".join(threads) or "gone"


class Container:
    def __init__(self, machine):
        self.machine = machine
        self.process = machine.start(command=[*PYTHON, APPLICATION])
        self.application = self.rows = None
        self.written = []
        self.starting = threading.Thread(target=self.read_greeting, daemon=True)
        self.starting.start()
        self.log = []
        self.logging = threading.Thread(target=self.log.extend, args=[self.process.stderr], daemon=True)
        self.logging.start()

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
        if self.application:
            with suppress(ProcessLookupError):
                os.kill(self.application, sent)

    def stop(self):
        self.process.terminate()
        return self.process.wait(PATIENCE)

    def describe(self):
        self.logging.join(0.1)
        return (
            f"-- {self.machine.folder.name}\n"
            f"run (exit code {self.process.poll()}): {describe_process(self.process.pid)}\n"
            f"application: {describe_process(self.application) if self.application else 'not started'}\n"
            + "".join(self.log)
        )

    def close(self):
        self.process.wait(PATIENCE)
        self.logging.join(PATIENCE)
        for pipe in (self.process.stdin, self.process.stdout, self.process.stderr):
            pipe.close()


class Platform:
    def __init__(self, scene):
        self.scene = scene
        self.chance = random.Random(SEED)
        self.store = scene.enter_context(Store())
        self.numbers = iter(range(1 << 30))
        # The rows that an exit with 0 has promised.
        self.promised = set()
        # The current container, and during a deploy its successor.
        self.containers = []

    def launch(self, machine):
        self.containers.append(Container(machine))
        return self.containers[-1]

    def new_machine(self):
        return in_bucket(self.scene, self.store, f"machine{next(self.numbers)}")

    def check_start(self, container):
        assert container.has_started(), "the command has not started"
        assert self.promised <= set(container.rows), (
            f"{self.promised - set(container.rows)} were promised, and are lost"
        )

    def make_store_sick(self, seconds):
        until, chance = time.monotonic() + seconds, random.Random(self.chance.random())
        self.store.fault = lambda _: (503, "SlowDown") if time.monotonic() < until and chance.random() < 0.3 else None

    def deploy(self):
        (old,) = self.containers
        ending = self.chance.choice(["term", "term", "term", "kill", "freeze"])
        # The lock of a frozen container keeps its volume.
        keeps_volume = ending != "freeze" and self.chance.random() < 0.4
        machine = old.machine if keeps_volume else self.new_machine()
        new = self.launch(machine) if self.chance.random() < 0.7 else None
        if self.chance.random() < 0.3:
            self.make_store_sick(0.7)
        for _ in range(self.chance.randrange(3)):
            old.write(next(self.numbers))
        assert not (new and new.has_started(self.chance.random())), "two commands run at once"

        ended_at = time.monotonic()
        if ending == "term":
            assert old.stop() == 0, "the stop has failed"
            self.promised.update(old.rows + old.written)
        else:
            old.signal_all(signal.SIGKILL if ending == "kill" else signal.SIGSTOP)
        self.check_start(new or self.launch(machine))
        if ending == "freeze":
            # A lease is renewed three times in its life.
            assert time.monotonic() - ended_at >= LEASE_SECONDS / 3, "the new command has not waited"
            old.signal_all(signal.SIGKILL)
        old.close()
        self.containers.remove(old)
        if not keeps_volume:
            shutil.rmtree(old.machine.folder)


def test_deploys_overlap_no_commands_and_lose_no_promised_row(scene):
    platform = Platform(scene)
    deploys = 0
    try:
        platform.check_start(platform.launch(platform.new_machine()))
        while deploys < DEPLOYS:
            platform.deploy()
            deploys += 1
    except Exception as error:
        described = "\n".join(container.describe() for container in platform.containers)
        raise AssertionError(f"seed {SEED}, deploy {deploys}: {error!r}\n{described}") from error
    finally:
        # A frozen application would keep the log's pipe open.
        for container in platform.containers:
            container.signal_all(signal.SIGKILL)
    assert platform.promised
