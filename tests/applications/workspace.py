"""The folder and the processes of one test."""

import os
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import nodes

import syncline

PROGRAMS = Path(__file__).resolve().parent / "programs"
INSTALLED = Path(__file__).resolve().parents[2] / "target/clients"

# An overloaded machine must not run into these limits.
LIMITS = """
[limits]
idle_stream = "2m"
idle_transaction = "1m"
contended_idle_transaction = "30s"
total_transaction = "2m"
statement = "1m"
busy_timeout = "1m"
"""


class Skip(Exception):
    """The test needs something that is not installed."""


def python(program, *arguments):
    """Returns the command that runs a file of `programs`."""
    return [sys.executable, PROGRAMS / program, *arguments]


def query(url, sql, read="linearizable"):
    with closing(syncline.connect(url, read=read)) as database:
        return database.execute(sql).fetchall()


class Workspace:
    """Every process is killed when `stack` closes."""

    def __init__(self, stack, folder):
        self.stack = stack
        self.folder = folder

    def start(self, name, command, stdout=None, stdin=subprocess.DEVNULL, **environment):
        with open(self.folder / f"{name}.log", "a") as log:
            process = subprocess.Popen(
                command,
                cwd=self.folder,
                env=os.environ | environment,
                stdin=stdin,
                stdout=stdout or log,
                stderr=log,
            )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def attempt(self, name, command, **environment):
        """Runs a command, and returns its exit status."""
        return self.start(name, command, **environment).wait(nodes.DEADLINE_SECONDS)

    def run(self, name, command, **environment):
        """Runs a command that must succeed."""
        status = self.attempt(name, command, **environment)
        assert status == 0, f"{name} exited with {status}"

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def copy_javascript(self, *programs):
        """Puts files of `programs` beside the installed packages, where Node.js resolves their imports."""
        installed = INSTALLED / "applications/node"
        if not (installed / "installed").exists() or not shutil.which("node"):
            raise Skip("Node.js or its packages are not installed: ./test --long --install")
        (self.folder / "node_modules").symlink_to(installed / "node_modules")
        for program in programs:
            shutil.copy(PROGRAMS / program, self.folder)

    def start_node(self):
        """Starts a single node, and returns its URL."""
        return self.stack.enter_context(nodes.single(self.folder, f"[databases.main]\n{LIMITS}")).url
