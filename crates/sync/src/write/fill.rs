//! Applies the differences to B: inserts and updates parents first, deletes children first.
//!
//! A separate thread reads ahead in A, so reading and writing overlap.

use std::sync::mpsc::{self, SyncSender};
use std::thread;

use syncline_base::change::Digest;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::endpoint::{Endpoint, Key, Plan, Range, Sink};

use super::retry::{blocked_by, missing_parents};
use crate::compare::work::Work;
use crate::compare::{LOOKED_UP, Totals};
use crate::find::versions;
use crate::job::context::WriteContext;
use crate::job::{NewRows, Saving, Scan, TableJob, Trust};
use crate::sides::Sides;

/// The keys that the writer gets at once, to delete them in batches of its own size.
const DELETE_GROUP: usize = 100_000;
/// Bytes per buffer.
const PIECE: usize = 256 << 10;
/// Buffers that the reader may be ahead.
const AHEAD: usize = 4;

/// Rows on their way from one thread to the other.
#[derive(Default)]
struct RowBuffer {
    bytes: Vec<u8>,
    /// Where each key, and each row behind it, ends.
    ends: Vec<(usize, usize)>,
}

impl RowBuffer {
    fn push(&mut self, key: &[u8], row: &[u8]) {
        self.bytes.extend_from_slice(key);
        let end_of_key = self.bytes.len();
        self.bytes.extend_from_slice(row);
        self.ends.push((end_of_key, self.bytes.len()));
    }

    fn each(&self, then: &mut Sink<'_>) -> Result<()> {
        let mut begin = 0;
        for (end_of_key, end) in &self.ends {
            then(&self.bytes[begin..*end_of_key], &self.bytes[*end_of_key..*end])?;
            begin = *end;
        }
        Ok(())
    }
}

/// Runs `read` on a thread of its own, and `take` with its rows on this one.
fn pump(read: impl FnOnce(&mut Sink<'_>) -> Result<()> + Send, take: &mut Sink<'_>) -> Result<()> {
    thread::scope(|scope| {
        let (pieces, rows) = mpsc::sync_channel(AHEAD);
        let reader = scope.spawn(move || fill(read, &pieces));
        let taken = rows.into_iter().try_for_each(|piece| piece.each(take));
        let read = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // The writer's error comes first: the reader's would only report the closed channel.
        taken.and(read)
    })
}

fn fill(
    read: impl FnOnce(&mut Sink<'_>) -> Result<()>,
    pieces: &SyncSender<RowBuffer>,
) -> Result<()> {
    let hung_up = |_| Error::retry(codes::INTERRUPTED, "the writer has stopped");
    let mut piece = RowBuffer::default();
    read(&mut |key, row| {
        piece.push(key, row);
        match piece.bytes.len() >= PIECE {
            true => pieces.send(std::mem::take(&mut piece)).map_err(hung_up),
            false => Ok(()),
        }
    })?;
    pieces.send(piece).map_err(hung_up)
}

/// Writes what A has. The position goes with the last batch, unless rows are still to be removed.
pub(crate) fn put(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    at: usize,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let job = &mut jobs[at];
    let counts = job.work.counts;
    if !job.scan.is_first_load()
        && job.trust.new_rows().is_none()
        && counts.only_in_a + counts.changed == 0
    {
        job.saving = if is_position_due(job) { Saving::AtEnd } else { Saving::Done };
        return Ok(());
    }
    let waits = missing_parents(sides.b, jobs, at)?;
    let job = &mut jobs[at];
    let plan = job.pair.plan_a();
    let of = job.trust.new_rows().is_none().then_some(counts.only_in_a + counts.changed);
    let mut writer = job.writer(sides.b, writing, of);
    if job.must_begin_anew() {
        writer.begin_anew(job.position.unknown());
    }
    let (mut rows, mut digest, mut missed) = (0, Digest::default(), 0);
    // Rows below this version should already be in B.
    let mark = match job.trust {
        Trust::Restored => None,
        Trust::Unconfirmed | Trust::Confirmed { .. } => {
            job.kept.mark.clone().min(job.position.mark.clone())
        }
    };
    let (a, work, since) = (&mut *sides.a, &mut job.work, job.trust.new_rows());
    let walk = job.scan.range();
    pump(|sink| wanted(a, plan, work, since, walk, sink), &mut |key, row| {
        if job.scan.is_first_load() {
            rows += 1;
            digest += plan.hash(row);
        }
        let is_missed = version_below(plan, row, mark.as_ref())? && !writer.held.contains_key(key);
        missed += u64::from(is_missed);
        match blocked_by(&waits, plan, key, row)? {
            None => writer.put(key, row),
            Some(why) => writer.hold_back(key, row, &why),
        }
    })?;
    if job.scan.is_first_load() {
        job.work.counts.only_in_a = rows;
        job.scan =
            Scan::FirstLoad(Some(Totals { rows: [rows, 0], digests: [digest, Digest::default()] }));
    }
    if missed > 0 {
        versions::doubt(job, writer.writing.events);
    }
    let at = is_position_due(job).then(|| job.position.clone());
    job.finish_writer(writer, at.clone())?;
    job.saving = match at {
        Some(at) if job.links.deferred.count > 0 => Saving::WithDeferred(Box::new(at)),
        _ => Saving::Done,
    };
    Ok(())
}

/// Whether the position must be saved as soon as the job's inserts and updates are written.
fn is_position_due(job: &TableJob<'_>) -> bool {
    let is_complete = job.work.counts.only_in_b == 0 && !job.trust.has_recent();
    let has_versions = job.position.is_known() || job.kept.is_known();
    is_complete && has_versions && (job.position != job.kept || job.must_begin_anew())
}

fn version_below(plan: &Plan, row: &[u8], mark: Option<&Key>) -> Result<bool> {
    let Some(mark) = mark else { return Ok(false) };
    Ok(plan.version_of(row)?.is_some_and(|version| version < *mark))
}

/// Reads the rows that B is to have.
pub(crate) fn wanted(
    a: &mut dyn Endpoint,
    plan: &Plan,
    work: &mut Work,
    new: Option<&NewRows>,
    walk: Option<&Range>,
    sink: &mut Sink<'_>,
) -> Result<()> {
    if !work.ranges().is_empty() {
        a.read(plan, work.ranges(), sink)?;
    }
    let mut keys = Vec::new();
    work.each_put(&mut |key, _| {
        keys.push(key);
        if keys.len() >= LOOKED_UP {
            a.rows(plan, &std::mem::take(&mut keys), sink)?;
        }
        Ok(())
    })?;
    if !keys.is_empty() {
        a.rows(plan, &keys, sink)?;
    }
    let Some(new) = new else { return Ok(()) };
    // The comparison has already found the new rows in its range.
    a.since(plan, Some(&new.from), false, &mut |key, row| {
        if walk.is_some_and(|walk| walk.contains(key)) { Ok(()) } else { sink(key, row) }
    })
}

/// Deletes the rows that A lacks.
pub(crate) fn remove(
    b: &mut dyn Endpoint,
    job: &mut TableJob<'_>,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if job.work.counts.only_in_b == 0 {
        return Ok(());
    }
    let mut writer = job.writer(b, writing, Some(job.work.counts.only_in_b));
    if job.must_begin_anew() {
        writer.begin_anew(job.position.unknown());
    }
    let (mut keys, is_multiset) = (Vec::new(), job.pair.plan_b().is_multiset());
    let mut remove = |key| {
        keys.push(key);
        if keys.len() >= DELETE_GROUP { writer.remove(&std::mem::take(&mut keys)) } else { Ok(()) }
    };
    match is_multiset {
        true => job.work.each_delete_last_first(&mut remove)?,
        false => job.work.each_delete(&mut remove)?,
    }
    writer.remove(&keys)?;
    let is_all = job.pair.plan_a().version.is_some() && !job.has_unwritten_rows();
    let at = is_all.then(|| job.position.clone());
    job.finish_writer(writer, at)
}
