"""One bash process that runs all the commands of a page."""

import contextlib
import os
import re
import select
import shlex
import socket
import struct
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
COMMAND_SECONDS = 120
SHOWN_HOME = "/home/you"
JOB_NOTICE = re.compile(
    r"^(?:\[\d+\][-+ ] +(?:Done|Exit|Killed|Stopped|Terminated)|\S+: line \d+: +\d+ Killed).*\n", re.M
)


class Failure(Exception):
    """A step did not do what the page says."""


@dataclass
class Result:
    code: int
    log: Path
    new_jobs: set[int]


class Supervisor:
    """Receives what nodes would tell systemd, and so knows which jobs have opened their databases."""

    def __init__(self, path: Path) -> None:
        self.ready_jobs: set[int] = set()
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.socket.bind(str(path))
        threading.Thread(target=self.receive, daemon=True).start()

    def receive(self) -> None:
        while True:
            message, [(_, _, credentials)], _, _ = self.socket.recvmsg(4096, 64)
            if b"READY=1" in message:
                (sender,) = struct.unpack_from("i", credentials)
                with contextlib.suppress(ProcessLookupError):
                    self.ready_jobs.add(os.getpgid(sender))


class Shell:
    def __init__(self, program: Path, scratch: Path) -> None:
        self.scratch = scratch
        self.home = scratch / "home"
        self.commands_run = 0
        self.last_code = 0
        self.jobs: set[int] = set()
        self.supervisor = Supervisor(scratch / "notify")
        for name in ("home", "bin", "tmp"):
            (scratch / name).mkdir()
        (scratch / "bin/syncline").symlink_to(program)
        postgres = sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
        environment = {
            "PATH": os.pathsep.join(map(str, [scratch / "bin", os.environ["PATH"], *postgres, "/usr/sbin"])),
            "HOME": str(self.home),
            "TMPDIR": str(scratch / "tmp"),
            "REPOSITORY": str(REPOSITORY),
            "NOTIFY_SOCKET": str(scratch / "notify"),
            "LANG": "C.UTF-8",
            "TZ": "UTC",
        }
        self.bash = subprocess.Popen(
            ["bash"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            cwd=self.home,
            env=environment,
            text=True,
            start_new_session=True,
        )
        self.run((HERE / "prelude.sh").read_text())

    @property
    def folder(self) -> Path:
        return Path(f"/proc/{self.bash.pid}/cwd")

    def run(self, command: str) -> Result:
        assert self.bash.stdin and self.bash.stdout
        self.commands_run += 1
        # Each command has its own log, which its background jobs keep writing to.
        log = self.scratch / f"{self.commands_run}.log"
        quoted = shlex.quote(command.replace(SHOWN_HOME, str(self.home)))
        self.bash.stdin.write(
            f"(exit {self.last_code}); eval {quoted} </dev/null &>>{shlex.quote(str(log))}\necho $? $(jobs -p)\n"
        )
        self.bash.stdin.flush()
        if not select.select([self.bash.stdout], [], [], COMMAND_SECONDS)[0]:
            raise TimeoutError(f"timed out after {COMMAND_SECONDS} s\n$ {command}\n{self.read(log)}")
        reply = self.bash.stdout.readline()
        if not reply:
            raise EOFError(f"the shell exited\n$ {command}\n{self.read(log)}")
        self.last_code, *jobs = map(int, reply.split())
        new_jobs = set(jobs) - self.jobs
        self.jobs |= new_jobs
        return Result(self.last_code, log, new_jobs)

    def read(self, log: Path) -> str:
        return JOB_NOTICE.sub("", log.read_text(errors="replace")).replace(str(self.home), SHOWN_HOME)


def open_files(job: int) -> set[str]:
    """What the processes of a job have open. The set is empty once they have exited."""
    files = set()
    for process in filter(str.isdigit, os.listdir("/proc")):
        # Processes and descriptors disappear while we look.
        with contextlib.suppress(OSError):
            if os.getpgid(int(process)) == job:
                for descriptor in Path("/proc", process, "fd").iterdir():
                    with contextlib.suppress(OSError):
                        files.add(os.readlink(descriptor))
    return files


def listening_sockets() -> set[str]:
    """The listening TCP sockets (state 0A), named as in `open_files`."""
    rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
    return {f"socket:[{row[9]}]" for row in rows if row[3] == "0A"}
