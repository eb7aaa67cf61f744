//! What a site's rounds notice and report, and what that costs.

use super::{Company, NORTH, SOUTH};
use crate::support::retry;

const ADD_ROWS: &str = "WITH RECURSIVE n (i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM n WHERE i < 3000) \
    INSERT INTO t SELECT i, 'north', i FROM n";

#[test]
fn an_idle_site_restores_a_row_that_the_centre_has_lost() {
    let company = Company::with_gateway();
    company.sql("north.db", ADD_ROWS);
    let _sync = company.spawn(&format!("{NORTH} --version-column t=v --follow --every 50ms"));
    retry("the first round ends", || {
        let site = company.first_listed();
        site["last_round"].is_string().then_some(()).ok_or(site.to_string())
    });
    company.sql("central.db", "DELETE FROM t WHERE id = 1");
    retry("the row returns", || company.note("north").ok_or("no row".to_owned()));
}

#[test]
fn counts_with_thousands_separators_are_aligned_to_the_right() {
    let company = Company::new();
    company.sql("north.db", ADD_ROWS);
    let printed = company.expect(0, NORTH, "").to_lowercase();
    let end_of =
        |word: &str| printed.lines().find_map(|line| line.find(word)).unwrap() + word.len();
    assert_eq!(end_of("3,000"), end_of("inserted"), "{printed}");
}

#[test]
fn the_tables_of_other_sites_are_checked_together() {
    let company = Company::with_gateway();
    let round_trips_with = |tables: std::ops::Range<u32>| {
        for n in tables {
            let sql =
                format!("CREATE TABLE u{n} (id INTEGER PRIMARY KEY); INSERT INTO u{n} VALUES (1)");
            company.sql("south.db", &sql);
        }
        company.expect(0, &format!("{SOUTH} --create"), "");
        company.expect(0, NORTH, "");
        let printed = company.expect(0, &format!("{NORTH} --json"), "");
        let summary: serde_json::Value =
            serde_json::from_str(printed.lines().last().unwrap()).unwrap();
        summary["round_trips"].as_u64().expect(&printed)
    };
    assert_eq!(round_trips_with(0..1), round_trips_with(1..10));
    company.expect(0, "sites B", "no problems");
}

/// The first lock stops the round's writes, and the second stops its reads.
#[cfg(feature = "postgres")]
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_site_reports_a_lock_while_its_round_still_waits() {
    use crate::support::wait_until;

    let Some(server) = crate::support::postgres::Server::get() else { return };
    for mode in ["SHARE", "ACCESS EXCLUSIVE"] {
        let centre = server.database();
        server.sql(&centre, super::CENTRAL_TABLE);
        let mut company = Company::new();
        company.start_gateway_for(&centre, "");
        company.expect(0, NORTH, "");
        company.sql("north.db", ADD_ROWS);

        let lock = format!("BEGIN; LOCK t IN {mode} MODE; SELECT pg_sleep(300)");
        let url = centre.clone();
        let holder = std::thread::spawn(move || server.sql_by(server.address(), &url, &lock));
        let sleeper =
            "FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";
        wait_until("the table is locked", || {
            server.sql(&centre, &format!("SELECT count(*) {sleeper}")).trim() == "1"
        });
        let mut sync = company.spawn(NORTH);
        wait_until("the site reports the lock", || {
            company.first_listed()["problems"][0] == "error"
        });
        company.expect(1, "sites B", "ENDPOINT_BUSY");

        server.sql(&centre, &format!("SELECT pg_terminate_backend(pid) {sleeper}"));
        holder.join().unwrap();
        assert!(sync.0.wait().unwrap().success(), "{mode}");
        company.expect(0, "sites B", "no problems");
    }
}
