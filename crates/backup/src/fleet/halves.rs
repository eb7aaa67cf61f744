//! Finds the transactions over several databases of which one database has lost its part, while the others went on.
//!
//! | another database's log has | the database that was cut back must have |
//! | --- | --- |
//! | the decision to commit a part | the commit that prepared that part, in its history |
//! | a part that it has applied | the decision to commit that part |
//!
//! Left out: commits that the other database's log no longer has, and rows that `restore --into` has changed back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syncline_base::change::layout::{DECISIONS, PREPARED};
use syncline_base::change::{Commit, Lineage, Standing, Timestamp, ValueRef, Version};
use syncline_base::error::Result;
use syncline_protocol::order::placement::name_in;
use syncline_store::Source;
use syncline_store::sqlite::{Db, ReadConnection, SqliteStore, in_snapshot};

use super::cut::CLOCK_SKEW;
use super::trace::{Events, note_events};

const BATCH_BYTES: usize = 4 << 20;
/// The lost transactions are the first ones after a cut, so a busy database need not list all later ones.
const MAX_PARTS: usize = 10_000;

/// The databases that may have lost commits, by name, each with the time of the last commit that it has kept.
pub type Cuts = BTreeMap<String, Timestamp>;

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Side {
    Decider,
    Participant,
}

/// One database's side of the committed transactions that it shares with `partner`, in one epoch of the participant.
#[derive(Serialize, Deserialize)]
pub struct Halves {
    database: String,
    pub partner: String,
    side: Side,
    tag: i64,
    /// The participant's commit that prepared each part, and this database's commit.
    parts: Vec<(Version, Version)>,
}

/// What a database that may have lost commits still has.
pub struct History {
    pub ends_at: Timestamp,
    lineage: Lineage,
    head: Version,
    /// The last part that it had decided before `decided`, by the participant's name and epoch.
    decided_up_to: BTreeMap<(String, i64), Version>,
    decided: Events,
}

fn has_table(db: Db, name: &str) -> Result<bool> {
    let sql = "SELECT 1 FROM main.sqlite_schema WHERE name = ?1";
    Ok(db.query_i64(sql, &[ValueRef::Text(name)])?.is_some())
}

/// The decisions and the finished parts in the log since `cut`.
fn events_since(log: &mut ReadConnection, cut: Timestamp) -> Result<(Events, Events)> {
    let mut decided = Events::new();
    let mut finished = Events::new();
    let count =
        log.commits_since(Timestamp(cut.0.saturating_sub(CLOCK_SKEW.as_micros() as u64)))?;
    let mut after = Version(log.standing()?.position.version.0.saturating_sub(count));
    loop {
        let commits = log.after(after, BATCH_BYTES)?;
        let Some(last) = commits.last() else { return Ok((decided, finished)) };
        after = last.version();
        for commit in &commits {
            let mut parts = |commit: &Commit, index| log.part(commit.version(), index);
            note_events(commit, &mut parts, &mut decided, &mut finished)?;
        }
    }
}

/// The halves in the log of `database` that concern the databases in `cuts`. Blocks on storage.
pub fn halves_in(log: &mut ReadConnection, database: &str, cuts: &Cuts) -> Result<Vec<Halves>> {
    let Some(&earliest) = cuts.values().min() else { return Ok(Vec::new()) };
    if !has_table(log.db, DECISIONS)? && !has_table(log.db, PREPARED)? {
        return Ok(Vec::new());
    }
    let (decided, finished) = in_snapshot(log.db, || events_since(log, earliest))?;
    let mut halves = Vec::new();
    for (side, all) in [(Side::Decider, decided), (Side::Participant, finished)] {
        for ((other, tag), events) in all {
            let partner = name_in(&other);
            let Some(&cut) = cuts.get(partner) else { continue };
            let late = events.iter().filter(|it| it.is_committed && it.at + CLOCK_SKEW >= cut);
            let parts = late.map(|event| (event.part, event.commit)).take(MAX_PARTS).collect();
            halves.push(Halves {
                database: database.into(),
                partner: partner.into(),
                side,
                tag,
                parts,
            });
        }
    }
    Ok(halves)
}

impl History {
    fn of(db: Db, standing: Standing) -> Result<History> {
        let mut decided_up_to = BTreeMap::new();
        if has_table(db, DECISIONS)? {
            let sql = "SELECT participant, tag, version FROM main.syncline_decisions";
            decided_up_to.extend(db.query_all(sql, &[], |row| {
                Ok(((row.text(0)?.to_owned(), row.i64(1)), Version(row.u64(2))))
            })?);
        }
        Ok(History {
            ends_at: standing.at,
            lineage: standing.lineage,
            head: standing.position.version,
            decided_up_to,
            decided: Events::new(),
        })
    }

    /// Of a restored backup whose rows fill a new database. That database does not get a part that is still prepared.
    pub fn of_rows(store: &mut SqliteStore) -> Result<History> {
        let db = store.db();
        let mut history = History::of(db, store.standing()?)?;
        if has_table(db, PREPARED)?
            && let Some(part) = db.query_i64("SELECT version FROM main.syncline_prepared", &[])?
        {
            history.head = Version((part as u64).saturating_sub(1));
        }
        Ok(history)
    }

    /// Of a copy that has gone on since `cut`. Blocks on storage.
    pub fn of_copy(log: &mut ReadConnection, cut: Timestamp) -> Result<History> {
        in_snapshot(log.db, || {
            let mut history = History::of(log.db, log.standing()?)?;
            history.decided = events_since(log, cut)?.0;
            // A new decision overwrites the participant's row, and would hide the lost ones before it.
            for (epoch, events) in &history.decided {
                history.decided_up_to.insert(epoch.clone(), events[0].previous);
            }
            Ok(history)
        })
    }

    /// The databases with a half whose other half the database `name` lacks, each with its first such commit.
    pub fn lacking(&self, name: &str, all: &[Halves]) -> BTreeMap<String, Version> {
        let mut lacking = BTreeMap::new();
        for halves in all.iter().filter(|halves| halves.partner == name) {
            let torn = halves.parts.iter().find(|(part, _)| !self.has_other_half(halves, *part));
            if let Some(&(_, commit)) = torn {
                let first = lacking.entry(halves.database.clone()).or_insert(commit);
                *first = commit.min(*first);
            }
        }
        lacking
    }

    fn has_other_half(&self, halves: &Halves, part: Version) -> bool {
        match halves.side {
            Side::Decider => {
                let epoch = self.lineage.at(part);
                part <= self.head && epoch.is_some_and(|epoch| epoch.tag.0 == halves.tag as u64)
            }
            Side::Participant => {
                let epoch = (halves.database.clone(), halves.tag);
                let later = self.decided.get(&epoch).map_or(&[][..], Vec::as_slice);
                self.decided_up_to.get(&epoch).is_some_and(|last| part <= *last)
                    || later.binary_search_by_key(&part, |event| event.part).is_ok()
            }
        }
    }
}
