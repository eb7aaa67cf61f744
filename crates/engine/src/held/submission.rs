//! Decides an undone commit. The node that holds it checks it, submits it to the leader, and then deletes it.
//!
//! A forced replay that must overwrite changed rows is submitted as a resolution, with the entry's own statements. So the
//! rows that it combines pass all constraints.

use std::time::Duration;

use futures_util::future::BoxFuture;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::hazard::{Consent, Hazard, HazardKind};
use syncline_protocol::merge::state;
use syncline_store::sqlite::{Arguments, Statement};

use super::overwritten::{PreviewHash, ensure_same_whole_rows};
use super::resolve::ResolutionScript;
use super::sql::IfChanged;
use crate::database::Database;
use crate::database::session::{RequestOptions, Session};
use crate::options::Role;
use crate::sql::program::Program;
use crate::write::replay::{Recheck, check_sent};

/// Starts an encoded resolution. No commit's body does.
const RESOLUTION: u8 = 0xfe;

/// So long a follower waits for a decision to reach its own copy, where the checks of the next entry will look for it.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

/// Whoever asks for a decision.
pub trait Operator: Send + Sync {
    /// The session and the options with which the operator's statements run at this node.
    fn client(&self, database: &Database) -> Result<(Session, RequestOptions)>;

    /// Has the leader [accept](Database::accept) the submission. Fails with `HELD_UNKNOWN` if the leader does.
    fn forward<'a>(
        &'a self,
        database: &'a Database,
        submission: Submission,
    ) -> BoxFuture<'a, Result<Position>>;
}

/// It has all rights, and no way to another node.
pub(super) struct LibraryCaller;

impl Operator for LibraryCaller {
    fn client(&self, database: &Database) -> Result<(Session, RequestOptions)> {
        Ok((database.session(), RequestOptions::default()))
    }

    fn forward<'a>(
        &'a self,
        database: &'a Database,
        submission: Submission,
    ) -> BoxFuture<'a, Result<Position>> {
        Box::pin(database.accept(submission, self))
    }
}

/// A decision on its way to the leader.
pub struct Submission {
    /// The held commit's, with its key.
    pub(super) body: Vec<u8>,
    pub recheck: Recheck,
    /// None for a replay.
    pub statements: Option<Vec<Statement>>,
}

impl Submission {
    /// All but the recheck. A replay is just its body, as in every release.
    pub fn into_bytes(self) -> Vec<u8> {
        let Some(statements) = &self.statements else { return self.body };
        let statements: Vec<_> = statements.iter().map(|it| (&*it.sql, &it.arguments)).collect();
        [vec![RESOLUTION], state::encode(&(self.body, statements))].concat()
    }

    pub fn from_bytes(bytes: &[u8], recheck: Recheck) -> Result<Submission> {
        let mut submission = Submission { body: bytes.into(), recheck, statements: None };
        if let [RESOLUTION, encoded @ ..] = bytes
            && let Ok((body, statements)) =
                state::decode::<(Vec<u8>, Vec<(String, Arguments)>)>(encoded)
        {
            let statement = |(sql, arguments): (String, Arguments)| Statement {
                sql: sql.into(),
                arguments,
                want_rows: false,
            };
            submission.body = body;
            submission.statements = Some(statements.into_iter().map(statement).collect());
        }
        check_sent(&submission.body).map(|()| submission)
    }
}

impl Database {
    /// Commits a decision at the leader, and waits for its acknowledgement.
    pub async fn accept(
        &self,
        Submission { body, recheck, statements }: Submission,
        operator: &dyn Operator,
    ) -> Result<Position> {
        let committed = match statements {
            None => self.commit_command(move |leader| leader.replay(&body, recheck)).await,
            Some(statements) => {
                let (script, client) = (ResolutionScript::of(statements)?, operator.client(self)?);
                self.commit_in_place_of(body, recheck, script, client).await
            }
        };
        if committed.as_ref().is_err_and(is_decided) {
            // The holder will delete its entry, so the earlier decision must be safe.
            self.confirm_unchanged(self.position()).await?;
        }
        committed
    }

    pub(super) async fn submit(
        &self,
        submission: Submission,
        operator: &dyn Operator,
    ) -> Result<Position> {
        if self.role() == Role::Writer {
            return self.accept(submission, operator).await;
        }
        operator.forward(self, submission).await
    }

    /// Waits a moment for this copy to get a decision. Without it, later checks are stricter than they need be.
    pub(super) async fn catch_up_with_decision(&self, position: Position) {
        self.wake();
        let _ = self.caught_up_with(position, CATCH_UP_TIME).await;
    }

    pub(super) async fn replay_undone(
        &self,
        id: i64,
        consent: Consent,
        preview: Option<PreviewHash>,
        operator: &dyn Operator,
    ) -> Result<(Position, Vec<String>)> {
        let (submission, accepted) =
            self.blocking(move |it| it.plan_undone(id, consent, preview)).await?;
        let position = self.decide_undone(id, submission, operator).await?;
        Ok((position, accepted.into_iter().map(|hazard| hazard.message).collect()))
    }

    /// Also returns the hazards that force overrules.
    fn plan_undone(
        &self,
        id: i64,
        consent: Consent,
        preview: Option<PreviewHash>,
    ) -> Result<(Submission, Vec<Hazard>)> {
        let body = self.held_body(id)?;
        let (entry, history) = self.examine_one_undone(id)?;
        let recheck =
            Recheck { preview: preview.map(|it| it.rows.whole), ..entry.check(&history, consent)? };
        let mut submission = Submission { body, recheck, statements: None };
        if history.has_replayed(entry.chain) || !(consent.is_forced || preview.is_some()) {
            return Ok((submission, Vec::new()));
        }
        let changes = self.held_changes(id)?;
        let changed = self.changed_rows(&changes.batch)?;
        let hazards: Vec<_> = entry.key_hazards(&history).union(&changed).cloned().collect();
        // The leader checks the rows again for statements. A plain replay must find its before-images there.
        if let Some(preview) = preview {
            self.with_reader(|reader| {
                reader.with_lookup(|it| {
                    ensure_same_whole_rows(it, &changes.batch, preview.rows.whole)
                })
            })?;
            preview.ensure_same_hazards(&hazards)?;
            // The leader normally examines only the commits that this copy lacks. The operator has not seen those, so
            // force must not apply there. With schema steps, or without this node's log, the leader examines all.
            let is_unverified = hazards.iter().any(|it| it.kind == HazardKind::Unverified);
            submission.recheck.consent.is_forced &= entry.has_steps || is_unverified;
        }
        if !consent.is_forced {
            return Ok((submission, Vec::new()));
        }
        let finds_its_row = |hazard: &Hazard| {
            matches!(hazard.kind, HazardKind::Overwrites | HazardKind::DeletesChanged)
        };
        if !changed.is_empty() && changed.iter().all(finds_its_row) {
            changes.ensure_resolvable()?;
            let statements = self.statements_of(&changes.batch, IfChanged::Overwrite)?;
            let steps = Program::sequence(&statements.sql).steps;
            submission.statements = Some(steps.into_iter().map(|step| step.statement).collect());
        }
        Ok((submission, hazards))
    }

    pub(super) async fn resolve_undone(
        &self,
        id: i64,
        statements: Vec<Statement>,
        operator: &dyn Operator,
    ) -> Result<Position> {
        let body = self.blocking(move |database| {
            database.held_changes(id)?.ensure_resolvable()?;
            database.held_body(id)
        });
        let (body, statements) = (body.await?, Some(statements));
        let submission = Submission { body, recheck: Recheck::default(), statements };
        self.decide_undone(id, submission, operator).await
    }

    async fn decide_undone(
        &self,
        id: i64,
        submission: Submission,
        operator: &dyn Operator,
    ) -> Result<Position> {
        let is_replay = submission.statements.is_none();
        let decided = self.submit(submission, operator).await;
        match &decided {
            Ok(position) => self.catch_up_with_decision(*position).await,
            Err(error) if is_decided(error) => {}
            Err(_) => return decided,
        }
        if is_replay && decided.is_ok() {
            self.blocking(move |database| database.discard_held_commit(id)).await?;
        } else {
            self.blocking(move |database| database.close_undone(id)).await?;
        }
        decided
    }
}

/// Whether the leader has found an earlier decision about the commit.
pub(super) fn is_decided(error: &Error) -> bool {
    error.code() == codes::HELD_UNKNOWN
}
