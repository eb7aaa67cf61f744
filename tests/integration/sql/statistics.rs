//! Every copy keeps the query planner's statistics, without an operator.

use super::answer;
use crate::support::peers::{Peer, Site, equal};
use crate::support::process::execute;
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

/// Without statistics SQLite chooses the last index, under which all rows have one key.
const SCHEMA: [&str; 3] = [
    "CREATE TABLE events (id INTEGER PRIMARY KEY, kind, who, note)",
    "CREATE INDEX by_who ON events (who)",
    "CREATE INDEX by_kind ON events (kind)",
];

const PLAN: &str = "EXPLAIN QUERY PLAN SELECT note FROM events WHERE kind = 0 AND who = 7";

fn fill(leader: &Peer, rows: usize) {
    for sql in SCHEMA {
        leader.sql(sql);
    }
    leader.sql(&format!(
        "INSERT INTO events SELECT value, 0, value, '' FROM generate_series(1, {rows})"
    ));
}

fn uses(node: &Peer, index: &str) -> bool {
    answer(node, PLAN).contains(index)
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn copies_analyze_tables_that_have_grown_and_indexes_that_are_new() {
    let site = Site::new();
    let leader = site.leader("lease = '3s'");
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    fill(&leader, 5000);
    equal(&[&leader, &follower]);
    let position = leader.status()["position"].take();
    let wait_for = |expected: &str| {
        let sql = "SELECT concat_ws(' ', tbl, idx, CAST(stat AS INTEGER)) FROM sqlite_stat1 \
        WHERE idx NOT NULL OR tbl = 't' ORDER BY 1";
        for node in [&leader, &follower] {
            wait_until("the selective index is chosen", || uses(node, "by_who"));
            wait_until(expected, || answer(node, sql) == expected);
        }
    };
    wait_for("events by_kind 5000, events by_who 5000, t 100");
    assert_eq!(leader.status()["position"], position, "statistics make no commit");

    leader.sql("INSERT INTO events SELECT value, 0, value, '' FROM generate_series(5001, 12000)");
    wait_for("events by_kind 12000, events by_who 12000, t 100");
    leader.sql("CREATE INDEX by_note ON events (note)");
    wait_for("events by_kind 12000, events by_note 12000, events by_who 12000, t 100");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_reader_in_memory_has_statistics_of_its_own() {
    let site = Site::new();
    let writer = site.start("a", "");
    fill(&writer, 5000);
    let backing = format!("sqlite:{}/main.db", writer.folder().display());
    let reader = site
        .start("b", &format!("role = 'reader'\nworking_copy = 'memory'\nbacking = {backing:?}"));
    wait_until("the selective index is chosen", || {
        uses(&reader, "by_who") && uses(&writer, "by_who")
    });
}

/// The table is too small to be analyzed unasked.
#[test]
fn analyze_reaches_followers_and_open_read_connections() {
    let site = Site::new();
    let leader = site.leader("");
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    fill(&leader, 500);
    equal(&[&leader, &follower]);
    assert!(uses(&leader, "by_kind") && uses(&follower, "by_kind"));

    follower.sql("ANALYZE");
    assert!(uses(&leader, "by_who"));
    wait_until("the follower has analyzed", || uses(&follower, "by_who"));

    // The number of rows stays, and so does the schema.
    leader.sql("UPDATE events SET kind = who, who = 7");
    leader.sql("ANALYZE events");
    assert!(uses(&leader, "by_kind"));
    wait_until("the follower has analyzed again", || uses(&follower, "by_kind"));
    equal(&[&leader, &follower]);
}

/// An idle follower of a cluster asks its leader only once a minute.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn followers_of_a_cluster_analyze_right_after_the_last_commit() {
    let voters = Voters::steady(&["[databases.main]"; 3]).started();
    for sql in SCHEMA {
        voters.group.write(0, sql);
    }
    voters
        .group
        .write(0, "INSERT INTO events SELECT value, 0, value, '' FROM generate_series(1, 5000)");
    for node in &voters.group.nodes {
        retry("the selective index is chosen", || {
            let plan = execute(node.listen, PLAN, &[])?.to_string();
            if plan.contains("by_who") { Ok(()) } else { Err(plan) }
        });
    }
}

/// The first 2,500 entries of the index `by_state` are distinct, and all others are equal.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn skewed_values_of_a_large_table_are_counted_exactly() {
    let site = Site::new();
    let leader = site.leader("lease = '3s'");
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    leader.sql("CREATE TABLE jobs (state)");
    leader.sql("CREATE INDEX by_state ON jobs (state)");
    leader.sql("INSERT INTO jobs SELECT iif(value <= 2500, value, 'pending') FROM generate_series(1, 20000)");
    let figures = "SELECT stat FROM sqlite_stat1 WHERE idx = 'by_state'";
    for node in [&leader, &follower] {
        let has_them = || {
            execute(node.listen, figures, &[])
                .is_ok_and(|rows| rows.to_string().contains("20000 8"))
        };
        wait_until("the index is measured", has_them);
    }
}

#[test]
fn what_applications_send_out_of_habit_works_every_time() {
    let site = Site::new();
    let leader = site.leader("");
    let follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    fill(&leader, 500);
    for node in [&leader, &follower, &leader, &follower] {
        for sql in ["PRAGMA optimize", "PRAGMA optimize = 0x10002", "ANALYZE sqlite_schema"] {
            node.sql(sql);
        }
    }
    assert!(uses(&leader, "by_who"));
    assert_eq!(leader.send(&["SELECT * FROM pragma_optimize"], "").code, "BLOCKED");
}
