//! Which objects expire, and who decides the period.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{backup_to, exported, refused, run, succeed, version, wait_backed_up, written_by};
use crate::support::peers::{Peer, Site};
use crate::support::wait_until;

/// The files of one kind, such as `snapshots`, sorted by name.
pub(super) fn objects(place: &Path, kind: &str) -> Vec<PathBuf> {
    let database = fs::read_dir(place).unwrap().next().unwrap().unwrap().path();
    let entries = fs::read_dir(database.join(kind)).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| !file.to_string_lossy().contains(".partial-"));
    files.sort();
    files
}

/// Writes enough commits to call for a snapshot, and leaves one more small row.
pub(super) fn churn(node: &Peer) {
    node.sql("CREATE TABLE IF NOT EXISTS churned (v)");
    node.sql("INSERT INTO churned VALUES (randomblob(1100000))");
    node.sql("UPDATE churned SET v = 0");
}

/// Runs `backup` once for each snapshot, and returns their versions.
pub(super) fn snapshots(node: &Peer, count: usize, backup: impl Fn() -> String) -> Vec<u64> {
    let take = |_| {
        churn(node);
        backup();
        version(node)
    };
    (0..count).map(take).collect()
}

pub(super) fn back_up(node: &Peer, place: &Path, options: &str) -> String {
    succeed(format!("backup {} --to {} {options}", node.url(), place.display()).trim())
}

#[test]
fn the_longest_period_counts_until_an_operator_shortens_it() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = site.start("a", "");
    // The second run extends the period of the same epoch.
    back_up(&node, &place, "--keep-for 1ms");
    snapshots(&node, 2, || back_up(&node, &place, "--keep-for 90d"));
    node.restart();
    snapshots(&node, 2, || back_up(&node, &place, "--keep-for 1ms"));
    let before = objects(&place, "snapshots");
    assert_eq!(before.len(), 5);

    node.configure(&backup_to(&place).replace(" }", ", keep_for = '1h' }"));
    node.restart();
    wait_backed_up(&node);
    let status = format!("status http://{}", node.admin);
    wait_until("status names the command", || run(&status).1.contains("backup expire"));
    assert!(succeed(&status).contains("90d"));
    let expected = exported(&node);
    node.stop();

    let expire = format!("backup expire {} --keep-for 1ms", place.display());
    assert!(succeed(&format!("{expire} --dry-run")).contains("from 90d to 1ms"));
    refused(&expire, 4, "NOT_CONFIRMED");
    assert_eq!(objects(&place, "snapshots"), before);
    succeed(&format!("{expire} --yes"));
    assert!(!before[2].exists());
    assert_eq!(objects(&place, "notes").len(), 2, "the first epoch has no object left");
    assert!(!succeed(&expire).contains("shortens"));
    succeed(&format!("backup verify {}", place.display()));
    assert_eq!(written_by(&format!("restore {}", place.display())), expected);
}

#[test]
fn an_object_is_as_old_as_the_store_says() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start("a", "");
    snapshots(&node, 3, || back_up(&node, &place, ""));
    let before = objects(&place, "snapshots");
    let date = |files: &[PathBuf], time| {
        files.iter().for_each(|file| File::open(file).unwrap().set_modified(time).unwrap());
    };

    date(&before, SystemTime::now());
    succeed(&format!("backup expire {} --keep-for 1ms --yes", place.display()));
    assert_eq!(objects(&place, "snapshots"), before);

    // No period is recorded, so a single run deletes only when it is given one.
    date(&before[..2], SystemTime::UNIX_EPOCH);
    back_up(&node, &place, "");
    assert_eq!(objects(&place, "snapshots"), before);
    back_up(&node, &place, "--keep-for 7d");
    assert_eq!(objects(&place, "snapshots"), before[1..]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_displaced_branch_keeps_the_old_objects_that_it_needs() {
    let site = Site::new();
    let place = site.path("place");
    let production = site.start("a", "");
    snapshots(&production, 1, || back_up(&production, &place, ""));
    let mut staging = site.start("b", &format!("backup = {{ restore_from = {place:?} }}"));
    production.sql("CREATE TABLE only_here (v)");
    back_up(&production, &place, "");
    let name = |note: &PathBuf| note.file_stem().unwrap().to_string_lossy().into_owned();
    let branch = name(&objects(&place, "notes")[0]);

    staging.reconfigure("restore_from", "every = '50ms', keep_for = '1s', to");
    staging.restart();
    let mut seen = std::collections::BTreeSet::new();
    wait_until("a snapshot expires", || {
        staging.sql("INSERT INTO churned VALUES (1)");
        seen.extend(objects(&place, "snapshots"));
        seen.iter().any(|file| !file.exists())
    });
    staging.kill();
    let restore = format!("restore {} --branch {branch}", place.display());
    assert_eq!(written_by(&restore), exported(&production));
}

#[cfg(feature = "cloud")]
pub(super) mod bucket {
    use super::*;
    use crate::support::program::command;
    use crate::support::s3::{Answer, LOGIN, S3, login};

    /// Returns what the command prints.
    #[track_caller]
    pub fn exits_with(exit: i32, line: &str) -> String {
        let output = command(&line.split(' ').collect::<Vec<_>>()).envs(LOGIN).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(exit), "{line}: {said}");
        said
    }

    fn snapshot_count(s3: &S3) -> usize {
        s3.state().objects.keys().filter(|key| key.contains("/snapshots/")).count()
    }

    /// Fills the bucket with snapshots, and restarts the node with a backup that keeps one second.
    fn node_on_full_bucket(site: &Site, s3: &S3, count: usize, options: &str) -> Peer {
        let mut node = site.start("a", "");
        let backup = format!("backup {} --to {}{options}", node.url(), s3.location("shop"));
        snapshots(&node, count, || exits_with(0, &backup));
        let used = s3.state().used();
        s3.state().capacity = Some(used);
        node.sql("INSERT INTO churned VALUES (1)");
        let to = s3.location("shop");
        node.configure(&format!("backup = {{ to = '{to}', every = '50ms', keep_for = '1s' }}"));
        node.kill();
        node.start_with(&login());
        node.wait_ready();
        node
    }

    /// The second snapshot is the newest object, so the first expires only if time passes without uploads.
    #[test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    fn a_full_bucket_ages_and_the_backup_resumes() {
        let site = Site::new();
        let s3 = S3::start();
        let mut node = node_on_full_bucket(&site, &s3, 2, "");
        wait_backed_up(&node);
        node.kill();
        exits_with(0, &format!("backup verify {}", s3.location("shop")));
    }

    #[test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    fn expire_makes_room_in_a_full_bucket_that_keeps_a_longer_period() {
        let site = Site::new();
        let s3 = S3::start();
        let node = node_on_full_bucket(&site, &s3, 3, " --keep-for 90d");
        wait_until("status names both periods", || {
            run(&format!("status http://{}", node.admin)).1.contains("still keeps 90d")
        });
        assert_eq!(snapshot_count(&s3), 3);
        exits_with(0, &format!("backup expire {} --keep-for 1s --yes", s3.location("shop")));
        wait_backed_up(&node);
    }

    #[test]
    fn a_bucket_that_refuses_deletes_still_gets_snapshots() {
        let site = Site::new();
        let s3 = S3::start();
        let node = site.start("a", "");
        let backup = format!("backup {} --to {} --keep-for 1ms", node.url(), s3.location("shop"));
        exits_with(0, &backup);
        s3.intercept(|it| (it.method == "DELETE").then_some(Answer::Refuse(403, "AccessDenied")));
        snapshots(&node, 2, || exits_with(2, &backup));
        assert_eq!(snapshot_count(&s3), 3);
    }
}
