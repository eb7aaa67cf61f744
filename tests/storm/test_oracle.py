"""Shows the oracle a correct history, and then each kind of violation."""

import math
import time
import unittest
from contextlib import closing, contextmanager
from unittest import mock

import checkpoint
import scenario
from ledger import Failed, Ledger, Outcome, Position, Read, Violation
from node import Node
from oracle import MergeOracle, Oracle, check_complete
from setups import Step
from tables import new_database, state_of

INCREMENT = "UPDATE counters SET value = value + 1 WHERE id = 0"
NOTE = "INSERT INTO notes (author, counter, text) VALUES (last_insert_rowid(), 0, '')"


def insert(table, **row):
    return {"op": "insert", "table": table, "after": row}


def counter(before, after):
    return {
        "op": "update",
        "table": "counters",
        "before": {"id": 0, "value": before},
        "after": {"id": 0, "value": after},
    }


def state_after(*requests):
    with closing(new_database()) as connection:
        for request in requests:
            connection.executescript(";".join(request.statements))
        return state_of(connection)


class Case(unittest.TestCase):
    def setUp(self):
        self.ledger = Ledger()
        self.oracle = self.enterContext(closing(Oracle(self.ledger, "db", "1.0.x")))

    def done(self, *statements, **result):
        request = self.ledger.begin("db", "test", statements)
        request.succeed(**result)
        return request

    def failed(self, code):
        request = self.ledger.begin("db", "test")
        request.fail(Failed(code))
        return request

    def feed(self, *changes):
        self.oracle.apply({"position": f"1.{self.oracle.version + 1}.x", "changes": changes})

    def commit(self, request, *changes):
        """The keys are 100, 101 and so on, unlike those of plain SQLite."""
        self.feed(insert("requests", id=100 + self.oracle.version, request=request.id), *changes)

    def read(self, value, position=None, disk=None, at=None):
        counters = [(0, value), (1, 0), (2, 0), (3, 0)]
        at = at or time.monotonic()
        self.oracle.check_read(Read("db", "a", at, at, counters, position, disk))

    @contextmanager
    def violates(self, kind):
        with self.assertRaises(Violation) as caught:
            yield
        self.assertEqual(caught.exception.kind, kind)


class OneOrder(Case):
    def test_a_correct_history_passes(self):
        first = self.done(NOTE, INCREMENT, receipt="1.1.x", answers=[[], [], []])
        self.commit(first, insert("notes", id=7, author=100, counter=0, text=""), counter(0, 1))
        self.commit(self.failed("OUTCOME_UNKNOWN"))
        self.failed("OUTCOME_UNKNOWN")
        self.failed("SQLITE_BUSY")
        self.read(1)
        self.oracle.check_copy("a", state_after(first))
        check_complete(self.ledger, self.oracle.applied)

    def test_a_lost_write(self):
        self.done()
        with self.violates("lost"):
            check_complete(self.ledger, self.oracle.applied)

    def test_an_unknown_write_that_runs_twice(self):
        request = self.failed("OUTCOME_UNKNOWN")
        self.commit(request)
        with self.violates("twice"):
            self.commit(request)

    def test_a_refused_write_that_takes_effect(self):
        with self.violates("refused-but-applied"):
            self.commit(self.failed("WRITER_UNAVAILABLE"))

    def test_a_refused_retry_leaves_the_outcome_unknown(self):
        request = self.failed("NO_ANSWER")
        request.fail(Failed("SQLITE_BUSY"))
        self.assertEqual(request.outcome, Outcome.UNKNOWN)

    def test_a_write_for_another_database(self):
        with self.violates("phantom"):
            self.commit(self.ledger.begin("other", "test"))

    def test_half_of_a_spanning_transaction(self):
        part = self.failed("NO_ANSWER")
        part.requires = self.failed("NO_ANSWER").id
        with self.violates("torn"):
            check_complete(self.ledger, {part.id})

    def test_a_receipt_from_another_history(self):
        with self.violates("receipt"):
            self.commit(self.done(receipt="1.1.y"))

    def test_an_order_against_real_time(self):
        earlier = self.done()
        self.commit(self.done())
        with self.violates("real-time"):
            self.commit(earlier)

    def test_a_write_with_a_superseded_token(self):
        holder, former = self.done(), self.done()
        holder.fence, former.fence = 2, 1
        self.commit(holder)
        with self.violates("fence"):
            self.commit(former)

    def test_a_wrong_answer(self):
        with self.violates("answer"):
            self.commit(self.done("SELECT value FROM counters WHERE id = 0", answers=[[], [(5,)]]))
        with self.violates("answer"):
            self.read(5, Position(0, "x"))

    def test_rows_that_the_sql_does_not_produce(self):
        with self.violates("feed"):
            self.commit(self.done(INCREMENT), counter(0, 2))

    def test_a_wrong_row_before_a_change(self):
        with self.violates("feed"):
            self.commit(self.done(INCREMENT), counter(9, 1))

    def test_a_gap_in_the_feed(self):
        with self.violates("feed"):
            self.oracle.apply({"position": "1.2.x", "changes": []})

    def test_a_reference_to_another_generated_key(self):
        self.commit(self.done())
        with self.violates("feed"):
            self.commit(self.done(NOTE), insert("notes", id=1, author=100, counter=0, text=""))

    def test_dependent_keys_in_the_wrong_order(self):
        self.commit(self.done(NOTE), insert("notes", id=8, author=100, counter=0, text=""))
        with self.violates("feed"):
            self.commit(self.done(NOTE), insert("notes", id=7, author=101, counter=0, text=""))

    def test_a_restore_of_the_wrong_rows(self):
        self.commit(self.done())
        restore = self.ledger.begin("db", "restore", marker=None)
        restore.restores = 1
        restore.succeed()
        with self.violates("feed"):
            self.feed(insert("settings", name="never there", value=1))

    def test_only_a_mirror_combines_ordinary_transactions(self):
        changes = [insert("requests", id=key, request=self.done().id) for key in (1, 2)]
        with self.violates("feed"):
            self.feed(*changes)
        self.oracle = self.enterContext(closing(Oracle(self.ledger, "db", "1.0.x", mirror=True)))
        self.feed(*changes)

    def test_a_copy_that_differs_from_its_version(self):
        first, second = self.done(), self.done()
        self.commit(first)
        self.commit(second)
        for request, position in [(second, None), (first, Position(2, "x")), (first, Position(1, "y"))]:
            with self.violates("copy"):
                self.oracle.check_copy("a", state_after(request), position)

    def test_reads_that_go_back(self):
        self.commit(self.done(INCREMENT), counter(0, 1))
        self.ledger.requests[1].acknowledged = math.inf
        self.read(0)
        self.read(1)
        with self.violates("stale-read"):
            self.read(0)
        self.read(1, Position(1, "x"), "disk")
        self.read(0, Position(0, "x"), "another disk")
        with self.violates("stale-read"):
            self.read(0, Position(0, "x"), "disk")

    def test_a_read_of_a_later_write(self):
        request = self.done(INCREMENT)
        self.commit(request, counter(0, 1))
        with self.violates("dirty-read"):
            self.read(1, at=request.began - 1)

    def test_a_read_that_ignores_a_receipt(self):
        request = self.done()
        request.missed_at = "a"
        with self.violates("stale-read"):
            check_complete(self.ledger, {request.id})

    def test_a_stale_read(self):
        self.commit(self.done(INCREMENT), counter(0, 1))
        self.read(0, Position(0, "x"))
        with self.violates("stale-read"):
            self.read(0)

    def test_a_read_of_an_undone_commit(self):
        self.read(9, Position(0, "y"))
        with self.violates("dirty-read"):
            self.read(9)


class ManyWriters(Case):
    def test_writers_that_differ(self):
        first, second = self.done(INCREMENT), self.done(INCREMENT)
        oracle = MergeOracle(self.ledger, "db")
        oracle.check_merged({"a": state_after(first, second), "b": state_after(second, first)})
        with self.violates("diverged"):
            oracle.check_merged({"a": state_after(first, second), "b": state_after(second)})

    def test_an_increment_that_all_writers_lose(self):
        state = state_after(self.done(INCREMENT)) | {"counters": state_after()["counters"]}
        with self.violates("copy"):
            MergeOracle(self.ledger, "db").check_merged({"a": state, "b": state})


@mock.patch("checkpoint.DETECTION_TIME", -1)
@mock.patch("waiting.PATIENCE", -1)
@mock.patch("checkpoint.runbook")
class Verdicts(Case):
    def test_a_good_verdict_although_writes_fail(self, _runbook):
        with self.violates("false-verdict"):
            checkpoint.expect_working(mock.Mock(nodes=[]), "a write succeeds", lambda: False)

    def test_a_bad_verdict_that_stays(self, runbook):
        runbook.verdict.side_effect = Failed("EXIT_1")
        with self.violates("stuck"):
            checkpoint.expect_working(mock.Mock(nodes=[]), "a write succeeds", lambda: False)


class Nodes(Case):
    def test_a_node_that_exits_or_panics(self):
        def check(exit_code, log):
            node = mock.Mock(
                running=True, **{"process.poll.return_value": exit_code, "log.read_text.return_value": log}
            )
            Node.check_alive(node)

        check(None, "ready")
        with self.violates("crash"):
            check(1, "ready")
        with self.violates("crash"):
            check(None, "thread 'writer' panicked at")

    @mock.patch("scenario.checkpoint")
    @mock.patch("scenario.attempt", return_value=Failed("EXIT_1"))
    def test_an_action_that_keeps_failing_without_a_fault(self, _attempt, _checkpoint):
        with self.violates("refused"):
            scenario.take_step(mock.Mock(ledger=self.ledger, afterwards=[]), Step("vacuum"))
