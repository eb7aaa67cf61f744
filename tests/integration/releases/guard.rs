//! What a centre remembers of its sites' delete guards. Each site had 250 rows.
//!
//! | site | has deleted | the centre has stored |
//! | --- | --- | --- |
//! | `approved` | 150 rows, which wait | the question, and an operator's approval |
//! | `stopped` | 150 rows, which wait | the question, and the number of rows at the stop |
//! | `shrinking` | 60 rows, which were allowed | the losses of that day |

use std::fs;
use std::path::Path;

use serde_json::json;

use super::{Folder, copy_data, fixture_to_write, fixtures};
use crate::support::files::Run;

const SITES: [&str; 3] = ["approved", "stopped", "shrinking"];

#[test]
fn approvals_and_stopped_guards_open_and_go_on() {
    if let Some(fixture) = fixture_to_write("guard") {
        write_fixture(&fixture);
    }
    for fixture in fixtures("guard") {
        let folder = Folder::copy_of(&fixture);
        pass_for_the_same_sites_and_day(&folder);
        let sites = folder.run("sites central.db --site site=stopped --json").lines();
        let question = json!([{"table": "t", "rows": 250, "deletes": 150, "updates": 0}]);
        assert_eq!(sites[0]["waiting"], question);

        sync(&folder, "approved").exits(0);
        // The guard would allow the first change if it had forgotten the stop.
        change(&folder, "stopped", &insert_rows(101, "other"));
        change(&folder, "shrinking", "DELETE FROM t WHERE id > 130");
        for site in ["stopped", "shrinking"] {
            let refusal = sync(&folder, site).exits(4).err();
            assert!(refusal.contains("TOO_MANY_DELETES"), "{site}: {refusal}");
        }
        assert_eq!(SITES.map(|site| first_rows(&folder, site)), [100, 250, 190]);
    }
}

fn write_fixture(fixture: &Path) {
    let folder = Folder::for_previous();
    for (site, (left, exit)) in SITES.into_iter().zip([(100, 4), (100, 4), (190, 0)]) {
        change(&folder, site, "CREATE TABLE t (id INTEGER PRIMARY KEY, note TEXT)");
        change(&folder, site, &insert_rows(1, "first"));
        sync(&folder, site).exits(0);
        change(&folder, site, &format!("DELETE FROM t WHERE id > {left}"));
        sync(&folder, site).exits(exit);
    }
    folder.run("sites central.db --site site=approved --approve").exits(0);
    copy_data(folder.dir.path(), fixture);
}

/// The state belongs to the sites' paths and inodes, and a part of it lasts only for a day. An upgrade changes neither.
/// So this learns the copies' identities from an empty centre, and writes them and today's date into the stored one.
fn pass_for_the_same_sites_and_day(folder: &Folder) {
    let recorded = SITES.map(|site| identity(folder, site));
    fs::rename(folder.path("central.db"), folder.path("stored.db")).unwrap();
    let current = SITES.map(|site| {
        sync(folder, site).exits(0);
        identity(folder, site)
    });
    fs::rename(folder.path("stored.db"), folder.path("central.db")).unwrap();

    let centre = folder.open("central.db");
    for (old, new) in recorded.concat().into_iter().zip(current.concat()) {
        let sql = "UPDATE _syncline_sync SET name = replace(name, ?1, ?2), value = replace(value, ?1, ?2)";
        centre.execute(sql, [old, new]).unwrap();
    }
    let sql = "UPDATE _syncline_sync SET value = json_replace(value, \
               '$.questions[0].approval.at', unixepoch()) WHERE json_valid(value)";
    centre.execute(sql, []).unwrap();
}

/// The instance of the site's file, and the hash of its path in the names of its entries.
fn identity(folder: &Folder, site: &str) -> [String; 2] {
    let sql = "SELECT record.value ->> '$.ownership.owner.instance', substr(entry.name, 39, 16) \
               FROM _syncline_sync record JOIN _syncline_sync entry \
               ON entry.name LIKE 'site/' || substr(record.name, 10) || '/________________/%' \
               WHERE record.name LIKE 'registry/%' AND instr(record.value, '\"site=' || ?1 || '\"')";
    folder.open("central.db").query_row(sql, [site], |it| Ok([it.get(0)?, it.get(1)?])).unwrap()
}

fn insert_rows(first: u32, note: &str) -> String {
    format!(
        "WITH RECURSIVE n (i) AS (SELECT {first} UNION ALL SELECT i + 1 FROM n WHERE i < 250) \
         INSERT INTO t SELECT i, '{note}' FROM n"
    )
}

fn change(folder: &Folder, site: &str, sql: &str) {
    folder.open(&format!("{site}.db")).execute_batch(sql).unwrap();
}

fn sync(folder: &Folder, site: &str) -> Run {
    folder.run(&format!("sync {site}.db central.db --site site={site} --create"))
}

/// How many of the site's original rows the centre has.
fn first_rows(folder: &Folder, site: &str) -> u32 {
    let sql = "SELECT count(*) FROM t WHERE site = ?1 AND note = 'first'";
    folder.open("central.db").query_row(sql, [site], |row| row.get(0)).unwrap()
}
