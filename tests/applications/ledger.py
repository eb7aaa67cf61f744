"""Compares what clients were told with what the database holds.

A client gives each write a unique key. It prints one line before the write, and one when it knows the outcome:

    attempt KEY         The outcome is unknown until another line follows. The key may be stored, but only once.
    acknowledged KEY    The key must be stored exactly once.
    failed KEY          The client was told that the write had no effect. The key must not be stored.
"""

from collections import Counter


class Ledger:
    def __init__(self, files):
        keys = {"attempt": [], "acknowledged": [], "failed": []}
        for file in files:
            # The last line is either empty or still being written.
            for line in file.read_text().split("\n")[:-1]:
                event, key = line.split(" ", 1)
                keys[event].append(key)
        self.attempts = keys["attempt"]
        self.acknowledged = set(keys["acknowledged"])
        self.failed = set(keys["failed"])

    def check(self, stored):
        problems = {
            "attempted twice": repeated(self.attempts),
            "stored twice": repeated(stored),
            "acknowledged, but lost": self.acknowledged - set(stored),
            "reported as failed, but stored": self.failed & set(stored),
            "stored, but never attempted": set(stored) - set(self.attempts),
        }
        found = [f"{len(keys)} {problem}, such as {min(keys)}" for problem, keys in problems.items() if keys]
        assert not found, "; ".join(found)

    def __str__(self):
        unknown = set(self.attempts) - self.acknowledged - self.failed
        return f"{len(self.acknowledged)} acknowledged, {len(self.failed)} failed, {len(unknown)} unknown"


def repeated(keys):
    return {key for key, count in Counter(keys).items() if count > 1}
