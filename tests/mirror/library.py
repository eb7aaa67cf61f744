"""Connections to a chosen version of SQLite. Python's own module is bound to the system's library."""

import ctypes
from contextlib import closing, contextmanager
from ctypes import CFUNCTYPE, POINTER, byref, c_char_p, c_double, c_int, c_int64, c_void_p, string_at
from functools import cache
from pathlib import Path

CLIENTS = Path(__file__).resolve().parents[2] / "target/clients"

# A year younger than WAL mode. It pads a synced commit with further commit frames.
OLDEST = (3, 7, 8)
# Has WITHOUT ROWID, FTS5 and TRUNCATE checkpoints, and can write frames without checksums after ROLLBACK TO.
OLD = (3, 15, 0)
NEWEST = (3, 54, 1)
VERSIONS = (OLDEST, OLD, NEWEST)

OK, ROW, DONE = 0, 100, 101
INTEGER, REAL, TEXT, BLOB = 1, 2, 3, 4
READ_ONLY, READ_WRITE_CREATE = 1, 6
UTF8, DETERMINISTIC = 1, 0x800
TRANSIENT = -1

Collation = CFUNCTYPE(c_int, c_void_p, c_int, c_void_p, c_int, c_void_p)
Function = CFUNCTYPE(None, c_void_p, c_int, POINTER(c_void_p))

# The result, and then the arguments.
SIGNATURES = {
    "open_v2": (c_int, c_char_p, c_void_p, c_int, c_char_p),
    "close": (c_int, c_void_p),
    "errmsg": (c_char_p, c_void_p),
    "busy_timeout": (c_int, c_void_p, c_int),
    "exec": (c_int, c_void_p, c_char_p, c_void_p, c_void_p, c_void_p),
    "prepare_v2": (c_int, c_void_p, c_char_p, c_int, c_void_p, c_void_p),
    "step": (c_int, c_void_p),
    "finalize": (c_int, c_void_p),
    "bind_int64": (c_int, c_void_p, c_int, c_int64),
    "bind_double": (c_int, c_void_p, c_int, c_double),
    "bind_text": (c_int, c_void_p, c_int, c_char_p, c_int, c_void_p),
    "bind_blob": (c_int, c_void_p, c_int, c_char_p, c_int, c_void_p),
    "column_count": (c_int, c_void_p),
    "column_type": (c_int, c_void_p, c_int),
    "column_int64": (c_int64, c_void_p, c_int),
    "column_double": (c_double, c_void_p, c_int),
    "column_text": (c_void_p, c_void_p, c_int),
    "column_blob": (c_void_p, c_void_p, c_int),
    "column_bytes": (c_int, c_void_p, c_int),
    "blob_open": (c_int, c_void_p, c_char_p, c_char_p, c_char_p, c_int64, c_int, c_void_p),
    "blob_write": (c_int, c_void_p, c_char_p, c_int, c_int),
    "blob_close": (c_int, c_void_p),
    "create_collation": (c_int, c_void_p, c_char_p, c_int, c_void_p, Collation),
    "create_function": (c_int, c_void_p, c_char_p, c_int, c_int, c_void_p, Function, c_void_p, c_void_p),
    "value_int64": (c_int64, c_void_p),
    "result_int64": (None, c_void_p, c_int64),
}


class SqliteError(Exception):
    pass


def dotted(version):
    return ".".join(map(str, version))


@cache
def load(version):
    library = ctypes.CDLL(str(CLIENTS / f"mirror/sqlite-{dotted(version)}.so"))
    for name, (result, *arguments) in SIGNATURES.items():
        function = getattr(library, f"sqlite3_{name}")
        function.restype = result
        function.argtypes = arguments
    return library


@Collation
def backwards(_, left_length, left, right_length, right):
    left = string_at(left, left_length)[::-1]
    right = string_at(right, right_length)[::-1]
    return (left > right) - (left < right)


class Connection:
    def __init__(self, path, version=NEWEST, flags=READ_WRITE_CREATE):
        self.version = version
        self.library = load(version)
        self.handle = c_void_p()
        self.check(self.library.sqlite3_open_v2(str(path).encode(), byref(self.handle), flags, None), f"open {path}")
        self.set_busy_timeout(60)

    def close(self):
        self.check(self.library.sqlite3_close(self.handle), "close")
        self.handle = None

    def set_busy_timeout(self, seconds):
        self.library.sqlite3_busy_timeout(self.handle, int(seconds * 1000))

    def add_extensions(self):
        """Registers the collation `backwards` and the function `twice`, which Syncline does not know."""

        def twice(context, _, values):
            self.library.sqlite3_result_int64(context, 2 * self.library.sqlite3_value_int64(values[0]))

        self.twice = Function(twice)
        flags = UTF8 if self.version == OLDEST else UTF8 | DETERMINISTIC
        self.library.sqlite3_create_function(self.handle, b"twice", 1, flags, None, self.twice, None, None)
        self.library.sqlite3_create_collation(self.handle, b"backwards", UTF8, None, backwards)

    def script(self, sql):
        self.check(self.library.sqlite3_exec(self.handle, sql.encode(), None, None, None), sql)

    def query(self, sql, *arguments):
        statement = c_void_p()
        self.check(self.library.sqlite3_prepare_v2(self.handle, sql.encode(), -1, byref(statement), None), sql)
        try:
            for place, argument in enumerate(arguments, 1):
                self.bind(statement, place, argument)
            rows = []
            columns = range(self.library.sqlite3_column_count(statement))
            while (code := self.library.sqlite3_step(statement)) == ROW:
                rows.append(tuple([self.column(statement, place) for place in columns]))
            self.check(code, sql)
            return rows
        finally:
            self.library.sqlite3_finalize(statement)

    def value(self, sql, *arguments):
        return self.query(sql, *arguments)[0][0]

    def write_blob(self, table, column, rowid, offset, data):
        blob = c_void_p()
        names = (b"main", table.encode(), column.encode())
        self.check(self.library.sqlite3_blob_open(self.handle, *names, rowid, 1, byref(blob)), "blob_open")
        self.check(self.library.sqlite3_blob_write(blob, data, len(data), offset), "blob_write")
        self.check(self.library.sqlite3_blob_close(blob), "blob_close")

    def bind(self, statement, place, value):
        match value:
            case int():
                self.library.sqlite3_bind_int64(statement, place, value)
            case float():
                self.library.sqlite3_bind_double(statement, place, value)
            case str():
                self.library.sqlite3_bind_text(statement, place, value.encode(), len(value.encode()), TRANSIENT)
            case bytes():
                self.library.sqlite3_bind_blob(statement, place, value, len(value), TRANSIENT)

    def column(self, statement, place):
        library = self.library
        kind = library.sqlite3_column_type(statement, place)
        if kind == INTEGER:
            return library.sqlite3_column_int64(statement, place)
        if kind == REAL:
            return library.sqlite3_column_double(statement, place)
        if kind == TEXT:
            start = library.sqlite3_column_text(statement, place)
            return string_at(start, library.sqlite3_column_bytes(statement, place)).decode(errors="surrogateescape")
        if kind == BLOB:
            start = library.sqlite3_column_blob(statement, place)
            return string_at(start, library.sqlite3_column_bytes(statement, place))
        return None

    def check(self, code, action):
        if code not in (OK, DONE):
            raise SqliteError(f"{self.library.sqlite3_errmsg(self.handle).decode()} (code {code}): {action[:200]}")


@contextmanager
def snapshot(path):
    """A read transaction on a file that another process may be writing."""
    with closing(Connection(path, flags=READ_ONLY)) as connection:
        connection.script("BEGIN")
        yield connection
