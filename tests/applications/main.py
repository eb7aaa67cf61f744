"""Runs the tests whose names contain the first argument, one after another."""

import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from pathlib import Path

import test_defaults
import test_failover
import test_published
import test_restore
import test_tools
from failover import Failover
from workspace import Skip, Workspace

LOG_LINES = 25


def all_tests():
    """Yields each test's name, its function, and the transaction mode if it takes a `Failover`."""
    for name, test in vars(test_failover).items():
        if name.startswith("test_"):
            for mode in ("serial", "concurrent"):
                yield f"failover::{name.removeprefix('test_')}::{mode}", test, mode
    groups = {"defaults": test_defaults, "tools": test_tools, "restore": test_restore, "published": test_published}
    for group, module in groups.items():
        for name, test in vars(module).items():
            if name.startswith("test_"):
                yield f"{group}::{name.removeprefix('test_')}", test, None


def print_logs(folder):
    for log in sorted(folder.glob("*.log")):
        lines = [line for line in log.read_text(errors="replace").splitlines() if "audit:" not in line]
        if lines:
            print(f"--- {log.name}", *lines[-LOG_LINES:], sep="\n    ")


def run(name, test, mode):
    """Returns False if the test fails."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        workspace = Workspace(stack, Path(folder))
        try:
            summary = test(Failover(workspace, mode) if mode else workspace)
        except Skip as reason:
            print(f"skip applications {name}: {reason}")
        except Exception as error:
            print(f"FAIL applications {name}: {error}")
            traceback.print_exc(file=sys.stdout)
            print_logs(workspace.folder)
            return False
        else:
            print(f"ok   applications {name} ({time.monotonic() - began:.0f} s): {summary}")
    return True


def main(wanted=""):
    results = [run(name, test, mode) for name, test, mode in all_tests() if wanted in name]
    if not results:
        sys.exit(f"FAIL applications: no test has {wanted!r} in its name")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main(*sys.argv[1:])
