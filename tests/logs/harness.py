"""What a test imports: marks, sizes, waits and comparisons."""

import os

from comparison import assert_equal, wait_equal
from node import wait_until
from servers import Skipped

__all__ = [
    "MYSQLS",
    "SERVERS",
    "Skipped",
    "assert_equal",
    "each",
    "only_in",
    "sized",
    "wait_equal",
    "wait_until",
]

MYSQLS = ("mariadb", "mysql")
SERVERS = ("postgres", *MYSQLS)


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


def only_in(tier):
    """Leaves the test out of the tiers below "all" or "long"."""

    def mark(test):
        test.is_in_tier = {"all": sized(False, True, True), "long": sized(False, False, True)}[tier]
        return test

    return mark
