//! The delete guard, and its approval from the centre.

use serde_json::json;

use super::{Shop, numbers, run, sql};
use crate::support::program::command;
use crate::support::{postgres, wait_until};

const APPROVE: &str = "--site shop=north --approve";

fn shop_schema(price: u32, orders: u32) -> String {
    format!(
        "CREATE TABLE products (id integer PRIMARY KEY, price integer, v integer); CREATE TABLE orders (id integer PRIMARY KEY);
         CREATE TABLE cart (id integer PRIMARY KEY); INSERT INTO cart SELECT i FROM {};
         INSERT INTO products SELECT i, {price}, i FROM {}; INSERT INTO orders SELECT i FROM {} WHERE i <= {orders}",
        numbers(1, 6), numbers(1, 500), numbers(1, 1000)
    )
}

fn synced_shop(options: &str) -> Shop {
    let shop = Shop::new(&shop_schema(25, 1000)).behind_gateway();
    shop.sync(0, options);
    shop
}

fn wait_for_question(shop: &Shop, expected: serde_json::Value) {
    wait_until("the site asks", || shop.record()["waiting"] == expected);
}

#[test]
fn a_small_table_loses_rows_without_a_question_unless_the_limit_is_explicit() {
    let shop = synced_shop("");
    shop.at_site("DELETE FROM cart WHERE id <= 2; DELETE FROM orders WHERE id = 1000");
    assert!(shop.sync(4, "--max-delete 20%").contains("TOO_MANY_DELETES"));
    assert_eq!((shop.count("cart"), shop.count("orders")), (6, 1000));
    shop.sync(0, "");
    assert_eq!((shop.count("cart"), shop.count("orders")), (4, 999));
}

#[test]
fn a_busy_table_can_have_its_own_limit() {
    let shop = Shop::new(&format!(
        "CREATE TABLE jobs (id INTEGER PRIMARY KEY); INSERT INTO jobs SELECT i FROM {}",
        numbers(1, 250)
    ));
    shop.sync(0, "");
    shop.at_site("DELETE FROM jobs WHERE id <= 120");
    shop.sync(4, "");
    assert!(shop.sync(4, "--max-delete job=100%").contains("for job has no effect"));
    assert_eq!(shop.count("jobs"), 250);
    shop.sync(0, "--max-delete jobs=100%");
    assert_eq!(shop.count("jobs"), 130);
}

/// The updates have new versions, so a round would send them before it compares the other tables.
#[test]
fn updates_wait_in_every_table_and_new_rows_go_on_until_the_centre_approves() {
    let options = "--version-column products=v";
    let shop = synced_shop(options);
    shop.at_site("DELETE FROM orders WHERE id > 100; UPDATE products SET price = 0, v = v + 500 WHERE id <= 50");
    let _sync = shop.follow(options);
    wait_for_question(
        &shop,
        json!([
            {"table": "orders", "rows": 1000, "deletes": 900, "updates": 0},
            {"table": "products", "rows": 500, "deletes": 0, "updates": 50},
        ]),
    );
    shop.at_site("INSERT INTO orders VALUES (2000); INSERT INTO products VALUES (501, 7, 2000); DELETE FROM cart WHERE id = 1");
    shop.wait_for("orders", 1001);
    shop.wait_for("products", 501);
    assert_eq!((shop.count("products WHERE price = 25"), shop.count("cart")), (500, 6));
    let listed = shop.sites(1, "");
    assert!(
        listed.contains("orders waits with 900 deletes") && listed.contains("--approve"),
        "{listed}"
    );

    assert!(shop.sites(0, APPROVE).contains("900"));
    shop.wait_until_ok();
    assert_eq!(
        [shop.count("orders"), shop.count("products WHERE price = 0"), shop.count("cart")],
        [101, 50, 5]
    );
    shop.sites(1, APPROVE);
}

#[test]
fn new_rows_do_not_end_a_stop_but_the_missing_rows_do() {
    let shop = synced_shop("");
    shop.at_site("DELETE FROM orders WHERE id > 600; UPDATE products SET price = 0");
    shop.sync(4, "");
    shop.at_site(&format!(
        "DELETE FROM products WHERE id > 100; INSERT INTO orders SELECT i FROM {}",
        numbers(601, 1000)
    ));
    shop.sync(4, "");
    shop.at_site(&format!("INSERT INTO products SELECT i, 0, 0 FROM {}", numbers(101, 480)));
    assert!(
        shop.sync(4, "").contains("500 of 500 rows of products would be deleted or overwritten")
    );

    let _sync = shop.follow("");
    shop.at_site(&format!("INSERT INTO products SELECT i, 0, 0 FROM {}", numbers(1001, 4000)));
    shop.wait_for("products", 3500);
    shop.at_site("INSERT INTO cart VALUES (7)");
    shop.wait_for("cart", 7);
    assert_eq!(shop.count("products WHERE price = 25"), 500);

    shop.at_site(&format!(
        "REPLACE INTO products SELECT i, iif(i = 1, 26, 25), i FROM {}",
        numbers(1, 500)
    ));
    shop.wait_for("products WHERE price = 26", 1);
    shop.wait_until_ok();
}

#[test]
fn a_site_that_has_lost_a_table_overwrites_no_other_until_the_centre_approves() {
    let options = "--version-column products=v";
    let shop = synced_shop(options);
    shop.at_site("DROP TABLE orders; UPDATE products SET price = 0, v = v + 500");
    shop.sync(4, options);
    let sync = shop.follow(options);
    shop.at_site("INSERT INTO cart VALUES (7)");
    shop.wait_for("cart", 7);
    shop.at_site("INSERT INTO cart VALUES (8)");
    shop.wait_for("cart", 8);
    assert_eq!(shop.count("products WHERE price = 25"), 500);
    shop.sites(0, APPROVE);
    shop.wait_for("products WHERE price = 0", 500);

    wait_until("the site no longer asks", || {
        shop.record()["waiting"].as_array().is_none_or(Vec::is_empty)
    });
    shop.at_site("UPDATE products SET price = 1, v = v + 500");
    shop.wait_for("products WHERE price = 1", 500);
    drop(sync);
}

#[test]
fn an_approval_covers_only_its_counts_and_its_source_and_only_once() {
    let shop = synced_shop("");
    shop.at_site("DELETE FROM orders WHERE id > 600");
    shop.sync(4, "");
    shop.sites(0, APPROVE);
    shop.at_site("DELETE FROM orders WHERE id > 300");
    shop.sync(4, "");
    shop.sites(0, APPROVE);
    shop.at_site("UPDATE products SET price = 0");
    shop.sync(4, "");
    shop.sites(0, APPROVE);

    // A reinstalled site has the same changes, but nobody has approved them for that database.
    let reinstalled = shop.directory.path().join("new.db").display().to_string();
    sql(&reinstalled, &shop_schema(0, 300));
    std::fs::rename(reinstalled, &shop.site).unwrap();
    shop.sync(4, "");
    assert_eq!((shop.count("orders"), shop.count("products WHERE price = 25")), (1000, 500));
    shop.sites(0, APPROVE);
    shop.sync(0, "");
    assert_eq!((shop.count("orders"), shop.count("products WHERE price = 25")), (300, 0));

    shop.at_site("DELETE FROM orders WHERE id > 100");
    shop.sync(4, "");
}

#[test]
#[ignore = "it follows a server's log: ./test --ci"]
fn a_site_that_follows_its_log_waits_for_the_centre_too() {
    let Some(server) = postgres::Server::own() else { return };
    server.sql("postgres", "ALTER SYSTEM SET wal_level = logical");
    server.order("stop");
    server.order("start");
    let mut shop = Shop::new("");
    shop.site = server.database();
    let at_site = |sql: &str| server.sql(crate::support::mariadb::name_in(&shop.site), sql);
    at_site(&shop_schema(25, 1000));
    let sync = shop.follow("--log");
    shop.wait_until_ok();
    drop(sync);

    at_site("DROP TABLE products, orders, cart");
    at_site(&shop_schema(0, 100));
    let _sync = shop.follow("--log");
    wait_for_question(
        &shop,
        json!([
            {"table": "orders", "rows": 1000, "deletes": 900, "updates": 0},
            {"table": "products", "rows": 500, "deletes": 0, "updates": 500},
        ]),
    );
    at_site("INSERT INTO products VALUES (501, 7, 2000)");
    shop.wait_for("products", 501);
    at_site(&format!("INSERT INTO orders SELECT i FROM {}", numbers(2001, 7000)));
    shop.wait_for("orders", 6000);
    // The guard looks at a stopped table again after pauses that grow from a second.
    std::thread::sleep(std::time::Duration::from_secs(12));
    assert_eq!((shop.count("orders"), shop.count("products WHERE price = 25")), (6000, 500));
    shop.sites(0, APPROVE);
    shop.wait_for("orders", 5100);
    shop.wait_for("products WHERE price = 0", 500);
    shop.wait_until_ok();
}

#[test]
fn a_follower_without_a_centre_ends_when_the_guard_has_stopped_its_only_table() {
    let shop = Shop::new(&shop_schema(25, 1000));
    let sync = |options: &[&str]| {
        command(&[&["sync", &shop.site, &shop.centre, "--tables", "orders"], options].concat())
    };
    run(0, sync(&["--create"]));
    shop.at_site("DELETE FROM orders WHERE id > 100");
    assert!(run(4, sync(&["--follow"])).contains("TOO_MANY_DELETES"));
}

#[test]
fn updates_go_on_waiting_when_the_stopped_table_is_paused_for_another_reason() {
    let shop = synced_shop("");
    shop.at_site("DELETE FROM orders; UPDATE products SET price = 0");
    let _sync = shop.follow("");
    wait_until("the guard stops", || shop.record()["paused"] == json!(["orders"]));
    shop.at_site("ALTER TABLE orders ADD shop TEXT; INSERT INTO products VALUES (501, 7, 501)");
    wait_until("the other reason shows", || {
        shop.record()["tables"].to_string().contains("SITE_COLUMN")
    });
    shop.wait_for("products", 501);
    assert_eq!(shop.count("products WHERE price = 25"), 500);
}

#[test]
fn a_table_that_cannot_be_synced_does_not_hide_a_reinstall() {
    let shop = synced_shop("");
    shop.at_site(
        "UPDATE products SET price = 1; DROP TABLE orders;
         CREATE TABLE orders (id integer, line integer, PRIMARY KEY (id, line)); INSERT INTO orders VALUES (1, 1)",
    );
    let _follow = shop.follow("");
    wait_until("the site asks", || shop.record()["waiting"][0]["updates"] == 500);
    assert_eq!(shop.count("products WHERE price = 25"), 500);
}
