"""Plays one random history of three writers and a queue. The seed decides everything."""

import random
from collections.abc import Callable
from copy import copy
from typing import NamedTuple

import application as app
import migrations
import oracle
from clauses import Clauses
from client import Client, NothingToDo
from data import SECOND, VERSIONS, WRITERS, Record
from merge import merge_record
from writer import Writer

STEPS = 120  # one a second
YEAR = 365 * 86_400
START = 2 * YEAR * SECOND
SKEWS = (0, 0, 3, -3, 5, 8, -30, YEAR, -YEAR)  # in seconds

Action = Callable[[Client], None]
Workload = dict[Action, int]  # with weights

USERS: Workload = {
    app.sign_up: 4,
    app.edit_user: 4,
    app.replace_user: 1,
    app.delete_user: 2,
    app.change_user_key: 2,
}
REFERENCES: Workload = {
    app.sign_up: 3,
    app.add_order: 3,
    app.add_post: 3,
    app.reassign: 2,
    app.delete_row: 3,
    app.delete_user: 2,
}
ORDERS: Workload = {
    app.sign_up: 1,
    app.add_order: 3,
    app.add_line: 2,
    app.move_line: 3,
    app.change_address: 3,
    app.delete_row: 2,
}
COUNTERS: Workload = {
    app.transfer: 4,
    app.close_account: 1,
    app.open_account: 1,
    app.count_hit: 4,
    app.record_event: 1,
}
MIGRATIONS: Workload = {
    migrations.copy_column: 1,
    migrations.rebuild_renaming_column: 1,
    migrations.rebuild_transforming: 1,
    migrations.rebuild_renumbering: 1,
    migrations.rebuild_filtering: 1,
    migrations.rebuild_emptying: 1,
    migrations.rename_users: 1,
}
FORMATS: Workload = {
    migrations.rebuild_transforming: 3,
    migrations.rename_users: 2,
    migrations.copy_column: 1,
}
LOGS: Workload = {app.add_log: 4, app.change_log: 6, migrations.rotate_logs: 1}
BIOS: Workload = {app.sign_up: 2, app.edit_bio: 12, app.change_user_key: 1, app.delete_user: 1}
HANDLES: Workload = {app.change_unique: 6, app.replace_user: 1, app.change_user_key: 1}

# Narrow workloads make rare collisions likely. The seed's remainder selects one.
WORKLOADS: tuple[Workload, ...] = (
    USERS | REFERENCES | ORDERS | COUNTERS | MIGRATIONS | LOGS | BIOS | HANDLES,
    USERS | MIGRATIONS,
    ORDERS | COUNTERS,
    REFERENCES | {app.change_user_key: 3},
    REFERENCES | HANDLES,
    REFERENCES | {migrations.rename_users: 3, app.change_user_key: 2},
    REFERENCES | {migrations.rebuild_renumbering: 3, migrations.rebuild_filtering: 1},
    BIOS,
    LOGS,
    USERS | FORMATS,
    {app.sign_up: 3, app.delete_user: 3, migrations.rebuild_renumbering: 3},
)


class Result(NamedTuple):
    faults: set[str]
    transactions: int
    held: list[str]  # the reasons


class History:
    def __init__(self, seed: int, clauses: Clauses) -> None:
        self.dice = random.Random(seed)
        self.clauses = clauses
        self.workload = WORKLOADS[seed % len(WORKLOADS)]
        self.accident_rate = self.dice.choice([0, 0.08, 0.16])
        self.exchange_rate = self.dice.choice([0.3, 0.5, 0.7])
        self.has_skew = self.dice.random() < 0.5
        self.skews = dict.fromkeys(WRITERS, 0)
        self.away_until = dict.fromkeys(WRITERS, 0)
        self.writers: dict[str, Writer] = {}
        for name in WRITERS:
            self.writers[name] = Writer(name, clauses, app.initial_state(), app.initial_state())
        self.backups = {name: copy(writer) for name, writer in self.writers.items()}
        self.stream: list[Record] = []
        self.reports: dict[int, oracle.Report] = {}
        self.faults: set[str] = set()
        self.step = 0  # also the id of the step's transaction

    def now(self) -> int:
        return START + self.step * SECOND

    def clock(self, writer: Writer) -> int:
        return self.now() + self.skews[writer.name] * SECOND

    def play(self) -> Result:
        while self.step < STEPS:
            self.step += 1
            self.take_step(self.writers[self.dice.choice(WRITERS)])
        for writer in self.writers.values():
            self.publish(writer)
        return self.verify()

    def take_step(self, writer: Writer) -> None:
        if self.has_skew and self.dice.random() < 0.1:
            self.skews[writer.name] = self.dice.choice(SKEWS)
        limit = self.dice.choice([1, 3, None, None])
        if self.step < self.away_until[writer.name]:
            if self.dice.random() < 0.3:
                self.run_transaction(writer)
        elif self.dice.random() < self.accident_rate:
            self.have_accident(writer)
        elif self.dice.random() >= self.exchange_rate:
            self.run_transaction(writer)
        elif self.dice.random() < 0.5:
            self.commit_watermark(writer)
            self.publish(writer, limit)
        else:
            writer.merge(self.stream, limit)

    def commit_watermark(self, writer: Writer, removes: str = "") -> None:
        writer.commit(writer.begin(self.step, self.clock(writer))._replace(removes=removes))

    def publish(self, writer: Writer, limit: int | None = None) -> None:
        writer.publish(self.stream, self.now(), limit)

    def have_accident(self, writer: Writer) -> None:
        match self.dice.choice(["backup", "restore", "lost tail", "removal", "absence"]):
            case "backup":
                self.backups[writer.name] = copy(writer)
            case "restore":
                self.writers[writer.name] = copy(self.backups[writer.name])
            case "lost tail":
                self.lose_tail()
            case "removal":
                self.remove(writer)
            case "absence":
                self.begin_absence(writer)

    def lose_tail(self) -> None:
        del self.stream[-self.dice.randint(1, 9) :]

    def remove(self, removed: Writer) -> None:
        writer = self.writers[self.dice.choice([name for name in WRITERS if name != removed.name])]
        self.commit_watermark(writer, removes=removed.name)

    def begin_absence(self, writer: Writer) -> None:
        """The writer works alone while the horizon passes it, perhaps on a tail that is lost."""
        if max(self.away_until.values()) > self.step:
            return
        self.publish(writer)
        writer.merge(self.stream)
        if self.dice.random() < 0.5:
            self.lose_tail()
        self.away_until[writer.name] = self.step + self.dice.randint(20, 60)
        self.remove(writer)

    def run_transaction(self, writer: Writer) -> None:
        [action] = self.dice.choices(list(self.workload), list(self.workload.values()))
        self.run_action(writer, action)

    def run_action(self, writer: Writer, action: Action) -> None:
        client = Client(writer.view, writer.name, self.step, self.dice)
        try:
            action(client)
        except NothingToDo:
            return
        if not client.operations:
            return
        message = writer.begin(self.step, self.clock(writer))
        message = message._replace(operations=tuple(client.operations))
        if writer.must_wait(message):
            return
        self.reports[self.step] = report(writer, client)
        writer.commit(message)
        if client.rows != {name: table.content() for name, table in writer.view.tables.items()}:
            self.faults.add("a client does not see its own write")

    def verify(self) -> Result:
        """Replays the whole stream, and compares the outcome with the writers and the reports."""
        state = app.initial_state()
        confirmed = []
        held = []
        for record in self.stream:
            outcome = merge_record(state, record, self.clauses)
            state = outcome.state
            if outcome.held is not None:
                held.append(outcome.held)
            elif record.message.operations:
                confirmed.append(oracle.Confirmed(self.reports[record.message.id], record))
                self.faults.update(oracle.invariant_faults(state))
        self.faults.update(oracle.accounting_faults(state, confirmed, self.accident_rate == 0))
        for writer in self.writers.values():
            writer.merge(self.stream)
            if writer.view != state:
                self.faults.add("writers differ")
        return Result(self.faults, len(confirmed) + len(held), held)


def report(writer: Writer, client: Client) -> oracle.Report:
    """Describes a transaction before it commits, and adds to what the writer's clients know."""
    before = oracle.shown_texts(writer.view)
    after = oracle.texts(values for rows in client.rows.values() for values in rows.values())
    listed = oracle.listed_texts(writer.confirmed)
    visible = before | listed | oracle.listed_texts(writer.view)
    writer.known_values |= {text for text in visible if text.meaning == VERSIONS}
    dismissed = {text for text in writer.known_values if text.owner in client.resolved_owners}
    dismissed -= after
    return oracle.Report(after - before, before - after, dismissed, dismissed & listed, client.hits)
