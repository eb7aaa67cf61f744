"""Private servers on 127.0.0.1, and the accidents that they can have.

By default these are the system's PostgreSQL and MariaDB. POSTGRES_BIN names the folder of another PostgreSQL, and
MYSQL_BIN adds MySQL.
"""

import hashlib
import os
import shutil
import signal
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from node import PATIENCE, reserve_port, wait_until
from sessions import DRIVER_ERRORS, Connectable, MysqlSession, PostgresSession

INSTALLED = Path(__file__).resolve().parents[2] / "target/servers"
POSTGRES_BIN = os.environ.get("POSTGRES_BIN")
MYSQL_BIN = os.environ.get("MYSQL_BIN")

# The servers refuse to run as root.
USER = "nobody" if os.getuid() == 0 else None


class Skipped(Exception):
    """The test needs something that this machine lacks."""


def find_program(engine):
    if engine == "mariadb":
        path = shutil.which("mariadbd") or "/usr/sbin/mariadbd"
    elif engine == "mysql":
        path = MYSQL_BIN and Path(MYSQL_BIN, "mysqld")
    elif POSTGRES_BIN:
        path = Path(POSTGRES_BIN, "postgres")
    else:
        path = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    if not path or not os.path.exists(path):
        raise Skipped(f"{engine} is not installed: ./test --install")
    return Path(path)


def copy_folder(source, destination):
    subprocess.run(["cp", "-a", source, destination], check=True)


def new_server(engine, settings):
    """Returns a server without data. Call `create` or `create_standby`, and in the end `close`."""
    return (Postgres if engine == "postgres" else Mysql)(engine, settings)


class Server(Connectable):
    """Each start applies `settings`, a list of "name=value". The user `follower` has only the documented rights."""

    def __init__(self, engine, settings):
        self.engine = engine
        self.is_maria = engine == "mariadb"
        self.program = find_program(engine)
        self.settings = list(settings)
        self.folder = Path(tempfile.mkdtemp(prefix=f"syncline-{engine}-"))
        self.data = self.folder / "data"
        self.port, self.port_lock = reserve_port()
        self.id = self.port
        self.process = None
        if USER:
            shutil.chown(self.folder, USER)

    def run(self, *command):
        done = subprocess.run(command, user=USER, cwd=self.folder, capture_output=True, text=True)
        assert done.returncode == 0, f"{command[0]} failed: {done.stdout}{done.stderr}"

    def create(self):
        """Initializing takes seconds, so the empty data directory is kept for later servers and runs."""
        origin = repr((self.program, self.program.stat().st_mtime, os.getuid(), self.initialization()))
        template = INSTALLED / f"empty-{self.engine}-{hashlib.sha256(origin.encode()).hexdigest()[:12]}"
        if template.exists():
            copy_folder(template, self.data)
        else:
            for command in self.initialization():
                self.run(*(str(word).format(folder=self.folder) for word in command))
            self.keep_as(template)
        self.start()
        self.sql(*self.USERS)

    def keep_as(self, template):
        INSTALLED.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=INSTALLED) as folder:
            copy_folder(self.data, folder)
            with suppress(OSError):  # Another run was faster.
                os.rename(f"{folder}/data", template)

    def start(self):
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen(self.configure(), user=USER, cwd=self.folder, stdout=log, stderr=log)
        wait_until(f"{self.engine} answers", lambda: self.process.poll() is not None or self.answers())
        assert self.process.poll() is None, f"{self.engine} did not start: {self.log()[-2000:]}"
        self.version = int(self.value(self.VERSION).split(".")[0])

    def answers(self):
        with suppress(*DRIVER_ERRORS):
            return self.sql("SELECT 1")

    def stop(self):
        self.process.send_signal(self.STOP)
        self.process.wait(PATIENCE)

    def crash(self):
        if self.process:
            self.process.send_signal(self.CRASH)
            self.process.wait()

    def save_disk(self):
        self.crash()
        shutil.rmtree(self.folder / "saved", ignore_errors=True)
        copy_folder(self.data, self.folder / "saved")
        self.start()

    def restore_disk(self):
        self.crash()
        shutil.rmtree(self.data)
        (self.folder / "saved").rename(self.data)
        self.start()

    def take_over(self, primary):
        """Replaces the primary at its address."""
        primary.crash()
        if self.process.poll() is not None:
            self.start()
        self.promote()
        self.stop()
        self.port, primary.port = primary.port, self.port
        self.port_lock, primary.port_lock = primary.port_lock, self.port_lock
        self.start()

    @contextmanager
    def unseen_commit(self, database, *statements):
        """Inside the block, the statements' commit waits for an absent standby: it is logged, but not visible."""
        preamble = self.delay_commits()
        earlier = self.waiting_commits()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(database.sql, *preamble, *statements)
            try:
                wait_until("the commit waits", lambda: writer.done() or self.waiting_commits() - earlier)
                assert not writer.done(), f"the commit did not wait: {writer.exception()}"
                yield
            finally:
                self.release_commits(self.waiting_commits() - earlier)
            writer.result()

    def log(self):
        return (self.folder / "log").read_text(errors="replace")

    def close(self):
        self.crash()
        self.port_lock.close()
        shutil.rmtree(self.folder, ignore_errors=True)


class Postgres(Server):
    scheme = "postgres"
    superuser = "postgres"
    STOP = signal.SIGINT
    CRASH = signal.SIGQUIT
    VERSION = "SHOW server_version"
    USERS = ("CREATE ROLE follower LOGIN REPLICATION",)

    def initialization(self):
        options = ["-U", "postgres", "-A", "trust", "-N", "-E", "UTF8", "--locale=C"]
        return [
            [self.program.with_name("initdb"), "-D", "data", *options],
            # Transaction ids then need more than the 32 bits that the log has.
            [self.program.with_name("pg_resetwal"), "-e", "3", "data"],
        ]

    def configure(self):
        settings = [
            "listen_addresses=127.0.0.1",
            f"port={self.port}",
            f"unix_socket_directories={self.folder}",
            "wal_level=logical",
            "max_slot_wal_keep_size=1GB",
            "max_prepared_transactions=10",
            "hot_standby_feedback=on",
            "synchronous_commit=local",
            "fsync=off",
            "shared_buffers=32MB",
            "timezone=UTC",
            *self.settings,
        ]
        lines = ("{} = '{}'\n".format(*setting.split("=", 1)) for setting in settings)
        (self.data / "postgresql.conf").write_text("".join(lines))
        return [self.program, "-D", self.data]

    def connect(self, database=None):
        return PostgresSession(self, database)

    def create_database(self, name):
        self.sql(f"CREATE DATABASE {name}")
        session = self.connect(name)
        for right in ("SELECT ON TABLES", "SELECT ON SEQUENCES", "USAGE ON SCHEMAS"):
            session.sql(f"ALTER DEFAULT PRIVILEGES GRANT {right} TO follower")
        session.close()

    def drop_database(self, name):
        self.drop_slots(f"database = '{name}'")
        self.sql(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")

    def drop_slots(self, condition):
        slots = f"FROM pg_replication_slots WHERE {condition}"

        def attempt():
            with suppress(*DRIVER_ERRORS):
                self.sql(
                    f"SELECT pg_terminate_backend(active_pid) {slots}",
                    f"SELECT pg_drop_replication_slot(slot_name) {slots}",
                )
                return True

        wait_until("the slots are dropped", attempt)

    def purge_log(self):
        self.drop_slots("slot_type = 'logical'")

    def create_standby(self, primary):
        address = f"postgres://postgres@127.0.0.1:{primary.port}/postgres"
        options = ["-RNC", "-S", f"standby{self.id}", "-c", "fast"]
        self.run(self.program.with_name("pg_basebackup"), "-D", self.data, "-d", address, *options)
        self.start()

    def catch_up(self, primary):
        end = primary.value("SELECT pg_current_wal_flush_lsn()")
        wait_until("the standby has caught up", lambda: self.value(f"SELECT pg_last_wal_replay_lsn() >= '{end}'"))

    def promote(self):
        assert self.value("SELECT pg_promote()")

    def delay_commits(self):
        """Only sessions that ask for it wait, because the default is `local`."""
        self.sql("ALTER SYSTEM SET synchronous_standby_names = absent", "SELECT pg_reload_conf()")
        wait_until("the setting is loaded", lambda: self.value("SHOW synchronous_standby_names"))
        self.sql("CHECKPOINT")  # The checkpointer is the process that publishes this setting.
        return ["SET synchronous_commit = on"]

    def waiting_commits(self):
        return {pid for (pid,) in self.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")}

    def release_commits(self, sessions):
        self.sql(*(f"SELECT pg_cancel_backend({pid})" for pid in sessions))


class Mysql(Server):
    scheme = "mysql"
    superuser = "root"
    STOP = signal.SIGTERM
    CRASH = signal.SIGKILL
    VERSION = "SELECT version()"
    USERS = ("CREATE USER follower", "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO follower")

    def storage_options(self, folder):
        return [
            "--no-defaults",
            f"--datadir={folder}/data",
            f"--tmpdir={folder}",
            "--innodb-log-file-size=16M" if self.is_maria else "--innodb-redo-log-capacity=16M",
            "--innodb-buffer-pool-size=32M",
            "--innodb-use-native-aio=0",
            "--innodb-flush-log-at-trx-commit=2",
        ]

    def initialization(self):
        options = self.storage_options("{folder}")
        if self.is_maria:
            return [["mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db"]]
        # Without auto.cnf, each copy chooses a UUID of its own.
        return [[self.program, *options, "--initialize-insecure"], ["rm", "data/auto.cnf"]]

    def configure(self):
        mariadb = ["binlog-format=ROW", "log-slave-updates", "character-set-server=utf8mb4"]
        mysql = ["gtid-mode=ON", "enforce-gtid-consistency", "mysqlx=OFF", "plugin-load-add=semisync_source.so"]
        settings = [
            "bind-address=127.0.0.1",
            f"port={self.port}",
            f"socket={self.folder}/socket",
            f"server-id={self.id}",
            "log-bin=log",
            "max-binlog-size=200K",
            "sync-binlog=0",
            "performance-schema=OFF",
            "default-time-zone=+00:00",
            *(mariadb if self.is_maria else mysql),
            *self.settings,
        ]
        return [self.program, *self.storage_options(self.folder), *(f"--{setting}" for setting in settings)]

    def connect(self, database=None):
        return MysqlSession(self, database)

    def create_database(self, name):
        self.sql(f"CREATE DATABASE {name}", f"GRANT SELECT ON {name}.* TO follower")

    def drop_database(self, name):
        for (session,) in self.sql(f"SELECT id FROM information_schema.processlist WHERE db = '{name}'"):
            with suppress(*DRIVER_ERRORS):
                self.sql(f"KILL {session}")
        self.sql("SET lock_wait_timeout = 5, innodb_lock_wait_timeout = 5", f"DROP DATABASE IF EXISTS {name}")

    def purge_log(self):
        newest = self.sql("FLUSH BINARY LOGS", "SHOW BINARY LOGS")[-1][0]
        purge = ["FLUSH LOCAL ENGINE LOGS", f"PURGE BINARY LOGS TO '{newest}'", "SHOW BINARY LOGS"]
        wait_until("the log is purged", lambda: self.sql(*purge)[0][0] == newest)

    def create_standby(self, primary):
        """This restarts the primary."""
        primary.crash()
        copy_folder(primary.data, self.data)
        (self.data / "auto.cnf").unlink(missing_ok=True)
        primary.start()
        self.start()
        self.replicate_from(primary)

    def replicate_from(self, primary):
        if self.is_maria:
            self.sql(
                "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos",
                f"""CHANGE MASTER TO master_host = '127.0.0.1', master_port = {primary.port}, master_user = 'root',
                    master_use_gtid = slave_pos""",
            )
        else:
            self.sql(
                f"""CHANGE REPLICATION SOURCE TO source_host = '127.0.0.1', source_port = {primary.port},
                    source_user = 'root', source_auto_position = 1, source_ssl = 0"""
            )
        self.sql("START REPLICA")

    def catch_up(self, primary):
        end = primary.value("SELECT @@gtid_binlog_pos" if self.is_maria else "SELECT @@gtid_executed")
        wait = "master_gtid_wait" if self.is_maria else "wait_for_executed_gtid_set"
        assert self.value(f"SELECT {wait}('{end}', {PATIENCE})") == 0, "the replica has not caught up"

    def promote(self):
        self.sql("STOP REPLICA", "RESET REPLICA ALL")

    def set_semi_sync(self, *settings):
        role = "master" if self.is_maria else "source"
        self.sql(*(f"SET GLOBAL rpl_semi_sync_{role}_{setting}" for setting in settings))

    def delay_commits(self):
        """Every commit on the server waits."""
        self.set_semi_sync("wait_point = AFTER_SYNC", f"timeout = {int(PATIENCE * 1000)}", "enabled = ON")
        return []

    def waiting_commits(self):
        return {row[0] for row in self.sql("SHOW PROCESSLIST") if "semi-sync ACK" in str(row)}

    def release_commits(self, _sessions):
        self.set_semi_sync("enabled = OFF")
