//! What is carried, engine by engine.

use rusqlite::Connection;

use super::super::sqlite::SqliteEndpoint;
use super::super::table::{Fidelity, TableDetails, TypeDefinition, UserType};
use super::super::{Endpoint, Engine, Table};
use super::{Carried, DefaultValue, MYSQL, POSTGRES, check_names, left_out, own_type};

/// The last table that these statements make in SQLite.
fn table(sql: &str) -> Table {
    let connection = Connection::open_in_memory().unwrap();
    connection.execute_batch(sql).unwrap();
    SqliteEndpoint::over(connection, "a".into()).unwrap().tables().unwrap().pop().unwrap()
}

/// The same, as if another engine had made it.
fn made_by(sql: &str, told: String) -> Table {
    Table { made_by: vec![told], ..table(sql) }
}

fn default_of(table: &Table, column: &str, to: Engine) -> Option<String> {
    let carried = Carried::of(table, to);
    let found = carried.columns().find(|(own, _)| own.name == column)?.1.default.as_ref()?;
    let (DefaultValue::Literal(sql) | DefaultValue::Expression(sql)) = found;
    Some(sql.clone())
}

#[test]
fn defaults_are_those_of_the_other_engine() {
    let t = table(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT NOT NULL DEFAULT 'it''s', n INT DEFAULT -1, \
            active BOOLEAN DEFAULT 1, price DECIMAL(10,2) DEFAULT (0.5), at DATETIME DEFAULT CURRENT_TIMESTAMP, \
            day DATE DEFAULT '2024-02-30', leap DATE DEFAULT '2024-02-29', odd TEXT DEFAULT (hex(randomblob(4))), empty TEXT DEFAULT NULL)",
    );
    for (column, postgres, mysql) in [
        ("id", None, None),
        ("name", Some("'it''s'"), Some("'it''s'")),
        ("n", Some("-1"), Some("-1")),
        ("active", Some("TRUE"), Some("1")),
        ("price", Some("0.5"), Some("0.5")),
        ("at", Some("CURRENT_TIMESTAMP AT TIME ZONE 'UTC'"), Some("utc_timestamp(6)")),
        ("day", None, None),
        ("leap", Some("'2024-02-29'"), Some("'2024-02-29'")),
        ("odd", None, None),
        ("empty", None, None),
    ] {
        assert_eq!(default_of(&t, column, Engine::Postgres).as_deref(), postgres, "{column}");
        assert_eq!(default_of(&t, column, Engine::Mysql).as_deref(), mysql, "{column}");
    }
    let lost = left_out(&[t], Engine::Postgres);
    assert_eq!(lost.len(), 2, "{lost:?}");
    assert!(
        lost[1]
            .ends_with("ALTER TABLE \"t\" ALTER COLUMN \"odd\" SET DEFAULT (hex(randomblob(4)))"),
        "{lost:?}"
    );
}

#[test]
fn conditions_that_mean_the_same_are_carried() {
    let columns =
        "id INTEGER PRIMARY KEY, price REAL, status TEXT, active BOOLEAN, word TEXT COLLATE NOCASE";
    for (check, postgres) in [
        ("price > 0 AND price<=1e3", Some("((\"price\" > 0) AND (\"price\" <= 1e3))")),
        ("status IN ('new', 'paid')", Some("(\"status\" IN ('new', 'paid'))")),
        ("active IN (0,1)", Some("(\"active\" IN (FALSE, TRUE))")),
        (
            "length(status) BETWEEN 1 AND 9",
            Some("((length(\"status\") >= 1) AND (length(\"status\") <= 9))"),
        ),
        (
            "status IS NOT NULL OR NOT active",
            Some("((NOT (\"status\" IS NULL)) OR (NOT \"active\"))"),
        ),
        (
            "word IS NULL OR length(word) = 2",
            Some("((\"word\" IS NULL) OR (length(\"word\") = 2))"),
        ),
        // They mean something else, or nothing, elsewhere.
        ("word = 'a'", None),
        ("status > 'a'", None),
        ("price / 2 > 1", None),
        ("price = '1'", None),
        ("typeof(price) = 'real'", None),
        ("status LIKE 'a%'", None),
    ] {
        let t = table(&format!("CREATE TABLE t ({columns}, CHECK ({check}))"));
        let carried = Carried::of(&t, Engine::Postgres).checks;
        assert_eq!(carried.first().map(String::as_str), postgres, "{check}");
        // The collation of `word` is lost each time.
        let lost = left_out(&[t], Engine::Postgres).len();
        assert_eq!(lost, 1 + usize::from(postgres.is_none()), "{check}");
    }
    // As PostgreSQL and MySQL write them.
    let sql = format!("CREATE TABLE t ({columns})");
    for (told, carried) in [
        (
            format!(
                "{POSTGRES}CREATE TABLE t (CHECK (((status)::text = ANY ((ARRAY['new'::character varying, 'b'::character varying])::text[]))))"
            ),
            "(\"status\" IN ('new', 'b'))",
        ),
        (format!("{POSTGRES}CREATE TABLE t (CHECK ((price >= (0)::numeric)))"), "(\"price\" >= 0)"),
        (
            format!("{MYSQL}CREATE TABLE `t` (CONSTRAINT `c` CHECK ((`status` <> _utf8mb4'x')))"),
            "(\"status\" <> 'x')",
        ),
    ] {
        assert_eq!(Carried::of(&made_by(&sql, told), Engine::Sqlite).checks, [carried]);
    }
}

/// A type that PostgreSQL writes behind a value goes, and what else stands there is a part of the value.
#[test]
fn values_of_postgres_lose_their_types() {
    for (default, carried) in [
        ("'x'::character varying(20)", Some("'x'")),
        ("('x'::text)::character varying", Some("'x'")),
        ("'x'::regclass", Some("'x'")),
        ("('a'::text || 'b'::text)", None),
        ("'a'::text || 'b'::text", None),
    ] {
        let definition = format!("{POSTGRES}CREATE TABLE t (x DEFAULT ({default}))");
        let t = made_by("CREATE TABLE t (x TEXT)", definition);
        assert_eq!(default_of(&t, "x", Engine::Sqlite).as_deref(), carried, "{default}");
    }
}

#[test]
fn a_hexadecimal_default_does_not_become_its_own_spelling() {
    for default in ["0x61", "X'61'"] {
        let definition = format!("{MYSQL}CREATE TABLE t (x text DEFAULT {default})");
        let t = made_by("CREATE TABLE t (x TEXT)", definition);
        assert_eq!(default_of(&t, "x", Engine::Postgres), None, "{default}");
        assert_eq!(default_of(&t, "x", Engine::Mysql).as_deref(), Some(default));
        assert_eq!(left_out(&[t], Engine::Postgres).len(), 1, "{default}");
    }
}

/// Another machine may say anything of its tables: brackets without end took all of the stack.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn nested_expressions_are_not_followed_for_ever() {
    let (open, close) = ("(".repeat(100_000), ")".repeat(100_000));
    for part in [format!("CHECK ({open}x > 0{close})"), format!("x DEFAULT {open}1{close}")] {
        let definition = format!("{POSTGRES}CREATE TABLE t ({part})");
        let t = made_by("CREATE TABLE t (x INTEGER)", definition);
        assert_eq!(left_out(&[t], Engine::Sqlite).len(), 1);
    }
}

/// What another machine says made its table is carried only as far as it is known to be harmless.
#[test]
fn expressions_of_another_machine_call_only_known_functions() {
    let sql = "CREATE TABLE t (id INTEGER PRIMARY KEY, x TEXT)";
    for (default, is_carried) in [
        ("lower('X'::text)", true),
        ("now()", true),
        ("pg_read_file('/etc/passwd'::text)", false),
        ("public.lower('X'::text)", false),
        ("\"lower\"('X')", false),
        ("(SELECT 1)", false),
        ("'x'::regclass::oid > 0", false),
    ] {
        let t = made_by(sql, format!("{POSTGRES}CREATE TABLE t (x DEFAULT ({default}))"));
        assert_eq!(default_of(&t, "x", Engine::Postgres).is_some(), is_carried, "{default}");
    }
    for (declared, is_type) in [
        ("timestamp(3) without time zone", true),
        ("text[]", true),
        ("numeric(10, 2)", true),
        ("interval day to second(3)", true),
        ("mood", false),
        ("text, y text", false),
        ("text DEFAULT pg_sleep(9)", false),
    ] {
        let own = own_type(declared, Engine::Postgres);
        assert_eq!(own.as_deref(), is_type.then_some(declared), "{declared}");
    }
}

#[test]
fn only_the_name_of_a_user_defined_type_passes_as_a_cast() {
    for (declared, suffix, is_carried) in [
        ("mood", "", true),
        ("mood", "[]", true),
        ("shop.\"Mood\"", "", true),
        ("geometry", "(Point, 4326)", true),
        ("text || own_function()", "", false),
        ("text || (SELECT 1)", "", false),
        ("text; COMMIT", "", false),
        ("", "regclass", false),
    ] {
        let sql = format!("{POSTGRES}CREATE TABLE t (x DEFAULT ('a'::{declared}{suffix}))");
        let mut t = made_by("CREATE TABLE t (x TEXT)", sql);
        let definition = TypeDefinition::Enum(Vec::new());
        let types = vec![UserType { name: "mood".into(), declared: declared.into(), definition }];
        t.details = Some(TableDetails { types, fidelity: Fidelity::Full, ..Default::default() });
        let default = default_of(&t, "x", Engine::Postgres);
        assert_eq!(default.is_some_and(|it| it.contains("::")), is_carried, "{declared}");
    }
}

#[test]
fn references_say_what_happens_to_children() {
    let t = table(
        "CREATE TABLE p (id INTEGER PRIMARY KEY); CREATE TABLE t (id INTEGER PRIMARY KEY, a INT NOT NULL DEFAULT 1 \
            REFERENCES p ON DELETE SET DEFAULT, b INT, c INT, \
            FOREIGN KEY (b) REFERENCES p (id) ON DELETE CASCADE ON UPDATE SET NULL, FOREIGN KEY (c) REFERENCES p)",
    );
    let actions = |to: Engine, column: &str| {
        let key = t.foreign_keys.iter().find(|key| key.columns == [column]).unwrap();
        Carried::of(&t, to).actions(key).join(" ")
    };
    assert_eq!(actions(Engine::Postgres, "a"), "ON DELETE SET DEFAULT");
    assert_eq!(actions(Engine::Mysql, "a"), "");
    assert_eq!(actions(Engine::Mysql, "b"), "ON DELETE CASCADE ON UPDATE SET NULL");
    assert_eq!(actions(Engine::Postgres, "c"), "");
    assert_eq!(default_of(&t, "a", Engine::Mysql).as_deref(), Some("1"));
}

/// PostgreSQL cut the names of two columns to one, and the table could not be made, or a name was another one then.
#[test]
fn names_that_would_be_cut_are_refused() {
    let of =
        |name: &str| [table(&format!("CREATE TABLE t (id INTEGER PRIMARY KEY, \"{name}\" TEXT)"))];
    let is_refused = |name: &str, to| check_names(&of(name), to).is_err();
    assert!(
        is_refused(&"ü".repeat(32), Engine::Postgres)
            && !is_refused(&"ü".repeat(31), Engine::Postgres)
    );
    assert!(
        is_refused(&"ü".repeat(65), Engine::Mysql) && !is_refused(&"ü".repeat(64), Engine::Mysql)
    );
    assert!(!is_refused(&"ü".repeat(99), Engine::Sqlite));
}
