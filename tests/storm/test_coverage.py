"""Every command and every kind of commit must be drawn, or excused here by name."""

import re
import unittest
from pathlib import Path

from actions import ACTIONS
from ledger import REPOSITORY

EXCUSED_COMMANDS = {
    "demo": "starts nodes of its own",
    "run": "starts a node of its own; tests/mirror covers it",
    "explain": "only reads a configuration",
    "config check": "only reads a configuration",
    "config show": "only reads a configuration",
    "token list": "only reads a file",
    "database list": "only prints the route that the tester calls",
    "database purge": "deletes acknowledged writes by design; see tests/integration/cli/database",
    "compact": "drops the log that the oracle replays; see tests/integration/leader/short_log.rs",
    "conflicts show": "only prints an entry of `conflicts list`",
    "resolve": "discards acknowledged writes by design, and no drawn mistake may make that necessary",
    "end transaction": "is for a deciding database that is lost for good, and may tear a transaction by design",
    "forward": "runs the forwarder that the feature `queue` runs inside the leader",
    "adopt": "needs PostgreSQL; see tests/integration/postgres",
    "release": "needs PostgreSQL; see tests/integration/postgres",
    "sync": "works without a node; see tests/faults/sync",
    "gateway": "works without a node; see tests/faults/sync",
    "sites": "works without a node; see tests/faults/sync",
}
EXCUSED_COMMITS = {}


class Coverage(unittest.TestCase):
    def check(self, existing, drawn, excused):
        self.assertEqual(existing - drawn, set(excused), "add an action or an excuse, or delete an outdated excuse")
        self.assertEqual(drawn - existing, set(), "the product has no such name")

    def test_every_command_is_drawn_or_excused(self):
        # Another test keeps this page equal to the program's help.
        reference = (REPOSITORY / "docs/reference/cli.md").read_text()
        existing = set(re.findall(r"^## syncline (.+)$", reference, re.MULTILINE))
        sources = "".join(path.read_text() for path in Path(__file__).parent.rglob("*.py"))
        drawn = {"serve", *re.findall(r'\.(?:command|insist|operate)\(\s*"([a-z ]+)"', sources)}
        self.check(existing, drawn, EXCUSED_COMMANDS)

    def test_every_kind_of_commit_is_drawn_or_excused(self):
        source = (REPOSITORY / "crates/engine/src/state/commit_kind.rs").read_text()
        variants = source.split("enum CommitKind {")[1].split("\n}")[0]
        existing = set(re.findall(r"^    ([A-Z]\w*)", variants, re.MULTILINE))
        drawn = {kind for action in ACTIONS.values() for kind in action.commits.split()}
        self.check(existing, drawn, EXCUSED_COMMITS)
