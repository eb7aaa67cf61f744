//! Values that B computes itself.

use super::{Database, expect, sqlite};

const SCHEMA: &str =
    "CREATE TABLE stock (id int PRIMARY KEY, n int); INSERT INTO stock VALUES (1, 5);
    CREATE TABLE sales (id int PRIMARY KEY)";

#[test]
fn a_table_that_only_a_trigger_or_rule_changed_is_repaired() {
    let effect = "UPDATE stock SET n = n - 1";
    let servers = [
        Database::postgres(&format!(
            "{SCHEMA}; CREATE RULE sold AS ON DELETE TO sales DO ALSO {effect}"
        )),
        Database::mariadb(&format!(
            "{SCHEMA}; CREATE TRIGGER sold AFTER DELETE ON sales FOR EACH ROW {effect}"
        )),
    ];
    let directory = tempfile::tempdir().unwrap();
    let a = sqlite(&directory, SCHEMA);
    for b in servers.into_iter().flatten() {
        b.sql("INSERT INTO sales VALUES (1)");
        expect(0, &["sync", &a, &b.url]);
        assert_eq!(b.sql("SELECT n FROM stock"), "5");
    }
}

#[test]
fn a_column_that_only_b_generates_is_not_called_missing() {
    let Some(b) = Database::postgres(
        "CREATE TABLE t (id int PRIMARY KEY, n int GENERATED ALWAYS AS (id) STORED)",
    ) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let a = sqlite(&directory, "CREATE TABLE t (id INTEGER PRIMARY KEY, n INT)");
    let output = expect(2, &["sync", &a, &b.url]);
    assert!(output.contains("t.n is a generated column in B"), "{output}");
    expect(0, &["sync", &a, &b.url, "--columns", "t.id"]);
}
