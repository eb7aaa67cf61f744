"""The node's SQL functions against the Python ones that Django registers with `sqlite3`, on seeded arguments."""

import datetime
import math
import os
import random
import sqlite3
from contextlib import closing

import support
from django.db.backends.sqlite3._functions import _sqlite_log, register

import syncline

SEED = int(os.environ.get("SYNCLINE_SEED", "1"))
ROUNDS = 3000 if os.environ.get("SYNCLINE_LONG") else 150

ZONES = [
    "UTC",
    "Europe/Berlin",
    "America/New_York",
    "Australia/Lord_Howe",
    "Asia/Kathmandu",
    "Pacific/Apia",
    "Etc/GMT+5",
]
OFFSETS = ["UTC+05:30", "UTC-03:00", "+02:00", "-09:45", "UTC+05"]
# The changes of the clock in those zones, and days whose ISO year is another.
SPECIAL_DAYS = [
    (2024, 3, 31),
    (2024, 10, 27),
    (2024, 3, 10),
    (2024, 11, 3),
    (2024, 4, 7),
    (2024, 10, 6),
    (2011, 12, 30),
]
SPECIAL_DAYS += [(2021, 1, 1), (2024, 12, 30), (2024, 2, 29), (2040, 3, 25)]
DATE_UNITS = ["year", "quarter", "month", "week", "day"]
TIME_UNITS = ["hour", "minute", "second"]
DATE_PARTS = [*DATE_UNITS, "week_day", "iso_week_day", "iso_year"]
PATTERNS = [
    r"^a",
    r"b$",
    r"(?i)É",
    r"\d+",
    r"\w\s\w",
    r"^(a|b)*$",
    r"[^a-z]{2,}",
    r"\bab\b",
    r"a.*?b",
    r"^$",
    r"\.",
    r"^\W",
]


class Arguments(random.Random):
    def or_null(self, value):
        return None if self.random() < 0.05 else value

    def instant(self):
        if self.random() < 0.5:
            start = datetime.datetime(*self.choice(SPECIAL_DAYS))
            moment = start + datetime.timedelta(minutes=15 * self.randint(-48, 48))
        else:
            start = datetime.datetime(self.choice([2, 999, 1890, 1969, 2000, 2024, 2037, 2100, 9000]), 1, 1)
            moment = start + datetime.timedelta(seconds=self.randrange(366 * 86400))
        return moment.replace(microsecond=self.choice([0, 0, 1, 500_000, self.randrange(10**6)]))

    def datetime(self):
        return self.or_null(str(self.instant()))

    def date(self):
        return self.or_null(str(self.instant().date()))

    def time(self):
        return self.or_null(str(self.instant().time()))

    def zones(self):
        """The current time zone and the connection's, as with and without USE_TZ."""
        if self.random() < 0.2:
            return None, None
        return self.choice(ZONES + OFFSETS), self.choice(["UTC", "UTC", *ZONES])

    def duration(self):
        return self.or_null(self.choice([0, 1, -1, 86_400_000_000, -86_400_000_000, self.randint(-(10**13), 10**13)]))

    def integer(self):
        return self.or_null(self.choice([0, -1, 2**63 - 1, -(2**63), self.randint(-1000, 1000)]))

    def count(self):
        return self.or_null(self.randint(0, 12))

    def number(self):
        return self.or_null(self.choice([self.randint(-9, 9), self.uniform(-1, 1), self.uniform(-100, 100)]))

    def text(self):
        return self.or_null("".join(self.choices("aab é1.\n\N{GRINNING FACE}", k=self.randint(0, 6))))

    def subject(self):
        # Python's `$` also matches before a final newline, and the node's does not.
        text = self.text()
        return text and text.rstrip("\n")


CALLS = [
    ("django_date_extract", lambda a: [a.choice(DATE_PARTS), a.choice([a.date(), a.datetime()])]),
    ("django_date_trunc", lambda a: [a.choice(DATE_UNITS), a.date(), None, None]),
    ("django_date_trunc", lambda a: [a.choice(DATE_UNITS), a.datetime(), *a.zones()]),
    ("django_datetime_cast_date", lambda a: [a.datetime(), *a.zones()]),
    ("django_datetime_cast_time", lambda a: [a.datetime(), *a.zones()]),
    ("django_datetime_extract", lambda a: [a.choice(DATE_PARTS + TIME_UNITS), a.datetime(), *a.zones()]),
    ("django_datetime_trunc", lambda a: [a.choice(DATE_UNITS + TIME_UNITS), a.datetime(), *a.zones()]),
    ("django_time_extract", lambda a: [a.choice(TIME_UNITS), a.time()]),
    ("django_time_trunc", lambda a: [a.choice(TIME_UNITS), a.time(), None, None]),
    ("django_time_trunc", lambda a: [a.choice(TIME_UNITS), a.datetime(), *a.zones()]),
    ("django_time_diff", lambda a: [a.time(), a.time()]),
    ("django_timestamp_diff", lambda a: [a.datetime(), a.datetime()]),
    ("django_timestamp_diff", lambda a: [a.date(), a.date()]),
    ("django_format_dtdelta", lambda a: [a.choice("+-"), a.choice([a.datetime(), a.date()]), a.duration()]),
    ("django_format_dtdelta", lambda a: ["+", a.duration(), a.choice([a.datetime(), a.date()])]),
    ("django_format_dtdelta", lambda a: [a.choice("+-"), a.duration(), a.duration()]),
    ("django_format_dtdelta", lambda a: [a.choice("*/"), a.duration(), a.number()]),
    ("regexp", lambda a: [a.or_null(a.choice(PATTERNS)), a.choice([a.subject(), a.subject(), a.integer()])]),
    ("BITXOR", lambda a: [a.integer(), a.integer()]),
    ("LPAD", lambda a: [a.text(), a.count(), a.text()]),
    ("RPAD", lambda a: [a.text(), a.count(), a.text()]),
    ("REPEAT", lambda a: [a.text(), a.count()]),
    *[(name, lambda a: [a.text()]) for name in ["REVERSE", "MD5", "SHA1", "SHA224", "SHA256", "SHA384", "SHA512"]],
    *[(name, lambda a: [a.number()]) for name in ["ACOS", "ASIN", "ATAN", "CEILING", "COS", "COT", "DEGREES"]],
    *[(name, lambda a: [a.number()]) for name in ["EXP", "FLOOR", "LN", "RADIANS", "SIGN", "SIN", "SQRT", "TAN"]],
    *[(name, lambda a: [a.number(), a.number()]) for name in ["ATAN2", "LOG", "MOD", "POWER"]],
]
AGGREGATES = [
    *[(name, Arguments.number) for name in ["STDDEV_POP", "STDDEV_SAMP", "VAR_POP", "VAR_SAMP", "ANY_VALUE"]],
    *[(name, Arguments.integer) for name in ["BIT_AND", "BIT_OR", "BIT_XOR"]],
]


def is_same(ours, theirs):
    # Python's `statistics` gives an integer where the result is whole.
    if isinstance(ours, float) and isinstance(theirs, int | float):
        return math.isclose(ours, theirs, rel_tol=1e-12, abs_tol=1e-300)
    return type(ours) is type(theirs) and ours == theirs


def log(base, number):
    """Django prefers SQLite's own function, which gives NULL for a base below 1 before SQLite 3.55."""
    try:
        return _sqlite_log(base, number)
    except ValueError, ZeroDivisionError:
        return None


class Functions(support.TestCase):
    def setUp(self):
        super().setUp()
        self.node = self.enterContext(closing(syncline.connect(support.node.url)))
        self.local = self.enterContext(closing(sqlite3.connect(":memory:")))
        register(self.local)
        self.local.create_function("LOG", 2, log)
        self.arguments = Arguments(SEED)

    def compare(self, cases):
        """Compares expressions with their arguments. Where Django's function raises, the node's may do as it likes."""
        expected = []
        for expression, values in cases:
            try:
                (theirs,) = self.local.execute(f"SELECT {expression}", values).fetchone()
            except sqlite3.Error:
                continue
            if theirs not in (math.inf, -math.inf):
                expected.append((expression, values, theirs))

        differences = []
        for start in range(0, len(expected), 200):
            batch = expected[start : start + 200]
            query = "SELECT " + ", ".join(expression for expression, _, _ in batch)
            row = self.node.execute(query, [value for _, values, _ in batch for value in values]).fetchone()
            for ours, (expression, values, theirs) in zip(row, batch, strict=True):
                if not is_same(ours, theirs):
                    differences.append(f"{expression} of {values}: {ours!r}, but Django's gives {theirs!r}")
        if differences:
            self.fail(f"SYNCLINE_SEED={SEED}: {len(differences)} differences\n" + "\n".join(differences[:5]))
        return len(expected)

    def registered(self):
        return {
            name for (name,) in self.local.execute("SELECT lower(name) FROM pragma_function_list WHERE NOT builtin")
        }

    def test_scalar_functions(self):
        for name, draw in CALLS:
            with self.subTest(name):
                calls = [draw(self.arguments) for _ in range(ROUNDS)]
                compared = self.compare((f"{name}({', '.join('?' * len(values))})", values) for values in calls)
                self.assertGreater(compared, ROUNDS // 2)

    def test_aggregates(self):
        for name, draw in AGGREGATES:
            if name.lower() not in self.registered():
                continue
            with self.subTest(name):
                cases = []
                for _ in range(ROUNDS):
                    values = [draw(self.arguments) for _ in range(self.arguments.randint(1, 6))]
                    if name == "ANY_VALUE":
                        values = [values[0]] * len(values)
                    cases.append((f"(SELECT {name}(column1) FROM (VALUES {', '.join(['(?)'] * len(values))}))", values))
                self.assertGreater(self.compare(cases), ROUNDS // 2)

    def test_random_functions(self):
        rows = self.node.execute("SELECT RAND(), UUIDV4(), UUIDV7() FROM (VALUES (1), (2), (3))").fetchall()
        for number, version_4, version_7 in rows:
            self.assertTrue(0 <= number < 1)
            self.assertRegex(version_4, "^[0-9a-f]{12}4[0-9a-f]{3}[89ab][0-9a-f]{15}$")
            self.assertRegex(version_7, "^[0-9a-f]{12}7[0-9a-f]{3}[89ab][0-9a-f]{15}$")
        self.assertEqual(len({value for row in rows for value in row}), 9)

    def test_every_function_of_djangos_is_compared(self):
        with closing(sqlite3.connect(":memory:")) as plain:
            of_sqlite = {name for (name,) in plain.execute("SELECT lower(name) FROM pragma_function_list")}
        compared = {name.lower() for name, _ in CALLS + AGGREGATES} | {"rand", "uuidv4", "uuidv7"}
        self.assertEqual(self.registered() - of_sqlite - compared, set())
