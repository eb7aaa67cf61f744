"""How processor time grows with the number of tables. Each table has an index, a foreign key and two rows."""

import argparse
import json
import os
import resource
import sqlite3
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from scene import Scene

INSERTS = 5000


def schema(tables):
    statements = []
    for n in range(tables):
        columns = f"id INTEGER PRIMARY KEY AUTOINCREMENT, parent INTEGER REFERENCES t{n // 2} (id), name TEXT NOT NULL"
        statements += [
            f"CREATE TABLE t{n} ({columns})",
            f"CREATE INDEX t{n}_parent ON t{n} (parent)",
            f"INSERT INTO t{n} (name) VALUES ('a'), ('b')",
        ]
    return ";".join(["BEGIN", *statements, "COMMIT"])


def create_file(path, tables):
    with closing(sqlite3.connect(path)) as db:
        db.executescript(f"PRAGMA journal_mode = WAL; {schema(tables)}")
    return path


def command_seconds(scene, *arguments):
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    scene.command(*arguments)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def node_seconds(node):
    threads = Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def send(node, requests):
    """Sends each request in a pipeline of its own, and returns the node's processor time."""
    before = node_seconds(node)
    with closing(HTTPConnection("127.0.0.1", node.port, timeout=600)) as connection:
        for request in requests:
            connection.request("POST", "/v3/pipeline", json.dumps({"requests": [request, {"type": "close"}]}))
            answer = json.load(connection.getresponse())
            assert answer["results"][0]["type"] == "ok", answer
    return node_seconds(node) - before


def empty_leader(scene):
    return scene.node("leader", {"main": {"preset": "leader", "acknowledge": "disk"}}).start()


def leader(scene, tables):
    node = empty_leader(scene)
    send(node, [{"type": "sequence", "sql": schema(tables)}])
    return node


def diff(scene, tables):
    return command_seconds(scene, "diff", *[create_file(scene.folder / name, tables) for name in ("a.db", "b.db")])


def sync(scene, tables):
    return command_seconds(scene, "sync", create_file(scene.source, tables), scene.folder / "b.db", "--create")


def backup(scene, tables):
    return command_seconds(scene, "backup", create_file(scene.source, tables), "--to", scene.folder / "backup")


def export(scene, tables):
    node = leader(scene, tables)
    began = time.monotonic()
    scene.command("export", node.url, "--to", scene.folder / "export.db")
    return time.monotonic() - began


def copy(scene, tables):
    return node_seconds(scene.follower(leader(scene, tables)))


def migration(scene, tables):
    return send(empty_leader(scene), [{"type": "sequence", "sql": schema(tables)}])


def plain_migration(scene, tables):
    began = time.process_time()
    create_file(scene.source, tables)
    return time.process_time() - began


def insert(scene, tables):
    request = {"type": "execute", "stmt": {"sql": f"INSERT INTO t{tables - 1} (name) VALUES ('c')"}}
    return send(leader(scene, tables), [request] * INSERTS)


def parameters(scene, count):
    names = [f":p{n}" for n in range(count)]
    arguments = [{"name": name, "value": {"type": "integer", "value": "1"}} for name in names]
    statement = {"sql": f"SELECT 1 IN ({','.join(names)})", "named_args": arguments}
    return send(empty_leader(scene), [{"type": "execute", "stmt": statement}])


# What is measured at which size, and its baseline.
CASES = {
    "diff": ((diff, 1000), (diff, 100), "at 100"),
    "sync": ((sync, 1000), (sync, 100), "at 100"),
    "backup": ((backup, 1000), (backup, 100), "at 100"),
    "export": ((export, 1000), (export, 100), "at 100, both elapsed"),
    "copy": ((copy, 1000), (copy, 100), "at 100"),
    "migration": ((migration, 1000), (plain_migration, 1000), f"in SQLite {sqlite3.sqlite_version}"),
    "insert": ((insert, 1000), (insert, 10), "at 10"),
    "parameters": ((parameters, 30_000), (parameters, 3000), "at 3,000"),
}


def main():
    parser = argparse.ArgumentParser(prog="bench/tables/run", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--only", type=lambda names: names.split(","), default=list(CASES))
    parser.add_argument("--runs", type=int, default=3, help="the shortest counts")
    settings = parser.parse_args()

    def seconds(measure, size):
        with Scene(settings.program, parent=os.environ.get("BENCH_DIR")) as scene:
            return measure(scene, size)

    for name in settings.only:
        *sides, label = CASES[name]
        large, small = (min(seconds(*side) for _ in range(settings.runs)) for side in sides)
        row = f"| tables: {name} at {sides[0][1]:,} | {large * 1000:,.0f} ms | {small * 1000:,.0f} ms {label} |"
        print(f"{row} {small / large:.2f} | {large / small:.1f} times the baseline |", flush=True)


if __name__ == "__main__":
    main()
