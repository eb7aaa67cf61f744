"""InnoDB's foreign keys change rows without logging them. A is read with only the documented rights."""

import random
from contextlib import closing, suppress

import pymysql
from harness import MYSQLS, assert_equal, each, sized


def child(name, parent, actions="ON DELETE CASCADE", column="id", kind="int"):
    reference = f"FOREIGN KEY (up) REFERENCES {parent} ({column}) {actions}"
    return f"CREATE TABLE {name} (id int PRIMARY KEY, up {kind}, {reference})"


ROOT = "CREATE TABLE root (id int PRIMARY KEY, code int UNIQUE); INSERT INTO root VALUES (1, 10), (2, 20), (3, 30)"
FAMILY = (
    ROOT,
    child("middle", "root", "ON DELETE CASCADE ON UPDATE CASCADE"),
    child("leaf", "middle"),
    "INSERT INTO middle VALUES (1, 1), (2, 2); INSERT INTO leaf VALUES (1, 1), (2, 1), (3, 2)",
)


def source(scene, engine, *statements):
    """From 9.6 on, MySQL leaves foreign keys to InnoDB only on request."""
    place = scene.server(engine, "loose_innodb_native_foreign_keys=ON") if engine == "mysql" else engine
    return scene.database(place, *statements)


def follow(scene, a, *flags, b=None, **options):
    return scene.step(a.follower_url, b or scene.database("sqlite"), "--create", *flags, **options).settle()


def compared_after(sync, a, *statements):
    """Runs the statements, checks the copy, and returns the tables that were compared for that."""
    sync.compared.clear()
    a.sql(*statements)
    return sync.settle().compared


@each(("mariadb", "sqlite"), ("mariadb", "postgres"), ("mariadb", "mariadb"), ("mysql", "postgres"))
def test_children_are_found_without_a_comparison(scene, engine, target):
    a = source(scene, engine, *FAMILY)
    sync = follow(scene, a, b=scene.database(target))
    assert not compared_after(sync, a, "UPDATE root SET id = 4 WHERE id = 1")
    assert not compared_after(sync, a, "UPDATE middle SET up = 3 WHERE id = 1", "DELETE FROM root WHERE id = 3")
    restored = "INSERT INTO root VALUES (2, 20); INSERT INTO middle VALUES (2, 2)"
    assert not compared_after(sync, a, "DELETE FROM root WHERE id = 2", restored)


@each(*MYSQLS)
def test_replace_deletes_the_children(scene, engine):
    a = source(scene, engine, *FAMILY)
    assert not compared_after(follow(scene, a), a, "REPLACE INTO middle VALUES (1, 1)")
    assert a.rows("leaf") == [(3, 2)]


def test_create_copies_foreign_keys_for_a_user_who_may_only_read(scene):
    b = scene.database("sqlite")
    scene.run("sync", scene.database("mariadb", *FAMILY).follower_url, b, "--create")
    assert b.sql("SELECT on_delete, on_update FROM pragma_foreign_key_list('leaf')") == [("CASCADE", "NO ACTION")]


def test_children_are_found_in_a_site_behind_a_gateway(scene):
    a = scene.database("mariadb", *FAMILY)
    b = scene.database("postgres")
    scene.run("sync", a, b, "--create", "--constraints", "--site", "shop=other")
    sync = follow(scene, a, "--site", "shop=own", b=scene.gateway(b).url, check=False)
    assert not compared_after(sync, a, "DELETE FROM root WHERE id = 1")
    assert b.sql("SELECT shop, count(*) FROM leaf GROUP BY 1 ORDER BY 1") == [("other", 3), ("own", 1)]


def test_many_children_are_found_without_an_index(scene):
    rows = (
        "INSERT INTO root SELECT seq, NULL FROM seq_4_to_40",
        "INSERT INTO leaf SELECT seq, seq DIV 2 FROM seq_2_to_80",
    )
    a = scene.database("mariadb", ROOT, child("leaf", "root"), *rows)
    b = scene.database("sqlite", "CREATE TABLE leaf (id INTEGER PRIMARY KEY, up INTEGER)")
    assert not compared_after(follow(scene, a, b=b), a, "DELETE FROM root WHERE id < 30")


@each(*MYSQLS)
def test_a_unique_value_that_is_changed_back_has_still_cascaded(scene, engine):
    a = source(scene, engine, ROOT, child("leaf", "root", "ON DELETE SET NULL ON UPDATE SET NULL", "code"))
    a.sql("INSERT INTO leaf VALUES (1, 10), (2, 20), (3, 30)")
    sync = follow(scene, a)
    assert not compared_after(sync, a, *(f"UPDATE root SET code = {code} WHERE id = 1" for code in (11, 10)))
    assert not compared_after(sync, a, "DELETE FROM root WHERE id = 2")


@each("sqlite", "postgres")
def test_children_follow_a_renamed_unique_value(scene, target):
    a = scene.database("mariadb", ROOT, child("leaf", "root", "ON UPDATE CASCADE", "code"))
    a.sql("INSERT INTO leaf VALUES (1, 10), (2, 20)")
    sync = follow(scene, a, b=scene.database(target))
    assert not compared_after(sync, a, "UPDATE root SET code = 11 WHERE id = 1")


def test_a_cascade_moves_a_composite_key(scene):
    actions = "ON DELETE CASCADE ON UPDATE CASCADE"
    a = scene.database(
        "mariadb",
        ROOT,
        f"CREATE TABLE line (up int, n int, PRIMARY KEY (up, n), FOREIGN KEY (up) REFERENCES root (id) {actions})",
        f"CREATE TABLE note (id int PRIMARY KEY, n int, up int, FOREIGN KEY (up, n) REFERENCES line (up, n) {actions})",
        "INSERT INTO line VALUES (1, 2), (2, 1); INSERT INTO note VALUES (1, 2, 1), (2, 1, 2)",
    )
    sync = follow(scene, a)
    assert not compared_after(sync, a, "DELETE FROM root WHERE id = 1")
    assert compared_after(sync, a, "UPDATE root SET id = 9 WHERE id = 2") == {"line", "note"}


def test_a_child_may_spell_its_parent_differently(scene):
    text = "varchar(9) COLLATE utf8mb4_general_ci"
    a = scene.database("mariadb", f"CREATE TABLE root (id {text} PRIMARY KEY)", child("leaf", "root", kind=text))
    a.sql("INSERT INTO root VALUES ('e'); INSERT INTO leaf VALUES (1, 'E'), (2, 'e '), (3, 'é')")
    sync = follow(scene, a)
    sync.wait_for("collation ignores case")
    assert not compared_after(sync, a, "INSERT INTO root VALUES ('f')")
    assert compared_after(sync, a, "DELETE FROM root WHERE id = 'e'") == {"leaf"}


@each(
    ("--exclude=root", ""),
    ("--tables=leaf", "leaf"),
    ("--where=middle:id > 1", "leaf"),
    ("--columns=middle.id", "leaf middle"),
)
def test_cascades_pass_through_rows_that_b_lacks(scene, flag, compared):
    a = scene.database("mariadb", *FAMILY)
    sync = follow(scene, a, flag)
    assert compared_after(sync, a, "DELETE FROM root WHERE id = 1") == set(compared.split())


def test_set_null_moves_a_row_into_the_condition(scene):
    a = scene.database("mariadb", ROOT, child("leaf", "root", "ON DELETE SET NULL"), "INSERT INTO leaf VALUES (1, 1)")
    sync = follow(scene, a, "--where=leaf:up IS NULL")
    assert compared_after(sync, a, "DELETE FROM root WHERE id = 1") == {"leaf"}


def test_a_held_row_is_deleted_with_its_new_parent(scene):
    a = scene.database("mariadb", *FAMILY)
    b = scene.database("sqlite", "CREATE TABLE middle (id INTEGER PRIMARY KEY, up INTEGER CHECK (up < 3))")
    sync = follow(scene, a, b=b, check=False)
    compared_after(sync, a, "UPDATE middle SET up = 3 WHERE id = 1")
    assert b.rows("middle") == [(1, 1), (2, 2)]
    assert not compared_after(sync, a, "DELETE FROM root WHERE id = 3")
    assert_equal(a, b)


def test_a_cascade_passes_through_rows_beyond_the_cursor(scene):
    a = scene.database("mariadb", child("tree", "tree"))
    a.sql("INSERT INTO tree VALUES (9, NULL), (8, 9), (7, NULL), (6, 7), (1, 8), (2, 7), (3, 7), (4, 7), (5, 7)")
    sync = scene.step(a.follower_url, scene.database("sqlite"), "--create", slice_rows=2)
    assert not sync.round()
    compared_after(sync, a, "DELETE FROM tree WHERE id = 9")


def test_half_a_round_does_not_lose_the_way_to_the_children(scene):
    a = scene.database("mariadb", *FAMILY)
    b = scene.database("sqlite")
    sync = follow(scene, a, b=b, apart=True)
    a.sql("DELETE FROM root WHERE id = 1")
    sync.run_to("written")
    sync.kill()
    b.sql("INSERT INTO leaf VALUES (1, 1)")  # As if this delete had been the round's last batch.
    sync.start().settle()


@each(*MYSQLS)
def test_random_cascades_during_first_loads(scene, engine):
    a = source(
        scene,
        engine,
        *FAMILY,
        child("tree", "tree"),
        child("coded", "root", "ON DELETE SET NULL ON UPDATE CASCADE", "code"),
        child("bud", "tree", "ON DELETE CASCADE ON UPDATE SET NULL"),
    )
    statements = (
        *["INSERT INTO {0} VALUES ({1}, {2})"] * 5,
        *["UPDATE {0} SET {3} = {2} WHERE id = {1}"] * 3,
        "INSERT INTO {0} VALUES ({1}, NULL)",
        "UPDATE {0} SET id = {2} WHERE id = {1}",
        "DELETE FROM {0} WHERE id = {1}",
    )
    chance = random.Random(1)
    tables = a.tables()

    def write(count):
        with closing(a.connect()) as session:
            for table in chance.choices(tables, k=count):
                values = table, chance.randrange(12), chance.randrange(12), "code" if table == "root" else "up"
                with suppress(pymysql.IntegrityError):
                    session.sql(chance.choice(statements).format(*values))

    write(300)
    for _ in range(sized(1, 10, 100)):
        # Without foreign keys in B, children may be loaded before their parents.
        children = [f"CREATE TABLE {name} (id INTEGER PRIMARY KEY, up INTEGER)" for name in tables if name != "root"]
        sync = scene.step(a.follower_url, scene.database("sqlite", *children), "--create", slice_rows=3)
        for _ in range(30):
            sync.round()
            write(40)
        sync.settle().kill()


def test_a_delete_from_a_versioned_parent_cascades_although_it_is_logged_as_an_update(scene):
    a = source(scene, "mariadb", ROOT, "ALTER TABLE root ADD SYSTEM VERSIONING", *FAMILY[1:])
    sync = follow(scene, a)
    assert not compared_after(sync, a, "DELETE FROM root WHERE id = 1")
    assert sync.copy.rows("leaf") == [(3, 2)]
