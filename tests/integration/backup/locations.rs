//! Locations that must be separate: a clone's source and its backup, and the backups of two databases.

use std::fs;

use super::damage::{backed_up, failed_start};
use super::{exported, run, written_by};
use crate::support::peers::Site;

fn check_config(site: &Site, text: &str) -> (i32, String) {
    let file = site.path("checked.toml");
    fs::write(&file, format!("node.relative_to = 'file'\n{text}")).unwrap();
    run(&format!("config check -c {}", file.display()))
}

#[test]
fn config_check_sees_through_the_spellings_of_a_location() {
    let site = Site::new();
    fs::create_dir(site.path("bk")).unwrap();
    std::os::unix::fs::symlink("bk", site.path("link")).unwrap();
    let mut cases = vec![
        ("bk/main", "link/main", true),
        ("bk", "new/../bk", true),
        ("bk", "bk/sub", true),
        ("bk/main", "bk", true),
        ("bk", "bk2", false),
    ];
    if cfg!(feature = "cloud") {
        let bucket = "s3://b/p?endpoint=http://localhost";
        cases.push((bucket, "s3://b//p/?region=x&endpoint=http%3A//LOCALHOST:80/", true));
        cases.push((bucket, "s3://b/p?endpoint=http://localhost:81", false));
    }
    for (from, to, overlaps) in cases {
        let text = format!("[databases.main.backup]\nrestore_from = '{from}'\nto = '{to}'");
        let (exit, said) = check_config(&site, &text);
        assert_eq!(
            (exit != 0, said.contains("only be read")),
            (overlaps, overlaps),
            "{to}: {said}"
        );
    }
    let (exit, said) = check_config(&site, "[databases]\na.backup.to = 'bk'\nb.backup.to = 'link'");
    assert!(exit == 0 && said.contains("a and b both back up"), "{said}");
}

/// A copy looks like a second mount.
#[test]
fn a_clone_does_not_continue_the_backup_of_its_source() {
    let site = Site::new();
    let [place, alias] = ["place", "alias"].map(|name| site.path(name));
    backed_up(&site, &place).kill();
    assert!(
        std::process::Command::new("cp")
            .arg("-R")
            .args([&place, &alias])
            .status()
            .unwrap()
            .success()
    );
    let settings = format!("backup = {{ restore_from = {place:?}, to = {alias:?} }}");
    assert!(failed_start(&site, "clone", &settings).contains("holds the same backup"));
}

#[test]
fn a_clone_gets_a_key_of_its_own_at_its_second_start() {
    let site = Site::new();
    let [place, own, key] = ["place", "own", "key"].map(|name| site.path(name));
    fs::write(&key, "k".repeat(32)).unwrap();
    let rows = exported(&backed_up(&site, &place));
    let source = format!("backup.restore_from = {place:?}");
    let both = format!("{source}\nbackup.to = {own:?}\nbackup.key_file = {key:?}");
    assert!(failed_start(&site, "failed", &both).contains("start once without `to`"));

    let mut clone = site.start("clone", &source);
    clone.stop();
    clone.reconfigure(&source, &both);
    clone.restart();
    clone.stop();
    assert_eq!(
        written_by(&format!("restore {} --key-file {}", own.display(), key.display())),
        rows
    );
    assert_eq!(site.start("replacement", &both).ids(), [1, 2, 3]);
}

#[cfg(feature = "cloud")]
#[test]
fn two_databases_that_both_found_a_location_empty_both_report_it() {
    use crate::support::s3::{Answer, S3, login};
    use crate::support::wait_until;

    let site = Site::new();
    let s3 = S3::start();
    let settings = super::backup_to(s3.location("shop").as_ref());
    s3.intercept(|it| it.key.contains("/commits/").then_some(Answer::Hang));
    let mut nodes = ["a", "b"].map(|name| site.node(name, &settings));
    for node in &mut nodes {
        node.start_with(&login());
        node.wait_ready();
    }
    wait_until("both upload", || {
        s3.state().requests.iter().filter(|it| it.key.contains("/commits/")).count() >= 2
    });
    s3.heal();
    for node in &nodes {
        wait_until("it says so", || node.status()["backup"].to_string().contains("BACKUP_FOREIGN"));
    }
}
