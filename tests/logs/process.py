"""A process whose output goes to files."""

import json
import os
import signal
import subprocess
from contextlib import contextmanager

from node import PATIENCE, wait_until


def json_lines(text):
    """The last line counts only when it is complete."""
    return [json.loads(line) for line in text.split("\n")[:-1] if line.startswith("{")]


class Process:
    """The output of all its starts accumulates."""

    def __init__(self, command, folder, environment):
        self.command = list(command)
        self.folder = folder
        self.environment = {**os.environ, **environment}
        self.process = None
        folder.mkdir()

    @property
    def pid(self):
        return self.process.pid

    def start(self):
        with (self.folder / "stdout").open("a") as stdout, (self.folder / "stderr").open("a") as stderr:
            self.process = subprocess.Popen(
                list(map(str, self.command)),
                cwd=self.folder.parent,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
            )
        return self

    def read(self, stream):
        return (self.folder / stream).read_text(errors="replace")

    def output(self):
        return self.read("stdout") + self.read("stderr")

    def lines(self):
        return json_lines(self.read("stdout"))

    def is_running(self):
        return self.process.poll() is None

    def wait_for(self, text):
        wait_until(f"the output has {text!r}", lambda: not self.is_running() or text in self.output())
        assert text in self.output(), f"the process exited with {self.process.returncode} before printing {text!r}"

    def wait(self, patience=PATIENCE):
        """Returns the exit code."""
        return self.process.wait(patience)

    def stop(self):
        self.process.terminate()
        return self.wait()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def close(self):
        self.kill()

    @contextmanager
    def stalled(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def peak_memory(self):
        """The most bytes that were ever resident."""
        with open(f"/proc/{self.pid}/status") as status:
            return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM:"))
