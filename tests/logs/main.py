"""Finds the tests in test_*.py, runs them one after another, and prints a line for each."""

import argparse
import importlib
import os
import signal
import sys
import textwrap
import time
import traceback
from collections import namedtuple
from contextlib import closing
from pathlib import Path

from scene import Scene, SharedServers
from servers import MYSQL_BIN, Skipped

LOG_LINES = 12

Case = namedtuple("Case", "name test arguments")


def tests_in(groups):
    for group in groups:
        for name, test in vars(importlib.import_module(f"test_{group}")).items():
            if name.startswith("test_"):
                yield f"{group}::{name.removeprefix('test_')}", test


def cases_of(name, test):
    for arguments in getattr(test, "cases", [()]):
        if MYSQL_BIN or "mysql" not in arguments:
            title = " ".join([name, *(getattr(argument, "__name__", str(argument)) for argument in arguments)])
            yield Case(title, test, arguments)


def chosen_cases(filters):
    groups = sorted(file.stem.removeprefix("test_") for file in Path(__file__).parent.glob("test_*.py"))
    if all("::" in text for text in filters):
        groups = [group for group in groups if any(group.endswith(text.split("::")[0]) for text in filters)]
    for name, test in tests_in(groups):
        if getattr(test, "is_in_tier", True):
            yield from (case for case in cases_of(name, test) if any(text in case.name for text in filters))


def describe_failure(scene, error):
    lines = traceback.format_exc().splitlines()
    for title, text in scene.outputs():
        if text:
            lines += [f"-- {title}", *(line[:500] for line in text.splitlines()[-LOG_LINES:])]
    return f"{error!s:.300}\n" + textwrap.indent("\n".join(lines), "    ")


def judge(scene, case):
    """Returns the verdict, and a remark."""
    try:
        remark = case.test(scene, *case.arguments)
        for title, text in scene.outputs():
            assert "panicked" not in text, f"a panic in {title}"
    except Skipped as reason:
        return "skip", str(reason)
    except Exception as error:
        return "FAIL", describe_failure(scene, error)
    return "ok", remark


def run_case(program, shared, case):
    """Returns False if the case fails."""
    began = time.monotonic()
    with Scene(program, shared) as scene:
        verdict, remark = judge(scene, case)
    line = f"{verdict:4} logs {case.name} ({time.monotonic() - began:.1f} s)"
    print(f"{line}: {remark}" if remark else line)
    return verdict != "FAIL"


def main():
    parser = argparse.ArgumentParser(prog="tests/logs/run")
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("filters", nargs="*", default=[""])
    arguments = parser.parse_args()
    cases = list(chosen_cases(arguments.filters))
    if not cases:
        sys.exit(f"FAIL logs: no test of this tier has one of {arguments.filters} in its name")

    # After a signal, the running test still ends its processes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with closing(SharedServers()) as shared:
        results = [run_case(arguments.program, shared, case) for case in cases]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
