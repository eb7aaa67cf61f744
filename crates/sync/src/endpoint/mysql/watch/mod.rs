//! Follows MySQL or MariaDB by the binary log. Nothing is written to the server, and no history of the schema is kept.
//!
//! ```text
//! floor · read to the log's end · START TRANSACTION · read to the end · the round's SELECTs · read to the end
//!                                                     its keys                                DDL that spoiled them
//! ```
//!
//! | | MySQL | MariaDB |
//! | --- | --- | --- |
//! | floor | `gtid_executed` | `binlog_snapshot_position`, where the log proves it |
//! | witness | a GTID and its commit time | a place and a checksum |
//!
//! A failover compares everything, because a replica may have other rows than its primary had.
//!
//! Keys are decoded by the last description of their table. If an event had another layout, then DDL lies between the
//! event and the description, and the table is compared.
//!
//! Left out: writes with `sql_log_bin = 0`, which only the walk finds.

mod backlog;
mod bystanders;
mod effects;
mod position;
mod reader;
mod requirements;
mod scope;
mod server;
mod statements;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use syncline_base::error::{Error, Result};
use syncline_base::{codes, test_hooks};

use self::effects::Effects;
use self::position::ResumePoint;
use self::reader::{LogReader, interrupted};
use self::requirements::Variables;
use self::scope::{Scope, ScopedTable};
use super::binlog::charset::Charsets;
use super::binlog::key::KeyLayout;
use super::binlog::stream::is_unreadable;
use super::catalogue::fields;
use super::session::MysqlSession;
use super::{MysqlEndpoint, references};
use crate::endpoint::Endpoint;
use crate::endpoint::sqlite::Access;
use crate::endpoint::watch::{
    Begun, Cascade, Cause, Checkpoint, CheckpointUpdate, Followed, NamedSlot, Retention,
    TableProblems, Watch, WatchOptions, keyless_warning, not_copied,
};

/// No event tells when a logged commit becomes visible, so its rows are read again after pauses that double.
const MIN_RECHECK_PAUSE: Duration = Duration::from_millis(1);
const MAX_RECHECK_PAUSE: Duration = Duration::from_secs(1);
/// After this many descriptions without a round, DDL on tables that are not followed waits for the next round.
const MAX_DESCRIPTIONS: usize = 3;
/// How often a round looks for a snapshot that no insert into a table without a key overlaps, before it compares.
const MAX_SNAPSHOTS: usize = 10;

/// Connects, and checks the server's settings and the user's rights.
pub(crate) fn open(address: &str, options: &WatchOptions) -> Result<Box<dyn Watch>> {
    if let Some(name) = options.ignored_statements.iter().find(|name| !name.contains('.')) {
        let what = format!("--ignore-statements names the table {name} without its database");
        return Err(Error::invalid(codes::ARGUMENT_INVALID, what).hint("write DATABASE.TABLE"));
    }
    let mut source = MysqlEndpoint::open(address, Access::Read)?;
    let session = &mut source.session;
    session.may_reconnect = false;
    let variables = Variables::read(session)?;
    let scope = Scope {
        database: server::select(session, "DATABASE()")?,
        ignores_case: variables.ignores_case(),
        tables: HashMap::new(),
        ignored_statements: options.ignored_statements.clone(),
    };
    requirements::check_server(session, &variables, &scope)?;
    Ok(Box::new(MysqlWatch {
        source,
        variables,
        scope,
        charsets: Charsets::default(),
        reader: None,
        ended: None,
        stored: None,
        descriptions: 0,
        recheck_pause: MIN_RECHECK_PAUSE,
        confirmed_at: Instant::now(),
    }))
}

struct MysqlWatch {
    source: MysqlEndpoint,
    variables: Variables,
    scope: Scope,
    charsets: Charsets,
    /// `None` before `start`, and once the log has proved unreadable or incomplete.
    reader: Option<LogReader>,
    /// The point of the round that waits for `confirm`.
    ended: Option<ResumePoint>,
    /// The point of the last confirmed round.
    stored: Option<ResumePoint>,
    /// How often `begin` has reported a changed schema since the last confirmed round.
    descriptions: usize,
    recheck_pause: Duration,
    confirmed_at: Instant,
}

impl MysqlWatch {
    /// Works with the reader. Returns `None` if the log is damaged or purged. Resuming would only reach the same damage
    /// again, so the next round skips it, and compares everything.
    fn read<T>(
        &mut self,
        work: impl FnOnce(&mut LogReader, &mut MysqlSession, &Scope) -> Result<T>,
    ) -> Result<Option<T>> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        match work(reader, &mut self.source.session, &self.scope) {
            Err(error) if is_unreadable(&error) => {
                self.reader = None;
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Gives the log up if it omits changes, because the server has become a replica under the open connection.
    fn check_lineage(&mut self) -> Result<()> {
        let lineage = server::lineage(&mut self.source.session)?;
        self.reader.take_if(|reader| reader.lineage != lineage);
        Ok(())
    }

    fn skip_lost_log(&mut self) -> Result<()> {
        self.source.session.end_yielding()?;
        // A changed setting may be the reason.
        let variables = Variables::read(&mut self.source.session)?;
        requirements::check_server(&mut self.source.session, &variables, &self.scope)?;
        let mut reader = LogReader::from_now(&mut self.source.session).map_err(retryable)?;
        reader.backlog.visible.everything = Some(Cause::LogLost);
        reader.backlog.written = self.scope.names().next().cloned();
        self.reader = Some(reader);
        Ok(())
    }
}

fn retryable(error: Error) -> Error {
    if is_unreadable(&error) { interrupted(error.message()) } else { error }
}

/// Begins the snapshot, and reads the log up to its ceiling.
fn begin_snapshot(reader: &mut LogReader, session: &mut MysqlSession, scope: &Scope) -> Result<()> {
    test_hooks::pause("before_snapshot");
    session.begin_yielding()?;
    test_hooks::pause("after_snapshot");
    reader.read_to(scope, server::ceiling(session)?)
}

impl Watch for MysqlWatch {
    fn source(&mut self) -> &mut dyn Endpoint {
        &mut self.source
    }

    fn named_slot(&mut self) -> Result<Option<NamedSlot>> {
        Ok(None)
    }

    fn start(&mut self, saved: &Checkpoint) -> Result<Option<Cause>> {
        let session = &mut self.source.session;
        let point = ResumePoint::load(saved);
        let cause = match &point {
            Some(point) => reader::verify(session, point)?,
            None if saved.is_empty() => Some(Cause::FirstLoad),
            None => Some(Cause::OtherHistory),
        };
        let reader = match point.filter(|_| cause.is_none()) {
            Some(point) => LogReader::resume(session, &point),
            None => LogReader::from_now(session),
        };
        self.reader = Some(reader.map_err(retryable)?);
        Ok(cause)
    }

    fn table_problems(&mut self, tables: &[Followed]) -> Result<TableProblems> {
        requirements::table_problems(&mut self.source.session, tables)
    }

    fn follow(&mut self, tables: &[Followed]) -> Result<Vec<String>> {
        let session = &mut self.source.session;
        requirements::check_tables(session, tables)?;
        let mut warnings = Vec::new();
        let mut scoped = HashMap::new();
        let versioned = server::versioned_tables(session)?;
        for followed in tables {
            let name = followed.table.name.clone();
            let mut charset_of = |collation: &str| self.charsets.of_collation(session, collation);
            let layout =
                KeyLayout::new(followed, self.variables.hides_generated_keys(), &mut charset_of)?;
            // An UPDATE of a versioned table also logs an insert, of a row that no query shows.
            let layout = layout.filter(|it| !(it.is_keyless && versioned.contains(&name)));
            if layout.as_ref().is_none_or(|layout| layout.is_keyless) {
                warnings.push(keyless_warning(&name, layout.is_some()));
            }
            scoped.insert(
                self.scope.fold(&name).into_owned(),
                ScopedTable { is_versioned: versioned.contains(&name), name, layout },
            );
        }
        if let Some(reader) = &mut self.reader {
            // Keys that were decoded by another layout mean nothing, and may outlast the DDL in the backlog.
            for (name, _) in
                self.scope.tables.iter().filter(|(name, old)| scoped.get(*name) != Some(*old))
            {
                reader.backlog.discard_keys(name, Cause::Altered);
            }
            // Whether a statement reaches a followed table depends on which tables are followed.
            reader.backlog.statements.harmless.clear();
        }
        self.scope.tables = scoped;
        Ok(warnings)
    }

    fn wait(&mut self, limit: Duration) -> Result<bool> {
        let deadline = Instant::now() + limit;
        let recheck_at = self.confirmed_at + self.recheck_pause;
        let is_due = self.read(|reader, _, scope| {
            let backlog = &reader.backlog;
            if backlog.visible.needs_round(scope) || backlog.undescribed.is_some() {
                return Ok(true);
            }
            let rechecks = recheck_at <= deadline
                && backlog.uncertain().any(|effects| effects.needs_round(scope));
            Ok(reader.wait_for_news(scope, if rechecks { recheck_at } else { deadline })?
                || rechecks)
        })?;
        Ok(is_due.unwrap_or(true))
    }

    fn begin(&mut self) -> Result<Begun> {
        self.ended = None;
        self.source.read_tables.clear();
        self.check_lineage()?;
        let may_postpone = self.descriptions >= MAX_DESCRIPTIONS;
        let mut has_news = false;
        let begun = self.read(|reader, session, scope| {
            for attempt in 1..=MAX_SNAPSHOTS {
                reader.catch_up(session, scope)?;
                let undescribed = &mut reader.backlog.undescribed;
                if undescribed
                    .take_if(|names| {
                        !may_postpone || scope.names().any(|table| names.includes(table))
                    })
                    .is_some()
                {
                    return Ok(Begun::SchemaChanged);
                }
                reader.judge_statements(session, scope)?;
                begin_snapshot(reader, session, scope)?;
                // Another snapshot costs far less than a comparison.
                if attempt == MAX_SNAPSHOTS
                    || !reader.backlog.uncertain().any(Effects::has_inserted_rows)
                {
                    break;
                }
                session.end_yielding()?;
                std::thread::sleep(MIN_RECHECK_PAUSE);
            }
            reader.backlog.discard_uncertain_rows();
            has_news = std::mem::take(&mut reader.backlog.has_news);
            let mut effects = reader.backlog.visible.clone();
            for uncertain in reader.backlog.uncertain() {
                effects.merge(uncertain.clone());
            }
            Ok(Begun::Changes(effects.into_changes(scope)))
        })?;
        self.recheck_pause = if has_news {
            MIN_RECHECK_PAUSE
        } else {
            MAX_RECHECK_PAUSE.min(2 * self.recheck_pause)
        };
        match begun {
            Some(Begun::Changes(changes)) => return Ok(Begun::Changes(changes)),
            Some(Begun::SchemaChanged) => self.descriptions += 1,
            None => self.skip_lost_log()?,
        }
        Ok(Begun::SchemaChanged)
    }

    fn end(&mut self) -> Result<Option<CheckpointUpdate>> {
        // DDL is logged before it releases its lock, and so before the round could read its effect. DDL that waits for
        // the round's own locks has spoiled nothing, so the ceiling is taken while they are held.
        let ceiling = server::ceiling(&mut self.source.session)?;
        self.abandon()?;
        let read_tables = std::mem::take(&mut self.source.read_tables);
        let point = self.read(|reader, _, scope| {
            let spoils =
                |effects: &Effects| read_tables.iter().any(|table| effects.alters(scope, table));
            let point = reader.resume_point();
            reader.read_to(scope, ceiling)?;
            Ok((!reader.backlog.uncertain().any(spoils)).then_some(point))
        })?;
        self.ended = point.flatten();
        Ok(self.ended.as_ref().map(|point| point.update(self.stored.as_ref())))
    }

    fn abandon(&mut self) -> Result<()> {
        self.source.session.end_yielding()?;
        self.source.end()
    }

    fn confirm(&mut self) -> Result<()> {
        self.stored = Some(self.ended.take().expect("a round has ended"));
        if let Some(reader) = &mut self.reader {
            reader.backlog.confirm();
        }
        self.descriptions = 0;
        self.confirmed_at = Instant::now();
        Ok(())
    }

    fn unlogged_cascades(&mut self) -> Result<Vec<Cascade>> {
        references::cascades(&mut self.source.session)
    }

    /// The server expires its log regardless of readers.
    fn retention(&mut self) -> Result<Retention> {
        Ok(Retention::default())
    }

    fn open_writers(&mut self) -> Result<Vec<String>> {
        server::open_writers(&mut self.source.session)
    }

    fn later_write(&mut self) -> Result<Option<String>> {
        self.check_lineage()?;
        let write = self.read(|reader, session, scope| {
            reader.read_to(scope, server::ceiling(session)?)?;
            reader.judge_statements(session, scope)?;
            let statement = reader.backlog.statements.last_unexplained.take();
            if let Some(table) = reader.backlog.written.take() {
                return Ok(Some(match statement {
                    Some(statement) => format!("a write to {table} may have come from {statement}"),
                    None => format!("a write to {table}"),
                }));
            }
            if let Some(name) = reader.backlog.unjudged().first() {
                return Ok(Some(format!("a statement that writes {name}")));
            }
            let backlog = &reader.backlog;
            if backlog.undescribed.is_some() || backlog.uncertain().any(|effects| effects.changes_schema) {
                return Ok(Some("a change of the schema".into()));
            }
            // An older commit may have become visible only after the last round's snapshot.
            let table = backlog.uncertain().find_map(|effects| effects.any_table(scope));
            Ok(table.map(|table| {
                format!("a write to {table} that may not be visible yet (on an idle server, run FLUSH BINARY LOGS)")
            }))
        })?;
        Ok(write.unwrap_or_else(|| Some("a part of the log that cannot be read".into())))
    }

    fn left_behind(&mut self) -> Result<Vec<String>> {
        let session = &mut self.source.session;
        let mut warnings = Vec::new();
        for (kind, sql) in [
            (
                "procedures and functions",
                "SELECT routine_name FROM information_schema.routines WHERE routine_schema = DATABASE() ORDER BY 1",
            ),
            (
                "scheduled events",
                "SELECT event_name FROM information_schema.events WHERE event_schema = DATABASE() ORDER BY 1",
            ),
        ] {
            warnings.extend(not_copied(kind, fields(&session.texts(sql, &[])?, 0)));
        }
        let mut hidden = Vec::new();
        for (kind, privilege) in
            [("triggers", "TRIGGER"), ("procedures", "EXECUTE"), ("scheduled events", "EVENT")]
        {
            if !bystanders::has_privilege(session, privilege, &self.scope.database, None)? {
                hidden.push(format!("{kind} (without {privilege})"));
            }
        }
        if !hidden.is_empty() {
            warnings.push(format!(
                "the user in the URL may not see A's {}; B lacks any that A has",
                hidden.join(", ")
            ));
        }
        let ignored = self.reader.iter().flat_map(|reader| &reader.backlog.statements.ignored);
        warnings.extend(ignored.map(|name| {
            format!("statements that write {name} were ignored, so what they changed during the final check is unknown")
        }));
        Ok(warnings)
    }

    fn take_notes(&mut self) -> Vec<String> {
        self.reader
            .as_mut()
            .map(|reader| std::mem::take(&mut reader.backlog.statements.notes))
            .unwrap_or_default()
    }

    fn release(&mut self) -> Result<()> {
        Ok(())
    }
}
