"""Runs SQLAlchemy's dialect suite on sqlite3 and on a private node, with the blocking and the async dialect.

Each test that passes on sqlite3 must pass on the node, or be listed in exceptions.txt. Arguments go to pytest.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

import sqlalchemy

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))

from nodes import Node  # noqa: E402


def start_suite(directory, url):
    directory.mkdir()
    command = [sys.executable, "-m", "pytest", HERE, "--dburi", url, "--junitxml=report.xml", "--tb=short"]
    with open(directory / "log", "w") as log:
        return subprocess.Popen(command + sys.argv[1:], cwd=directory, stdout=log, stderr=log)


def read_outcomes(directory):
    """Returns None for each test that passed, and the reason for each other one."""
    if not (directory / "report.xml").exists():
        sys.exit((directory / "log").read_text())
    outcomes = {}
    for case in ElementTree.parse(directory / "report.xml").iter("testcase"):
        test_class = case.get("classname").rpartition(".")[2].partition("_sqlite+")[0]
        name = f"{test_class}::{case.get('name')}"
        outcomes.setdefault(name, None)
        for problem in case:
            if problem.tag in ("failure", "error", "skipped"):
                outcomes[name] = problem.text or problem.tag
    return outcomes


def run_suites():
    with tempfile.TemporaryDirectory() as temporary, Node(temporary) as node:
        work = Path(temporary)
        node.configure(node.database("blocking") + node.database("async")).start()
        with (
            start_suite(work / "sqlite", "sqlite:///suite.db"),
            start_suite(work / "blocking", f"syncline://127.0.0.1:{node.port}/blocking"),
            start_suite(work / "async", f"syncline+asyncio://127.0.0.1:{node.port}/async"),
        ):
            pass
        return {name: read_outcomes(work / name) for name in ("sqlite", "blocking", "async")}


def compare(dialect, on_sqlite, on_node):
    lines = (HERE / "exceptions.txt").read_text().splitlines()
    patterns = [line for line in lines if line and not line.startswith("#")]
    expected = [name for name, problem in on_sqlite.items() if problem is None]
    missing = {name: on_node.get(name, "not run") for name in expected if on_node.get(name, "not run") is not None}

    suite = f"SQLAlchemy {sqlalchemy.__version__}, {dialect}"
    failures = []
    for name, problem in missing.items():
        if not any(re.search(pattern, name) for pattern in patterns):
            failures.append(f"{name}\n{problem[-600:]}")
    if len(sys.argv) == 1:
        # A baseline that broke would excuse every test.
        if len(expected) < 1300:
            failures.append(f"only {len(expected)} tests pass on sqlite3")
        for pattern in patterns:
            listed = [name for name in expected if re.search(pattern, name)]
            if listed and not any(name in missing for name in listed):
                failures.append(f"exceptions.txt no longer needs {pattern}")
    for failure in failures:
        print(f"FAIL {suite}: {failure}")
    if not failures:
        passed = len(expected) - len(missing)
        print(
            f"ok   {suite}: {len(expected)} tests pass on sqlite3, {passed} of them on a node, and the rest is listed"
        )
    return 1 if failures else 0


def main():
    outcomes = run_suites()
    return max(compare(dialect, outcomes["sqlite"], outcomes[dialect]) for dialect in ("blocking", "async"))


if __name__ == "__main__":
    sys.exit(main())
