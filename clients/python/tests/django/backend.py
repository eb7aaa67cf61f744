"""Runs the `test_*.py` of this folder against a private node, and prints a line for each test."""

import sys
import unittest
from contextlib import ExitStack
from pathlib import Path

import django
import support


def main() -> int:
    release = ".".join(map(str, django.VERSION[:2]))
    with ExitStack() as stack:
        support.start(stack)
        is_well = True
        for module in unittest.defaultTestLoader.discover(str(Path(__file__).parent)):
            for test in each_test(module):
                result = unittest.TestResult()
                test.run(result)
                print(f"{'ok  ' if result.wasSuccessful() else 'FAIL'} django {release} {test.id()}", flush=True)
                for failed, details in result.failures + result.errors:
                    print(failed, details, sep="\n")
                is_well = is_well and result.wasSuccessful()
    return 0 if is_well else 1


def each_test(suite):
    if isinstance(suite, unittest.TestSuite):
        for member in suite:
            yield from each_test(member)
    else:
        yield suite


if __name__ == "__main__":
    sys.exit(main())
