"""Three nodes under the preset `quorum`."""

import concurrent.futures
import contextlib
import itertools
import threading

import pytest
from nodes import PATIENCE, Node, wait_until

import syncline


@pytest.fixture
def cluster(tmp_path):
    """The nodes, with the leader first."""
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Node(tmp_path, name)) for name in "abc"]
        members = ", ".join(f'{node.name} = "{node.url}"' for node in nodes)
        for node in nodes:
            sections = f'[cluster]\nmembers = {{ {members} }}\nlease = "4s"\n[databases.main]\npreset = "quorum"'
            node.configure(sections, response="1MiB")
            node.spawn()
        for node in nodes:
            node.wait_until_ready()
        leader = wait_until(nodes[0].leader, "there is a leader")
        yield sorted(nodes, key=lambda node: node.name != leader)


def test_no_write_is_lost_or_doubled_when_the_leader_is_killed(cluster, connect):
    def url(first):
        return ",".join(node.url for node in cluster[first:] + cluster[:first]) + f"?failover_timeout={PATIENCE}"

    db = connect(url(0), isolation_level=None, foreign_keys=False)
    db.execute("CREATE TABLE t (client, number)")
    acknowledged = [[] for _ in range(4)]
    unknown = []
    stop = threading.Event()

    def write(client):
        """Two clients begin at the leader and two at a follower. One of each uses transactions."""
        level = "IMMEDIATE" if client >= 2 else None
        with contextlib.closing(syncline.connect(url(client % 2), isolation_level=level)) as connection:
            for number in itertools.count():
                if stop.is_set():
                    return
                try:
                    with connection:
                        connection.execute("INSERT INTO t VALUES (?, ?)", (client, number))
                except syncline.OperationalError as error:
                    if level is None:
                        raise
                    if error.code == "OUTCOME_UNKNOWN":
                        unknown.append((client, number))
                    continue
                acknowledged[client].append((client, number))
                mine = connection.execute("SELECT max(number) FROM t WHERE client = ?", (client,))
                assert mine.fetchone() == (number,)

    def wait_for_more_writes(clients):
        targets = [len(rows) + 10 for rows in acknowledged]

        def have_written():
            for client in clients:
                if client.done():
                    client.result()
            return all(len(rows) >= target for rows, target in zip(acknowledged, targets, strict=True))

        wait_until(have_written, "every client has written")

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        clients = [pool.submit(write, client) for client in range(4)]
        try:
            wait_for_more_writes(clients)
            cluster[0].kill()
            wait_for_more_writes(clients)
        finally:
            stop.set()
    for client in clients:
        client.result()

    db.read = "linearizable"
    rows = db.execute("SELECT * FROM t").fetchall()
    assert len(rows) == len(set(rows))
    assert set(rows) - set(unknown) == set(itertools.chain(*acknowledged))
    assert db.execute("PRAGMA foreign_keys").fetchone() == (0,)


def test_a_receipt_makes_a_stale_node_catch_up_first(cluster, connect):
    leader, follower, _ = cluster
    writer = connect(leader.url, isolation_level=None)
    writer.execute("CREATE TABLE t (a)")
    follower.kill()
    writer.execute("INSERT INTO t VALUES (1)")
    reader = connect(follower.url, failover_timeout=PATIENCE)
    reader.receipt = writer.receipt
    follower.start(is_ready=lambda: follower.admin("/health"))
    assert reader.execute("SELECT * FROM t").fetchall() == [(1,)]


def test_a_follower_gives_results_beyond_the_limit_of_a_forwarded_answer(cluster, connect):
    leader, follower, _ = cluster
    writer = connect(leader.url, isolation_level=None)
    writer.execute("CREATE TABLE t (a)")
    writer.executemany("INSERT INTO t VALUES (?)", [(i,) for i in range(20)])
    large = "SELECT zeroblob(100000) FROM t"
    for count, level in enumerate(["writer", "linearizable"], start=21):
        writer.execute("INSERT INTO t VALUES (0)")
        reader = connect(follower.url, read=level)
        assert len(reader.execute(large).fetchall()) == count

    reader.read = None
    reader.execute("BEGIN TRANSACTION READONLY")
    assert len(reader.execute(large).fetchall()) == 22
    reader.rollback()
    reader.execute("BEGIN")
    with pytest.raises(syncline.DataError, match="outside the transaction"):
        reader.execute(large)
    reader.rollback()


def test_the_receipt_of_an_own_write_does_not_weaken_the_default_read(cluster, connect):
    leader, *followers = cluster
    db = connect(leader.url, isolation_level=None, timeout=0.2)
    db.execute("CREATE TABLE t (n)")
    for follower in followers:
        follower.kill()
    with contextlib.closing(syncline.connect(leader.url, isolation_level=None, acknowledge="disk")) as other:
        other.execute("INSERT INTO t VALUES (1)")
    db._session._seen_receipt = None
    with pytest.raises(syncline.OperationalError) as refusal:
        db.execute("SELECT count(*) FROM t")
    assert refusal.value.code == "LEADER_UNCONFIRMED"
    db.read = "any"
    assert db.execute("SELECT count(*) FROM t").fetchone() == (1,)
