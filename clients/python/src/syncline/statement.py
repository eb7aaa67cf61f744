"""What the driver needs to know about a statement before it sends it.

The text decides only how a statement travels. Whether a transaction is open is always asked of the node.
"""

import enum
import functools
import re
from dataclasses import dataclass

from .errors import NotSupportedError, ProgrammingError

SETTINGS = ("foreign_keys", "recursive_triggers", "case_sensitive_like", "defer_foreign_keys")
"""The PRAGMAs that a node keeps for each session."""

_COMMENT = r"--[^\n]*|/\*.*?(?:\*/|\Z)"
_QUOTED = r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]"""
_COMMENT_OR_QUOTED = re.compile(f"{_COMMENT}|{_QUOTED}", re.DOTALL)
_FIRST_WORD = re.compile(r"[\s;\ufeff]*(\w*)")
_PARAMETER = re.compile(r"(?<![\w$])\$[\w$]+|[:@][\w$]+|\?\d+")
_WRITE_KEYWORD = re.compile(r"\b(?:insert|update|delete|replace\s+into)\b", re.IGNORECASE)
_SESSION_FUNCTION = re.compile(
    r"\b(last_insert_rowid|changes|total_changes|syncline_(?:read|acknowledge|lock|receipt))\s*\(", re.IGNORECASE
)
_SETTING = re.compile(rf"\b(?:{'|'.join(SETTINGS)})\b", re.IGNORECASE)
_TO = re.compile(r"\bto\b", re.IGNORECASE)
_MAX_CACHED_LENGTH = 4096


class Kind(enum.Enum):
    QUERY = enum.auto()
    """Only reads."""
    DML = enum.auto()
    """INSERT, UPDATE, DELETE or REPLACE as the first word: `sqlite3` opens a transaction before these."""
    SCHEMA = enum.auto()
    """May run for minutes."""
    PRAGMA = enum.auto()
    BEGIN = enum.auto()
    SAVEPOINT = enum.auto()
    RELEASE = enum.auto()
    COMMIT = enum.auto()
    ROLLBACK = enum.auto()
    """Of the whole transaction."""
    EMPTY = enum.auto()
    OTHER = enum.auto()


_KINDS = {
    **dict.fromkeys(("select", "values", "explain"), Kind.QUERY),
    **dict.fromkeys(("insert", "update", "delete", "replace"), Kind.DML),
    **dict.fromkeys(("create", "alter", "drop", "vacuum", "reindex", "analyze"), Kind.SCHEMA),
    "pragma": Kind.PRAGMA,
    "begin": Kind.BEGIN,
    "savepoint": Kind.SAVEPOINT,
    "release": Kind.RELEASE,
    "commit": Kind.COMMIT,
    "end": Kind.COMMIT,
}


@dataclass(frozen=True)
class Statement:
    sql: str
    kind: Kind
    is_insert: bool
    parameter_names: tuple[str, ...]
    """With their prefix, such as `:name`."""
    session_functions: frozenset[str]
    """The functions it calls that read or change the session's state."""


def classify(sql: str) -> Statement:
    if not isinstance(sql, str):
        raise TypeError(f"the SQL must be str, not {type(sql).__name__}")
    return _classify_cached(sql) if len(sql) <= _MAX_CACHED_LENGTH else _classify(sql)


def settings_in(sql: str) -> list[str]:
    """The settings that a PRAGMA or a script may change. Naming one too many does no harm."""
    return sorted({name.lower() for name in _SETTING.findall(sql)})


def _classify(sql: str) -> Statement:
    if "\0" in sql:
        raise ProgrammingError("the query contains a null character")
    code = _COMMENT_OR_QUOTED.sub(" ", sql)
    first = _FIRST_WORD.match(code)
    assert first is not None
    word = first[1].lower()
    kind = _kind(word, code)
    if kind is Kind.OTHER and not _COMMENT_OR_QUOTED.sub(_keep_quoted, sql).strip("; \t\r\n\f"):
        kind = Kind.EMPTY
    functions = frozenset(name.lower() for name in _SESSION_FUNCTION.findall(code))
    # The node prefers a request's headers to these functions, so the driver's headers would cancel them silently.
    for option in ("read", "acknowledge"):
        if f"syncline_{option}" in functions:
            raise NotSupportedError(f"this driver does not support syncline_{option}(); set the option {option!r}")
    names = tuple(dict.fromkeys(_PARAMETER.findall(code)))
    return Statement(sql, kind, word in ("insert", "replace"), names, functions)


_classify_cached = functools.lru_cache(maxsize=512)(_classify)


def _kind(word: str, code: str) -> Kind:
    if word == "with" and not _WRITE_KEYWORD.search(code):
        return Kind.QUERY
    if word == "rollback" and not _TO.search(code):
        return Kind.ROLLBACK
    return _KINDS.get(word, Kind.OTHER)


def _keep_quoted(match: re.Match[str]) -> str:
    return "" if match[0][0] in "-/" else match[0]
