"""The node of the tests in this folder, and Django's settings for it."""

import tempfile
import unittest
from contextlib import ExitStack, closing
from pathlib import Path

import django
import nodes
from django.conf import settings
from django.db import connection
from django.db.utils import ConnectionHandler

import syncline

DATABASES = ["main", "test_main"]
node: nodes.Node


def start(stack: ExitStack) -> None:
    global node
    config = "[databases.main]\ndefault = true\n[databases.test_main]\n[databases.keys_off]\nforeign_keys = false\n"
    node = stack.enter_context(nodes.single(Path.cwd(), config))
    settings.configure(
        DATABASES={"default": {"ENGINE": "syncline.django", "NAME": f"{node.url}/main"}},
        DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
        USE_TZ=True,
    )
    django.setup()


def restart_node() -> None:
    """Ends every session, and with it every transaction."""
    node.kill()
    node.start()
    node.wait_until_ready()


def sql(*statements: str, database: str = "main") -> list[tuple]:
    """Runs statements beside Django, and returns the rows of the last."""
    with closing(syncline.connect(f"{node.url}/{database}", isolation_level=None)) as other:
        return [other.execute(statement).fetchall() for statement in statements][-1]


def tables(database: str = "main") -> list[str]:
    query = "SELECT name FROM sqlite_master WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*' ORDER BY 1"
    return [name for (name,) in sql(query, database=database)]


class TestCase(unittest.TestCase):
    """Begins with empty databases and a new connection."""

    def setUp(self) -> None:
        self.addCleanup(connection.close)
        for database in DATABASES:
            drops = [f'DROP TABLE IF EXISTS "{table}"' for table in tables(database)]
            sql("PRAGMA foreign_keys = OFF", *drops, "PRAGMA application_id = 0", database=database)

    def new_folder(self) -> Path:
        return Path(self.enterContext(tempfile.TemporaryDirectory()))

    def connect(self, **database):
        """A further connection of Django's, with these settings."""
        other = ConnectionHandler({"default": {"ENGINE": "syncline.django", **database}})["default"]
        self.addCleanup(other.close)
        return other
