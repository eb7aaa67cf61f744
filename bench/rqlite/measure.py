"""Inserts and point reads beside rqlite. Both have their default settings, and wrk sends its requests to the leader."""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import figures
import nodes
from node import request, wait_until
from turns import alternate, load

ROWS = 100_000
TEXT = "Lorem ipsum dolor sit amet, consectetur adipiscing elit, sed do eiusmod tempor incididunt ut labore."
CREATE = "CREATE TABLE bench (id INTEGER PRIMARY KEY, client INTEGER NOT NULL, body TEXT NOT NULL)"
FILL = f"""WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
    INSERT INTO bench SELECT i, i % 256, '{TEXT}' FROM n"""
INSERT = "INSERT INTO bench (client, body) VALUES (1, ?)"
READ = "SELECT id, client, body FROM bench WHERE id = ?"

# The default of a cluster.
LEASE = "1s"


class Syncline:
    """Gets the requests of the stock JavaScript client."""

    def __init__(self, stack: ExitStack, folder: Path, count: int) -> None:
        if count == 1:
            self.port = stack.enter_context(nodes.single(folder, "[databases.main]\n")).port
        else:
            self.port = nodes.Cluster(stack, folder, LEASE).leader_first()[0].port

    def write(self, sql: str, *arguments: str) -> tuple[str, object]:
        statement = {"sql": sql, "args": [{"type": "text", "value": it} for it in arguments], "want_rows": True}
        return "/v2/pipeline", {"baton": None, "requests": [{"type": "execute", "stmt": statement}, {"type": "close"}]}

    read = write

    def rows(self, response: dict) -> list[list[str]]:
        return [[cell["value"] for cell in row] for row in response["results"][0]["response"]["result"]["rows"]]


class Rqlite:
    """Its reads are `weak`: the leader answers without asking the other nodes."""

    def __init__(self, stack: ExitStack, folder: Path, count: int) -> None:
        ports = [(nodes.reserve_port(stack), nodes.reserve_port(stack)) for _ in range(count)]
        members = ",".join(f"127.0.0.1:{raft}" for _, raft in ports)
        for http, raft in ports:
            command = [os.environ["BENCH_RQLITED"], f"-http-addr=127.0.0.1:{http}", f"-raft-addr=127.0.0.1:{raft}"]
            if count > 1:
                command += [f"-bootstrap-expect={count}", f"-join={members}"]
            log = stack.enter_context((folder / f"rqlite-{http}.log").open("w"))
            process = subprocess.Popen([*command, folder / f"rqlite-{http}"], stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)

        def find_leader() -> int | None:
            for http, _ in ports:
                request(http, "/readyz")
            return next((http for http, _ in ports if status(http)["store"]["raft"]["state"] == "Leader"), None)

        def status(port: int) -> dict:
            return json.loads(request(port, "/status")[0])

        self.port = wait_until("rqlite has a leader", find_leader)
        self.name = f"rqlite {status(self.port)['build']['version'].removeprefix('v')}"

    def write(self, sql: str, *arguments: str) -> tuple[str, object]:
        return "/db/execute", [[sql, *arguments]]

    def read(self, sql: str, *arguments: str) -> tuple[str, object]:
        return "/db/query", [[sql, *arguments]]

    def rows(self, response: dict) -> list[list[str]]:
        return [[str(cell) for cell in row] for row in response["results"][0]["values"]]


type Server = Syncline | Rqlite


def query(server: Server, sql: str, *arguments: str) -> list[list[str]]:
    return server.rows(json.loads(request(server.port, *server.read(sql, *arguments))[0]))


def row_count(server: Server) -> int:
    return int(query(server, "SELECT count(*) FROM bench")[0][0])


# Both servers report a failed statement with the status 200, so these two functions look at the rows.
def point_reads(server: Server, clients: int) -> float:
    assert query(server, READ, str(ROWS)) == [[str(ROWS), str(ROWS % 256), TEXT]]
    return load(clients, server.port, *server.read(READ, "KEY"), ROWS)["rate"]


def inserts(server: Server, clients: int) -> float:
    before = row_count(server)
    outcome = load(clients, server.port, *server.write(INSERT, TEXT))
    assert row_count(server) >= before + outcome["requests"], "an insert that was answered has no row"
    return outcome["rate"]


WORKLOADS = [
    ("point reads, 1 client", point_reads, 1),
    ("point reads, 16 clients", point_reads, 16),
    ("inserts, 1 client", inserts, 1),
    ("inserts, 64 clients", inserts, 64),
]


def measure(stack: ExitStack, count: int, turns: int) -> None:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="syncline-bench-")))
    rqlite = Rqlite(stack, folder, count)
    servers = [Syncline(stack, folder, count), rqlite]
    for server in servers:
        for sql in CREATE, FILL:
            request(server.port, *server.write(sql))
    for what, workload, clients in WORKLOADS:
        rates = alternate({server: partial(workload, server, clients) for server in servers}, 1 + turns)
        # The first turn only warms up.
        ours, theirs = (median(rates[server][1:]) for server in servers)
        title = f"{'one node' if count == 1 else 'three nodes'}, {what}"
        figures.publish(title, f"{ours:,.0f}/s", f"{theirs:,.0f}/s {rqlite.name}", ours / theirs, area="rqlite")


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/rqlite/run", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--nodes", choices=["1", "3", "1,3"], default="1,3")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1, help="of each side in a run, in turns of a whole second")
    settings = parser.parse_args()
    if not os.environ.get("BENCH_RQLITED"):
        parser.error("set BENCH_RQLITED to the path of rqlited")
    os.environ["SYNCLINE"] = settings.program
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    for count in settings.nodes.split(","):
        with ExitStack() as stack:
            measure(stack, int(count), settings.runs * max(1, round(settings.seconds)))


if __name__ == "__main__":
    main()
