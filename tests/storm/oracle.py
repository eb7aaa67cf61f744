"""Judges the ledger by replaying the clients' SQL on plain SQLite. This module never talks to a node."""

import sqlite3
from contextlib import closing

from ledger import Outcome, Position, Violation
from tables import difference, markers, new_database, state_of


def expect_equal(kind, source, expected, found):
    if detail := difference(expected, found):
        raise Violation(kind, f"{source}: {detail}")


def check_allowed(ledger, database, counts):
    """No request may take effect twice, after a refusal, or without having been sent."""
    for number, count in counts.items():
        request = ledger.requests.get(number)
        if request is None or request.database != database:
            raise Violation("phantom", f"nobody sent request {number} to {database}")
        if count > 1:
            raise Violation("twice", request)
        if request.outcome == Outcome.REFUSED:
            raise Violation("refused-but-applied", request)


def check_complete(ledger, applied):
    """`applied` has the ids of the requests that have taken effect, in all databases."""
    for request in ledger.requests.values():
        if request.outcome == Outcome.DONE and request.id not in applied:
            raise Violation("lost", request)
        if request.outcome == Outcome.DONE and request.missed_at:
            raise Violation("stale-read", f"a read at {request.missed_at} with the receipt of {request} misses it")
        if request.id in applied and request.requires and request.requires not in applied:
            raise Violation("torn", f"{request} took effect without {ledger.requests[request.requires]}")


def apply_change(connection, change):
    """Applies one change of the feed, as a subscriber would."""
    if "was" in change:
        # A table has got another column. The feed has the new definition, and no row changes.
        connection.execute("PRAGMA writable_schema = ON")
        connection.execute("UPDATE sqlite_master SET sql = :sql WHERE sql = :was", change)
        connection.execute("PRAGMA writable_schema = RESET")
        return
    if change["op"] == "schema":
        connection.execute(change["sql"])
        return
    table = change["table"]
    if before := change.get("before"):
        condition = " AND ".join(f"{column} IS :{column}" for column in before)
        if connection.execute(f"DELETE FROM {table} WHERE {condition}", before).rowcount != 1:
            raise Violation("feed", f"no such row: {change}")
    if after := change.get("after"):
        connection.execute(f"INSERT INTO {table} ({', '.join(after)}) VALUES (:{', :'.join(after)})", after)


class Oracle:
    """The oracle of a database with one order of commits. The feed proposes that order."""

    def __init__(self, ledger, database, position, mirror=False):
        self.ledger = ledger
        self.database = database
        self.mirror = mirror
        self.applied = {}  # the version of each request that has taken effect
        self._replay = new_database()
        self._subscriber = new_database()
        self._states = {}
        self._chains = {}
        self._reads = {}  # for each disk, and for linearizable reads: the reads, and the versions that they saw
        self._latest_start = 0
        self._highest_fence = 0
        self.advance(position)

    def close(self):
        self._replay.close()
        self._subscriber.close()

    def advance(self, position):
        """Records that the current state of the replay belongs to `position`."""
        self.cursor = position
        self.version, chain = Position.parse(position)
        self.state = state_of(self._replay)
        self._states[self.version] = self.state
        self._chains[self.version] = chain

    def apply(self, commit):
        position = Position.parse(commit["position"])
        if position.version != self.version + 1:
            raise Violation("feed", f"version {position.version} follows {self.version}")
        for change in commit["changes"]:
            try:
                apply_change(self._subscriber, change)
            except sqlite3.Error as error:
                raise Violation("feed", f"{error}: {change}") from None
        proposed = state_of(self._subscriber)
        for request in self._requests_in(proposed):
            self._check_order(request, position)
            self._execute(request)
            self.applied[request.id] = position.version
        self.advance(commit["position"])
        expect_equal("feed", f"version {self.version} of {self.database}", self.state, proposed)

    def _requests_in(self, proposed):
        counts = markers(proposed)
        # A mirror's application runs its requests in the order of their ids.
        new = sorted(counts - markers(self.state))
        if not new and proposed["settings"] != self.state["settings"]:
            # A restore leaves no marker, but only one runs at a time.
            new = [request.id for request in self.ledger.of(self.database) if request.restores][-1:]
        check_allowed(self.ledger, self.database, {n: 2 if n in self.applied else counts[n] for n in new})
        requests = [self.ledger.requests[number] for number in new]
        if len(requests) > 1 and not self.mirror:
            if any(request.origin != "spanning" for request in requests):
                raise Violation("feed", f"one commit has the requests {new}")
            # Spanning transactions can share a commit. Their keys then propose the order.
            keys = dict(self._subscriber.execute("SELECT request, id FROM requests"))
            requests.sort(key=lambda request: keys[request.id])
        return requests

    def _check_order(self, request, position):
        # A database may have finished its part of a spanning transaction by itself. The receipt is then a later one.
        is_covered = request.origin == "spanning" and request.receipt and request.receipt.version > position.version
        if request.receipt not in (None, position) and not is_covered:
            raise Violation("receipt", f"{request} has the receipt {request.receipt}, but is at {position}")
        if request.acknowledged < self._latest_start:
            raise Violation("real-time", f"{request} follows a request that began after its acknowledgement")
        self._latest_start = max(self._latest_start, request.began)
        if request.fence is not None:
            if request.fence < self._highest_fence:
                raise Violation("fence", f"{request} wrote after a later holder of the lock")
            self._highest_fence = request.fence

    def _execute(self, request):
        if request.restores:
            self._replay.execute("DELETE FROM settings")
            self._replay.executemany("INSERT INTO settings VALUES (?, ?)", self._states[request.restores]["settings"])
        answers = execute(self._replay, request)
        if request.answers not in (None, answers):
            raise Violation("answer", f"{request} got {request.answers}, but SQLite answers {answers}")

    def knows(self, position):
        return self._chains.get(position.version) == position.chain

    def check_copy(self, source, state, position=None):
        """Without a position, the copy must equal the replay at the version of its newest request."""
        if position and not self.knows(position):
            raise Violation("copy", f"{source} is at {position}, which is not in the history")
        version = position.version if position else max(self.applied.get(n, self.version) for n in markers(state))
        expect_equal("copy", f"{source} at version {version}", self._states[version], state)

    def check_read(self, read):
        """Takes reads in the order in which they began."""
        if not read.position:
            self._check_linearizable(read)
        # Other reads may show a commit that a failover has undone.
        elif self.knows(read.position):
            if read.counters != self._states[read.position.version]["counters"]:
                raise Violation("answer", f"{read} differs from the replay")
            if read.disk:
                self._check_monotonic(read.disk, read, [read.position.version])

    def _check_linearizable(self, read):
        versions = [version for version, state in self._states.items() if state["counters"] == read.counters]
        if not versions:
            raise Violation("dirty-read", read)
        for number, version in self.applied.items():
            request = self.ledger.requests[number]
            if version > max(versions) and request.acknowledged < read.began:
                raise Violation("stale-read", f"{read} misses {request}")
            if version <= min(versions) and request.began > read.ended:
                raise Violation("dirty-read", f"{read} shows a state that came only after {request}")
        self._check_monotonic("linearizable", read, versions)

    def _check_monotonic(self, source, read, versions):
        """`read` saw one of `versions`."""
        reads = self._reads.setdefault(source, [])
        for earlier, version in reads:
            if earlier.ended < read.began and version > max(versions):
                raise Violation("stale-read", f"{read} shows older data than {earlier}")
        reads.append((read, min(versions)))


class MergeOracle:
    """The oracle of many writers, who have no common order. Their clients' statements give one result in any order."""

    def __init__(self, ledger, database):
        self.ledger = ledger
        self.database = database
        self.applied = {}

    def check_copy(self, source, state, position=None):
        """A copy must equal the replay of the requests that it contains."""
        counts = markers(state)
        check_allowed(self.ledger, self.database, counts)
        with closing(new_database()) as replay:
            for number in sorted(counts):
                execute(replay, self.ledger.requests[number])
            expected = state_of(replay)
        # Operators cause conflicts in `settings` on purpose, and check the result themselves.
        expect_equal("copy", source, expected | {"settings": state["settings"]}, state)

    def check_merged(self, states):
        """`states` has the contents of each writer, after all have merged everything."""
        first = next(iter(states.values()))
        for name, state in states.items():
            expect_equal("diverged", name, first, state)
        self.check_copy("the writers", first)
        self.applied = {*markers(first), *(request.id for request in self.ledger.of(self.database) if request.restores)}


def execute(connection, request):
    try:
        return [connection.execute(statement).fetchall() for statement in request.statements]
    except sqlite3.Error as error:
        raise Violation("answer", f"{request} took effect, but SQLite refuses it: {error}") from None
