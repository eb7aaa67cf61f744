"""What a process has used, and the rows of the table."""

import os
import re
from pathlib import Path


def cpu_seconds(process):
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    user, system = fields[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def peak_mebibytes(process):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) / 1024


def publish(what, ours, baseline, ratio=None, notes="", area="mirror"):
    """A ratio above 1 means that Syncline is better."""
    ratio = "" if ratio is None else f"{ratio:.2f}"
    print(f"| {area}: {what} | {ours} | {baseline} | {ratio} | {notes} |", flush=True)
