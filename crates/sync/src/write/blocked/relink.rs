//! Restores the references that [`super::deferred`] left out, and clears those among rows that are to be deleted.

use std::collections::HashSet;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::{Applied, Batch, Endpoint, Key};

use crate::compare::{LOOKED_UP, rows_of};
use crate::job::context::WriteContext;
use crate::job::deferred::Deferred;
use crate::job::parents::{ChildKeys, add_descendants};
use crate::job::permit::Permit;
use crate::job::{Saving, TableJob};
use crate::pair::Pair;
use crate::record::held::{Fault, fault};
use crate::write::apply::apply_batch;

/// References kept in memory at a time.
const MAX_REFERENCES: usize = 200_000;

/// Completes the rows of all tables that waited for this one.
pub(crate) fn complete(
    b: &mut dyn Endpoint,
    jobs: &mut [TableJob<'_>],
    written: usize,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    for job in jobs.iter_mut().take(written + 1) {
        if job.links.deferred.is_due_after(written) {
            complete_one(b, job, writing)?;
        }
    }
    Ok(())
}

fn complete_one(
    b: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let emptied = job.links.deferred.emptied();
    let mut deferred = std::mem::replace(&mut job.links.deferred, emptied);
    let mut writer = job.writer(b, writing, Some(deferred.count));
    writer.defers = false;
    // These rows were checked before they were deferred. Their placeholders may be outside the condition.
    writer.checks_hidden_rows = false;
    writer.permit = Permit::All;
    deferred.each(&mut |_, key, row| writer.put_whole(key, row))?;
    let due = match std::mem::replace(&mut job.saving, Saving::Done) {
        Saving::WithDeferred(position) if !job.has_unwritten_rows() => Some(*position),
        Saving::WithDeferred(_) | Saving::Done | Saving::AtEnd => None,
    };
    let before = job.outcome.applied.updated;
    job.finish_writer(writer, due)?;
    // New rows were already counted as inserts.
    job.outcome.applied.updated =
        before.max(job.outcome.applied.updated.saturating_sub(deferred.new));
    remove_incomplete(b, job, &mut deferred, writing)
}

/// Deletes new rows whose references could not be restored, and their children in this table, because they match no row
/// of A. A row that another table already refers to stays, and is held too.
fn remove_incomplete(
    b: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    deferred: &mut Deferred,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let pair = job.pair;
    let mut lost = HashSet::new();
    deferred.each(&mut |is_new, key, _| {
        if is_new && job.held.rows.contains_key(key) {
            lost.insert(key.to_vec());
        }
        Ok(())
    })?;
    if lost.is_empty() {
        return Ok(());
    }
    add_new_descendants(job, deferred, &mut lost)?;
    let why = Error::new(
        Kind::Behind,
        codes::PARENT_HELD,
        format!("it refers to a held row of {}", job.pair.name()),
    );
    let mut writer = job.writer(b, writing, None);
    deferred.each(
        &mut |_, key, row| match lost.contains(key) && !writer.held.contains_key(key) {
            true => writer.hold_back(key, row, &why),
            false => Ok(()),
        },
    )?;
    job.finish_writer(writer, None)?;
    let lost: Vec<Key> = lost.into_iter().collect();
    for keys in lost.chunks(LOOKED_UP) {
        unlink_rows(b, pair, &job.links.deferred, keys)?;
    }
    let gone = remove(b, pair, &lost)?;
    job.outcome.applied.inserted = job.outcome.applied.inserted.saturating_sub(gone);
    Ok(())
}

/// Adds the new rows that depend on `lost`. A chain that spans several groups of references takes several passes.
fn add_new_descendants(
    job: &TableJob<'_>,
    deferred: &mut Deferred,
    lost: &mut HashSet<Key>,
) -> Result<()> {
    loop {
        let (before, mut children, mut references) = (lost.len(), ChildKeys::new(), 0);
        deferred.each(&mut |is_new, key, row| {
            if !is_new || lost.contains(key) {
                return Ok(());
            }
            let values = job.pair.plan_b().values(row)?;
            let own = job.links.parents.iter().filter(|parent| parent.at == job.at);
            for parent in own.filter_map(|parent| parent.key_in(&values)) {
                children.entry(parent).or_default().push(key.to_vec());
                references += 1;
            }
            if references >= MAX_REFERENCES {
                add_descendants(lost, std::mem::take(&mut children));
                references = 0;
            }
            Ok(())
        })?;
        add_descendants(lost, children);
        if lost.len() == before {
            return Ok(());
        }
    }
}

/// Deletes the rows that B allows to be deleted, and returns their number.
fn remove(b: &mut dyn Endpoint, pair: &Pair, keys: &[Key]) -> Result<u64> {
    let batch = Batch { plan: pair.plan_b(), puts: &[], deletes: keys, state: &[] };
    match unless_refused(apply_batch(b, pair, &batch))? {
        Some(applied) => Ok(applied.deleted),
        None if keys.len() < 2 => Ok(0),
        None => {
            let (first, second) = keys.split_at(keys.len() / 2);
            Ok(remove(b, pair, first)? + remove(b, pair, second)?)
        }
    }
}

/// Clears the open references of these rows in B.
fn unlink_rows(b: &mut dyn Endpoint, pair: &Pair, deferred: &Deferred, keys: &[Key]) -> Result<()> {
    let plan = pair.plan_b();
    let mut puts = Vec::new();
    for (key, row) in rows_of(b, plan, keys)? {
        puts.extend(deferred.without(plan, &row)?.map(|without| (key, without)));
    }
    let batch = Batch { plan, puts: &puts, deletes: &[], state: &[] };
    // If B refuses this, the deletes report the error.
    if puts.is_empty() { Ok(()) } else { unless_refused(apply_batch(b, pair, &batch)).map(drop) }
}

/// What was applied; none if B refused it because of its rows.
pub(crate) fn unless_refused(applied: Result<Applied>) -> Result<Option<Applied>> {
    match applied {
        Ok(applied) => Ok(Some(applied)),
        Err(error) if fault(&error) == Fault::Row => Ok(None),
        Err(error) => Err(error),
    }
}

/// Clears references among the rows to delete, so that they can be deleted in any order.
pub(crate) fn unlink(b: &mut dyn Endpoint, jobs: &mut [TableJob<'_>]) -> Result<()> {
    for at in 0..jobs.len() {
        let go = |parent: &usize| jobs[*parent].work.counts.only_in_b > 0;
        if jobs[at].work.counts.only_in_b == 0 || !jobs[at].links.deferred.parents.iter().any(go) {
            continue;
        }
        let job = &mut jobs[at];
        let (pair, deferred) = (job.pair, &job.links.deferred);
        let mut unlink = |keys: &[Key]| unlink_rows(b, pair, deferred, keys);
        let mut keys = Vec::new();
        job.work.each_delete(&mut |key| {
            keys.push(key);
            if keys.len() < LOOKED_UP { Ok(()) } else { unlink(&std::mem::take(&mut keys)) }
        })?;
        unlink(&keys)?;
    }
    Ok(())
}
