//! Takes over another writer's confirmed state, and keeps the own unconfirmed transactions on top of it.
//!
//! That is how a writer goes on when the stream no longer has all that it lacks: a new one, or one that was away.
//! Own transactions that the other writer lacks become unconfirmed again, and are published again.

use syncline_base::change::{ObjectKind, SchemaStep, Value};
use syncline_base::error::Result;

use super::merger::Merger;
use super::message::{Pending, TransactionId};
use super::notes;
use super::outbox::{OwnBatch, Presence};
use super::packing::pack;
use super::parking::discard_parked;
use super::progress::Progress;
use super::stamps::{SCHEMA_MARKS_KEY, Stamps};
use super::state::{self, DISCARDED, OUTBOX, REJECTED, Rejected, UNDO, WRITERS};
use super::tables::{Tables, each_row};
use super::watch::Watch;

const OVERTURNED: &str =
    "it had been confirmed, but the stream lost it, and it conflicted when it was published again";

/// Removes the unconfirmed transactions from a scratch copy of another writer, and returns its progress.
pub fn confirmed_state(copy: &mut dyn Tables) -> Result<Progress> {
    let mut theirs = Merger::load(copy)?;
    theirs.unconfirmed.iter_mut().rev().try_for_each(|own| own.undo(copy))?;
    Ok(theirs.progress)
}

/// The last of a writer's kept batches, which another writer lacks.
#[derive(Default)]
struct Lacking {
    batches: Vec<OwnBatch>,
    transactions: Pending,
}

impl Merger {
    /// Why only an operator may replace this writer's state with that of `theirs`.
    pub fn obstacle(
        &self,
        tables: &mut dyn Tables,
        theirs: &Progress,
    ) -> Result<Option<&'static str>> {
        let mine = &self.progress;
        let repeatable = self.lacking(tables, theirs)?.transactions.epochs;
        let is_repeatable = |id: TransactionId| {
            repeatable.get(&id.tag).is_some_and(|epoch| epoch.last_version >= id.version)
        };
        if !mine.beyond(theirs).all(is_repeatable) {
            return Ok(Some("it lacks writes that this writer has and cannot publish again"));
        }
        let brings_seed = theirs.beyond(mine).any(|id| id.version == TransactionId::SEED);
        Ok((brings_seed && mine.summary.count > 0)
            .then_some("it has rows that did not come through the stream"))
    }

    /// Call it when this writer cannot take `theirs`. If that lacks an own transaction which is no longer kept, no
    /// publication can complete it. Each side has then missed a part, and only this history can become the common one.
    pub fn insist_unless_repeatable(
        &mut self,
        tables: &mut dyn Tables,
        theirs: &Progress,
    ) -> Result<()> {
        let last_released = match self.kept.front().or(self.unconfirmed.front()) {
            Some(own) => own.batch(tables)?.previous,
            None => self.cursor.last,
        };
        if theirs.knows(last_released) {
            return Ok(());
        }
        self.agreement.insist(&mut self.progress);
        self.progress.save(tables)
    }

    /// Empty unless they lead without a gap from what `theirs` has to this writer's later transactions.
    fn lacking(&self, tables: &mut dyn Tables, theirs: &Progress) -> Result<Lacking> {
        let known = self.kept.iter().rposition(|own| theirs.knows(own.ends[1]));
        let mut lacking = Lacking::default();
        let mut last = None;
        for own in self.kept.range(known.map_or(0, |place| place + 1)..) {
            let batch = own.batch(tables)?;
            if batch.previous != last && !theirs.knows(batch.previous) {
                return Ok(Lacking::default());
            }
            last = Some(own.ends[1]);
            for transaction in &batch.transactions {
                lacking.transactions.add(transaction);
            }
            lacking.batches.push(OwnBatch::of(own.number, &batch, own.bytes)?);
        }
        let continued = match self.unconfirmed.front() {
            Some(own) => own.batch(tables)?.previous,
            None => self.cursor.last,
        };
        Ok(if continued == last { lacking } else { Lacking::default() })
    }

    fn unconfirm(&mut self, lacking: Lacking) {
        self.kept.truncate(self.kept.len() - lacking.batches.len());
        for own in lacking.batches.into_iter().rev() {
            self.cursor.last_at = self.cursor.last_at.max(own.at);
            self.unconfirmed.push_front(own);
        }
        for (tag, earlier) in lacking.transactions.epochs {
            self.cursor.pending.epochs.entry(tag).or_insert(earlier).first_at = earlier.first_at;
        }
    }

    /// `source` and `progress` are from [`confirmed_state`]. The stream is read on from that progress's bookmark.
    pub fn reload(
        &mut self,
        tables: &mut dyn Tables,
        source: &mut dyn Tables,
        progress: Progress,
    ) -> Result<()> {
        let overturned = overturned(tables, source, &self.progress)?;
        self.unconfirm(self.lacking(tables, &progress)?);
        make_equal(tables, source)?;
        state::write(
            tables,
            WRITERS,
            SCHEMA_MARKS_KEY,
            state::read(source, WRITERS, SCHEMA_MARKS_KEY)?,
        )?;
        notes::replace_all(tables, source)?;
        self.watch = Watch::load(tables)?;
        discard_parked(tables)?;
        for (id, mut rejected) in overturned {
            rejected.reason = format!("{OVERTURNED}: {}", rejected.reason);
            state::write(tables, REJECTED, id, Some(state::encode(&rejected)))?;
        }
        (self.progress, self.agreement) = (progress, Default::default());
        self.stamps = Stamps::load(tables)?;
        self.unconfirmed
            .iter_mut()
            .for_each(|own| (own.presence, own.footprint) = (Presence::Undone, None));
        self.confirm(tables)?;
        self.drop_lost_predecessors(tables)?;
        // The other writer's stream may have given an earlier time to what was written under a clock that was ahead.
        let wrote = self.progress.writers.get(&self.cursor.name).map_or(u64::MAX, |me| me.wrote);
        for own in &mut self.kept {
            own.at = own.at.min(wrote);
        }
        self.unpublished = self.first_unconfirmed();
        self.repeat(tables)
    }

    /// An operator may have given up confirmed transactions of this writer. Its later ones must not wait for them.
    fn drop_lost_predecessors(&mut self, tables: &mut dyn Tables) -> Result<()> {
        while let Some(lost) = self.kept.back().filter(|own| !self.progress.knows(own.ends[1])) {
            state::write(tables, OUTBOX, lost.number, None)?;
            self.kept.pop_back();
        }
        let Some(first) = self.unconfirmed.front() else {
            self.cursor.last.take_if(|id| !self.progress.knows(*id));
            return Ok(());
        };
        let mut batch = first.batch(tables)?;
        batch.previous.take_if(|id| !self.progress.knows(*id));
        state::write(tables, OUTBOX, first.number, Some(pack(&batch)))
    }
}

/// The transactions that this writer has applied, and that `source` holds. The stream lost them after some writers had
/// read them, and they came again at a later place.
fn overturned(
    tables: &mut dyn Tables,
    source: &mut dyn Tables,
    mine: &Progress,
) -> Result<Vec<(u64, Rejected)>> {
    let mut found = Vec::new();
    let Some(layout) = source.layout(REJECTED)? else { return Ok(found) };
    each_row(source, &layout, |_, row| {
        let [Value::Integer(id), Value::Blob(bytes)] = &row[..] else { return Ok(()) };
        let id = *id as u64;
        let had_lost = state::read(tables, REJECTED, id)?.is_some()
            || state::read(tables, DISCARDED, id)?.is_some();
        if had_lost {
            return Ok(());
        }
        let rejected: Rejected = state::decode(bytes)?;
        let was_merged = rejected.batch.transactions.iter().all(|it| mine.knows(it.id));
        if was_merged && rejected.has_lost() && !rejected.reason.starts_with(OVERTURNED) {
            found.push((id, rejected));
        }
        Ok(())
    })?;
    Ok(found)
}

/// Writes only what differs.
fn make_equal(tables: &mut dyn Tables, source: &mut dyn Tables) -> Result<()> {
    let (mut present, mut wanted) = (tables.objects(), source.objects());
    [&mut present, &mut wanted]
        .into_iter()
        .for_each(|objects| objects.sort_by_key(|object| object.kind));
    for object in present.into_iter().rev().filter(|object| !wanted.contains(object)) {
        tables.change_schema(&SchemaStep::Drop(object))?;
    }
    let present = tables.objects();
    for object in wanted {
        if !present.contains(&object) {
            tables.change_schema(&SchemaStep::Create(object.clone()))?;
        }
        if object.kind == ObjectKind::Table
            && ![WRITERS, OUTBOX, UNDO].contains(&object.name.as_str())
        {
            make_rows_equal(tables, source, &object.name)?;
        }
    }
    for name in ["user_version", "application_id"] {
        tables.replace_setting(name, source.replace_setting(name, 0)?)?;
    }
    Ok(())
}

/// Deletes first, so that no unique value is there twice.
fn make_rows_equal(tables: &mut dyn Tables, source: &mut dyn Tables, table: &str) -> Result<()> {
    let missing = || state::broken(format_args!("{table} is missing"));
    let mine = tables.layout(table)?.ok_or_else(missing)?;
    let theirs = source.layout(table)?.ok_or_else(missing)?;
    // A UNIQUE index that serves as the key may not be here yet. Then no row can be matched.
    let has_same_key = mine.key == theirs.key;
    each_row(tables, &mine, |tables, row| {
        if has_same_key && source.get(table, &mine.key_of(&row))?.is_some_and(|it| it == row) {
            return Ok(());
        }
        tables.put(table, Some(&row), None)
    })?;
    each_row(source, &theirs, |_, row| {
        if has_same_key && tables.get(table, &mine.key_of(&row))?.is_some() {
            return Ok(());
        }
        tables.put_back(table, None, Some(&row))
    })
}
