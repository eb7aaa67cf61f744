//! Commits an application's own statements in the place of an entry.
//!
//! The statements run as a client's do, but foreign keys are checked at the end. The same commit closes the entry:
//!
//! - For a rejected transaction, their rows are undone, and submitted together with the operation that closes the entry.
//!   So every writer applies both or neither.
//! - For an undone commit, it gets the idempotency key that a replay would have.

use std::collections::BTreeSet;

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::key_use::{KeyUse, Layouts, key_hash};
use syncline_protocol::merge::message::{Operation, WriterBatch};
use syncline_protocol::merge::replay::Planner;
use syncline_protocol::merge::state::{self, REJECTED, Rejected};
use syncline_store::sqlite::text::{Begin, Control, StatementKind, begins_with};
use syncline_store::sqlite::{SqliteStore, Statement};

use super::list::ensure_only_rows;
use super::overwritten::ensure_same_whole_rows;
use crate::coordination::system_write::SystemCall;
use crate::database::Database;
use crate::database::held::unknown;
use crate::database::session::{RequestOptions, Session};
use crate::state::Shared;
use crate::state::commit_kind::CommitKind;
use crate::write::commit::ensure_space;
use crate::write::job::Schedule;
use crate::write::key_history::read_changes;
use crate::write::outline::{Decision, Outline, decided_before};
use crate::write::replay::{Recheck, conflict, ensure_same_rows};
use crate::write::run::Runner;
use crate::writers::merging::collect::{Submitter, read_body, rules, stamp_unit};

/// Set to OFF before the first statement, it keeps triggers and foreign key actions from running.
pub(super) const TRIGGERS_PRAGMA: &str = "syncline_triggers";

/// Set to ON before the first statement, it makes an UPDATE or DELETE fail that finds no row.
pub(super) const MUST_MATCH_PRAGMA: &str = "syncline_must_match";

/// Marks a script that must not run as it was printed. The operator deletes that line.
pub(super) const UNREVIEWED_PRAGMA: &str = "syncline_unreviewed";

pub(super) struct ResolutionScript {
    /// Each with its number in the request, from 1.
    statements: Vec<(usize, Statement)>,
    fires_triggers: bool,
    must_match: bool,
}

/// The session and the options with which an operator's statements run.
pub(super) type SqlClient = (Session, RequestOptions);

fn system_call(kind: CommitKind, (session, options): SqlClient) -> SystemCall {
    SystemCall {
        kind,
        session,
        schedule: Schedule::Alone,
        // An entry is decided once, so a repeat needs no idempotency key.
        options: RequestOptions { request: None, ..options },
        description: "resolve a held entry".into(),
    }
}

impl Database {
    /// Returns once the stream has confirmed the resolution.
    pub(super) async fn resolve_rejected(
        &self,
        id: i64,
        script: ResolutionScript,
        client: SqlClient,
    ) -> Result<Position> {
        let within = client.1.timeout.unwrap_or(self.options().limits.busy_timeout);
        let call = system_call(CommitKind::MergeDecision, client);
        let resolution = async {
            let (_, receipt) =
                self.system_write(call, move |runner| script.replace_rejected(runner, id)).await?;
            self.wait_until_confirmed(receipt, within).await.map(|()| receipt)
        };
        self.decide_entry(id, resolution).await
    }

    /// At the leader. `body` is that of the undone commit, with its key.
    pub(super) async fn commit_in_place_of(
        &self,
        body: Vec<u8>,
        recheck: Recheck,
        script: ResolutionScript,
        client: SqlClient,
    ) -> Result<Position> {
        let call = system_call(CommitKind::Replay, client);
        let written =
            self.system_write(call, move |runner| script.replace_undone(runner, &body, recheck));
        Ok(written.await.map_err(with_foreign_key_hint)?.1)
    }
}

impl ResolutionScript {
    pub fn of(statements: Vec<Statement>) -> Result<ResolutionScript> {
        let mut script =
            ResolutionScript { statements: Vec::new(), fires_triggers: true, must_match: false };
        let mut has_begun = false;
        let mut has_ended = false;
        for (number, statement) in (1..).zip(statements) {
            let is_at_start = script.statements.is_empty();
            match StatementKind::of(&statement.sql) {
                StatementKind::Empty => {}
                StatementKind::Pragma { name, .. } if name == UNREVIEWED_PRAGMA => {
                    return Err(unreviewed());
                }
                _ if has_ended => {
                    return Err(invalid(format!("statement {number} follows COMMIT")));
                }
                StatementKind::Query | StatementKind::Other => {
                    script.statements.push((number, Statement { want_rows: false, ..statement }));
                }
                StatementKind::Control(Control::Begin(how))
                    if is_at_start && how != Begin::ReadOnly =>
                {
                    has_begun = true
                }
                StatementKind::Control(Control::Commit) => has_ended = true,
                StatementKind::Pragma { name, value: Some(value) }
                    if is_at_start
                        && matches!(value.as_str(), "on" | "off")
                        && let Some(flag) = script.flag(&name) =>
                {
                    *flag = value == "on";
                }
                _ => {
                    return Err(invalid(format!("statement {number} does not read or write rows")));
                }
            }
        }
        if has_begun && !has_ended {
            return Err(invalid("BEGIN has no COMMIT, so the statements may be incomplete".into()));
        }
        Ok(script)
    }

    fn flag(&mut self, pragma: &str) -> Option<&mut bool> {
        match pragma {
            TRIGGERS_PRAGMA => Some(&mut self.fires_triggers),
            MUST_MATCH_PRAGMA => Some(&mut self.must_match),
            _ => None,
        }
    }

    fn replace_rejected(&self, runner: &mut Runner<'_>, id: i64) -> Result<()> {
        let store = runner.leader.store();
        ensure_open(store, id)?;
        if let Some(Rejected { batch, .. }) = state::load(store, REJECTED, id as u64)? {
            ensure_only_rows(id, &batch)?;
        }
        self.prepare_unit(runner)?;
        self.write_rows(runner)?;
        let replica = runner.leader.replica();
        submit_unit(&replica.shared, &mut replica.store, id).map_err(with_foreign_key_hint)
    }

    fn replace_undone(&self, runner: &mut Runner<'_>, body: &[u8], recheck: Recheck) -> Result<()> {
        let held = Outline::of(body)?;
        ensure_undecided(runner.leader.store(), &held)?;
        if let Some(preview) = recheck.preview {
            ensure_same_rows(runner.leader.store(), body, &held, recheck)?;
            runner.leader.store().with_lookup(|lookup| {
                let batch = read_changes(body, &mut |table| lookup.layout(table), |_| true)?;
                ensure_same_whole_rows(lookup, &batch, preview)
            })?;
        }
        self.prepare_unit(runner)?;
        let start = runner.leader.store().point();
        self.write_rows(runner)?;

        let at = runner.leader.shared().now();
        let store = runner.leader.store();
        if !self.fires_triggers {
            store.check_references_of_unit()?;
        }
        // A client that repeats its write must not add it to the resolution's.
        for (id, response) in &held.requests {
            store.keep_response(id, response, at)?;
        }
        let written = store.captured_since(&start)?;
        let repeated = repeated_keys(body, &written, &mut |table| store.layout(table))?;
        let response = Decision::Resolution(repeated).encode();
        held.keys.iter().try_for_each(|key| store.keep_response(key, &response, at))
    }

    fn prepare_unit(&self, runner: &mut Runner<'_>) -> Result<()> {
        let replica = runner.leader.replica();
        ensure_space(replica)?;
        if self.statements.is_empty() {
            return Err(no_statements());
        }
        // The unit is still empty, and needs a savepoint.
        replica.store.rollback_unit()?;
        replica.store.begin_unit(true)?;
        replica.deferred_keys = true;
        replica.store.db().execute_batch("PRAGMA defer_foreign_keys = ON")
    }

    fn write_rows(&self, runner: &mut Runner<'_>) -> Result<()> {
        if self.fires_triggers {
            return self.run(runner);
        }
        runner.leader.store().suspend_side_effects()?;
        let ran = self.run(runner);
        runner.leader.store().resume_side_effects().and(ran)
    }

    fn run(&self, runner: &mut Runner<'_>) -> Result<()> {
        for (number, statement) in &self.statements {
            let result = runner.statement(statement).and_then(|ran| ran).map_err(|error| {
                let hint = format!(
                    "statement {number} failed, so nothing was changed and the entry is still held"
                );
                if error.hint_text().is_empty() { error.hint(hint) } else { error }
            })?;
            if self.must_match
                && result.affected == 0
                && begins_with(&statement.sql, &["UPDATE", "DELETE"])
            {
                return Err(conflict(&format!("statement {number} finds no row with these values")).hint(
                    "nothing was changed; compare it with the current row in `syncline held show`. Then correct its \
                     values and its WHERE clause, or delete it. For a counter, add the difference to the current value",
                ));
            }
        }
        Ok(())
    }
}

fn ensure_open(store: &mut SqliteStore, id: i64) -> Result<()> {
    if !Planner::load(store)?.is_open(store, id)? {
        return Err(unknown(id));
    }
    Ok(())
}

/// Turns the rows of the open unit into a transaction that closes the entry.
fn submit_unit(shared: &Shared, store: &mut SqliteStore, id: i64) -> Result<()> {
    // These are the checks of a client's commit.
    store.ensure_unit_is_replicable()?;
    stamp_unit(shared, store)?;
    let body = store.unit_body()?;
    store.rollback_unit()?;
    store.begin_unit(true)?;

    let mut batch = WriterBatch::default();
    let (mut operations, evidence) = read_body(store, rules(shared), &mut batch, &body)?;
    operations.push(Operation::Discard(id));
    let at = shared.write_rules.stamp_unit(CommitKind::MergeDecision, shared, store)?;
    Submitter { rules: rules(shared), at }.submit(store, batch, operations, evidence)
}

fn ensure_undecided(store: &mut SqliteStore, held: &Outline) -> Result<()> {
    for key in &held.keys {
        if store.answered(key)?.is_some() {
            return Err(decided_before());
        }
    }
    for (id, _) in &held.requests {
        if let Some((version, _)) = store.answered(id)? {
            let why = format!("its client made the request again, with version {version}");
            return Err(conflict(&why).hint("check `syncline held show`, and discard the entry"));
        }
    }
    Ok(())
}

/// The keys that `written` gives to the same rows as `held` did. What builds on those rows can still be replayed.
fn repeated_keys(held: &[u8], written: &[u8], layouts: &mut Layouts<'_>) -> Result<BTreeSet<u64>> {
    let held = read_changes(held, layouts, |_| true)?;
    let written = read_changes(written, layouts, |_| true)?;
    let held = KeyUse::under(layouts, &held.tables, &held.transactions[0].operations)?;
    let written = KeyUse::under(layouts, &written.tables, &written.transactions[0].operations)?;
    let mut repeated = BTreeSet::new();
    for (key, row) in &held.gives {
        if written.gives.get(key).is_some_and(|other| row.is_repeated_by(other)) {
            repeated.insert(key_hash(key));
        }
    }
    Ok(repeated)
}

fn with_foreign_key_hint(error: Error) -> Error {
    if !error.message().contains("FOREIGN KEY") {
        return error;
    }
    error.hint(format!(
        "nothing was changed; insert the missing parent, or also delete or update the rows that refer to a \
         removed one. Cascades do not run under PRAGMA {TRIGGERS_PRAGMA} = OFF"
    ))
}

/// A failed command before a pipe, or a resolver without a matching rule, must not delete the entry.
fn no_statements() -> Error {
    let message = "the resolution has no statement to commit, so the entry stays held";
    Error::invalid(codes::SCRIPT_INVALID, message)
        .hint("to close the entry without a change, use `syncline held discard`")
}

fn unreviewed() -> Error {
    let message = "the script may write to the wrong row or to none, so the entry stays held";
    Error::invalid(codes::SCRIPT_INVALID, message).hint(format!(
        "read the script's comments, correct its statements, and delete the line PRAGMA {UNREVIEWED_PRAGMA}"
    ))
}

fn invalid(message: String) -> Error {
    Error::invalid(codes::REQUEST_INVALID, message)
        .hint("nothing was changed; a resolution is one transaction of INSERT, UPDATE, DELETE and SELECT statements")
}
