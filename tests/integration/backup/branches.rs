//! Several writers in one backup location: drills, clones and former leaders.

use std::fs;
use std::path::{Path, PathBuf};

use rusqlite::Connection;
use serde_json::Value as Json;

use super::stopping::terminate;
use super::{backup_to, refused, run, succeed, wait_backed_up};
use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::wait_until;

fn if_empty(place: &Path) -> String {
    format!("backup = {{ to = {place:?}, every = '50ms', restore = 'if-empty' }}")
}

/// A node whose backup has row 1.
fn production(site: &Site, settings: &str) -> Peer {
    let node = site.start("production", settings);
    node.sql(TABLE);
    store_row(&node, 1);
    node
}

fn store_row(node: &Peer, id: i64) {
    node.insert(id);
    wait_backed_up(node);
}

fn try_restore(arguments: &str) -> Result<Vec<i64>, String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("out.db");
    let (exit, said) = run(&format!("restore {arguments} --to {}", file.display()));
    if exit != 0 {
        return Err(said);
    }
    let database = Connection::open(file).unwrap();
    let mut ids = database.prepare("SELECT id FROM t ORDER BY id").unwrap();
    Ok(ids.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect())
}

fn restored(place: &Path) -> Vec<i64> {
    try_restore(&place.display().to_string()).unwrap()
}

fn wait_restores(place: &Path, ids: &[i64]) {
    let place = place.display().to_string();
    wait_until("a restore has the rows", || try_restore(&place).is_ok_and(|it| it == ids));
}

/// The newest branch that `backup list` shows for a node.
fn branch_of(node: &Peer, place: &Path) -> String {
    let (_, said) = run(&format!("backup list {} --json", place.display()));
    let mut lines = said.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
    let line = lines.rfind(|line| line["address"] == node.url()).expect(&said);
    line["branch"].as_str().unwrap().to_owned()
}

fn is_displaced(node: &Peer) -> bool {
    node.status()["backup"]["problem"].as_str().is_some_and(|it| it.contains("BACKUP_SUPERSEDED"))
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        files.extend(if path.is_dir() { files_below(&path) } else { vec![path] });
    }
    files.sort();
    files
}

/// Starts a node with production's backup settings. It has a token of its own, so it does not ask production.
fn staging(site: &Site, place: &Path) -> Peer {
    site.start("staging", &format!("{}\n[auth]\nnode_token = 'staging'", if_empty(place)))
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn staging_takes_no_backup_over_and_the_operator_keeps_one_branch() {
    let site = Site::new();
    let place = site.path("place");
    let location = place.display();
    let production = production(&site, &if_empty(&place));
    let mut staging = staging(&site, &place);
    store_row(&staging, 100);
    staging.kill();
    store_row(&production, 2);
    wait_until("production says so", || is_displaced(&production));
    store_row(&production, 3);

    let [real, fake] = [&production, &staging].map(|node| branch_of(node, &place));
    let said = try_restore(&location.to_string()).unwrap_err();
    assert!(said.contains(&real) && said.contains(&fake), "{said}");
    refused(&format!("backup list {location}"), 1, "BACKUP_BRANCHED");
    let (exit, said) = run(&format!("backup verify {location}"));
    assert!(exit != 0 && said.contains("BACKUP_BRANCHED"), "{said}");
    assert_eq!(try_restore(&format!("{location} --branch {real}")).unwrap(), [1, 2, 3]);

    refused(&format!("backup keep {location} {fake}"), 4, "--yes");
    refused(&format!("backup keep {location} 7-7 --yes"), 2, "has no branch");
    let preview = succeed(&format!("backup keep {location} {fake} --dry-run"));
    assert!(preview.contains(&format!("of branch {real}")), "{preview}");
    assert_eq!(preview.matches("closes branch").count(), 1, "{preview}");
    assert!(preview.contains("stop any node"), "{preview}");
    assert!(try_restore(&location.to_string()).is_err());

    // A wrong choice can be corrected.
    succeed(&format!("backup keep {location} {fake} --yes"));
    assert_eq!(restored(&place), [1, 100]);
    succeed(&format!("backup keep {location} {real} --yes"));
    assert_eq!(restored(&place), [1, 2, 3]);
    assert_eq!(try_restore(&format!("{location} --branch {fake}")).unwrap(), [1, 100]);
    let said = succeed(&format!("restore {location} --dry-run --to {location}.db"));
    assert!(said.contains("left out") && said.contains(&fake), "{said}");
    succeed(&format!("backup verify {location}"));
    wait_until("idle production recovers", || production.status()["backup"]["problem"].is_null());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_drill_that_writes_nothing_needs_no_operator() {
    let site = Site::new();
    let place = site.path("place");
    let mut production = production(&site, &if_empty(&place));
    // A writer that accepts the connection and never answers counts as gone.
    production.signal(libc::SIGSTOP);
    let mut drill = site.start("drill", &if_empty(&place));
    production.signal(libc::SIGCONT);
    drill.stop();
    for id in [2, 3] {
        production.insert(id);
        production.stop();
        assert_eq!(restored(&place), Vec::from_iter(1..=id));
        production.restart();
    }
}

#[test]
fn an_old_disk_image_claims_the_commits_that_it_lacks_for_their_dead_writer() {
    let site = Site::new();
    let place = site.path("place");
    let mut production = production(&site, &backup_to(&place));
    production.stop();
    let mut clone = site.node("clone", "");
    fs::copy(production.folder().join("main.db"), clone.folder().join("main.db")).unwrap();
    production.restart();
    store_row(&production, 2);
    production.kill();

    // The clone's second start has the highest epoch.
    clone.restart();
    clone.insert(100);
    clone.stop();
    clone.configure(&backup_to(&place));
    clone.restart();
    wait_backed_up(&clone);
    wait_until("the clone says so", || is_displaced(&clone));
    clone.kill();

    let mut replacement = site.node("replacement", &if_empty(&place));
    replacement.start();
    assert_ne!(replacement.wait_ended(), 0);
    assert!(replacement.logged().contains("BACKUP_BRANCHED"));
    succeed(&format!("backup keep {} {} --yes", place.display(), branch_of(&production, &place)));
    replacement.restart();
    store_row(&replacement, 3);
    assert_eq!(restored(&place), [1, 2, 3]);
}

#[cfg(feature = "cloud")]
#[test]
fn a_node_starts_from_a_bucket_that_refuses_writes_and_later_claims_what_it_lacks() {
    use super::retention::bucket::exits_with;
    use crate::support::s3::{Answer, S3, login};

    let site = Site::new();
    let s3 = S3::start();
    let location = s3.location("shop");
    let start = |node: &mut Peer| {
        node.start_with(&login());
        node.wait_ready();
    };
    let [mut old, mut new] = ["old", "new"].map(|it| site.node(it, &if_empty(location.as_ref())));
    start(&mut old);
    old.sql(TABLE);
    store_row(&old, 1);
    old.kill();

    s3.intercept(|it| (it.method == "PUT").then_some(Answer::Refuse(403, "AccessDenied")));
    start(&mut new);
    new.insert(100);
    assert_eq!(new.ids(), [1, 100]);
    wait_until("its backup fails", || new.status()["backup"]["problem"].is_string());
    new.kill();

    // The old node finds no trace of the new one, so it claims nothing itself.
    s3.heal();
    start(&mut old);
    store_row(&old, 2);
    old.kill();
    start(&mut new);
    wait_backed_up(&new);
    assert!(exits_with(1, &format!("backup list {location}")).contains("BACKUP_BRANCHED"));
}

#[test]
fn restore_from_only_reads_and_the_copy_continues_its_own_backup() {
    let site = Site::new();
    let [place, own] = ["place", "own"].map(|name| site.path(name));
    let mut drill = site.node("drill", &format!("backup.restore_from = {place:?}"));
    drill.start();
    assert_ne!(drill.wait_ended(), 0, "a mistyped location must not give an empty database");
    assert!(drill.logged().contains("BACKUP_EMPTY"));

    let _production = production(&site, &backup_to(&place));
    let before = files_below(&place);
    drill.restart();
    drill.insert(100);
    assert_eq!(drill.ids(), [1, 100]);
    drill.stop();

    let settings = backup_to(&own).replace(" }", &format!(", restore_from = {place:?} }}"));
    let mut staging = site.start("staging", &settings);
    staging.insert(200);
    staging.stop();
    assert_eq!(site.start("replacement", &settings).ids(), [1, 200]);
    let settings = settings.replace(" }", ", restore = 'if-empty' }");
    assert_eq!(site.start("another", &settings).ids(), [1, 200]);
    assert_eq!(files_below(&place), before);
}

#[test]
fn a_wiped_first_leader_follows_its_successor_and_a_stranger_is_refused() {
    let site = Site::new();
    let place = site.path("place");
    let settings =
        format!("acknowledge = 'disk'\n{}\n[auth]\nnode_token = 'ours'", if_empty(&place));
    let mut first = site.leader(&settings);
    let second = site.follower("b", &first, &settings);
    first.wait_counted(1);
    store_row(&first, 1);
    equal(&[&first, &second]);
    first.kill();
    let _ = fs::remove_dir_all(first.folder().join("main.scratch"));
    first.wipe();
    second.promote(true).unwrap();
    store_row(&second, 2);

    let mut stranger = site.node("staging", &format!("preset = 'leader'\n{settings}"));
    stranger.start();
    assert_eq!(stranger.ready_or_ended(), Some(5));
    assert!(stranger.logged().contains("BACKUP_IN_USE"));

    first.restart();
    store_row(&second, 3);
    assert_eq!(equal(&[&second, &first]), [1, 2, 3]);
    assert_eq!(restored(&place), [1, 2, 3]);

    // It does not send its token to an address that another token has signed, and so restores.
    stranger.reconfigure("'ours'", "'other'");
    stranger.restart();
    assert_eq!(stranger.ids(), [1, 2, 3]);
}

#[test]
fn a_node_that_the_last_writer_refuses_restores_with_a_warning() {
    let site = Site::new();
    let settings = if_empty(&site.path("place"));
    let mut writer = production(&site, &settings);
    let tokens = site.path("tokens");
    succeed(&format!("token create app --scope main:admin --file {}", tokens.display()));
    writer.reconfigure(
        "[limits]",
        &format!("[auth]\nmode = 'tokens'\ntokens_file = {tokens:?}\n[limits]"),
    );
    writer.kill();
    writer.start();
    wait_until("it serves again", || writer.logged().matches("production serves").count() == 2);

    let staging = site.start("staging", &settings);
    assert_eq!(staging.ids(), [1]);
    wait_until("the node warns", || staging.logged().contains("may still be running"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_that_was_cut_off_closes_its_branch_when_it_follows() {
    let site = Site::new();
    let place = site.path("place");
    let settings = format!("acknowledge = 'disk'\n{}", backup_to(&place));
    let mut old = site.leader(&settings);
    let mut new = site.follower("b", &old, &settings);
    old.wait_counted(1);
    equal(&[&old, &new]);
    new.kill();
    store_row(&old, 1);
    old.kill();
    new.start();
    wait_until("it is promoted", || try_promote(&new));
    store_row(&new, 2);
    assert_eq!(restored(&place), [2], "a failover that loses commits needs no operator");

    new.kill();
    old.restart();
    store_row(&old, 3);
    wait_until("the old leader says so", || is_displaced(&old));
    old.kill();
    assert!(try_restore(&place.display().to_string()).unwrap_err().contains("BACKUP_BRANCHED"));

    new.restart();
    old.restart();
    wait_restores(&place, &[2]);
}

fn try_promote(node: &Peer) -> bool {
    run(&format!("promote http://{} --accept-loss", node.admin)).0 == 0
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_emptied_location_is_refilled_after_an_upload_and_at_a_clean_stop() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = production(&site, &backup_to(&place));
    fs::rename(&place, site.path("gone")).unwrap();
    node.insert(2);
    wait_restores(&place, &[1, 2]);

    fs::rename(&place, site.path("gone again")).unwrap();
    node.stop();
    assert_eq!(restored(&place), [1, 2]);
}

#[test]
fn an_idle_database_replaces_a_lost_snapshot() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = production(&site, &backup_to(&place));
    node.stop();
    node.reconfigure("every =", "keep_for = '4s', every =");
    node.restart();
    wait_backed_up(&node);
    let database = fs::read_dir(&place).unwrap().next().unwrap().unwrap().path();
    fs::rename(database.join("snapshots"), site.path("gone")).unwrap();
    wait_restores(&place, &[1]);
}

#[test]
fn an_idle_leader_contests_a_drill_and_an_outdated_keep_is_refused() {
    let site = Site::new();
    let place = site.path("place");
    let mut production = production(&site, &if_empty(&place));
    let mut staging = staging(&site, &place);
    store_row(&staging, 100);
    staging.kill();
    assert_eq!(terminate(&mut production).0, 4);
    assert!(try_restore(&place.display().to_string()).unwrap_err().contains("BACKUP_BRANCHED"));

    let keep = format!("backup keep {} {} --yes", place.display(), branch_of(&production, &place));
    succeed(&keep);
    assert_eq!(restored(&place), [1]);
    production.restart();
    store_row(&production, 2);
    production.stop();
    refused(&keep, 4, &format!("keep {} instead", branch_of(&production, &place)));

    // A real recovery is not contested.
    let replacement = site.start("replacement", &if_empty(&place));
    store_row(&replacement, 3);
    assert_eq!(restored(&place), [1, 2, 3]);
}

/// Stops production, and prepares a node with a copy of its file.
fn clone_of(site: &Site, production: &mut Peer, place: &Path) -> Peer {
    production.stop();
    let clone = site.node("clone", &backup_to(place));
    fs::copy(production.folder().join("main.db"), clone.folder().join("main.db")).unwrap();
    clone
}

#[test]
fn an_idle_leader_that_a_clone_has_continued_is_listed_and_stops_with_an_error() {
    let site = Site::new();
    let place = site.path("place");
    let mut production = production(&site, &backup_to(&place));
    let mut clone = clone_of(&site, &mut production, &place);
    for id in [100, 101] {
        clone.restart();
        store_row(&clone, id);
        clone.stop();
    }
    production.restart();
    wait_backed_up(&production);
    assert_eq!(terminate(&mut production).0, 4);
    succeed(&format!("backup keep {} {} --yes", place.display(), branch_of(&production, &place)));
    assert_eq!(restored(&place), [1]);
}

/// Release 0.3.0 writes no notes.
#[test]
fn a_clean_stop_claims_against_a_rival_without_notes() {
    let site = Site::new();
    let [place, other] = ["place", "other"].map(|name| site.path(name));
    let mut production = production(&site, &backup_to(&place));
    let mut clone = clone_of(&site, &mut production, &other);
    for id in [100, 101] {
        clone.restart();
        store_row(&clone, id);
        clone.stop();
    }
    production.restart();
    store_row(&production, 2);
    for file in files_below(&other).iter().filter(|it| it.parent().unwrap().ends_with("commits")) {
        fs::rename(file, place.join(file.strip_prefix(&other).unwrap())).unwrap();
    }
    assert_eq!(terminate(&mut production).0, 4);
    assert!(try_restore(&place.display().to_string()).unwrap_err().contains("BACKUP_BRANCHED"));
}

#[test]
fn a_clean_stop_replaces_a_lost_segment_or_snapshot() {
    for kind in ["commits", "snapshots"] {
        let site = Site::new();
        let place = site.path("place");
        let mut node = production(&site, &backup_to(&place));
        store_row(&node, 2);
        let newest =
            files_below(&place).into_iter().rfind(|it| it.parent().unwrap().ends_with(kind));
        fs::remove_file(newest.unwrap()).unwrap();
        node.insert(3);
        node.stop();
        assert_eq!(restored(&place), [1, 2, 3], "{kind}");
    }
}
