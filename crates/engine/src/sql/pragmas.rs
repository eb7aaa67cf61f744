//! Answers the PRAGMAs that must not reach a shared connection. [`PragmaRule`] says which those are.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_store::sqlite::text::{StatementKind, begins_with, count_phrase};
use syncline_store::sqlite::{PragmaRule, ResultColumn, StatementResult};

use super::stream::{Stream, TransactionKind, is_on, one};

/// The node's bounds for `PRAGMA busy_timeout`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct BusyLimits {
    pub default: Duration,
    pub max: Duration,
}

/// Settings that the engine applies to each statement. They never stay on a connection, so a session that changes them
/// still shares commits with other sessions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StatementSettings {
    pub busy_timeout_ms: Option<u64>,
    pub legacy_alter_table: bool,
    pub query_only: bool,
    /// Set by `syncline_time_limit('…')`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_limit_ms: Option<u64>,
}

impl StatementSettings {
    /// How long a write waits for another transaction's lock, if the session has chosen that.
    pub fn busy_timeout(&self, limits: BusyLimits) -> Option<Duration> {
        self.busy_timeout_ms.map(|ms| Duration::from_millis(ms).min(limits.max))
    }

    /// Whether `sql` runs with SQLite's `legacy_alter_table`.
    ///
    /// A rename is replicated as the schema entries that it leaves, so copies need not know the setting. But copies run
    /// DROP COLUMN themselves, and would fail on a broken view that the setting had let the leader overlook.
    pub fn is_legacy_alter(&self, sql: &str) -> bool {
        self.legacy_alter_table && begins_with(sql, &["ALTER"]) && count_phrase(sql, &["DROP"]) == 0
    }
}

impl Stream {
    /// The columns of a PRAGMA that [`answer_pragma`](Self::answer_pragma) answers, or `None` for any other statement.
    pub fn describe_pragma(kind: &StatementKind) -> Option<Vec<ResultColumn>> {
        let answer = Stream::default().answer_pragma(
            kind,
            TransactionKind::Nothing,
            BusyLimits::default(),
        )?;
        Some(answer.columns)
    }

    /// Answers a PRAGMA. Returns `None` for a statement that SQLite has to run, or the authorizer has to refuse.
    pub fn answer_pragma(
        &mut self,
        kind: &StatementKind,
        opened: TransactionKind,
        limits: BusyLimits,
    ) -> Option<StatementResult> {
        let StatementKind::Pragma { name, value } = kind else { return None };
        let value = value.as_deref();
        let settings = &mut self.statement_settings;
        match name.as_str() {
            "legacy_alter_table" => Some(flag(&mut settings.legacy_alter_table, name, value)),
            "query_only" => Some(flag(&mut settings.query_only, name, value)),
            "busy_timeout" => {
                settings.busy_timeout_ms = value.map(milliseconds).or(settings.busy_timeout_ms);
                let timeout = settings.busy_timeout(limits).unwrap_or(limits.default);
                Some(one("timeout", Value::Integer(timeout.as_millis() as i64)))
            }
            _ => self.pragma(kind, opened).or_else(|| without_effect(name, value)),
        }
    }
}

fn flag(setting: &mut bool, name: &str, value: Option<&str>) -> StatementResult {
    let Some(value) = value else { return one(name, Value::Integer((*setting).into())) };
    *setting = is_on(value);
    StatementResult::default()
}

/// As in SQLite, a fraction is cut off, and a negative number or a word means 0.
fn milliseconds(value: &str) -> u64 {
    value.parse::<f64>().map_or(0, |number| number as u64)
}

/// The answer to a PRAGMA that is accepted and changes nothing.
fn without_effect(name: &str, value: Option<&str>) -> Option<StatementResult> {
    use PragmaRule::*;
    let no_rows = StatementResult::default();
    // SQLite ignores unknown PRAGMAs too.
    let Some(rule) = PragmaRule::of(name) else { return Some(no_rows) };
    match (rule, value) {
        (Tuning(fixed), None) | (EchoedTuning(fixed), _) => {
            let column = if name == "default_cache_size" { "cache_size" } else { name };
            Some(one(column, fixed.parse().map_or(Value::Text(fixed.into()), Value::Integer)))
        }
        (Maintenance, _) if name == "wal_checkpoint" => Some(no_checkpoint()),
        (Tuning(_) | File, Some(_)) | (Maintenance, _) => Some(no_rows),
        (Fixed { .. }, Some(asked)) if name == "secure_delete" => {
            (!is_on(asked) && asked != "fast").then(|| one(name, Value::Integer(0)))
        }
        (Fixed { value, .. }, Some(asked)) => (is_on(asked) == value).then_some(no_rows),
        (File | Fixed { .. }, None) | (Run | Session | ReadOnly(_) | Refused(_), _) => None,
    }
}

/// SQLite's answer when there is no WAL to checkpoint.
fn no_checkpoint() -> StatementResult {
    let column = |name: &str| ResultColumn { name: name.to_owned(), decltype: None };
    StatementResult {
        columns: ["busy", "log", "checkpointed"].map(column).into(),
        rows: vec![[0, -1, -1].map(Value::Integer).into()],
        ..StatementResult::default()
    }
}

/// The error of a write under `PRAGMA query_only`.
pub(crate) fn write_in_query_only() -> Error {
    Error::invalid(codes::SQLITE_READONLY, "attempt to write a readonly database")
        .hint("this session has set PRAGMA query_only; turn it off to write")
}
