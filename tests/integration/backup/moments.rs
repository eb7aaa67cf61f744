//! Random moments of a random history come back, compared with a plain SQLite that ran the same statements.

use std::collections::BTreeMap;

use rusqlite::Connection;

use super::{backup_to, contents, exported, succeed, version, wait_backed_up, written_by};
use crate::support::peers::Site;
use crate::support::{Random, retry, seed_asked_for, sized, wait_until};

fn random_statement(random: &mut Random) -> String {
    let table = random.pick(&["a", "b", "c"]);
    let number: u64 = random.below(12);
    let key = random.pick(&[
        "k INTEGER PRIMARY KEY",
        "k INTEGER PRIMARY KEY AUTOINCREMENT",
        "k TEXT NOT NULL PRIMARY KEY",
        "k",
    ]);
    match random.below(24) {
        0..=3 => format!("CREATE TABLE {table} ({key}, u UNIQUE, v)"),
        4 => format!("DROP TABLE {table}"),
        5 => format!("ALTER TABLE {table} ADD COLUMN c{number} DEFAULT {number}"),
        6 => format!("ALTER TABLE {table} RENAME TO {}", random.pick(&["a", "b", "c"])),
        7 => format!("CREATE INDEX i{number} ON {table} (v)"),
        8 => format!(
            "CREATE TRIGGER g{number} AFTER INSERT ON {table} BEGIN UPDATE {table} SET v = v + 1; END"
        ),
        9 => format!("CREATE VIEW w AS SELECT {number} AS n"),
        10 | 11 => format!("DELETE FROM {table} WHERE k = {number}"),
        12 | 13 => format!("UPDATE {table} SET v = v * 0.5 WHERE k < {number}"),
        14 => format!("UPDATE {table} SET u = -u"),
        _ => {
            let unique = random.below(20i64) - 10;
            format!("REPLACE INTO {table} (k, u, v) VALUES ({number}, {unique}, {number})")
        }
    }
}

#[test]
fn random_moments_come_back_as_files_and_in_the_running_database() {
    let seed = seed_asked_for().unwrap_or(30);
    let mut random = Random::new(seed);
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().display();
    let site = Site::new();
    let first = site.leader(&backup_to(folder.path()));
    let second = site.follower("b", &first, &backup_to(folder.path()));
    let nodes = [first, second];
    nodes[0].wait_counted(1);
    nodes[0].sql("DROP TABLE t");
    wait_backed_up(&nodes[0]);

    let twin = Connection::open_in_memory().unwrap();
    let mut truth = BTreeMap::new();
    let mut leader = 0;
    for turn in 1..=sized(80, 240, 600) {
        let sql = random_statement(&mut random);
        if twin.execute_batch(&sql).is_ok() {
            nodes[leader].sql(&sql);
            truth.insert(version(&nodes[leader]), contents(&twin));
        }
        if turn % 35 == 0 {
            leader = 1 - leader;
            retry("a promotion", || nodes[leader].promote(false).map_err(|it| it.to_string()));
            nodes[leader].wait_counted(1);
        }
    }
    wait_backed_up(&nodes[leader]);
    assert!(succeed(&format!("backup list {place}")).contains(" 1 snapshot "));

    let versions: Vec<u64> = truth.keys().copied().collect();
    for _ in 0..sized(4, 25, 200) {
        let version = random.pick(&versions);
        let restore = format!("restore {place} --position {version}");
        assert_eq!(written_by(&restore), truth[&version], "seed {seed}, version {version}");
        succeed(&format!("{restore} --into http://{} --yes", nodes[leader].admin));
        wait_until("equal copies", || nodes[0].position() == nodes[1].position());
        assert_eq!(exported(&nodes[1 - leader]), truth[&version], "seed {seed}, version {version}");
    }
    wait_backed_up(&nodes[leader]);
    assert!(succeed(&format!("backup verify {place}")).starts_with("intact"));
}
