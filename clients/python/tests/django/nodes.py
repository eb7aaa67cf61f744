"""Private nodes for these tests."""

import json
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

DEADLINE_SECONDS = 120
QUORUM = '[databases.main]\npreset = "quorum"\n'


def wait_until(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while True:
        try:
            if is_done():
                return
        except OSError:
            pass
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(0.05)


def reserve_port(stack: ExitStack) -> int:
    """A port that the system gives to no other socket until `stack` closes, but that a server can listen on."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


def get_json(url: str):
    with urllib.request.urlopen(url, timeout=DEADLINE_SECONDS) as response:
        return json.load(response)


class Node:
    """A node that is killed when `stack` closes. The environment's SYNCLINE is its program."""

    def __init__(self, stack: ExitStack, folder: Path, name: str) -> None:
        self.name = name
        self.folder = folder
        self.port = reserve_port(stack)
        self.url = f"http://127.0.0.1:{self.port}"
        self.admin = f"http://127.0.0.1:{reserve_port(stack)}"
        self.peer_port = reserve_port(stack)
        self.process: subprocess.Popen | None = None
        stack.callback(self.kill)

    def configure(self, sections: str) -> None:
        (self.folder / f"{self.name}.toml").write_text(f"""
[node]
name = "{self.name}"
data_dir = "{self.folder / self.name}"
listen = "{self.url.removeprefix("http://")}"
admin_listen = "{self.admin.removeprefix("http://")}"
peer_listen = "127.0.0.1:{self.peer_port}"
{sections}""")

    def start(self) -> None:
        command = [os.environ["SYNCLINE"], "serve", "-c", self.folder / f"{self.name}.toml"]
        with open(self.folder / f"{self.name}.log", "a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError((self.folder / f"{self.name}.log").read_text())
            return get_json(f"{self.url}/health").get("ready", True)

        wait_until(f"node {self.name} is ready", is_ready)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


@contextmanager
def single(folder: Path, sections: str) -> Iterator[Node]:
    with ExitStack() as stack:
        node = Node(stack, folder, "single")
        node.configure(sections)
        node.start()
        node.wait_until_ready()
        yield node


class Cluster:
    """Three nodes with the database `main` under `quorum`. `more` continues the section of that database."""

    def __init__(self, stack: ExitStack, folder: Path, lease: str, more: str = "") -> None:
        self.nodes = [Node(stack, folder, name) for name in "abc"]
        members = ", ".join(f'{node.name} = "{node.url}"' for node in self.nodes)
        for node in self.nodes:
            node.configure(f'[cluster]\nmembers = {{ {members} }}\nlease = "{lease}"\n{QUORUM}{more}')
            node.start()
        self.wait_until_well()

    def wait_until_well(self) -> None:
        def is_well() -> bool:
            reports = [get_json(f"{node.admin}/v1/cluster") for node in self.nodes]
            codes = [problem["code"] for report in reports for problem in report["problems"]]
            # A leader that was killed during a write holds that write for an operator.
            has_recovered = all(code == "held" for code in codes)
            return has_recovered and all(report["databases"][0]["leader"] for report in reports)

        wait_until("the cluster is well", is_well)

    def leader_first(self) -> list[Node]:
        self.wait_until_well()
        leader = get_json(f"{self.nodes[0].admin}/v1/cluster")["databases"][0]["leader"]
        return sorted(self.nodes, key=lambda node: node.name != leader)
