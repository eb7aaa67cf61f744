"""What the driver needs to know about a statement before it sends it.

The text decides only how a statement travels. Whether a transaction is open is always asked of the node.
"""

import enum
import functools
import re
from dataclasses import dataclass
from itertools import pairwise

from .errors import NotSupportedError, ProgrammingError

SETTINGS = (
    "foreign_keys",
    "recursive_triggers",
    "case_sensitive_like",
    "defer_foreign_keys",
    "busy_timeout",
    "legacy_alter_table",
    "query_only",
)
"""The PRAGMAs that a node keeps for each session."""

# These follow SQLite's tokenizer, in which every character outside ASCII can be part of a name.
_NAME_CHARACTER = r"[\w$\x80-\U0010ffff]"
_TOKEN = re.compile(
    rf"""
    \ufeff | --[^\n]* | /\*.*?(?:\*/|\Z)
    | (
        '[^']*'? | "[^"]*"? | `[^`]*`? | \[[^\]]*\]?
        | \?\d*
        | [$:@\#] (?:::)* (?: {_NAME_CHARACTER} (?:{_NAME_CHARACTER}|::)* (?:\([^\s)]*\)?)? )?
        | {_NAME_CHARACTER}+
        | \S
    )
    """,
    re.ASCII | re.DOTALL | re.VERBOSE,
)
_SESSION_FUNCTIONS = frozenset(
    (
        "last_insert_rowid",
        "changes",
        "total_changes",
        "syncline_read",
        "syncline_acknowledge",
        "syncline_lock",
        "syncline_receipt",
        "syncline_time_limit",
    )
)
_SETTING = re.compile(rf"\b(?:{'|'.join(SETTINGS)})\b", re.IGNORECASE)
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
    ROLLBACK_TO = enum.auto()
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
    first_word: str
    """In lower case."""
    is_insert: bool
    parameter_names: tuple[str, ...]
    """With their prefix, such as `:name`."""
    session_functions: frozenset[str]
    """The functions it calls that read or change the session's state."""
    writes: bool
    """Whether it may change the database."""
    savepoint: str
    """The savepoint that it names, without quotes and in lower case."""


def classify(sql: str) -> Statement:
    if not isinstance(sql, str):
        raise TypeError(f"the SQL must be str, not {type(sql).__name__}")
    return _classify_cached(sql) if len(sql) <= _MAX_CACHED_LENGTH else _classify(sql)


def settings_in(sql: str) -> dict[str, str]:
    """The settings that a PRAGMA or a script assigns, each with the first token of its last value."""
    if not _SETTING.search(sql):
        return {}
    words = [token.lstrip().strip("'\"`[]").lower() for token in _TOKEN.findall(sql) if token]
    assigned = {}
    for index, word in enumerate(words):
        if word == "pragma":
            match words[index + 1 : index + 6]:
                case [_, ".", name, "=" | "(", value] | [name, "=" | "(", value, *_] if name in SETTINGS:
                    assigned[name] = value
    return assigned


def _classify(sql: str) -> Statement:
    if "\0" in sql:
        raise ProgrammingError("the query contains a null character")
    tokens = list(filter(None, _TOKEN.findall(sql)))
    word = _first_word(tokens)
    kind = _kind(word, tokens)
    called = {name for name, following in pairwise(tokens) if following == "("}
    functions = _SESSION_FUNCTIONS.intersection(name.strip('"`[]').lower() for name in called)
    # The node prefers a request's headers to these functions, so the driver's headers would cancel them silently.
    for option in ("read", "acknowledge"):
        if f"syncline_{option}" in functions:
            raise NotSupportedError(f"this driver does not support syncline_{option}(); set the option {option!r}")
    names = tuple(token for token in dict.fromkeys(tokens) if len(token) > 1 and token[0] in "?$:@#")
    writes = kind in (Kind.DML, Kind.SCHEMA, Kind.OTHER) or (kind is Kind.PRAGMA and _sets_header_field(tokens))
    savepoint = _last_name(tokens) if kind in (Kind.SAVEPOINT, Kind.RELEASE, Kind.ROLLBACK_TO) else ""
    return Statement(sql, kind, word, word in ("insert", "replace"), names, functions, writes, savepoint)


_classify_cached = functools.lru_cache(maxsize=512)(_classify)


def _first_word(tokens: list[str]) -> str:
    for token in tokens:
        # A node skips Unicode spaces before a statement.
        word = token.lstrip().lower()
        if word not in ("", ";"):
            return word
    return ""


def _kind(word: str, tokens: list[str]) -> Kind:
    if not word:
        return Kind.EMPTY
    # REPLACE is also a function, so INTO stands for both INSERT and REPLACE.
    if word == "with" and {"into", "update", "delete"}.isdisjoint(map(str.lower, tokens)):
        return Kind.QUERY
    if word == "rollback":
        return Kind.ROLLBACK_TO if "to" in map(str.lower, tokens) else Kind.ROLLBACK
    return _KINDS.get(word, Kind.OTHER)


def _sets_header_field(tokens: list[str]) -> bool:
    names = (name.strip("'\"`[]").lower() for name, following in pairwise(tokens) if following in ("=", "("))
    return any(name in ("user_version", "application_id") for name in names)


def _last_name(tokens: list[str]) -> str:
    *others, name = (token for token in tokens if token != ";")
    quote = name[0]
    if quote in "'\"`[":
        name = name[1:-1]
        # A doubled quote splits a name into several tokens.
        while quote != "[" and others and others[-1][0] == quote:
            name = others.pop()[1:] + name
    # SQLite ignores the case of ASCII letters only.
    return name.encode(errors="replace").lower().decode()
