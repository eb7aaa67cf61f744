"""Checks the rules of a failover under `run`: python3 tests/model/failover.py [HISTORIES] [--count]

Three nodes mirror an application's two files. A history interleaves atomic steps and faults at
random, and then goes on without faults. The properties are:

P1  Every commit that the application made before a released byte is in every later complete epoch.
P2  No job in the further file names a missing row of the main file, in what survives or in the
    files that a command starts on.
P3  A released answer reflects all answers that were released before its request began.
P4  Once faults stop, some node answers again.

Exits with 0 if the rules have no fault, and if leaving out any rule in SEEDS breaks its property.

Left out: planned moves, the first start, changes of members, lost disks, deleted rows and clocks.
A copy and the register survive a power loss.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from random import Random
from typing import NamedTuple, Self

MAIN, FURTHER = FILES = (0, 1)
PHASES, PHASE_STEPS, CALM_PHASES = 30, 200, 100
SEARCHED_SEEDS = 20_000
LOADS = ((0, 0), (0, 0), (0, 0.4), (0.5, 0.5), (0.5, 0.5))
FAULTS = (
    *("kill command", "kill run", "lose power", "freeze command", "freeze run", "freeze node"),
    *("cut node", "cut link", "new epoch", "promote"),
)

# A row of the main file is (id, 0). A job is (negative id, id of the row that it names or 0).
type Rows = frozenset[tuple[int, int]]
type Task = Iterator[None]  # The code between two yields is one atomic step.


class Rule(Enum):
    GATE = auto()  # Bytes wait for a round.
    BYTES_FIRST = auto()  # That round began after the bytes were read.
    HEADER_FIRST = auto()  # A round reads the WAL header before its snapshot.
    EMPTY_ROUND = auto()  # A round that changed nothing also waits for the copy's position.
    HELD_BYTES_DIE = auto()  # Held bytes are dropped when their command stops.
    AUTHORITY = auto()  # A release needs `latest` evidence that is newer than the bytes.
    AUTHORITY_OF_ALL = auto()  # It needs that for the further file too.
    GATE_IN_SESSION = auto()  # A release needs unbroken sessions.
    COMMIT_IN_SESSION = auto()  # A round checks its session in the same step as it commits.
    OWN_UNDO = auto()  # Undoing one of the mirror's own commits also breaks its session.
    MAIN_FIRST = auto()  # A further round commits after a later main round is acknowledged.
    MAIN_IN_SESSION = auto()  # That main round counts only while its session is unbroken.
    EQUAL_FILE = auto()  # A command starts on files that equal the copies.
    EQUAL_AT_RESTART = auto()  # That is checked even if only this node has changed the copies.
    START_AUTHORITY = auto()  # The start needs evidence for the main file, newer than the files.
    ORPHAN_AT_PORT = auto()  # No command starts while an orphan accepts at the port.
    ORPHAN_AT_FILE = auto()  # Nor while one that no longer accepts has the files open.
    ONE_LEADER = auto()  # The main file's leader stands for the further file, and no other node.
    DEPOSE = auto()  # It does so even if the further file has a healthy leader.
    HAND_OVER = auto()  # A leader that cannot start its command gives up all files.
    PAUSE_ONLY_MAIN = auto()  # Its pause after that applies only to standing for the main file.
    NO_LATE_ROUND = auto()  # The mirrors stop with their command.


ALL_RULES = frozenset(Rule)

# For each rule, the property that needs it and a history that shows this. NO_LATE_ROUND has none,
# because the next session's first commit breaks the session of a mirror that was left running.
SEEDS = {
    Rule.GATE: ("P1", 0),
    Rule.BYTES_FIRST: ("P1", 2),
    Rule.HEADER_FIRST: ("P1", 2),
    Rule.EMPTY_ROUND: ("P1", 117),
    Rule.HELD_BYTES_DIE: ("P1", 0),
    Rule.AUTHORITY: ("P3", 74),
    Rule.AUTHORITY_OF_ALL: ("P3", 1103),
    Rule.GATE_IN_SESSION: ("P3", 61),
    Rule.COMMIT_IN_SESSION: ("P1", 1),
    Rule.OWN_UNDO: ("P1", 1243),
    Rule.MAIN_FIRST: ("P2", 0),
    Rule.MAIN_IN_SESSION: ("P2", 149),
    Rule.EQUAL_FILE: ("P1", 1),
    Rule.EQUAL_AT_RESTART: ("P1", 17),
    Rule.START_AUTHORITY: ("P2", 617),
    Rule.ORPHAN_AT_PORT: ("P1", 20),
    Rule.ORPHAN_AT_FILE: ("P2", 2536),
    Rule.ONE_LEADER: ("P4", 0),
    Rule.DEPOSE: ("P4", 7),
    Rule.HAND_OVER: ("P4", 87),
    Rule.PAUSE_ONLY_MAIN: ("P4", 308),
}


class Commit(NamedTuple):
    term: int
    rows: Rows  # The whole content after this commit.
    session: object = None  # None in an opening commit.


class Round(NamedTuple):
    began: int
    header: int
    version: int


class Answer(NamedTuple):
    read_at: int
    shown: Rows
    due: Rows  # What had been released when the request began.
    asked_at: int


@dataclass
class Record:
    """One file's entry in the register, and what its last complete epoch has acknowledged."""

    trying: int = 0
    complete: int = 0
    leader: int = 0
    rows: Rows = frozenset()


@dataclass
class Copy:
    log: tuple[Commit, ...] = (Commit(0, frozenset()),)
    promised: int = 0
    leads: int = 0  # The complete epoch that this node believes it leads.
    acknowledged: int = 0
    replaced: bool = False  # Another node has changed the rows since the last start of a command.
    election: Task | None = None


@dataclass(eq=False)
class Command:
    files: list[list[Rows]]  # A file is its list of states, whose length is its WAL header.
    accepts: bool = True
    frozen: bool = False
    killable: bool = True  # Whether a later `run` can prove that this process is its own.
    request: Task | None = None


@dataclass(eq=False)
class Session:
    """The mirrors of one start of the command, from when the files were made equal."""

    began: int
    files: list[list[Rows]]
    command: Command | None = None
    broken: set[int] = field(default_factory=set)
    evidence: list[int] = field(default_factory=lambda: [0, 0])
    rounds: list[list[Round]] = field(default_factory=lambda: [[], []])
    mirrors: list[Task] = field(default_factory=list)


@dataclass(eq=False)
class Node:
    id: int
    copies: list[Copy] = field(default_factory=lambda: [Copy(), Copy()])
    files: list[list[Rows]] = field(default_factory=lambda: [[frozenset()], [frozenset()]])
    running: bool = True  # False while `run` is dead or frozen.
    resigned: bool = False
    load: tuple[float, float] = (0, 0)  # The chance that a request writes to each file.
    session: Session | None = None
    stopped: Session | None = None  # Set only without NO_LATE_ROUND.
    commands: list[Command] = field(default_factory=list)  # Orphans first.
    held: list[Answer] = field(default_factory=list)


class History:
    def __init__(self, seed: int, rules: frozenset[Rule]) -> None:
        self.random, self.rules = Random(seed), rules
        self.nodes = [Node(0), Node(1), Node(2)]
        self.records = [Record(), Record()]
        self.cut: set[tuple[int, int]] = set()
        self.now = self.last_answered = self.answers = 0
        self.released: Rows = frozenset()
        self.faults: set[str] = set()
        # Stopping a command takes time, so P1 to P3 must hold however late that happens.
        self.stops_late = self.random.random() < 0.6

    # Elections and replication.

    def peers(self, node: Node) -> list[Node]:
        others = (it for it in self.nodes if it is not node and it.running)
        return [it for it in others if not self.cut & {(node.id, it.id), (it.id, node.id)}]

    def store(self, node: Node, file: int, log: tuple[Commit, ...]) -> None:
        """Every change of a copy passes here, and breaks sessions in the same step."""
        copy = node.copies[file]
        same = min(len(copy.log), len(log))
        while copy.log[same - 1] is not log[same - 1]:
            same -= 1
        undone, gained = ({it.session for it in end[same:]} - {None} for end in (copy.log, log))
        copy.log = log
        copy.replaced |= bool(undone or gained - {node.session})
        for session in (node.session, node.stopped):
            own_undo = session in undone and Rule.OWN_UNDO in self.rules
            if session and (own_undo or (undone | gained) - {session}):
                session.broken.add(file)

    def seal(self, node: Node, file: int, term: int) -> bool:
        copy = node.copies[file]
        if term > copy.promised:
            copy.promised, copy.leads = term, 0
        return copy.promised == term

    def send(self, node: Node, file: int, term: int) -> bool:
        """Whether a follower has confirmed the log, which makes a majority."""
        peers = self.peers(node)
        if not peers or node.copies[file].promised != term:
            return False
        peer = self.random.choice(peers)
        if confirms := self.seal(peer, file, term):
            self.store(peer, file, node.copies[file].log)
        return confirms

    def elect(self, node: Node, file: int) -> Task:
        copy, record = node.copies[file], self.records[file]
        if not self.peers(node):
            return
        term = record.trying = record.trying + 1
        yield
        sealed = [it for it in self.peers(node) if self.seal(it, file, term)]
        if not sealed or not self.seal(node, file, term):
            return
        logs = [it.copies[file].log for it in (node, *sealed)]
        furthest = max(logs, key=lambda log: (log[-1].term, len(log)))
        yield
        if copy.promised != term:
            return
        self.store(node, file, (*furthest, Commit(term, furthest[-1].rows)))
        yield
        if not self.send(node, file, term):
            return
        yield
        if record.trying == term and self.peers(node):
            record.complete, record.leader, record.rows = term, node.id, copy.log[-1].rows
            copy.leads, copy.acknowledged = term, len(copy.log)
            self.check_survivors(file)

    def stand(self, node: Node, file: int) -> None:
        copy, record = node.copies[file], self.records[file]
        if copy.election:
            if next(copy.election, "ended"):
                copy.election = None
            return
        pauses = file == MAIN or Rule.PAUSE_ONLY_MAIN not in self.rules
        if copy.leads or (node.resigned and pauses):
            return
        peers = self.peers(node)
        is_led = any(it.copies[file].leads >= max(record.complete, 1) for it in peers)
        stands = not is_led and not any(it.copies[file].election for it in peers)
        if file == FURTHER and Rule.ONE_LEADER in self.rules:
            stands = bool(node.copies[MAIN].leads) and (stands or Rule.DEPOSE in self.rules)
        if stands:
            copy.election = self.elect(node, file)

    def ship(self, node: Node, file: int) -> None:
        copy = node.copies[file]
        if copy.leads and self.send(node, file, copy.leads):
            copy.acknowledged = len(copy.log)
            self.records[file].rows = copy.log[-1].rows

    def confirm(self, node: Node, file: int) -> None:
        """A `latest` read: a majority has promised no later epoch, so none is complete."""
        term = node.copies[file].leads
        if not term or not node.session:
            return
        if any(it.copies[file].promised <= term for it in self.peers(node)):
            node.session.evidence[file] = self.now

    def hear(self, node: Node) -> None:
        """A heartbeat. It may come arbitrarily late, so only P4 can depend on it."""
        if not self.peers(node):
            return
        for copy, record in zip(node.copies, self.records, strict=True):
            if copy.leads < record.trying:
                copy.leads = 0
            if record.leader != node.id and self.is_prompt():
                self.stop(node)

    # The command, the mirrors and the gate.

    def is_prompt(self) -> bool:
        return not self.stops_late or self.random.random() < 0.01

    def stop(self, node: Node) -> None:
        if session := node.session:
            node.commands = [it for it in node.commands if it is not session.command]
            node.session = None
            node.stopped = None if Rule.NO_LATE_ROUND in self.rules else session
            if Rule.HELD_BYTES_DIE in self.rules:
                node.held.clear()

    def supervise(self, node: Node) -> None:
        if not (session := node.session):
            if all(copy.leads for copy in node.copies):
                self.prepare(node)
        elif session.command and session.command not in node.commands:
            self.stop(node)
        elif session.broken:
            if self.is_prompt():
                self.stop(node)
        elif not session.command and (
            session.evidence[MAIN] > session.began or Rule.START_AUTHORITY not in self.rules
        ):
            self.check_jobs(session.files[MAIN][-1], session.files[FURTHER][-1])
            session.command = Command(session.files)
            node.commands.append(session.command)

    def prepare(self, node: Node) -> None:
        for orphan in list(node.commands):
            if (Rule.ORPHAN_AT_PORT if orphan.accepts else Rule.ORPHAN_AT_FILE) not in self.rules:
                continue
            if not orphan.killable:
                if Rule.HAND_OVER in self.rules:
                    node.resigned = True
                    node.copies[MAIN].leads = node.copies[FURTHER].leads = 0
                return
            node.commands.remove(orphan)
        for file, copy in enumerate(node.copies):
            rule = Rule.EQUAL_FILE if copy.replaced else Rule.EQUAL_AT_RESTART
            if rule in self.rules and node.files[file][-1] != copy.log[-1].rows:
                node.files[file] = [copy.log[-1].rows]  # An orphan keeps the file set aside.
            copy.replaced = False
        session = node.session = Session(self.now, list(node.files))
        session.mirrors = [self.mirror(node, session, file) for file in FILES]

    def mirror(self, node: Node, session: Session, file: int) -> Task:
        copy, states = node.copies[file], session.files[file]
        while True:
            began, header = self.now, len(states)
            yield
            rows, taken = states[-1], self.now
            yield
            if Rule.HEADER_FIRST not in self.rules:
                header = len(states)
            while file == FURTHER and Rule.MAIN_FIRST in self.rules:
                intact = MAIN not in session.broken or Rule.MAIN_IN_SESSION not in self.rules
                if intact and self.is_covered(node, session, MAIN, taken):
                    break
                yield
            while not copy.leads or (
                file in session.broken and Rule.COMMIT_IN_SESSION in self.rules
            ):
                yield
            if changed := rows != copy.log[-1].rows:
                self.store(node, file, (*copy.log, Commit(copy.leads, rows, session)))
            version = len(copy.log) if changed or Rule.EMPTY_ROUND in self.rules else 0
            session.rounds[file] = [*session.rounds[file][-3:], Round(began, header, version)]
            yield

    def turn(self, node: Node, file: int) -> None:
        for session in (node.session, node.stopped):
            if session:
                next(session.mirrors[file])

    def is_covered(self, node: Node, session: Session, file: int, since: int) -> bool:
        """Whether all that the working file held at the time `since` is acknowledged."""
        copy, header = node.copies[file], len(session.files[file])
        return bool(copy.leads) and any(
            it.version <= copy.acknowledged and (it.began > since or it.header == header)
            for it in session.rounds[file]
        )

    def may_release(self, node: Node, session: Session, answer: Answer, file: int) -> bool:
        since = answer.read_at if Rule.BYTES_FIRST in self.rules else answer.asked_at
        asks = Rule.AUTHORITY in self.rules and (
            file == MAIN or Rule.AUTHORITY_OF_ALL in self.rules
        )
        return (
            (not asks or session.evidence[file] > answer.read_at)
            and (Rule.GATE not in self.rules or self.is_covered(node, session, file, since))
            and (Rule.GATE_IN_SESSION not in self.rules or file not in session.broken)
        )

    def release(self, node: Node) -> None:
        while node.session and node.held:
            if not all(self.may_release(node, node.session, node.held[0], it) for it in FILES):
                return
            answer = node.held.pop(0)
            if not answer.due <= answer.shown:
                self.faults.add("P3")
            self.released |= answer.shown
            self.last_answered, self.answers = answer.asked_at, self.answers + 1

    def serve(self, node: Node, command: Command, client: Session | None) -> Task:
        """A request, or background work if there is no client."""
        asked_at, due = self.now, self.released
        main, further = command.files
        yield
        if self.random.random() < node.load[MAIN]:
            main.append(main[-1] | {(self.now, 0)})
            yield
        if self.random.random() < node.load[FURTHER]:
            named = max(main[-1], default=(0, 0))[0]
            further.append(further[-1] | {(-self.now, named)})
            yield
        shown = main[-1] | further[-1]
        yield
        if client and client is node.session and node.running:
            node.held.append(Answer(self.now, shown, due, asked_at))

    def work(self, node: Node) -> None:
        if not node.commands or (command := self.random.choice(node.commands)).frozen:
            return
        if not command.request:
            listener = next((it for it in node.commands if it.accepts), None)
            is_open = node.running and node.session and node.session.command
            client = node.session if is_open and command is listener else None
            command.request = self.serve(node, command, client)
        if next(command.request, "ended"):
            command.request = None

    # Faults, and the oracle.

    def disturb(self, kind: str) -> None:
        leader = self.nodes[self.records[MAIN].leader]
        node = self.random.choice((leader, leader, *self.nodes))
        if kind in ("kill run", "lose power"):
            for command in node.commands:
                # With such an orphan at every node, no rule could give P4.
                command.killable = node.id != 0
                command.accepts &= self.random.random() < 0.5
            node.session = node.stopped = None
            node.running, node.held = self.random.random() < 0.7, []
            for copy in node.copies:
                copy.leads, copy.election = 0, None
        if kind == "lose power":
            node.commands, node.resigned = [], False
            node.files = [it[: self.random.randint(1, len(it))] for it in node.files]
        if kind == "kill command":
            node.commands, node.resigned = [], False
        if kind in ("freeze command", "freeze node"):
            for command in node.commands:
                command.frozen = True
        if kind in ("freeze run", "freeze node"):
            node.running = False
        if kind == "cut node":
            self.cut = {(node.id, it.id) for it in self.nodes}
        if kind == "cut link":
            self.cut.add((node.id, (node.id + 1) % 3))
        if kind == "new epoch":
            file = self.random.choice(FILES)
            if node.copies[file].leads and not node.copies[file].election:
                node.copies[file].election = self.elect(node, file)
        if kind == "promote":
            node = self.random.choice(self.nodes)
            node.copies[MAIN].election = node.copies[MAIN].election or self.elect(node, MAIN)

    def heal(self) -> None:
        self.cut = set()
        for node in self.nodes:
            node.running = True
            for command in node.commands:
                command.frozen = False

    def check_jobs(self, main: Rows, further: Rows) -> None:
        if any(named and (named, 0) not in main for _, named in further):
            self.faults.add("P2")

    def check_survivors(self, file: int) -> None:
        rows = self.records[file].rows
        if any((row[0] < 0) == (file == FURTHER) for row in self.released - rows):
            self.faults.add("P1")
        if file == MAIN:
            self.check_jobs(rows, self.records[FURTHER].rows)

    def play(self) -> Self:
        steps: list[tuple[Node | None, partial[None]]] = []
        for node in self.nodes:
            steps += [(None, partial(self.work, node))] * 2  # A command goes on without its `run`.
            steps += [(node, partial(it, node)) for it in (self.hear, self.supervise, self.release)]
            for step in (self.stand, self.ship, self.confirm, self.turn):
                steps += [(node, partial(step, node, file)) for file in FILES]

        def advance(weights: list[float] | None) -> None:
            for node, step in self.random.choices(steps, weights, k=PHASE_STEPS):
                self.now += 1
                if not node or node.running:
                    step()

        # Each history has a few kinds of fault, and some steps that are slow for many phases.
        kinds = self.random.sample(FAULTS, self.random.randint(1, 4))
        fault_rate = self.random.choice((0.15, 0.4))
        weights, healing = [1.0] * len(steps), self.random.choice((0.05, 0.2, 0.5))
        slowness = self.random.choice((0, 0.04, 0.15))
        for node in self.nodes:
            node.load = self.random.choice(LOADS)
        for _ in range(PHASES):
            for index in self.random.sample(range(len(steps)), len(steps) // 4):
                is_heartbeat = steps[index][1].func == self.hear
                is_slow = self.random.random() < (0.8 if is_heartbeat else slowness)
                weights[index] = 0.01 if is_slow else self.random.choice((1, 1, 3))
            if self.random.random() < 0.2:
                self.random.choice(self.nodes).load = self.random.choice(LOADS)
            if self.random.random() < healing:
                self.heal()
            if self.random.random() < fault_rate:
                self.disturb(self.random.choice(kinds))
            advance(weights)

        self.heal()
        healed, self.stops_late = self.now, False
        for _ in range(CALM_PHASES):
            advance(None)
            if self.last_answered > healed:
                for file in FILES:
                    self.check_survivors(file)
                return self
        self.faults.add("P4")
        return self


def check_all_rules(histories: int) -> bool:
    passed, answers, epochs = True, 0, 0
    for seed in range(histories):
        history = History(seed, ALL_RULES).play()
        answers += history.answers
        epochs += sum(record.trying for record in history.records)
        if history.faults:
            print(f"FAIL all failover rules, seed {seed}: {', '.join(sorted(history.faults))}")
            passed = False
    if passed:
        print(
            f"ok all failover rules: {histories} histories, {epochs} elections, {answers} answers"
        )
    return passed


def check_without(rule: Rule) -> bool:
    broken, recorded = SEEDS[rule]
    # A change to the model can make the recorded seed stale.
    for seed in (recorded, *range(SEARCHED_SEEDS)):
        if broken in History(seed, ALL_RULES - {rule}).play().faults:
            advice = "" if seed == recorded else " (record it in SEEDS)"
            print(f"ok without {rule.name}, seed {seed}{advice}: {broken} fails")
            return True
    print(f"FAIL without {rule.name}: {broken} holds")
    return False


def count_without(rule: Rule, histories: int) -> None:
    results = [History(seed, ALL_RULES - {rule}).play().faults for seed in range(histories)]
    counts = Counter(fault for faults in results for fault in faults)
    first = {it: next(seed for seed, faults in enumerate(results) if it in faults) for it in counts}
    parts = [f"{it} in {counts[it]} (seed {first[it]})" for it in sorted(counts)]
    print(f"without {rule.name}: {', '.join(parts) or 'no fault'}")


def main() -> int:
    parser = argparse.ArgumentParser(description="Checks the model of a failover under run.")
    parser.add_argument("histories", nargs="?", type=int, default=300, metavar="HISTORIES")
    parser.add_argument("--count", action="store_true", help="count the faults without each rule")
    arguments = parser.parse_args()
    passed = check_all_rules(arguments.histories)
    for rule in Rule:
        if arguments.count:
            count_without(rule, arguments.histories)
        elif rule in SEEDS:
            passed &= check_without(rule)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
