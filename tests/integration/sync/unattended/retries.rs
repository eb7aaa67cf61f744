//! Held rows are retried by themselves, and large ones give way.

use std::sync::atomic::Ordering::SeqCst;

use super::{Shop, numbers};
use crate::support::thin_line::ThinLine;
use crate::support::{mariadb, postgres, wait_until};

const ORDERS: &str = "CREATE TABLE orders (id INTEGER PRIMARY KEY, total INTEGER, v INTEGER); INSERT INTO orders VALUES (1, 1, 1)";

#[test]
#[ignore = "it waits for retries: ./test --ci"]
fn rows_arrive_after_a_central_constraint_is_dropped() {
    let centres = [
        postgres::Server::get().map(|it| it.database()),
        mariadb::Server::get().map(|it| it.database()),
    ];
    for (centre, options) in centres.into_iter().flatten().zip(["", "--version-column orders=v"]) {
        let shop = Shop::new(ORDERS).with_centre(centre).behind_gateway();
        shop.sync(0, options);
        shop.at_centre("ALTER TABLE orders ADD CONSTRAINT small CHECK (total < 10); ALTER TABLE orders ADD CONSTRAINT positive CHECK (total > 0)");
        shop.at_site(&format!(
            "INSERT INTO orders SELECT i, CASE WHEN i <= 20 THEN 50 ELSE -1 END, i FROM {}",
            numbers(2, 40)
        ));
        let sync = shop.follow(options);
        wait_until("the rows are held", || shop.record()["held"] == 39);
        shop.at_centre("ALTER TABLE orders DROP CONSTRAINT small");
        shop.wait_for("orders", 20);
        drop(sync);

        shop.at_centre("ALTER TABLE orders DROP CONSTRAINT positive");
        shop.sync(0, options);
        assert_eq!(shop.count("orders"), 40);
    }
}

fn behind_line(mut shop: Shop) -> (Shop, std::sync::Arc<ThinLine>) {
    let line = ThinLine::to(shop.b.trim_start_matches("http://").parse().unwrap());
    shop.b = format!("http://127.0.0.1:{}", line.port);
    (shop, line)
}

#[test]
fn a_refused_batch_of_wide_rows_is_not_sent_again_for_each_halving() {
    let shop = Shop::new(&format!(
        "CREATE TABLE files (id INTEGER PRIMARY KEY, body BLOB); INSERT INTO files SELECT i, randomblob(50000) FROM {}",
        numbers(1, 40)
    ));
    shop.at_centre("CREATE TABLE files (shop TEXT NOT NULL, id INTEGER NOT NULL, body BLOB CHECK (length(body) < 9), PRIMARY KEY (shop, id))");
    let (shop, line) = behind_line(shop.behind_gateway());
    shop.sync(1, "");
    let sent = line.bytes.load(SeqCst);
    assert!(sent < 5 * 2_000_000, "{sent}");
}

#[test]
fn a_large_refused_row_is_not_sent_at_every_start() {
    let shop = Shop::new("CREATE TABLE files (id INTEGER PRIMARY KEY, body BLOB)");
    shop.at_centre("CREATE TABLE files (shop TEXT NOT NULL, id INTEGER NOT NULL, body BLOB CHECK (length(body) < 9), PRIMARY KEY (shop, id))");
    let (shop, line) = behind_line(shop.behind_gateway());
    shop.at_site("INSERT INTO files VALUES (1, randomblob(2000000)), (2, x'01')");
    shop.sync(1, "");
    let first = line.bytes.load(SeqCst);
    assert!((2_000_000..3_000_000).contains(&first), "{first}");
    shop.sync(1, "");
    shop.sync(1, "");
    assert!(line.bytes.load(SeqCst) - first < 100_000);
    assert_eq!(shop.count("files"), 1);
}

#[test]
#[ignore = "it waits for a slow line: ./test --ci"]
fn a_large_row_gives_way_to_other_rows_and_shows_its_progress() {
    let schema = "CREATE TABLE attachments (id INTEGER PRIMARY KEY, body BLOB); CREATE TABLE sales (id INTEGER PRIMARY KEY)";
    let (shop, line) = behind_line(Shop::new(schema).behind_gateway());
    shop.sync(0, "");
    line.is_thin.store(true, SeqCst);
    shop.at_site(
        "INSERT INTO attachments VALUES (1, randomblob(20000000)); INSERT INTO sales VALUES (1)",
    );
    let _sync = shop.follow("");
    shop.wait_for("sales", 1);
    shop.at_site("INSERT INTO sales VALUES (2)");
    shop.wait_for("sales", 2);
    assert_eq!(shop.count("attachments"), 0);
    assert!(shop.sites(1, "").contains("of its 20.0 MB have been sent"));

    line.is_thin.store(false, SeqCst);
    shop.wait_until_ok();
    let end = "SELECT hex(substr(body, 19999990)) FROM attachments";
    assert_eq!(shop.at_centre(end), shop.at_site(end));
}
