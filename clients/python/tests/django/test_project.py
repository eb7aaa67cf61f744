"""Settings, `manage.py`, and Django's examples in examples/python and docs/develop/python.md."""

import os
import re
import runpy
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import nodes
import support
from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, connection

ROOT = Path(__file__).parents[4]
PAGE = ROOT / "docs/develop/python.md"
EXAMPLE = ROOT / "examples/python/django_orm.py"
EXAMPLE_SETTINGS = ROOT / "examples/python/django_settings.py"

SETTINGS = """
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth"]
SECRET_KEY = "for tests"
DATABASES = {databases!r}
"""
TESTS = """
from django.contrib.auth.models import Group
from django.test import TestCase, TransactionTestCase

class RolledBack(TestCase):
    def test(self):
        Group.objects.create(name="editors")
        self.assertEqual(Group.objects.count(), 1)

class Flushed(TransactionTestCase):
    test = RolledBack.test
"""


def documented_node() -> str:
    """The page's configuration of a node for tests."""
    [configuration] = re.findall(r"```toml\n(.*?)```", PAGE.read_text(), re.S)
    return configuration


def documented_database(urls, test_url):
    """The example's settings, which the page shows, with other addresses."""
    database = runpy.run_path(str(EXAMPLE_SETTINGS))["DATABASES"]["default"]
    return {**database, "NAME": ",".join(urls), "TEST": {"NAME": test_url}}


class Project(support.TestCase):
    def setUp(self):
        super().setUp()
        self.folder = self.new_folder()
        self.real = f"{support.node.url}/main"
        self.test = f"{support.node.url}/test_main"

    def python(self, *arguments, answer="", **environment):
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=self.folder,
            env={**os.environ, **environment},
            input=answer,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def manage(self, database, *arguments, **options):
        (self.folder / "settings.py").write_text(SETTINGS.format(databases={"default": database}))
        (self.folder / "tests.py").write_text(TESTS)
        return self.python("-B", "-m", "django", *arguments, DJANGO_SETTINGS_MODULE="settings", **options)

    def assert_refused(self, test_url, reason, **options):
        creation = self.connect(NAME=self.real, TEST={"NAME": test_url}).creation
        with self.assertRaisesRegex(ImproperlyConfigured, reason):
            creation._create_test_db(verbosity=0, autoclobber=True, **options)

    def test_first_example_and_dbshell_with_a_token(self):
        program = os.environ["SYNCLINE"]
        command = [program, "token", "create", "app", "--scope=main:ddl", f"--file={self.folder}/tokens"]
        token = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
        guarded = f'[auth]\nmode = "tokens"\ntokens_file = "{self.folder}/tokens"\n[databases.main]\n'
        node = self.enterContext(nodes.single(self.folder, guarded))

        done = self.python(EXAMPLE, SYNCLINE_URL=node.url, SYNCLINE_TOKEN=token)
        self.assertEqual(done.stdout, EXAMPLE.with_suffix(".out").read_text())
        with self.assertRaises(DatabaseError):
            self.connect(NAME=node.url, PASSWORD="slt_wrong").cursor().execute("SELECT 1")
        self.connect(NAME=node.url, OPTIONS={"token": token}).cursor().execute("SELECT 1")

        (self.folder / "syncline").symlink_to(program)
        database = {"ENGINE": "syncline.django", "NAME": f"{node.url},{self.real}", "PASSWORD": token}
        query = "SELECT visits FROM example_visitor"
        done = self.manage(database, "dbshell", "--", "--format=csv", "-c", query, PATH=str(self.folder))
        self.assertEqual(done.stdout.split(), ["visits", "1"])

    def test_manage_test_on_the_documented_node(self):
        support.sql("CREATE TABLE precious (id INTEGER PRIMARY KEY)")
        node = self.enterContext(nodes.single(self.folder, documented_node()))
        database = documented_database([self.real], f"{node.url}/test_main")
        objects = self.connect(NAME=node.url).introspection

        done = self.manage(database, "test", "--keepdb")
        self.assertRegex(done.stdout, r"Ran 2 tests.*\s+OK")
        self.assertIn("auth_group", objects.table_names())
        done = self.manage(database, "test", answer="no\n")
        self.assertIn("Tests cancelled", done.stdout)
        self.assertIn("auth_group", objects.table_names())
        done = self.manage(database, "test", "--noinput")
        self.assertRegex(done.stdout, r"Ran 2 tests.*\s+OK")
        self.assertEqual(objects.table_names(), [])
        self.assertEqual(support.tables(), ["precious"])

    def test_tests_refuse_the_real_database(self):
        # The node's root is another address of `main`.
        self.assert_refused(support.node.url, "probably the same")
        self.assertEqual(support.sql("PRAGMA application_id"), [(0,)])
        support.sql("CREATE TABLE precious (id INTEGER PRIMARY KEY)")
        self.assert_refused(None, "is not set")
        self.assert_refused(f"{self.real}/", "is also its NAME")
        self.assert_refused(support.node.url, "no test run has made")
        self.assert_refused(support.node.url, "no test run has made", keepdb=True)
        with self.assertRaisesRegex(ImproperlyConfigured, "no longer marked"):
            connection.creation.destroy_test_db(verbosity=0)
        self.assertEqual(support.tables(), ["precious"])

    def test_tests_empty_their_database_while_the_real_one_is_down(self):
        down = f"http://127.0.0.1:{nodes.reserve_port(self.enterContext(ExitStack()))}"
        creation = self.connect(NAME=down, TEST={"NAME": self.test}).creation
        creation._create_test_db(verbosity=0, autoclobber=True)
        support.sql(
            "CREATE VIRTUAL TABLE search USING fts5 (body)",
            'CREATE TABLE "quo""ted" (id INTEGER PRIMARY KEY AUTOINCREMENT)',
            'CREATE TABLE child (id INTEGER PRIMARY KEY REFERENCES "quo""ted")',
            "CREATE VIEW children AS SELECT * FROM child",
            'INSERT INTO "quo""ted" VALUES (1)',
            "INSERT INTO child VALUES (1)",
            database="test_main",
        )
        creation._destroy_test_db(self.test, verbosity=0)
        self.assertEqual(support.tables("test_main"), [])

    def test_a_file_as_name_says_what_to_write(self):
        with self.assertRaisesRegex(ImproperlyConfigured, "http://HOST:8080/DATABASE"):
            self.connect(NAME=Path("db.sqlite3")).cursor()

    def test_statistics_are_not_among_the_tables(self):
        support.sql("CREATE TABLE item (id INTEGER PRIMARY KEY, name UNIQUE)", "ANALYZE")
        self.assertEqual(connection.introspection.table_names(), ["item"])

    def test_foreign_keys_are_on_whatever_the_databases_default(self):
        node = self.enterContext(nodes.single(self.folder, "[databases.main]\nforeign_keys = false\n"))
        self.assertEqual(self.connect(NAME=node.url).cursor().execute("PRAGMA foreign_keys").fetchone(), (1,))

    def test_version_is_the_nodes(self):
        [(version,)] = support.sql("SELECT sqlite_version()")
        self.assertEqual(".".join(map(str, connection.get_database_version())), version)

    def test_new_connections_read_earlier_writes_at_any_node_and_fail_over(self):
        cluster = nodes.Cluster(self.enterContext(ExitStack()), self.folder, lease="2s")
        members = cluster.leader_first()
        writer = self.connect(**documented_database([node.url for node in members], None)).cursor()
        writer.execute("CREATE TABLE session (id INTEGER PRIMARY KEY)")
        for count in range(1, 21):
            if count == 15:
                members[0].kill()
            writer.execute("INSERT INTO session DEFAULT VALUES")
            for follower in members[1:]:
                reader = self.connect(NAME=follower.url)
                self.assertEqual(reader.cursor().execute("SELECT count(*) FROM session").fetchone(), (count,))
                reader.close()
