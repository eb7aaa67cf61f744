//! What belongs to a client's stream and not to the connection it happens to run on.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Position, Value};
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::StatementKind;
use syncline_store::sqlite::{
    Context, Db, LostCounters, ResultColumn, StatementResult, StatementRunner,
};

use super::fence::Fence;
use super::pragmas::StatementSettings;
use super::read_options::ReadOptions;
use super::rights::{Caller, Rights};
use crate::duration;

/// Settings of a stream. SQLite keeps them per connection, and connections are shared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub foreign_keys: bool,
    pub recursive_triggers: bool,
    pub case_sensitive_like: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { foreign_keys: true, recursive_triggers: false, case_sensitive_like: false }
    }
}

impl Settings {
    /// What a database's streams begin with.
    pub fn initial(foreign_keys: bool) -> Settings {
        Settings { foreign_keys, ..Settings::default() }
    }

    /// Sets them on a connection, outside any transaction.
    pub fn apply(&self, db: Db, client: &mut StatementRunner) -> Result<()> {
        let on = |on: bool| if on { "ON" } else { "OFF" };
        let (keys, triggers) = (on(self.foreign_keys), on(self.recursive_triggers));
        db.execute_batch(&format!(
            "PRAGMA foreign_keys = {keys}; PRAGMA recursive_triggers = {triggers}"
        ))?;
        client.set_case_sensitive_like(self.case_sensitive_like)
    }

    fn field(&mut self, name: &str) -> Option<&mut bool> {
        match name {
            "foreign_keys" => Some(&mut self.foreign_keys),
            "recursive_triggers" => Some(&mut self.recursive_triggers),
            "case_sensitive_like" => Some(&mut self.case_sensitive_like),
            _ => None,
        }
    }
}

/// What a stream's SQL did that its [`Caller`] is notified of.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AuditEvents {
    /// What needs the right to change the schema.
    pub schema: bool,
    /// Something that it had no right to.
    pub denied: bool,
}

/// A stream between two of its requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stream {
    pub settings: Settings,
    /// The settings of its database, which connections have between programs.
    pub defaults: Settings,
    pub statement_settings: StatementSettings,
    /// Whether its rows may hold infinite numbers; set anew with each request.
    pub takes_infinities: bool,
    /// What its caller may do; set anew with each request.
    pub rights: Rights,
    /// The caller to notify, if any.
    pub caller: Option<Arc<dyn Caller>>,
    pub audit: AuditEvents,
    /// Its reads are the console's, so they count neither as reads nor as slow statements.
    pub is_uncounted: bool,
    /// `PRAGMA defer_foreign_keys` counts for the transaction that begins, or writes, next.
    pub defer_next: bool,
    /// The client has set `PRAGMA foreign_keys`, so DROP TABLE may cascade.
    pub has_set_foreign_keys: bool,
    pub last_insert_rowid: i64,
    /// Rows of its last INSERT, UPDATE or DELETE.
    pub changes: u64,
    /// Rows that it has changed since it began.
    pub total_changes: u64,
    pub lost: LostCounters,
    /// The receipt of its last write.
    pub receipt: Option<Position>,
    /// Among many writers: the renames and rebuilds of its request, which are answered once they are confirmed.
    pub barriers: Vec<Position>,
    /// A commit of its request says that it awaits the quorum, so no lower level may acknowledge the request.
    pub owes_quorum: bool,
    /// Set during a `latest` read: the snapshots that must be acknowledged before its answer leaves.
    pub snapshots: Option<Vec<Position>>,
    /// Set by `syncline_read('…')`.
    pub read: Option<ReadOptions>,
    /// Set by `syncline_acknowledge('…')`.
    pub acknowledge: Option<Level>,
    /// Set by `syncline_lock('…')`.
    pub fence: Option<Box<Fence>>,
    /// Set for a request, and kept until its transaction ends.
    pub request_fence: Option<Box<Fence>>,
}

pub(super) fn one(name: &str, value: Value) -> StatementResult {
    StatementResult {
        columns: vec![ResultColumn { name: name.to_owned(), decltype: None }],
        rows: vec![vec![value]],
        ..StatementResult::default()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionKind {
    Nothing,
    /// A transaction that has read so far, and may yet become one that writes.
    Reading,
    Writing,
}

impl Stream {
    pub fn new(foreign_keys: bool) -> Stream {
        let defaults = Settings::initial(foreign_keys);
        Stream { settings: defaults, defaults, ..Stream::default() }
    }

    /// Answers a PRAGMA for one of the [`Settings`] or for deferred keys. Returns `None` for any other statement.
    pub(super) fn pragma(
        &mut self,
        kind: &StatementKind,
        opened: TransactionKind,
    ) -> Option<StatementResult> {
        let StatementKind::Pragma { name, value } = kind else { return None };
        if name == "foreign_keys" && value.is_some() && opened == TransactionKind::Nothing {
            self.has_set_foreign_keys = true;
        }
        if name == "defer_foreign_keys" && opened != TransactionKind::Writing {
            return Some(match value {
                Some(value) => {
                    self.defer_next = is_on(value);
                    StatementResult::default()
                }
                None => one(name, Value::Integer(self.defer_next.into())),
            });
        }
        let field = self.settings.field(name)?;
        match value {
            // Inside a transaction SQLite ignores it silently, and so do clients expect.
            Some(_) if opened != TransactionKind::Nothing && name == "foreign_keys" => {}
            Some(value) => *field = is_on(value),
            None => return Some(one(name, Value::Integer((*field).into()))),
        }
        Some(StatementResult::default())
    }

    /// Notifies the caller of the events since the last call.
    pub fn notify_caller(&mut self) {
        let AuditEvents { schema, denied } = std::mem::take(&mut self.audit);
        let Some(caller) = &self.caller else { return };
        if schema {
            caller.changed_schema();
        }
        if denied {
            caller.denied();
        }
    }

    /// Whether it may share a transaction with others.
    pub fn has_default_settings(&self) -> bool {
        self.settings == self.defaults && !self.defer_next
    }

    /// Whether a new stream with its receipt and its [`has_set_foreign_keys`](Self::has_set_foreign_keys) would behave the
    /// same, except for its counters.
    pub fn has_nothing_to_lose(&self) -> bool {
        self.has_default_settings()
            && self.statement_settings == StatementSettings::default()
            && self.read.is_none()
            && self.acknowledge.is_none()
            && self.fence.is_none()
            && self.request_fence.is_none()
    }

    /// The time that the stream has chosen for each statement, if its rights allow a choice.
    pub fn time_limit(&self) -> Option<Duration> {
        let ms = self.statement_settings.time_limit_ms.filter(|_| self.rights == Rights::Schema)?;
        Some(Duration::from_millis(ms))
    }

    fn set_time_limit(&mut self, time: &str) -> Result<()> {
        if time.is_empty() {
            self.statement_settings.time_limit_ms = None;
        } else if self.rights == Rights::Schema {
            let ms = duration(time)?.as_millis().try_into().unwrap_or(u64::MAX);
            self.statement_settings.time_limit_ms = Some(ms);
        } else {
            self.audit.denied = true;
            self.notify_caller();
            return Err(Rights::Schema.needed_for("this changes the time limit"));
        }
        Ok(())
    }

    /// Gives Syncline's SQL functions this stream's values.
    pub fn enter(&self, context: &Context, node: &str, position: Position) {
        let mut stream = context.stream();
        stream.receipt = self.receipt;
        stream.changes = self.changes;
        stream.total_changes = self.total_changes;
        stream.lost = self.lost;
        stream.position = position;
        if stream.node != node {
            node.clone_into(&mut stream.node);
        }
        stream.read = None;
        stream.acknowledge = None;
        stream.lock = None;
        stream.time_limit = None;
    }

    /// Takes over what a statement asked through our SQL functions.
    pub fn leave(&mut self, context: &Context) -> Result<()> {
        let (read, acknowledge, lock, time_limit) = {
            let mut stream = context.stream();
            self.changes = stream.changes;
            self.total_changes = stream.total_changes;
            self.lost = stream.lost;
            (
                stream.read.take(),
                stream.acknowledge.take(),
                stream.lock.take(),
                stream.time_limit.take(),
            )
        };
        if let Some(time) = time_limit {
            self.set_time_limit(&time)?;
        }
        if let Some(lock) = lock {
            self.fence = (!lock.is_empty()).then(|| lock.parse().map(Box::new)).transpose()?;
        }
        if let Some(options) = read {
            self.read = Some(options.parse()?);
        }
        if let Some(level) = acknowledge {
            self.acknowledge = Some(level.parse()?);
        }
        Ok(())
    }
}

/// Reads a flag as SQLite does: any positive number is true.
pub(super) fn is_on(value: &str) -> bool {
    matches!(value, "on" | "true" | "yes") || value.parse::<f64>().is_ok_and(|number| number >= 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_keys_are_the_streams_own_and_fixed_inside_a_transaction() {
        let mut stream = Stream::default();
        assert!(
            stream
                .pragma(&StatementKind::of("PRAGMA foreign_keys = off"), TransactionKind::Reading)
                .is_some()
        );
        assert!(stream.has_default_settings(), "ignored inside a transaction");
        assert!(
            stream
                .pragma(&StatementKind::of("PRAGMA foreign_keys = off"), TransactionKind::Nothing)
                .is_some()
        );
        assert!(!stream.has_default_settings());
        let answer = stream
            .pragma(&StatementKind::of("PRAGMA foreign_keys"), TransactionKind::Nothing)
            .unwrap();
        assert_eq!(answer.rows, [[Value::Integer(0)]]);
    }

    #[test]
    fn settled_pragmas_answer_what_is() {
        let mut stream = Stream::default();
        let answer = stream
            .answer_pragma(
                &StatementKind::of("PRAGMA journal_mode = DELETE"),
                TransactionKind::Nothing,
                Default::default(),
            )
            .unwrap();
        assert_eq!(answer.rows, [[Value::Text("wal".into())]]);
        assert!(
            stream
                .pragma(&StatementKind::of("PRAGMA table_info(t)"), TransactionKind::Nothing)
                .is_none()
        );
        assert!(stream.pragma(&StatementKind::of("SELECT 1"), TransactionKind::Nothing).is_none());
    }
}
