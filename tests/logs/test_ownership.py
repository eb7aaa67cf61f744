"""A sync must neither write to its own source, nor use a slot that belongs to somebody else."""

from harness import SERVERS, each, wait_equal, wait_until
from test_command import ROWS, SLOTS, TABLE
from test_node import start


def assert_same(scene, a, b, *flags):
    assert "SAME_ENDPOINT" in scene.run("sync", a, b, *flags, code=2).stderr


def alias(database):
    return database.url.replace("127.0.0.1", "localhost")


@each(*SERVERS)
def test_a_server_under_another_name_is_refused(scene, engine):
    a = scene.database(engine, TABLE, ROWS)
    assert_same(scene, a, alias(a), "--finish")
    assert_same(scene, a, alias(a), "--log", "--state", "state.json")
    assert_same(scene, a, scene.gateway(a).url, "--log")
    schema = "public" if engine == "postgres" else a.name
    assert a.value(f"SELECT count(*) FROM information_schema.tables WHERE table_schema = '{schema}'") == 1


def test_a_file_under_another_name_is_refused(scene):
    file = scene.database("sqlite", TABLE, ROWS)
    (scene.folder / "link.db").symlink_to(file.path)
    mirror = start(scene, "mirror", mirror={"source": file.path})
    wait_until("the mirror has loaded", mirror.node.force_round)
    assert_same(scene, file, "link.db")
    assert_same(scene, mirror, "link.db", "--log")
    assert_same(scene, mirror, scene.gateway(file).url, "--log")


def test_two_schemas_differ_except_for_the_tables_of_a_third(scene):
    a = scene.database("postgres", TABLE, ROWS, "CREATE SCHEMA copy", f"CREATE SCHEMA third {TABLE}")
    b = alias(a) + "?options=-csearch_path%3Dcopy"
    assert_same(scene, a, b, "--log", "--create")
    scene.follow(a, b, "--create", "--tables", "t").wait_for("caught up")
    assert a.rows("copy.t") == a.rows("t")


@each((), ("--state", "state.json"))
def test_only_its_creator_uses_a_slot(scene, *state):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite")
    flags = ("--create", "--slot", a.name, *state)
    first = scene.step(a, b, *flags)
    first.run_to("begun")
    first.kill()
    refused = scene.run("sync", a, scene.database("sqlite"), "--log", *flags, code=2)
    assert f"release URL --slot {a.name}" in refused.stderr
    assert a.sql(SLOTS) == [(a.name,)]
    scene.step(a, b, *flags, "--tables", "t").settle()


def test_a_running_sync_keeps_its_slot_when_b_loses_the_record(scene):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite", TABLE)
    sync = scene.follow(a, b, "--slot", a.name)
    sync.wait_for("caught up")
    b.sql("BEGIN IMMEDIATE; DELETE FROM _syncline_sync; DELETE FROM t; COMMIT")
    a.sql("CREATE INDEX ON t (n)")
    wait_equal(a, b)
    sync.stop()
    scene.follow(a, b, "--slot", a.name).wait_for("caught up")


def test_a_failed_start_drops_only_a_slot_that_it_has_created(scene):
    a, b = scene.database("postgres", TABLE, ROWS), scene.database("sqlite", TABLE)
    failing = ("sync", a, b, "--log", "--slot", a.name, "--where", "t:unknown = 1")
    scene.run(*failing, code=2)
    assert not a.sql(SLOTS)
    scene.step(a, b, "--slot", a.name).settle().kill()
    assert "keeps A's log" in scene.run(*failing, code=2).stderr
    assert a.sql(SLOTS) == [(a.name,)]
