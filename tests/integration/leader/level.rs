//! `cluster set --acknowledge` without a cluster, and what `promote` says about the level.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::support::peers::{Peer, Site, equal};
use crate::support::program::exit_and_text;
use crate::support::sickness::wait_finding;
use crate::support::wait_until;

fn set(node: &Peer, level: &str) -> (i32, String) {
    exit_and_text(&["cluster", "set", &format!("http://{}", node.admin), "--acknowledge", level])
}

#[track_caller]
fn assert_says((exit, said): (i32, String), succeeds: bool, part: &str) {
    assert!((exit == 0) == succeeds && said.contains(part), "{exit}: {said}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_last_of_two_machines_is_told_how_to_write_and_keeps_that_level() {
    let site = Site::new();
    let mut a = site.leader("");
    let mut b = site.follower("b", &a, "");
    a.wait_counted(1);
    a.insert(1);
    a.kill();
    let (exit, said) = exit_and_text(&["promote", &format!("http://{}", b.admin)]);
    assert!(!said.contains("no configuration needs a change"), "{said}");
    assert_says((exit, said), true, "cluster set URL --database main --acknowledge disk");

    assert_says(set(&b, "disk"), true, "main acknowledges writes at the level disk");
    assert_eq!(b.write(2, "").level, "disk");
    b.configure("acknowledge = 'all'");
    b.restart();
    assert_eq!(b.write(3, "").level, "disk");
    b.reconfigure("acknowledge = 'all'", "");
    b.restart();

    a.restart();
    assert_eq!(equal(&[&a, &b]), [1, 2, 3]);
    wait_finding(&b, "level-overridden");
    assert_says(set(&b, "configured"), true, "main acknowledges writes at the level followers(1)");
    assert_eq!(b.write(4, "").level, "followers(1)");
    b.restart();
    assert_eq!(b.write(5, "").level, "followers(1)");
}

#[test]
fn a_set_level_reaches_the_followers_and_ends_when_another_node_leads() {
    let site = Site::new();
    let mut a = site.leader("");
    let b = site.follower("b", &a, "acknowledge = 'followers(1)'");
    a.wait_counted(1);
    assert_says(set(&b, "disk"), false, "NOT_WRITER");
    assert_says(set(&a, "quorum"), false, "ACKNOWLEDGE_UNAVAILABLE");
    assert_says(set(&a, "followers(2)"), false, "TOO_FEW_MEMBERS");

    assert_says(set(&a, "disk"), true, "another node leads");
    b.promote(false).unwrap();
    b.insert(1);
    a.promote(false).unwrap();
    assert_eq!(a.write(2, "").level, "followers(1)");

    assert_says(set(&a, "disk"), true, "at the level disk");
    a.insert(3);
    // The follower may lack a write now, and has to know that.
    wait_until("b has stored the new list", || {
        a.status()["replication"]["followers"][0]["behind"] == 0
    });
    a.kill();
    assert_eq!(b.promote(false), Err("LOSS_POSSIBLE".into()));
}

/// A proxy that passes no `GET` after a promotion.
fn without_status_after_promotion(node: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, has_promoted) =
        (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
    let pass = move |mut client: TcpStream, has_promoted: Arc<AtomicBool>| {
        let mut server = TcpStream::connect(node)?;
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        let mut buffer = [0; 4096];
        loop {
            let length = client.read(&mut buffer)?;
            let text = String::from_utf8_lossy(&buffer[..length]);
            if has_promoted.fetch_or(text.contains("/promote"), SeqCst) && text.starts_with("GET")
                || length == 0
            {
                return client.shutdown(Shutdown::Both);
            }
            server.write_all(&buffer[..length])?;
        }
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let has_promoted = has_promoted.clone();
            std::thread::spawn(move || pass(client, has_promoted));
        }
    });
    address
}

/// A failed status call counted as enough followers.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_promotion_promises_nothing_without_the_new_leaders_status() {
    let site = Site::new();
    let mut a = site.leader("");
    let b = site.follower("b", &a, "");
    a.wait_counted(1);
    a.insert(1);
    a.kill();
    let url = format!("http://{}", without_status_after_promotion(b.admin));
    let (exit, said) = exit_and_text(&["promote", &url]);
    assert!(!said.contains("no configuration needs a change"), "{said}");
    assert_says((exit, said), true, "check `syncline status`");
}
