//! Reads from a backup's commits which transactions over several databases it has a part in.

use std::collections::BTreeMap;
use std::time::Duration;

use syncline_base::change::layout::{DECISIONS, PREPARED, is_system_table};
use syncline_base::change::member::recoveries;
use syncline_base::change::{
    BodyReader, Change, Commit, Decoder, Timestamp, Value, ValueRef, Version,
};
use syncline_base::error::{Kind, Result};
use syncline_store::Parts;

use crate::catalog::Catalog;
use crate::scratch::Scratch;

/// A commit that has decided or finished a prepared part.
#[derive(Clone, Copy)]
pub(super) struct Event {
    /// The participant's commit that prepared the part.
    pub part: Version,
    /// Of a decision: the part whose decision it replaces, or 0.
    pub previous: Version,
    pub commit: Version,
    pub at: Timestamp,
    /// A part that changes no row counts as aborted when it is finished: it cannot be torn.
    pub is_committed: bool,
}

/// By the other database, and the tag of the participant's epoch. In the order of the commits, and so of the parts.
pub(super) type Events = BTreeMap<(String, i64), Vec<Event>>;

pub struct Trace {
    pub catalog: Catalog,
    /// The version that this database would be restored to by itself.
    pub wanted: Version,
    /// The commits after this snapshot were read.
    pub(super) first: Version,
    /// By the participant's name.
    pub(super) decided: Events,
    /// By the decider's key.
    pub(super) finished: Events,
    last_commit_at: Timestamp,
    /// The times of the two commits around its last start from a backup.
    recovery: Option<(Timestamp, Timestamp)>,
}

impl Trace {
    /// Reads all commits of the range that has `wanted`, and no snapshot.
    pub fn read(catalog: Catalog, wanted: Version) -> Result<Trace> {
        let range = catalog.range_of(wanted)?.clone();
        let mut trace = Trace {
            catalog,
            wanted,
            first: range.first().version,
            decided: Events::new(),
            finished: Events::new(),
            last_commit_at: range.first().at,
            recovery: None,
        };
        match trace.read_up_to(range.last()) {
            // Damage in commits that the restore does not need must not prevent it.
            Err(error) if error.kind() == Kind::Corrupt => {
                trace.first = range.base_of(wanted).name.version;
                trace.last_commit_at = range.base_of(wanted).name.at;
                trace.read_up_to(wanted)?;
            }
            read => read?,
        }
        Ok(trace)
    }

    fn read_up_to(&mut self, last: Version) -> Result<()> {
        let Trace { catalog, first, decided, finished, last_commit_at, recovery, .. } = self;
        decided.clear();
        finished.clear();
        let mut epoch = catalog.lineage.at(*first).map(|it| it.epoch).unwrap_or_default();
        catalog.each_commit(*first, last, &mut |commit, parts| {
            if recoveries(commit.position().epoch) > recoveries(epoch) {
                *recovery = Some((*last_commit_at, commit.header().at));
            }
            epoch = commit.position().epoch;
            *last_commit_at = commit.header().at;
            note_events(commit, parts, decided, finished).map(|()| true)
        })
    }

    /// Whether this backup ends too early to have its side of an event in `other`. Otherwise its database went on without
    /// that side, as after a failover that lost commits, and the backups only show what clients have seen since.
    pub(super) fn ends_before(&self, event: &Event, other: &Trace, skew: Duration) -> bool {
        // A restore that was cut off has continued some backups, and not yet the others.
        let recovery = self.recovery.filter(|(_, continued)| *continued > other.last_commit_at);
        recovery.map_or(self.last_commit_at, |(ended, _)| ended) <= event.at + skew
    }

    /// The last decided part of each participant's epoch, before the commits that were read. Downloads a snapshot.
    pub(super) fn earlier_decisions(
        &self,
        scratch: &Scratch,
    ) -> Result<BTreeMap<(String, i64), Version>> {
        let snapshot = self.catalog.range_of(self.first)?.base_of(self.first);
        let file = scratch.file("decisions.db");
        let mut store = self.catalog.fetch_snapshot(snapshot, &file, &mut |_, _, _| Ok(()))?;
        let mut decisions = BTreeMap::new();
        let count = store.row_count(DECISIONS) as usize;
        if count == 0 {
            return Ok(decisions);
        }
        for row in store.scan_rows(DECISIONS, None, count)? {
            if let [Value::Text(name), Value::Integer(tag), Value::Integer(part), ..] = &row[..] {
                decisions.insert((name.clone(), *tag), Version(*part as u64));
            }
        }
        Ok(decisions)
    }
}

/// Each phase of a transaction has a commit to itself. `engine::write::prepared` defines the columns.
pub(super) fn note_events(
    commit: &Commit,
    parts: Parts<'_>,
    decided: &mut Events,
    finished: &mut Events,
) -> Result<()> {
    use ValueRef::{Integer, Text};
    let event = |part: i64, is_committed| Event {
        part: Version(part as u64),
        previous: Version(0),
        commit: commit.version(),
        at: commit.header().at,
        is_committed,
    };
    let mut reader = BodyReader::default();
    let mut removed = None;
    let mut has_rows = false;
    for index in 0..=commit.parts() {
        let part = index.checked_sub(1).map(|index| parts(commit, index)).transpose()?;
        let mut decoder = Decoder(part.as_deref().unwrap_or(commit.body()));
        while let Some(change) = reader.next(&mut decoder)? {
            let row = match change {
                Change::Row(row) => row,
                // The switch writes existing rows again.
                Change::Schema(step) if step.begins_format_2() => return Ok(()),
                _ => continue,
            };
            let table = reader.table(row.table).name.as_str();
            if !is_system_table(table) {
                has_rows = true;
                continue;
            }
            let mut before = Vec::new();
            let mut after = Vec::new();
            row.values(&mut before, &mut after)?;
            match (table, &before[..], &after[..]) {
                (DECISIONS, _, &[.., Text(name), Integer(tag), Integer(part), Integer(yes), _]) => {
                    let mut decision = event(part, yes == 1);
                    if let [.., Integer(previous), _, _] = before[..] {
                        decision.previous = Version(previous as u64);
                    }
                    decided.entry((name.into(), tag)).or_default().push(decision);
                }
                (PREPARED, &[.., Integer(part), Integer(tag), _, Text(decider), _, _], []) => {
                    removed = Some(((decider.to_owned(), tag), part));
                }
                _ => {}
            }
        }
    }
    if let Some((decider, part)) = removed {
        finished.entry(decider).or_default().push(event(part, has_rows));
    }
    Ok(())
}
