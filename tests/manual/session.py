"""Performs the steps of one page, inside its namespaces."""

import re
import shlex
import time
from collections.abc import Iterator

from compare import Expected, substitute
from page import Command, Directive, File, Step
from shell import COMMAND_SECONDS, SHOWN_HOME, Failure, Result, Shell, listening_sockets, open_files

RETRY_SECONDS = 30
SHOW_RETRY_SECONDS = 3
SERVER = re.compile(r"\bsyncline (serve|gateway)\b")


class Skip(Exception):
    """The rest of the page needs something that is not installed."""


def attempts(seconds: float) -> Iterator[int]:
    """Counts from 0, with growing pauses, until the time is up."""
    deadline = time.monotonic() + seconds
    attempt = 0
    yield attempt
    while time.monotonic() < deadline:
        attempt += 1
        time.sleep(min(0.05 * attempt, 0.5))
        yield attempt


class Session:
    def __init__(self, shell: Shell, show: bool) -> None:
        self.shell = shell
        self.show = show
        # Both map text on the page to its value in this run: from `let`, and from earlier output.
        self.variables: dict[str, str] = {}
        self.identifiers: dict[str, str] = {}
        # Everything that the page has typed, except for the values above.
        self.typed = ""

    def perform(self, step: Step) -> None:
        match step:
            case Command():
                self.check(step)
            case File():
                path = self.shell.folder / step.name
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(self.type(step.text).replace(SHOWN_HOME, str(self.shell.home)))
            case Directive(name="run"):
                self.run_hidden(step.argument)
            case Directive(name="until"):
                self.run_hidden(step.argument, RETRY_SECONDS)
            case Directive(name="let"):
                text, _, command = step.argument.partition(" = ")
                self.variables[text] = self.run_hidden(command).strip()
            case Directive(name="needs"):
                self.require(step.argument.split())
            case Directive(name="postgres"):
                self.require(["initdb", "pg_ctl", "createdb", "psql"])
                self.run_hidden(f"start_postgres {shlex.quote(str(self.shell.scratch))}/postgres {step.argument}")
            case Directive(name="mariadb"):
                self.require(["mariadb-install-db", "mariadbd", "mariadb"])
                self.run_hidden(f"start_mariadb {shlex.quote(str(self.shell.scratch))}/mariadb")
                self.run_hidden("mariadb -e 'SELECT 1'", COMMAND_SECONDS)

    def type(self, text: str) -> str:
        """Records input from the page, and returns it with the values of this run."""
        values = self.identifiers | self.variables
        self.typed += substitute(text, dict.fromkeys(values, "")) + "\n"
        return substitute(text, values)

    def require(self, programs: list[str]) -> None:
        for program in programs:
            if self.shell.run(f"command -v {program}").code != 0:
                raise Skip(f"{program} is not installed")

    def run(self, command: str) -> Result:
        result = self.shell.run(command)
        if server := SERVER.search(command):
            for job in result.new_jobs:
                self.wait_for_server(job, f"$ {command}", result)
                if server[1] == "serve":
                    self.wait_for_databases(job)
        return result

    def wait_for_databases(self, job: int) -> None:
        """Does not fail, because a node may be waiting for a server that the page starts later."""
        for _ in attempts(RETRY_SECONDS):
            if job in self.shell.supervisor.ready_jobs or not open_files(job):
                return

    def wait_for_server(self, job: int, prompt: str, result: Result) -> None:
        for _ in attempts(COMMAND_SECONDS):
            files = open_files(job)
            if not files:
                raise Failure(f"the server exited\n{prompt}\n{self.shell.read(result.log)}")
            if files & listening_sockets():
                return
        raise TimeoutError(f"timed out before the server listened\n{prompt}\n{self.shell.read(result.log)}")

    def run_hidden(self, command: str, retry_seconds: float = 0) -> str:
        for _ in attempts(retry_seconds):
            result = self.run(substitute(command, self.identifiers))
            output = self.shell.read(result.log)
            if result.code == 0:
                return output
        raise Failure(f"a hidden step exited with {result.code}\n$ {command}\n{output}")

    def check(self, command: Command) -> None:
        text = self.type(command.text)
        shown = substitute(command.output, self.variables) + ("…" if command.background else "")
        expected = Expected(shown, command.options.get("varies", []), self.typed, "unordered" in command.options)
        codes = command.options.get("exit", ["0"])
        retry_seconds = SHOW_RETRY_SECONDS if self.show else RETRY_SECONDS

        for attempt in attempts(retry_seconds if command.repeatable or command.background else 0):
            if attempt == 0 or command.repeatable:
                result = self.run(text)
            output = self.shell.read(result.log)
            identifiers = expected.match(output)
            code_matches = "any" in codes or str(result.code) in codes
            if identifiers is not None and code_matches:
                break

        if self.show:
            print(f"$ {text}\n{output}".rstrip("\n"))
        self.identifiers |= identifiers or {}
        if identifiers is None or not code_matches:
            problem = "the output differs" if code_matches else f"exit code {result.code}, not {' or '.join(codes)}"
            raise Failure(problem if self.show else f"{problem}\n$ {text}\n{expected.diff(output)}")
