"""Inserts into a table without a key come from the log, and each must arrive exactly once."""

from harness import SERVERS, each, wait_until

TABLE = "CREATE TABLE t (n int, note text)"


def insert(n):
    return f"INSERT INTO t VALUES ({n}, 'same'), ({n}, 'same'), ({n}, NULL)"


def follow(scene, a, b, *flags):
    slot = ["--slot", a.name] if a.engine == "postgres" else []
    return scene.step(a, b, "--create", *slot, *flags).settle()


def compared(sync, **actions):
    sync.compared.clear()
    sync.round(**actions)
    return sync.settle().compared


@each(("postgres", "sqlite"), ("mariadb", "postgres"), ("mysql", "mariadb"))
def test_inserts_arrive_once_without_a_comparison(scene, engine, target):
    a = scene.database(engine, TABLE, insert(1))
    sync = follow(scene, a, scene.database(target))
    a.sql(insert(1))
    assert not compared(sync, before_snapshot=lambda: a.sql(insert(1)), begun=lambda: a.sql(insert(2)))
    assert not compared(sync)
    a.sql(insert(3), "DELETE FROM t WHERE n = 2")
    assert compared(sync, begun=lambda: a.sql(insert(3))) == {"t"}
    assert not compared(sync)

    # The first round after a start cannot know what B has.
    a.sql(insert(4))
    sync.run_to("read")
    sync.kill()
    sync.copy.sql(insert(4))
    assert compared(sync.start()) == {"t"}


@each(*SERVERS)
def test_an_insert_that_is_logged_but_invisible_waits(scene, engine):
    a = scene.database(scene.server(engine), TABLE)
    sync = follow(scene, a, scene.database("sqlite"))
    with a.server.unseen_commit(a, insert(1)):
        sync.settle()
        if engine == "postgres":
            # The floor stays below this commit, although the snapshot sees it.
            a.sql(insert(2))
        sync.settle().settle()
    sync.settle()
    assert (1, None) in sync.copy.rows("t")


def test_logged_rows_that_were_rolled_back_do_not_arrive(scene):
    a = scene.database("mariadb", TABLE, "CREATE TABLE other (n int) ENGINE = MyISAM")
    sync = follow(scene, a, scene.database("sqlite"), "--exclude", "other")
    a.sql("BEGIN", insert(1), "SAVEPOINT s", insert(2), "INSERT INTO other VALUES (1)", "ROLLBACK TO s", "COMMIT")
    assert compared(sync) == {"t"}


def test_a_refused_row_is_held_and_the_others_arrive(scene):
    a = scene.database("postgres", TABLE)
    b = scene.database("sqlite", "CREATE TABLE t (n int CHECK (n < 9), note text)")
    sync = scene.step(a, b, check=False).settle()
    a.sql(insert(1), "INSERT INTO t VALUES (9, '')")
    sync.settle()
    a.sql(insert(1))
    sync.settle()
    assert b.rows("t") == [it for it in a.rows("t") if it[0] == 1]


def test_equal_held_rows_all_arrive_if_b_relents_during_a_retry(scene):
    tables = [f"t{n}" for n in range(6)]
    a = scene.database("postgres", *(f"CREATE TABLE {t} (n int); INSERT INTO {t} VALUES (1), (1), (1)" for t in tables))
    refusing = "CREATE SEQUENCE {0}_tries; CREATE TABLE {0} (n int CHECK (nextval('{0}_tries') > 1000))"
    b = scene.database("postgres", *map(refusing.format, tables))
    sync = scene.step(a, b, check=False).settle()
    assert not b.rows("t0")
    b.sql(*(f"SELECT setval('{t}_tries', {1000 - refusals})" for refusals, t in enumerate(tables)))
    wait_until("all rows arrive", lambda: sync.settle() and all(len(b.rows(t)) >= 3 for t in tables))
    assert all(b.rows(t) == a.rows(t) for t in tables)


def test_with_a_state_file_an_insert_that_another_sync_has_copied_arrives_once(scene):
    a = scene.database("postgres", TABLE)
    sync = follow(scene, a, scene.database("sqlite"), "--state", "state.json")
    a.sql(insert(1))
    sync.copy.sql(insert(1))
    assert compared(sync) == {"t"}
    assert "so each change compares the whole table" in sync.read("stderr")
