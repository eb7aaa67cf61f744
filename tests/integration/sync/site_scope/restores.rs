//! The schemas and changes that sites have after a restore, in tables that `--create` made.

use syncline_sync::endpoint::Engine;

use super::{Centre, SOURCE};
use crate::support::program::exit_and_text;

const SITE: &[&str] = &["--site", "site=a", "--create", "--constraints", "--yes"];
const SHOP: &str = "CREATE TABLE customers (id INTEGER PRIMARY KEY, email TEXT NOT NULL UNIQUE); \
    CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER NOT NULL \
        REFERENCES customers ON DELETE CASCADE ON UPDATE CASCADE); \
    INSERT INTO customers VALUES (1, 'ann'), (2, 'bob'); INSERT INTO orders VALUES (7, 1), (8, 2)";
const RENUMBER: &str = "PRAGMA foreign_keys = ON; UPDATE customers SET id = id + 2";

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_unique_value_moves_to_another_id_with_its_children() {
    for centre in Centre::of_each_engine() {
        centre.run(0, "sync", &centre.source("a", SHOP), SITE);
        centre.run(0, "sync", &centre.source("b", SHOP), &["--site", "site=b"]);
        centre.execute("ALTER TABLE orders ADD own int; UPDATE orders SET own = id");
        centre.run(0, "sync", &centre.source("a", RENUMBER), SITE);
        let customers = centre.rows("site, id, email", "customers");
        assert_eq!(customers, ["a 3 ann", "a 4 bob", "b 1 ann", "b 2 bob"]);
        let orders = centre.rows("site, customer, own", "orders");
        assert_eq!(orders, ["a 3 7", "a 4 8", "b 1 7", "b 2 8"]);
    }
}

#[test]
fn a_row_whose_child_is_refused_keeps_its_unique_value() {
    let Some(centre) = Centre::new(Engine::Postgres) else { return };
    centre.run(0, "sync", &centre.source("a", SHOP), SITE);
    centre.execute("ALTER TABLE orders ADD CHECK (customer <> 4)");
    centre.run(1, "sync", &centre.source("a", RENUMBER), SITE);
    assert_eq!(centre.rows("id, email", "customers"), ["2 bob", "3 ann"]);
}

#[test]
fn a_held_row_does_not_wait_for_itself() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    let schema = "CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT UNIQUE, boss INTEGER REFERENCES t); \
        INSERT INTO t VALUES (1, 'ann', 1)";
    centre.run(0, "sync", &centre.source("a", schema), SITE);
    centre.run(0, "sync", &centre.source("a", "UPDATE t SET id = 2, boss = 2"), SITE);
    assert_eq!(centre.rows("id, name, boss", "t"), ["2 ann 2"]);
}

#[test]
fn a_single_run_reports_a_table_that_the_site_has_lost() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    centre.run(0, "sync", &centre.source("a", &format!("{SHOP}; {SOURCE}")), SITE);
    let a = centre.source("a", "DROP TABLE orders");
    centre.run(0, "sync", &a, SITE);
    let (code, text) = exit_and_text(&["sites", &centre.address]);
    assert!(code == 1 && text.contains("orders"), "{text}");
    assert_eq!(exit_and_text(&["sites", &centre.address, "--site", "site=a", "--forget"]).0, 0);
    centre.run(0, "sync", &a, &["--site", "site=a", "--exclude", "orders"]);
    let (code, text) = exit_and_text(&["sites", &centre.address]);
    assert_eq!(code, 0, "{text}");
}

#[test]
fn a_null_in_the_primary_key_does_not_reset_central_columns() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    let schema = "CREATE TABLE t (k TEXT PRIMARY KEY, v INTEGER); INSERT INTO t VALUES ('x', 1)";
    centre.run(0, "sync", &centre.source("a", schema), SITE);
    centre.execute("ALTER TABLE t ADD own int; UPDATE t SET own = 9");
    let a = centre.source("a", "UPDATE t SET v = 2; INSERT INTO t VALUES (NULL, 0), (NULL, 0)");
    centre.refuses("KEYS_DIFFER", "sync", &a, SITE);
    centre.run(0, "sync", &centre.source("a", "DELETE FROM t WHERE k IS NULL"), SITE);
    assert_eq!(centre.rows("k, v, own", "t"), ["x 2 9"]);
}

#[test]
fn text_may_refer_to_an_integer() {
    let Some(centre) = Centre::new(Engine::Postgres) else { return };
    let schema =
        format!("{SOURCE}; CREATE TABLE c (t TEXT REFERENCES t); INSERT INTO c VALUES ('2')");
    centre.run(0, "sync", &centre.source("a", &schema), SITE);
    assert_eq!(centre.rows("v", "c JOIN t ON t.id = c.t"), ["20"]);
}

#[test]
fn the_site_column_takes_only_its_own_length_from_a_mysql_key() {
    let Some(source) = Centre::new(Engine::Mysql) else { return };
    let centre = Centre::new(Engine::Mysql).unwrap();
    source.execute(
        "CREATE TABLE t (url varchar(700) PRIMARY KEY, n int, KEY (n, url)); \
         INSERT INTO t VALUES (repeat('u', 640), 1)",
    );
    centre.run(0, "sync", &source.address, SITE);
    assert_eq!(centre.rows("length(url)", "t"), ["640"]);
}
