"""Keeps Alembic's batch mode from deleting child rows.

`batch_alter_table` copies a table to `_alembic_tmp_NAME`, drops the original, and renames the copy. With foreign keys
on, that DROP deletes every ON DELETE CASCADE child. Alembic relies on SQLite's default, which is off. A node's is on.

`PRAGMA foreign_keys` has no effect in a transaction, and the copy opens one. So the connection switches foreign keys
off before the first statement of a migration, or else before it creates the copy, and on again afterwards. If a
transaction is open by then, it refuses to create the copy of a table whose children are at risk.
"""

import re
import sys
from typing import Any

from ..connection import Connection
from ..errors import make_error

_CREATE_COPY = re.compile(r'\s*CREATE TABLE (?:"?main"?\.)?(?:"(_alembic_tmp_(?:[^"]|"")*)"|(_alembic_tmp_[^\s(]*))')
_END_OF_COPY = re.compile(r'\s*(?:ALTER|DROP) TABLE (?:"?main"?\.)?"?_alembic_tmp_')

# Alembic cuts the copy's name to 50 characters.
_CHILDREN_AT_RISK = """
    SELECT child.name, key."table"
    FROM sqlite_master AS child, pragma_foreign_key_list(child.name) AS key
    WHERE child.type = 'table'
        AND substr('_alembic_tmp_' || key."table", 1, 50) = ? COLLATE NOCASE
        AND key.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')
"""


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
            self._begin_copy(copy[2] or copy[1].replace('""', '"'))
        elif self._is_copying:
            self._is_copying = not _END_OF_COPY.match(sql)
        elif self.in_transaction:
            return
        elif context is not None and context.root_connection is _alembic_connection():
            if not self._is_migrating:
                self._suspend_keys()
        else:
            self.end_migration()

    def end_migration(self) -> None:
        assert not self.in_transaction, "the PRAGMA would have no effect"
        if self._must_restore_keys:
            self.execute("PRAGMA foreign_keys = ON")
        self._must_restore_keys = False
        self._is_migrating = False
        self._is_copying = False

    def _begin_copy(self, name: str) -> None:
        if not self.in_transaction:
            self._suspend_keys()
        elif self._enforces_keys():
            for child, parent in self.cursor().execute(_CHILDREN_AT_RISK, (name,)):
                message = f"rebuilding {parent} would delete or change the rows of {child}: foreign keys are on"
                hint = "add ?foreign_keys=off to the URL of migrations, or commit before batch_alter_table"
                raise make_error("CASCADE_REFUSED", message, hint)
        self._is_copying = True

    def _suspend_keys(self) -> None:
        if self._enforces_keys():
            self.execute("PRAGMA foreign_keys = OFF")
            self._must_restore_keys = True
        self._is_migrating = True

    def _enforces_keys(self) -> bool:
        return bool(self.execute("PRAGMA foreign_keys").fetchone()[0])


def _alembic_connection() -> object:
    """The connection on which Alembic runs migrations at this moment, if any."""
    operations = sys.modules.get("alembic.op")
    if operations is None:
        return None
    try:
        return operations.get_bind()
    except (NameError, AttributeError):
        # Alembic raises these outside a migration.
        return None
