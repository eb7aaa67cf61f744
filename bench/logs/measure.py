"""The first load, catching up and lag of `sync --log`, taking turns with the server's own replication."""

import argparse
import os
import signal
import subprocess
import tempfile
import time
from collections import namedtuple
from contextlib import closing, suppress
from pathlib import Path
from statistics import median, quantiles

from floor import Floor, inserts
from followers import SCHEMA, Replica, Subscription, Syncline, durable_database
from loads import publish_loads
from scene import Scene

Cost = namedtuple("Cost", "seconds source_cpu copy_cpu")

NAMES = {"postgres": "PostgreSQL", "mariadb": "MariaDB", "mysql": "MySQL"}
CHECKSUM = "SELECT count(*), sum(n), sum(id % 997 * n) FROM t"
UPDATE = "UPDATE t SET n = n + 1"
PATIENCE = 900


def cpu_seconds(pid):
    """The processor time of a process and its children, running or ended."""
    ticks = 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = stat.read_text().rpartition(")")[2].split()
            if str(pid) in (stat.parent.name, fields[1]):
                ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def poll(session, query, wanted, pause):
    """Returns the time at which the first query with the wanted result began."""
    deadline = time.monotonic() + PATIENCE
    while (asked := time.monotonic()) < deadline:
        if session.sql(query) == wanted:
            return asked
        time.sleep(pause)
    raise TimeoutError(f"the copy does not give {wanted} for {query}")


class Comparison:
    def __init__(self, scene, engine, settings):
        self.settings = settings
        self.source = durable_database(scene, engine)
        self.is_postgres = engine == "postgres"
        if self.is_postgres:
            self.natives = [Subscription(scene, self.source, is_durable) for is_durable in (True, False)]
        else:
            self.natives = [Replica(scene, self.source)]
        self.ours = Syncline(scene, self.source, settings.plugin)
        self.floor = Floor(self.source, scene.database(self.ours.copy.server, SCHEMA))
        self.last_row = f"SELECT n FROM t WHERE id = {settings.rows - 1}"
        self.change_last_row = f"UPDATE t SET n = n + 1 WHERE id = {settings.rows - 1}"

    def publish(self, what, ours, baseline="", ratio=None, notes=""):
        """A ratio above 1 means that Syncline is better."""
        ratio = "" if ratio is None else f"{ratio:.2f}"
        what += f", + {self.settings.delay_us / 1000:g} ms" if self.settings.delay_us else ", native"
        name = f"sync --log: {NAMES[self.source.engine]}, {what}"
        print(f"| {name} | {ours} | {baseline} | {ratio} | {notes} |", flush=True)

    def publish_beside(self, native, what, ours, baseline, ratio, notes):
        """The first baseline commits durably, as Syncline does. Another one is named in its row."""
        if native is not self.natives[0]:
            what += f", beside a {native.name}"
        self.publish(what, ours, f"{baseline} {native.name}", ratio, notes)

    def catch_up(self, follower):
        last_row = self.source.sql(self.last_row)
        checksum = self.source.sql(CHECKSUM)
        servers = [database.server.process.pid for database in (self.source, follower.copy)]
        with closing(follower.copy.connect()) as copy:
            cpu_before = {server: cpu_seconds(server) for server in servers}
            began = time.monotonic()
            follower.start()
            poll(copy, self.last_row, last_row, 0.005)
            seconds = poll(copy, CHECKSUM, checksum, 0.2) - began
            cost = Cost(seconds, *(cpu_seconds(server) - cpu_before[server] for server in servers))
        follower.stop()
        return cost

    def publish_backlog(self, what, count, statements, runs, in_bulk=None):
        """`in_bulk` is one statement that changes the same rows, for the floor. Returns Syncline's seconds."""
        costs = {follower: [] for follower in (self.ours, *self.natives)}
        floors = []
        for run in range(runs):
            if in_bulk:
                self.floor.before_backlog()
            # The last statement flushes the whole backlog.
            self.source.sql(*["SET synchronous_commit = off"] * self.is_postgres, *statements)
            self.source.sql(self.change_last_row)
            for follower in reversed(costs) if run % 2 else costs:
                costs[follower].append(self.catch_up(follower))
            if in_bulk:
                floors.append((self.floor.decoding(), self.floor.writing(in_bulk)))
        ours, *others = (Cost(*map(median, zip(*samples, strict=True))) for samples in costs.values())
        for native, theirs in zip(self.natives, others, strict=True):
            notes = f"processor time at A: {ours.source_cpu:.2f} s against {theirs.source_cpu:.2f} s"
            notes += f"; at B: {ours.copy_cpu:.2f} s against {theirs.copy_cpu:.2f} s"
            rates = (f"{count / cost.seconds:,.0f}/s" for cost in (ours, theirs))
            self.publish_beside(native, what, *rates, theirs.seconds / ours.seconds, "one run; " * (runs == 1) + notes)
        if floors:
            decoding, writing = map(median, zip(*floors, strict=True))
            notes = (
                f"{decoding:.2f} s for `test_decoding` alone, " * self.is_postgres + f"{writing:.2f} s for one UPDATE"
            )
            self.publish_floor(what, count, ours.seconds, decoding + writing, notes)
        return ours.seconds

    def publish_floor(self, what, count, ours, floor, notes):
        rates = (f"{count / ours:,.0f}/s", f"{count / floor:,.0f}/s plain SQL")
        self.publish(f"{what}, beside the floor", *rates, floor / ours, notes)

    def publish_first_load(self):
        rows = self.settings.rows
        statements = ["INSERT INTO t VALUES (0, 0, repeat('x', 96))"]
        for size in (1 << power for power in range(rows.bit_length())):
            statements.append(f"INSERT INTO t SELECT id + {size}, n, note FROM t WHERE id + {size} < {rows}")
        statements.append("VACUUM ANALYZE t" if self.is_postgres else "ANALYZE TABLE t")
        what = f"first load of {rows:,} rows"
        ours = self.publish_backlog(what, rows, statements, runs=1)
        floor = self.floor.writing(*inserts(rows))
        # PostgreSQL's floor is COPY, which a subscription uses.
        if not self.is_postgres:
            self.publish_floor(what, rows, ours, floor, "INSERT statements alone")

    def publish_catch_up(self):
        rows = self.settings.rows
        count = self.settings.transactions
        for what, spread in (("scattered rows", rows), ("100 hot rows", 100)):
            keys = [step * 7919 % spread for step in range(count)]
            updates = [f"{UPDATE} WHERE id = {key}" for key in keys]
            in_bulk = f"{UPDATE} WHERE id IN ({', '.join(map(str, set(keys)))})" if self.is_postgres else None
            title = f"catching up with {count:,} updates of {what}"
            self.publish_backlog(title, count, updates, self.settings.runs, in_bulk)
        self.publish_backlog("one transaction on every row", rows, [UPDATE], self.settings.runs, UPDATE)

    def lag(self, follower):
        """Returns the median and the 99th percentile, in milliseconds from the commit's answer to the copy's."""
        lags = []
        follower.start()
        follower.wait_until_ready()
        with closing(self.source.connect()) as source, closing(follower.copy.connect()) as copy:
            first = source.value(self.last_row)
            poll(copy, self.last_row, [(first,)], 0.005)
            for value in range(first + 1, first + 1 + self.settings.samples):
                source.sql(self.change_last_row)
                committed = time.monotonic()
                poll(copy, self.last_row, [(value,)], 0.0002)
                lags.append(1000 * (time.monotonic() - committed))
                time.sleep(0.01)
        follower.stop()
        return median(lags), quantiles(lags, n=100, method="inclusive")[98]

    def publish_lag(self, what="lag"):
        ours, our_p99 = self.lag(self.ours)
        for native in self.natives:
            theirs, their_p99 = self.lag(native)
            notes = f"p99 {our_p99:.1f} ms against {their_p99:.1f} ms"
            self.publish_beside(native, what, f"p50 {ours:.1f} ms", f"p50 {theirs:.1f} ms", theirs / ours, notes)

    def publish_idle(self):
        count = self.settings.idle_tables
        for database in (self.source, self.ours.copy):
            database.sql(*(SCHEMA.replace(" t ", f" idle{number} ") for number in range(count)))
        self.publish_lag(f"lag with {count:,} idle tables")

    def publish_all(self):
        parts = {"catch-up": self.publish_catch_up, "lag": self.publish_lag, "idle": self.publish_idle}
        self.publish_first_load()
        for part in self.settings.only.split(","):
            parts[part]()
        self.publish("peak memory", f"{self.ours.peak_memory >> 20} MiB")


def delay_syncs(microseconds, folder):
    """The servers may run as another user, who must be able to load the shim."""
    os.chmod(folder, 0o755)
    shim = subprocess.check_output([Path(__file__).parents[2] / "tests/shim/build", folder], text=True).strip()
    os.environ.update(LD_PRELOAD=shim, SHIM_DELAY_US=str(microseconds))


def main():
    parser = argparse.ArgumentParser(prog="bench/logs/run")
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--engines", default="postgres,mariadb")
    parser.add_argument("--only", default="catch-up,lag,idle")
    parser.add_argument("--plugin", choices=["test_decoding", "pgoutput"], default="test_decoding")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--rows", type=int, default=500_000)
    parser.add_argument("--transactions", type=int, default=40_000)
    parser.add_argument("--samples", type=int, default=500)
    parser.add_argument("--idle-tables", type=int, default=1000)
    parser.add_argument("--delay-us", type=int, default=0, help="added to each fsync")
    settings = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as folder:
        if settings.delay_us:
            delay_syncs(settings.delay_us, folder)
        if settings.only == "loads":
            publish_loads(settings.program, settings.engines.split(","), settings.rows, settings.runs)
            return
        for engine in settings.engines.split(","):
            with Scene(settings.program, shared=None) as scene:
                Comparison(scene, engine, settings).publish_all()


if __name__ == "__main__":
    main()
