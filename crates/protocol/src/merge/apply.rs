//! One transaction at its place. The same code applies another writer's, repeats an own one, and confirms it.

use syncline_base::error::{Error, Result};

use super::expiring::Listing;
use super::journal::{Journal, undo};
use super::judge::{Judge, RowWrite};
use super::legacy::{self, LostPart};
use super::marks::Viewpoint;
use super::message::{Operation, Stamp, WriterBatch, WriterTransaction, name_hash};
use super::migration::Migration;
use super::stamps::Stamps;
use super::state::{DECIDED_MEANWHILE, Overlay, Rejected, StateKey, rejected_id};
use super::tables::{Tables, is_refusal, refusal};
use super::transaction::{Links, OpenTransaction, StreamPlace};

/// Applies the transactions of one batch after another.
pub(super) struct Applier<'a> {
    pub stamps: &'a mut Stamps,
    pub overlay: Overlay,
    /// Of the last transaction.
    pub journal: Journal,
    pub listing: Option<Listing<'a>>,
}

impl<'a> Applier<'a> {
    pub fn new(stamps: &'a mut Stamps) -> Applier<'a> {
        Applier { stamps, overlay: Overlay::default(), journal: Journal::default(), listing: None }
    }

    /// Returns why the transaction was held as a whole, if it was. Without a `view`, the rules of 0.2.0 apply.
    pub fn apply(
        &mut self,
        tables: &mut dyn Tables,
        batch: &WriterBatch,
        transaction: &WriterTransaction,
        view: Option<Viewpoint<'_>>,
        place: StreamPlace,
    ) -> Result<Option<Error>> {
        assert_eq!(view.is_some(), batch.sight.is_some(), "the batch says which rules apply");
        let Applier { stamps, overlay, journal, listing } = self;
        journal.clear();
        let savepoint = stamps.savepoint();
        let stamp = Stamp { at: place.at, writer: name_hash(&batch.writer) };
        let links = Links::default();
        let mut open = OpenTransaction {
            tables,
            stamps,
            overlay,
            journal,
            listing: *listing,
            batch,
            transaction,
            stamp,
            place,
            view,
            links,
            vacated_names: Default::default(),
        };

        let applied = match view {
            Some(view) => run(&mut open, view).map(|()| Vec::new()),
            None => run_legacy(&mut open),
        };
        let refused = match applied {
            Ok(lost) => {
                if let Some(reason) = lost.first().map(|part| part.reason) {
                    let operations = lost.into_iter().map(|part| part.operation).collect();
                    hold(&mut open, reason, operations, false);
                }
                None
            }
            Err(error) if is_refusal(&error) => {
                undo(open.tables, &open.journal.entries)?;
                open.journal.clear();
                open.overlay.roll_back();
                open.stamps.roll_back(savepoint);
                open.mark_held()?;
                hold(&mut open, error.message(), transaction.operations.clone(), true);
                Some(error)
            }
            Err(error) => return Err(error),
        };
        if let Some((listing, used)) = listing.as_mut().zip(open.listing) {
            listing.may_have_conflicts = used.may_have_conflicts;
        }
        journal.digest = journal.digest.wrapping_add(overlay.commit(tables)?);
        Ok(refused)
    }
}

fn run(open: &mut OpenTransaction<'_>, view: Viewpoint<'_>) -> Result<()> {
    let mut judge = Judge::new(view);
    let mut migration = Migration::begin(open)?;
    for (index, operation) in open.transaction.operations.iter().enumerate() {
        match (operation, &mut migration) {
            (Operation::Row { table, before, after }, _) => {
                let header = &open.batch.tables[*table];
                let write =
                    RowWrite { index, header, before: before.as_deref(), after: after.as_deref() };
                judge.write_row(open, write)?;
            }
            (Operation::Schema(step), Some(migration)) => migration.step(open, &judge, step)?,
            _ => run_other(open, operation)?,
        }
    }
    match migration {
        Some(migration) => migration.finish(open)?,
        None => open.journal.check_references(open.tables)?,
    }
    judge.check_links(open)
}

fn run_legacy(open: &mut OpenTransaction<'_>) -> Result<Vec<LostPart>> {
    let mut lost = Vec::new();
    for operation in &open.transaction.operations {
        match operation {
            Operation::Row { table, before, after } => {
                lost.extend(legacy::write_row(open, *table, before.as_deref(), after.as_deref())?);
            }
            Operation::Schema(step) => legacy::change_schema(open.journal, open.tables, step)?,
            _ => run_other(open, operation)?,
        }
    }
    open.journal.check_references(open.tables)?;
    Ok(lost)
}

fn run_other(open: &mut OpenTransaction<'_>, operation: &Operation) -> Result<()> {
    match operation {
        Operation::Setting { .. } if open.place.is_in_place => Ok(()),
        Operation::Setting { name, after, .. } => open.journal.set(open.tables, name, *after),
        Operation::Discard(id) => discard(open, *id),
        Operation::Decide(id) => open.decide(*id),
        Operation::Row { .. } | Operation::Schema(_) => {
            unreachable!("each set of rules has its own")
        }
    }
}

fn discard(open: &mut OpenTransaction<'_>, id: i64) -> Result<()> {
    let key = StateKey::Rejected(id);
    let is_replay = !open.journal.entries.is_empty();
    let rejected: Option<Rejected> = open.overlay.get(open.tables, &key)?;
    if rejected.is_none() && (is_replay || open.batch.has_revised_rules) {
        return Err(refusal(DECIDED_MEANWHILE));
    }
    if rejected.is_some_and(|it| it.has_lost()) {
        open.overlay.set(StateKey::Discarded(id), &true);
    }
    open.overlay.remove(key);
    Ok(())
}

fn hold(open: &mut OpenTransaction<'_>, reason: &str, operations: Vec<Operation>, is_whole: bool) {
    let WriterTransaction { id, at, .. } = *open.transaction;
    if open.batch.has_revised_rules && operations.iter().any(|it| it.closed_entry().is_some()) {
        // Its entry is still held, or another decision has closed it. Either way, there is nothing new to decide.
        return open.overlay.set(StateKey::Discarded(rejected_id(id)), &true);
    }
    let batch = WriterBatch {
        writer: open.batch.writer.clone(),
        tables: open.batch.tables.clone(),
        transactions: vec![WriterTransaction::new(id, at, operations)],
        ..WriterBatch::default()
    };
    let rejected = Rejected { reason: reason.into(), is_whole, batch };
    open.overlay.set(StateKey::Rejected(rejected_id(id)), &rejected);
}
