//! Replays rejected transactions as new transactions of this writer, on the rows as they are now.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::change::{Position, Value};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::hazard::{Consent, Hazard, HazardKind};
use syncline_protocol::merge::message::{Evidence, Operation};
use syncline_protocol::merge::migration::add_evidence_for_steps;
use syncline_protocol::merge::replay::{Plan, Planner, Supplied};
use syncline_protocol::merge::state::{self, REJECTED, Rejected};
use syncline_store::sqlite::SqliteStore;
use tokio::sync::oneshot;

use super::decision::{ignore_loss, lost_to_write};
use super::overwritten::{PreviewHash, ensure_same_values, ensure_same_whole_rows};
use super::rows::add_groups;
use crate::database::Database;
use crate::database::held::unknown;
use crate::state::commit_kind::CommitKind;
use crate::state::task::closing;
use crate::write::commit::Draft;
use crate::write::replay::unsafe_drop;
use crate::writers::merging::collect::{Submitter, rules};

/// A step begins no further entry after this time, so that clients' writes get their turn.
const STEP_TIME: Duration = Duration::from_millis(100);

/// Values for the columns that entries lack, by `TABLE.COLUMN`.
pub type SuppliedValues = BTreeMap<String, Value>;

/// What the operator has supplied and allowed.
#[derive(Clone)]
pub(super) struct ReplayTerms {
    supplied: Arc<[Supplied]>,
    consent: Consent,
    preview: Option<PreviewHash>,
}

pub(super) enum Attempt<T> {
    Done(T),
    /// The entry is gone, or an unconfirmed decision closes it.
    Closed,
    /// Nothing was written. `kind` is the stable name of the cause.
    Refused {
        kind: &'static str,
        error: Error,
    },
}

/// A replay that this writer has committed. It may have lost in the stream.
pub(super) struct SubmittedReplay {
    pub receipt: Position,
    warnings: Vec<String>,
}

impl ReplayTerms {
    /// Replays one entry in the open unit, unless something is in the way. Fails only if this node does.
    pub fn attempt(
        &self,
        store: &mut SqliteStore,
        planner: &mut Planner,
        submitter: &Submitter<'_>,
        id: i64,
    ) -> Result<Attempt<Plan>> {
        let point = store.begin_nested()?;
        let attempt = match self.submit(store, planner, submitter, id) {
            Err(error) if is_about_entry(&error) && !store.has_lost_group() => {
                Attempt::Refused { kind: "refused", error }
            }
            attempt => attempt?,
        };
        store.end_nested(&point, matches!(attempt, Attempt::Done(_)))?;
        if let Attempt::Done(plan) = &attempt {
            planner.record(store, plan)?;
        }
        Ok(attempt)
    }

    fn submit(
        &self,
        store: &mut SqliteStore,
        planner: &Planner,
        submitter: &Submitter<'_>,
        id: i64,
    ) -> Result<Attempt<Plan>> {
        ensure_no_migration(store, id)?;
        let Some(plan) = planner.plan(store, id, &self.supplied)? else {
            return Ok(Attempt::Closed);
        };
        if let Some(preview) = self.preview {
            let Rejected { mut batch, .. } =
                state::load(store, REJECTED, id as u64)?.expect("the entry has a plan");
            add_groups(&mut batch, submitter.rules);
            store.with_lookup(|lookup| {
                if self.consent.is_forced {
                    ensure_same_whole_rows(lookup, &batch, preview.rows.whole)
                } else {
                    ensure_same_values(lookup, &batch, preview.rows.overwritten)
                }
            })?;
            preview.ensure_same_hazards(&plan.hazards)?;
        }
        if let Some(hazard) = plan.obstacle(self.consent) {
            return Ok(refusal_for(hazard, &plan, self.consent));
        }
        submitter.submit(
            store,
            plan.batch.clone(),
            plan.operations.clone(),
            plan.evidence.clone(),
        )?;
        Ok(Attempt::Done(plan))
    }

    /// Makes a commit of each replay, until the step's time is over.
    fn submit_all(
        &self,
        draft: &mut Draft<'_>,
        ids: &[i64],
    ) -> Result<Vec<Attempt<SubmittedReplay>>> {
        let mut planner = Planner::load(draft.store)?;
        let mut attempts = Vec::new();
        let began = Instant::now();
        for id in ids {
            let submitter = Submitter { rules: rules(draft.shared), at: draft.stamp()? };
            attempts.push(match self.attempt(draft.store, &mut planner, &submitter, *id)? {
                Attempt::Done(plan) => Attempt::Done(SubmittedReplay {
                    receipt: draft.seal_decision()?,
                    warnings: plan.hazards.into_iter().map(|hazard| hazard.message).collect(),
                }),
                Attempt::Closed => Attempt::Closed,
                Attempt::Refused { kind, error } => Attempt::Refused { kind, error },
            });
            if began.elapsed() >= STEP_TIME {
                break;
            }
        }
        Ok(attempts)
    }
}

impl Database {
    /// Returns the new position, and a sentence for each newer change that the replay has overridden.
    pub(super) async fn replay_rejected(
        &self,
        id: i64,
        values: SuppliedValues,
        consent: Consent,
        preview: Option<PreviewHash>,
    ) -> Result<(Position, Vec<String>)> {
        let replay = async {
            let terms = ReplayTerms { preview, ..self.replay_terms(values, consent).await? };
            match self.replay_step(terms, vec![id]).await?.remove(0) {
                Attempt::Done(SubmittedReplay { receipt, warnings }) => {
                    let is_kept = self.blocking(move |it| it.has_won(receipt)).await?;
                    if is_kept { Ok((receipt, warnings)) } else { Err(lost_to_write(id)) }
                }
                Attempt::Closed => Err(unknown(id)),
                Attempt::Refused { error, .. } => Err(not_replayed(id, error)),
            }
        };
        self.decide_entry(id, replay).await
    }

    /// Fails if a value is for a column that does not exist.
    pub(super) async fn replay_terms(
        &self,
        values: SuppliedValues,
        consent: Consent,
    ) -> Result<ReplayTerms> {
        if values.is_empty() {
            return Ok(ReplayTerms { supplied: Arc::default(), consent, preview: None });
        }
        let supplied = self.blocking(move |database| {
            database.with_reader(|reader| {
                reader.with_lookup(|lookup| {
                    let supply = |(name, value): (String, Value)| {
                        let (table, column) =
                            lookup.column(&name).ok_or_else(|| no_column(&name))?;
                        Ok(Supplied { table, column, value })
                    };
                    values.into_iter().map(supply).collect()
                })
            })
        });
        Ok(ReplayTerms { supplied: supplied.await?, consent, preview: None })
    }

    /// Tries the first of `ids`, at least one, with a single sync. Returns once the stream has judged all replays.
    pub(super) async fn replay_step(
        &self,
        terms: ReplayTerms,
        ids: Vec<i64>,
    ) -> Result<Vec<Attempt<SubmittedReplay>>> {
        let (sender, attempts) = oneshot::channel();
        let committed = self.commit_command(move |leader| {
            // The planner must find the clients' latest commits in the outbox.
            leader.merging(|_, _| Ok(()))?;
            let (attempts, commit) =
                leader.commit_as(CommitKind::MergeDecision, Level::Disk, |draft| {
                    terms.submit_all(draft, &ids)
                })?;
            let _ = sender.send(attempts);
            Ok(commit)
        });
        ignore_loss(committed.await.map(drop))?;
        let attempts = attempts.await.map_err(|_| closing())?;
        if let Some(Attempt::Done(last)) =
            attempts.iter().rfind(|it| matches!(it, Attempt::Done(_)))
        {
            let within = self.options().limits.busy_timeout;
            ignore_loss(self.wait_until_confirmed(last.receipt, within).await)?;
        }
        Ok(attempts)
    }
}

const RESOLVE_HINT: &str = "edit the output of `syncline held show URL ID --sql` and pass it to `syncline held resolve`, or discard the entry";

/// Whether an error is a verdict on one entry, and not a failure of this node.
pub(super) fn is_about_entry(error: &Error) -> bool {
    matches!(error.kind(), Kind::Invalid | Kind::Diverged | Kind::Forbidden | Kind::Conflict)
}

/// Whether the merge rules or a constraint have refused the rows.
fn is_row_conflict(error: &Error) -> bool {
    matches!(error.code(), codes::MERGE_REFUSED | codes::SQLITE_CONSTRAINT)
}

/// The next step for an entry that was refused.
pub(super) fn next_step(error: &Error) -> &str {
    if is_row_conflict(error) { RESOLVE_HINT } else { error.hint_text() }
}

fn not_replayed(id: i64, error: Error) -> Error {
    if !is_row_conflict(&error) && error.code() != codes::REPLAY_CONFLICT {
        return error;
    }
    let message = format!("{id} conflicts with the current data: {}", error.message());
    Error::new(Kind::Conflict, codes::REPLAY_CONFLICT, message).hint(next_step(&error))
}

fn refusal_for<T>(hazard: &Hazard, plan: &Plan, consent: Consent) -> Attempt<T> {
    let (kind, hint) = hazard.kind.name_and_hint();
    let mut hint = hint.to_owned();
    if hazard.kind == HazardKind::LacksValue {
        let columns = plan.hazards.iter().filter_map(|it| it.column.as_ref());
        let option = |column: &String| {
            quoting::command("--set {}", &[&format!("{}=VALUE", quoting::item(column, '='))])
        };
        let quoted_options = columns.map(option).collect::<Vec<_>>().join(" ");
        if consent.is_single {
            hint +=
                &format!(": `syncline held replay URL ID {quoted_options}`, or for all entries");
        }
        hint += &format!(": `syncline held replay URL --all {quoted_options}`");
    }
    let error =
        Error::new(Kind::Conflict, codes::REPLAY_CONFLICT, hazard.message.as_str()).hint(hint);
    Attempt::Refused { kind, error }
}

/// An entry does not record which rows its writer saw, so no step that drops or copies rows can be repeated.
pub(super) fn ensure_no_migration(store: &mut SqliteStore, id: i64) -> Result<()> {
    let Some(Rejected { batch, .. }) = state::load(store, REJECTED, id as u64)? else {
        return Ok(());
    };
    let operations = &batch.transactions[0].operations;
    let mut of_steps = Evidence::default();
    add_evidence_for_steps(store, operations, &mut of_steps)?;
    let has_rows = operations.iter().any(|it| matches!(it, Operation::Row { .. }));
    if of_steps.schema.is_some() || (has_rows && !of_steps.tables.is_empty()) {
        let message = "it is a migration, and would copy rows as they were then";
        return Err(Error::new(Kind::Conflict, codes::REPLAY_CONFLICT, message)
            .hint("run the migration again, and discard this one"));
    }
    match of_steps.tables.keys().next() {
        Some(table) => Err(unsafe_drop(table, "its writer may not have seen the current rows")),
        None => Ok(()),
    }
}

fn no_column(name: &str) -> Error {
    Error::invalid(
        codes::REQUEST_INVALID,
        format!("there is no column {name} to supply a value for"),
    )
    .hint("write --set TABLE.COLUMN=VALUE, with the names that the table has now")
}
