"""Ways to follow the table `t`. Each has a server of its own, and runs only between `start` and `stop`."""

from node import wait_until

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, n int, note varchar(200))"

POSTGRES_SETTINGS = [
    "fsync=on",
    "shared_buffers=512MB",
    "max_slot_wal_keep_size=20GB",
    "autovacuum=off",
    "wal_retrieve_retry_interval=20ms",  # Otherwise a subscription waits for seconds before it starts.
]
MYSQL_SETTINGS = [
    "sync-binlog=1",
    "innodb-flush-log-at-trx-commit=1",
    "innodb-buffer-pool-size=512M",
    "max-binlog-size=1G",
]
SETTINGS = {
    "postgres": POSTGRES_SETTINGS,
    "mariadb": [*MYSQL_SETTINGS, "innodb-log-file-size=256M"],
    "mysql": [*MYSQL_SETTINGS, "innodb-redo-log-capacity=256M"],
}


def durable_database(scene, engine):
    return scene.database(scene.server(engine, *SETTINGS[engine]), SCHEMA)


def wait_for_senders_to_end(source):
    if source.engine == "postgres":
        wait_until("no slot is in use", lambda: not source.sql("SELECT 1 FROM pg_replication_slots WHERE active"))


class Syncline:
    def __init__(self, scene, source, plugin):
        self.scene = scene
        self.source = source
        self.copy = durable_database(scene, source.engine)
        self.peak_memory = 0
        self.flags = ["--slot", "bench"] if source.engine == "postgres" else []
        if self.flags and plugin == "pgoutput":
            source.sql("CREATE PUBLICATION syncline FOR TABLE t")
            self.flags += ["--publication", "syncline"]

    def start(self):
        self.process = self.scene.follow(self.source.follower_url, self.copy, "--every", "0s", *self.flags)

    def wait_until_ready(self):
        wait_until("sync follows", lambda: '"following"' in self.process.output(), 900)

    def stop(self):
        self.wait_until_ready()
        self.peak_memory = max(self.peak_memory, self.process.peak_memory())
        assert self.process.stop() == 0, self.process.output()
        wait_for_senders_to_end(self.source)


class Subscription:
    """By default a subscription has `synchronous_commit = off`, and shows rows that are not yet on its disk."""

    def __init__(self, scene, source, is_durable):
        self.name = "durable subscription" if is_durable else "default subscription"
        self.identifier = self.name.replace(" ", "_")
        self.source = source
        self.copy = durable_database(scene, source.engine)
        source.sql(f"CREATE PUBLICATION {self.identifier} FOR TABLE t")
        self.enabling = f"""CREATE SUBSCRIPTION {self.identifier} CONNECTION '{source}' PUBLICATION {self.identifier}
            WITH (synchronous_commit = {"local" if is_durable else "off"})"""

    def start(self):
        self.copy.sql(self.enabling)
        self.enabling = f"ALTER SUBSCRIPTION {self.identifier} ENABLE"

    def wait_until_ready(self):
        query = "SELECT 1 FROM pg_subscription_rel WHERE srsubstate IN ('s', 'r')"
        wait_until("the subscription follows", lambda: self.copy.sql(query))

    def stop(self):
        self.wait_until_ready()
        self.copy.sql(f"ALTER SUBSCRIPTION {self.identifier} DISABLE")
        wait_for_senders_to_end(self.source)


class Replica:
    """It is made while the table is empty, so its first load replays the inserts."""

    name = "replica"

    def __init__(self, scene, source):
        self.source = source
        self.copy = source.on(scene.standby(source.server))
        self.stop()

    def start(self):
        self.copy.sql("START REPLICA")

    def wait_until_ready(self):
        self.copy.server.catch_up(self.source.server)

    def stop(self):
        self.copy.sql("STOP REPLICA")
