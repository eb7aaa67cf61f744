"""Migrations in a multi-master database."""

import os
import subprocess
from contextlib import ExitStack
from unittest import mock

import nodes
import support
from django.db import connection, migrations, models
from django.db.migrations.state import ProjectState

import syncline

ROWS = 1200 if os.environ.get("SYNCLINE_LONG") else 20


class Writers(support.TestCase):
    def setUp(self):
        folder = self.new_folder()
        stack = self.enterContext(ExitStack())
        self.berlin = nodes.Node(stack, folder, "berlin")
        self.paris = nodes.Node(stack, folder, "paris")
        self.enterContext(mock.patch.dict(connection.settings_dict))
        self.addCleanup(connection.close)
        for node in (self.berlin, self.paris):
            node.configure(f'[databases.main]\npreset = "writers"\nqueue = "{self.berlin.url}"\n')
            self.start(node)

    def start(self, node):
        node.start()
        node.wait_until_ready()

    def use(self, node):
        connection.close()
        connection.settings_dict["NAME"] = node.url

    def settle(self):
        def is_settled():
            reports = [nodes.get_json(f"{node.admin}/v1/status") for node in (self.berlin, self.paris)]
            states = [report["databases"][0]["writers"] for report in reports]
            is_quiet = all(state["others"] and state["equal"] and not state["unconfirmed"] for state in states)
            return is_quiet and states[0]["merged"] == states[1]["merged"]

        nodes.wait_until("the writers are equal", is_settled)

    def migrate(self, state, *operations):
        self.use(self.berlin)
        migration = migrations.Migration("change", "shop")
        migration.operations = operations
        with connection.schema_editor() as editor:
            return migration.apply(state.clone(), editor)

    def replay_all(self, *arguments):
        command = [os.environ["SYNCLINE"], "held", "replay", self.berlin.admin, "--all", *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def test_add_field_does_not_strand_the_rows_of_a_disconnected_site(self):
        fields = [("id", models.BigAutoField(primary_key=True)), ("number", models.IntegerField())]
        old = self.migrate(ProjectState(), *(migrations.CreateModel(name, fields) for name in ("Order", "Review")))
        self.settle()
        self.paris.kill()
        new = self.migrate(
            old,
            migrations.AddField("Order", "gift", models.BooleanField(default=False)),
            migrations.AddField("Review", "likes", models.IntegerField(db_default=7)),
        )
        self.berlin.kill()
        self.start(self.paris)
        self.use(self.paris)
        for number in range(ROWS):
            order = old.apps.get_model("shop", "Order").objects.create(number=number)
        order.number = -1
        order.save()
        old.apps.get_model("shop", "Review").objects.create(number=1)
        self.start(self.berlin)
        self.settle()

        # With `db_default`, the row arrives by itself.
        self.assertEqual(new.apps.get_model("shop", "Review").objects.get().likes, 7)
        held = syncline.HeldTransactions(f"{self.paris.admin}/main")
        self.assertEqual(len(held.entries()), ROWS + 1)
        self.assertIn("--set shop_order.gift=", self.replay_all().stdout)
        done = self.replay_all("--set", "shop_order.gift=false")
        self.assertEqual(done.returncode, 0, done.stdout)
        self.settle()
        orders = new.apps.get_model("shop", "Order").objects.filter(gift=False).order_by("number")
        self.assertEqual([order.number for order in orders], list(range(-1, ROWS - 1)))
        self.assertEqual(held.entries(), [])
