"""Runs `sync --log` one round at a time, and compares B with each round's snapshot.

A debug build reports each point of a round to a socket, and waits there
(crates/base/src/test_hooks.rs, crates/sync/src/log/audit.rs).
The points are `idle`, `before_snapshot`, `after_snapshot` (MySQL), `begun`, `read`, `written` and `confirmed`.
"""

import json
import select
import socket
import time
from contextlib import closing
from decimal import Decimal

from comparison import assert_same_rows, read_columns
from databases import sort_key
from node import PATIENCE, wait_until
from process import Process


def decoded(values):
    return tuple(bytes(value) if isinstance(value, list) else value for value in values)


def with_decimals(row, decimals):
    pairs = zip(row, decimals, strict=True)
    return tuple(Decimal(value) if is_decimal and isinstance(value, str) else value for value, is_decimal in pairs)


class Stepper(Process):
    def __init__(self, command, folder, environment, copy, check):
        super().__init__(command, folder, {**environment, "SYNCLINE_AUDIT": str(folder / "socket")})
        self.copy = copy
        self.check = check
        self.snapshot = {}
        self.cursors = {}  # The last settled key of each table under comparison, or None.
        self.compared = set()
        self.listener = None
        self.channel = None

    def start(self):
        """Does not wait. After `run_to("idle")`, the process has connected to both sides."""
        path = self.folder / "socket"
        path.unlink(missing_ok=True)
        self.listener = socket.create_server(str(path), family=socket.AF_UNIX)
        return super().start()

    def accept(self):
        wait_until("sync has started", lambda: select.select([self.listener], [], [], 0.2)[0] or not self.is_running())
        assert self.is_running(), f"sync exited with {self.wait()}"
        connection, _ = self.listener.accept()
        with connection:
            connection.settimeout(PATIENCE)
            self.channel = connection.makefile("rwb")

    def resume(self):
        """Lets the process leave its point, without waiting for the next."""
        self.channel.write(b"\n")
        self.channel.flush()

    def advance(self):
        """Runs to the next point, and returns its name."""
        if self.channel:
            self.resume()
        else:
            self.accept()
        line = self.channel.readline()
        assert line, f"sync exited with {self.wait()}: {self.read('stderr')[-1000:]}"
        point, details = json.loads(line)
        if point == "read":
            self.snapshot = details
        elif point == "confirmed":
            self.cursors = details["cursors"]
            self.compared.update(details["compared"])
        return point

    def run_to(self, goal, **actions):
        """Calls each action when the process first reaches the point of that name."""
        deadline = time.monotonic() + PATIENCE
        point = None
        while point != goal:
            assert time.monotonic() < deadline, f"sync does not reach the point {goal}"
            point = self.advance()
            if point in actions:
                actions.pop(point)()
        assert not actions, f"sync did not pass {list(actions)}"

    def round(self, **actions):
        """Returns whether every comparison is complete."""
        self.run_to("confirmed", **actions)
        if self.check:
            self.compare()
        return not self.cursors

    def settle(self):
        deadline = time.monotonic() + PATIENCE
        while not self.round():
            assert time.monotonic() < deadline, f"the comparisons do not end: {self.cursors}"
        return self

    def compare(self):
        with closing(self.copy.connect()) as session:
            for name, table in self.snapshot.items():
                wanted = self.settled(name, map(decoded, table["rows"]))
                wanted = [with_decimals(row, table["decimals"]) for row in wanted]
                found = read_columns(session, self.copy.quoted(name), table["columns"], table["filter"])
                assert_same_rows(name, wanted, self.settled(name, found))

    def settled(self, table, rows):
        if table not in self.cursors:
            return list(rows)
        length = self.snapshot[table]["key"]
        if self.cursors[table] is None or length == 0:
            return []
        cursor = sort_key(decoded(self.cursors[table]))
        return [row for row in rows if sort_key(row[:length]) <= cursor]

    def disconnect(self):
        if self.channel:
            self.channel.close()
        self.channel = None
        self.listener.close()

    def stop(self):
        self.process.terminate()
        self.disconnect()
        return self.wait()

    def kill(self):
        super().kill()
        self.disconnect()

    def restart(self, a=None):
        self.kill()
        if a:
            self.command[2] = a
        return self.start()
