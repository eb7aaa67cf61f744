"""Held transactions at two writers, and examples/python/resolver.py."""

import asyncio
import contextlib
import inspect
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from nodes import PATIENCE, PROGRAM, Node, reserve_port, wait_until
from proxy import Fault, Proxy

import syncline

EXAMPLES = Path(__file__).parents[3] / "examples/python"
SAM = "INSERT INTO users VALUES (2, 'sam', NULL);"
SECOND_SAM = "INSERT INTO users VALUES (3, 'sam', '555');"
ORDER = "INSERT INTO orders VALUES (1, 3, 'desk', 0);"


class Writer(Node):
    @property
    def held_url(self):
        return f"http://127.0.0.1:{self.admin_port}/main"

    def run(self, script, **options):
        with contextlib.closing(syncline.connect(self.url, **options)) as db:
            db.executescript(script)

    def rows(self, query):
        with contextlib.closing(syncline.connect(self.url)) as db:
            return db.execute(query).fetchall()

    def status(self):
        return json.loads(self.admin("/v1/status"))["databases"][0]["writers"]


class Sites:
    """Berlin hosts the stream, and wins every conflict."""

    def __init__(self, berlin, paris):
        self.berlin = berlin
        self.paris = paris
        self.held = syncline.HeldTransactions(berlin.held_url)

    def settle(self):
        def is_settled():
            states = [self.berlin.status(), self.paris.status()]
            is_quiet = all(state["others"] and state["equal"] and not state["unconfirmed"] for state in states)
            return is_quiet and states[0]["merged"] == states[1]["merged"]

        wait_until(is_settled, "the writers are equal")

    def write_apart(self, at_berlin, at_paris):
        """Returns the ids of the held entries."""
        self.settle()
        self.paris.kill()
        self.berlin.run(at_berlin, acknowledge="all")
        self.berlin.kill()
        self.paris.start().run(at_paris)
        self.berlin.start()
        self.settle()
        return self.ids()

    def ids(self):
        return [entry.id for entry in self.held.entries()]

    def rows(self, query):
        self.settle()
        assert self.berlin.rows(query) == self.paris.rows(query)
        return self.berlin.rows(query)


@pytest.fixture
def sites(tmp_path):
    with Writer(tmp_path, "berlin") as berlin, Writer(tmp_path, "paris") as paris:
        for writer in (berlin, paris):
            writer.configure(f'[databases.main]\npreset = "writers"\nqueue = "{berlin.url}"\n').start()
        berlin.run((EXAMPLES / "resolver.sql").read_text())
        yield Sites(berlin, paris)


@contextlib.contextmanager
def fails_with(code):
    with pytest.raises(syncline.Error) as raised:
        yield
    assert raised.value.code == code, raised.value


def test_the_example_resolver_runs_at_both_sites_and_leaves_what_it_does_not_know(sites):
    people = range(10, 18)
    at_berlin = "".join(f"INSERT INTO users VALUES ({n}, 'p{n}', NULL);" for n in people)
    at_paris = "".join(
        f"INSERT INTO users VALUES (1{n}, 'p{n}', '{n}'); INSERT INTO orders VALUES ({n}, 1{n}, 'desk', 0);"
        for n in people
    )
    *known, unknown = sites.write_apart(at_berlin, at_paris + "UPDATE users SET email = 'new' WHERE id = 117;")

    program = (EXAMPLES / "resolver.py").read_text().replace("watch()", "watch(timeout=0)")
    with contextlib.ExitStack() as stack:
        resolvers = []
        for writer in (sites.berlin, sites.paris):
            command = [sys.executable, "-c", program, writer.held_url]
            resolvers.append(stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True)))
            stack.callback(resolvers[-1].kill)
        output = "".join(resolver.communicate(timeout=PATIENCE)[0] for resolver in resolvers)

    assert [resolver.returncode for resolver in resolvers] == [0, 0]
    assert sorted(map(int, re.findall(r"^resolved (\d+)", output, re.M))) == sorted(known), output
    merged = sites.rows("SELECT user, email, phone FROM orders JOIN users ON users.id = user ORDER BY 1")
    assert merged == [(n, f"p{n}", str(n)) for n in people]
    assert sites.ids() == [unknown]


def test_values_keep_their_types_in_an_entry_and_in_its_resolution(sites):
    # The columns `type` and `value` make a row look like one typed value.
    sites.berlin.run("CREATE TABLE t (id INTEGER PRIMARY KEY, type UNIQUE, value, data, ratio)")
    insert, update = sites.write_apart(
        "INSERT INTO t (id, type) VALUES (1, 'text'), (2, 'other');",
        f"INSERT INTO t VALUES (2, 'text', {2**63 - 1}, x'00ff', 1.0); UPDATE t SET value = 'é', ratio = 9e999;",
    )
    entry = sites.held.get(insert)
    [change] = entry.changes
    assert (entry.writer, change.table, change.operation, change.key) == ("paris", "t", "insert", ["id"])
    assert "UNIQUE" in entry.reason
    assert repr(change.new) == repr({"id": 2, "type": "text", "value": 2**63 - 1, "data": b"\0\xff", "ratio": 1.0})
    assert (change.old, change.current["type"]) == (None, "other")
    assert [(clash.columns, clash.row["id"]) for clash in change.clashes] == [(["type"], 1)]
    [later] = sites.held.get(update).changes
    assert (later.old, later.new) == (change.new, change.new | {"value": "é", "ratio": float("inf")})

    copy = ("INSERT INTO t VALUES (3, 'copy', :value, :data, :ratio)", change.new)
    with pytest.raises(syncline.IntegrityError):
        sites.held.resolve(insert, [copy, ("INSERT INTO t (id) VALUES (?)", [1])])
    sites.held.resolve(insert, [copy, "DELETE FROM t WHERE id < 3"])
    with fails_with("HELD_UNKNOWN"):
        sites.held.resolve(insert, "DELETE FROM t")
    assert sites.rows("SELECT * FROM t") == [(3, "copy", 2**63 - 1, b"\0\xff", 1.0)]


def test_watch_withholds_dependents_and_offers_a_skipped_entry_again(sites):
    sign_up, order = sites.write_apart(SAM, SECOND_SAM + ORDER)
    assert [(entry.group, entry.builds_on) for entry in sites.held.entries()] == [(sign_up, []), (sign_up, [sign_up])]
    assert [entry.id for entry in sites.held.watch(timeout=0)] == [sign_up]

    watch = sites.held.watch(timeout=PATIENCE, retry_after=0.01)
    assert [next(watch).id, next(watch).id] == [sign_up, sign_up]
    sites.held.resolve(sign_up, sites.held.sql(sign_up).replace("'sam'", "'sam2'"))
    assert next(watch).id == order
    assert "depends" in [hazard.kind for hazard in sites.held.get(order).hazards]
    for statements in ([], sites.held.sql(order)):
        with fails_with("SCRIPT_INVALID"):
            sites.held.resolve(order, statements)
    with fails_with("REPLAY_CONFLICT"):
        sites.held.replay(order)
    assert sites.held.replay(order, force=True)
    assert sites.rows("SELECT email FROM orders JOIN users ON users.id = user") == [("sam2",)]


async def test_a_waiting_task_outlasts_a_restart_and_delays_no_other_call(sites):
    held = syncline.aio.HeldTransactions(sites.berlin.held_url, failover_timeout=PATIENCE)
    waiting = asyncio.ensure_future(anext(held.watch()))
    assert await held.entries() == []
    ids = await asyncio.to_thread(sites.write_apart, SAM, SECOND_SAM + ORDER)
    assert await waiting == await held.get(ids[0])
    assert await held.discard(ids[0], dependents=True) == ids

    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(anext(held.watch()), 0.05)
    assert [entry async for entry in held.watch(timeout=0.05)] == []


def test_a_bulk_replay_takes_values_and_reports_what_remains(sites):
    migration = """BEGIN; CREATE TABLE new (id INTEGER PRIMARY KEY, text TEXT, a NOT NULL, b NOT NULL, c NOT NULL);
        INSERT INTO new SELECT *, 0, 0, 0 FROM reviews;
        DROP TABLE reviews; ALTER TABLE new RENAME TO reviews; COMMIT;"""
    sign_up, review = sites.write_apart(SAM + migration, SECOND_SAM + "INSERT INTO reviews VALUES (1, 'good');")
    values = {"reviews.a": "'007'", "reviews.b": b"\xff", "reviews.c": 1e-7}

    with pytest.raises(KeyError):
        sites.held.replay_all(dry_run=True, progress=lambda done, total: {}[done])
    predicted = sites.held.replay_all(dry_run=True, values=values)
    totals = set()
    report = sites.held.replay_all(values=values, progress=lambda done, total: totals.add(total))
    assert report == predicted
    assert (report.replayed, [entry.id for entry in report.remaining], totals) == ([review], [sign_up], {2})
    assert sites.rows("SELECT a, b, c FROM reviews") == [tuple(values.values())]


def test_a_lost_response_is_not_taken_for_somebody_elses_decision(sites):
    [sign_up] = sites.write_apart(SAM, SECOND_SAM)
    with reserve_port() as down, Proxy(sites.berlin.admin_port) as proxy:
        held = syncline.HeldTransactions(f"http://127.0.0.1:{down.getsockname()[1]},{proxy.url}/main")
        proxy.break_next("stock", Fault.DROP_ANSWER)
        for code in ("OUTCOME_UNKNOWN", "HELD_UNKNOWN"):
            with fails_with(code):
                held.resolve(sign_up, "UPDATE items SET stock = stock + 1")
    assert sites.rows("SELECT stock FROM items") == [(11,)]


@contextlib.contextmanager
def failover_that_undoes(tmp_path, script):
    """Yields the old leader, which holds the script's commits, and the new one."""
    with Writer(tmp_path, "old") as old, Writer(tmp_path, "new") as new:
        old.configure('[databases.main]\npreset = "leader"\nacknowledge = "disk"\n').start()
        old.run((EXAMPLES / "resolver.sql").read_text())
        new.configure(f'[databases.main]\nfollow = ["{old.url}"]\n').start()
        wait_until(lambda: new.rows("SELECT 1 FROM sqlite_schema WHERE name = 'orders'"), "the follower has loaded")
        new.kill()
        old.run(script)
        old.kill()
        new.start()
        promote = [PROGRAM, "promote", f"http://127.0.0.1:{new.admin_port}", "--accept-loss"]
        subprocess.run(promote, check=True, capture_output=True)
        old.start()
        yield old, new


def test_a_resolver_never_gets_an_undone_commit_that_shows_no_changes(tmp_path):
    with failover_that_undoes(tmp_path, "CREATE VIEW emails AS SELECT email FROM users;") as (old, _):
        held = syncline.HeldTransactions(old.held_url)
        [listed] = wait_until(held.entries, "the commit is held")
        assert listed.tables == []
        assert list(held.watch(timeout=0)) == []


def test_a_resolver_gets_the_commits_that_a_failover_has_undone(tmp_path):
    with failover_that_undoes(tmp_path, SECOND_SAM + ORDER) as (old, new):
        held = syncline.HeldTransactions(old.held_url)
        sign_up = next(held.watch(timeout=PATIENCE))
        [change] = sign_up.changes
        assert (sign_up.writer, change.new["email"]) == (None, "sam")
        held.resolve(sign_up.id, [("INSERT INTO users VALUES (:id, :email, :phone)", change.new)])
        assert len(held.replay_all().replayed) == 1
        assert new.rows("SELECT email FROM orders JOIN users ON users.id = user") == [("sam",)]


def test_wrong_calls_send_nothing(proxy):
    with pytest.raises(syncline.ProgrammingError, match="names no database"):
        syncline.HeldTransactions(proxy.url)
    with pytest.raises(syncline.ProgrammingError, match="only to connections"):
        syncline.HeldTransactions(f"{proxy.url}/main?acknowledge=all")
    held = syncline.HeldTransactions(f"{proxy.url}/main")
    with pytest.raises(syncline.ProgrammingError, match="pair"):
        held.resolve(1, ("DELETE FROM t WHERE id = ?", (1,)))
    with pytest.raises(syncline.ProgrammingError, match="64-bit"):
        held.replay(1, values={"t.a": 2**63})
    assert proxy.requests == []


def test_both_clients_take_the_same_calls():
    def methods(client):
        functions = inspect.getmembers(client, inspect.isfunction)
        return {name: inspect.signature(function).parameters for name, function in functions}

    assert methods(syncline.aio.HeldTransactions) == methods(syncline.HeldTransactions)


def test_the_address_for_clients_is_refused_with_a_hint(tmp_path):
    with Writer(tmp_path, "node") as node:
        node.configure('[databases.main]\npreset = "leader"\nacknowledge = "disk"\n').start()
        held = syncline.HeldTransactions(f"http://127.0.0.1:{node.port}/main")
        with pytest.raises(syncline.OperationalError, match="admin address"):
            held.entries()
