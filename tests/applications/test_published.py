"""Web applications on their own SQLite behind `syncline run --publish`. `Deployment.exercise` has the steps."""

import json
import os
import secrets
import shlex
import shutil
import sys
from pathlib import Path

from deployment import Deployment, Listener, Site
from nodes import wait_until
from workspace import INSTALLED, PROGRAMS, Skip

REDMINE = Path("/usr/share/redmine")
BETTER_SQLITE3 = INSTALLED / "mirror/node"


def quote(path):
    return shlex.quote(str(path))


class Django(Site):
    """The second release brings the later migrations of `auth`, which rebuild the table of users."""

    path = "/members"
    keys_sql = "SELECT last_name FROM auth_user"
    is_migrated_sql = "SELECT count(*) FROM django_migrations WHERE app = 'auth' AND name LIKE '0012%'"
    keeps_connections = False

    def script(self, machine, release):
        python = quote(sys.executable)
        return f"""
            {python} {quote(PROGRAMS / "members.py")} migrate {"auth 0008" if release == 1 else ""}
            exec {python} -m uvicorn members:application --app-dir {quote(PROGRAMS)} \\
                --port {machine.application_port} --lifespan off --no-access-log
        """


class Chat(Site):
    """The second release rebuilds the table of messages, with a foreign key."""

    path = "/messages"
    keys_sql = "SELECT name FROM messages ORDER BY id"
    is_migrated_sql = "SELECT count(*) FROM sqlite_schema WHERE name = 'rooms'"

    def script(self, machine, release):
        return f"""
            export NODE_PATH={quote(BETTER_SQLITE3 / "node_modules")}
            exec node {quote(PROGRAMS / "chat.cjs")} {machine.application_port} {release}
        """


class Redmine(Site):
    """The second release brings Redmine's last four migrations, which rebuild `users` and drop two tables."""

    API_KEY = "0123456789abcdef" * 2
    FIRST_SCHEMA = 20210801211024

    path = "/projects/shop/issues.json"
    keys_sql = "SELECT subject FROM issues"
    is_migrated_sql = f"SELECT max(CAST(version AS INTEGER)) > {FIRST_SCHEMA} FROM schema_migrations"
    # This Rails begins deferred transactions, so a second writer gets SQLITE_BUSY, also without Syncline.
    writers = 1
    write_headers = (("X-Redmine-API-Key", API_KEY),)

    def create_instance(self, machine, secret):
        """Debian's Redmine keeps the configuration, log and cache of each instance in a folder."""
        for folder in "config", "files", "log", "public", "tmp":
            (machine.folder / folder).mkdir()
        database = {"adapter": "sqlite3", "database": str(machine.file), "timeout": 60_000}
        (machine.folder / "config/database.yml").write_text(json.dumps({"production": database}))
        (machine.folder / "config/secret_key.txt").write_text(secret)

    def migration(self, machine, release):
        # An instance's name is its path from `instances`. SCHEMA keeps the dump of the schema out of the package.
        instance = os.path.relpath(machine.folder, REDMINE / "instances")
        return f"""
            cd {REDMINE}
            export RAILS_ENV=production REDMINE_INSTANCE={quote(instance)} SCHEMA={quote(machine.folder / "schema.rb")}
            bin/rake db:migrate VERBOSE=false {f"VERSION={self.FIRST_SCHEMA}" if release == 1 else ""}
        """

    def script(self, machine, release):
        # The Gemfile has no web server, so WEBrick must be loaded before it.
        server = f"--require rack/handler/webrick --host 127.0.0.1 --port {machine.application_port}"
        return self.migration(machine, release) + f"exec rackup --env production {server}"

    def body(self, key):
        return {"issue": {"subject": key}}

    def keys_in(self, answer):
        return [issue["subject"] for issue in answer["issues"]]


def test_django(workspace):
    """The cluster starts empty. Django connects to its file for each request, and so do its clients to the nodes."""
    return Deployment(workspace, Django()).exercise()


def test_better_sqlite3(workspace):
    """A listener must get every message once and in order, although each change of the leader ends its stream."""
    if not (BETTER_SQLITE3 / "installed").exists() or not shutil.which("node"):
        raise Skip("Node.js or better-sqlite3 is not installed: ./test --install")
    deployment = Deployment(workspace, Chat())
    listener = Listener(deployment, "listener")
    deployment.clients.append(listener)
    summary = deployment.exercise()

    keys = deployment.stored_keys()
    wait_until("the listener has every message", lambda: len(listener.keys) >= len(keys))
    assert listener.keys == keys, "the events differ from the stored messages"
    return f"{summary}; {len(keys)} events in {listener.streams} streams"


def test_redmine(workspace):
    """An installation on one machine becomes a cluster."""
    # Redmine's Gemfile looks there for the adapter.
    if not os.access(REDMINE / "config/database.yml", os.R_OK):
        raise Skip("Redmine is not installed, or you are not root or in the group www-data: ./test --long --install")
    site, secret = Redmine(), secrets.token_hex(64)
    deployment = Deployment(workspace, site)
    for machine in deployment.machines:
        site.create_instance(machine, secret)
    setup = f"bin/rails runner {quote(PROGRAMS / 'redmine_setup.rb')} {site.API_KEY}"
    workspace.run("setup", ["sh", "-ec", site.migration(deployment.machines[0], 1) + setup])
    return deployment.exercise()
