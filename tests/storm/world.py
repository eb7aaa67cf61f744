"""Everything that one run consists of: nodes, network, files, ledger and oracles."""

import itertools
import json
import os
import random
import re
import ssl
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass

from bucket import Bucket
from ledger import Failed, Ledger
from network import Network
from node import Node
from waiting import PATIENCE, eventually

# Operators work on this database. A second one exists only for spanning transactions.
DATABASE = "alpha"


@dataclass
class Output:
    text: str

    @property
    def lines(self):
        return [json.loads(line) for line in self.text.splitlines() if line.startswith("{")]


class World:
    def __init__(self, setup, folder, program, previous):
        self.setup = setup
        self.folder = folder
        self.program = program
        self.backups = folder / "backups"
        self.bucket = Bucket(folder) if "bucket" in setup else None
        self.has_rival = False  # whether a node outside production has written to the backup in this step
        self.has_accepted_loss = False  # whether an operator has ever given up on acknowledged writes
        self.secrets = folder / "secrets"
        self.databases = [DATABASE, "beta"] if "spanning" in setup else [DATABASE]
        self.ledger = Ledger()
        self.network = Network()
        self.oracles = {}
        self.application = None  # the program whose file is mirrored
        self.leader = None  # the node that led at the last checkpoint
        self.random = random.Random(setup.seed)  # the operator's choices
        self.repeats_commands = False
        self.afterwards = []  # what the operator still has to do once the current fault has ended
        self._numbers = itertools.count(1)
        self._environment = dict(os.environ)
        self.tls = None
        self.token = None
        if "secure" in setup:
            self._create_secrets()

        self.nodes = []
        self.members = [self.add_node(name) for name in ("abcd" if "fourth_node" in setup else "abc")]
        self.queue = self.add_node("queue") if setup.has("queue|relay|writers") else None
        self.destination = self.add_node("destination") if "queue" in setup else None
        self.servers = [node for node in self.nodes if node is not self.queue]
        if "previous" in setup:
            self.random.choice(self.members).program = previous

    def _create_secrets(self):
        """All nodes have the same host name, so they share one certificate."""
        self.command("init", "--node", "a=https://127.0.0.1:8080", "--out", self.secrets)
        self.tls = ssl.create_default_context(cafile=self.secrets / "ca.pem")
        self.token = (self.secrets / "admin.token").read_text().strip()
        self._environment |= {"SYNCLINE_TOKEN": self.token, "SSL_CERT_FILE": str(self.secrets / "ca.pem")}
        self.node_token_name, token = self.create_node_token()
        (self.secrets / "a/node.token").write_text(token)

    def create_node_token(self):
        name = self.unique("node")
        # A node that follows the preset `readers` needs the larger scope.
        scope = "*:admin" if self.setup.has("readers queue") else "*:replicate"
        return name, self.command("token create", name, "--scope", scope, "--dir", self.secrets).text.strip()

    def add_node(self, name):
        self.nodes.append(Node(self, name))
        return self.nodes[-1]

    def close(self):
        for node in self.nodes:
            if node.process:
                node.process.kill()
                node.process.wait()

    def note(self, text):
        with (self.folder / "journal").open("a") as journal:
            journal.write(f"{time.strftime('%T', time.gmtime())} {time.monotonic():.3f} {text}\n")

    def unique(self, prefix):
        return f"{prefix}{next(self._numbers)}"

    def others(self, node):
        return [other for other in self.members if other is not node]

    def any_member(self):
        return self.random.choice(self.members)

    def isolated(self, node, delay=False):
        self.note(f"isolate {node.name}")
        return self.network.cut([link for link in itertools.permutations(self.nodes, 2) if node in link], delay)

    def placement(self, database):
        return self.members[0].admin.call("GET", f"/v1/databases/{database}")

    def backup_of(self, database):
        if "placed" in self.setup:
            return self.backups / f"{database}.{self.placement(database)['id']}"
        return self.backups / database

    def location(self, folder):
        """How nodes reach a backup's folder."""
        return self.bucket.url(folder) if self.bucket else str(folder)

    def statuses(self, database):
        """The status of each member that answers and has an open copy."""
        found = {}
        for node in self.members:
            with suppress(Failed):
                found[node] = node.status(database)
        return found

    def command(self, name, *arguments, allow=(0,)):
        """Runs the program, and raises `Failed` unless its exit code is in `allow`."""
        line = [*name.split(), *map(str, arguments)]
        self.has_accepted_loss |= name == "cluster reset" or "--accept-loss" in line
        try:
            result = subprocess.run(
                [self.program, *line],
                cwd=self.folder,
                env=self._environment,
                input="",
                capture_output=True,
                text=True,
                timeout=PATIENCE,
            )
        except subprocess.TimeoutExpired:
            self.note(f"$ {' '.join(line)}: timeout")
            raise Failed("NO_ANSWER", f"`{name}` did not end") from None
        output = (result.stdout + result.stderr).strip()[-3000:]
        self.note(f"$ {' '.join(line)}: exit {result.returncode}\n{output}")
        if result.returncode not in allow:
            codes = re.findall(r"\(([A-Z_]{4,})\)", output) or [f"EXIT_{result.returncode}"]
            raise Failed(codes[-1], f"`{name}`: {output}", unknown=result.returncode not in (1, 2, 4))
        return Output(result.stdout)

    def insist(self, name, *arguments):
        return eventually(f"`{name}` succeeds", lambda: self.command(name, *arguments))

    def operate(self, name, *arguments, request=None):
        """Runs a command that an operator may repeat by mistake. Exit code 0 acknowledges `request`."""

        def attempt():
            try:
                self.command(name, *arguments)
            except Failed as error:
                if request:
                    request.fail(error)
                raise
            if request:
                request.succeed()

        try:
            attempt()
        finally:
            if self.repeats_commands:
                with suppress(Failed):
                    attempt()


def at(node, database=DATABASE):
    """The arguments with which an administrative command addresses a database."""
    return node.admin.url, "--database", database
