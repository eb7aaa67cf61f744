//! A site reads and changes only its own rows.

use std::process::Stdio;
use std::sync::Barrier;

use syncline_base::change::ValueRef;
use syncline_sync::endpoint::{Batch, Engine, Key, Row, canon};

use super::{CENTRAL, Centre, SOURCE, plan_of};
use crate::support::program::command;
use crate::support::wait_until;

/// Two sites begin with the same rows. One swaps unique values, and deletes parents, children and keyless rows.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_site_changes_no_row_of_its_neighbour() {
    for centre in Centre::of_each_engine() {
        centre.execute(
            "CREATE TABLE p (id int NOT NULL, site varchar(9) NOT NULL, u int NOT NULL, note text, \
                PRIMARY KEY (id, site), UNIQUE (site, u)); \
             CREATE TABLE c (site varchar(9) NOT NULL, id int NOT NULL, p int, up int, PRIMARY KEY (site, id), \
                FOREIGN KEY (p, site) REFERENCES p (id, site) ON DELETE CASCADE, \
                FOREIGN KEY (site, up) REFERENCES c (site, id) ON DELETE CASCADE); \
             CREATE TABLE bag (site varchar(9) NOT NULL, v int)",
        );
        let schema = "CREATE TABLE p (id INTEGER PRIMARY KEY, u INTEGER NOT NULL); \
            CREATE TABLE c (id INTEGER PRIMARY KEY, p INTEGER REFERENCES p, up INTEGER REFERENCES c); \
            CREATE TABLE bag (v INTEGER); INSERT INTO p VALUES (1, 1), (2, 2), (3, 3); \
            INSERT INTO c VALUES (1, 1, NULL), (2, 3, 2), (3, 3, 2); INSERT INTO bag VALUES (7), (7)";
        centre.run(0, "sync", &centre.source("a", schema), &["--site", "site=a"]);
        centre.run(0, "sync", &centre.source("b", schema), &["--site", "site=b"]);
        centre.execute("UPDATE p SET note = concat(site, id)");
        let b = centre.source(
            "b",
            "DELETE FROM c WHERE id > 1; DELETE FROM p WHERE id = 3; UPDATE p SET u = 3 - u; \
             UPDATE c SET p = 2; DELETE FROM bag WHERE rowid = 1",
        );
        centre.run(1, "diff", &b, &["--site", "site=b"]);
        centre.run(0, "sync", &b, &["--site", "site=b", "--yes"]);
        assert_eq!(
            centre.rows("site, id, u, note", "p"),
            ["a 1 1 a1", "a 2 2 a2", "a 3 3 a3", "b 1 2 b1", "b 2 1 b2"]
        );
        assert_eq!(centre.rows("site, id, p", "c"), ["a 1 1", "a 2 3", "a 3 3", "b 1 2"]);
        assert_eq!(centre.rows("site, v", "bag"), ["a 7", "a 7", "b 7"]);
        centre.run(0, "diff", &b, &["--site", "site=b"]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn conditions_and_the_delete_guard_see_only_the_site() {
    for centre in Centre::of_each_engine() {
        centre.execute(CENTRAL);
        let others: Vec<_> = (1..=500).map(|id| format!("('big', {id}, 0)")).collect();
        centre.execute(&format!("INSERT INTO t VALUES {}", others.join(", ")));
        let a = centre.source("a", SOURCE);
        centre.run(0, "sync", &a, &["--site", "site=a"]);
        centre.run(0, "diff", &a, &["--site", "site=a", "--where", "t:id = 1) OR (id > 1"]);
        centre.source("a", "DELETE FROM t");
        let text =
            centre.run(4, "sync", &a, &["--site", "site=a", "--max-delete", "20%", "--json"]);
        assert!(text.contains("TOO_MANY_DELETES"), "{text}");
        assert_eq!(centre.rows("count(*)", "t"), ["502"]);
    }
}

/// An upgraded site has added a column and a table, and the centre has tables of its own.
#[test]
fn the_schema_of_others_is_no_difference() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    centre.execute(&format!(
        "{CENTRAL}; ALTER TABLE t ADD w int; CREATE TABLE later (site text, v int); \
         CREATE TABLE staff (id int); CREATE TABLE shops (site text); INSERT INTO shops VALUES ('old')"
    ));
    let upgrade = "ALTER TABLE t ADD w INT DEFAULT 5; CREATE TABLE later AS SELECT v FROM t";
    let new = centre.source("new", &format!("{SOURCE}; {upgrade}"));
    let old = centre.source("old", SOURCE);
    centre.run(0, "sync", &new, &["--site", "site=new"]);
    centre.run(0, "sync", &old, &["--site", "site=old"]);
    centre.run(0, "diff", &old, &["--site", "site=old"]);
    assert_eq!(centre.rows("site, w", "t WHERE id = 1"), ["new 5", "old"]);
    // The site's own rows of a table that it has dropped are a difference.
    centre.source("new", "DROP TABLE later");
    assert!(centre.run(1, "diff", &new, &["--site", "site=new"]).contains("later: only in B"));
}

/// With a shared position, the second site would skip the rows below the first site's version.
#[test]
fn sites_have_their_own_positions() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    centre.execute(CENTRAL);
    let a = centre.source("a", SOURCE);
    let state = centre.path("state.json");
    for site in ["site=a", "site=b"] {
        centre.run(0, "sync", &a, &["--site", site, "--version-column", "t=v", "--state", &state]);
    }
    assert_eq!(std::fs::read_to_string(state).unwrap().matches("/position/").count(), 2);
    assert_eq!(centre.rows("count(*)", "t"), ["4"]);
}

#[test]
fn a_configuration_file_names_the_site() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    centre.execute(CENTRAL);
    let (a, b) = (centre.source("a", SOURCE), &centre.address);
    let file = centre.path("sync.toml");
    std::fs::write(&file, format!("[[sync]]\na = {a:?}\nb = {b:?}\nsite = \"site=a\"\n")).unwrap();
    let mut sync = command(&["sync", "-c", &file]).stdout(Stdio::null()).spawn().unwrap();
    let arrived = std::panic::catch_unwind(|| {
        wait_until("the rows arrive", || centre.rows("site, id", "t") == ["a 1", "a 2"]);
    });
    sync.kill().unwrap();
    sync.wait().unwrap();
    arrived.unwrap();
}

#[test]
fn the_site_column_can_be_the_partition_key() {
    let Some(centre) = Centre::new(Engine::Postgres) else { return };
    centre.execute(
        "CREATE TABLE t (site int, id serial, v int, PRIMARY KEY (site, id)) PARTITION BY LIST (site); \
         CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1); CREATE UNIQUE INDEX ON t1 (v); \
         CREATE TABLE others PARTITION OF t DEFAULT",
    );
    let a = centre.source("a", SOURCE);
    centre.run(0, "sync", &a, &["--site", "site=1"]);
    centre.run(0, "sync", &a, &["--site", "site=2"]);
    centre.source("a", "DELETE FROM t WHERE id = 1; UPDATE t SET v = 21");
    centre.run(0, "sync", &a, &["--site", "site=1", "--yes"]);
    assert_eq!(centre.rows("site, id, v", "t"), ["1 2 21", "2 1 10", "2 2 20"]);
    assert_eq!(centre.rows("is_called", "t_id_seq"), ["f"]);
    // Unlike the index of one site's partition, this index relates the rows of several sites.
    centre.execute("CREATE UNIQUE INDEX ON others (v)");
    centre.refuses("SITE_KEYS", "sync", &a, &["--site", "site=2"]);
}

fn row(id: i64, v: i64) -> (Key, Row) {
    let mut row = Row::new();
    canon::put_value(&mut row, ValueRef::Integer(id));
    canon::put_value(&mut row, ValueRef::Integer(v));
    (canon::encode_key([ValueRef::Integer(id)]), row)
}

/// The sites call the endpoint directly, so no retry of `sync` hides a deadlock or a serialization failure.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn concurrent_sites_do_not_abort_each_other() {
    for centre in Centre::of_each_engine() {
        centre.execute(CENTRAL);
        let views: Vec<_> = (0..6).map(|site| centre.view(&format!("site={site}"))).collect();
        let start = Barrier::new(views.len());
        std::thread::scope(|scope| {
            for mut view in views {
                let start = &start;
                scope.spawn(move || {
                    start.wait();
                    let plan = &plan_of(&mut *view, "t");
                    for round in 0..10 {
                        let puts: &Vec<_> = &(round..round + 20).map(|id| row(id, round)).collect();
                        let deletes = &[row(round - 1, 0).0];
                        let state = &[("position".to_owned(), Some(round.to_string()))];
                        view.apply(&Batch { plan, puts, deletes, state }).unwrap();
                    }
                });
            }
        });
        assert_eq!(centre.rows("count(*), min(id), min(v)", "t"), ["120 9 9"]);
    }
}

/// A client that skips the checks before a sync still cannot reach the rows of a site with a similar value.
#[test]
fn a_loose_collation_does_not_merge_sites() {
    for centre in Centre::of_each_engine() {
        let (before, text) = match centre.engine {
            Engine::Sqlite => ("", "text COLLATE NOCASE"),
            Engine::Postgres => ("CREATE EXTENSION citext;", "citext"),
            Engine::Mysql => ("", "varchar(9) COLLATE latin1_swedish_ci"),
        };
        centre.execute(&format!("{before} {}", CENTRAL.replace("varchar(9)", text)));
        centre.run(0, "sync", &centre.source("a", SOURCE), &["--site", "site=Köln"]);
        let b = centre.source("b", SOURCE);
        centre.refuses("SITE_VALUE", "sync", &b, &["--site", "site=köln", "--yes"]);
        let mut view = centre.view("site=köln");
        let plan = &plan_of(&mut *view, "t");
        assert_eq!(view.count(plan).unwrap(), Some(0));
        view.apply(&Batch { plan, puts: &[], deletes: &[row(1, 0).0], state: &[] }).unwrap();
        view.apply(&Batch { plan, puts: &[row(2, 0)], deletes: &[], state: &[] }).unwrap_err();
        assert_eq!(centre.rows("site, id, v", "t"), ["Köln 1 10", "Köln 2 20"]);
    }
}
