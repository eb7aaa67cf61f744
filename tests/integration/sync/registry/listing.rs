//! `syncline sites`, and the gateway's metrics.

use std::fs;

use serde_json::json;

use super::{Company, NORTH, SOUTH, gateway_metrics};
use crate::support::sickness::assert_finding;
use crate::support::{SHIM, wait_until};

#[test]
fn problems_come_first_and_end_when_they_are_repaired() {
    for company in [Company::new(), Company::with_gateway()] {
        company.expect(0, &format!("{NORTH} --dry-run"), "");
        company.expect(1, "sites B", "no record of any site");
        company.expect(0, NORTH, "");
        company.sql(
            "south.db",
            "INSERT INTO t VALUES (2, 'bad', 2); CREATE TABLE u (id INTEGER PRIMARY KEY)",
        );
        company.expect(1, &format!("{SOUTH} --create"), "held");
        // A sync of another table must not hide the held row.
        company.expect(0, &format!("{SOUTH} --tables u"), "");
        company.expect(1, "sites B", "site=south: t has 1 held row");
        let first = company.first_listed();
        assert_eq!((&first["site"], &first["held"]), (&json!("south"), &json!(1)));
        assert!(first["last_comparison"].is_string(), "{first}");
        assert_finding(&first["findings"], "held", "site=south");
        company.expect(0, "sites B --site site=north", "1 site, no problems");

        company.sql("south.db", "UPDATE t SET note = 'good'");
        company.expect(0, SOUTH, "");
        company.expect(0, "sites B", "2 sites, no problems");
        company.expect(2, "sites B --site site=west --forget", "SITE_UNKNOWN");
        company.expect(0, "sites B --site site=south --forget", "");
        company.expect(0, "sites B", "1 site,");
        assert_eq!(company.note("south").unwrap(), "good");
    }
}

#[test]
fn a_site_that_cannot_read_its_database_reports_the_error() {
    let company = Company::with_gateway();
    company.expect(0, NORTH, "");
    company.expect(2, "sync \x1b[2Jgone.db B --site site=north", "ENDPOINT_NOT_FOUND");
    let text = company.expect(1, "sites B", "gone.db cannot be opened");
    assert!(!text.contains('\x1b'), "{text:?}");
    company.expect(0, NORTH, "");
    company.expect(0, "sites B", "ENDPOINT_NOT_FOUND");

    fs::write(company.path("north.db"), "").unwrap();
    assert!(!company.command(NORTH).output().unwrap().status.success());
    assert_eq!(company.first_listed()["problems"], json!(["error"]));
}

#[test]
fn a_paused_table_is_listed() {
    let company = Company::with_gateway();
    let _follow = company.spawn(&format!("{NORTH} --follow --every 200ms"));
    wait_until("the site is healthy", || company.first_listed()["problems"] == json!([]));
    company.sql("north.db", "CREATE TABLE later (id INTEGER PRIMARY KEY)");
    wait_until("the table is listed", || company.first_listed()["paused"] == json!(["later"]));
    company.expect(1, "sites B", "later is paused");
}

#[test]
fn a_site_with_a_wrong_clock_ages_by_the_central_clock() {
    let company = Company::with_gateway();
    for (sync, shift) in [(NORTH, "86400"), (SOUTH, "-86400")] {
        let mut sync = company.command(sync);
        sync.env("LD_PRELOAD", &*SHIM).env("SHIM_CLOCK_S", shift);
        assert!(sync.output().unwrap().status.success());
    }
    let text = company.expect(0, "sites B", "2 sites");
    assert!(!text.contains("future") && !text.contains("h ago"), "{text}");
    wait_until("north ages", || company.first_listed()["age_seconds"].as_u64() > Some(1));
    company.expect(1, "sites B --site site=north --max-age 1s", "overdue");
}

#[test]
fn metrics_survive_a_restart_of_the_gateway() {
    let text = gateway_metrics();
    for line in ["syncline_sites 2", r#"syncline_site_held_rows{site="site=south"} 1"#] {
        assert!(text.lines().any(|it| it == line), "no {line} in {text}");
    }
    let problems: Vec<_> =
        text.lines().filter(|it| it.starts_with("syncline_site_problem")).collect();
    assert_eq!(problems, [r#"syncline_site_problem{site="site=south",problem="held"} 1"#]);
}

#[test]
fn unreadable_records_are_not_good_news() {
    let company = Company::with_gateway();
    company.expect(0, NORTH, "");
    company.sql("central.db", "UPDATE _syncline_sync SET value = '?' WHERE name LIKE 'registry/%'");
    company.expect(5, "sites B", "STATE_CORRUPT");
    assert!(company.metrics().contains("\nsyncline_sites_up 0\n"));
}

#[test]
fn a_sync_of_other_tables_does_not_hide_an_error() {
    let company = Company::new();
    company.sql("north.db", "CREATE TABLE u (id INTEGER PRIMARY KEY)");
    company.expect(2, &format!("{NORTH} --tables u"), "MISSING_TABLE");
    for others in ["--tables t", "--exclude u"] {
        company.expect(0, &format!("{NORTH} {others}"), "");
        company.expect(1, "sites B", "(MISSING_TABLE)");
    }
    company.expect(0, &format!("{NORTH} --tables u --create"), "");
    company.expect(0, "sites B", "ok");

    company.expect(2, &format!("{NORTH} --tables typo"), "NO_SUCH_TABLE");
    company.expect(0, NORTH, "");
    company.expect(0, "sites B", "ok");
}

#[test]
fn a_table_that_only_other_sites_have_is_no_problem() {
    let company = Company::new();
    company.sql("south.db", "CREATE TABLE u (id INTEGER PRIMARY KEY); INSERT INTO u VALUES (1)");
    company.expect(0, &format!("{SOUTH} --create"), "");
    let _follow = company.spawn(&format!("{NORTH} --follow --every 1h"));
    wait_until("north has finished a round", || {
        let first = company.first_listed();
        first["site"] == "north" && first["last_round"].is_string()
    });
    company.expect(0, "sites B", "2 sites, no problems");
}
