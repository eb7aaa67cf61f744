"""Finds the tests in test_*.py, runs several at once, and prints a line for each."""

import argparse
import importlib
import os
import signal
import sys
import textwrap
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import batches
from library import NEWEST, dotted
from scene import Scene, Skipped


@dataclass
class Case:
    name: str
    test: Callable
    version: tuple = NEWEST
    parent: str | None = None  # Of its folder.


def scripted_tests():
    for file in sorted(Path(__file__).parent.glob("test_*.py")):
        for name, test in vars(importlib.import_module(file.stem)).items():
            if name.startswith("test_"):
                yield f"{file.stem.removeprefix('test_')}::{name.removeprefix('test_')}", test


def all_cases():
    for name, test in scripted_tests():
        for version in getattr(test, "versions", []):
            yield Case(f"{name} on {dotted(version)}", test, version)
        if not hasattr(test, "versions"):
            yield Case(name, test)
    for seeds in batches.seeds():
        name = f"random::programs SYNCLINE_SEED={seeds[0]} SYNCLINE_PROGRAMS={len(seeds)}"
        yield Case(name, partial(batches.run, seeds), parent=batches.memory_folder())


def describe_nodes(scene):
    lines = []
    for node in scene.nodes:
        lines += [f"-- {node.folder.name}", *node.log().splitlines()[-10:]]
        with suppress(Exception):
            status = node.status()
            lines.append(str({key: status.get(key) for key in ("state", "note", "position", "mirror")}))
    return "\n".join(lines)


def judge(program, case):
    """Returns the verdict, and what to say about it."""
    with Scene(program, case.version, case.parent) as scene:
        try:
            remark = case.test(scene)
            for node in scene.nodes:
                assert "panicked" not in node.log(), f"{node.folder.name} panicked"
                # The next round compares every row, so the copies alone would hide a wrong walk of the pages.
                if not case.name.startswith("files::"):
                    assert "SOURCE_DAMAGED" not in node.log(), f"{node.folder.name} said SOURCE_DAMAGED of a sound file"
        except Skipped as reason:
            return "skip", str(reason)
        except Exception:
            return "FAIL", "\n" + textwrap.indent(traceback.format_exc() + describe_nodes(scene), "    ")
    return "ok", remark


def run_case(program, case):
    began = time.monotonic()
    verdict, remark = judge(program, case)
    line = f"{verdict:4} mirror {case.name} ({time.monotonic() - began:.1f} s)"
    return f"{line}: {remark}" if remark else line


def main():
    parser = argparse.ArgumentParser(prog="tests/mirror/run")
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("filter", nargs="?", default="")
    arguments = parser.parse_args()
    cases = [case for case in all_cases() if arguments.filter in case.name]
    if not cases:
        sys.exit(f"FAIL mirror: no test has {arguments.filter!r} in its name")

    # After a signal, the running tests still end their processes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    pool = ThreadPoolExecutor(min(os.cpu_count() + 1, 8))
    has_failed = False
    try:
        for done in as_completed([pool.submit(run_case, arguments.program, case) for case in cases]):
            print(done.result(), flush=True)
            has_failed |= done.result().startswith("FAIL")
    finally:
        pool.shutdown(cancel_futures=True)
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
