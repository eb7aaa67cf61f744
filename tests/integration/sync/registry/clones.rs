//! A second source under one site is refused, but a restart, a restore and a move are not.

use std::fs;

use serde_json::json;

use super::{Company, NORTH, Running};
use crate::support::wait_until;

const CLONE: &str = "sync clone.db B --site site=north";

impl Company {
    fn clone_north(&self) {
        fs::copy(self.path("north.db"), self.path("clone.db")).unwrap();
        self.sql("clone.db", "UPDATE t SET note = 'clone' WHERE id = 1");
    }

    /// Puts the other copy at the same path on the same host, as on a clone of the whole machine.
    fn switch_machines(&self) {
        for (from, to) in [("north.db", "aside"), ("clone.db", "north.db"), ("aside", "clone.db")] {
            fs::rename(self.path(from), self.path(to)).unwrap();
        }
    }

    /// Without creation times, only a reboot gives a file another instance.
    fn can_switch_machines(&self) -> bool {
        self.path("north.db").metadata().unwrap().created().is_ok()
    }

    fn follow_north(&self, every: &str) -> Running {
        let running = self.spawn(&format!("{NORTH} --follow --every {every}"));
        wait_until("a round is reported", || self.first_listed()["problems"] == json!([]));
        running
    }
}

#[test]
fn a_clone_is_refused_and_listed_while_the_original_follows() {
    for company in [Company::new(), Company::with_gateway()] {
        company.clone_north();
        let _original = company.follow_north("200ms");
        company.expect(4, CLONE, "SITE_TAKEN");
        company.expect(4, &format!("{CLONE} --follow"), "SITE_TAKEN");
        company.expect(1, "sites B", "clone.db");
        company.sql("north.db", "UPDATE t SET note = 'later'");
        wait_until("the original continues", || company.note("north").unwrap() == "later");
        assert_eq!(company.first_listed()["problems"], json!(["second-source"]));
    }
}

/// Between two runs, a clone looks like a move. Only an operator knows which it is.
fn move_after_release(company: &Company, note: impl Fn() -> String) {
    let before = fs::read(company.path("north.db")).unwrap();
    company.clone_north();
    company.expect(0, NORTH, "");
    company.expect(4, CLONE, "--release");
    assert_eq!(note().trim(), "north");
    company.expect(0, NORTH, "");
    company.expect(0, "sites B --site site=north --release", "released");
    company.expect(1, "sites B", "released");
    company.expect(0, CLONE, "");
    company.expect(0, "sites B", "ok");
    company.expect(4, NORTH, "SITE_TAKEN");
    assert_eq!(note().trim(), "clone");
    assert!(fs::read(company.path("north.db")).unwrap() == before, "A was written");
    company.expect(0, "sites B --site site=north --forget", "forgotten");
    company.expect(1, "sites B", "no record");
    company.expect(4, NORTH, "SITE_TAKEN");
    assert_eq!(note().trim(), "clone");
    company.expect(1, "sites B", "second-source");
}

#[test]
fn a_site_moves_only_after_its_release() {
    for company in [Company::new(), Company::with_gateway()] {
        move_after_release(&company, || company.note("north").unwrap());
    }
}

/// Uses a server's database as the centre, and then as a site.
#[cfg(any(feature = "postgres", feature = "mysql"))]
fn on_server(url: &str, sql: impl Fn(&str) -> String) {
    sql(super::CENTRAL_TABLE);
    move_after_release(&Company { b: url.into(), ..Company::new() }, || sql("SELECT note FROM t"));

    sql("DROP TABLE t; CREATE TABLE t (id INTEGER PRIMARY KEY, note TEXT, v INTEGER)");
    let company = Company::new();
    // A new container has another ID too, but reaches the same running server.
    assert!(url.contains("127.0.0.1"), "{url}");
    for url in [url.to_owned(), url.replace("127.0.0.1", "localhost")] {
        company.expect(0, &format!("sync {url} B --site site=north"), "");
    }
    company.expect(4, NORTH, "SITE_TAKEN");
}

#[cfg(feature = "postgres")]
#[test]
fn postgres_keeps_records_and_identifies_itself() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let url = server.database();
    on_server(&url, |sql| server.sql(&url, sql));
}

#[cfg(feature = "mysql")]
#[test]
fn mariadb_keeps_records_and_identifies_itself() {
    let Some(server) = crate::support::mariadb::Server::get() else { return };
    let url = server.database();
    on_server(&url, |sql| server.sql(crate::support::mariadb::name_in(&url), sql));
}

#[test]
fn of_sources_that_start_together_only_one_gets_the_site() {
    let company = Company::new();
    for n in 0..4 {
        fs::copy(company.path("north.db"), company.path(format!("{n}.db"))).unwrap();
    }
    let syncs = [0, 1, 2, 3].map(|n| company.spawn(&format!("sync {n}.db B --site site=north")));
    let mut exits = syncs.map(|mut sync| sync.0.wait().unwrap().code().unwrap());
    exits.sort_unstable();
    assert_eq!(exits, [0, 4, 4, 4]);
}

#[test]
fn a_copy_at_the_same_path_is_refused_only_while_the_original_runs() {
    let company = Company::with_gateway();
    if !company.can_switch_machines() {
        return;
    }
    company.clone_north();
    let original = company.follow_north("1h");
    // A manual run beside --follow has the same source, and must leave its lease alone.
    company.expect(0, NORTH, "");
    company.switch_machines();
    company.expect(2, NORTH, "SITE_BUSY");
    assert_eq!(company.note("north").unwrap(), "north");
    company.expect(1, "sites B", "second-source");

    // After kill -9, the same copy is a restore, which does not wait for the hour.
    drop(original);
    company.expect(0, NORTH, "");
    assert_eq!(company.note("north").unwrap(), "clone");
    company.expect(0, "sites B", "ok");
}

/// The clone's first run looks like a restore. It changes a row whose version the original will not read again.
#[test]
fn cloned_machines_that_run_in_turns_are_found_and_the_rows_repaired() {
    let company = Company::with_gateway();
    if !company.can_switch_machines() {
        return;
    }
    let rows = "WITH RECURSIVE n (i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM n WHERE i < 3000) \
        INSERT INTO t SELECT -i, '', i FROM n";
    company.sql("north.db", rows);
    company.clone_north();
    let by_version = format!("{NORTH} --version-column t=v");
    company.expect(0, &by_version, "");
    company.switch_machines();
    company.expect(0, NORTH, "");
    company.switch_machines();
    company.expect(0, &by_version, "");
    assert_eq!(company.note("north").unwrap(), "north");
    company.expect(1, "sites B", "second-source");
    company.switch_machines();
    company.expect(4, NORTH, "another copy");
}

#[test]
fn a_site_continues_after_the_centre_is_restored() {
    let company = Company::new();
    drop(company.follow_north("1h"));
    fs::copy(company.path("central.db"), company.path("backup.db")).unwrap();
    company.sql("north.db", "UPDATE t SET note = 'later'");
    company.expect(0, NORTH, "");
    fs::rename(company.path("backup.db"), company.path("central.db")).unwrap();
    company.expect(0, NORTH, "");
    assert_eq!(company.note("north").unwrap(), "later");
}
