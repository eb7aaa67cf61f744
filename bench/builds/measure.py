"""Compares builds of the program by the instructions, or the processor time, that the same work takes.

The workloads are those of the shop in packaging/pgo, so the figures would flatter a build with PGO.
"""

import argparse
import re
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from random import Random

import shop
from train import free_ports, url

START_SECONDS = 300
CLOCK_ROUNDS = 7
# Without valgrind, a workload needs this many times the requests to outlast the clock's resolution.
CLOCK_SCALE = 10
# A node's periodic work can double the cost of the run that it falls into, so the cheapest run counts.
REPEATS = 3

# Each workload, with the number of its runs.
REQUESTS: dict[str, tuple[shop.Workload, int]] = {
    "point reads": (shop.look_up, 1000),
    "50 rows and a join": (shop.browse, 100),
    "inserts": (shop.record, 500),
    "transactions": (partial(shop.order, "BEGIN IMMEDIATE"), 100),
    "concurrent transactions": (partial(shop.order, "BEGIN CONCURRENT"), 100),
}
COMMANDS = {
    "sync --create": ["sync", "shop.db", "./copy.db", "--create"],
    "diff": ["diff", "shop.db", "copy.db"],
}


class Instructions:
    """Counts in user space, in all threads."""

    scale = 1

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.prefix = ["valgrind", "--quiet", "--tool=callgrind", f"--callgrind-out-file={folder}/counts.%p"]

    def of_running(self, pid: int) -> float:
        subprocess.run(["callgrind_control", "--dump", str(pid)], check=True, capture_output=True)
        return self.total(f"counts.{pid}.*")

    def of_ended(self) -> float:
        return self.total("counts.*")

    def total(self, pattern: str) -> float:
        texts = [file.read_text(errors="replace") for file in self.folder.glob(pattern)]
        return sum(int(count) for text in texts for count in re.findall(r"^summary: (\d+)", text, re.MULTILINE))


class ProcessorTime:
    scale = CLOCK_SCALE

    def __init__(self) -> None:
        self.prefix: list[str] = []

    def of_running(self, pid: int) -> float:
        # This is how Linux numbers the clock that clock_getcpuclockid(3) returns.
        return time.clock_gettime(~pid << 3 | 2)

    def of_ended(self) -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime


Meter = Instructions | ProcessorTime


@contextmanager
def node(program: Path, meter: Meter, folder: Path) -> Iterator[tuple[int, int]]:
    """Yields the process and the port of a private node."""
    port, admin_port = free_ports(2)
    addresses = ["--listen", f"127.0.0.1:{port}", "--admin-listen", f"127.0.0.1:{admin_port}"]
    process = subprocess.Popen([*meter.prefix, program, "serve", *addresses], cwd=folder, stderr=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + START_SECONDS
        while subprocess.run([program, "status", url(admin_port)], capture_output=True).returncode != 0:
            if process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"the node of {program} did not start")
            time.sleep(0.5)
        yield process.pid, port
    finally:
        process.kill()
        process.wait()


def cost_of(request: shop.Workload, times: int, meter: Meter, pid: int, port: int) -> float:
    choices = Random(0)
    before = meter.of_running(pid)
    with closing(shop.Client(port)) as client:
        for _ in range(times * meter.scale):
            request(client, choices)
    return meter.of_running(pid) - before


def measure(program: Path, by_clock: bool) -> dict[str, float]:
    costs = {}
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        shop.write_files(folder)
        meter: Meter = ProcessorTime() if by_clock else Instructions(folder)
        run = partial(subprocess.run, cwd=folder, check=True, capture_output=True)
        for workload, arguments in COMMANDS.items():
            before = meter.of_ended()
            run([*meter.prefix, program, *arguments])
            costs[workload] = meter.of_ended() - before
        with node(program, meter, folder) as (pid, port):
            before = meter.of_running(pid)
            run([program, "import", url(port), "--sqlite", "shop.db"])
            costs["import"] = meter.of_running(pid) - before
            for workload, (request, times) in REQUESTS.items():
                costs[workload] = min(cost_of(request, times, meter, pid, port) for _ in range(REPEATS))
    return costs


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/builds/run", description=__doc__)
    parser.add_argument("--clock", action="store_true", help="take the processor time instead of instructions")
    parser.add_argument("baseline", type=Path)
    parser.add_argument("programs", type=Path, nargs="+")
    arguments = parser.parse_args()
    programs = [program.resolve() for program in (arguments.baseline, *arguments.programs)]
    # The programs take turns, so that a slow minute affects them all.
    rounds = [
        [measure(program, arguments.clock) for program in programs]
        for _ in range(CLOCK_ROUNDS if arguments.clock else 1)
    ]
    print("| workload |", " | ".join(map(str, arguments.programs)), "|")
    print("| --- |" + " --: |" * len(arguments.programs))
    for workload in rounds[0][0]:
        rates = [
            statistics.median(costs[0][workload] / costs[index][workload] for costs in rounds)
            for index in range(1, len(programs))
        ]
        print(f"| {workload} |", " | ".join(f"{rate:.2f}" for rate in rates), "|")


if __name__ == "__main__":
    main()
