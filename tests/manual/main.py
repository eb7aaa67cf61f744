"""Runs the commands of the manual and checks their output. README.md describes the format."""

import argparse
import fcntl
import os
import socket
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from page import Command, PageError, parse
from session import Session, Skip
from shell import REPOSITORY, Failure, Shell

SIOCSIFFLAGS = 0x8914
IFF_UP = 1


def report(verdict: str, subject: str, detail: object) -> None:
    """Indents further lines, so that a command's output is never taken for a verdict."""
    print(f"{verdict} {subject}: {detail}".rstrip().replace("\n", "\n    "))


def isolated(command: list[str]) -> list[str]:
    """Wraps a command in new namespaces. When it ends, or this process does, the kernel kills all that it started."""
    user = [] if os.geteuid() == 0 else ["--map-current-user", "--keep-caps"]
    unshare = ["unshare", *user, "--net", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child"]
    # Process 1 has to reap orphans, which a waiting shell does.
    return ["setpriv", "--pdeathsig", "KILL", *unshare, "bash", "-c", '"$@"; exit', "init", *command]


def isolation_problem() -> str | None:
    try:
        probe = subprocess.run(isolated(["true"]), capture_output=True, text=True)
    except FileNotFoundError as error:
        return f"{error.filename} is not installed"
    return probe.stderr if probe.returncode else None


def set_up_network() -> None:
    assert os.getppid() == 1, "--inside is only for the runner's own namespaces"
    socket.sethostname("myhost")
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def check_page(page: Path, session: Session) -> bool:
    name = os.path.relpath(page)
    started = time.monotonic()
    try:
        steps = parse(page.read_text())
    except (PageError, OSError) as error:
        report("FAIL", name, error)
        return False
    passed = True
    for step in steps:
        try:
            session.perform(step)
        except Skip as reason:
            report("skip", f"{name} from line {step.line}", reason)
            return passed
        except (Failure, OSError, EOFError) as error:
            report("FAIL", f"{name}:{step.line}", error)
            passed = False
            if not (session.show and isinstance(error, Failure)):
                break
    if passed:
        commands = sum(isinstance(step, Command) for step in steps)
        report("ok", name, f"{commands} commands in {time.monotonic() - started:.1f} s")
    return passed


def check_in_isolation(program: Path, page: Path, show: bool) -> bool:
    with tempfile.TemporaryDirectory(prefix="manual-") as scratch:
        os.chmod(scratch, 0o711)  # PostgreSQL may run as another user.
        arguments = ["--inside", scratch, str(program), str(page), *(["--show"] if show else [])]
        return subprocess.run(isolated([sys.executable, "-Bu", __file__, *arguments])).returncode == 0


def all_pages() -> list[Path]:
    pages = [REPOSITORY / "README.md", *sorted(REPOSITORY.glob("docs/**/*.md"))]
    pages += sorted(REPOSITORY.glob("tests/manual/scenarios/*.md"))
    return [page for page in pages if "```console\n" in page.read_text()]


def check_runner() -> bool:
    tests = subprocess.run([sys.executable, "-B", Path(__file__).with_name("selftest.py")], capture_output=True)
    if tests.returncode == 0:
        report("ok", "selftest", "wrong output and wrong exit codes fail")
    else:
        report("FAIL", "selftest", tests.stderr.decode())
    return tests.returncode == 0


def main() -> bool:
    parser = argparse.ArgumentParser(prog="tests/manual/run", description=__doc__)
    parser.add_argument("program", type=Path, help="the syncline program")
    parser.add_argument("pages", type=Path, nargs="*", help="default: every page that has a console block")
    parser.add_argument("--show", action="store_true", help="print the real output, and continue after failures")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_intermixed_args()
    program = arguments.program.resolve()
    if not program.is_file():
        parser.error(f"{program} does not exist")

    if arguments.inside:
        set_up_network()
        return check_page(arguments.pages[0], Session(Shell(program, arguments.inside.resolve()), arguments.show))
    if problem := isolation_problem():
        report("skip", "manual", f"cannot create Linux namespaces: {problem}")
        return True
    results = [] if arguments.pages else [check_runner()]
    results += [check_in_isolation(program, page, arguments.show) for page in arguments.pages or all_pages()]
    return all(results)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
