"""The application of a scripted test. It knows nothing of the mirror."""

import ctypes
import os
import time

from library import Connection
from state import read_state

PR_SET_DUMPABLE = 4


class Application(Connection):
    def __init__(self, path, version):
        super().__init__(path, version)
        self.add_extensions()

    def state(self):
        return read_state(self)

    def insert(self, table, rows):
        """Inserts all rows in one transaction."""
        self.script("SAVEPOINT inserting")
        for row in rows:
            self.query(f"INSERT INTO {table} VALUES ({', '.join('?' * len(row))})", *row)
        self.script("RELEASE inserting")

    def read_files(self, *paths):
        """Drops this process's locks on them."""
        for path in paths:
            path.read_bytes()

    def reopen(self, path):
        self.__init__(path, self.version)
        self.script("PRAGMA synchronous = NORMAL; SELECT * FROM sqlite_master")

    def reopen_without_locks(self, path, shm):
        self.reopen(path)
        self.read_files(path, shm)

    def become(self, user):
        os.setgroups([])
        os.setgid(user)
        os.setuid(user)

    def set_dumpable(self, is_dumpable):
        assert ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, int(is_dumpable), 0, 0, 0) == 0

    def meets_lease(self, path):
        """Keeps opening the file for up to a second, and returns whether another process's lease was in the way."""
        deadline = time.monotonic() + 1
        while time.monotonic() < deadline:
            try:
                os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))
            except BlockingIOError:
                return True
        return False

    def commit_after_rollback_to(self):
        """Old versions write frames without checksums here. A checkpoint keeps the commit, and a recovery loses it."""
        self.script("PRAGMA cache_size = 5; BEGIN; SAVEPOINT attempt")
        self.insert("notes", [(None, bytes(2000))] * 100)
        self.script("UPDATE notes SET body = randomblob(2000) WHERE id > 50; ROLLBACK TO attempt")
        self.script("INSERT INTO notes VALUES (1, 'kept'); COMMIT")

    def checkpoint(self, mode):
        """Returns whether it finished."""
        is_busy, frames, copied = self.query(f"PRAGMA wal_checkpoint({mode})")[0]
        return not is_busy and frames == copied
