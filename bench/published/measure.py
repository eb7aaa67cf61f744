"""A blog behind `syncline run --publish`, beside nginx, a `quorum` cluster and PostgreSQL."""

import argparse
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from functools import partial
from http.client import HTTPException
from statistics import median

import figures
import setups
from node import PATIENCE, Refused, request
from published import wait_until_whole
from scene import Scene
from setups import leader_first
from turns import alternate, median_loads

ARTICLES = 10_000
ARTICLES_PER_MEGABYTE = 1000
PROXY_CLIENTS = 64
PAGE_CLIENTS = 16
RETRY_SECONDS = 0.01

# The path and the body of the same insert, at the blog and at a node of a `quorum` cluster.
VISIT = "/visit", {}
INSERT = "/main/v1/execute", {"stmt": {"sql": "INSERT INTO visits (article) VALUES (1)"}}

publish = partial(figures.publish, area="published")


def compare_rates(what, clients, path, ports, baseline, settings):
    """`ports` has a port for each row, and one for `baseline`."""
    rates = median_loads({name: (clients, port, path) for name, port in ports.items()}, "rate", settings)
    theirs = rates.pop(baseline)
    for where, ours in rates.items():
        publish(f"{what}, {clients} clients, {where}", f"{ours:,.0f}/s", f"{theirs:,.0f}/s {baseline}", ours / theirs)


def measure_proxy(scene, settings):
    """nginx passes its requests to the leader's application."""
    leader, follower, _ = setups.blog_on_cluster(scene, ARTICLES)
    version = subprocess.check_output(["nginx", "-v"], stderr=subprocess.STDOUT, text=True).partition("/")[2]
    baseline = f"nginx {version.split()[0]}"
    ports = {
        "one machine": setups.blog_on_one_machine(scene, ARTICLES).port,
        "at the leader": leader.port,
        "at a follower": follower.port,
        baseline: setups.nginx(scene, leader.application_port),
    }
    compare_rates("responses without a write", PROXY_CLIENTS, "/hello", ports, baseline, settings)


def measure_write(scene, settings):
    """The application's own port shows what a write takes without the gate."""
    leader = setups.blog_on_cluster(scene, ARTICLES)[0]
    loads = {
        "gated": (1, leader.port, *VISIT),
        "direct": (1, leader.application_port, *VISIT),
        "quorum": (1, setups.quorum_cluster(scene).leader_first()[0].port, *INSERT),
    }
    gated, direct, insert = median_loads(loads, "milliseconds", settings).values()
    added = gated - direct
    publish(
        "delay that the gate adds to a write, 1 client",
        f"{added:.2f} ms",
        f"{insert:.2f} ms an insert under `quorum`",
        insert / added,
        f"as long as {added / insert:.2f} inserts; the write takes {direct:.2f} ms without the gate",
    )


def measure_page(scene, settings):
    leader, follower, _ = setups.blog_on_cluster(scene, ARTICLES)
    port, primary = setups.blog_on_postgres(scene, ARTICLES)
    assert request(leader.port, "/page")[0] == request(port, "/page")[0], "the pages differ"
    baseline = f"PostgreSQL {primary.version} with a synchronous standby"
    ports = {"at the leader": leader.port, "at a follower": follower.port, baseline: port}
    compare_rates("pages of 20 queries, a tenth with a write", PAGE_CLIENTS, "/page", ports, baseline, settings)


def seconds_without_leader(kill, port, write):
    """From the kill until the node at `port` has answered a write. The leader dies right after another write."""
    request(port, *write)
    began = time.monotonic()
    kill()
    while time.monotonic() - began < PATIENCE:
        with suppress(HTTPException, OSError, Refused):
            request(port, *write)
            return time.monotonic() - began
        time.sleep(RETRY_SECONDS)
    raise TimeoutError("no write was answered after the kill")


def measure_failover(scene, settings):
    """The baseline has the same lease, and neither a file to write nor an application to start."""
    articles = settings.megabytes * ARTICLES_PER_MEGABYTE
    setups.fill(scene.source, articles)
    start = median(setups.seconds_to_start(scene, scene.source) for _ in range(settings.runs))
    machines, quorum = setups.blog_on_cluster(scene, articles), setups.quorum_cluster(scene)

    def published():
        leader, follower, _ = leader_first(machines)
        seconds = seconds_without_leader(leader.kill, follower.port, VISIT)
        wait_until_whole(scene, leader.start())
        return seconds - start

    def served():
        leader, follower, _ = quorum.leader_first()
        seconds = seconds_without_leader(leader.kill, follower.port, INSERT)
        leader.start()
        quorum.wait_until_well()
        return seconds

    ours, theirs = alternate({"published": published, "served": served}, settings.runs).values()
    publish(
        f"from killing the leader to the next answer, {settings.megabytes} MB",
        f"{median(ours):.2f} s",
        f"{median(theirs):.2f} s an empty database under `quorum`",
        median(theirs) / median(ours),
        f"{min(ours):.2f} to {max(ours):.2f} s, less the application's start of {start:.2f} s",
    )


PARTS = {"proxy": measure_proxy, "write": measure_write, "page": measure_page, "failover": measure_failover}


def parts(text):
    names = text.split(",")
    if not set(names) <= set(PARTS):
        raise argparse.ArgumentTypeError(f"choose from {', '.join(PARTS)}")
    return names


def main():
    parser = argparse.ArgumentParser(prog="bench/published/run", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--only", type=parts, default=list(PARTS), help=f"some of {','.join(PARTS)}")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1, help="of each side in a run, in turns of a whole second")
    parser.add_argument("--megabytes", type=int, default=100, help="of the file whose leader is killed")
    settings = parser.parse_args()
    os.environ["SYNCLINE"] = settings.program
    # Each application has a process group of its own, which the signal of a time limit does not reach.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    for name in settings.only:
        with Scene(settings.program) as scene:
            PARTS[name](scene, settings)


if __name__ == "__main__":
    main()
