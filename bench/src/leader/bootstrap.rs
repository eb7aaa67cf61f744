//! A new follower of a large database that takes writes, beside copying the database's file.
//!
//! The time runs from the follower's start until it also has the commits that arrived while it
//! loaded. The file is copied under the same load. Both take long, and are measured once.

use std::fs::File;
use std::time::Instant;

use super::member::{DISK, Member};
use super::traffic::Traffic;
use crate::table::{Row, count, per_second};
use crate::{Result, Settings};

pub fn run(settings: &Settings, rows: u64, rate: f64) -> Result<()> {
    // The log is in the file. Untrimmed, it would double what the baseline has to copy.
    let database = format!("{DISK}\nlease = '1s'\nlog.keep_size = '64MiB'");
    let leader = Member::leader(settings, "", &database)?;
    leader.create(rows)?;
    let traffic = Traffic::start(&leader, 64, Some(rate))?;
    let (mib, copied) = copy_file(settings, &leader)?;
    let (before, started) = (leader.node.process.memory("VmHWM")?, Instant::now());
    let follower = Member::follower(settings, leader.node.address)?;
    follower.catch_up_with(&leader)?;
    let seconds = started.elapsed().as_secs_f64();
    let reached = traffic.stop()?;
    follower.ensure_equals(&leader)?;
    let row = Row {
        what: format!(
            "leader: bootstrap of {} rows under load, {}",
            count(rows as f64),
            settings.sync_label()
        ),
        ours: format!("{seconds:.2} s"),
        baseline: format!("{copied:.2} s copying and syncing {} MiB", count(mib)),
        ratio: Some(copied / seconds),
        notes: format!(
            "one run; load {}; peak memory: follower {:.0} MiB, leader {:.0} MiB ({before:.0} before)",
            per_second(reached),
            follower.node.process.memory("VmHWM")?,
            leader.node.process.memory("VmHWM")?
        ),
    };
    row.publish(settings)
}

/// Copies the largest file of the leader, which is its database. Returns MiB and seconds.
fn copy_file(settings: &Settings, leader: &Member) -> Result<(f64, f64)> {
    let files = std::fs::read_dir(leader.files.dir.path())?.flatten();
    let largest = files.max_by_key(|file| file.metadata().map_or(0, |about| about.len()));
    let (from, dir) = (largest.ok_or("the leader has no files")?.path(), settings.fresh_dir()?);
    let (to, started) = (dir.path().join("copy"), Instant::now());
    let bytes = std::fs::copy(from, &to)?;
    File::open(to)?.sync_all()?;
    Ok((bytes as f64 / f64::from(1 << 20), started.elapsed().as_secs_f64()))
}
