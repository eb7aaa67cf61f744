"""What a test imports: marks, sizes, waits and comparisons."""

import os
from collections import namedtuple

from comparison import assert_equal, wait_equal
from node import wait_until
from servers import Skipped

__all__ = [
    "MYSQLS",
    "SERVERS",
    "Skipped",
    "assert_equal",
    "catches",
    "each",
    "only_in",
    "sized",
    "wait_equal",
    "wait_until",
]

MYSQLS = ("mariadb", "mysql")
SERVERS = ("postgres", *MYSQLS)

Plant = namedtuple("Plant", "name on symptom")


def sized(ci, full, long):
    """Chooses by the tier of ./test."""
    if os.environ.get("SYNCLINE_LONG"):
        return long
    return full if os.environ.get("SYNCLINE_ALL") else ci


def each(*cases):
    """Runs the test once for each case, which is one further argument or a tuple of them."""

    def mark(test):
        test.cases = [case if isinstance(case, tuple) else (case,) for case in cases]
        return test

    return mark


def catches(*plants, on=None, symptom="differs"):
    """With each of these bugs planted, the first case that has the argument `on` must fail.

    The symptom is a regular expression for the failure's message.
    """

    def mark(test):
        test.plants = [*(Plant(name, on, symptom) for name in plants), *getattr(test, "plants", [])]
        return test

    return mark


def only_in(tier):
    """Leaves the test out of the tiers below "all" or "long"."""

    def mark(test):
        test.is_in_tier = {"all": sized(False, True, True), "long": sized(False, False, True)}[tier]
        return test

    return mark
