"""What `syncline run` and Litestream cost beside one small application each, at the same time, with their defaults."""

import argparse
import json
import os
import random
import re
import sqlite3
import subprocess
import time
from pathlib import Path

from figures import peak_mebibytes, publish
from node import wait_until
from scene import Scene
from store import CREDENTIALS, Store

ROWS = 10_000
WRITES_PER_SECOND = 10


class Replicated:
    """An application with a file of 11 MiB, and a store of its own."""

    def __init__(self, scene, name, command):
        self.store = scene.enter_context(Store())
        file = scene.folder / f"{name}.db"
        self.db = sqlite3.connect(file, isolation_level=None, timeout=60)
        self.db.executescript(f"""PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
            CREATE TABLE t (id INTEGER PRIMARY KEY, n, body);
            WITH s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {ROWS})
            INSERT INTO t SELECT i, 0, hex(randomblob(500)) FROM s; PRAGMA wal_checkpoint(TRUNCATE)""")
        quiet = dict.fromkeys(["stdout", "stderr"], subprocess.DEVNULL)
        # Litestream fails on AWS_CA_BUNDLE, and this store needs no certificate.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        self.process = subprocess.Popen(command(file, self.store), env=environment | CREDENTIALS, **quiet)
        scene.callback(self.process.wait)
        scene.callback(self.process.terminate)
        wait_until("the first snapshot is stored", lambda: self.stored_bytes() > 1 << 20)

    def stored_bytes(self):
        return sum(len(body) for body, _ in self.store.objects.copy().values())

    def counters(self):
        written = re.search(r"^write_bytes: (\d+)", Path(f"/proc/{self.process.pid}/io").read_text(), re.MULTILINE)
        return self.store.requests, int(written[1]) / 2**20


def litestream(file, store):
    replica = {"type": "s3", "bucket": "bucket", "path": "app", "region": "us-east-1", "force-path-style": True}
    replica["endpoint"] = f"http://127.0.0.1:{store.server_port}"
    config = file.with_suffix(".yml")
    config.write_text(json.dumps({"dbs": [{"path": str(file), "replica": replica}]}))
    return ["litestream", "replicate", "-config", config]


def used_during(both, seconds, writes):
    """Returns the requests and the MiB written to the disk, each for Syncline and Litestream."""
    before = [it.counters() for it in both]
    began = time.monotonic()
    for step in range(round(seconds * WRITES_PER_SECOND)):
        time.sleep(max(0, began + step / WRITES_PER_SECOND - time.monotonic()))
        row = random.randrange(ROWS) + 1
        for it in both if writes else []:
            it.db.execute("UPDATE t SET n = n + 1 WHERE id = ?", [row])
    used = [
        [now - then for now, then in zip(it.counters(), old, strict=True)] for it, old in zip(both, before, strict=True)
    ]
    return zip(*used, strict=True)


def main():
    parser = argparse.ArgumentParser(prog="bench/mirror/run cost", description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--seconds", type=float, default=640, help="both merge their objects every five minutes")
    settings = parser.parse_args()
    version = subprocess.check_output(["litestream", "version"], text=True).strip()

    def syncline(file, store):
        return [settings.program, "run", "--mirror", file, "--backup", store.location, "--", "sleep", "100000"]

    with Scene(settings.program, parent=os.environ.get("BENCH_DIR")) as scene:
        both = [Replicated(scene, "ours", syncline), Replicated(scene, "theirs", litestream)]
        requests, written = used_during(both, settings.seconds, writes=True)
        stored = [it.stored_bytes() / 2**20 for it in both]
        used_during(both, settings.seconds / 30, writes=False)
        idle, _ = used_during(both, settings.seconds / 5, writes=False)
        memory = [peak_mebibytes(it.process) for it in both]
    figures = {"requests": requests, "MiB written locally": written, "MiB stored": stored, "MiB of memory": memory}
    for what, (ours, theirs) in (figures | {"requests while idle": idle}).items():
        name = f"`run`, {WRITES_PER_SECOND} writes a second for {settings.seconds:g} s, {what}"
        publish(name, f"{ours:,.0f}", f"{theirs:,.0f} Litestream {version}", theirs / ours if ours else None)


if __name__ == "__main__":
    main()
