"""After `--finish`, B treats data as A did. Until then, its own logic leaves the copy alone."""

import re

from harness import MYSQLS, Skipped, assert_equal, each, wait_equal, wait_until
from test_command import of_type
from test_created import is_refused
from test_finish import finish
from test_moves import run_advice

TENANTS = "CREATE TABLE t (id int PRIMARY KEY, tenant text)"
BANK = "CREATE TABLE accounts (id int PRIMARY KEY, n int); CREATE TABLE payments (id int PRIMARY KEY)"
BOOK = {
    "mariadb": ["CREATE TRIGGER book AFTER INSERT ON payments FOR EACH ROW UPDATE accounts SET n = n + 1"],
    "postgres": [
        "CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql "
        "AS 'BEGIN UPDATE accounts SET n = n + 1; RETURN NEW; END'",
        "CREATE TRIGGER book AFTER INSERT ON payments FOR EACH ROW EXECUTE FUNCTION book()",
    ],
}


def refusal(scene, a, b, *flags):
    """The lines of a failed cut-over, by the names of their differences."""
    error = scene.run("sync", a, b, "--finish", *flags, code=1).stderr.split("B cannot replace A yet")[1]
    return dict(re.findall(r"^  \[(.*?)\] (.*)", error, re.MULTILINE))


def tenants(scene, policy, *statements):
    a = scene.database("postgres", TENANTS, "INSERT INTO t VALUES (1, 'acme'), (2, 'globex')", *statements)
    a.sql(f"ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING ({policy})")
    return a


def visible(database):
    database.sql(f"CREATE ROLE {database.name}; GRANT SELECT ON t TO {database.name}")
    return database.sql(f"SET ROLE {database.name}; SET app.tenant = 'acme'; SELECT tenant FROM t")


def test_row_security_is_carried_over(scene):
    a, b = tenants(scene, "tenant = current_setting('app.tenant')"), scene.database("postgres")
    assert "row-level security" in finish(scene, a, b, "--create")["carried_over"][0]
    assert visible(b) == [("acme",)]


def test_a_policy_with_a_function_is_left_to_the_user_and_a_wider_one_fails(scene):
    function = "CREATE FUNCTION me() RETURNS text STABLE RETURN current_setting('app.tenant')"
    a, b = tenants(scene, "tenant = me()", function), scene.database("postgres", function)
    run_advice(b, refusal(scene, a, b, "--create").values())
    b.sql("CREATE POLICY everyone ON t USING (true)")
    run_advice(b, refusal(scene, a, b, "--create").values())
    finish(scene, a, b)
    assert visible(b) == [("acme",)]


def test_only_the_named_differences_are_accepted(scene):
    a, b = tenants(scene, "true", "SELECT lo_create(0)"), scene.database("sqlite")
    assert list(refusal(scene, a, b, "--create")) == ["row-security:t", "large-objects"]
    flags = ["--accept-difference=large-objects", "--accept-difference=row"]
    assert list(refusal(scene, a, b, *flags)) == ["row-security:t"]
    assert len(finish(scene, a, b, *flags, "--accept-difference=row-security")["schema_differences"]) == 2


def test_large_objects_must_be_there_and_equal(scene):
    a = scene.database("postgres", TENANTS, "SELECT lo_from_bytea(4711, 'signed')")
    b = scene.database("postgres", TENANTS)
    assert "large-objects" in refusal(scene, a, b)
    b.sql("SELECT lo_from_bytea(4711, 'sealed')")
    assert "4711" in refusal(scene, a, b)["large-objects"]
    b.sql("SELECT lo_put(4711, 0, 'signed')")
    finish(scene, a, b)


def test_a_missing_default_fails_also_that_of_a_type(scene):
    function = "CREATE FUNCTION code() RETURNS text RETURN 'x'"
    a = scene.database("postgres", function, "CREATE DOMAIN level AS int DEFAULT 3")
    a.sql("CREATE TABLE t (id int PRIMARY KEY, code text NOT NULL DEFAULT code(), n level)")
    b = scene.database("postgres", function, "CREATE TABLE t (id int PRIMARY KEY, code text NOT NULL, n int)")
    assert list(refusal(scene, a, b)) == ["default:t.code", "default:t.n"]
    b.sql("ALTER TABLE t ALTER code SET DEFAULT code()")
    finish(scene, a, b, "--create")
    assert b.sql("INSERT INTO t (id) VALUES (1) RETURNING *") == [(1, "x", 3)]


@each(*MYSQLS)
def test_on_update_and_a_key_that_ignores_case_are_carried_over(scene, engine):
    a = scene.database(
        engine,
        """CREATE TABLE t (id int PRIMARY KEY, n int, email varchar(20) COLLATE utf8mb4_general_ci UNIQUE,
            state enum('new', 'old') NOT NULL, changed datetime ON UPDATE CURRENT_TIMESTAMP)""",
        "INSERT INTO t VALUES (1, 1, 'ann@x', 'old', '2020-01-01')",
    )
    b = scene.database("postgres")
    scene.run("sync", a, b, "--create")
    assert list(refusal(scene, a, b)) == ["default:t.state", "case:t.email", "on-update:t.changed"]
    finish(scene, a, b, "--create")
    assert is_refused(b, "INSERT INTO t (id, email) VALUES (2, 'Ann@x')")
    year = "RETURNING extract(year FROM changed)"
    assert b.value(f"UPDATE t SET n = n {year}") == b.value(f"UPDATE t SET n = 2, changed = changed {year}") == 2020
    assert b.value(f"UPDATE t SET n = 3 {year}") > 2020

    # Our triggers neither prevent a first load, nor change what it writes.
    b.sql("UPDATE t SET changed = '2020-01-01'")
    scene.run("sync", a, b, "--undo-finish")
    assert finish(scene, a, b, "--tables=t")["carried_over"] == []
    assert_equal(a, b)


@each("postgres", "sqlite", "gateway")
def test_the_users_own_repair_passes(scene, target):
    a = scene.database(
        "mariadb",
        "CREATE TABLE t (id int PRIMARY KEY, email varchar(20) UNIQUE, changed datetime ON UPDATE CURRENT_TIMESTAMP)",
    )
    b = scene.database("sqlite" if target == "sqlite" else "postgres")
    url = scene.gateway(b).url if target == "gateway" else b
    scene.run("sync", a, url, "--create")
    unrepairable = ["ascii-case:t.email"] * (target == "sqlite")
    flags = [f"--accept-difference={name}" for name in unrepairable]
    refused = refusal(scene, a, url, *["--create"] * (target == "gateway"))
    assert list(refused) == [*unrepairable, "case:t.email", "on-update:t.changed"]
    b.sql("CREATE UNIQUE INDEX one ON t (upper(email))")
    if target == "sqlite":
        b.sql("CREATE TRIGGER touch AFTER UPDATE ON t BEGIN UPDATE t SET changed = datetime() WHERE id = NEW.id; END")
    else:
        b.sql(
            "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.changed = now(); RETURN NEW; END'",
            "CREATE TRIGGER touch BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f()",
        )
    assert len(finish(scene, a, url, "--allow-triggers", *flags)["schema_differences"]) == len(unrepairable)


@each("UPDATE t SET tenant = 'late'", "SELECT nextval('t_id_seq')")
def test_a_write_during_the_repairs_is_noticed(scene, write):
    a = scene.database("postgres", "CREATE TABLE t (id serial PRIMARY KEY, tenant text); INSERT INTO t DEFAULT VALUES")
    b = scene.database("postgres")
    scene.run("sync", a, b, "--create")
    a.sql("ALTER TABLE t ADD UNIQUE (tenant)")
    sync = scene.step(a, b, "--create", "--finish")
    sync.run_to("compared")
    reader = scene.own(b.connect())
    reader.sql("BEGIN", "SELECT * FROM t")
    sync.disconnect()
    wait_until("the repair waits", lambda: b.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
    a.sql(write)
    reader.sql("COMMIT")
    assert sync.wait() == 1 and "SOURCE_STILL_WRITTEN" in sync.output()
    finish(scene, a, b)


def test_policies_must_bind_a_new_owner(scene):
    a, b = tenants(scene, "tenant = current_setting('app.tenant')"), scene.database("postgres")
    app = b.name
    b.sql(f"CREATE USER {app}; GRANT ALL ON SCHEMA public TO {app}")
    run_advice(b, [refusal(scene, a, b.url_as(app), "--create")["row-security:t.owner"]])
    finish(scene, a, b.url_as(app), "--create")
    assert b.sql(f"SET ROLE {app}; SET app.tenant = 'acme'; SELECT tenant FROM t") == [("acme",)]


def test_row_security_of_b_alone_fails(scene):
    a, b = scene.database("postgres", TENANTS), scene.database("postgres", TENANTS)
    b.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    run_advice(b, [refusal(scene, a, b, "--create")["row-security:t"]])
    finish(scene, a, b)


@each("postgres", "sqlite")
def test_a_partial_key_needs_a_counterpart_on_its_columns(scene, target):
    table = "CREATE TABLE t (id int PRIMARY KEY, x int, y int)"
    a = scene.database("postgres", table, "CREATE UNIQUE INDEX own ON t (x) WHERE y > 0")
    b = scene.database(target, table, "CREATE UNIQUE INDEX other ON t (y) WHERE x > 0")
    assert list(refusal(scene, a, b)) == ["unique-index:t"]
    b.sql("DROP INDEX other", "CREATE UNIQUE INDEX other ON t (x) WHERE y > 0")
    assert finish(scene, a, b)["schema_differences"] == []


def test_a_key_on_a_prefix_keeps_ignoring_case(scene):
    a = scene.database("mariadb", "CREATE TABLE t (id int PRIMARY KEY, body varchar(20), UNIQUE (body(5)))")
    b = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, body text)")
    b.sql("CREATE UNIQUE INDEX ON t (substr(body, 1, 5))")
    b.sql(refusal(scene, a, b)["unique-index:t"].split("A's ")[1].removesuffix(" (CUT_OVER_INCOMPLETE)"))
    finish(scene, a, b)
    assert is_refused(b, "INSERT INTO t VALUES (1, 'HELLO x'), (2, 'hello w')")


def test_a_column_may_be_named_like_a_collation(scene):
    a = scene.database("node", "CREATE TABLE t (id integer PRIMARY KEY, c int, email text COLLATE NOCASE UNIQUE)")
    assert len(finish(scene, a, scene.database("postgres"), "--create")["carried_over"]) == 1


def test_a_key_with_a_collation_of_the_user_asks_for_that_collation(scene):
    a, b = scene.database("postgres"), scene.database("postgres")
    if not a.sql("SELECT 1 FROM pg_collation WHERE collprovider = 'i'"):
        raise Skipped("PostgreSQL lacks ICU")
    collation = "CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false)"
    a.sql(collation, "CREATE TABLE t (id int PRIMARY KEY, email text COLLATE ci UNIQUE)")
    assert "create A's collation" in refusal(scene, a, b, "--create")["case:t.email"]
    b.sql(collation, "ALTER TABLE t ALTER email TYPE text COLLATE ci")
    finish(scene, a, b)


@each(
    ("mariadb", "datetime DEFAULT now()", "postgres", "timestamp DEFAULT (now() AT TIME ZONE 'UTC')"),
    ("mariadb", "datetime DEFAULT now()", "postgres", "timestamp DEFAULT (now() + interval '1 day')"),
    ("postgres", "timestamptz DEFAULT now()", "mariadb", "datetime(6) DEFAULT now(6)"),
    ("postgres", "timestamptz DEFAULT now()", "mariadb", "timestamp(6) NULL DEFAULT utc_timestamp(6)"),
)
def test_a_default_with_another_clock_fails(scene, source, own, target, other):
    a = scene.database(source, f"CREATE TABLE t (id int PRIMARY KEY, made {own})")
    b = scene.database(target, f"CREATE TABLE t (id int PRIMARY KEY, made {other})")
    run_advice(b, [refusal(scene, a, b)["default:t.made"]])
    finish(scene, a, b)


def test_only_a_trigger_that_sets_the_column_stands_in_for_on_update(scene):
    columns = "id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED"
    a = scene.database("mariadb", f"CREATE TABLE t ({columns}, `set at` datetime ON UPDATE CURRENT_TIMESTAMP)")
    a.sql("INSERT INTO t (id, n) VALUES (1, 1)")
    b = scene.database(
        "postgres",
        f'CREATE TABLE t ({columns}, "set at" timestamp(0))',
        """CREATE FUNCTION reads() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM NEW."set at"; RETURN NEW; END'""",
        """CREATE FUNCTION sets() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW."set at" = now(); RETURN NEW; END'""",
        "CREATE TRIGGER reads BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION reads()",
        "CREATE TRIGGER late AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION sets()",
    )
    assert list(refusal(scene, a, b, "--allow-triggers")) == ["on-update:t.set at"]
    finish(scene, a, b, "--create", "--allow-triggers")
    assert not b.value('UPDATE t SET n = 1 RETURNING "set at"')
    assert b.value('UPDATE t SET n = 2 RETURNING "set at"')


@each("postgres", "mariadb")
def test_a_trigger_with_other_events_fails(scene, engine):
    a = scene.database(engine, BANK, *BOOK[engine])
    b = scene.database(engine, BANK, *(sql.replace("AFTER INSERT", "AFTER DELETE") for sql in BOOK[engine]))
    assert list(refusal(scene, a, b, "--allow-triggers")) == ["trigger:payments.book"]


DEFERRED = """ALTER TABLE t ADD UNIQUE (n) DEFERRABLE,
    ADD FOREIGN KEY (up) REFERENCES t DEFERRABLE INITIALLY DEFERRED"""


def test_repaired_keys_keep_their_timing(scene):
    a, b = (scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY, n int, up int)") for _ in "ab")
    a.sql(DEFERRED)
    finish(scene, a, b, "--create")
    b.sql("BEGIN; INSERT INTO t VALUES (1, 1, 2); INSERT INTO t VALUES (2, 2, 1); UPDATE t SET n = 3 - n; COMMIT")


def test_a_repair_in_the_same_mysql_server_is_no_write_to_a(scene):
    a, b = (scene.database("mariadb", "CREATE TABLE t (id int PRIMARY KEY, up int)") for _ in "ab")
    a.sql("ALTER TABLE t ADD FOREIGN KEY (up) REFERENCES t (id) ON DELETE SET NULL")
    assert len(finish(scene, a, b, "--create")["carried_over"]) == 1


@each("postgres", "mariadb")
def test_set_null_keeps_its_columns_or_fails(scene, target):
    a, b = scene.database("postgres"), scene.database(target)
    if int(a.value("SHOW server_version_num")) < 150000:
        raise Skipped("needs PostgreSQL 15")
    a.sql(
        """CREATE TABLE p (site int, id int, PRIMARY KEY (site, id)); INSERT INTO p VALUES (1, 1);
        CREATE TABLE t (id int PRIMARY KEY, site int, "Up" int,
            FOREIGN KEY (site, "Up") REFERENCES p ON DELETE SET NULL ("Up")); INSERT INTO t VALUES (1, 1, 1)"""
    )
    notes = scene.run("sync", a, b, "--create", environment={"SYNCLINE_LOAD_BARE": "1"}).stderr
    assert ("not carried over: ON DELETE" in notes) == (target != "postgres")
    if target == "postgres":
        finish(scene, a, b)
        assert b.sql("DELETE FROM p; SELECT * FROM t") == [(1, 1, None)]
    else:
        assert list(refusal(scene, a, b, "--create")) == ["foreign-key:t.site+Up"]


@each("deferred", "collation", "reference")
def test_a_key_that_is_stricter_in_b_fails(scene, cause):
    source, target, columns, names = {
        "deferred": ("postgres", "mariadb", "n int, up int", ["stricter:t.n", "stricter:t.up"]),
        "collation": ("mariadb", "mariadb", "n varchar(9) COLLATE utf8mb4_unicode_nopad_ci UNIQUE", ["stricter:t.n"]),
        "reference": (
            "mariadb",
            "postgres",
            "n char(2) UNIQUE, up char(2), FOREIGN KEY (up) REFERENCES t (n)",
            ["stricter:t.up"],
        ),
    }[cause]
    table = f"CREATE TABLE t (id int PRIMARY KEY, {columns})"
    a = scene.database(source, table, *[DEFERRED] * (cause == "deferred"))
    b = scene.database(target, *[table.replace("_nopad", "")] * (cause == "collation"))
    assert list(refusal(scene, a, b, "--create")) == names
    finish(scene, a, b, "--create", "--accept-difference=stricter")


@each("postgres", "mariadb")
def test_triggers_are_off_for_the_load_and_on_at_the_cut_over(scene, engine):
    a, b = (scene.database(engine, BANK, *BOOK[engine]) for _ in "ab")
    a.sql("INSERT INTO accounts VALUES (1, 0); INSERT INTO payments VALUES (1)")
    error = scene.run("sync", a, b, "--finish", code=2).stderr
    assert "TRIGGERS_ENABLED" in error and "payments: the trigger book" in error and not b.rows("accounts")
    b.sql("ALTER TABLE payments DISABLE TRIGGER book" if engine == "postgres" else "DROP TRIGGER book")
    assert list(refusal(scene, a, b)) == ["trigger:payments.book"]
    b.sql("ALTER TABLE payments ENABLE TRIGGER book" if engine == "postgres" else BOOK[engine][0])
    finish(scene, a, b)
    assert b.rows("accounts") == [(1, 1)]


def test_a_partitions_trigger_counts_and_one_for_a_full_text_index_does_not(scene):
    a = scene.database("postgres", "CREATE TABLE payments (id int PRIMARY KEY, body text)")
    b = scene.database(
        "postgres",
        "CREATE TABLE payments (id int PRIMARY KEY, body text, words tsvector) PARTITION BY LIST (id)",
        "CREATE TABLE part PARTITION OF payments DEFAULT",
        BOOK["postgres"][0],
        BOOK["postgres"][1].replace("ON payments", "ON part"),
        """CREATE FUNCTION words() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN -- also on update
            IF TG_OP = 'INSERT' OR NEW.body <> OLD.body THEN NEW.words := to_tsvector(NEW.body); END IF;
            RETURN NEW; END $$""",
        "CREATE TRIGGER own BEFORE INSERT OR UPDATE ON payments FOR EACH ROW EXECUTE FUNCTION words()",
        """CREATE TRIGGER builtin BEFORE INSERT ON payments FOR EACH ROW
            EXECUTE FUNCTION tsvector_update_trigger(words, 'pg_catalog.english', body)""",
    )
    error = scene.run("sync", a, b, "--finish", code=2).stderr.split("would run on the copied rows")[1]
    assert re.findall(r"the trigger (\w+)", error) == ["book"]
    run_advice(b, [error.splitlines()[1].removesuffix(" (TRIGGERS_ENABLED)")])
    finish(scene, a, b)


def test_a_renamed_column_pauses_its_table_until_b_has_the_rename(scene):
    a = scene.database("postgres", TENANTS, "INSERT INTO t VALUES (1, 'acme'); CREATE TABLE u (id int PRIMARY KEY)")
    b = scene.database("sqlite", "CREATE TABLE t (id int PRIMARY KEY, tenant text, own text)")
    sync = scene.follow(a, b, "--create")
    sync.wait_for("caught up")
    a.sql("ALTER TABLE t ADD n int")
    sync.wait_for("added the column t.n")
    a.sql("UPDATE t SET n = 1")
    wait_until("the column is filled", lambda: b.value("SELECT n FROM t"))
    a.sql("ALTER TABLE t RENAME tenant TO firm; UPDATE t SET firm = 'globex'")
    assert "lost the column tenant" in wait_until("t is paused", lambda: of_type(sync, "paused"))[0]["reason"]
    b.sql("ALTER TABLE t RENAME tenant TO firm; ALTER TABLE t DROP own")
    wait_equal(a, b)


@each(
    ("sqlite", "--create"),
    ("postgres", "--create"),
    ("mariadb", "--create"),
    ("gateway", "--create"),
    ("sqlite", "--finish"),
)
def test_a_sites_new_column_does_not_overwrite_the_centres(scene, target, mode):
    def sync(code):
        return scene.run("sync", a, url, "--site=shop=1", mode, code=code).stderr

    a = scene.database("postgres", "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
    b = scene.database("postgres" if target == "gateway" else target)
    url = scene.gateway(b).url if target == "gateway" else b
    scene.run("sync", a, url, "--site=shop=1", "--create")
    b.sql("ALTER TABLE t ADD note varchar(9) DEFAULT 'none'", "UPDATE t SET note = 'checked' WHERE id = 1")
    a.sql("ALTER TABLE t ADD note text DEFAULT 'own'")
    assert "t.note would overwrite" in sync(2)
    assert b.value("SELECT note FROM t WHERE id = 1") == "checked"
    b.sql("UPDATE t SET note = 'own' WHERE id = 1")
    sync(0)
    assert b.sql("SELECT DISTINCT note FROM t") == [("own",)]
