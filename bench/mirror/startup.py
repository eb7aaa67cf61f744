"""The time until an application starts on a machine that has only its backup. Rows have about 1 KB."""

import argparse
import os
import sqlite3
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median

from bank import Bank
from figures import publish
from node import wait_until
from replicators import Litestream
from scene import Scene


def query(path, sql):
    with closing(sqlite3.connect(path)) as db:
        return db.execute(sql).fetchall()


def run_command(scene, path, *command):
    return [scene.program, "run", "--mirror", path, "--backup", scene.folder / "backup", "--", *command]


def back_up(scene, accounts):
    """Litestream comes second, because it adds tables to the file."""
    bank = Bank(scene.source)
    bank.create(accounts, 1000)
    bank.db.close()
    subprocess.run(run_command(scene, scene.source, "true"), check=True)
    litestream = Litestream(scene).process
    litestream.terminate()
    wait_until("Litestream has stopped", lambda: litestream.poll() is not None)


def start_syncline(scene, path):
    """Returns the seconds until the command has started, and until `run` has exited."""
    began = time.monotonic()
    with subprocess.Popen(run_command(scene, path, "echo", "started"), stdout=subprocess.PIPE) as run:
        assert run.stdout.readline() == b"started\n"
        started = time.monotonic() - began
    assert run.returncode == 0
    return started, time.monotonic() - began


def start_litestream(scene, path):
    """Returns the seconds until the file is restored, and until it is also checked."""
    began = time.monotonic()
    subprocess.run(["litestream", "restore", "-o", path, (scene.folder / "replica").as_uri()], check=True)
    restored = time.monotonic() - began
    assert query(path, "PRAGMA integrity_check") == [("ok",)]
    return restored, time.monotonic() - began


def measure(start, scene, accounts):
    with tempfile.TemporaryDirectory(dir=scene.folder) as folder:
        path = Path(folder) / "app.db"
        seconds = start(scene, path)
        assert query(path, "SELECT count(*) FROM accounts") == [(accounts,)]
        return seconds


def main():
    parser = argparse.ArgumentParser(prog="bench/mirror/run startup", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--megabytes", type=int, default=100)
    parser.add_argument("--runs", type=int, default=5)
    settings = parser.parse_args()
    version = subprocess.check_output(["litestream", "version"], text=True).strip()
    accounts = 1000 * settings.megabytes
    with Scene(settings.program, parent=os.environ.get("BENCH_DIR")) as scene:
        back_up(scene, accounts)
        runs = [
            (*measure(start_syncline, scene, accounts), *measure(start_litestream, scene, accounts))
            for _ in range(settings.runs)
        ]
    started, exited, restored, checked = map(median, zip(*runs, strict=True))
    publish(
        f"`run` restores {settings.megabytes} MB, until the command starts",
        f"{started:.2f} s",
        f"{checked:.2f} s Litestream {version} and `integrity_check`",
        checked / started,
        f"Litestream alone takes {restored:.2f} s; `run` exits after {exited:.2f} s",
    )


if __name__ == "__main__":
    main()
