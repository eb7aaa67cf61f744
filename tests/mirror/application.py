"""The application of a scripted test. It knows nothing of the mirror."""

from library import Connection
from state import read_state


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

    def checkpoint(self, mode):
        """Returns whether it finished."""
        is_busy, frames, copied = self.query(f"PRAGMA wal_checkpoint({mode})")[0]
        return not is_busy and frames == copied
