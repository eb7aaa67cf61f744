"""Runs typical work, so that an instrumented program records its profile.

The compilers optimize what runs most often. Work on whole tables is kept small, or its loops would
outweigh the code for requests. The schema and the statements differ from those of the benchmarks.
"""

import argparse
import os
import random
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import shop
from shop import Client, Workload

START_SECONDS = 60
COMMAND_SECONDS = 300


class Training:
    def __init__(self, program: Path, folder: Path, scale: float) -> None:
        self.program = program
        self.folder = folder
        self.scale = scale

    def run(self, *arguments: str, codes: tuple[int, ...] = (0,)) -> int:
        done = subprocess.run([self.program, *arguments], cwd=self.folder, capture_output=True, timeout=COMMAND_SECONDS)
        if done.returncode not in codes:
            sys.exit(f"syncline {' '.join(arguments)} failed: {(done.stdout + done.stderr).decode()}")
        return done.returncode

    @contextmanager
    def node(self, name: str, port: int, admin_port: int, sections: str) -> Iterator[None]:
        (self.folder / f"{name}.toml").write_text(
            f'[node]\nname = "{name}"\ndata_dir = "{name}"\n'
            f'listen = "127.0.0.1:{port}"\nadmin_listen = "127.0.0.1:{admin_port}"\n{sections}'
        )
        log = self.folder / f"{name}.log"
        with log.open("w") as stderr:
            process = subprocess.Popen([self.program, "serve", "-c", f"{name}.toml"], cwd=self.folder, stderr=stderr)
        try:
            yield
        finally:
            # The profile is written only at a normal exit.
            process.terminate()
            try:
                process.wait(COMMAND_SECONDS)
            finally:
                process.kill()
            if process.returncode != 0:
                sys.exit(f"node {name} failed:\n{log.read_text()}")

    def wait_until_ok(self, *arguments: str) -> None:
        deadline = time.monotonic() + START_SECONDS
        while self.run(*arguments, codes=(0, 1, 2) if time.monotonic() < deadline else (0,)) != 0:
            time.sleep(0.2)

    def load(self, ports: list[int], clients: int, workload: Workload, times: int) -> None:
        def repeat(number: int) -> None:
            choices = random.Random(number)
            with closing(Client(ports[number % len(ports)])) as client:
                for _ in range(max(1, int(times * self.scale) // clients)):
                    shop.run_with_retries(workload, client, choices)

        with ThreadPoolExecutor(clients) as pool:
            list(pool.map(repeat, range(clients)))

    def one_node(self) -> None:
        port, admin_port = free_ports(2)
        with self.node("single", port, admin_port, "[databases.main]"):
            self.wait_until_ok("status", url(admin_port))
            self.run("import", url(port), "--sqlite", "shop.db")
            self.run("import", url(port), "--csv", "visits.csv", "--table", "visits")
            # A lone client takes other paths than one of many.
            for clients in (1, 16):
                for workload, times in shop.WORKLOADS:
                    self.load([port], clients, workload, times)
            self.run("verify", url(admin_port))

    def cluster(self) -> None:
        free = free_ports(6)
        ports, admin_ports = free[:3], free[3:]
        members = "".join(f'{name} = "{url(port)}"\n' for name, port in zip("abc", ports, strict=True))
        sections = f'[cluster.members]\n{members}[databases.main]\npreset = "quorum"\nbackup.to = "backup"'
        with ExitStack() as nodes:
            for name, port, admin_port in zip("abc", ports, admin_ports, strict=True):
                nodes.enter_context(self.node(name, port, admin_port, sections))
            self.wait_until_ok("cluster", "status", url(admin_ports[0]))
            self.run("import", url(ports[0]), "--sqlite", "shop.db")
            for workload, times in shop.WORKLOADS:
                self.load(ports, 18, workload, times // 2)
                for port in ports:
                    self.load([port], 1, workload, times // 10)

    def tools(self) -> None:
        self.run("restore", "backup", "--to", "restored.db")
        self.run("sync", "shop.db", "copy.db", "--create")
        self.run("diff", "restored.db", "copy.db", codes=(1,))
        self.run("sync", "restored.db", "copy.db", "--yes")
        self.run("diff", "restored.db", "copy.db")

    def mirror(self) -> None:
        port, admin_port = free_ports(2)
        sections = '[databases.main]\npreset = "mirror"\nmirror.source = "sqlite:shop.db"'
        with closing(sqlite3.connect(self.folder / "shop.db", isolation_level=None)) as application:
            application.execute("PRAGMA journal_mode = WAL")
            with self.node("mirror", port, admin_port, sections):
                self.wait_until_ok("status", url(admin_port))
                for item in range(int(2000 * self.scale)):
                    application.execute("UPDATE items SET stock = stock + 1 WHERE id = ?", [item * 7])
                    time.sleep(0.002)


def url(port: int) -> str:
    return f"http://127.0.0.1:{port}"


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in listeners]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of requests")
    arguments = parser.parse_args()
    # Settings in the environment would override those of the private nodes.
    for name in [name for name in os.environ if name.startswith("SYNCLINE_")]:
        del os.environ[name]
    with tempfile.TemporaryDirectory() as folder:
        shop.write_files(Path(folder))
        training = Training(arguments.program.resolve(), Path(folder), arguments.scale)
        for part in (training.one_node, training.cluster, training.tools, training.mirror):
            print("training:", part.__name__.replace("_", " "), flush=True)
            part()


if __name__ == "__main__":
    main()
