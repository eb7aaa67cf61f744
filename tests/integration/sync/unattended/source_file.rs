//! A sync never keeps the application from writing its database.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use rusqlite::Connection;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::{DiffOptions, Event, Selection, SyncOptions, diff, sync_once};

use super::{Shop, numbers};
use crate::support::{postgres, wait_until};

/// Adds a sale without waiting for any lock, as often as the command reports progress. The command is then between two
/// requests to B.
fn sell(shop: &Shop, event: &Event<'_>, sales: &mut u64) {
    if matches!(event, Event::Comparing { .. } | Event::Progress { .. }) {
        let application = Connection::open(&shop.site).unwrap();
        application.busy_timeout(Duration::ZERO).unwrap();
        let sale = "PRAGMA synchronous = OFF; INSERT INTO sales (v) SELECT max(v) + 1 FROM sales";
        application.execute_batch(sale).expect("the file is not locked");
        *sales += 1;
    }
}

fn sales(rows: u32) -> Shop {
    Shop::new(&format!(
        "CREATE TABLE sales (id INTEGER PRIMARY KEY, v INTEGER); INSERT INTO sales SELECT i, i FROM {}",
        numbers(1, rows)
    ))
}

/// The small table is read as an excerpt, and the large one from a copy.
#[test]
fn the_application_writes_during_a_round_that_still_reads_one_snapshot() {
    for (rows, versions) in [(300, false), (300, true), (25_000, false), (25_000, true)] {
        let shop = sales(rows);
        let versions = Vec::from_iter(versions.then(|| ("sales".to_owned(), "v".to_owned())));
        let options = SyncOptions {
            create: true,
            selection: Selection { versions, ..Selection::default() },
            ..SyncOptions::default()
        };
        let (mut a, mut b) =
            (open(&shop.site, Access::Read).unwrap(), open(&shop.centre, Access::Write).unwrap());
        let mut total = u64::from(rows);
        for _ in 0..3 {
            let at_start = total;
            sync_once(&mut (&mut *a, &mut *b), &options, &AtomicBool::new(false), &mut |event| {
                sell(&shop, &event, &mut total)
            })
            .unwrap();
            assert!(total > at_start);
            assert_eq!(shop.count("sales"), at_start, "{rows} rows");
        }
        let before = total;
        diff(&mut (&mut *a, &mut *b), &DiffOptions::default(), &mut |event| {
            sell(&shop, &event, &mut total)
        })
        .unwrap();
        assert!(total > before);
    }
}

/// The excerpt of a large table has its recent rows, and a deleted old row makes the round start again with a copy.
#[test]
fn a_round_that_needs_more_than_its_excerpt_finds_the_rest() {
    let shop = sales(25_000).behind_gateway();
    shop.sync(0, "--version-column sales=v");
    shop.at_site(
        "DELETE FROM sales WHERE id IN (20000, 24999); INSERT INTO sales VALUES (30000, 30000)",
    );
    shop.sync(0, "--version-column sales=v");
    let sum = "SELECT sum(id) FROM sales";
    assert_eq!(shop.at_centre(sum), shop.at_site(sum));
}

#[test]
fn a_follower_leaves_its_server_during_a_long_pause() {
    let Some(server) = postgres::Server::get() else { return };
    let mut shop = Shop::new("");
    shop.site = server.database();
    shop.at_site("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)");
    let _sync = shop.follow("--every 10m");
    shop.wait_until_ok();
    let others = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
                  AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
    wait_until("the sync disconnects", || shop.at_site(others) == "0");
}
