"""Applications on unmodified packages, each with the SQLite that it brings."""

import os
import subprocess
from pathlib import Path

from library import CLIENTS
from scene import Skipped, assert_intact
from state import assert_same, state_of_file

HERE = Path(__file__).parent


def installed(name):
    if not (CLIENTS / name / "installed").exists():
        raise Skipped(f"target/clients/{name} is not installed: ./test --install")
    return CLIENTS / name


def check_application(scene, commands, diff_options=(), **environment):
    scene.create("").close()
    mirror = scene.mirror(scene.with_backup())
    follower = scene.follower(mirror)
    environment = {**os.environ, "DATABASE": scene.source, **environment}
    for command in commands:
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stderr
        reader = scene.connect()
        scene.assert_mirrored(reader, mirror, follower)
        assert_intact(reader)
        last = reader.state()
        reader.close()

    restored = scene.restore(mirror)
    assert_same(state_of_file(restored), last, "the restored backup")
    scene.command("diff", scene.source, follower.url, *diff_options)
    scene.command("diff", scene.source, restored, *diff_options)
    scene.command("verify", mirror.admin_url)
    assert not mirror.status()["mirror"]["inexact"]
    assert follower.status()["mismatches"] == 0
    return follower


def test_django_with_migrations(scene):
    """Going back and forth rebuilds the tables of users and permissions with their rows."""
    manage = [installed("django-5.2") / "bin/python", HERE / "django/manage.py"]
    steps = [["migrate"], ["visit", "early"], ["migrate", "auth", "0005"], ["migrate"], ["visit", "late"]]
    follower = check_application(scene, [manage + step for step in steps])
    assert follower.query("SELECT count(*) FROM auth_user") == [(54,)]


def test_better_sqlite3(scene):
    modules = installed("mirror/node") / "node_modules"
    commands = [["node", HERE / "node/shop.cjs", release] for release in "123"]
    # `diff` compares no virtual table. The comparison by rows has its shadow tables.
    follower = check_application(scene, commands, ["--exclude", "search"], NODE_PATH=modules)
    found = follower.query("SELECT sku FROM products WHERE rowid IN (SELECT rowid FROM search('r3n7'))")
    assert found == [("3-7",)]
