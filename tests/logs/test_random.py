"""Random writers and migrations, while `sync` and the source have one accident after another.

After every round, B must equal that round's snapshot up to the cursors. The snapshot itself must keep the writers'
invariants, and must have every write that was acknowledged before the round began.
"""

import os
import re
from collections import Counter
from contextlib import suppress
from random import Random

from comparison import assert_same_rows
from harness import assert_equal, each, sized, wait_equal
from sessions import DRIVER_ERRORS
from workloads import WORKLOADS
from writers import Writer

FRESH_SEED = Random().randrange(1_000_000)
SEED = int(os.environ.get("SYNCLINE_SEED") or sized(1, FRESH_SEED, FRESH_SEED))
ROUNDS = int(os.environ.get("SYNCLINE_ROUNDS") or sized(40, 600, 5000))

FILTER = "n % 3 > 0"

# Most tables take two slices, so about half of the rounds have a cursor.
SLICE_ROWS = 13

# The writers deadlock with each other, and with a snapshot that the test has paused.
MYSQL_TIMEOUTS = ["lock-wait-timeout=1", "innodb-lock-wait-timeout=1"]
TIMEOUTS = {"postgres": ["deadlock_timeout=200ms"], "mariadb": MYSQL_TIMEOUTS, "mysql": MYSQL_TIMEOUTS}


def flags_for(workload):
    return ["--create", "--yes", "--tables", ",".join(workload.tables()), *workload.flags]


def check_snapshot(snapshot, tables, acknowledged):
    rows = {name: table["rows"] for name, table in snapshot.items()}
    missing = set(tables) - set(rows)
    assert not missing, f"the round left out {missing}"
    problem = "the snapshot differs from every committed state"
    assert sum(n for _, n in rows["here"] + rows["there"]) == 0, f"{problem}: it has half a transfer"
    assert len(rows["reloaded"]) == 20, f"{problem}: reloaded has {len(rows['reloaded'])} rows"
    ledger = dict(rows["ledger"])
    for writer, number in enumerate(acknowledged):
        assert ledger[writer] >= number, f"the snapshot lacks transaction {number} of writer {writer}"


class Run:
    def __init__(self, scene, source, target):
        self.scene = scene
        self.random = Random(SEED)
        self.workload = WORKLOADS[source]
        engine = self.workload.engine
        place = engine if engine == "node" else scene.server(engine, *TIMEOUTS[engine])
        self.a = scene.database(place, *self.workload.schema())
        self.b = scene.database(target)
        self.writers = [scene.own(Writer(number, self.workload, self.a, SEED)) for number in range(3)]
        flags = [*flags_for(self.workload), "--where", f"tags:{FILTER}"]
        self.sync = scene.step(self.a.follower_url, self.b, *flags, slice_rows=SLICE_ROWS)
        self.counts = Counter()
        self.history = []

    def play(self, rounds):
        accidents = [self.kill_between_rounds, self.kill_inside_a_round, self.crash_source]
        if self.a.server:
            accidents += [self.purge_log, self.restore_disk, self.fail_over]
        try:
            while self.counts["rounds"] < rounds:
                for accident in self.random.sample(accidents, len(accidents)):
                    self.rounds(self.random.randrange(5, sized(12, 60, 120)))
                    self.history.append(f"{accident.__name__} after round {self.counts['rounds']}")
                    accident()
            self.check_end()
        except Exception as error:
            where = f"SYNCLINE_SEED={SEED}, round {self.counts['rounds'] + 1}"
            raise AssertionError(f"{where}: {error}; cursors {self.sync.cursors}; {self.history[-3:]}") from error
        counts = sum((writer.counts for writer in self.writers), self.counts)
        assert counts["commits"] > rounds, f"the writers failed: {self.writers[0].errors[-3:]}"
        assert counts["without a cursor"] < counts["rounds"], "no table was compared in slices"
        return ", ".join(f"{count} {what}" for what, count in counts.items()) + f", {len(self.history)} accidents"

    def write(self):
        """Some of these commits land exactly at the point where sync waits, and the others race with sync."""
        for writer in self.writers:
            if self.random.random() < 0.4:
                writer.write(self.random.choice([1, 1, 3]), patience=self.random.choice([0, 0.02]))

    def rounds(self, count):
        for _ in range(count):
            acknowledged = [writer.acknowledged for writer in self.writers]
            points = ["idle", "begun", *["before_snapshot"] * bool(self.a.server)]
            is_complete = self.sync.round(**dict.fromkeys(points, self.write))
            check_snapshot(self.sync.snapshot, self.workload.tables(), acknowledged)
            self.counts.update({"rounds": 1, "without a cursor": int(is_complete)})

    def check_end(self):
        """This check reads A without Syncline too."""
        self.rounds(10)
        self.finish_writes()
        self.sync.settle()
        assert_equal(self.a, self.b, [table for table in self.workload.tables() if table != "tags"])
        tags = "SELECT id, n FROM tags"
        assert_same_rows("tags", self.a.sql(f"{tags} WHERE {FILTER}"), self.b.sql(tags))

    def finish_writes(self):
        for writer in self.writers:
            writer.finish()

    def finish_unsafe_ddl(self):
        """MariaDB's TRUNCATE and partition DDL are not atomic: a crash can keep their effect out of the log."""
        if self.a.engine == "mariadb":
            self.writers[0].finish()

    def write_unfollowed(self):
        for writer in self.writers:
            writer.write(8)
        self.finish_writes()

    def recover(self):
        """The source has restarted, and may have lost commits. Sometimes sync has to notice that by itself."""
        self.finish_writes()
        for statement in self.workload.commits_of_prepared(self.a):
            with suppress(*DRIVER_ERRORS):
                self.a.sql(statement)
        for writer in self.writers:
            writer.database = self.a
            writer.acknowledged = 0
        self.write_unfollowed()
        if self.random.random() < 0.5 or not self.sync.is_running():
            self.sync.restart()

    def kill_between_rounds(self):
        self.sync.kill()
        self.write_unfollowed()
        self.sync.start()

    def kill_inside_a_round(self):
        self.interrupt_round()
        self.write_unfollowed()
        self.sync.start()

    def interrupt_round(self):
        """Kills sync after it has written rows, and before it has stored the floor."""
        self.sync.environment["SYNCLINE_WRITE_APART"] = "1"
        self.sync.restart()
        del self.sync.environment["SYNCLINE_WRITE_APART"]
        self.rounds(3)
        self.write_unfollowed()
        self.sync.run_to("written")
        self.sync.kill()

    def crash_source(self):
        self.write()
        self.finish_unsafe_ddl()
        if self.a.server:
            self.a.server.crash()
            self.a.server.start()
        else:
            self.a.node.kill()
            self.a.node.start()
        self.recover()

    def purge_log(self):
        self.sync.kill()
        self.write_unfollowed()
        self.a.server.purge_log()
        self.sync.start()

    def restore_disk(self):
        self.finish_unsafe_ddl()
        self.a.server.save_disk()
        self.recover()
        self.rounds(self.random.randrange(1, 6))
        if self.random.random() < 0.5:
            self.interrupt_round()
        self.a.server.restore_disk()
        self.recover()
        # The new history grows past the saved position, so that only the witness reveals the restore.
        for _ in range(3):
            self.write_unfollowed()

    def fail_over(self):
        """A standby that is down for the last rounds lacks commits that B already has."""
        self.finish_writes()
        primary = self.a.server
        has_failover_slots = primary.engine == "postgres" and primary.version >= 17
        standby = self.scene.standby(primary, *["sync_replication_slots=on"] * has_failover_slots)
        self.rounds(5)
        if self.random.random() < 0.5:
            standby.stop()
        self.rounds(3)
        standby.take_over(primary)
        primary.close()
        self.a = self.a.on(standby)
        self.recover()


PAIRS = [("postgres", "sqlite"), ("mariadb", "postgres"), ("mysql", "sqlite"), ("node", "sqlite")]
ALL_PAIRS = [*PAIRS, ("pgoutput", "postgres"), ("node", "mariadb")]


@each(*sized(PAIRS, ALL_PAIRS, [*ALL_PAIRS, ("mariadb", "sqlite")]))
def test_every_round_equals_its_snapshot(scene, source, target):
    return Run(scene, source, target).play(ROUNDS)


@each("postgres", "mariadb", "mysql", "node")
def test_no_statement_fails_beside_a_running_sync(scene, source):
    """With a single writer, any deadlock or lock timeout is due to sync. Nothing steps sync here."""
    workload = WORKLOADS[source]
    a = scene.database(workload.engine, *workload.schema())
    b = scene.database("sqlite")
    sync = scene.follow(a.follower_url, b, *flags_for(workload), "--every", "0s")
    wait_equal(a, b, workload.tables())
    writer = scene.own(Writer(0, workload, a, SEED))
    for _ in range(ROUNDS // 10):
        writer.write(40)
        writer.finish()
        wait_equal(a, b, workload.tables())
    writer.disconnect()
    assert not [error for error in writer.errors if re.search(r"(?i)\b(dead)?lock|busy|timeout", error)], writer.errors
    assert sync.stop() == 0
