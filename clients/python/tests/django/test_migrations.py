"""A rebuilt parent table keeps its `ON DELETE CASCADE` children, whatever happens to the session."""

import support
from django.db import DatabaseError, IntegrityError, connection, migrations, models
from django.db.migrations.state import ProjectState

REBUILD = migrations.AlterField("Parent", "name", models.CharField(max_length=20, null=True))


def python(step):
    return migrations.RunPython(lambda *_: step(), atomic=False)


class Migrations(support.TestCase):
    def setUp(self):
        super().setUp()
        self.state = ProjectState()
        fields = [("id", models.AutoField(primary_key=True)), ("name", models.CharField(max_length=10))]
        self.migrate(migrations.CreateModel("Parent", fields))
        support.sql(
            "CREATE TABLE child (id INTEGER PRIMARY KEY, parent REFERENCES family_parent (id) ON DELETE CASCADE)",
            "INSERT INTO family_parent VALUES (1, 'a'), (2, 'b')",
            "INSERT INTO child VALUES (1, 1), (2, 2)",
        )

    def migrate(self, *operations, atomic=True):
        migration = migrations.Migration("step", "family")
        migration.operations = operations
        migration.atomic = atomic
        with connection.schema_editor(atomic=atomic) as editor:
            self.state = migration.apply(self.state.clone(), editor)

    def assert_intact(self, column_type):
        """The children are there, no transaction is open, and foreign keys are on again."""
        self.assertEqual(support.sql("SELECT type FROM pragma_table_info('family_parent')")[1], (column_type,))
        self.assertEqual(support.sql("SELECT id FROM child"), [(1,), (2,)])
        with connection.cursor() as cursor:
            cursor.execute("DELETE FROM family_parent WHERE id = 1")
        self.assertEqual(support.sql("SELECT id FROM child"), [(2,)])

    def test_rebuild(self):
        self.migrate(REBUILD)
        self.assert_intact("varchar(20)")

    def test_rebuild_after_the_session_has_ended(self):
        self.migrate(python(support.restart_node), REBUILD, atomic=False)
        self.assert_intact("varchar(20)")

    def test_rebuild_after_the_connection_was_closed(self):
        self.migrate(python(connection.close), REBUILD, atomic=False)
        self.assert_intact("varchar(20)")

    def test_transaction_lost_before_the_rebuild(self):
        with self.assertRaises(DatabaseError):
            self.migrate(python(support.restart_node), REBUILD)
        self.assert_intact("varchar(10)")

    def test_transaction_lost_after_the_rebuild(self):
        with self.assertRaises(DatabaseError):
            self.migrate(REBUILD, python(support.restart_node))
        self.assert_intact("varchar(10)")

    def test_orphans_roll_the_migration_back(self):
        with self.assertRaisesRegex(IntegrityError, "invalid foreign key"):
            self.migrate(REBUILD, migrations.RunSQL(["DELETE FROM family_parent"]))
        self.assert_intact("varchar(10)")

    def test_foreign_keys_stay_on_if_a_transaction_asks_to_switch_them_off(self):
        # SQLite ignores the PRAGMA there, so the next session must not have it either.
        with connection.cursor() as cursor:
            cursor.execute("BEGIN")
            self.assertFalse(connection.disable_constraint_checking())
            cursor.execute("COMMIT")
        support.restart_node()
        self.assert_intact("varchar(10)")

    def test_the_backend_does_not_let_a_lone_drop_cascade(self):
        for prepare in (lambda: self.migrate(REBUILD), connection.close):
            prepare()
            with connection.cursor() as cursor:
                cursor.execute("CREATE TABLE copy (id integer NOT NULL PRIMARY KEY, name varchar(20))")
                cursor.execute("INSERT INTO copy (id) SELECT id FROM family_parent")
                cursor.execute("DROP TABLE family_parent")
                cursor.execute("ALTER TABLE copy RENAME TO family_parent")
        self.assert_intact("varchar(20)")

    def test_foreign_keys_are_on_even_if_the_database_has_them_off(self):
        self.assertEqual(support.sql("PRAGMA foreign_keys", database="keys_off"), [(0,)])
        other = self.connect(NAME=f"{support.node.url}/keys_off")
        self.assertEqual(other.cursor().execute("PRAGMA foreign_keys").fetchone(), (1,))
        with other.constraint_checks_disabled():
            self.assertEqual(other.cursor().execute("PRAGMA foreign_keys").fetchone(), (0,))
        self.assertEqual(other.cursor().execute("PRAGMA foreign_keys").fetchone(), (1,))
