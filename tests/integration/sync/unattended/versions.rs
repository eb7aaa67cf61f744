//! A version column hides nothing until the walk comes by, and neither does a changed schema.

use super::{Shop, numbers};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_row_that_is_dated_ahead_hides_no_later_update() {
    for (kind, at) in [
        ("DATETIME", "datetime("),
        ("TEXT", "datetime("),
        ("INTEGER", "unixepoch("),
        ("REAL", "julianday("),
        ("INTEGER", "strftime('%Y%m%d%H%M%S', "),
        ("TEXT", "strftime('%Y%m%d%H%M%S', "),
        ("INTEGER", "621355968000000000 + 10000000 * unixepoch("),
    ] {
        let shop = Shop::new(&format!(
            "CREATE TABLE orders (id INTEGER PRIMARY KEY, state TEXT, changed {kind});
             INSERT INTO orders SELECT i, 'open', {at}'now', '-9 days', i || ' seconds') FROM {}",
            numbers(1, 2000)
        ))
        .behind_gateway();
        let options = "--version-column orders=changed --overlap 0s";
        shop.sync(0, options);
        shop.at_site(&format!("UPDATE orders SET changed = {at}'now', '+10 years') WHERE id = 5"));
        for _ in 0..3 {
            shop.sync(0, options);
        }
        shop.at_site(&format!(
            "UPDATE orders SET state = 'paid', changed = {at}'now') WHERE id BETWEEN 1001 AND 1050"
        ));
        shop.sync(0, options);
        assert_eq!(shop.count("orders WHERE state = 'paid'"), 50, "{kind} {at}");
    }
}

/// The saved position says that the last round ran tomorrow.
#[test]
fn a_clock_that_goes_back_causes_a_comparison() {
    let shop = Shop::new(&format!(
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, state TEXT, v INTEGER); INSERT INTO orders SELECT i, 'open', i FROM {}",
        numbers(1, 2000)
    ))
    .behind_gateway();
    let options = "--version-column orders=v --walk 1000d";
    shop.sync(0, options);
    shop.at_site("UPDATE orders SET state = 'paid' WHERE id = 1000");
    shop.sync(0, options);
    assert_eq!(shop.count("orders WHERE state = 'paid'"), 0);
    shop.at_centre("UPDATE _syncline_sync SET value = json_set(value, '$.walked_at', unixepoch() + 86400) WHERE name LIKE '%/position/%'");
    shop.sync(0, options);
    assert_eq!(shop.count("orders WHERE state = 'paid'"), 1);
}

#[test]
fn a_deleted_row_of_a_large_table_goes_at_once_and_frees_its_unique_value() {
    let shop = Shop::new(&format!(
        "PRAGMA journal_mode = WAL; CREATE TABLE people (id INTEGER PRIMARY KEY, email TEXT UNIQUE, v INTEGER);
         INSERT INTO people SELECT i, 'p' || i, i FROM {}",
        numbers(1, 12_000)
    ))
    .behind_gateway();
    let options = "--constraints --version-column people=v";
    shop.sync(0, options);
    shop.at_site(
        "DELETE FROM people WHERE id = 7000; INSERT INTO people VALUES (12001, 'p7000', 12001)",
    );
    shop.sync(0, options);
    assert_eq!(shop.at_centre("SELECT id FROM people WHERE email = 'p7000'"), "12001");
    shop.at_site(
        "DELETE FROM people WHERE id = 9000; INSERT INTO people VALUES (12002, 'new', 12002)",
    );
    shop.sync(0, options);
    assert_eq!((shop.count("people"), shop.count("people WHERE id = 9000")), (12_000, 0));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_renamed_column_or_table_is_a_problem_until_the_centre_acknowledges_it() {
    let shop = Shop::new(
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, total INTEGER); INSERT INTO orders VALUES (1, 10);
         CREATE TABLE customers (id INTEGER PRIMARY KEY); INSERT INTO customers VALUES (1)",
    )
    .behind_gateway();
    shop.sync(0, "");
    shop.at_centre("ALTER TABLE orders ADD reviewed INTEGER DEFAULT 0");
    shop.sync(0, "");
    assert!(shop.sites(0, "").contains(env!("CARGO_PKG_VERSION")));

    shop.at_site(
        "ALTER TABLE orders RENAME total TO amount; ALTER TABLE customers RENAME TO clients",
    );
    shop.sync(0, "");
    shop.sites(1, "--acknowledge orders.reviewed");
    for name in ["orders.total", "customers"] {
        assert!(shop.sites(1, "").contains(&format!("--acknowledge {name}")));
        shop.sites(0, &format!("--acknowledge {name}"));
        shop.sync(0, "");
    }
    shop.sites(0, "");

    shop.at_site("ALTER TABLE orders ADD total INTEGER");
    shop.sync(0, "");
    shop.at_site("ALTER TABLE orders DROP total");
    shop.sync(0, "");
    assert!(shop.sites(1, "").contains("orders.total"));
}

#[test]
fn an_excluded_table_may_be_dropped_on_both_sides() {
    let shop = Shop::new(
        "CREATE TABLE orders (id INTEGER PRIMARY KEY); CREATE TABLE faxes (id INTEGER PRIMARY KEY); INSERT INTO faxes VALUES (1)",
    );
    shop.sync(0, "");
    shop.at_site("DROP TABLE faxes; INSERT INTO orders VALUES (1)");
    shop.at_centre("DROP TABLE faxes");
    shop.sync(0, "--exclude faxes");
    assert_eq!(shop.count("orders"), 1);
}

#[test]
fn a_site_goes_on_without_a_version_column_that_an_upgrade_has_renamed() {
    let shop = Shop::new(
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, v INTEGER); INSERT INTO orders VALUES (1, 1)",
    );
    let options = "--version-column orders=v";
    shop.sync(0, options);
    shop.at_site("ALTER TABLE orders RENAME v TO version; INSERT INTO orders VALUES (2, 2)");
    assert!(shop.sync(0, options).contains("A no longer has the column v"));
    assert_eq!(shop.count("orders WHERE version = id"), 2);
    shop.sync(2, "--version-column orders=misspelled");
}
