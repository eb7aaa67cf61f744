"""The exceptions of DB-API 2.0, and the class that each error of a node gets.

Each class also derives from its namesake in `sqlite3`, so existing `except` clauses keep working.
"""

import sqlite3
from collections.abc import Mapping
from typing import Any


class Warning(sqlite3.Warning):
    """Required by DB-API. The driver never raises it."""


class Error(sqlite3.Error):
    """The base class of the driver's errors."""

    code: str | None = None
    """Syncline's stable error code. None if the driver refused a wrong call."""
    hint: str | None = None
    """What to do next."""
    sqlite_errorcode: int = 1
    sqlite_errorname: str = "SQLITE_ERROR"


class InterfaceError(Error, sqlite3.InterfaceError):
    """The driver was misused, or the server does not speak the protocol."""


class DatabaseError(Error, sqlite3.DatabaseError):
    """The base class of the database's errors."""


class DataError(DatabaseError, sqlite3.DataError):
    """A value, request or result is too large."""


class OperationalError(DatabaseError, sqlite3.OperationalError):
    """The SQL is wrong, the database is busy, or no node could serve the request."""


class IntegrityError(DatabaseError, sqlite3.IntegrityError):
    """A write breaks a constraint."""


class InternalError(DatabaseError, sqlite3.InternalError):
    """The node met a bug of its own."""


class ProgrammingError(DatabaseError, sqlite3.ProgrammingError):
    """The parameters or options are wrong, or the connection is closed."""


class NotSupportedError(DatabaseError, sqlite3.NotSupportedError):
    """The feature needs a database in the same process."""


# SQLite's primary result codes, from 1 on.
_PRIMARY = (
    "ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT NOTFOUND FULL CANTOPEN PROTOCOL "
    "EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT RANGE NOTADB"
)
# An extended code is the primary code plus 256 times its place here.
_EXTENDED = {
    "ERROR": "MISSING_COLLSEQ RETRY SNAPSHOT",
    "BUSY": "RECOVERY SNAPSHOT TIMEOUT",
    "LOCKED": "SHAREDCACHE VTAB",
    "CORRUPT": "VTAB SEQUENCE INDEX",
    "CONSTRAINT": "CHECK COMMITHOOK FOREIGNKEY FUNCTION NOTNULL PRIMARYKEY TRIGGER UNIQUE VTAB ROWID PINNED DATATYPE",
}


def _result_codes() -> dict[str, int]:
    codes = {}
    for number, primary in enumerate(_PRIMARY.split(), start=1):
        codes[f"SQLITE_{primary}"] = number
        for place, extended in enumerate(_EXTENDED.get(primary, "").split(), start=1):
            codes[f"SQLITE_{primary}_{extended}"] = number + 256 * place
    return codes


_RESULT_CODES = _result_codes()

# The result code with which SQLite reports the same condition.
_SQLITE_EQUIVALENTS = {
    "AUTH_REQUIRED": "SQLITE_AUTH",
    "AUTH_SCOPE": "SQLITE_AUTH",
    "BACKING_CONSTRAINT": "SQLITE_CONSTRAINT",
    "BODY_TOO_LARGE": "SQLITE_TOOBIG",
    "COMMIT_TOO_LARGE": "SQLITE_TOOBIG",
    "DATABASE_UNKNOWN": "SQLITE_CANTOPEN",
    "DATABASE_FULL": "SQLITE_FULL",
    "DISK_FULL": "SQLITE_FULL",
    "INTERNAL": "SQLITE_INTERNAL",
    "RESPONSE_TOO_LARGE": "SQLITE_TOOBIG",
    "SQL_TOO_LONG": "SQLITE_TOOBIG",
    "STATEMENT_TIMEOUT": "SQLITE_INTERRUPT",
    "UNREACHABLE": "SQLITE_CANTOPEN",
    "WRITER_BUSY": "SQLITE_BUSY",
}

# Every other code is an OperationalError.
_CLASSES: dict[str, type[Error]] = {
    "ACKNOWLEDGE_INVALID": ProgrammingError,
    "ANSWER_STRANGE": InterfaceError,
    "ARGS_INVALID": ProgrammingError,
    "READ_OPTION_INVALID": ProgrammingError,
    "RECEIPT_INVALID": ProgrammingError,
    "SQL_MANY_STATEMENTS": ProgrammingError,
    "SQLITE_AUTH": DatabaseError,
    "SQLITE_CONSTRAINT": IntegrityError,
    "SQLITE_CORRUPT": DatabaseError,
    "SQLITE_INTERNAL": InternalError,
    "SQLITE_MISMATCH": IntegrityError,
    "SQLITE_MISUSE": InterfaceError,
    "SQLITE_NOTADB": DatabaseError,
    "SQLITE_NOTFOUND": InternalError,
    "SQLITE_RANGE": InterfaceError,
    "SQLITE_TOOBIG": DataError,
}


def make_error(code: str, message: str, hint: str | None = None, extended: str | None = None) -> Error:
    """Builds the exception for an error code, with the class that `sqlite3` would choose."""
    primary = code if code in _RESULT_CODES else _SQLITE_EQUIVALENTS.get(code, "SQLITE_ERROR")
    error_class = _CLASSES.get(code) or _CLASSES.get(primary, OperationalError)
    # ORMs parse SQLite's own messages, so those stay unchanged.
    if hint and not code.startswith("SQLITE_") and not message.endswith(hint):
        message = f"{message}; {hint}"
    # Some libraries, such as diskcache, retry only if the message is exactly SQLite's.
    if code == "SQLITE_BUSY" and message.startswith("database is locked: ") and "SQLITE_BUSY_SNAPSHOT" not in message:
        message, _, details = message.partition(": ")
        hint = details if not hint or details.endswith(hint) else f"{details}; {hint}"
    error = error_class(message)
    error.code = code
    error.hint = hint or None
    error.sqlite_errorname = extended if extended and extended in _RESULT_CODES else primary
    error.sqlite_errorcode = _RESULT_CODES[error.sqlite_errorname]
    return error


def from_json(error: Mapping[str, Any]) -> Error:
    """Builds the exception for an error object in a node's response."""
    return make_error(error["code"], error["message"], error.get("hint"), error.get("extended_code"))
