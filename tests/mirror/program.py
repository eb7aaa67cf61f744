"""A random application, which records each state that it commits. Its seed decides all that it does."""

import time
from random import Random

from history import check_history
from library import NEWEST, OLD, OLDEST, Connection, snapshot
from state import assert_same, read_state, state_of_file
from statements import Statements

CHECKPOINTS = [(OLDEST, "PASSIVE"), (OLDEST, "FULL"), (OLDEST, "RESTART"), (OLD, "TRUNCATE")]


def version_for(seed):
    return (OLDEST, NEWEST, OLD, NEWEST)[seed % 4]


class Program:
    def __init__(self, path, seed):
        self.path = path
        self.random = Random(seed)
        self.db = Connection(path, version_for(seed))
        self.statements = Statements(self.random, self.db)
        self.states = []
        self.forced = []

    def create(self):
        self.set_pragmas(
            page_size=[512, 512, 1024, 1024, 4096, 4096, 8192, 65536],
            auto_vacuum=["NONE", "FULL", "INCREMENTAL"],
            encoding=["'UTF-8'", "'UTF-8'", "'UTF-16le'", "'UTF-16be'"],
            journal_mode=["WAL"],
        )
        self.configure_connection()
        self.statements.create_schema()
        self.states.append(read_state(self.db))

    def set_pragmas(self, **choices):
        for name, values in choices.items():
            self.db.script(f"PRAGMA {name} = {self.random.choice(values)}")

    def configure_connection(self):
        # A small cache spills uncommitted frames into the WAL.
        self.set_pragmas(
            cache_size=[10, 2000],
            synchronous=["OFF", "NORMAL", "FULL"],
            wal_autocheckpoint=[0, 1, 20, 1000],
            journal_size_limit=[-1, 0, 30000],
            secure_delete=[0, 1],
        )

    def step(self):
        """Commits at most once."""
        action = self.random.choices([self.transaction, self.vacuum, self.reconnect], [88, 6, 6])[0]
        action()
        # It follows at once, so that the frames may be gone before the mirror has read them.
        if self.random.random() < 0.15:
            self.db.script(f"PRAGMA wal_checkpoint({self.statements.supported(CHECKPOINTS)})")
        self.states.append(read_state(self.db))

    def transaction(self):
        # A deferred transaction that has read does not wait for the write lock, so it would notice a mirror's.
        self.db.script(self.random.choice(["BEGIN", "BEGIN IMMEDIATE"]))
        for _ in range(self.random.choice([1, 1, 3, 8])):
            if self.random.random() < 0.15:
                self.statements.migrate()
                continue
            self.db.script("SAVEPOINT attempt")
            self.statements.write()
            if self.random.random() < 0.1:
                self.db.script("ROLLBACK TO attempt")
            self.db.script("RELEASE attempt")
        # It comes last, because 3.15.0 can refuse a DROP after it.
        if self.random.random() < 0.3:
            self.statements.index_text()
        self.db.script("ROLLBACK" if self.random.random() < 0.1 else "COMMIT")

    def vacuum(self):
        self.db.script(self.random.choice(["VACUUM", "VACUUM", "PRAGMA incremental_vacuum"]))

    def reconnect(self):
        self.db.close()
        # Shorter or longer than the mirror lingers.
        time.sleep(self.random.choice([0, 0.01, 0.05]))
        self.db = Connection(self.path, self.db.version)
        self.statements.db = self.db
        self.configure_connection()
        assert_same(read_state(self.db), self.states[-1], "after reconnecting, the application's own file")

    def note_forced_round(self, version):
        self.forced.append((version, len(self.states) - 1))

    def check_copy(self, path):
        assert_same(state_of_file(path), self.states[-1], f"the copy {path.name}")
        return True

    def check_log(self, path):
        with snapshot(path) as copy:
            return check_history(copy, self.states, self.forced)

    def check_own_file(self):
        self.reconnect()
        verdict = self.db.query("PRAGMA integrity_check")
        assert verdict == [("ok",)], f"the application's integrity_check: {verdict[:3]}"
