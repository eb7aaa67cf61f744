"""First loads into an empty PostgreSQL, until the copy has all rows and constraints."""

import shutil
import subprocess
import time
from collections.abc import Callable
from statistics import median

from databases import ServerDatabase
from followers import SCHEMA, SETTINGS, wait_for_senders_to_end
from scene import Scene

PATIENCE = 900
CHECKSUM = "SELECT count(*), sum(id % 997 * n), sum(length(note)) FROM t"
CONSTRAINED = """
    CREATE TABLE owners (id int PRIMARY KEY, email varchar(100) NOT NULL UNIQUE);
    CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL, note varchar(200), code varchar(32) NOT NULL UNIQUE,
        FOREIGN KEY (n) REFERENCES owners (id))"""

Load = Callable[[ServerDatabase], None]


def filling(engine: str, schema: str, rows: int) -> list[str]:
    def numbers(count: int) -> str:
        return f"generate_series(1, {count}) seq" if engine == "postgres" else f"seq_1_to_{count}"

    if schema == SCHEMA:
        return [f"INSERT INTO t SELECT seq, seq % 1000, repeat('x', 96) FROM {numbers(rows)}"]
    owners = rows // 10
    return [
        f"INSERT INTO owners SELECT seq, concat(md5(concat(seq)), '@example.com') FROM {numbers(owners)}",
        f"INSERT INTO t SELECT seq, 1 + seq * 7 % {owners}, repeat('x', 96), md5(concat(seq)) "
        f"FROM {numbers(rows - owners)}",
    ]


def wait_closely(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not is_done():
        assert time.monotonic() < deadline, "the load does not end"
        time.sleep(0.03)


class Loads:
    def __init__(self, scene: Scene, engine: str, schema: str, rows: int) -> None:
        self.scene, self.schema, self.rows = scene, schema, rows
        self.target = scene.server("postgres", *SETTINGS["postgres"])
        self.source = scene.database(scene.server(engine, *SETTINGS[engine]), schema, *filling(engine, schema, rows))
        self.source.sql(*(["VACUUM ANALYZE", "CHECKPOINT"] if engine == "postgres" else ["ANALYZE TABLE t"]))
        self.peak_memory = 0

    def with_syncline(self, copy: ServerDatabase) -> None:
        sync = self.scene.follow(self.source, copy, "--create")
        wait_closely(lambda: '"following"' in sync.output() or not sync.is_running())
        self.peak_memory = max(self.peak_memory, sync.peak_memory())
        sync.kill()

    def with_subscription(self, copy: ServerDatabase) -> None:
        """A subscription needs the tables first. It checks no foreign keys."""
        self.source.sql(f"CREATE PUBLICATION {copy.name} FOR ALL TABLES")
        copy.sql(self.schema, f"CREATE SUBSCRIPTION {copy.name} CONNECTION '{self.source}' PUBLICATION {copy.name}")
        session = self.scene.own(copy.connect())
        wait_closely(lambda: not session.sql("SELECT 1 FROM pg_subscription_rel WHERE srsubstate IN ('i', 'd')"))

    def with_pgloader(self, copy: ServerDatabase) -> None:
        command = ["pgloader", "--root-dir", str(self.scene.folder), str(self.source), str(copy)]
        subprocess.run(command, check=True, capture_output=True)

    def seconds(self, load: Load) -> float:
        copy = self.scene.database(self.target)
        self.target.sql("CHECKPOINT")
        began = time.monotonic()
        load(copy)
        seconds = time.monotonic() - began
        assert copy.sql(CHECKSUM) == self.source.sql(CHECKSUM), "the copy differs"
        if load == self.with_subscription:
            copy.sql(f"DROP SUBSCRIPTION {copy.name}")
        wait_for_senders_to_end(self.source)
        self.target.drop_database(copy.name)
        return seconds

    def publish(self, what: str, baseline: Load, name: str, runs: int) -> None:
        samples = [(self.seconds(self.with_syncline), self.seconds(baseline)) for _ in range(runs)]
        ours, theirs = map(median, zip(*samples, strict=True))
        cells = [
            f"sync --log: first load of {self.rows:,} rows, {what}, native",
            f"{self.rows / ours:,.0f}/s",
            f"{self.rows / theirs:,.0f}/s {name}",
            f"{theirs / ours:.2f}",
            f"peak memory {self.peak_memory >> 20} MiB",
        ]
        print(f"| {' | '.join(cells)} |", flush=True)


def publish_loads(program: str, engines: list[str], rows: int, runs: int) -> None:
    for engine in engines:
        for schema, what in ((CONSTRAINED, "a foreign key and unique keys"), (SCHEMA, "a plain table")):
            if engine != "postgres" and not shutil.which("pgloader"):
                print(f"| sync --log: first load from {engine}, {what}, native | | | | pgloader is not installed |")
                continue
            with Scene(program, shared=None) as scene:
                loads = Loads(scene, engine, schema, rows)
                if engine == "postgres":
                    loads.publish(f"PostgreSQL, {what}", loads.with_subscription, "subscription", runs)
                else:
                    loads.publish(f"MariaDB to PostgreSQL, {what}", loads.with_pgloader, "pgloader", runs)
