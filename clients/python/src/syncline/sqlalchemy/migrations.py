"""Keeps Alembic's migrations from deleting child rows.

`batch_alter_table` copies a table to `_alembic_tmp_NAME`, drops the original, and renames the copy. With foreign keys
on, that DROP deletes every ON DELETE CASCADE child. Alembic relies on SQLite's default, which is off. A node's is on.

`PRAGMA foreign_keys` has no effect in a transaction, and the copy opens one. So the connection switches foreign keys
off before the first statement of a migration, or else before it creates the copy, and on again afterwards. If a
transaction is open by then, it refuses to create the copy of a table whose children are at risk. A migration may also
rebuild a table by hand, so each DROP TABLE of Alembic's gets the same treatment.
"""

import re
import sys
import traceback
from typing import Any

from ..connection import Connection
from ..errors import make_error

_CREATE_COPY = re.compile(r'\s*CREATE TABLE (?:"?main"?\.)?(?:"(_alembic_tmp_(?:[^"]|"")*)"|(_alembic_tmp_[^\s(]*))')
_END_OF_COPY = re.compile(r'\s*(?:ALTER|DROP) TABLE (?:"?main"?\.)?"?_alembic_tmp_')

_GAP = r"(?:[ \t-\r;\ufeff]|--[^\n]*\n|/\*(?:[^*]|\*(?!/))*\*/)*"
_NAME = r"""(?:"(?:[^"]|"")*"|'(?:[^']|'')*'|`(?:[^`]|``)*`|\[[^\]]*\]|[\w$\x80-\U0010ffff]+)"""
_DROP_TABLE = re.compile(
    rf"{_GAP}DROP\b{_GAP}TABLE\b{_GAP}(?:IF\b{_GAP}EXISTS\b{_GAP})?(?:{_NAME}{_GAP}\.{_GAP})?({_NAME})", re.IGNORECASE
)

_CHILDREN_AT_RISK = """
    SELECT child.name, key."table"
    FROM sqlite_master AS child, pragma_foreign_key_list(child.name) AS key
    WHERE child.type = 'table'
        AND key.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')
"""
# Alembic cuts the copy's name to 50 characters.
_AT_RISK_BY_COPY = _CHILDREN_AT_RISK + """AND substr('_alembic_tmp_' || key."table", 1, 50) = ? COLLATE NOCASE"""
_AT_RISK_BY_DROP = (
    _CHILDREN_AT_RISK + """AND key."table" = ? COLLATE NOCASE AND child.name <> key."table" COLLATE NOCASE"""
)


class MigratingConnection(Connection):
    """Suspends foreign keys while Alembic uses it."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._is_migrating = False
        self._is_copying = False
        self._must_restore_keys = False

    def prepare_for(self, sql: str, context: Any) -> None:
        """Runs before each of SQLAlchemy's statements."""
        if copy := _CREATE_COPY.match(sql):
            self._protect_children(_AT_RISK_BY_COPY, copy[2] or copy[1].replace('""', '"'))
            self._is_copying = True
        elif self._is_copying and _END_OF_COPY.match(sql):
            self._is_copying = False
        elif (drop := _DROP_TABLE.match(sql)) and (_is_migration(context) or _is_called_by_alembic()):
            self._protect_children(_AT_RISK_BY_DROP, _unquote(drop[1]))
        elif self._is_copying or self.in_transaction:
            return
        elif _is_migration(context):
            if not self._is_migrating:
                self._suspend_keys()
        else:
            self.end_migration()

    def may_suspend_keys_soon(self) -> bool:
        """Alembic inspects a table before rebuilding it. A transaction that began then would keep foreign keys on."""
        return not self._is_migrating and "alembic" in sys.modules and _is_called_by_alembic()

    def end_migration(self) -> None:
        assert not self.in_transaction, "the PRAGMA would have no effect"
        if self._must_restore_keys:
            self._resume_foreign_keys()
        self._must_restore_keys = False
        self._is_migrating = False
        self._is_copying = False

    def _protect_children(self, at_risk: str, name: str) -> None:
        if not self.in_transaction:
            self._suspend_keys()
        elif self._enforces_keys():
            for child, parent in self.cursor().execute(at_risk, (name,)):
                message = (
                    f"dropping or rebuilding {parent} would delete or change the rows of {child}: foreign keys are on"
                )
                hint = "add ?foreign_keys=off to the URL of migrations, or commit before this step"
                raise make_error("CASCADE_REFUSED", message, hint)

    def _suspend_keys(self) -> None:
        if self._enforces_keys():
            self.execute("PRAGMA foreign_keys = OFF")
            self._must_restore_keys = True
        self._is_migrating = True

    def _enforces_keys(self) -> bool:
        return bool(self.execute("PRAGMA foreign_keys").fetchone()[0])


def _unquote(name: str) -> str:
    quote = name[0]
    if quote == "[":
        return name[1:-1]
    if quote in "\"'`":
        return name[1:-1].replace(quote * 2, quote)
    return name


def _is_migration(context: Any) -> bool:
    return context is not None and context.root_connection is _alembic_connection()


def _is_called_by_alembic() -> bool:
    """An `Operations` object that the application made itself shows only on the stack."""
    return any(frame.f_globals.get("__name__", "").startswith("alembic.") for frame, _ in traceback.walk_stack(None))


def _alembic_connection() -> object:
    """The connection on which Alembic runs migrations at this moment, if any."""
    operations = sys.modules.get("alembic.op")
    if operations is None:
        return None
    try:
        return operations.get_bind()
    except NameError, AttributeError:
        # Alembic raises these outside a migration.
        return None
