"""First loads: constraints that are added afterwards, slices that are read ahead, and the order of keys."""

from harness import MYSQLS, SERVERS, assert_equal, each, wait_equal, wait_until

SCHEMA = (
    "CREATE TABLE owners (id int PRIMARY KEY, code int, CONSTRAINT one_code UNIQUE (code))",
    "CREATE TABLE pets (id int PRIMARY KEY, owner int, CONSTRAINT owned FOREIGN KEY (owner) REFERENCES owners (id))",
    f"INSERT INTO owners VALUES {', '.join(f'({key}, {key})' for key in range(1, 13))}",
    "INSERT INTO pets SELECT id, id FROM owners",
)


def constraints(database):
    schema = "public" if database.engine == "postgres" else database.name
    query = f"""SELECT constraint_name FROM information_schema.table_constraints
        WHERE table_schema = '{schema}' AND constraint_name IN ('one_code', 'owned')"""
    return {name for (name,) in database.sql(query)}


def load_bare(scene, a, b, *flags):
    scene.environment["SYNCLINE_LOAD_BARE"] = "1"
    return scene.step(a, b, "--create", *flags, slice_rows=5, check=False)


def held_rows(sync):
    statuses = [line for line in sync.lines() if line["type"] == "status" and line["state"] == "following"]
    return statuses[-1]["held"] if statuses else None


@each(*SERVERS)
def test_a_killed_load_gets_its_constraints_from_any_later_sync(scene, engine):
    a, b = scene.database(engine, *SCHEMA), scene.database(engine)
    sync = load_bare(scene, a, b)
    sync.round()
    sync.kill()
    assert not constraints(b)
    assert '"following"' not in sync.output()
    b.sql("DELETE FROM pets", "DELETE FROM owners", *SCHEMA[2:])
    assert "one_code" in scene.run("diff", a, b, code=1).stdout
    scene.run("sync", a, b)
    assert constraints(b) == {"one_code", "owned"}
    scene.run("diff", a, b)


def interrupted_load(scene):
    a, b = scene.database("postgres", *SCHEMA), scene.database("postgres")
    sync = load_bare(scene, a, b)
    sync.round()
    sync.kill()
    return a, b


def test_no_other_route_calls_a_bare_table_equal(scene):
    a, b = interrupted_load(scene)
    url = scene.gateway(b).url
    assert "one_code" in scene.run("diff", a, url, code=1).stdout
    assert "own URL" in scene.run("sync", a, url, code=2).stderr
    scene.run("sync", a, b, "--state", "state.json")
    assert constraints(b) == {"one_code", "owned"}


@each("ALTER TABLE owners RENAME TO people", "ALTER TABLE owners RENAME code TO number")
def test_the_constraints_follow_a_rename_during_the_load(scene, rename):
    a, b = interrupted_load(scene)
    a.sql(rename)
    b.sql(rename)
    scene.run("sync", a, b)
    assert constraints(b) == {"one_code", "owned"}


def test_a_constraint_that_a_drops_during_the_load_is_not_added(scene):
    a, b = interrupted_load(scene)
    a.sql("ALTER TABLE owners DROP CONSTRAINT one_code; UPDATE owners SET code = 1")
    assert "one_code" in scene.run("sync", a, b).stderr
    assert constraints(b) == {"owned"}
    assert_equal(a, b)


@each("--where", "--site")
def test_a_partial_copy_has_its_constraints_from_the_start(scene, option):
    a, b = scene.database("postgres", *SCHEMA), scene.database("postgres")
    flags = {"--where": ["pets:id < 9"], "--site": ["shop=1", "--constraints"]}[option]
    load_bare(scene, a, b, option, *flags).round()
    assert b.sql("SELECT 1 FROM pg_constraint WHERE contype = 'f'")


@each("postgres", "mariadb")
def test_loaded_orphans_are_held_and_the_other_rows_stay(scene, target):
    toys = "CREATE TABLE toys (id int PRIMARY KEY, pet int, FOREIGN KEY (pet) REFERENCES pets (id))"
    orphans = (
        "SET foreign_key_checks = 0",
        "INSERT INTO pets VALUES (20, 99)",
        "INSERT INTO toys VALUES (1, 20), (2, 1)",
    )
    a, b = scene.database("mariadb", *SCHEMA, toys, *orphans), scene.database(target)
    sync = scene.follow(a, b, "--create", environment={"SYNCLINE_LOAD_BARE": "1"})
    sync.wait_for('"following"')
    assert constraints(b) == {"one_code", "owned"}
    assert held_rows(sync) == 2, "not every removed row is held"
    assert (len(b.rows("pets")), b.rows("toys")) == (12, [(2, 1)])
    a.sql("INSERT INTO owners VALUES (99, 99)")
    wait_equal(a, b)


def test_a_single_run_holds_the_rows_that_collide_only_in_b(scene):
    a = scene.database("sqlite", "CREATE TABLE t (id integer PRIMARY KEY, day DATE UNIQUE)")
    a.sql("INSERT INTO t VALUES (1, '2024-01-01'), (2, '2024-01-01 00:00:00'), (3, '2024-01-02')")
    b = scene.database("postgres")
    result = scene.run("sync", a, b, "--create", code=1, environment={"SYNCLINE_LOAD_BARE": "1"})
    assert "held" in result.stdout + result.stderr
    assert len(b.rows("t")) == 2
    assert b.sql("SELECT 1 FROM pg_constraint WHERE contype = 'u' AND conrelid = 't'::regclass")


def test_a_violating_row_of_another_program_is_not_removed(scene):
    a, b = scene.database("postgres", *SCHEMA), scene.database("postgres")
    sync = load_bare(scene, a, b)
    wait_until("the first pets are loaded", lambda: sync.round() or b.rows("pets"))
    b.sql("INSERT INTO pets VALUES (0, 99)")
    sync.disconnect()
    sync.wait_for("is not in A")
    assert (0, 99) in b.rows("pets")
    assert '"following"' not in sync.output()
    b.sql("DELETE FROM pets WHERE id = 0")
    sync.wait_for('"following"')
    assert constraints(b) == {"one_code", "owned"}


@each(*SERVERS)
def test_a_slice_that_was_read_ahead_gets_the_later_changes(scene, engine):
    a = scene.database(engine, SCHEMA[0], SCHEMA[2], "DELETE FROM owners WHERE id = 6")
    sync = scene.step(a, scene.database("sqlite"), "--create", slice_rows=4)
    sync.round()
    a.sql("UPDATE owners SET code = 0 WHERE id = 5", "DELETE FROM owners WHERE id = 7")
    a.sql("INSERT INTO owners VALUES (6, 6)")
    sync.settle()
    assert_equal(a, sync.copy)


@each(*MYSQLS)
def test_unsigned_and_decimal_keys_are_read_once_in_numeric_order(scene, engine):
    server = scene.server(engine)
    for kind in ("bigint unsigned", "decimal(30,2)"):
        a, b = scene.database(server, f"CREATE TABLE t (id {kind} PRIMARY KEY)"), scene.database("postgres")
        a.sql(f"INSERT INTO t VALUES (18446744073709551615), {', '.join(f'({key})' for key in range(5000))}")

        def rows_read():
            return sum(int(count) for _, count in server.sql("SHOW GLOBAL STATUS LIKE 'Handler_read%next'"))

        before = rows_read()
        sync = scene.follow(a, b, "--create", environment={"SYNCLINE_SLICE_ROWS": "250"})
        sync.wait_for('"following"')
        assert rows_read() - before < 3 * 5000, f"{kind}: {rows_read() - before} rows were read"
        assert_equal(a, b)
        sync.kill()


@each("direct", "gateway", "--state")
def test_a_load_that_resumes_under_another_address_builds_its_indexes(scene, route):
    a = scene.database("sqlite", *SCHEMA[::2], "CREATE INDEX by_both ON owners (code, id)")
    b = scene.database("postgres")
    target = scene.gateway(b).url if route == "gateway" else b
    flags = ["--create", *["--state", scene.folder / "state.json"] * (route == "--state")]
    a.sql("ALTER TABLE owners ADD photo blob", "UPDATE owners SET photo = randomblob(100000)")
    first = scene.spawn("sync", a, target, *flags, "--limit-rate", "10KiB/s")
    wait_until("the table exists", b.tables)
    first.kill()
    a.sql(f"VACUUM INTO '{scene.folder / 'moved.db'}'")
    scene.run("sync", scene.folder / "moved.db", target, *flags)
    assert b.value("SELECT to_regclass('by_both')")


@each("one_code", "owned", "by_owner")
def test_a_restart_waits_for_the_statement_of_a_killed_load(scene, name):
    a = scene.database("postgres", *SCHEMA, "CREATE INDEX by_owner ON pets (owner)")
    b = scene.database(
        "postgres",
        f"""CREATE SEQUENCE released; CREATE FUNCTION linger() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
            WHILE current_query() ~ '(ADD CONSTRAINT|INDEX) "{name}"' AND NOT (SELECT is_called FROM released) LOOP
                PERFORM pg_sleep(0.05);
            END LOOP; END $$;
        CREATE EVENT TRIGGER linger ON ddl_command_end EXECUTE FUNCTION linger()""",
    )
    scene.environment["SYNCLINE_LOAD_BARE"] = "1"
    first = scene.spawn("sync", a, b, "--create")
    wait_until("the statement runs", lambda: b.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
    first.kill()
    second = scene.spawn("sync", a, b)
    second.wait_for("waiting for B")
    b.sql("SELECT nextval('released')")
    assert second.wait() == 0
    assert constraints(b) == {"one_code", "owned"} and b.value("SELECT to_regclass('by_owner')")
