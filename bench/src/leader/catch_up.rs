//! How fast a follower that was stopped works off a backlog of one-row commits.
//!
//! The leader writes the backlog once. Each run starts another follower that has missed all of it.

use std::time::Instant;

use super::member::{DISK, Member};
use super::traffic::Traffic;
use crate::table::{Row, count, median, per_second};
use crate::{Result, Settings};

pub fn run(settings: &Settings, backlog: u64) -> Result<()> {
    let leader = Member::leader(settings, "", DISK)?;
    leader.create(0)?;
    let mut stopped = Vec::new();
    for _ in 0..settings.runs {
        let follower = Member::follower(settings, leader.node.address)?;
        follower.catch_up_with(&leader)?;
        stopped.push(follower.stop()?);
    }
    let first = leader.version()?;
    let written = Traffic::start(&leader, 256, None)?.stop_at(first + backlog)?;
    let (mut rates, mut rungs) = (Vec::new(), String::new());
    for files in stopped {
        let started = Instant::now();
        let follower = files.start(settings)?;
        follower.catch_up_with(&leader)?;
        rates.push((follower.version()? - first) as f64 / started.elapsed().as_secs_f64());
        follower.ensure_equals(&leader)?;
        rungs = follower.rungs()?;
    }
    let row = Row {
        what: format!(
            "leader: catch-up of {} one-row commits, {}",
            count(backlog as f64),
            settings.sync_label()
        ),
        ours: per_second(median(&rates)),
        baseline: format!("{} the leader writing them", per_second(written)),
        ratio: Some(median(&rates) / written),
        notes: format!("includes the follower's start; rungs: {rungs}"),
    };
    row.publish(settings)
}
