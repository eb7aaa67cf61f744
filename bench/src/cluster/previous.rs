//! This version beside the last release: inserts at the leader, and failovers. The two clusters take turns.

use std::path::Path;

use super::pauses::fail_over;
use super::trio::Trio;
use crate::load::Kind;
use crate::table::{Latencies, Row, medians};
use crate::{Result, Settings, http, workload};

const BASELINE: &str = "the last release";
const ASKED: &str = "≥ 0.95";

/// Three nodes of one program.
struct Contender {
    settings: Settings,
    trio: Trio,
}

impl Contender {
    fn start(settings: &Settings, program: &Path) -> Result<Contender> {
        let settings = Settings { syncline: program.to_owned(), ..settings.clone() };
        let trio = Trio::start(&settings, 1)?;
        trio.nodes[trio.leader()?].sql(&[workload::CREATE])?;
        Ok(Contender { settings, trio })
    }

    fn insert_rate(&self, clients: usize) -> Result<f64> {
        let leader = self.trio.nodes[self.trio.leader()?].address;
        Ok(http::load(&self.settings, leader, clients, Kind::Insert, &[])?.rate)
    }
}

pub fn run(settings: &Settings, previous: Option<&Path>, changes: usize) -> Result<()> {
    let Some(previous) = previous else {
        let what = format!("cluster: beside {BASELINE}");
        let notes = "skipped: --previous is not given".into();
        return Row { what, notes, ..Row::default() }.publish(settings);
    };
    let mut ours = Contender::start(settings, &settings.syncline)?;
    let mut theirs = Contender::start(settings, previous)?;

    let mut our_pauses = Latencies::default();
    let mut their_pauses = Latencies::default();
    for _ in 0..changes {
        our_pauses.record(fail_over(&ours.settings, &mut ours.trio)?);
        their_pauses.record(fail_over(&theirs.settings, &mut theirs.trio)?);
    }
    let our_median = our_pauses.quantile(0.5);
    let their_median = their_pauses.quantile(0.5);
    let row = Row {
        what: format!("cluster: failover, {}", settings.sync_label()),
        ours: format!("p50 {our_median:.0} ms"),
        baseline: format!("p50 {their_median:.0} ms {BASELINE}"),
        ratio: Some(their_median / our_median),
        asked: ASKED.into(),
        notes: format!("{changes} times each"),
    };
    row.publish(settings)?;

    for clients in [1, 16, 64] {
        // Each goes first in turn: the second may meet the first one's checkpoint.
        let mut is_ours_first = false;
        let take = || {
            is_ours_first = !is_ours_first;
            if is_ours_first {
                return Ok([ours.insert_rate(clients)?, theirs.insert_rate(clients)?]);
            }
            let their_rate = theirs.insert_rate(clients)?;
            Ok([ours.insert_rate(clients)?, their_rate])
        };
        let rates = medians(settings, take)?;
        let what = format!("cluster: inserts, {clients} at once");
        Row::rates(settings, &what, rates, BASELINE, ASKED).publish(settings)?;
    }
    Ok(())
}
