"""After `--finish`, B treats data as A did. Until then, its own logic leaves the copy alone."""

import re

from harness import MYSQLS, assert_equal, each, wait_equal, wait_until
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
    assert len(refusal(scene, a, url, *["--create"] * (target == "gateway"))) == 2
    b.sql("CREATE UNIQUE INDEX one ON t (upper(email))")
    if target == "sqlite":
        b.sql("CREATE TRIGGER touch AFTER UPDATE ON t BEGIN UPDATE t SET changed = datetime() WHERE id = NEW.id; END")
    else:
        b.sql(
            "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.changed = now(); RETURN NEW; END'",
            "CREATE TRIGGER touch BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f()",
        )
    assert finish(scene, a, url, "--allow-triggers")["schema_differences"] == []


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
