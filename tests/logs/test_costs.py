"""What a round or a batch costs, counted in statements and transactions."""

import re

from harness import each, wait_until

TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int{})"


def filled(scene, engine, rows, value="i"):
    numbers = f"WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < {rows})"
    return scene.database(engine, TABLE.format(""), f"INSERT INTO t {numbers} SELECT i, {value} FROM numbers")


def logged(database):
    """A URL whose sessions log their statements."""
    return f"{database}?options=-c%20log_statement%3Dall"


def statements(server, action):
    """What those sessions send during the action."""
    before = len(server.log())
    action()
    return re.findall(r"LOG: +(?:statement|execute [^:]*): (.*)", server.log()[before:])


def commits(file):
    """Without a write-ahead log, the file's header counts them."""
    with open(file.path, "rb") as header:
        return int.from_bytes(header.read(28)[24:])


def test_a_small_round_sends_few_statements(scene):
    a, b = filled(scene, "postgres", 1), scene.database("postgres")
    scene.follow(logged(a), logged(b), "--create", "--every", "0s").wait_for('"following"')

    def update():
        n = a.value("UPDATE t SET n = n + 1 RETURNING n")
        wait_until("the row arrives", lambda: b.value("SELECT n FROM t") == n)

    # Some rounds also do the upkeep of every second.
    assert min(len(statements(a.server, update)) for _ in range(5)) <= 18


def test_a_first_load_does_not_describe_b_for_each_slice(scene):
    a, b = filled(scene, "postgres", 50), scene.database("postgres")
    sync = scene.spawn("sync", a, logged(b), "--log", "--json", "--create", environment={"SYNCLINE_SLICE_ROWS": "1"})
    sent = statements(b.server, lambda: sync.wait_for('"following"'))
    assert 0 < sum("FROM pg_trigger" in sql for sql in sent) < 25


@each("sqlite", "postgres")
def test_a_refused_row_costs_few_transactions(scene, engine):
    a = filled(scene, "sqlite", 2000, "CASE WHEN i % 100 = 37 THEN -1 ELSE i END")
    b = scene.database(engine, TABLE.format(" CHECK (n > 0)"))
    if engine == "sqlite":
        b.sql("PRAGMA journal_mode = DELETE")
        scene.run("sync", a, b, code=1)
        assert commits(b) < 70
    else:
        sent = statements(b.server, lambda: scene.run("sync", a, logged(b), code=1))
        assert 0 < sum("FROM pg_trigger" in sql for sql in sent) < 20
        assert b.value("SELECT count(DISTINCT xmin::text) FROM t") < 70
    assert b.rows("t") == [it for it in a.rows("t") if it[1] > 0]


def test_batches_of_deletes_grow(scene):
    a, b = scene.database("sqlite", TABLE.format("")), filled(scene, "sqlite", 30_000)
    b.sql("PRAGMA journal_mode = DELETE")
    scene.run("sync", a, b, "--yes", "--max-delete", "100%")
    assert not b.rows("t") and commits(b) < 20
