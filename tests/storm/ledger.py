"""The record of every request, and of what its client or operator was told."""

import enum
import math
import re
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

REPOSITORY = Path(__file__).resolve().parents[2]
ERROR_REFERENCE = (REPOSITORY / "docs/reference/errors.md").read_text()
# After any other code, the reference promises that nothing has happened. NO_ANSWER is the tester's own code.
UNKNOWN_CODES = {"NO_ANSWER", *re.findall(r"^\| `(\w+)` .*\| unknown \|$", ERROR_REFERENCE, re.MULTILINE)}


class Outcome(enum.IntEnum):
    """A request that was sent several times has the highest outcome of its attempts."""

    REFUSED = 0
    UNKNOWN = 1
    DONE = 2


class Failed(Exception):
    """An error that a node or a command has reported. By itself, it breaks no promise."""

    def __init__(self, code, message="", unknown=False):
        super().__init__(f"{code}: {message}")
        self.code = code
        self.outcome = Outcome.UNKNOWN if unknown or code in UNKNOWN_CODES else Outcome.REFUSED


class Violation(Exception):
    """A broken promise. README.md lists the kinds."""

    def __init__(self, kind, detail):
        super().__init__(f"{kind}: {detail}")
        self.kind = kind


class Position(NamedTuple):
    """Identifies a commit. The epoch is left out, because it can change without a commit."""

    version: int
    chain: str

    @classmethod
    def parse(cls, text):
        _, version, chain = text.split(".")[:3]
        return cls(int(version), chain)


@dataclass
class Request:
    id: int
    database: str
    origin: str
    statements: list
    began: float
    acknowledged: float = math.inf
    outcome: Outcome = Outcome.REFUSED
    error: str = ""
    receipt: Position | None = None
    receipt_text: str | None = None
    missed_at: str = ""  # a node that was given the receipt, and did not show the write
    answers: list | None = None  # the rows of each statement
    fence: int | None = None  # the token of the lock that the client believed it held
    requires: int | None = None  # a request without which this one must not take effect
    restores: int | None = None  # the version to which this request returns the table `settings`

    def succeed(self, answers=None, receipt=None):
        if self.outcome != Outcome.DONE:
            self.outcome = Outcome.DONE
            self.acknowledged = time.monotonic()
            self.answers = answers
            self.receipt_text = receipt
            self.receipt = Position.parse(receipt) if receipt else None

    def fail(self, error):
        self.outcome = max(self.outcome, error.outcome)
        self.error = str(error)

    def __str__(self):
        return f"request {self.id} ({self.origin}, {self.database}, {self.outcome.name.lower()}) {self.error}".strip()


@dataclass
class Read:
    database: str
    node: str
    began: float
    ended: float
    counters: list
    position: Position | None = None  # a read without a position is linearizable
    disk: str | None = None  # identifies the copy that has answered, if that is known


class Ledger:
    def __init__(self):
        self.requests = {}
        self.unchecked_reads = []
        self._lock = threading.Lock()

    def begin(self, database, origin, statements=(), marker="requests"):
        """Adds a request. Its first statement puts its id into the table `marker`, which identifies its commit."""
        with self._lock:
            number = len(self.requests) + 1
            first = [f"INSERT INTO {marker} (request) VALUES ({number})"] if marker else []
            self.requests[number] = Request(number, database, origin, [*first, *statements], time.monotonic())
            return self.requests[number]

    def acknowledged_before(self, database, moment):
        """The ids of the writes that leave a marker. Clients may be running."""
        with self._lock:
            done = [request for request in self.of(database) if request.outcome == Outcome.DONE]
        return {request.id for request in done if request.acknowledged < moment and not request.restores}

    def of(self, database):
        return [request for request in self.requests.values() if request.database == database]
