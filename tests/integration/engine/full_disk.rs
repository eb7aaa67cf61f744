//! Under every preset, a node on a full disk shrinks its WAL, restarts and takes deletes, and so do its followers.
//!
//! Each node has a file system of 24 MiB, of which its reserve takes 6.

use std::fs;
use std::path::Path;

use rusqlite::Connection;
use syncline_cli::config::keys::{KEYS, Kind};

use crate::support::brokers::TestBroker;
use crate::support::client::run_on;
use crate::support::peers::{Peer, Site, TABLE};
use crate::support::process::{Node, execute};
use crate::support::sickness::{SmallDisk, health, wait_finding};
use crate::support::voters::{QUORUM, Voters};
use crate::support::{retry, wait_until};

const LIMITS: &str = "[limits]\nstatement = '1m'\n";

fn insert(rows: u32, value: &str) -> String {
    format!(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) \
         INSERT INTO t (v) SELECT {value} FROM n"
    )
}

/// The length of the longest WAL of a copy below `folder`.
fn longest_wal(folder: &Path) -> u64 {
    let length = |entry: fs::DirEntry| match entry.file_name().to_str().unwrap() {
        _ if entry.path().is_dir() => longest_wal(&entry.path()),
        name if name.starts_with("main") && name.ends_with("-wal") => {
            entry.metadata().map_or(0, |file| file.len())
        }
        _ => 0,
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(length).max().unwrap_or(0)
}

fn mount(folders: &[&Path]) -> Option<Vec<SmallDisk>> {
    let disks: Option<Vec<_>> = folders.iter().map(|folder| SmallDisk::mount(folder)).collect();
    if disks.is_none() {
        eprintln!("skipped: no file system can be mounted");
    }
    disks
}

/// Running nodes with an empty table in `main`. Clients write at the first.
struct Scene<'a> {
    nodes: Vec<&'a mut Node>,
    disks: &'a [SmallDisk],
    /// The program whose file is mirrored. It has a disk of its own.
    application: Option<Connection>,
}

impl Scene<'_> {
    fn attempt(&self, sql: &str) -> Result<(), String> {
        match &self.application {
            Some(file) => file.execute_batch(sql).map_err(|error| error.to_string()),
            None => run_on(self.nodes[0].listen, "main", sql, &[]).map(drop),
        }
    }

    /// It is repeated during an election, so it must have the same effect then.
    #[track_caller]
    fn write(&self, sql: &str) {
        retry(sql, || self.attempt(sql));
    }

    #[track_caller]
    fn wait_rows(&self, rows: u64) {
        for node in &self.nodes {
            retry(&format!("{} has {rows} rows", node.folder().display()), || {
                let found = run_on(node.listen, "main", "SELECT count(*) FROM t", &[])?.numbers();
                if found == [rows] { Ok(()) } else { Err(format!("{found:?}")) }
            });
        }
    }

    /// A mirror cannot refuse its application, which takes the rows back instead.
    #[track_caller]
    fn assert_refused(&self, sql: &str) {
        if self.application.is_some() {
            self.attempt(sql).unwrap();
            wait_finding(self.nodes[0], "disk-full");
            return self.write("DELETE FROM t WHERE id > 20");
        }
        // A leader ships a commit before it finds no room for it.
        let is_refusal =
            |error: &str| error.contains("DISK_FULL") || error.contains("disk is full");
        retry(sql, || match self.attempt(sql).expect_err("it cannot fit") {
            error if is_refusal(&error) => Ok(()),
            error => Err(error),
        });
    }

    fn add_row(&self, id: u64) {
        self.write(&format!("REPLACE INTO t VALUES ({id}, randomblob(100000))"));
    }

    /// The filler would get a reserve that is lent, as for the commit of an election.
    fn kill_without_loans(&mut self) {
        let disks = self.disks;
        let reserve =
            |disk: &SmallDisk| disk.folder().join("disk.reserve").metadata().unwrap().len();
        let are_whole = || disks.iter().all(|disk| reserve(disk) > 5 << 20);
        loop {
            wait_until("no reserve is lent", are_whole);
            self.nodes.iter_mut().for_each(|node| node.kill());
            if are_whole() {
                return;
            }
            self.nodes.iter_mut().for_each(|node| node.start());
        }
    }

    fn play(mut self) {
        // The rows are still in the WAL. The first statement is larger than the disk; the second fits into the WAL, but
        // its checkpoint would not fit.
        (1..=10).for_each(|id| self.add_row(id));
        self.wait_rows(10);
        let values = match self.application {
            Some(_) => vec![(7, "randomblob(1 << 20)")],
            None => vec![(40, "zeroblob(1 << 20)"), (7, "randomblob(1 << 20)")],
        };
        for (rows, value) in values {
            self.assert_refused(&insert(rows, value));
        }
        self.write("DELETE FROM t WHERE id > 10");
        (11..=20).for_each(|id| self.add_row(id));
        self.wait_rows(20);

        // Another program takes the rest, and also what the WAL gives back.
        self.disks.iter().for_each(SmallDisk::fill);
        for disk in self.disks {
            wait_until("the WAL shrinks", || longest_wal(disk.folder()) <= 256 << 10);
        }
        self.kill_without_loans();
        self.disks.iter().for_each(SmallDisk::fill);
        self.nodes.iter_mut().for_each(|node| node.start());
        self.wait_rows(20);

        for last in [15, 10, 5] {
            self.write(&format!("DELETE FROM t WHERE id > {last}"));
            // Whatever follows a commit is left to the next start.
            if last == 10 {
                self.nodes[0].kill();
                self.nodes[0].start();
            }
            self.wait_rows(last);
        }
        if self.application.is_none() {
            self.assert_refused(&insert(2, "randomblob(1 << 20)"));
        }

        self.disks.iter().for_each(SmallDisk::free);
        self.add_row(6);
        self.wait_rows(6);
    }
}

/// A writer, and a reader or a follower.
fn play_with_two_nodes(preset: &str) {
    let site = Site::new();
    let broker = ["relay", "writers"].contains(&preset).then(|| TestBroker::start("node").unwrap());
    let mut common = format!("preset = '{preset}'\n");
    if let Some(broker) = &broker {
        common += &format!("queue = '{}'\n", broker.url);
    }
    let application = (preset == "mirror").then(|| Connection::open(site.path("app.db")).unwrap());
    if let Some(application) = &application {
        application.execute_batch(&format!("PRAGMA journal_mode = WAL; {TABLE}")).unwrap();
        common += &format!("mirror.source = {:?}\n", site.path("app.db"));
    }
    let mut a = site.node("a", &format!("{common}acknowledge = 'disk'"));
    let role = match preset {
        "readers" => format!(
            "role = 'reader'\nworking_copy = 'disk'\nheal.check_every = '1s'\nbacking = 'sqlite:{}'",
            a.folder().join("main.db").display()
        ),
        _ => format!("role = 'follower'\nfollow = ['{}']", a.url()),
    };
    let mut b = site.node("b", &(common + &role));
    let Some(disks) = mount(&[a.folder(), b.folder()]) else { return };
    start(&mut a);
    if application.is_none() {
        retry(TABLE, || execute(a.listen, TABLE, &[]));
    }
    start(&mut b);
    Scene { nodes: vec![&mut a, &mut b], disks: &disks, application }.play();
}

fn start(node: &mut Peer) {
    node.reconfigure("[limits]\n", LIMITS);
    node.restart();
}

fn play_in_a_cluster(has_tenant: bool) {
    let settings = format!("{}{LIMITS}", if has_tenant { "" } else { QUORUM });
    let voters = Voters::configured(&[&*settings; 3]);
    let folders: Vec<_> = voters.group.nodes.iter().map(Node::folder).collect();
    let Some(disks) = mount(&folders) else { return };
    let mut voters = if has_tenant { voters.started_empty() } else { voters.started() };
    if has_tenant {
        voters.create(0, "main", &[0, 1, 2]);
        voters.write_to(0, "main", "DROP TABLE t");
    }
    voters.write_to(0, "main", TABLE);
    Scene { nodes: voters.group.nodes.iter_mut().collect(), disks: &disks, application: None }
        .play();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_full_disk_ends_under_every_preset_that_needs_no_votes() {
    let key = KEYS.iter().find(|key| key.path == "databases.*.preset").unwrap();
    let Kind::Choice(presets) = key.kind else { panic!("the preset is a choice") };
    std::thread::scope(|scope| {
        for preset in presets.iter().filter(|preset| **preset != "quorum") {
            let thread = std::thread::Builder::new().name((*preset).into());
            thread.spawn_scoped(scope, || play_with_two_nodes(preset)).unwrap();
        }
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_full_disk_ends_under_quorum() {
    play_in_a_cluster(false);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_full_disk_ends_for_a_tenant_under_quorum() {
    play_in_a_cluster(true);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_backing_file_on_another_disk_has_its_own_reserve() {
    let site = Site::new();
    let folder = site.path("backing");
    fs::create_dir(&folder).unwrap();
    let Some(disks) = mount(&[&folder]) else { return };
    let backing = format!("backing = 'sqlite:{}/main.db'", folder.display());
    let mut node = site.node("a", &format!("{backing}\nworking_copy = 'memory'"));
    start(&mut node);
    node.sql(TABLE);
    Scene { nodes: vec![&mut node], disks: &disks, application: None }.play();
}

/// The node gives back its WAL, so that a few bytes are free again. It used to call that `ok`.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_idle_node_on_a_full_disk_is_not_well_until_space_is_freed() {
    let site = Site::new();
    let mut node = site.node("a", "");
    let Some(disks) = mount(&[node.folder()]) else { return };
    start(&mut node);
    node.sql(TABLE);
    node.sql(&insert(10, "randomblob(100000)"));
    for _ in 0..2 {
        node.sql("UPDATE t SET v = randomblob(100000) WHERE id <= 3");
    }
    disks[0].fill();
    // Whatever the WAL has given back, one more mebibyte is no recovery.
    let filler = fs::File::options().write(true).open(node.folder().join("filler")).unwrap();
    filler.set_len(filler.metadata().unwrap().len() - (1 << 20)).unwrap();
    drop(filler);
    wait_until("the WAL shrinks", || longest_wal(node.folder()) <= 256 << 10);
    wait_finding(&node, "disk-tight");
    assert_eq!(health(&node)["grade"], "degraded");

    disks[0].free();
    wait_until("the node is well", || health(&node)["grade"] == "ok");
}

/// The disk is not low, because small writes still fit. But a delete needs more than is free.
#[test]
fn a_default_node_that_its_own_rows_have_filled_stops_starts_and_deletes() {
    let site = Site::new();
    let mut node = site.node("a", "");
    let Some(_disks) = mount(&[node.folder()]) else { return };
    start(&mut node);
    node.sql(TABLE);
    let row = insert(1, "randomblob(400000)");
    let mut refusals = 0;
    while refusals < 3 {
        let inserted = execute(node.listen, &row, &[]);
        refusals +=
            usize::from(inserted.inspect_err(|it| assert!(it.contains("DISK_FULL"))).is_err());
    }
    let rows = node.ids().len();
    assert!(rows > 15, "only {rows} rows fit");
    node.stop();
    node.restart();
    node.sql("DELETE FROM t WHERE id <= 7");
    assert_eq!(node.ids().len(), rows - 7);
}

#[test]
fn a_follower_takes_a_backlog_that_does_not_fit_as_one_batch() {
    let site = Site::new();
    let a = site.start("a", "preset = 'leader'\nacknowledge = 'disk'");
    let mut b =
        site.node("b", &format!("preset = 'leader'\nrole = 'follower'\nfollow = ['{}']", a.url()));
    let Some(disks) = mount(&[b.folder()]) else { return };
    a.sql(TABLE);
    for rows in [30, 38] {
        (0..rows).for_each(|_| drop(a.sql(&insert(1, "randomblob(100000)"))));
        b.restart();
        let total = a.ids().len() as u64;
        Scene { nodes: vec![&mut b], disks: &disks, application: None }.wait_rows(total);
        b.stop();
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_full_folder_for_temporary_files_is_named() {
    let sort = "CREATE TABLE sorted AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 60) \
                SELECT length(v) FROM (SELECT zeroblob(1 << 20) || i AS v FROM n ORDER BY -i LIMIT -1 OFFSET 1)";
    // A transaction spills from 64 MiB on.
    let spill = insert(70, "zeroblob(1 << 20)");
    for variable in ["SQLITE_TMPDIR", "TMPDIR"] {
        let site = Site::new();
        let folder = site.path("small");
        fs::create_dir(&folder).unwrap();
        let Some(_disks) = mount(&[&folder]) else { return };
        // SQLite has one error for a full folder and for this limit.
        let mut node = site.node("a", "max_size = '100MiB'");
        node.reconfigure("[limits]\n", LIMITS);
        let name = folder.display().to_string();
        node.start_with(&[("TMPDIR", String::new()), (variable, name.clone())]);
        node.wait_ready();
        node.sql(TABLE);
        for sql in [sort, &spill] {
            let error = execute(node.listen, sql, &[]).unwrap_err();
            assert!(error.contains("DISK_FULL") && error.contains(&name), "{variable}: {error}");
        }
        node.insert(1);
    }
}
