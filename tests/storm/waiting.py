"""Bounded waits."""

import os
import time

from ledger import Failed, Violation

PATIENCE = float(os.environ.get("SYNCLINE_PATIENCE", 90))
# How long a verdict may stay good after writes or the backup have stopped working.
DETECTION_TIME = 30


def retry(attempt, seconds):
    """Returns the first true result of `attempt`, or raises the failure of an attempt that began after `seconds`."""
    began = time.monotonic()
    while True:
        elapsed = time.monotonic() - began
        try:
            if result := attempt():
                return result
            raise Failed("TIMEOUT", f"not within {seconds:.0f} s")
        except Failed:
            if elapsed > seconds:
                raise
        time.sleep(min(0.1 + elapsed / 5, 2))


def eventually(what, attempt):
    try:
        return retry(attempt, PATIENCE)
    except Failed as error:
        raise Violation("stuck", f"waiting until {what}: {error}") from None
