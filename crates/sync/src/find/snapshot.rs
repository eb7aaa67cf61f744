//! Takes a snapshot that does not block the database's writers while the round waits for the other side.
//!
//! Servers and SQLite files in WAL mode have such snapshots. In any other SQLite file, a reader blocks all writers. The
//! round then reads an [`Excerpt`] of the file before it asks B anything. If the excerpt would be large, or turns out
//! to lack a row, the round reads a temporary copy of the whole file instead.
//!
//! Left out: the time in which the rows or the pages are read. Writers wait for that, but only for the local disk.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::excerpt::{Excerpt, Wanted};
use super::versions::{are_doubted, is_counted};
use super::walk;
use crate::compare::read_only::ReadOnly;
use crate::endpoint::sqlite::bytes_locked_by_readers;
use crate::endpoint::{Endpoint, Horizon};
use crate::event::{Event, Events};
use crate::job::TableJob;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::sides::{Side, Sides};

/// How a round may read a file whose readers block its writers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileReading {
    Excerpt,
    /// The previous attempt has needed a row that its excerpt lacked.
    Copy,
}

pub(crate) enum Snapshot {
    /// The endpoint itself answers. It took this long to begin.
    InEndpoint(Horizon, Duration),
    Excerpt(Box<Excerpt>),
}

/// What the stages of a round need to know about its snapshot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SnapshotFacts {
    pub horizon: Horizon,
    /// The time that it took to begin, which is long if a file was copied. `None` for an excerpt.
    pub cost: Option<Duration>,
}

impl Snapshot {
    /// Begins A's snapshot for a round.
    pub fn for_round(
        sides: &mut Sides<'_>,
        jobs: &[TableJob<'_>],
        options: &SyncOptions,
        reading: FileReading,
    ) -> Result<Snapshot> {
        let least = walk::least_rows(sides, options);
        let wanted = |job: &TableJob<'_>| {
            if !job.kept.is_known() || are_doubted(job.pair, &job.kept) || options.compare_all {
                return Wanted::Whole;
            }
            Wanted::Parts {
                kept: Box::new(job.kept.clone()),
                step: walk::most_rows(job, least, options),
                keys: job.held.rows.keys().cloned().collect(),
                is_counted: is_counted(job.pair),
            }
        };
        let tables = || jobs.iter().map(|job| (job.pair, wanted(job))).collect();
        Snapshot::begin(sides.a, Side::A, (reading == FileReading::Excerpt).then_some(tables))
    }

    /// Begins one side's snapshot for a comparison of whole tables.
    pub fn for_diff(end: &mut dyn Endpoint, side: Side, pairs: &[Pair]) -> Result<Snapshot> {
        Snapshot::begin(
            end,
            side,
            Some(|| pairs.iter().map(|pair| (pair, Wanted::Whole)).collect()),
        )
    }

    fn begin<'p>(
        end: &mut dyn Endpoint,
        side: Side,
        tables: Option<impl FnOnce() -> Vec<(&'p Pair, Wanted)>>,
    ) -> Result<Snapshot> {
        if let Some(tables) = tables
            && let Some(bytes) = bytes_locked_by_readers(end)?
            && let Some(excerpt) = Excerpt::read(end, side, tables(), bytes)?
        {
            return Ok(Snapshot::Excerpt(Box::new(excerpt)));
        }
        let started = Instant::now();
        Ok(Snapshot::InEndpoint(end.begin_apart()?, started.elapsed()))
    }

    pub fn facts(&self) -> SnapshotFacts {
        match *self {
            Snapshot::InEndpoint(horizon, cost) => SnapshotFacts { horizon, cost: Some(cost) },
            Snapshot::Excerpt(_) => SnapshotFacts { horizon: Horizon::Serial, cost: None },
        }
    }

    /// Runs `work` with whatever answers for `end` in this snapshot.
    pub fn with<T>(
        &mut self,
        end: &mut dyn Endpoint,
        work: impl FnOnce(&mut dyn Endpoint) -> T,
    ) -> T {
        match self {
            Snapshot::InEndpoint(..) => work(end),
            Snapshot::Excerpt(excerpt) => work(&mut ReadOnly(&mut **excerpt)),
        }
    }

    /// Whether a read has failed only because the excerpt lacks its rows.
    pub fn was_too_small(&self) -> bool {
        matches!(self, Snapshot::Excerpt(excerpt) if excerpt.has_missed)
    }

    /// If there was no room for a copy, the file itself is locked. A person may accept that, and gets a warning. A sync
    /// that `is_unattended` fails instead.
    pub fn check_lock(
        &self,
        end: &mut dyn Endpoint,
        is_unattended: bool,
        events: &mut Events<'_>,
    ) -> Result<()> {
        // A warning alone is not worth a round trip to a gateway.
        let may_be_locked = end.sqlite_connection().is_some() || is_unattended;
        if matches!(self, Snapshot::Excerpt(_)) || !may_be_locked {
            return Ok(());
        }
        match end.snapshot_warning()? {
            Some(_) if is_unattended => {
                let what = format!(
                    "there is no room for a copy of {}, and reading the file itself would block its writers",
                    end.address()
                );
                Err(Error::unavailable(codes::WORK_FILE_FAILED, what)
                    .hint("run PRAGMA journal_mode = WAL in that file, or set TMPDIR to a directory with twice its size free"))
            }
            Some(warning) => {
                events(Event::Note(&warning));
                Ok(())
            }
            None => Ok(()),
        }
    }
}
