//! What many databases cost while no client uses them.

use std::time::Instant;

use super::trio::Trio;
use crate::node::Node;
use crate::table::{Row, count};
use crate::{Result, Settings};

pub fn run(settings: &Settings, databases: usize) -> Result<()> {
    let (started, trio) = (Instant::now(), Trio::start(settings, databases)?);
    let formed = started.elapsed().as_secs_f64();
    let of_each = |figure: fn(&Node) -> Result<f64>| {
        trio.nodes.iter().map(figure).collect::<Result<Vec<_>>>()
    };
    // With the default of 3 s this is a minute, in which each follower renews its fetch once.
    let window = 20 * settings.duration();
    std::thread::sleep(window / 2);
    let before = of_each(|node| node.process.processor_time())?;
    std::thread::sleep(window);
    let used = of_each(|node| node.process.processor_time())?
        .into_iter()
        .zip(before)
        .map(|(after, before)| after - before);
    let mib = of_each(|node| node.process.memory("VmRSS"))?.into_iter().fold(0.0, f64::max);
    let row = Row {
        what: format!(
            "cluster: {} idle databases, the most of three nodes",
            count(databases as f64)
        ),
        ours: format!(
            "{mib:.0} MiB, {:.1} % of a core",
            100.0 * used.fold(0.0, f64::max) / window.as_secs_f64()
        ),
        notes: format!(
            "over {} s; all had a leader {formed:.0} s after the first start",
            window.as_secs()
        ),
        ..Row::default()
    };
    row.publish(settings)
}
