"""What an application notices of a replicator beside it, and how late a copy is."""

import argparse
import os
import subprocess
import time
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from statistics import mean, median, quantiles

from bank import Bank, events_after, watch_lags
from figures import cpu_seconds, publish
from node import wait_until
from replicators import Alone, BusyCore, FastLitestream, Litestream, Mirror, SlowMirror
from scene import Scene

Lag = namedtuple("Lag", "p50 p99 cpu")
Rate = namedtuple("Rate", "commits wal_bytes")

TURNS_PER_RUN = 8


class BaselineStopped(Exception):
    """The copy of `litestream restore -f` has stopped following, which happens at high rates."""


class Comparison:
    def __init__(self, settings):
        self.settings = settings
        self.sync = f"+ {settings.delay_us / 1000:g} ms" if settings.delay_us else "native"
        self.litestream = "Litestream " + subprocess.check_output(["litestream", "version"], text=True).strip()

    @contextmanager
    def beside(self, replicator):
        with Scene(self.settings.program, parent=os.environ.get("BENCH_DIR")) as scene:
            bank = scene.remote(Bank, scene.source)
            bank.create(100_000, 120)
            yield bank, replicator(scene)

    def medians(self, measure, replicators, setting):
        """The replicators take turns. Returns the medians of each one's figures."""
        samples = {replicator: [] for replicator in replicators}
        for _ in range(self.settings.runs):
            for replicator in replicators:
                samples[replicator].append(measure(replicator, setting))
        return [runs[0]._make(map(median, zip(*runs, strict=True))) for runs in samples.values()]

    def measure_disturbance(self, replicator):
        with self.beside(replicator) as (bank, _):
            return bank.run_paced(500, 4 * self.settings.seconds)

    def measure_lag(self, replicator, rate):
        with self.beside(replicator) as (bank, running), ThreadPoolExecutor(1) as pool:
            copy = running.start_copy()
            wait_until("the copy is there", lambda: events_after(copy, 0))
            seen = bank.last_event()
            cpu_before = cpu_seconds(running.process)
            began = time.monotonic()
            writing = pool.submit(bank.run_paced, rate, 2 * self.settings.seconds)
            try:
                lags = watch_lags(copy, seen, pool.submit(bank.last_event))
            except TimeoutError as error:
                if replicator is Mirror:
                    raise
                raise BaselineStopped from error
            writing.result()
            cpu = (cpu_seconds(running.process) - cpu_before) / (time.monotonic() - began)
        return Lag(1000 * median(lags), 1000 * quantiles(lags, n=100)[98], 100 * cpu)

    def measure_rates(self, replicators, synchronous):
        """A disk's speed drifts by more than a mirror costs, so the applications take many short turns."""
        turns = {replicator: [] for replicator in replicators}
        random = Random(0)
        with ExitStack() as stack:
            pairs = [stack.enter_context(self.beside(replicator)) for replicator in replicators]
            for bank, _ in pairs:
                bank.query(f"PRAGMA synchronous = {synchronous}")
            for _ in range(TURNS_PER_RUN * self.settings.runs):
                for bank, running in random.sample(pairs, len(pairs)):
                    with running.turn():
                        turns[type(running)].append(Rate(*bank.run_unpaced(self.settings.seconds / 2)))
        return [Rate(mean(rate.commits for rate in rates), rates[-1].wal_bytes) for rates in turns.values()]

    def publish_disturbance(self):
        alone, ours, theirs, fast = map(self.measure_disturbance, [Alone, Mirror, Litestream, FastLitestream])
        publish(
            f"`database is locked` in {2000 * self.settings.seconds:,.0f} transactions, {self.sync}",
            ours.locked,
            f"{theirs.locked} {self.litestream}",
            notes=f"one run; {fast.locked} with Litestream at 10 ms",
        )
        publish(
            f"largest WAL at 500 transactions/s, {self.sync}",
            wal_size(ours),
            f"{wal_size(alone)} alone",
            alone.wal_bytes / ours.wal_bytes,
            f"one run; {wal_size(theirs)} with Litestream, {wal_size(fast)} at 10 ms",
        )

    def publish_lag(self, rate):
        what = f"lag to a copy at {rate:,} transactions/s, {self.sync}"
        try:
            ours, theirs = self.medians(self.measure_lag, [Mirror, FastLitestream], rate)
        except BaselineStopped:
            [ours] = self.medians(self.measure_lag, [Mirror], rate)
            publish(
                what, f"p50 {ours.p50:.1f} ms", "", notes=f"p99 {ours.p99:.0f} ms; Litestream's copy stopped following"
            )
            return
        publish(
            what,
            f"p50 {ours.p50:.1f} ms",
            f"p50 {theirs.p50:.1f} ms Litestream at 10 ms",
            theirs.p50 / ours.p50,
            f"p99 {ours.p99:.0f} ms against {theirs.p99:.0f} ms",
        )
        publish(
            f"the replicator's CPU at {rate:,} transactions/s, {self.sync}",
            f"{ours.cpu:.1f} % of a core",
            f"{theirs.cpu:.1f} % Litestream at 10 ms",
            theirs.cpu / ours.cpu,
        )

    def publish_rate(self, synchronous):
        alone, ours, slow, busy = self.measure_rates([Alone, Mirror, SlowMirror, BusyCore], synchronous)
        publish(
            f"the application at full speed, `synchronous = {synchronous}`, {self.sync}",
            f"{ours.commits:,.0f}/s",
            f"{alone.commits:,.0f}/s alone",
            ours.commits / alone.commits,
            f"WAL {wal_size(ours)}; {slow.commits / alone.commits:.2f} at {SlowMirror.interval} "
            f"(WAL {wal_size(slow)}); {busy.commits / alone.commits:.2f} beside a busy loop",
        )


def wal_size(outcome):
    return f"{outcome.wal_bytes / 1e6:.1f} MB"


def main():
    parser = argparse.ArgumentParser(prog="bench/mirror/run beside", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--delay-us", type=int, default=0, help="added to each fsync, except Litestream's")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="scales each measurement")
    settings = parser.parse_args()
    if settings.delay_us:
        shim = subprocess.check_output([Path(__file__).parents[2] / "tests/shim/build"], text=True).strip()
        os.environ.update(LD_PRELOAD=shim, SHIM_DELAY_US=str(settings.delay_us))

    comparison = Comparison(settings)
    comparison.publish_disturbance()
    for rate in (100, 1000):
        comparison.publish_lag(rate)
    for synchronous in ("NORMAL", "FULL"):
        comparison.publish_rate(synchronous)


if __name__ == "__main__":
    main()
