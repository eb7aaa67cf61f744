"""Runs a batch of random programs beside one mirror node, which is stalled, killed and restarted meanwhile."""

import os
import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

from library import dotted, snapshot
from node import version_of, wait_until
from program import Program, version_for
from scene import assert_intact

BATCH_SIZE = 8
STEPS = 40
FAULTS = 5
# An application may be waiting for the stalled mirror, so a fault also ends by time.
LONGEST_FAULT = 0.3


def seeds():
    """One range of seeds for each batch. Only a long run draws new ones, which can also find bugs of old SQLites."""
    is_long = os.environ.get("SYNCLINE_LONG")
    usual = 2000 if is_long else 64 if os.environ.get("SYNCLINE_ALL") else 16
    count = int(os.environ.get("SYNCLINE_PROGRAMS", usual))
    first = int(os.environ.get("SYNCLINE_SEED", Random().randrange(10**6) if is_long else 0))
    every = range(first, first + count)
    return [every[start : start + BATCH_SIZE] for start in range(0, count, BATCH_SIZE)]


def memory_folder():
    has_room = os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").free > 2 << 30
    return "/dev/shm" if has_room else None


def run(seeds, scene):
    batch = Batch(seeds, scene)
    with ThreadPoolExecutor(len(seeds)) as pool:
        drivers = {seed: pool.submit(batch.drive, seed) for seed in seeds}
        batch.inject_faults(Random(seeds[0]))
    commits = 0
    failures = []
    for seed, driver in drivers.items():
        try:
            driver.result()
            commits += batch.check(seed)
        except Exception as error:
            failures.append(f"seed {seed}, on {dotted(version_for(seed))}: {type(error).__name__}: {error}")
            failures.append(f"without a mirror: {run_alone(seed, scene)}")
    assert not failures, "\n".join(failures)
    return f"{commits} commits"


def run_alone(seed, scene):
    """Says whether the program's own SQLite fails or damages the file. The newest one checks more than the old ones."""
    source = scene.folder / f"alone{seed}.db"
    program = scene.remote(Program, source, seed)
    program.create()
    for step in range(STEPS):
        try:
            program.step()
            with snapshot(source) as file:
                assert_intact(file)
        except Exception as error:
            return f"step {step} fails too: {error}"
    return "it passes"


def name_of(seed):
    return f"seed{seed}"


class Batch:
    def __init__(self, seeds, scene):
        self.scene = scene
        self.steps_done = dict.fromkeys(seeds, 0)
        self.progress = threading.Condition()
        self.is_faulty = False
        self.programs = {}
        self.mirror = scene.node("mirror", {})
        self.follower = scene.node("follower", {})
        for seed in seeds:
            self.add_program(seed)
        self.mirror.start()
        for seed in seeds:
            self.force_round(seed)
        self.follower.start()
        for seed in seeds:
            scene.wait_for_follower(self.mirror, self.follower, name_of(seed))
        self.first_copies = {seed: self.follower.copies_taken(name_of(seed)) for seed in seeds}

    def add_program(self, seed):
        name = name_of(seed)
        source = self.scene.folder / f"{name}.db"
        self.programs[seed] = self.scene.remote(Program, source, seed)
        self.programs[seed].create()
        random = Random(f"options {seed}")
        options = {
            "source": source,
            "every": random.choice(["2ms", "10ms"]),
            "linger": random.choice(["10ms", "1s"]),
            "max_delete": "100%",
        }
        self.mirror.databases[name] = {"preset": "mirror", "mirror": options, "read_connections": 1}
        self.follower.databases[name] = {"follow": [self.mirror.url], "read_connections": 1}

    def force_round(self, seed):
        position = wait_until("a linearizable read succeeds", lambda: self.mirror.force_round(name_of(seed)))
        self.programs[seed].note_forced_round(version_of(position))

    def drive(self, seed):
        """Waits for the mirror now and then. On a busy machine it would otherwise make few commits."""
        random = Random(f"reads {seed}")
        try:
            for step in range(STEPS):
                self.programs[seed].step()
                self.report(seed, step)
                if random.random() < 0.25 and not self.is_faulty:
                    self.force_round(seed)
        finally:
            self.report(seed, STEPS)

    def report(self, seed, steps):
        with self.progress:
            self.steps_done[seed] = steps
            self.progress.notify()

    def mean_steps(self):
        return sum(self.steps_done.values()) / len(self.steps_done)

    def wait_for_step(self, step, timeout=None):
        with self.progress:
            self.progress.wait_for(lambda: self.mean_steps() >= min(step, STEPS), timeout)

    def inject_faults(self, random):
        for step in sorted(random.sample(range(STEPS), FAULTS)):
            self.wait_for_step(step)
            until = self.mean_steps() + random.uniform(0, 3)
            end_process = random.choice([None, None, None, self.mirror.kill, self.mirror.kill, self.mirror.stop])
            self.is_faulty = True
            if end_process:
                end_process()
                self.wait_for_step(until, LONGEST_FAULT)
                self.is_faulty = False
                self.mirror.start()
            else:
                with self.mirror.stalled():
                    self.wait_for_step(until, LONGEST_FAULT)
                self.is_faulty = False

    def check(self, seed):
        name = name_of(seed)
        program = self.programs[seed]
        # No round is forced here: the mirror has to notice the last commit by itself.
        wait_until("the last state has arrived", lambda: program.check_copy(self.mirror.copy_path(name)))
        self.force_round(seed)
        commits = program.check_log(self.mirror.copy_path(name))
        self.scene.wait_for_follower(self.mirror, self.follower, name)
        program.check_copy(self.follower.copy_path(name))
        assert self.follower.status(name)["mismatches"] == 0, "the follower's digest differed after a commit"
        # A follower may have a commit that the killed mirror had not stored yet. It cannot undo a DROP from its log.
        undone_drops = re.findall(f"database={name} why=.*destroyed", self.follower.log())
        further_copies = self.follower.copies_taken(name) - self.first_copies[seed]
        assert further_copies <= len(undone_drops), "the follower needed another copy"
        assert f"differs from its copy database={name} " not in self.mirror.log(), "a recount found a difference"
        program.check_own_file()
        return commits
