"""A node as the source of `sync --log`."""

import os
import shutil
import subprocess

from databases import NodeDatabase
from harness import Skipped, assert_equal, each, only_in, wait_equal, wait_until
from node import Refused

ITEMS = "CREATE TABLE items (id INTEGER PRIMARY KEY, n INT); INSERT INTO items VALUES (1, 1), (2, 2), (3, 3)"


def loaded(scene, a, target="sqlite", **options):
    sync = scene.step(a, scene.database(target), "--create", "--yes", **options).settle()
    sync.compared.clear()
    return sync


def assert_followed(sync, a, compared=()):
    """B catches up, and exactly these tables are compared."""
    sync.settle()
    assert_equal(a, sync.copy)
    assert sync.compared == set(compared), f"compared {sync.compared}"
    sync.compared.clear()


def assert_fails(scene, arguments, *texts):
    result = scene.run("sync", *arguments, code=None)
    assert result.returncode != 0 and all(text in result.stderr for text in texts)


def start(scene, name, **settings):
    return NodeDatabase(scene.node(name, {"main": settings}).start())


def start_follower(scene, leader):
    follower = start(scene, "follower", preset="leader", acknowledge="disk", follow=[leader.node.url])
    wait_until(
        "the follower has caught up",
        lambda: follower.node.position() == leader.node.position(),
    )
    return follower


def test_replaced_rows_and_cascades_arrive_by_their_keys(scene):
    a = scene.database(
        "node",
        """CREATE TABLE parents (id INTEGER PRIMARY KEY, n INT UNIQUE);
        CREATE TABLE children (id INTEGER PRIMARY KEY,
            parent INT REFERENCES parents ON DELETE CASCADE ON UPDATE CASCADE);
        INSERT INTO parents VALUES (1, 1), (2, 2), (3, 3); INSERT INTO children VALUES (1, 1), (2, 2), (3, 3)""",
    )
    sync = loaded(scene, a)
    for write in (
        "UPDATE parents SET id = 9 WHERE id = 1",
        "REPLACE INTO parents VALUES (4, 2)",
        "DELETE FROM children",
    ):
        a.sql("PRAGMA foreign_keys = ON", write)
        assert_followed(sync, a)
    sync.round(begun=lambda: a.sql("UPDATE parents SET n = n + 10"))
    sync.restart()
    assert_followed(sync, a)


def test_logged_keys_take_the_form_that_b_has(scene):
    a = scene.database(
        "node",
        """CREATE TABLE pairs (n INT, twice INT AS (n * 2), tag BLOB, name TEXT, PRIMARY KEY (name, tag)) WITHOUT ROWID;
        CREATE TABLE tokens (n INT, id UUID NOT NULL UNIQUE);
        CREATE TABLE samples (n INT, at DATETIME, level REAL, PRIMARY KEY (at, level))""",
    )
    sync = loaded(scene, a, "postgres")
    a.sql(
        """INSERT INTO pairs VALUES (1, x'00ff', 'é');
        INSERT INTO tokens VALUES (1, 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11');
        INSERT INTO samples VALUES (1, '2026-01-02T03:04:05.500', 2)"""
    )
    assert_followed(sync, a)
    a.sql("UPDATE pairs SET name = 'e'; DELETE FROM tokens; UPDATE samples SET level = 2.5")
    assert_followed(sync, a)


def test_a_table_without_a_usable_key_is_compared(scene):
    a = scene.database(
        "node",
        ITEMS,
        "CREATE TABLE lines (line TEXT); CREATE TABLE tags (name TEXT PRIMARY KEY)",
    )
    sync = loaded(scene, a)
    a.sql("INSERT INTO lines VALUES ('same'), ('same'); INSERT INTO tags VALUES (NULL), (NULL)")
    assert_followed(sync, a, compared=["lines", "tags"])


def test_a_migration_compares_only_its_tables(scene):
    a = scene.database("node", ITEMS, "CREATE TABLE other (id INTEGER PRIMARY KEY)")
    sync = loaded(scene, a)
    a.sql("DROP TABLE items; CREATE TABLE items (id INTEGER PRIMARY KEY, n INT); INSERT INTO items VALUES (1, 5)")
    assert_followed(sync, a, compared=["items"])
    a.sql("ALTER TABLE items ADD m INT DEFAULT 7; CREATE TABLE later (id INTEGER PRIMARY KEY)")
    a.sql("INSERT INTO later VALUES (1); INSERT INTO other VALUES (1); CREATE INDEX by_id ON other (id)")
    assert_followed(sync, a, compared=["items", "later"])


def test_a_commit_in_many_parts_arrives_by_its_keys(scene):
    a = scene.database("node", ITEMS, "CREATE TABLE files (id INTEGER PRIMARY KEY, body BLOB)")
    sync = loaded(scene, a)
    large = "INSERT INTO files SELECT NULL, zeroblob(200000) FROM items x, items y, items z"
    a.sql(
        "BEGIN",
        large,
        "UPDATE files SET body = NULL; DELETE FROM items WHERE id = 1",
        "COMMIT",
    )
    assert_followed(sync, a)


@only_in("all")
def test_too_many_keys_compare_only_the_largest_table(scene):
    a = scene.database("node", ITEMS, "CREATE TABLE big (id INTEGER PRIMARY KEY)")
    sync = scene.follow(a, b := scene.database("sqlite"), "--create")
    wait_equal(a, b)
    numbers = "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 300000) SELECT i FROM s"
    a.sql(f"BEGIN; UPDATE items SET n = 0; INSERT INTO big {numbers}; COMMIT")
    wait_until("B has all rows", lambda: b.value("SELECT count(*) FROM big") == 300000)
    wait_equal(a, b, ["items"])
    sync.wait_for("too_many_keys")
    assert [line["table"] for line in sync.lines() if line.get("cause") == "too_many_keys"] == ["big"]


@only_in("all")
def test_a_trimmed_log_causes_a_comparison(scene):
    a = start(scene, "node", preset="readers", log={"keep_for": "1s"})
    a.sql(ITEMS)
    sync = loaded(scene, a)
    floor = a.node.position()
    a.sql("DELETE FROM items WHERE id = 1")

    def is_trimmed():
        a.sql("UPDATE items SET n = n + 1")
        try:
            a.node.feed(f"changes?after={floor}")
        except Refused as error:
            return "COMPACTED" in str(error)
        return False

    wait_until("the log is trimmed", is_trimmed)
    assert_followed(sync, a, compared=["items"])


def test_a_restored_disk_takes_back_a_half_written_round(scene):
    a = scene.database("node", ITEMS)
    sync = loaded(scene, a, apart=True)
    data = a.node.folder / "data"
    a.node.stop()
    shutil.copytree(data, scene.folder / "saved")
    a.node.start()
    a.sql("UPDATE items SET n = 0 WHERE id = 1")
    sync.run_to("written")
    sync.kill()
    a.node.stop()
    shutil.rmtree(data)
    shutil.copytree(scene.folder / "saved", data)
    a.node.start()
    a.sql("UPDATE items SET n = 0 WHERE id = 2")
    sync.restart()
    assert_followed(sync, a, compared=["items"])


def test_a_follower_continues_its_leaders_log(scene):
    leader = start(scene, "leader", preset="leader", acknowledge="disk")
    leader.sql(ITEMS)
    follower = start_follower(scene, leader)
    sync = loaded(scene, follower)
    leader.sql("ALTER TABLE items ADD m INT DEFAULT 7")
    wait_equal(leader, follower)
    assert_followed(sync, leader, compared=["items"])
    assert_fails(
        scene,
        [follower, scene.database("sqlite"), "--create", "--finish"],
        "leader as A",
        leader.node.url,
    )
    leader.node.kill()
    scene.run("promote", follower.node.admin_url, "--accept-loss")
    follower.sql("DELETE FROM items WHERE id = 2")
    assert_followed(sync, follower)


def test_a_failover_that_loses_a_commit_takes_it_out_of_b(scene):
    leader = start(scene, "leader", preset="leader", acknowledge="disk")
    leader.sql(ITEMS)
    follower = start_follower(scene, leader)
    follower.node.stop()
    sync = loaded(scene, leader)
    leader.sql("INSERT INTO items VALUES (4, 4)")
    assert_followed(sync, leader)
    leader.node.kill()
    scene.run("promote", follower.node.start().admin_url, "--accept-loss")
    follower.sql("INSERT INTO items VALUES (5, 5)")
    leader.node.start()
    wait_until(
        "the old leader follows",
        lambda: leader.node.position() == follower.node.position(),
    )
    assert_followed(sync, follower, compared=["items"])


def test_a_placed_database_is_followed_after_it_was_reopened(scene):
    node = scene.database("node").node
    scene.run("database", "create", node.admin_url, "tenant")
    a = NodeDatabase(node, "tenant")
    a.sql(ITEMS)
    sync = loaded(scene, a)
    scene.run("database", "drop", node.admin_url, "tenant", "--yes")
    scene.run("database", "undrop", node.admin_url, "tenant")
    a.sql("DELETE FROM items WHERE id = 2")
    assert_followed(sync, a)
    sync.stop()
    scene.run("sync", a, sync.copy, "--finish")


def test_a_mirrored_application_is_followed_and_must_stop_for_the_cut_over(scene):
    file = scene.database(
        "sqlite",
        "CREATE TABLE notes (size INT AS (length(id)) STORED, id TEXT PRIMARY KEY)",
    )
    application = scene.own(file.connect())
    application.sql("INSERT INTO notes VALUES ('a')")
    a = start(scene, "mirror", mirror={"source": file.path, "linger": "50ms"})
    wait_until("the mirror has loaded", a.node.force_round)
    sync = loaded(scene, a)
    application.sql("UPDATE notes SET id = 'bb'")
    a.node.force_round()
    assert_followed(sync, file)
    sync.stop()
    application.sql("BEGIN; INSERT INTO notes VALUES ('last')")
    assert_fails(scene, [a, sync.copy, "--finish"], "SOURCE_STILL_WRITTEN", "mirrored file open")
    application.sql("COMMIT")
    application.close()
    scene.run("sync", a, sync.copy, "--finish")
    assert_equal(file, sync.copy)


@each("NORMAL", "EXCLUSIVE")
def test_an_application_that_reopens_its_file_prevents_the_cut_over(scene, locking):
    file, b = scene.database("sqlite", ITEMS), scene.database("sqlite", ITEMS)
    a = start(scene, "mirror", mirror={"source": file.path, "linger": "1ms"})
    wait_until("the mirror has loaded", a.node.force_round)
    wait_until("the mirror has closed the file", lambda: not a.node.status()["mirror"]["is_open"])
    application = scene.own(file.connect())
    application.sql(f"PRAGMA locking_mode = {locking}")
    for statement in ("SELECT * FROM items", "BEGIN; UPDATE items SET n = 9"):
        application.sql(statement)
        assert_fails(scene, [a, b, "--finish"], "SOURCE_STILL_WRITTEN", "mirrored file open")
    application.close()
    scene.run("sync", a, b, "--finish")


def test_a_mirror_without_a_lease_refuses_the_cut_over(scene):
    launcher = ["setpriv", "--bounding-set=-lease", "--inh-caps=-all"]
    if os.geteuid() != 0 or not shutil.which("setpriv") or subprocess.call([*launcher, "true"]) != 0:
        raise Skipped("needs root and setpriv")
    file = scene.database("sqlite", ITEMS)
    shutil.chown(file.path, "nobody")
    node = scene.node("mirror", {"main": {"mirror": {"source": file.path}}})
    node.launcher = launcher
    a = NodeDatabase(node.start())
    wait_until("the mirror has loaded", node.force_round)
    assert_fails(scene, [a, scene.database("sqlite", ITEMS), "--finish"], "CUT_OVER_INCOMPLETE", "file lease")


def test_merged_writes_of_another_writer_arrive(scene):
    stream = scene.database("node").node
    settings = {
        "preset": "writers",
        "queue": stream.url,
        "merge": {"schema_writer": "berlin"},
    }
    berlin = start(scene, "berlin", **settings)
    paris = start(scene, "paris", **settings)
    berlin.sql(ITEMS)
    wait_equal(berlin, paris)
    sync = loaded(scene, paris)
    berlin.sql("UPDATE items SET n = 7 WHERE id = 1; DELETE FROM items WHERE id = 2")
    paris.sql("UPDATE items SET n = 8")
    sync.round()
    wait_equal(berlin, paris)
    assert_followed(sync, berlin)
    sync.stop()
    assert_fails(scene, [paris, sync.copy, "--finish"], "CUT_OVER_INCOMPLETE", "several writers")


def test_a_filter_cannot_read_the_log(scene):
    a = scene.database("node", ITEMS)
    condition = "items:EXISTS (SELECT frames FROM _syncline_log)"
    b = scene.database("sqlite", "CREATE TABLE _syncline_log (frames)")
    assert_fails(scene, [a, b, "--create", "--finish", "--where", condition], "prohibited")


def test_sources_without_a_log_are_refused(scene):
    file = scene.database("sqlite", ITEMS)
    b = scene.database("sqlite")
    assert_fails(scene, [file, b, "--log"], "LOG_UNAVAILABLE", "--follow")
    assert_fails(scene, [scene.gateway(file).url, b, "--log"], "LOG_UNAVAILABLE", "is a gateway")
    assert_fails(scene, [scene.database("node"), b, "--log", "--slot", "s"], "PostgreSQL")
