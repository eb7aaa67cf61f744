"""Checks the merge rules: python3 tests/model/check.py [HISTORIES]

Exits with 0 if the rules have no fault, and if leaving out any one clause or rule causes a fault.
"""

import argparse
import sys

import scripted
from clauses import ALL_CLAUSES, Clause
from history import History
from lost_streams import STORIES
from recovery import ALL_RULES, Rule

SEARCHED_SEEDS = 5000
FEWEST_STORY_SEEDS = 20

# For each clause, a history that needs it.
SEEDS = {
    Clause.WHOLE: 2,
    Clause.EXACT_DELETE: 12,
    Clause.EXACT_TRIGGER: 200,
    Clause.MOVED: 10,
    Clause.JOIN_WITHOUT_TRIGGER: 2,
    Clause.JOIN_WITHOUT_SUM: 13,
    Clause.UNIQUE: 2,
    Clause.FOREIGN_KEY: 3,
    Clause.SAME_ROW: 45,
    Clause.PENDING: 619,
    Clause.SAME_PARENT: 5,
    Clause.UNIQUE_MARKS: 92,
    Clause.REFERRED: 36,
    Clause.UNLINK_HELD: 135,
    Clause.HELD_ROW: 15,
    Clause.HELD_TABLE: 32,
    Clause.HELD_PARENT_TABLE: 270,
    Clause.DIGEST: 11,
    Clause.DROPPED_COLUMN: 9,
    Clause.DROPPED_TABLE: 8,
    Clause.RENAME_HISTORY: 350,
    Clause.RENAMED_ROW: 111,
    Clause.RENAMED_PARENT: 170,
    Clause.RENAMED_PASSING: 500,
    Clause.REBUILD_BORN: 512,
    Clause.REBUILD_MOVED: 10,
    Clause.REBUILD_PASSES: 127,
    Clause.REBUILD_COLUMN: 9,
    Clause.REBUILD_TABLE: 199,
    Clause.SAME_STREAM: 48,
    Clause.LATE_ROW: 625,
    Clause.LATE_PARENT: 235,
    Clause.LATE_PASSING: 2567,
    Clause.LATE_SCHEMA: 1395,
    Clause.RISING_TIME: 117,
    Clause.CLAMP: 2879,
    Clause.CLAMP_ABOVE_NEWEST: 491,
    Clause.CLAMP_IN_DIGEST: 755,
    Clause.TOGETHER: 915,
    Clause.VERSIONS_LIST: 7,
    Clause.VERSIONS_CLEAR: 18,
    Clause.VERSIONS_UNSEEN: 18,
    Clause.VERSIONS_PENDING: 2779,
    Clause.VERSIONS_DELETE: 238,
    Clause.VERSIONS_MOVE: 18,
}
SCRIPTS = {Clause.LATE_VERSIONS: scripted.version_listed_in_lost_tail}


def describe(faults: set[str]) -> str:
    return "; ".join(sorted(faults))


def check_all_clauses(histories: int) -> bool:
    # The recorded histories must pass, too, or their faults would prove nothing about a clause.
    seeds = sorted({*range(histories), *SEEDS.values()})
    results = {f"seed {seed}": History(seed, ALL_CLAUSES).play() for seed in seeds}
    for script in SCRIPTS.values():
        results[script.__name__] = script(ALL_CLAUSES)

    failures = {name: result.faults for name, result in results.items() if result.faults}
    for name, faults in failures.items():
        print(f"FAIL all clauses, {name}: {describe(faults)}")
    if not failures:
        transactions = sum(result.transactions for result in results.values())
        held = sum(len(result.held) for result in results.values())
        print(
            f"ok all clauses: {len(results)} histories, {transactions} transactions,"
            f" {held / transactions:.0%} held"
        )
    return not failures


def find_fault_without(clause: Clause) -> str | None:
    clauses = ALL_CLAUSES - {clause}
    if clause in SCRIPTS:
        faults = SCRIPTS[clause](clauses).faults
        return f"{SCRIPTS[clause].__name__}: {describe(faults)}" if faults else None
    # A change to the model can make the recorded seed stale.
    for seed in (SEEDS.get(clause, 0), *range(SEARCHED_SEEDS)):
        faults = History(seed, clauses).play().faults
        if faults:
            advice = "" if seed == SEEDS.get(clause) else " (record it in SEEDS)"
            return f"seed {seed}{advice}: {describe(faults)}"
    return None


def check_lost_streams(seeds: range) -> bool:
    failures = [
        f"{story.__name__}, seed {seed}: {describe(faults)}"
        for story in STORIES
        for seed in seeds
        if (faults := story(seed, ALL_RULES))
    ]
    for failure in failures:
        print(f"FAIL all rules, {failure}")
    if not failures:
        print(f"ok all rules: {len(STORIES) * len(seeds)} histories with a lost stream")
    return not failures


def find_fault_without_rule(rule: Rule, seeds: range) -> str | None:
    for seed in seeds:
        for story in STORIES:
            if faults := story(seed, ALL_RULES - {rule}):
                return f"{story.__name__}, seed {seed}: {describe(faults)}"
    return None


def report_without(name: str, fault: str | None) -> bool:
    if fault is None:
        print(f"FAIL without {name}: the oracle finds no fault")
    else:
        print(f"ok without {name}, {fault}")
    return fault is not None


def main() -> int:
    parser = argparse.ArgumentParser(description="Checks the model of the merge rules.")
    parser.add_argument("histories", nargs="?", type=int, default=300, metavar="HISTORIES")
    histories = parser.parse_args().histories
    passed = check_all_clauses(histories)
    for clause in Clause:
        passed &= report_without(clause.name, find_fault_without(clause))

    seeds = range(max(histories // len(STORIES), FEWEST_STORY_SEEDS))
    passed &= check_lost_streams(seeds)
    for rule in Rule:
        passed &= report_without(rule.name, find_fault_without_rule(rule, seeds))
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
