//! Writes a small round in one transaction, so that B's readers see it whole.

use syncline_base::error::Result;
use syncline_base::test_hooks;

use crate::endpoint::{Batch, Key, Row, canon, reached_end, stop_reading};
use crate::guard::hidden::take_contested;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::job::permit::Permit;
use crate::record::held::{Fault, fault, fingerprint};
use crate::record::keep::StateEntries;
use crate::sides::Sides;
use crate::write::fill::wanted;
use crate::write::large::is_large;
use crate::write::retry::{blocked_by, missing_parents};

const MAX_ROWS: u64 = 20_000;

/// The rows to put into one table, or the keys to delete from it.
struct TableWrite {
    job: usize,
    puts: Vec<(Key, Row)>,
    deletes: Vec<Key>,
}

/// Writes the jobs' work and `state`. Returns false if the round needs ordinary batches. Then nothing was written, or
/// B's answer was lost.
pub(super) fn write(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    mut state: StateEntries,
    writing: &mut WriteContext<'_>,
) -> Result<bool> {
    if test_hooks::writes_apart() {
        return Ok(false);
    }
    let Some((mut writes, bytes)) = collect(sides, jobs, writing)? else { return Ok(false) };
    for write in &writes {
        let job = &jobs[write.job];
        let released = write.keys().filter(|key| job.held.rows.contains_key(*key));
        state.extend(released.map(|key| (writing.keep.held_name(job.pair, key), None)));
    }
    state.extend(writing.keep.next_stamp());
    let in_b = if writing.keep.is_file() { &[] } else { &state[..] };
    if writes.is_empty() {
        return Ok(false);
    }
    // Batches find the row or the table that is the cause of an error.
    if let Err(error) = attempt(sides, jobs, &writes, in_b) {
        // A new row may need a unique value of a deleted one. Only a refusal proves that nothing was committed.
        let puts = writes.partition_point(|write| write.deletes.is_empty());
        writes.rotate_left(puts);
        let may_help = fault(&error) == Fault::Row && puts > 0 && puts < writes.len();
        if !may_help || attempt(sides, jobs, &writes, in_b).is_err() {
            return Ok(false);
        }
    }
    writing.keep.keep(&state)?;
    writing.rate.sent(bytes);
    Ok(true)
}

impl TableWrite {
    fn keys(&self) -> impl Iterator<Item = &Key> {
        self.puts.iter().map(|(key, _)| key).chain(&self.deletes)
    }
}

/// The puts with parents first, then the deletes with children first, and their size.
fn collect(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<Option<(Vec<TableWrite>, usize)>> {
    if jobs.iter().map(|job| job.work.counts.all()).sum::<u64>() > MAX_ROWS
        || jobs.iter().any(|job| job.permit == Permit::OnlyInserts)
    {
        return Ok(None);
    }
    let mut writes = Vec::new();
    let mut bytes = 0;
    for job in 0..jobs.len() {
        let Some(puts) = collect_puts(sides, jobs, job, &mut bytes, writing)? else {
            return Ok(None);
        };
        writes.push(TableWrite { job, puts, deletes: Vec::new() });
    }
    for job in jobs.iter_mut().rev() {
        let mut deletes = Vec::new();
        job.work.each_delete(&mut |key| {
            if !job.held.rows.get(&key).is_some_and(|held| held.waits && held.row.is_empty()) {
                deletes.push(key);
            }
            Ok(())
        })?;
        // Equal rows without a key are numbered, and must go in descending order.
        deletes.sort_unstable_by(|a, b| b.cmp(a));
        writes.push(TableWrite { job: job.at, puts: Vec::new(), deletes });
    }
    writes.retain(|write| write.keys().next().is_some());
    Ok(Some((writes, bytes)))
}

/// Leaves out unchanged held rows, which are retried separately. `None` if the rows are too large, or one must be held.
fn collect_puts(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    at: usize,
    bytes: &mut usize,
    writing: &mut WriteContext<'_>,
) -> Result<Option<Vec<(Key, Row)>>> {
    let missing = missing_parents(sides.b, jobs, at)?;
    let job = &mut jobs[at];
    let plan = job.pair.plan_a();
    let mut puts = Vec::new();
    let takes_pieces = !sides.b.sends_every_row();
    let read = wanted(sides.a, plan, &mut job.work, None, None, &mut |key, row| {
        if !writing.options.force_retry
            && job.held.rows.get(key).is_some_and(|held| held.row == fingerprint(row))
        {
            return Ok(());
        }
        *bytes += key.len() + row.len();
        if *bytes > writing.rate.batch_bytes
            || takes_pieces && is_large(row)
            || blocked_by(&missing, plan, key, row)?.is_some()
            || plan.is_multiset()
                && canon::earlier_copy(key)?.is_some_and(|it| job.held.rows.contains_key(&it))
        {
            return Err(stop_reading());
        }
        puts.push((key.to_vec(), row.to_vec()));
        Ok(())
    });
    if !reached_end(read)?
        || job.links.checks_hidden_rows
            && take_contested(sides.b, job.pair, &mut puts, writing)?.is_some()
    {
        return Ok(None);
    }
    Ok(Some(puts))
}

fn attempt(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writes: &[TableWrite],
    state: &[(String, Option<String>)],
) -> Result<()> {
    let mut batches = Vec::new();
    for TableWrite { job, puts, deletes } in writes {
        batches.push(Batch { plan: jobs[*job].pair.plan_b(), puts, deletes, state: &[] });
    }
    batches.last_mut().expect("there is a write").state = state;
    let applied = match &batches[..] {
        [batch] => vec![sides.b.apply(batch)?],
        batches => sides.b.apply_together(batches)?,
    };
    for (write, applied) in writes.iter().zip(applied) {
        let job = &mut jobs[write.job];
        job.outcome.applied += applied;
        for key in write.keys() {
            job.held.rows.remove(key);
        }
    }
    Ok(())
}
