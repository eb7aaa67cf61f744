"""Libraries on a cluster with the default limits, whose leader is killed between two of their steps."""

import json
import subprocess
import time
from contextlib import closing
from functools import partial

import nodes
from workspace import INSTALLED, PROGRAMS, Skip, query

import syncline

# Longer than the 10 seconds after which a node ends an idle transaction.
PAUSE_SECONDS = 13


def test_knex(workspace):
    return keep_sessions(workspace, "notes_knex.mjs")


def test_typeorm(workspace):
    return keep_sessions(workspace, "notes_typeorm.mjs")


def keep_sessions(workspace, program):
    """@libsql/sqlite3 opens one session for the life of its process, and never replaces it."""
    workspace.copy_javascript(program)
    cluster = start_cluster(workspace)
    leader, follower, _ = cluster.leader_first()
    at_leader = NoteTaker(workspace, "at-leader", ["node", program, leader.url])
    at_leader.write("before the pause")
    at_follower = NoteTaker(workspace, "at-follower", ["node", program, follower.url])
    at_follower.write("before the pause")

    time.sleep(PAUSE_SECONDS)
    at_leader.write("after the pause")
    at_follower.write("after the pause")

    kill_leader(cluster, leader)
    at_follower.write("after the kill")
    leader.start()
    leader.wait_until_ready()
    at_leader.write("after the restart")

    check_copies(cluster, {"SELECT id, text FROM notes ORDER BY id": sorted(at_leader.added + at_follower.added)})
    return "sessions go on after a pause, the leader's death and their own node's restart"


class NoteTaker:
    """A process that exits at its first error."""

    def __init__(self, workspace, name, command):
        self.name = name
        self.added = []
        self.output = workspace.folder / f"{name}.jsonl"
        with open(self.output, "w") as output:
            self.process = workspace.start(name, command, output, subprocess.PIPE)
        workspace.stack.enter_context(self.process.stdin)

    def write(self, when):
        """The process must read its own earlier notes. By default, a read may miss those of other sessions."""
        offset = len(self.output.read_text())
        self.process.stdin.write(f"{self.name} {when}\n".encode())
        self.process.stdin.flush()

        def has_answered():
            assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode} {when}"
            return self.output.read_text()[offset:].endswith("\n")

        nodes.wait_until(f"{self.name} has written {when}", has_answered)
        answer = json.loads(self.output.read_text()[offset:])
        own = [(key, text) for key, text in answer["read"] if text.startswith(self.name)]
        assert own == self.added, f"{self.name} read {own} instead of {self.added} {when}"
        self.added.extend(tuple(note) for note in answer["added"])


def test_goose(workspace):
    """The second migration drops a parent table outside a transaction, and its PRAGMA ends with its own session."""
    program = go_program()
    cluster = start_cluster(workspace)
    leader, follower, _ = cluster.leader_first()
    workspace.run("goose", [program, "goose", leader.url, "1", PROGRAMS / "goose"])

    kill_leader(cluster, leader)
    workspace.run("goose", [program, "goose", follower.url, "2", PROGRAMS / "goose"])
    leader.start()

    expected = {
        "SELECT version_id FROM goose_db_version ORDER BY id": [(0,), (1,), (2,)],
        "SELECT * FROM authors ORDER BY id": [(1, "ada"), (2, "anonymous")],
        "SELECT * FROM books ORDER BY id": [(1, 1), (2, 1), (3, 2)],
        "SELECT \"table\", on_delete FROM pragma_foreign_key_list('books')": [("authors", "CASCADE")],
    }
    check_copies(cluster, expected)
    return "the table is rebuilt, and its children are kept"


def test_river(workspace):
    """Migrations 7 and 8 rebuild the table of jobs, and 8 uses a TEMP table with a TEMP trigger."""
    program = go_program()
    cluster = start_cluster(workspace)
    leader, follower, _ = cluster.leader_first()
    workspace.run("river", [program, "river", leader.url, "6"])
    with closing(syncline.connect(leader.url)) as database, database:
        database.execute("INSERT INTO river_job (id, kind, args, max_attempts) VALUES (7, 'mail', '{\"to\":1}', 3)")

    kill_leader(cluster, leader)
    workspace.run("river", [program, "river", follower.url, "0"])  # 0 stands for all versions.
    leader.start()

    expected = {
        "SELECT version FROM river_migration ORDER BY version": [(version,) for version in range(1, 9)],
        "SELECT id, kind, args ->> 'to', max_attempts FROM river_job": [(7, "mail", 1, 3)],
        "SELECT seq FROM sqlite_sequence WHERE name = 'river_job'": [(7,)],
        "SELECT name FROM sqlite_schema WHERE name GLOB '*_guard*' OR name GLOB '*_old'": [],
    }
    check_copies(cluster, expected)
    return "all migrations are applied, and the job is kept"


def go_program():
    program = INSTALLED / "applications/go/migrate"
    if not program.exists():
        raise Skip("goose and River are not installed, and need Go: ./test --long --install")
    return program


def start_cluster(workspace):
    """It has no `[limits]`, because setting `idle_stream` makes every idle session expire."""
    return nodes.Cluster(workspace.stack, workspace.folder, "5s")


def kill_leader(cluster, leader):
    assert cluster.leader_first()[0] is leader, "the leader changed before the kill"
    leader.kill()


def check_copies(cluster, expected):
    """`expected` maps each query to the rows that it must return from every node's own copy."""
    cluster.wait_until_well()
    for node in cluster.nodes:
        for sql, rows in expected.items():
            found = query(node.url, sql)
            assert found == rows, f"{sql} returns {found} instead of {rows} at {node.name}"
            nodes.wait_until(f"{node.name}'s own copy answers {sql}", partial(has_rows, node, sql, rows))


def has_rows(node, sql, rows):
    return query(node.url, sql, read="any") == rows
