//! Positions and witnesses, and how a checkpoint stores them.

use std::fmt;

use super::super::binlog::event::LogPlace;
use super::super::binlog::gtid::GtidSet;
use crate::endpoint::watch::{Checkpoint, CheckpointUpdate};

const FLOOR: &str = "floor";
const WITNESS: &str = "witness";

/// A floor, or the id of one or more transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LogPosition {
    Mysql(GtidSet),
    /// As an id, the place at which the last of the transactions begins.
    Maria(LogPlace),
}

impl LogPosition {
    /// Whether all of these transactions are under this floor.
    pub fn covers(&self, id: &LogPosition) -> bool {
        match (self, id) {
            (Self::Mysql(floor), Self::Mysql(ids)) => floor.contains(ids),
            (Self::Maria(floor), Self::Maria(start)) => start < floor,
            (Self::Mysql(_), Self::Maria(_)) | (Self::Maria(_), Self::Mysql(_)) => false,
        }
    }

    /// Adds the id of a later transaction.
    pub fn extend(&mut self, later: LogPosition) {
        match (self, later) {
            (Self::Mysql(ids), Self::Mysql(later)) => ids.extend(&later),
            (id, later) => *id = later,
        }
    }

    /// Lowers this floor, so that it does not cover the transaction.
    pub fn exclude(&mut self, id: &LogPosition) {
        match (self, id) {
            (Self::Mysql(floor), Self::Mysql(ids)) => floor.remove(ids),
            (Self::Maria(floor), Self::Maria(start)) => *floor = (*floor).min(*start),
            (Self::Mysql(_), Self::Maria(_)) | (Self::Maria(_), Self::Mysql(_)) => {}
        }
    }

    fn parse(text: &str) -> Option<LogPosition> {
        Some(match text.split_once('/') {
            Some((file, offset)) => {
                Self::Maria(LogPlace { file: file.parse().ok()?, offset: offset.parse().ok()? })
            }
            None => Self::Mysql(GtidSet::parse(text)?),
        })
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mysql(ids) => write!(f, "{ids}"),
            Self::Maria(place) => write!(f, "{}/{}", place.file, place.offset),
        }
    }
}

/// A transaction that the log must show again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Witness {
    pub id: LogPosition,
    /// Tells the transaction from another one that a restored server gave the same id. It is the time of the original
    /// commit for MySQL, and a checksum of the events for MariaDB.
    pub stamp: u64,
}

/// Where a watch resumes.
///
/// ```text
/// floor     HISTORY POSITION
/// witness   HISTORY LINEAGE ID=STAMP ID=STAMP …
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ResumePoint {
    /// A random number that changes when the log is not continued. The two entries are stored at different times, and a
    /// new witness must not vouch for the floor of an earlier history.
    pub history: u64,
    /// The server's [`lineage`](super::server::lineage), which is constant within a history.
    pub lineage: u64,
    pub floor: LogPosition,
    pub witnesses: Vec<Witness>,
}

impl ResumePoint {
    pub fn load(saved: &Checkpoint) -> Option<ResumePoint> {
        let (history, floor) = saved.get(FLOOR)?.split_once(' ')?;
        let mut words = saved.get(WITNESS)?.split(' ');
        if words.next()? != history {
            return None;
        }
        let witness = |word: &str| {
            let (id, stamp) = word.split_once('=')?;
            Some(Witness { id: LogPosition::parse(id)?, stamp: stamp.parse().ok()? })
        };
        Some(ResumePoint {
            history: history.parse().ok()?,
            lineage: words.next()?.parse().ok()?,
            floor: LogPosition::parse(floor)?,
            witnesses: words.map(witness).collect::<Option<_>>()?,
        })
    }

    /// The entries to store, or none if B has this point already.
    pub fn update(&self, stored: Option<&ResumePoint>) -> CheckpointUpdate {
        if stored == Some(self) {
            return CheckpointUpdate::default();
        }
        let mut witnesses = format!("{} {}", self.history, self.lineage);
        for Witness { id, stamp } in &self.witnesses {
            witnesses += &format!(" {id}={stamp}");
        }
        CheckpointUpdate {
            witness: vec![(WITNESS.into(), Some(witnesses))],
            floor: vec![(FLOOR.into(), Some(format!("{} {}", self.history, self.floor)))],
        }
    }

    /// The position from which the log has the witnesses and everything above the floor.
    pub fn start(&self) -> LogPosition {
        let mut start = self.floor.clone();
        for witness in &self.witnesses {
            start.exclude(&witness.id);
        }
        start
    }
}
