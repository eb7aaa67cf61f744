"""Seeded faults against an application behind a published port. Its clients record every answer, reads too."""

import itertools
import json
import os
import random
import signal
import subprocess
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException

from node import PATIENCE, wait_until
from published import cluster, single, wait_until_whole
from scene import assert_raises
from store import Store
from test_platform import IS_FULL, SEED

# After each fault alone, pairs of them follow for so long.
SECONDS = float(os.environ.get("SYNCLINE_SECONDS") or (1800 if os.environ.get("SYNCLINE_LONG") else 120 * IS_FULL))
CLIENTS = 4
# Longer than a lease, so that another machine takes over.
LONG_FAULT = 4.5
# A node whose command keeps failing pauses for up to a minute.
RECOVERY = 3 * PATIENCE


class Clients:
    """What the clients were told."""

    def __init__(self, ports):
        self.ports = ports
        self.written, self.shown, self.refused, self.stale = {}, set(), set(), []
        self.highest = self.unknown = 0
        self.lock = threading.Lock()
        self.is_done = threading.Event()
        self.threads = [threading.Thread(target=self.work, args=[it], daemon=True) for it in range(CLIENTS)]
        for thread in self.threads:
            thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.is_done.set()
        for thread in self.threads:
            thread.join()

    def work(self, client):
        chance = random.Random(client)
        for count in itertools.count():
            if self.is_done.wait(0.04):
                return
            # A request at a frozen machine must not keep a client from the others. It gets its own thread to wait in.
            name = f"{client}-{count}" if chance.random() < 0.5 else None
            request = threading.Thread(target=self.ask, args=[chance.choice(self.ports), name], daemon=True)
            request.start()
            request.join(0.5)

    def ask(self, port, name):
        highest_before = self.highest
        try:
            with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
                connection.request("POST" if name else "GET", f"/write/{name}" if name else "/latest")
                response = connection.getresponse()
                answer = json.loads(response.read())
        except OSError, HTTPException, ValueError:
            return
        with self.lock:
            if response.status != 200:
                assert response.status == 503, answer
                if answer["error"]["code"] == "NOT_READY":
                    self.refused.add(name)
                else:
                    self.unknown += 1
                return
            rows = [(answer, name)] if name else [tuple(row) for row in answer]
            newest = rows[0][0] if rows else 0
            if newest < highest_before + bool(name):
                self.stale.append((name, newest, highest_before))
            self.highest = max(self.highest, newest)
            self.shown.update(rows)
            if name:
                self.written[name] = answer

    def check(self, read_all):
        with self.lock:
            written, shown, refused = dict(self.written), set(self.shown), set(self.refused)
        final = read_all()
        orders, jobs = ({tuple(row) for row in final[table]} for table in ("orders", "jobs"))
        runs = Counter(name for _, name in orders)
        answered = {(number, name) for name, number in written.items()}
        violations = {
            "answered writes are missing": sorted(answered - (orders & jobs)),
            "rows were shown, and have vanished": sorted(shown - orders),
            "requests ran twice": [name for name, count in runs.items() if count > 1],
            "refused requests ran": sorted(refused & set(runs)),
            "jobs have outlived their rows": sorted(jobs - orders),
            "answers were stale": self.stale,
        }
        found = [f"{len(cases)} {what}: {cases[:5]}" for what, cases in violations.items() if cases]
        assert not found, "; ".join(found)


class Faults:
    """Each fault is a context, which ends with its repair."""

    def __init__(self, scene, machines, chance, store=None):
        self.scene, self.machines, self.chance, self.store = scene, machines, chance, store

    def all(self):
        both = [self.kill_command, self.kill_run, self.kill_machine, self.freeze_command, self.freeze_run]
        both += [self.freeze_machine, self.cut_off, self.lose_power, self.wipe, self.terminate]
        return [*both, self.make_store_sick if self.store else self.promote]

    def restart_ended(self):
        """As a service manager would."""
        for machine in self.machines:
            if machine.process.poll() is not None:
                machine.start()

    def active(self):
        """A machine that runs the application, or else any."""
        running = (it for it in self.machines if any(pid != it.process.pid for pid in it.processes()))
        return next(running, self.machines[0])

    @contextmanager
    def signalled(self, machine, number, **whom):
        machine.signal(number, **whom)
        yield
        machine.signal(signal.SIGCONT)

    def kill_command(self, machine):
        return self.signalled(machine, signal.SIGKILL, run=False)

    def kill_run(self, machine):
        return self.signalled(machine, signal.SIGKILL, command=False)

    def kill_machine(self, machine):
        return self.signalled(machine, signal.SIGKILL)

    def freeze_command(self, machine):
        return self.signalled(machine, signal.SIGSTOP, run=False)

    def freeze_run(self, machine):
        return self.signalled(machine, signal.SIGSTOP, command=False)

    def freeze_machine(self, machine):
        return self.signalled(machine, signal.SIGSTOP)

    def terminate(self, machine):
        return self.signalled(machine, signal.SIGTERM, command=False)

    @contextmanager
    def cut_off(self, machine):
        incoming = [link for other in self.machines for link in other.links if link.target == machine.node_port]
        for link in machine.links + incoming:
            link.is_up.clear()
        yield
        for link in machine.links + incoming:
            link.is_up.set()

    @contextmanager
    def lose_power(self, machine):
        machine.lose_power()
        yield

    @contextmanager
    def wipe(self, machine):
        machine.wipe()
        yield

    @contextmanager
    def promote(self, machine):
        successor = self.chance.choice([it for it in self.machines if it is not machine])
        words = [self.scene.program, "promote", successor.admin, "--database", "main"]
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as promotion:
            yield
            promotion.kill()

    @contextmanager
    def make_store_sick(self, _):
        share, chance = self.chance.choice([0.3, 1]), random.Random(self.chance.random())

        def fault(_):
            if chance.random() < share:
                return chance.choice([(503, "SlowDown"), (500, "InternalError"), None]) or time.sleep(LONG_FAULT)
            return None

        self.store.fault = fault
        yield
        self.store.fault = lambda _: None


def survive_faults(scene, machines, store=None):
    chance = random.Random(SEED)
    faults = Faults(scene, machines, chance, store)
    history = []

    def recover():
        wanted = len(clients.written) + 5

        def has_progress():
            faults.restart_ended()
            return len(clients.written) >= wanted

        wait_until("writes are answered again", has_progress, RECOVERY)

    def read_all():
        def read():
            faults.restart_ended()
            return faults.active().ask("/all")

        return wait_until("the rows are read", read, RECOVERY)

    def suffer(*chosen):
        # A cluster survives the loss of one disk at a time.
        if faults.wipe in chosen and not store:
            wait_until("all nodes run", lambda: [faults.restart_ended(), *(it.status() for it in machines)], RECOVERY)
            wait_until_whole(scene, machines[0])
        victims = [faults.active(), chance.choice(machines)]
        history.append(" + ".join(f"{it.__name__} {victim.name}" for it, victim in zip(chosen, victims, strict=False)))
        with ExitStack() as repairs:
            for fault, victim in zip(chosen, victims, strict=False):
                repairs.enter_context(fault(victim))
                time.sleep(chance.choice([0, 0.1, 1.5]) * (len(chosen) - 1))
            is_silent = any(it.__name__.startswith(("freeze_r", "freeze_m", "cut", "make")) for it in chosen)
            time.sleep(chance.choice([0.2, 1.5, LONG_FAULT]) if len(chosen) > 1 else LONG_FAULT if is_silent else 0.3)
        recover()

    for machine in machines:
        machine.start()
    try:
        with Clients([it.port for it in machines]) as clients:
            recover()
            for fault in chance.sample(faults.all(), len(faults.all())):
                suffer(fault)
            ends_at = time.monotonic() + SECONDS
            while time.monotonic() < ends_at:
                suffer(*chance.sample(faults.all(), 2))
                clients.check(read_all)
        clients.check(read_all)
    except AssertionError as error:
        raise AssertionError(f"SYNCLINE_SEED={SEED}, after {history[-4:]}: {error}") from error
    writes = f"{len(clients.written)} answered writes, {clients.unknown} unknown"
    return f"SYNCLINE_SEED={SEED}: {len(history)} faults, {writes}"


def test_a_cluster_loses_no_answer(scene):
    machines = cluster(scene)
    for machine in machines:
        machine.use_shim()
        for other in machines:
            if other is not machine:
                machine.link_to(other.node_port)
    return survive_faults(scene, machines)


def test_a_machine_and_its_standby_lose_no_answer(scene):
    store = scene.enter_context(Store())
    machines = [single(scene, store.location, name) for name in "ab"]
    for machine in machines:
        machine.settings += ["--wait", "forever"]
        machine.use_shim()
        machine.link_to(store.server_port)
    return survive_faults(scene, machines, store)


def test_the_check_sees_clients_that_go_past_the_gate(scene):
    store = scene.enter_context(Store())
    machine = single(scene, store.location)
    machine.use_shim()
    link = machine.link_to(store.server_port)
    machine.start().wait_for_answer()
    link.is_up.clear()
    with Clients([machine.application_port]) as clients:
        wait_until("writes are answered", lambda: len(clients.written) >= 5)
        machine.wipe()
    successor = single(scene, store.location, "b").start()
    assert_raises(
        AssertionError, "answered writes are missing", clients.check, lambda: successor.wait_for_answer("/all")
    )
