//! Bytes on the wire to heal a follower that the leader's log no longer reaches.
//!
//! The leader advertises a counting proxy, so the follower has no other way to it. The count has
//! both directions and the HTTP headers. It hardly depends on the machine, and is taken once.

use std::net::TcpListener;
use std::time::Instant;

use super::member::{DISK, Member, SHORT};
use super::proxy::Proxy;
use crate::node::wait_until;
use crate::table::{Row, count};
use crate::{Result, Settings};

pub fn run(settings: &Settings, rows: u64, differences: u64) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    // The leader trims its log three times in each lease.
    let database = format!("{DISK}\nlease = '1s'\nlog.keep_size = '1KiB'");
    let leader = Member::leader(settings, &format!("advertise = 'http://{address}'"), &database)?;
    let proxy = Proxy::start(listener, leader.node.address);
    leader.create(rows)?;
    let follower = Member::follower(settings, address)?;
    follower.catch_up_with(&leader)?;
    let stopped = follower.stop()?;
    change_beyond_log(&leader, rows, differences)?;
    // Until it restarts, the leader could still ship the trimmed commits from its memory.
    let leader = leader.stop()?.start(settings)?;
    proxy.redirect(leader.node.address);
    let (whole, started) = (proxy.take(), Instant::now());
    let follower = stopped.start(settings)?;
    follower.catch_up_with(&leader)?;
    let (bytes, seconds) = (proxy.take(), started.elapsed().as_secs_f64());
    follower.ensure_equals(&leader)?;
    let mut rungs = String::new();
    wait_until("the follower to report a heal without the log", SHORT, || {
        rungs = follower.rungs()?;
        Ok(rungs.contains("diff") || rungs.contains("full"))
    })?;
    let row = Row {
        what: format!(
            "leader: heal of {differences} differences in {} rows, on the wire",
            count(rows as f64)
        ),
        ours: format!("{:.1} KiB", bytes as f64 / 1024.0),
        baseline: format!("{} KiB the first copy", count(whole as f64 / 1024.0)),
        ratio: None,
        notes: format!("one run; {seconds:.2} s; rungs: {rungs}"),
    };
    row.publish(settings)
}

/// Updates rows that are spread evenly, and waits until the log has lost the first update.
fn change_beyond_log(leader: &Member, rows: u64, differences: u64) -> Result<()> {
    let feed = format!("changes?after={}", leader.position(&["epoch", "version", "chain"])?);
    for id in (0..differences).map(|i| i * rows / differences + 1) {
        leader
            .node
            .sql(&[&format!("UPDATE bench SET body = hex(randomblob(50)) WHERE id = {id}")])?;
    }
    wait_until("the leader to trim its log", SHORT, || {
        Ok(leader.get(&feed).is_err_and(|error| error.to_string().contains("COMPACTED")))
    })
}
