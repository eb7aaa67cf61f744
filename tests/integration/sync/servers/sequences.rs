//! Sequences that a column uses without OWNED BY.

use super::{Database, expect, sqlite};

#[test]
fn sequences_in_defaults_are_advanced_or_named() {
    let Some(b) = Database::postgres(
        "CREATE SEQUENCE shared; CREATE SEQUENCE \"it's\"; CREATE SEQUENCE down INCREMENT -1;
         CREATE SEQUENCE of_domain; CREATE SEQUENCE tens; CREATE SEQUENCE denied;
         CREATE DOMAIN code AS int DEFAULT nextval('of_domain');
         CREATE TABLE t (id int PRIMARY KEY DEFAULT nextval('shared'), n numeric DEFAULT nextval('\"it''s\"'),
            down int DEFAULT nextval('down')::int, code code, tens int DEFAULT nextval('tens') * 10,
            denied int DEFAULT nextval('denied'));
         CREATE TABLE u (id int PRIMARY KEY DEFAULT nextval('shared'));
         CREATE ROLE numberer LOGIN; GRANT ALL ON SCHEMA public TO numberer; GRANT ALL ON t, u TO numberer;
         GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO numberer; REVOKE UPDATE ON denied FROM numberer",
    ) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let a = sqlite(
        &directory,
        "CREATE TABLE t (id INTEGER PRIMARY KEY, n INT, down INT, code INT, tens INT, denied INT);
         INSERT INTO t VALUES (1, 1, -1, 1, 10, 1), (7, 20, -30, 40, 50, 60);
         CREATE TABLE u (id INTEGER PRIMARY KEY); INSERT INTO u VALUES (3)",
    );
    let output = expect(0, &["sync", &a, &b.url.replace("postgres@", "numberer@")]);
    b.sql("INSERT INTO t DEFAULT VALUES");
    assert_eq!(b.sql("SELECT * FROM t WHERE id > 7"), "8|21|-31|41|10|1");
    assert_eq!(output.matches("cannot advance").count(), 2, "{output}");
    assert!(output.contains("t.tens: ") && output.contains("t.denied: "), "{output}");
}
