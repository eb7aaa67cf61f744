"""The comparisons that the other tests rely on must fail when something is wrong."""

from functools import partial
from unittest import TestCase

from harness import assert_equal, each
from test_random import check_snapshot

TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 30), 0"

fails_with = partial(TestCase().assertRaisesRegex, AssertionError)


@each(
    ("UPDATE t SET n = 1 WHERE id = 5", "B lacks 1 rows .* extra 1 rows"),
    ("DELETE FROM t WHERE id = 5", "B lacks 1 rows .* extra 0 rows"),
    ("INSERT INTO t VALUES (31, 0)", "B lacks 0 rows .* extra 1 rows"),
    ("ALTER TABLE t DROP n", 't"? differs'),
)
def test_a_tampered_b_differs(scene, tampering, symptom):
    a, b = scene.database("postgres", TABLE), scene.database("sqlite")
    sync = scene.step(a, b, "--create").settle()
    assert_equal(a, b)
    with fails_with(symptom):
        sync.round(confirmed=lambda: b.sql(tampering))
    with fails_with(symptom):
        assert_equal(a, b)


def test_a_first_load_is_compared_up_to_its_cursor(scene):
    a, b = scene.database("postgres", TABLE), scene.database("sqlite")
    sync = scene.step(a, b, "--create", slice_rows=10)
    sync.round(confirmed=lambda: b.sql("INSERT INTO t VALUES (11, 1)"))
    assert sync.cursors == {"t": [10]}
    b.sql("DELETE FROM t WHERE id = 10")
    with fails_with("B lacks 1 rows"):
        sync.compare()


def test_a_doctored_snapshot_is_no_committed_state(_scene):
    sound = {"here": [(1, -5)], "there": [(1, 5)], "reloaded": [(n,) for n in range(20)], "ledger": [(0, 7)]}

    def check(tables):
        check_snapshot({name: {"rows": rows} for name, rows in tables.items()}, list(sound), acknowledged=[7])

    check(sound)
    for tables, symptom in [
        ({}, "the round left out"),
        (sound | {"there": [(1, 0)]}, "half a transfer"),
        (sound | {"reloaded": []}, "reloaded has 0 rows"),
        (sound | {"ledger": [(0, 6)]}, "lacks transaction 7"),
    ]:
        with fails_with(symptom):
            check(tables)
