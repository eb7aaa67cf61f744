//! Plans the replay of held transactions, one after another.
//!
//! A replay is a new transaction of the writer that plans it. The plan answers for all that this writer's tables show. The
//! merge rules answer for what the stream brings between the plan and the replay.

use std::collections::{BTreeSet, HashSet};

use syncline_base::change::{ObjectKind, SchemaStep};
use syncline_base::error::Result;

use super::hazard::{Consent, Hazard, HazardKind};
use super::journal::Undo;
use super::key_use::{KeyUse, gained_key};
use super::marks::SchemaMarks;
use super::message::{Evidence, Operation, TransactionId, WriterBatch};
use super::notes::{Author, EntryNote, Notes, RowOrigin, Subject};
use super::outbox::OwnCursor;
use super::packing::unpack;
use super::progress::Progress;
use super::rebase::{Rebase, Rebased};
pub use super::rebase::{RowsAfter, Superseded, Supplied};
use super::recognition::Recognition;
use super::stamps::{RowKey, SCHEMA_MARKS_KEY};
use super::state::{self, OUTBOX, REJECTED, Rejected, UNDO, WRITERS, broken};
use super::tables::{Tables, refusal};
use super::transaction::StreamPlace;
use super::watch::Applied;

/// A held transaction, fitted to the present rows and columns.
pub struct Plan {
    /// Declares the tables, and has no transaction.
    pub batch: WriterBatch,
    /// The last one closes the entry.
    pub operations: Vec<Operation>,
    pub evidence: Evidence,
    pub hazards: Vec<Hazard>,
    pub superseded: Vec<Superseded>,
    pub after: RowsAfter,
    original: TransactionId,
    born: BTreeSet<RowKey>,
}

impl Plan {
    /// The first hazard that forbids the replay.
    pub fn obstacle(&self, consent: Consent) -> Option<&Hazard> {
        self.hazards.iter().find(|hazard| !hazard.kind.is_accepted(consent))
    }
}

/// Valid for as long as the tables change only by the plans that it [records](Self::record).
#[derive(Default)]
pub struct Planner {
    /// As they will be if the stream confirms what the tables show.
    notes: Notes,
    schema: SchemaMarks,
    /// The entries that unconfirmed transactions close, and the tables that they drop or rename.
    closed: HashSet<i64>,
    vacated_tables: HashSet<String>,
}

impl Planner {
    /// All of the clients' transactions must be in the outbox.
    pub fn load(tables: &mut dyn Tables) -> Result<Planner> {
        let schema = state::load(tables, WRITERS, SCHEMA_MARKS_KEY)?.unwrap_or_default();
        let mut planner = Planner { schema, ..Planner::default() };
        let cursor = OwnCursor::load(tables)?.unwrap_or_default();
        let progress = Progress::load(tables)?;

        let mut first = cursor.next_batch;
        while first > 0 && unconfirmed_batch(tables, &progress, first - 1)?.is_some() {
            first -= 1;
        }
        for number in first..cursor.next_batch {
            let mut batch =
                unconfirmed_batch(tables, &progress, number)?.expect("it was just read");
            batch.transactions.retain(|it| !cursor.pending.hidden.contains(&it.id));
            planner.add_unconfirmed(tables, number, &batch)?;
        }
        Ok(planner)
    }

    fn add_unconfirmed(
        &mut self,
        tables: &mut dyn Tables,
        number: u64,
        batch: &WriterBatch,
    ) -> Result<()> {
        // An insert may have joined a row when the batch was repeated.
        let effects: Option<Vec<Undo>> = state::load(tables, UNDO, number)?;
        let given =
            effects.map(|effects| given_keys(tables, batch, &effects)).transpose()?.flatten();
        for transaction in &batch.transactions {
            let operations = &transaction.operations;
            let mut born: BTreeSet<RowKey> =
                KeyUse::of(tables, &batch.tables, operations)?.gives.into_keys().collect();
            born.retain(|key| given.as_ref().is_none_or(|given| given.contains(key)));
            let applied = Applied {
                id: transaction.id,
                author: Author::of(batch, transaction.id),
                headers: &batch.tables,
                operations,
                place: StreamPlace { at: transaction.at, ..StreamPlace::default() },
                born: &born,
            };
            self.add(tables, &applied)?;
        }
        Ok(())
    }

    fn add(&mut self, tables: &mut dyn Tables, applied: &Applied<'_>) -> Result<()> {
        self.closed.extend(applied.operations.iter().filter_map(Operation::closed_entry));
        for step in applied.operations.iter().filter_map(Operation::step) {
            match step {
                SchemaStep::Drop(table) if table.kind == ObjectKind::Table => {
                    self.vacated_tables.insert(table.name.clone());
                }
                SchemaStep::Alter { objects, .. } => {
                    let renamed = objects.iter().filter(|(was, is)| was.name != is.name);
                    self.vacated_tables.extend(renamed.map(|(was, _)| was.name.clone()));
                }
                SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
            }
        }
        applied.note(tables, &mut self.notes)
    }

    /// Whether the transaction is held, and this writer has not decided it yet.
    pub fn is_open(&self, tables: &mut dyn Tables, id: i64) -> Result<bool> {
        Ok(!self.closed.contains(&id) && state::read(tables, REJECTED, id as u64)?.is_some())
    }

    /// Writes nothing, so constraints are not checked yet. None unless the entry [is open](Self::is_open).
    pub fn plan(
        &self,
        tables: &mut dyn Tables,
        id: i64,
        supplied: &[Supplied],
    ) -> Result<Option<Plan>> {
        let rejected: Option<Rejected> = state::load(tables, REJECTED, id as u64)?;
        let Some(rejected) = rejected.filter(|_| !self.closed.contains(&id)) else {
            return Ok(None);
        };
        // A held replay still closes its original, so that only one of the two can take effect.
        for original in rejected.operations().iter().filter_map(Operation::closed_entry) {
            if !self.is_open(tables, original)? {
                return Err(refusal(state::DECIDED_MEANWHILE));
            }
        }
        let entry: Option<EntryNote> = self.notes.get(tables, Subject::Entry(id))?;
        let entry = entry.ok_or_else(|| broken("a held transaction has no note"))?;

        let recognition = Recognition {
            entry: &entry,
            notes: &self.notes,
            schema: &self.schema,
            vacated_tables: &self.vacated_tables,
        };
        let Rebased { batch, mut operations, evidence, mut hazards, superseded, born, after } =
            Rebase::run(tables, &rejected, recognition, supplied)?;
        hazards.extend(self.missing_causes(tables, &entry)?);
        operations.push(Operation::Discard(id));
        let hazards = hazards.into_iter().collect();
        let original = rejected.batch.transactions[0].id;
        Ok(Some(Plan { batch, operations, evidence, hazards, superseded, after, original, born }))
    }

    /// Rule 3.
    fn missing_causes(&self, tables: &mut dyn Tables, entry: &EntryNote) -> Result<Vec<Hazard>> {
        let mut missing = BTreeSet::new();
        for (cause, key) in &entry.causes {
            if self.notes.get::<RowOrigin>(tables, Subject::Arrival(*cause, *key))?.is_none() {
                missing.insert(*cause);
            }
        }
        let mut hazards = Vec::new();
        for cause in missing {
            let (kind, fate) = if self.is_open(tables, cause)? {
                (HazardKind::BuildsOnHeld, "is still held")
            } else {
                (HazardKind::BuildsOnDecided, "was discarded or resolved")
            };
            let message = format!("the transaction builds on {cause}, which {fate}");
            hazards.push(Hazard::new(kind, message));
        }
        Ok(hazards)
    }

    /// To be called once the plan has been submitted. Writes nothing.
    pub fn record(&mut self, tables: &mut dyn Tables, plan: &Plan) -> Result<()> {
        let applied = Applied {
            id: plan.original,
            author: None,
            headers: &plan.batch.tables,
            operations: &plan.operations,
            place: StreamPlace::default(),
            born: &plan.born,
        };
        self.add(tables, &applied)
    }
}

/// The transactions of an own batch that the stream has not brought yet, if there are any.
fn unconfirmed_batch(
    tables: &mut dyn Tables,
    progress: &Progress,
    number: u64,
) -> Result<Option<WriterBatch>> {
    let Some(packed) = state::read(tables, OUTBOX, number)? else { return Ok(None) };
    let mut batch = unpack(&packed)?;
    batch.transactions.retain(|it| !progress.knows(it.id));
    Ok(Some(batch).filter(|it| !it.transactions.is_empty()))
}

/// The keys that the effects of a batch have given to rows. None if the columns have changed, so that nothing tells.
fn given_keys(
    tables: &mut dyn Tables,
    batch: &WriterBatch,
    effects: &[Undo],
) -> Result<Option<HashSet<RowKey>>> {
    let mut given = HashSet::new();
    for effect in effects {
        let Undo::Row { table, before, after: Some(after) } = effect else { continue };
        let Some(layout) = tables.layout(table)? else { continue };
        let mut headers = batch.tables.iter().filter(|header| header.name == *table);
        if after.len() != layout.columns.len() || headers.any(|it| it.columns != layout.columns) {
            return Ok(None);
        }
        let identities = layout.identities.iter();
        given.extend(identities.filter_map(|it| gained_key(it, before.as_deref(), Some(after))));
    }
    Ok(Some(given))
}
