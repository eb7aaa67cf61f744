"""An unmodified Django application moves to another engine, keeps every acknowledged write, and works as before."""

import itertools
import json
import sys
import time
from pathlib import Path

from harness import MYSQLS, SERVERS, each, only_in, sized, wait_until
from test_exact import printed_schema

MANAGE = Path(__file__).parent / "django_site/manage.py"
# A long phase has several waits, because a busy machine needs longer than the time limit of one.
WAITS_PER_PHASE = sized(1, 1, 10)
CHANGES_PER_WAIT = sized(15, 200, 200)


class Site:
    def __init__(self, scene, database, app="shop"):
        self.scene = scene
        self.environment = {"DATABASE_URL": database.url, "APP": app}
        self.workers = []

    def launch(self, *arguments):
        return self.scene.launch([sys.executable, MANAGE, *arguments], self.environment)

    def manage(self, *arguments):
        process = self.launch(*arguments)
        assert process.wait() == 0, f"{arguments[0]} failed"
        return process.read("stdout")

    def start(self):
        self.workers = [self.launch("work", name) for name in ("east", "west")]

    def serve_a_while(self):
        for _ in range(WAITS_PER_PHASE):
            self.wait_for_changes(len(self.changes()) + CHANGES_PER_WAIT)
        wait_until("each worker has written", lambda: all(worker.lines() for worker in self.workers))

    def wait_for_changes(self, goal):
        wait_until("the workers make progress", lambda: len(self.changes()) >= goal)

    def stop(self):
        for worker in self.workers:
            assert worker.stop() == 0, "a statement of the application failed"

    def changes(self):
        return [(line["order"], line["state"]) for worker in self.workers for line in worker.lines()]

    def objects(self):
        """Every object as Django reads it. The engines order text differently."""
        objects = {(it["model"], it["pk"]): it["fields"] for it in json.loads(self.manage("dumpdata"))}
        for fields in objects.values():
            fields.get("user_permissions", []).sort()
        return objects


@each(*MYSQLS)
def test_a_shop_moves_to_postgres_under_load(scene, engine):
    a = scene.database(engine)
    b = scene.database("postgres")
    old = Site(scene, a)
    new = Site(scene, b)
    for site in (old, new):
        site.manage("migrate", "--run-syncdb")
    old.start()
    old.serve_a_while()

    sync = scene.follow(a.follower_url, b)
    sync.wait_for('"following"')
    old.serve_a_while()
    sync.kill()
    old.serve_a_while()
    sync.start()
    newest = a.value("SELECT max(id) FROM shop_order")
    wait_until("B has later orders", lambda: b.sql(f"SELECT 1 FROM shop_order WHERE id > {newest}"))

    old.stop()
    stopped = time.monotonic()
    assert sync.stop() == 0
    assert "schema differs" not in scene.run("sync", a, b, "--finish", "--create").stdout
    downtime = time.monotonic() - stopped
    assert new.objects() == old.objects(), "Django reads other objects from PostgreSQL"

    new.start()
    new.serve_a_while()
    new.stop()
    changes = old.changes() + new.changes()
    placed = [order for order, state in changes if state == "placed"]
    assert len(placed) == len(set(placed)), "an order's id was used twice"
    wanted = {order: state == "paid" for order, state in dict(changes).items() if state != "cancelled"}
    assert dict(b.sql("SELECT id, is_paid FROM shop_order")) == wanted
    return f"{len(changes)} acknowledged writes; the cut-over took {downtime:.1f} s"


@only_in("long")
@each(*((engine, "postgres") for engine in SERVERS), *((engine, engine) for engine in MYSQLS))
def test_later_migrations_run_on_the_moved_database(scene, source, target):
    """Django's own migrations of `auth` and `contenttypes` widen, drop and constrain columns."""
    a, b = scene.database(source), scene.database(target)
    old, new = Site(scene, a), Site(scene, b)
    old.manage("migrate", "auth", "0001")
    a.sql("INSERT INTO auth_group (name) VALUES ('staff')")
    scene.run("sync", a, b, "--create", "--finish", environment={"SYNCLINE_LOAD_BARE": "1"})
    for site in (old, new):
        site.manage("migrate")
    assert new.manage("dumpdata", "auth") == old.manage("dumpdata", "auth")
    if source == target:
        for table in a.tables():
            assert printed_schema(b, table) == printed_schema(a, table), table
    new.manage("migrate", "contenttypes", "zero")


MOVES = [(*pair, way) for pair in itertools.permutations(("sqlite", *SERVERS), 2) for way in ("migrated", "created")]


@each(*sized([("postgres", "sqlite", "created")], [it for it in MOVES if "sqlite" in it], MOVES))
def test_every_field_type_works_after_a_move(scene, source, target, way):
    a, b = scene.database(source), scene.database(target)
    old, new = Site(scene, a, "fields"), Site(scene, b, "fields")
    old.manage("migrate", "--run-syncdb")
    old.manage("fill")
    if way == "migrated":
        new.manage("migrate", "--run-syncdb")
    notes = scene.run("sync", a, b, *(["--create"] if way == "created" else [])).stderr
    if (target, way) == ("postgres", "created"):
        # Only the models know which bigint is a duration.
        assert "fields_thing.duration" in notes
        b.sql("ALTER TABLE fields_thing ALTER COLUMN duration TYPE interval USING duration * interval '1 microsecond'")
    scene.run("diff", a, b)
    wanted, found = (json.loads(site.manage("use")) for site in (old, new))
    wrong = {
        f"{question} {when} the writes": (answer, found[when][question])
        for when, answers in wanted.items()
        for question, answer in answers.items()
        if answer != found[when][question]
    }
    assert not wrong, wrong
