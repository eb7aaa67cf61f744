"""The database of `manage.py test`.

A client cannot create a database, so tests run in one that the node is configured with, and that is emptied.
Addresses cannot tell it from the real one, since one database has many. So the tests take only a database that is
empty or has their mark, and they empty only one that has it.
"""

from contextlib import closing
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db.backends.base.creation import BaseDatabaseCreation

import syncline
from syncline import options

#: The `application_id` of a database that tests may empty: "DjTs".
TEST_MARK = 0x446A5473

# Virtual tables come first, since they drop their shadow tables.
OBJECTS = """
    SELECT type, name FROM sqlite_master
    WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*'
    ORDER BY sql LIKE 'CREATE VIRTUAL %' DESC
"""


class DatabaseCreation(BaseDatabaseCreation):
    def _get_test_db_name(self) -> str:
        name = self.connection.settings_dict["TEST"]["NAME"]
        if not name:
            raise ImproperlyConfigured(
                f"{self._setting} is not set. Add a database for tests to the node, and give its address there."
            )
        return str(name)

    def _create_test_db(self, verbosity: int, autoclobber: bool, keepdb: bool = False) -> str:
        name = self._get_test_db_name()
        if _addresses(name) & _addresses(self.connection.settings_dict["NAME"]):
            raise self._refusal("is also its NAME")

        with closing(self._connect(name)) as database:
            was_marked = _is_marked(database)
            if not was_marked:
                if database.execute(OBJECTS).fetchall():
                    raise self._refusal("names a database with tables that no test run has made")
                database.execute(f"PRAGMA application_id = {TEST_MARK}")
            if self._real_database_is_marked():
                if not was_marked:
                    database.execute("PRAGMA application_id = 0")
                raise self._refusal("and its NAME both name a database for tests, probably the same")
            if was_marked and not keepdb:
                if not autoclobber:
                    _confirm(name)
                _empty(database)
        return name

    def _destroy_test_db(self, test_database_name: str, verbosity: int) -> None:
        with closing(self._connect(test_database_name)) as database:
            if not _is_marked(database):
                raise self._refusal("names a database that is no longer marked as one for tests")
            _empty(database)
            database.execute("PRAGMA application_id = 0")

    def _real_database_is_marked(self) -> bool:
        try:
            with closing(
                self._connect(self.connection.settings_dict["NAME"], connect_timeout=2, failover_timeout=0)
            ) as database:
                return _is_marked(database)
        except syncline.Error:
            # Tests often run where the real database is out of reach. The test database has just answered.
            return False

    def _connect(self, url: str, **overrides: Any) -> syncline.Connection:
        params = self.connection.get_connection_params()
        params.update(overrides, url=url, isolation_level=None, read="writer")
        return syncline.connect(**params)

    @property
    def _setting(self) -> str:
        return f"settings.DATABASES[{self.connection.alias!r}]['TEST']['NAME']"

    def _refusal(self, reason: str) -> ImproperlyConfigured:
        return ImproperlyConfigured(
            f"{self._setting} {reason}. Tests empty their database, so give them an empty one of their own."
        )


def _addresses(url: str) -> set[options.Address]:
    return set(options.parse(url, {}).addresses)


def _is_marked(database: syncline.Connection) -> bool:
    return database.execute("PRAGMA application_id").fetchall() == [(TEST_MARK,)]


def _confirm(name: str) -> None:
    answer = input(f"Type 'yes' to empty the test database '{name}', which another run has left, or 'no' to cancel: ")
    if answer != "yes":
        raise SystemExit("Tests cancelled.")


def _empty(database: syncline.Connection) -> None:
    database.execute("PRAGMA foreign_keys = OFF")
    database.execute("BEGIN IMMEDIATE")
    for kind, name in database.execute(OBJECTS).fetchall():
        quoted = name.replace('"', '""')
        database.execute(f'DROP {kind} IF EXISTS "{quoted}"')
    database.execute("COMMIT")
