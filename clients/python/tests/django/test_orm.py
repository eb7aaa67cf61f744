"""Queries and transactions, above all those that other drivers get wrong."""

import datetime
import decimal
import itertools
import uuid
from contextlib import suppress

import support
from django.db import DatabaseError, IntegrityError, connection, models, transaction
from django.test.utils import CaptureQueriesContext


class Item(models.Model):
    number = models.BigIntegerField(unique=True)
    data = models.JSONField(null=True)
    blob = models.BinaryField(null=True)
    text = models.TextField(null=True)
    ratio = models.FloatField(null=True)
    price = models.DecimalField(max_digits=12, decimal_places=2, null=True)
    is_sold = models.BooleanField(null=True)
    moment = models.DateTimeField(null=True)
    day = models.DateField(null=True)
    hour = models.TimeField(null=True)
    duration = models.DurationField(null=True)
    key = models.UUIDField(null=True)

    class Meta:
        app_label = "orm"


def stored_numbers():
    return [number for (number,) in support.sql("SELECT number FROM orm_item ORDER BY 1")]


class Orm(support.TestCase):
    def setUp(self):
        super().setUp()
        with connection.schema_editor() as editor:
            editor.create_model(Item)

    def test_percent_signs_are_translated_as_by_the_sqlite_backend(self):
        with connection.cursor() as cursor:
            for characters in itertools.product("%s ", repeat=5):
                text = "".join(characters)
                cursor.execute(f"SELECT '{text}', %s", [1])
                self.assertEqual(cursor.fetchone(), (cursor.convert_query(text), 1))

    def test_query_sets_have_every_101st_row(self):
        numbers = list(range(1, 251))
        Item.objects.bulk_create(Item(number=number) for number in numbers)
        self.assertEqual([item.number for item in Item.objects.order_by("number")], numbers)
        self.assertEqual([item.number for item in Item.objects.order_by("number").iterator(chunk_size=7)], numbers)

    def test_writes_while_iterating(self):
        Item.objects.bulk_create(Item(number=number) for number in range(250))
        for item in Item.objects.iterator(chunk_size=100):
            if item.number % 50 == 0:
                item.delete()
        self.assertEqual(Item.objects.count(), 245)

    def test_bulk_create_of_more_than_one_request_holds(self):
        Item.objects.bulk_create(Item(number=number, text="x" * 10_000) for number in range(1100))
        self.assertEqual(sum(len(item.text) for item in Item.objects.all()), 11_000_000)

    def test_json_lookups(self):
        Item.objects.create(number=1, data={"owner": {"name": "ada"}, "tags": ["a", "b"], "gone": None})
        Item.objects.create(number=2, data={"owner": {"name": "bob"}, "tags": []})
        for lookup in [
            {"data__owner__name": "ada"},
            {"data__tags__1": "b"},
            {"data__has_key": "gone"},
            {"data__gone": None},
        ]:
            self.assertEqual(Item.objects.get(**lookup).number, 1, lookup)

    def test_values_come_back_as_they_were(self):
        values = {
            "number": 2**63 - 1,
            "blob": bytes(range(256)),
            "text": "'%s' 100% \N{SNOWMAN}",
            "ratio": 0.1 + 0.2,
            "price": decimal.Decimal("1234567890.12"),
            "is_sold": False,
            "moment": datetime.datetime(2024, 2, 29, 23, 59, 59, 999_999, datetime.UTC),
            "day": datetime.date(1, 1, 1),
            "hour": datetime.time(1, 2, 3, 4),
            "duration": datetime.timedelta(days=-1, microseconds=1),
            "key": uuid.uuid4(),
        }
        Item.objects.create(**values)
        self.assertEqual(Item.objects.values(*values).get(**values), values)

    def test_inner_atomic_rolls_back_alone(self):
        with transaction.atomic():
            Item.objects.create(number=1)
            with self.assertRaises(IntegrityError), transaction.atomic():
                Item.objects.create(number=2)
                Item.objects.create(number=1)
            Item.objects.create(number=3)
            self.assertEqual(stored_numbers(), [])
        self.assertEqual(stored_numbers(), [1, 3])

    def test_lost_transaction_writes_nothing_although_its_errors_are_caught(self):
        committed = []
        with self.assertRaises(DatabaseError), transaction.atomic(), connection.cursor() as cursor:
            transaction.on_commit(lambda: committed.append(True))
            Item.objects.create(number=1)
            support.restart_node()
            for number in [2, 3]:
                with self.assertRaises(DatabaseError):
                    cursor.execute("INSERT INTO orm_item (number) VALUES (%s)", [number])
        Item.objects.create(number=4)
        self.assertEqual(stored_numbers(), [4])
        self.assertEqual(committed, [])

    def test_transaction_lost_in_an_inner_atomic_fails_the_outer_one(self):
        with self.assertRaises(DatabaseError), transaction.atomic():
            Item.objects.create(number=1)
            with self.assertRaises(DatabaseError), transaction.atomic():
                support.restart_node()
                Item.objects.create(number=2)
        self.assertEqual(stored_numbers(), [])

    def test_transaction_lost_under_a_catch_all_handler_fails_its_block(self):
        with self.assertRaises(DatabaseError), transaction.atomic():
            Item.objects.create(number=1)
            support.restart_node()
            with suppress(Exception):
                Item.objects.create(number=2)
        self.assertEqual(stored_numbers(), [])

        # In the next transaction, a caught error rolls back without another, as on every backend.
        with transaction.atomic():
            Item.objects.create(number=3)
            with suppress(IntegrityError):
                Item.objects.create(number=3)
        self.assertEqual(stored_numbers(), [])

    def test_conflict_under_a_catch_all_handler_fails_its_block(self):
        connection.ensure_connection()
        connection.transaction_mode = "DEFERRED"
        with self.assertRaises(DatabaseError), transaction.atomic():
            count = Item.objects.count()
            support.sql("INSERT INTO orm_item (number) VALUES (7)")
            with suppress(Exception):
                Item.objects.create(number=count)
        self.assertEqual(stored_numbers(), [7])

    def test_exclusive_mode_assigned_to_a_closed_connection_is_kept(self):
        self.addCleanup(setattr, connection, "transaction_mode", connection.transaction_mode)
        connection.close()
        connection.transaction_mode = "EXCLUSIVE"
        with CaptureQueriesContext(connection) as queries, transaction.atomic():
            Item.objects.count()
        self.assertEqual(queries[0]["sql"], "BEGIN EXCLUSIVE")

    def test_requested_rollback_of_a_lost_transaction_succeeds(self):
        with transaction.atomic():
            support.restart_node()
            with suppress(DatabaseError):
                Item.objects.create(number=1)
            transaction.set_rollback(True)

    def test_query_log_quotes_as_sqlite_does(self):
        for value in [
            None,
            True,
            -(2**63),
            1.5,
            "it's",
            b"\xab\x00",
            decimal.Decimal("1.10"),
            datetime.date(2024, 1, 2),
        ]:
            with CaptureQueriesContext(connection) as queries, connection.cursor() as cursor:
                (quoted,) = cursor.execute("SELECT quote(%s)", [value]).fetchone()
            self.assertEqual(queries[0]["sql"], f"SELECT quote({quoted})")
