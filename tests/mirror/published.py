"""Machines that run web_application.py behind a published port: alone with a backup, or as a cluster."""

import functools
import json
import os
import shlex
import shutil
import signal
import socket
import struct
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from node import PATIENCE, request, reserve_port, toml_lines, wait_until
from store import CREDENTIALS

HERE = Path(__file__).resolve().parent
FILES = ("app.db", "jobs.db")


@functools.cache
def shim():
    return subprocess.check_output([HERE.parent / "shim/build"], text=True).strip()


def free_port(scene):
    port, lock = reserve_port()
    scene.callback(lock.close)
    return port


class Link:
    """The connections of one machine to one port. While it is cut, their bytes wait, and arrive late."""

    def __init__(self, scene, target):
        self.target = target
        self.is_up = threading.Event()
        self.is_up.set()
        self.listener = socket.create_server(("127.0.0.1", free_port(scene)))
        scene.callback(self.close)
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self):
        self.is_up.set()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        with suppress(OSError):
            while True:
                threading.Thread(target=self.join, args=[self.listener.accept()[0]], daemon=True).start()

    def join(self, near):
        self.is_up.wait()
        with near, suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as far:
            for end in near, far:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = threading.Thread(target=self.copy, args=[far, near], daemon=True)
            back.start()
            self.copy(near, far)
            back.join()

    def copy(self, source, target):
        with suppress(OSError):
            while (data := source.recv(1 << 16), self.is_up.wait())[0]:
                target.sendall(data)
        self.is_up.wait()
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class Machine:
    """`settings` are the options of `run` that name its files. A shell starts the application, which therefore outlives
    a killed `run`."""

    def __init__(self, scene, name, files=FILES):
        self.scene, self.name, self.files = scene, name, files
        self.folder = scene.folder / name
        self.folder.mkdir()
        self.file = self.folder / files[0]
        self.port, self.application_port, self.node_port, self.admin_port = (free_port(scene) for _ in range(4))
        self.url, self.admin = (f"http://127.0.0.1:{port}" for port in (self.node_port, self.admin_port))
        words = [sys.executable, "-S", str(HERE / "web_application.py"), str(self.application_port), *files]
        self.command = ["sh", "-c", f"{shlex.join(words)} & wait $!"]
        self.settings, self.links, self.process = [], [], None
        self.environment = {**CREDENTIALS, "SYNCLINE_LEASE_MS": "3000", "SYNCLINE_LOG": "info"}
        # It tells this machine's processes from those of others.
        self.environment["TEST_MACHINE"] = str(self.folder)
        scene.nodes.append(self)
        scene.callback(self.kill)

    def start(self, *flags):
        published = ["--publish", f"127.0.0.1:{self.port}:{self.application_port}"]
        words = [self.scene.program, "run", *self.settings, *published, *flags, "--", *self.command]
        with (self.scene.folder / f"{self.name}.log").open("a") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.process = subprocess.Popen(words, cwd=self.folder, env=os.environ | self.environment, **options)
        return self

    def log(self):
        return (self.scene.folder / f"{self.name}.log").read_text()

    def ask(self, path, body=None):
        """The application's answer through the published port."""
        return json.loads(request(self.port, path, body)[0])

    def wait_for_answer(self, path="/about"):
        return wait_until(f"{self.name} answers", lambda: [self.ask(path)])[0]

    def names(self):
        return [name for _, name in self.wait_for_answer("/all")["orders"]]

    def status(self, database="main"):
        statuses = json.loads(request(self.admin_port, "/v1/status")[0])["databases"]
        return next(status for status in statuses if status["name"] == database)

    def is_running_application(self):
        return self.status()["application"]["is_running"]

    def processes(self):
        mark = f"TEST_MACHINE={self.folder}".encode()
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if mark in (folder / "environ").read_bytes().split(b"\0"):
                    yield int(folder.name)

    def signal(self, number, run=True, command=True):
        """Returns whether it has found a process."""
        chosen = [pid for pid in self.processes() if (run if pid == self.process.pid else command)]
        for pid in chosen:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return bool(chosen)

    def kill(self):
        if self.process:
            self.signal(signal.SIGSTOP)
            wait_until("the machine's processes are gone", lambda: not self.signal(signal.SIGKILL))
            self.process.kill()
            self.process.wait()

    def stop(self):
        """Returns the exit code."""
        self.process.terminate()
        return self.process.wait(PATIENCE)

    def wipe(self):
        self.kill()
        shutil.rmtree(self.folder)
        self.folder.mkdir()

    def use_shim(self):
        """Call it before the start, for `lose_power` and `link_to`."""
        self.environment |= {"LD_PRELOAD": shim(), "SHIM_UNSYNCED": "1"}

    def link_to(self, port):
        link = Link(self.scene, port)
        self.environment[f"SHIM_PORT_{port}"] = str(link.listener.getsockname()[1])
        self.links.append(link)
        return link

    def lose_power(self):
        """Takes back every write that was not synced, as tests/shim/sync_shim.c has recorded them."""
        self.kill()
        for record in self.folder.rglob("*.unsynced"):
            data, writes = record.read_bytes(), []
            record.unlink()
            at = 0
            while at + 24 <= len(data):
                offset, size, length = struct.unpack_from("QQQ", data, at)
                writes.append((offset, size, data[at + 24 : at + 24 + length]))
                at += 24 + length
            with suppress(FileNotFoundError), record.with_suffix("").open("r+b", buffering=0) as file:
                for offset, size, former in reversed(writes):
                    os.pwrite(file.fileno(), former, offset)
                    file.truncate(size)
        for index in self.folder.rglob("*-shm"):
            index.unlink()


def single(scene, location=None, name="a", files=FILES):
    """A machine with a backup, which is not started yet."""
    machine = Machine(scene, name, files)
    machine.settings = [word for file in files for word in ("--mirror", file)]
    machine.settings += ["--backup", location or scene.folder / "backup"]
    machine.settings += ["--admin-listen", f"127.0.0.1:{machine.admin_port}"]
    return machine


def cluster(scene, files=FILES, backup=None, lease="1s"):
    """Three machines, which are not started yet. Call `configure` after you change a machine's `configuration`."""
    machines = [Machine(scene, name, files) for name in "abc"]
    for machine in machines:
        databases = {}
        for file in files:
            name = "main" if file == files[0] else Path(file).stem
            databases[name] = {"preset": "mirror", "mirror": {"source": machine.folder / file}}
            if backup:
                databases[name]["backup"] = {"to": backup if name == "main" else f"{backup}/{name}"}
        addresses = {"listen": f"127.0.0.1:{machine.node_port}", "admin_listen": f"127.0.0.1:{machine.admin_port}"}
        machine.configuration = {
            "node": {"name": machine.name, "data_dir": machine.folder / "data", **addresses},
            "cluster": {"members": {it.name: it.url for it in machines}, "lease": lease},
            "databases": databases,
        }
        configure(machine)
    return machines


def configure(machine):
    file = machine.scene.folder / f"{machine.name}.toml"
    file.write_text("".join(toml_lines(machine.configuration)))
    machine.settings = ["-c", file]


def start_cluster(machines):
    """Returns the leader, once every node passes requests on."""
    for machine in machines:
        machine.start()
    for machine in machines:
        machine.wait_for_answer()
    return leader_of(machines)


def leader_of(machines):
    def find():
        return next((it for it in machines if it.process.poll() is None and it.is_running_application()), None)

    return wait_until("a node runs the application", find)


def wait_until_whole(scene, machine):
    """Waits until every copy counts again, and the cluster has no finding."""
    wait_until("the cluster is whole", lambda: [scene.command("cluster", "status", machine.admin)], 3 * PATIENCE)
