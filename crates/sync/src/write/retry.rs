//! Retries held rows with A's current values, and releases those that no longer differ. [`super::schedule`] says when.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::apply::existing_keys;
use super::blocked::unblock;
use crate::compare::{LOOKED_UP, Rows, rows_of};
use crate::display::show_key;
use crate::endpoint::{Endpoint, Engine, Key, Plan};
use crate::guard::hidden::hidden_keys;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::job::parents::Parent;
use crate::job::permit::Permit;
use crate::memory::retries::{Cost, Due, is_costly, is_paid_for};
use crate::pair::Pair;
use crate::record::held::{Held, fingerprint};
use crate::record::now;
use crate::sides::Sides;

/// Once B has refused rows again for this long, each further reason gets only one try in this round.
const MAX_WASTED_TIME: Duration = Duration::from_millis(250);
const MAX_WASTED_BYTES: u64 = 32 << 10;
/// The reasons of one table that a round tries.
const MAX_REASONS: usize = 8;

/// Parents of one foreign key that could not be written, and are not in B.
pub(crate) struct MissingParents {
    parent: Parent,
    keys: HashSet<Key>,
    is_same_table: bool,
}

/// Why a row has to wait for one of these; none if it need not.
pub(crate) fn blocked_by(
    parents: &[MissingParents],
    plan: &Plan,
    own_key: &[u8],
    row: &[u8],
) -> Result<Option<Error>> {
    for MissingParents { parent, keys, is_same_table } in parents {
        let blocks = |key: &Key| keys.contains(key) && !(*is_same_table && key == own_key);
        if let Some(key) = parent.key_in(&plan.values(row)?).filter(blocks) {
            let what = format!("it refers to a held row of {}: {}", parent.name, show_key(&key));
            return Ok(Some(Error::new(Kind::Behind, codes::PARENT_HELD, what)));
        }
    }
    Ok(None)
}

/// SQLite does not enforce foreign keys here, but the children of a held row must still wait for it. On every engine
/// they must wait if another source's row has the parent's key.
pub(crate) fn missing_parents(
    b: &mut dyn Endpoint,
    jobs: &[TableJob<'_>],
    at: usize,
) -> Result<Vec<MissingParents>> {
    let mut missing = Vec::new();
    for parent in
        jobs[at].links.parents.iter().filter(|parent| !jobs[parent.at].held.rows.is_empty())
    {
        let held = &jobs[parent.at].held.rows;
        let contested = held.iter().filter(|(_, held)| held.code == codes::OTHER_SOURCE);
        let mut keys: HashSet<Key> = contested.map(|(key, _)| key.clone()).collect();
        if b.engine() == Engine::Sqlite {
            keys.extend(parent.missing(b, held.keys().cloned().collect())?);
        }
        if !keys.is_empty() {
            let is_same_table = parent.at == at;
            missing.push(MissingParents { parent: parent.clone(), keys, is_same_table });
        }
    }
    Ok(missing)
}

/// Retries the held rows that are due, and releases those that no longer differ. `tables` are all tables of the sync.
pub(crate) fn retry_held(
    sides: &mut Sides<'_>,
    tables: &[Pair],
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if jobs.iter().all(|job| job.held.readable().next().is_none()) {
        writing.memory.rows_in_transit = 0;
        return Ok(());
    }
    let held_rows =
        |jobs: &[TableJob<'_>]| jobs.iter().map(|job| job.held.rows.len()).sum::<usize>();
    let (started, held_before) = (Instant::now(), held_rows(jobs));
    let mut retry = Retry {
        sides,
        due: writing.memory.retries.due,
        writing,
        bytes: 0,
        costly: BTreeSet::new(),
    };
    if retry.due == Due::All {
        retry.refused(jobs)?;
    }
    retry.waiting(jobs)?;
    if retry.due != Due::Nothing {
        while unblock(retry.sides, tables, jobs, &mut retry.writing.memory.unblocked)? {
            retry.release_equal(jobs)?;
            let before = held_rows(jobs);
            retry.waiting(jobs)?;
            if held_rows(jobs) >= before {
                break;
            }
        }
    }
    retry.release_equal(jobs)?;
    // Rows that went in have used the line well.
    let failed = held_rows(jobs) as f64 / held_before as f64;
    let cost = Cost { time: started.elapsed().mul_f64(failed.min(1.0)), bytes: retry.bytes };
    if retry.costly(jobs)? {
        // Their children have waited for them.
        retry.due = Due::Waiting;
        retry.waiting(jobs)?;
    }
    let has_new_refusal = jobs.iter().any(|job| job.held.added().any(|held| !held.waits));
    let WriteContext { memory, options, .. } = writing;

    if has_new_refusal || held_rows(jobs) < held_before {
        memory.retries.reset();
    }
    if held_rows(jobs) > 0 {
        memory.retries.finish_round(cost, options);
    }
    Ok(())
}

/// The retries of one round.
struct Retry<'r, 's, 'w> {
    sides: &'r mut Sides<'s>,
    writing: &'r mut WriteContext<'w>,
    due: Due,
    /// The bytes of the rows that B has refused again.
    bytes: u64,
    /// The costly rows that are due, oldest first: when they were held, their job and their key.
    costly: BTreeSet<(u64, usize, Key)>,
}

impl Retry<'_, '_, '_> {
    /// Tries the rows that B has refused in earlier rounds: one at a time while they fail, and in growing groups while
    /// they go in.
    fn refused(&mut self, jobs: &mut [TableJob<'_>]) -> Result<()> {
        let mut wasted = Duration::ZERO;
        for at in 0..jobs.len() {
            for keys in refused_by_reason(&jobs[at]) {
                let mut keys = &keys[..];
                let mut size = 1;
                while let Some(group) =
                    keys.split_off(..size.min(keys.len())).filter(|it| !it.is_empty())
                {
                    let started = Instant::now();
                    self.send(jobs, at, group)?;
                    if group.iter().all(|key| !jobs[at].held.rows.contains_key(key)) {
                        size = (size * 4).min(LOOKED_UP);
                        continue;
                    }
                    size = 1;
                    wasted += started.elapsed();
                    if wasted >= MAX_WASTED_TIME || self.bytes >= MAX_WASTED_BYTES {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Retries each table's waiting rows together, as long as any go in: they may have conflicted with each other, or
    /// their parents may have arrived.
    fn waiting(&mut self, jobs: &mut [TableJob<'_>]) -> Result<()> {
        loop {
            let before: usize = jobs.iter().map(|job| job.held.rows.len()).sum();
            for at in 0..jobs.len() {
                let job = &jobs[at];
                // If B refused too many rows, conflicts among them are not the cause.
                if job.outcome.skipped.is_some() {
                    continue;
                }
                let is_due = |(key, held): &(&Key, &Held)| {
                    job.held.is_fresh(key)
                        || held.code == codes::ROW_IN_TRANSIT
                        || held.waits && self.due != Due::Nothing
                };
                let keys: Vec<Key> =
                    job.held.readable().filter(is_due).map(|(key, _)| key.clone()).collect();
                let gone = self.send(jobs, at, &keys)?;
                self.remove(&mut jobs[at], gone)?;
            }
            if jobs.iter().map(|job| job.held.rows.len()).sum::<usize>() >= before {
                return Ok(());
            }
        }
    }

    /// Writes A's current rows, except for the costly ones. Returns the keys that A no longer has.
    fn send(&mut self, jobs: &mut [TableJob<'_>], at: usize, keys: &[Key]) -> Result<Vec<Key>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let missing = missing_parents(self.sides.b, jobs, at)?;
        let job = &mut jobs[at];
        let plan = job.pair.plan_a();
        let fresh: HashSet<&Key> = keys.iter().filter(|key| job.held.is_fresh(key)).collect();
        let mut gone: HashSet<&Key> = keys.iter().collect();
        let mut sent = Vec::new();
        let mut writer = job.writer(self.sides.b, self.writing, None);
        writer.never_pause();
        self.sides.a.rows(plan, keys, &mut |key, row| {
            let key = key.to_vec();
            gone.remove(&key);
            if blocked_by(&missing, plan, &key, row)?.is_some() {
                return Ok(());
            }
            if !is_costly(row) {
                writer.put_again(&key, row)?;
                sent.push((key, row.len() as u64));
            } else if let Some(held) = writer.held.get(&key) {
                let was_never_sent =
                    matches!(&*held.code, codes::ROW_IN_TRANSIT | codes::PARENT_HELD)
                        || held.row != fingerprint(row);
                if was_never_sent
                    || held.waits && fresh.contains(&key)
                    || is_paid_for(held, row, writer.writing.options, now())
                {
                    self.costly.insert((held.since, at, key));
                }
            }
            Ok(())
        })?;
        job.finish_writer(writer, None)?;
        let refused = sent.iter().filter(|(key, _)| job.held.rows.contains_key(key));
        self.bytes += refused.map(|(_, bytes)| bytes).sum::<u64>();
        Ok(gone.into_iter().cloned().collect())
    }

    /// Deletes the waiting rows that A no longer has.
    fn remove(&mut self, job: &mut TableJob<'_>, mut gone: Vec<Key>) -> Result<()> {
        if gone.is_empty() || !job.may_delete() {
            return Ok(());
        }
        // B deletes by key alone, but its row with a held key may be outside the condition.
        let hidden = hidden_keys(self.sides.b, job.pair.plan_b(), &gone)?;
        gone.retain(|key| !hidden.contains(key));
        let mut writer = job.writer(self.sides.b, self.writing, None);
        writer.never_pause();
        writer.remove(&gone)?;
        job.finish_writer(writer, None)
    }

    /// Sends the costly rows one by one, until the turn ends. Returns whether any went in.
    fn costly(&mut self, jobs: &mut [TableJob<'_>]) -> Result<bool> {
        let turn_ends = self.writing.memory.upload_turn.map(|turn| Instant::now() + turn);
        let mut has_written = false;
        self.writing.memory.rows_in_transit = 0;
        while let Some((_, at, key)) = self.costly.pop_first() {
            let job = &mut jobs[at];
            let keys = std::slice::from_ref(&key);
            if !job.held.rows.contains_key(&key)
                || job.permit == Permit::OnlyInserts
                    && !existing_keys(self.sides.b, job.pair, keys)?.is_empty()
            {
                continue;
            }
            let Some(row) = rows_of(self.sides.a, job.pair.plan_a(), keys)?.remove(&key) else {
                continue;
            };
            let mut writer = job.writer(self.sides.b, self.writing, None);
            if writer.continue_upload(&key, &row, turn_ends)? {
                writer.put_again(&key, &row)?;
            }
            job.finish_writer(writer, None)?;
            has_written |= !job.held.rows.contains_key(&key);
            if turn_ends.is_some_and(|end| Instant::now() >= end) {
                let is_unfinished =
                    job.held.rows.get(&key).is_some_and(|held| held.code == codes::ROW_IN_TRANSIT);
                self.writing.memory.rows_in_transit =
                    self.costly.len() + usize::from(is_unfinished);
                break;
            }
        }
        Ok(has_written)
    }

    /// Releases held rows that are now equal on both sides, because A changed or an operator repaired B. A costly row
    /// is not fetched from B, and waits for its retry instead.
    fn release_equal(&mut self, jobs: &mut [TableJob<'_>]) -> Result<()> {
        for job in jobs.iter_mut() {
            let is_due = |key: &&Key| self.due != Due::Nothing || job.held.is_fresh(key);
            let keys: Vec<Key> =
                job.held.readable().map(|(key, _)| key).filter(is_due).cloned().collect();
            let mut equal = Vec::new();
            for keys in keys.chunks(LOOKED_UP) {
                let mut in_a = HashMap::new();
                self.sides.a.rows(job.pair.plan_a(), keys, &mut |key, row| {
                    in_a.insert(key.to_vec(), (!is_costly(row)).then(|| row.to_vec()));
                    Ok(())
                })?;
                let cheap: Vec<Key> =
                    keys.iter().filter(|key| in_a.get(*key) != Some(&None)).cloned().collect();
                let in_b = if cheap.is_empty() {
                    Rows::new()
                } else {
                    rows_of(self.sides.b, job.pair.plan_b(), &cheap)?
                };
                equal.extend(
                    cheap
                        .into_iter()
                        .filter(|key| in_a.get(key).and_then(Option::as_ref) == in_b.get(key)),
                );
            }
            let name = |key: &Key| (self.writing.keep.held_name(job.pair, key), None);
            let state: Vec<_> = equal.iter().map(name).collect();
            if !state.is_empty() {
                self.writing.keep.write(self.sides.b, job.pair.plan_b(), &state)?;
                for key in &equal {
                    job.held.rows.remove(key);
                }
            }
        }
        Ok(())
    }
}

/// The rows that B has refused in earlier rounds, in groups that probably have one cause each. The choice and the order
/// are random, so that hopeless rows cannot keep the others from their turn.
fn refused_by_reason(job: &TableJob<'_>) -> Vec<Vec<Key>> {
    let is_refused = |(key, held): &(&Key, &Held)| {
        !held.waits && !held.row.is_empty() && !job.held.is_fresh(key)
    };
    let mut by_reason: HashMap<String, HashSet<&Key>> = HashMap::new();
    for (key, held) in job.held.readable().filter(is_refused) {
        by_reason
            .entry(held.reason.replace(|c: char| c.is_ascii_digit(), ""))
            .or_default()
            .insert(key);
    }
    by_reason
        .into_values()
        .take(MAX_REASONS)
        .map(|keys| keys.into_iter().cloned().collect())
        .collect()
}
