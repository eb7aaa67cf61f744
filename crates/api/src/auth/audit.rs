//! The audit log: who did what, from which address, and with which outcome.
//!
//! ```text
//! {"at":"2026-11-22T08:15:30.000042Z","who":"ops","from":"10.0.0.7","what":"promote","database":"main","outcome":"ok"}
//! ```
//!
//! | event | is |
//! | --- | --- |
//! | `login` | a refused token; `who` is `nobody` |
//! | `schema` | SQL that did what needs the scope `ddl`; also if it is rolled back later; tables that a gateway makes |
//! | `restored` | a reader's report made the writer stop: the backing database was put back from a backup |
//! | `verify`, `promote`, `resolve`, `held_replay`, `held_replay_all`, `held_resolve`, `held_discard`, `replay` | what operators and nodes decided |
//! | `cluster_change`, `voters` | an operator or another node asked for a change of the cluster; the voters have changed |
//! | `site_release`, `site_approve`, `site_acknowledge`, `site_forget`, `site_delete_rows` | `syncline sites` changed a site through a gateway |
//! | `gateway_write` | a session began that may write through a gateway, and make tables |
//! | `denied` | a caller that is known, and lacked a scope, for a request or for a statement |
//! | `tokens` | the file of tokens was another one; `who` is `node` |
//! | `missing` | the file took nothing for a while: what belongs here is in the log alone |
//!
//! Each event is logged with the target `syncline::audit`, as a warning unless its outcome is `ok`, and appended to
//! `node.audit_log` if that is set. Only its owner can read that file, and it rotates through `FILE.1` to `FILE.4`.
//! No event holds a token, SQL or a value.
//!
//! An event is recorded where it happens, so a client that disconnects before its response still leaves a line.
//! [`Principal`] records denials, the engine reports schema changes, and an operator's decision runs in its own task
//! until it is recorded.
//!
//! A caller cannot flood the file: names are truncated, and its denials are limited to ten lines a minute, plus one
//! with the outcome `AND_MORE`.
//!
//! Left out: reads, and written rows, which the database's log has.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use serde_json::json;
use syncline_base::change::{Clock, SystemClock};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::audit_file::AuditFile;
use super::failures::{Failures, RateLimit};
use super::principal::Principal;

/// Longer names are truncated: a database's name comes from the request's path.
const MAX_NAME_CHARS: usize = 200;

#[derive(Debug, Clone, Copy)]
pub(crate) struct AuditEvent<'a> {
    /// The token's name.
    pub who: &'a str,
    pub from: Option<IpAddr>,
    pub what: &'a str,
    pub database: Option<&'a str>,
    /// `ok`, or the code of the error.
    pub outcome: &'a str,
}

/// Marks a gap in the file.
const MISSING: AuditEvent<'_> = AuditEvent {
    who: "node",
    from: None,
    what: "missing",
    database: None,
    outcome: codes::AUDIT_LOG,
};

impl<'a> AuditEvent<'a> {
    fn truncate(&self) -> AuditEvent<'a> {
        AuditEvent { who: truncate(self.who), database: self.database.map(truncate), ..*self }
    }

    /// The file's line, with the current time.
    fn line(&self) -> String {
        let AuditEvent { who, from, what, database, outcome } = self;
        let at = SystemClock.now().to_string();
        let line = json!({"at": at, "who": who, "from": from, "what": what, "database": database, "outcome": outcome});
        format!("{line}\n")
    }
}

/// Where events go; clones share the file.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    file: Option<Arc<AuditFile>>,
    /// Recent denials by caller.
    denials: Arc<Failures<String>>,
}

impl Audit {
    /// Appends to a file, too.
    pub fn to_file(path: &Path) -> Result<Audit> {
        let file = AuditFile::open(path).map_err(|e| {
            Error::invalid(codes::AUDIT_LOG, format!("{} cannot be opened: {e}", path.display()))
                .hint("node.audit_log names a file that this user can make and write")
        })?;
        Ok(Audit { file: Some(Arc::new(file)), ..Audit::default() })
    }

    pub(crate) fn record(&self, event: &AuditEvent<'_>) {
        let AuditEvent { who, from, what, database, outcome } = event.truncate();
        let from = from.map(|from| from.to_string());
        let said = describe(what);
        match outcome {
            "ok" => {
                tracing::info!(target: "syncline::audit", who, from, what, database, outcome, "audit: {said}");
            }
            _ => {
                tracing::warn!(target: "syncline::audit", who, from, what, database, outcome, "audit: {said}");
            }
        }
        if let Some(file) = &self.file {
            file.append(event.truncate().line(), || MISSING.line());
        }
    }

    pub(crate) fn record_by(
        &self,
        who: &Principal,
        what: &str,
        database: Option<&str>,
        outcome: &str,
    ) {
        self.record(&AuditEvent { who: who.name(), from: who.from(), what, database, outcome });
    }

    pub(crate) fn denied(&self, who: &Principal, database: Option<&str>, code: &str) {
        self.record_limited(who, "denied", database, code);
    }

    /// Records a refusal, within the caller's rate limit.
    pub(crate) fn record_limited(
        &self,
        who: &Principal,
        what: &str,
        database: Option<&str>,
        code: &str,
    ) {
        let outcome = match self.denials.count(truncate(who.name()).to_owned(), Instant::now()) {
            RateLimit::Counted => code,
            RateLimit::Limited => "AND_MORE",
            RateLimit::StillLimited => return,
        };
        self.record_by(who, what, database, outcome);
    }

    /// Opens the file again: another program may have moved it away.
    pub fn reopen(&self) {
        self.file.iter().for_each(|file| file.reopen());
    }

    /// Waits until all recorded events are in the file, without a timeout.
    pub async fn flush(&self) {
        if let Some(file) = &self.file {
            file.flush().await;
        }
    }
}

/// The log message of an event.
fn describe(what: &str) -> &str {
    match what {
        "login" => "a login failed",
        "denied" => "a caller lacks a scope",
        "schema" => "SQL changed the schema",
        "site_release" => "a site was released to its next source",
        "site_approve" => "the deletes that wait at a site were approved",
        "site_acknowledge" => "a site's notices were acknowledged",
        "site_forget" => "a site was removed from the list",
        "site_delete_rows" => "the deletion of a site's rows has begun",
        "gateway_write" => "a session may write through the gateway",
        "tokens" => "the tokens file has changed",
        "cluster_change" => "a change of the cluster was asked for",
        "voters" => "the cluster's voters have changed",
        "verify" => "verify was asked for",
        "promote" => "a promotion was asked for",
        "resolve" => "a restore was resolved",
        "held_replay" | "replay" => "a held commit was replayed",
        "held_replay_all" => "a replay of all held transactions was asked for",
        "held_resolve" => "a held transaction was resolved",
        "held_discard" => "a held commit was discarded",
        other => other,
    }
}

fn truncate(name: &str) -> &str {
    name.char_indices().nth(MAX_NAME_CHARS).map_or(name, |(end, _)| &name[..end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::grants::Grants;
    use crate::auth::principal::Identity;

    #[tokio::test]
    async fn events_are_lines_for_the_owner_alone() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        let audit = Audit::to_file(&path).unwrap();
        let event = AuditEvent {
            who: "a\n\"b",
            from: Some("10.0.0.7".parse().unwrap()),
            what: "promote",
            database: Some("main"),
            outcome: "ok",
        };
        audit.record(&event);
        audit.flush().await;
        std::fs::rename(&path, directory.path().join("moved")).unwrap();
        audit.reopen();
        audit.record(&AuditEvent { who: "second", ..event });
        audit.flush().await;
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        let line: serde_json::Value = serde_json::from_str(&read("moved")).unwrap();
        assert_eq!(
            (line["who"].as_str(), line["from"].as_str()),
            (Some("a\n\"b"), Some("10.0.0.7"))
        );
        assert!(read("audit.jsonl").contains("second"));
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[tokio::test]
    async fn no_caller_fills_the_file_with_what_it_is_denied() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        let audit = Audit::to_file(&path).unwrap();
        let long = "ä".repeat(30_000);
        let caller = |name| Principal::new(name, Identity::Anyone, Grants::default());
        for _ in 0..100 {
            audit.denied(&caller("a"), Some(&long), "AUTH_SCOPE");
        }
        audit.denied(&caller("b"), Some("main"), "AUTH_SCOPE");
        audit.flush().await;
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 12);
        assert!(lines[..10].iter().all(|line| line.contains("AUTH_SCOPE")), "{text}");
        assert!(lines[10].contains("AND_MORE") && lines[11].contains("\"b\""), "{text}");
        assert!(lines.iter().all(|line| line.len() < 1000), "{text}");
    }
}
