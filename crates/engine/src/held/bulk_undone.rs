//! The undone commits of a bulk replay. They are read once, and again after each one that changes the schema.

use std::collections::{BTreeSet, HashSet, VecDeque};

use syncline_base::change::{Chain, Position};
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::backlog::Listed;
use syncline_protocol::merge::hazard::{Consent, Hazard, HazardKind};
use syncline_store::sqlite::RowLookup;

use super::list::undone_changes;
use super::replay::{Attempt, is_about_entry};
use super::submission::{Operator, Submission, is_decided};
use super::undone::{UndoneEntry, row_hazards};
use crate::database::Database;
use crate::write::key_history::KeyHistory;
use crate::write::outline::with_replay_key;
use crate::write::replay::{Rehearsal, hazard_refusal};

/// What has become of one entry.
type EntryOutcome = (Listed, Attempt<()>);

pub(super) struct UndoneRun {
    consent: Consent,
    pending: VecDeque<UndoneEntry>,
    history: KeyHistory,
    /// The ids of the entries that stay held.
    skipped: HashSet<i64>,
    /// The last replay of a real run.
    position: Option<Position>,
    /// The replays of a dry run, which no log will show.
    rehearsed: Vec<UndoneEntry>,
}

impl UndoneRun {
    /// Blocks on storage.
    pub fn load(database: &Database, consent: Consent) -> Result<UndoneRun> {
        // The client of an unacknowledged commit may have repeated its write.
        let (entries, history) = database.examine_undone(None, |entry| entry.is_pending)?;
        Ok(UndoneRun {
            consent,
            pending: entries.into(),
            history,
            skipped: HashSet::new(),
            position: None,
            rehearsed: Vec::new(),
        })
    }

    pub fn remaining(&self) -> usize {
        self.pending.len()
    }

    /// None at the end.
    pub async fn replay_next(
        &mut self,
        database: &Database,
        operator: &dyn Operator,
    ) -> Result<Option<EntryOutcome>> {
        let Some(entry) = self.pending.pop_front() else { return Ok(None) };
        let (id, chain) = (entry.listed.id, entry.chain);
        if let Some(attempt) = self.skip_dependent(&entry) {
            return Ok(Some((entry.listed, attempt)));
        }
        let Some(body) = database.blocking(move |it| body_if_held(it, id, chain)).await? else {
            return Ok(Some((entry.listed, Attempt::Closed)));
        };
        let replayed = match entry.check(&self.history, self.consent) {
            Ok(recheck) => {
                database.submit(Submission { body, recheck, statements: None }, operator).await
            }
            Err(error) => Err(error),
        };
        let attempt = match replayed {
            Ok(position) => {
                self.position = Some(position);
                entry.add_replay_to(&mut self.history);
                database.blocking(move |it| unless_gone(it.discard_held_commit(id))).await?;
                if entry.has_steps {
                    self.read_again(database, position).await?;
                }
                Attempt::Done(())
            }
            Err(error) if is_decided(&error) => {
                database.blocking(move |it| unless_gone(it.close_undone(id))).await?;
                // That may have marked its dependents.
                self.read_again(database, self.position.unwrap_or_default()).await?;
                Attempt::Closed
            }
            Err(error) if is_about_entry(&error) => {
                if let Some(position) = self.position {
                    database.catch_up_with_decision(position).await;
                }
                let changed = database.blocking(move |it| {
                    unless_gone(it.held_changes(id).and_then(|held| it.changed_rows(&held.batch)))
                });
                let changed = changed.await?;
                self.skip(&entry, changed, error)
            }
            Err(error) => return Err(error),
        };
        Ok(Some((entry.listed, attempt)))
    }

    /// The same for a dry run. Blocks on storage.
    pub fn rehearse_next(
        &mut self,
        database: &Database,
        rehearsal: &mut Rehearsal<'_>,
    ) -> Result<Option<EntryOutcome>> {
        let Some(entry) = self.pending.pop_front() else { return Ok(None) };
        if let Some(attempt) = self.skip_dependent(&entry) {
            return Ok(Some((entry.listed, attempt)));
        }
        let Some(body) = body_if_held(database, entry.listed.id, entry.chain)? else {
            return Ok(Some((entry.listed, Attempt::Closed)));
        };
        let replayed = match entry.obstacle(&self.history, self.consent) {
            Some(error) => Err(error),
            None => rehearsal.replay(&body, self.consent, database.shared().now()),
        };
        let listed = entry.listed.clone();
        let attempt = match replayed {
            Ok(()) => {
                entry.add_replay_to(&mut self.history);
                let has_steps = entry.has_steps;
                self.rehearsed.push(entry);
                if has_steps {
                    let pending = self.pending_chains();
                    let is_pending = |entry: &UndoneEntry| pending.contains(&entry.chain);
                    self.resume(database.examine_undone(Some(&*rehearsal.copy), is_pending)?);
                }
                Attempt::Done(())
            }
            Err(error) if is_decided(&error) => Attempt::Closed,
            Err(error) if is_about_entry(&error) => {
                let changed = rehearsal.copy.with_lookup(|lookup| changed_rows(lookup, body))?;
                self.skip(&entry, changed, error)
            }
            Err(error) => return Err(error),
        };
        Ok(Some((listed, attempt)))
    }

    fn skip_dependent(&mut self, entry: &UndoneEntry) -> Option<Attempt<()>> {
        let cause = entry.listed.builds_on.iter().find(|id| self.skipped.contains(*id))?;
        let message = format!("the transaction builds on {cause}, which is still held");
        let hazard = Hazard::new(HazardKind::BuildsOnHeld, message);
        self.skipped.insert(entry.listed.id);
        Some(refused_for(&hazard))
    }

    /// Names the refusal after the entry's first hazard, because a leader's error has no kind.
    fn skip(
        &mut self,
        entry: &UndoneEntry,
        changed: BTreeSet<Hazard>,
        error: Error,
    ) -> Attempt<()> {
        self.skipped.insert(entry.listed.id);
        let mut hazards = entry.key_hazards(&self.history);
        hazards.retain(|hazard| !hazard.kind.is_accepted(self.consent));
        let first = hazards.into_iter().chain(changed).next();
        Attempt::Refused { kind: first.map_or("refused", |it| it.kind.name_and_hint().0), error }
    }

    fn pending_chains(&self) -> HashSet<Chain> {
        self.pending.iter().map(|entry| entry.chain).collect()
    }

    /// Reads the pending entries under the schema at `position`.
    async fn read_again(&mut self, database: &Database, position: Position) -> Result<()> {
        let pending = self.pending_chains();
        if pending.is_empty() {
            return Ok(());
        }
        database.wake();
        database.caught_up_with(position, database.options().limits.busy_timeout).await?;
        let examined = database.blocking(move |database| {
            database.examine_undone(None, |entry| pending.contains(&entry.chain))
        });
        self.resume(examined.await?);
        Ok(())
    }

    fn resume(&mut self, (entries, history): (Vec<UndoneEntry>, KeyHistory)) {
        (self.pending, self.history) = (entries.into(), history);
        for entry in &self.rehearsed {
            entry.add_replay_to(&mut self.history);
        }
    }
}

fn refused_for(hazard: &Hazard) -> Attempt<()> {
    Attempt::Refused { kind: hazard.kind.name_and_hint().0, error: hazard_refusal(hazard) }
}

/// Somebody else may have decided the entry, and another commit may have its id by now.
fn body_if_held(database: &Database, id: i64, chain: Chain) -> Result<Option<Vec<u8>>> {
    let found = unless_gone(database.held_one(id).map(Some))?;
    let found = found.filter(|(held, _)| held.commit.chain() == chain);
    Ok(found.map(|(held, bodies)| with_replay_key(bodies.concat(), &held.commit)))
}

fn unless_gone<T: Default>(result: Result<T>) -> Result<T> {
    result.or_else(|error| if is_decided(&error) { Ok(T::default()) } else { Err(error) })
}

fn changed_rows(lookup: &mut RowLookup<'_>, body: Vec<u8>) -> Result<BTreeSet<Hazard>> {
    let batch = undone_changes(&[body], &mut |table| lookup.layout(table))?;
    row_hazards(lookup, &batch)
}
