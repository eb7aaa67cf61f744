"""What runs beside the application. Each has read the file once when its constructor returns."""

import json
import subprocess
from contextlib import contextmanager, nullcontext

from node import wait_until


class Alone:
    def __init__(self, scene):
        pass

    def turn(self):
        return nullcontext()


class BusyCore(Alone):
    """Shows what any second process costs on this machine. It touches no file."""

    @contextmanager
    def turn(self):
        with subprocess.Popen(["sh", "-c", "while :; do :; done"]) as loop:
            try:
                yield
            finally:
                loop.kill()


class Mirror:
    interval = "10ms"

    def __init__(self, scene):
        self.scene = scene
        self.node = scene.mirror(every=self.interval)
        self.process = self.node.process

    def start_copy(self):
        return self.scene.follower(self.node, copy_file=self.scene.folder / "copy.db").copy_path()

    @contextmanager
    def turn(self):
        """Its last round must not slow down the application that comes next."""
        yield
        self.node.force_round()


class SlowMirror(Mirror):
    interval = "200ms"


class Litestream:
    """With its default intervals, and a folder as its replica."""

    interval = "1s"

    def __init__(self, scene):
        self.scene = scene
        self.replica = scene.folder / "replica"
        replica = {"path": self.replica, "sync-interval": self.interval}
        database = {"path": scene.source, "monitor-interval": self.interval, "replica": replica}
        config = scene.folder / "litestream.yml"
        config.write_text(json.dumps({"dbs": [database]}, default=str))
        self.process = self.spawn("replicate", "-config", config)
        wait_until("Litestream has written its first file", lambda: any(self.replica.rglob("*.ltx")))

    def start_copy(self):
        copy = self.scene.folder / "copy.db"
        self.spawn("restore", "-f", "-follow-interval", self.interval, "-o", copy, f"file://{self.replica}")
        return copy

    def spawn(self, *arguments):
        process = subprocess.Popen(["litestream", *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.scene.callback(process.wait)
        self.scene.callback(process.kill)
        return process


class FastLitestream(Litestream):
    interval = "10ms"
