"""Whether the cost of a commit, and the mirror's memory, grow with the file. Rows have about 1 KB."""

import argparse
import os
import shutil
import sys
import time
from collections import namedtuple
from statistics import median

from bank import Bank
from figures import cpu_seconds, peak_mebibytes, publish
from node import wait_until
from scene import Scene

Figures = namedtuple("Figures", "load commit_ms commit_cpu_ms commit_kib scan memory restart")

SMALL_MEGABYTES = 100
COMMITS = 1000
PATIENCE = 3600


def catch_up(mirror):
    wait_until("the mirror has read the source", mirror.force_round, PATIENCE)


def start(mirror):
    """Returns the seconds until the copy equals the source."""
    began = time.monotonic()
    mirror.spawn()
    catch_up(mirror)
    return time.monotonic() - began


def measure_commits(bank, mirror):
    """Returns a round's milliseconds, its milliseconds of CPU, and the KiB that it reads."""
    read_before = mirror.status()["mirror"]["read_bytes"]
    cpu_before = cpu_seconds(mirror.process)
    times = []
    for _ in range(COMMITS):
        assert bank.transact()
        began = time.monotonic()
        mirror.force_round()
        times.append(time.monotonic() - began)
    cpu = cpu_seconds(mirror.process) - cpu_before
    read = mirror.status()["mirror"]["read_bytes"] - read_before
    return 1000 * median(times), 1000 * cpu / COMMITS, read / 1024 / COMMITS


def measure_scan(bank, mirror):
    """Truncates the WAL before the mirror has read it. Returns GB/s."""
    catch_up(mirror)
    before = mirror.status()["mirror"]
    with mirror.stalled():
        assert bank.transact()
        assert bank.query("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]
    catch_up(mirror)
    after = mirror.status()["mirror"]
    assert after["scans"] != before["scans"]
    return (after["read_bytes"] - before["read_bytes"]) / (after["busy_ms"] - before["busy_ms"]) / 1e6


def measure(program, megabytes):
    with Scene(program, parent=os.environ.get("BENCH_DIR")) as scene:
        if shutil.disk_usage(scene.folder).free < 3e6 * megabytes:
            sys.exit(f"{scene.folder.parent} needs {3 * megabytes} MB of free space: set BENCH_DIR or --megabytes")
        bank = scene.remote(Bank, scene.source)
        bank.create(1000 * megabytes, 1000)
        mirror = scene.unstarted_mirror({"heal": {"full_every": "24h"}}, every="1ms")
        load = start(mirror)
        wait_until("the first recount has ended", lambda: int(mirror.status()["verified"]) > 0, PATIENCE)
        commits = measure_commits(bank, mirror)
        scan = median(measure_scan(bank, mirror) for _ in range(3))
        memory = peak_mebibytes(mirror.process)
        mirror.stop()
        restart = start(mirror)
        return Figures(load, *commits, scan, max(memory, peak_mebibytes(mirror.process)), restart)


def main():
    parser = argparse.ArgumentParser(prog="bench/mirror/run sizes", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--megabytes", type=int, default=10_000)
    settings = parser.parse_args()
    large = measure(settings.program, settings.megabytes)
    small = measure(settings.program, SMALL_MEGABYTES)

    def compare(what, form, ratio=None):
        baseline = f"{form.format(small)} at {SMALL_MEGABYTES} MB"
        publish(f"{settings.megabytes / 1000:g} GB: {what}", form.format(large), baseline, ratio)

    compare("a small commit, until a linearizable read", "p50 {.commit_ms:.2f} ms", small.commit_ms / large.commit_ms)
    compare("CPU for both", "{.commit_cpu_ms:.2f} ms", small.commit_cpu_ms / large.commit_cpu_ms)
    compare("pages read for them", "{.commit_kib:.0f} KiB", small.commit_kib / large.commit_kib)
    compare("a scan", "{.scan:.2f} GB/s", large.scan / small.scan)
    compare("peak memory", "{.memory:.0f} MiB")
    compare("the first load", "{.load:.1f} s")
    compare("a restart, until the copy is current", "{.restart:.1f} s")


if __name__ == "__main__":
    main()
