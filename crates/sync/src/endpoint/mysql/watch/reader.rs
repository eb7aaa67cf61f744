//! Reads the log into a backlog, and finds the point at which to begin.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::super::binlog::event::LogPlace;
use super::super::binlog::stream::{LogStream, StreamStart, is_unreadable};
use super::super::session::MysqlSession;
use super::backlog::Backlog;
use super::bystanders;
use super::position::{LogPosition, ResumePoint};
use super::scope::Scope;
use super::server;
use crate::endpoint::watch::Cause;

/// How long the server may send only heartbeats, although its log has more.
const MAX_STALL: Duration = Duration::from_secs(60);
/// After a longer catch-up the log has grown again, and that part should not be read under a snapshot.
const SHORT_CATCH_UP: Duration = Duration::from_millis(100);
const MAX_CATCH_UPS: usize = 4;

pub(super) struct LogReader {
    stream: LogStream,
    history: u64,
    pub lineage: u64,
    pub backlog: Backlog,
}

impl LogReader {
    /// Continues from a point that [`verify`] has accepted.
    pub fn resume(session: &mut MysqlSession, point: &ResumePoint) -> Result<LogReader> {
        let reader = LogReader::open(session, point.floor.clone(), point.start())?;
        Ok(LogReader { history: point.history, lineage: point.lineage, ..reader })
    }

    /// Begins a new history, before every commit that may still be invisible.
    pub fn from_now(session: &mut MysqlSession) -> Result<LogReader> {
        let floor = server::reported_floor(session)?;
        let LogPosition::Mysql(mut logged) = floor.clone() else {
            // A crash can leave the previous file unreadable, but then all of its commits are decided.
            let point = match scan_files(session, 2) {
                Err(error) if is_unreadable(&error) => scan_files(session, 1)?,
                point => point?,
            };
            return LogReader::resume(session, &point);
        };
        // One old transaction serves as the witness, so that a first load can resume even if nobody writes.
        logged.remove(&server::gtids(session, "@@global.gtid_purged")?);
        let mut start = floor.clone();
        if let Some(last) = logged.last(&server::select(session, "@@server_uuid")?) {
            start.exclude(&LogPosition::Mysql(last));
        }
        let with_witness =
            LogReader::open(session, floor.clone(), start).and_then(|reader| reader.scan(session));
        match with_witness {
            Err(error) if is_unreadable(&error) => LogReader::open(session, floor.clone(), floor),
            point => LogReader::resume(session, &point?),
        }
    }

    fn open(
        session: &mut MysqlSession,
        floor: LogPosition,
        start: LogPosition,
    ) -> Result<LogReader> {
        let start = match start {
            LogPosition::Mysql(known) => StreamStart::After(known),
            LogPosition::Maria(place) => {
                let file =
                    server::files(session)?.into_iter().find(|(first, _)| first.file == place.file);
                let (_, file) = file.ok_or_else(|| interrupted("a file was purged"))?;
                StreamStart::At {
                    file,
                    offset: place.offset.try_into().unwrap_or(LogPlace::FIRST_OFFSET as u32),
                }
            }
        };
        Ok(LogReader {
            stream: LogStream::open(session, &start)?,
            history: getrandom::u64().expect("the system has randomness"),
            lineage: server::lineage(session)?,
            backlog: Backlog::new(floor),
        })
    }

    /// Reads to the end without decoding rows, to find a floor and its witnesses.
    fn scan(mut self, session: &mut MysqlSession) -> Result<ResumePoint> {
        self.catch_up(session, &Scope::default())?;
        Ok(self.resume_point())
    }

    pub fn resume_point(&self) -> ResumePoint {
        ResumePoint {
            history: self.history,
            lineage: self.lineage,
            floor: self.backlog.floor().clone(),
            witnesses: self.backlog.witnesses(),
        }
    }

    /// Reads events as they arrive, until one needs a round or the deadline passes.
    pub fn wait_for_news(&mut self, scope: &Scope, deadline: Instant) -> Result<bool> {
        let mut is_overdue = false;
        while !self.backlog.has_news && !self.backlog.has_unclosed_news(scope) {
            let left = deadline.saturating_duration_since(Instant::now());
            if is_overdue || !self.stream.is_readable(left)? {
                return Ok(false);
            }
            self.stream.read(&mut |event| self.backlog.take(scope, event))?;
            // What has already arrived is read even after the deadline, but other databases may never fall silent.
            is_overdue = Instant::now() > deadline + SHORT_CATCH_UP;
        }
        Ok(true)
    }

    /// Reads to the end of the log, and raises the floor for the next snapshot.
    pub fn catch_up(&mut self, session: &mut MysqlSession, scope: &Scope) -> Result<()> {
        for _ in 0..MAX_CATCH_UPS {
            let reported = server::reported_floor(session)?;
            let ceiling = server::ceiling(session)?;
            let began = Instant::now();
            self.read_to(scope, ceiling)?;
            let mut floor = self.backlog.proven(reported);
            self.exclude_undecided(session, &mut floor)?;
            self.backlog.raise_floor(scope, floor);
            if began.elapsed() < SHORT_CATCH_UP {
                break;
            }
        }
        Ok(())
    }

    /// Looks up the tables that logged statements have written. DDL is logged before the catalog shows it, so the log
    /// is then read to its end. After DDL, the statements that still wait are looked up again.
    pub fn judge_statements(&mut self, session: &mut MysqlSession, scope: &Scope) -> Result<()> {
        for _ in 0..MAX_CATCH_UPS {
            let ddl_count = self.backlog.statements.ddl_count;
            let mut verdicts = Vec::new();
            for name in self.backlog.unjudged() {
                let doubt = bystanders::doubt(session, scope, &name)?;
                verdicts.push((name, doubt));
            }
            if verdicts.is_empty() {
                break;
            }
            self.read_to(scope, server::ceiling(session)?)?;
            if self.backlog.statements.ddl_count == ddl_count {
                verdicts.iter().for_each(|(name, doubt)| self.backlog.judge(name, *doubt));
            }
        }
        Ok(())
    }

    /// A precaution: MariaDB's position might pass an XA COMMIT before InnoDB has made the commit.
    fn exclude_undecided(&self, session: &mut MysqlSession, floor: &mut LogPosition) -> Result<()> {
        let commits = self.backlog.xa_commits();
        if session.server().is_maria && !commits.is_empty() {
            let undecided = server::prepared_xids(session)?;
            for (_, id) in commits.into_iter().filter(|(xid, _)| undecided.contains(*xid)) {
                floor.exclude(id);
            }
        }
        Ok(())
    }

    /// Reads to a ceiling that was taken after the last read.
    pub fn read_to(&mut self, scope: &Scope, ceiling: LogPlace) -> Result<()> {
        if ceiling < self.stream.place() {
            return Err(interrupted("the log was reset"));
        }
        self.read_until(scope, ceiling, &mut |_| false).map(drop)
    }

    /// Returns whether `is_done`, which sees the backlog after each event, was satisfied.
    fn read_until(
        &mut self,
        scope: &Scope,
        ceiling: LogPlace,
        is_done: &mut dyn FnMut(&Backlog) -> bool,
    ) -> Result<bool> {
        let mut stalled_since = None;
        while self.stream.place() < ceiling {
            let before = self.stream.place();
            self.stream.read(&mut |event| self.backlog.take(scope, event))?;
            if is_done(&self.backlog) {
                return Ok(true);
            }
            if self.stream.place() != before {
                stalled_since = None;
            } else if stalled_since.get_or_insert_with(Instant::now).elapsed() > MAX_STALL {
                return Err(interrupted("the server does not send the rest"));
            }
        }
        self.backlog.close(scope);
        Ok(is_done(&self.backlog))
    }
}

/// Scans MariaDB's newest files.
fn scan_files(session: &mut MysqlSession, count: usize) -> Result<ResumePoint> {
    let files = server::files(session)?;
    let start = LogPosition::Maria(files[files.len().saturating_sub(count)].0);
    LogReader::open(session, start.clone(), start)?.scan(session)
}

/// Returns a cause unless the same server's log reaches back to the point and shows its witnesses.
pub(super) fn verify(session: &mut MysqlSession, point: &ResumePoint) -> Result<Option<Cause>> {
    let ceiling = server::ceiling(session)?;
    let (is_purged, is_ahead) = match (point.start(), session.server().is_maria) {
        (LogPosition::Maria(start), true) => {
            (start < server::files(session)?[0].0, point.floor.covers(&LogPosition::Maria(ceiling)))
        }
        (LogPosition::Mysql(known), false) => (
            !known.contains(&server::gtids(session, "@@global.gtid_purged")?),
            !server::reported_floor(session)?.covers(&point.floor),
        ),
        (LogPosition::Maria(_), false) | (LogPosition::Mysql(_), true) => {
            return Ok(Some(Cause::OtherHistory));
        }
    };
    if is_ahead || server::lineage(session)? != point.lineage {
        return Ok(Some(Cause::OtherHistory));
    }
    if is_purged || point.witnesses.is_empty() {
        return Ok(Some(Cause::LogLost));
    }
    let mut missing = point.witnesses.clone();
    let found =
        LogReader::open(session, point.floor.clone(), point.start()).and_then(|mut reader| {
            reader.read_until(&Scope::default(), ceiling, &mut |backlog| {
                missing.retain(|witness| Some(witness) != backlog.newest());
                missing.is_empty()
            })
        });
    match found {
        Ok(true) => Ok(None),
        Err(error) if !is_unreadable(&error) => Err(error),
        Ok(false) | Err(_) => Ok(Some(Cause::OtherHistory)),
    }
}

pub(super) fn interrupted(why: &str) -> Error {
    Error::unavailable(
        codes::ENDPOINT_LOST,
        format!("the binary log cannot be read further: {why}"),
    )
    .hint("sync connects again, and compares the tables if a part of the log is lost")
}
