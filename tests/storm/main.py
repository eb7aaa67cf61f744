"""Tests the whole product. Without options, runs the fixed setups. Prints "ok", "skip" or "FAIL" for each setup."""

import argparse
import itertools
import multiprocessing
import os
import random
import shutil
import sys
import textwrap
import threading
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from dataclasses import replace

import known
import pairs
import scenario
from setups import FAILOVERS, FIXED, Setup, draw
from shrinking import shrink


def parse_options():
    parser = argparse.ArgumentParser(prog="tests/storm/run", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--seed", type=int, default=os.environ.get("SYNCLINE_SEED"), help="the first or only seed")
    parser.add_argument("--count", type=int, help="draw this many setups")
    parser.add_argument("--minutes", type=float, help="draw setups for this long")
    parser.add_argument("--setup", action="append", help="run this setup, such as 'leader backup: vacuum+kill'")
    parser.add_argument("--jobs", type=int, default=2, help="how many setups run at once (default: 2)")
    parser.add_argument("--previous", type=os.path.abspath, help="the program of an earlier release, for one node")
    parser.add_argument("--shrink", action="store_true", help="reduce each failing setup")
    parser.add_argument("--strict", action="store_true", help="fail for known faults too")
    parser.add_argument("--pairs", action="store_true", help="list how often each pair of features has met")
    options = parser.parse_args()
    for text in options.setup or []:
        setup = Setup.parse(0, text)
        if not setup.is_valid() or ("previous" in setup and not options.previous):
            parser.error(f"'{text}' has an unknown word, or lacks something that it needs")
    return options


def chosen_setups(options):
    if options.setup:
        seeds = itertools.islice(itertools.count(options.seed or 0), options.count or 1)
        return (Setup.parse(seed, text) for seed in seeds for text in options.setup)
    if options.seed is None and not options.count and not options.minutes:
        return (Setup.parse(0, text) for text in FIXED + FAILOVERS)
    seeds = itertools.count(random.randrange(10**9) if options.seed is None else options.seed)
    if options.minutes:
        end = time.monotonic() + 60 * options.minutes
        seeds = itertools.takewhile(lambda _: time.monotonic() < end, seeds)
    else:
        seeds = itertools.islice(seeds, options.count or 1)
    return (draw(seed, bool(options.previous)) for seed in seeds)


def run(setup, options):
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        return process.submit(scenario.run, setup, options.program, options.previous).result()


def arguments(setup):
    return f"--seed {setup.seed} --setup '{setup}'"


def report(result, options):
    """Returns whether the result is acceptable."""
    outcomes = ", ".join(f"{count} {outcome}" for outcome, count in sorted(result.outcomes.items()))
    title = f"storm: {arguments(result.setup)} ({outcomes}; {result.seconds:.0f} s)"
    explanation = known.explanation(result.setup, result.action, result.violation)
    if not result.violation:
        print(f"ok {title}")
    elif explanation and not options.strict:
        print(f"skip {title} ended at a known fault: {explanation}")
    else:
        details = f"the journal, ledger and logs are in {result.folder}\nat {result.action}: {result.violation}"
        print(f"FAIL {title}\n{textwrap.indent(details, '    ')}")
        return False
    shutil.rmtree(result.folder)
    return True


def reduce_failure(failure, options):
    def still_fails(setup):
        result = run(setup, options)
        shutil.rmtree(result.folder)
        return (result.action, result.kind) == (failure.action, failure.kind)

    for setup in shrink(replace(failure.setup, steps=failure.setup.steps[: failure.steps_begun]), still_fails):
        print(f"storm: still fails with {arguments(setup)}")


def main():
    options = parse_options()
    setups = chosen_setups(options)
    lock = threading.Lock()
    counts = Counter()
    failures = []

    def work():
        while True:
            with lock:
                setup = next(setups, None)
            if setup is None:
                return
            result = run(setup, options)
            with lock:
                counts.update(result.pairs)
                if report(result, options):
                    continue
                failures.append(result)
            if options.shrink:
                reduce_failure(result, options)

    with ThreadPoolExecutor(options.jobs) as pool:
        for job in [pool.submit(work) for _ in range(options.jobs)]:
            job.result()
    pairs.report(counts, options.previous, options.pairs)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
