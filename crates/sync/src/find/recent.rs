//! Checks a saved position against the most recently synced rows, and finds the new rows.
//!
//! ```text
//! versions   1 ………… recent_from ……… mark ……… newest of the last round ……… newest
//!            the walk  └────────── recent rows ──────────┘└──── new rows ────┘
//! ```
//!
//! Both sides compute a digest of the recent rows. Usually the digests are equal, and only the new rows are sent.
//! Otherwise B lists its recent rows, and each is compared with A's row:
//!
//! - An equal row is a *witness*: A and B share their history up to that version, so a restore of either side can only
//!   have undone later changes, which are all in the list.
//! - If rows differ and there is no witness, the position is void, and the table is compared in full.
//! - If A's row has a lower version than B's, A was restored. That voids the positions of all tables, as does a clock
//!   that has gone back.
//!
//! Left out: a restore that only undoes deletes, or after which every recent row was written again. The row counts and
//! the walk find those differences.

use std::collections::HashMap;

use syncline_base::error::Result;

use crate::endpoint::chunk::Difference;
use crate::endpoint::survey::{ListedRow, MAX_LISTED, Measure};
use crate::endpoint::{Endpoint, Horizon, Key, Summary};

use super::clock::{Dating, SourceClock};
use super::versions::{CHEAP_ROWS, horizon_of, is_counted};
use super::walk;
use crate::compare::questions::{Question, ask, ask_both};
use crate::compare::{LOOKED_UP, rows_of};
use crate::job::{NewRows, TableJob, Trust};
use crate::options::SyncOptions;
use crate::record::now;
use crate::sides::{Side, Sides};

/// Seconds by which this machine's clock may step back without a comparison.
const CLOCK_TOLERANCE: u64 = 60;

/// What A alone says about a table with a version column.
struct Source {
    at: usize,
    newest: Option<Key>,
    rows: Option<u64>,
    /// The newest version or the number of rows differs from the last round.
    has_changed: bool,
    /// Where the recent rows begin in this round.
    from: Option<Key>,
    dating: Dating,
}

/// Checks all tables that have a version column, and advances their positions in memory.
pub(crate) fn check(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    horizon: Horizon,
    options: &SyncOptions,
) -> Result<()> {
    let sources = read_sources(sides.a, jobs)?;
    let has_clock_gone_back =
        jobs.iter().any(|job| job.kept.is_known() && job.kept.walked_at > now() + CLOCK_TOLERANCE);
    let is_void =
        options.compare_all || has_clock_gone_back || check_known(sides, jobs, &sources, options)?;
    for source in sources {
        let job = &mut jobs[source.at];
        if is_void || matches!(source.dating, Dating::PositionAhead) {
            job.void_position();
        }
        if job.position.go_back_to(source.newest.as_ref()) && !job.trust.is_confirmed() {
            job.trust = Trust::Restored;
        }
        let horizon = horizon_of(job.pair, horizon);
        job.position.ripen(now(), horizon, options.overlap.as_secs());
        let next_mark = match &source.dating {
            Dating::Past => source.newest.as_ref(),
            Dating::Ahead(last_past) => last_past.as_ref(),
            Dating::PositionAhead => None,
        };
        if let Some(version) = next_mark {
            job.position.saw(version, now(), horizon);
        }
        job.position.newest = source.newest;
        job.counted.a = source.rows;
    }
    Ok(())
}

fn read_sources(a: &mut dyn Endpoint, jobs: &[TableJob<'_>]) -> Result<Vec<Source>> {
    let versioned = || jobs.iter().filter(|job| job.pair.plan_a().version.is_some());
    let mut questions = Vec::new();
    for job in versioned() {
        questions.push((job.pair, Measure::Newest));
        if is_counted(job.pair) {
            questions.push((job.pair, Measure::Count));
        }
    }
    let mut answers = ask(a, Side::A, &questions)?;
    let mut sources = Vec::new();
    let mut clock = SourceClock::default();
    for job in versioned() {
        let kept = &job.kept;
        let newest = answers.take().key;
        let rows = is_counted(job.pair).then(|| answers.take().rows);
        let has_changed = newest != kept.highest_version() || rows != kept.rows;
        let from = if has_changed { kept.lowest_recent() } else { kept.mark.clone() };
        let dating = clock.date(a, job, newest.as_ref())?;
        sources.push(Source { at: job.at, newest, rows, has_changed, from, dating });
    }
    Ok(sources)
}

/// Checks the tables that have a saved position. Returns whether A was restored.
fn check_known(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    sources: &[Source],
    options: &SyncOptions,
) -> Result<bool> {
    let mut known = Vec::new();
    let mut questions: [Vec<Question<'_>>; 2] = Default::default();
    for source in sources.iter().filter(|source| jobs[source.at].kept.is_known()) {
        let job = &jobs[source.at];
        let split = Measure::Split(source.from.clone(), job.kept.highest_version());
        questions[Side::A].push((job.pair, split));
        questions[Side::B].push((job.pair, Measure::Since(source.from.clone())));
        // Counting scans B's table, so most idle rounds of a continuous sync leave it out.
        let is_due =
            !options.skip_idle_counts || source.has_changed || walk::is_due(&job.kept, options);
        let counts_b = is_due && source.rows.is_some();
        if counts_b {
            questions[Side::B].push((job.pair, Measure::Count));
        }
        known.push((source, counts_b));
    }
    let (mut of_a, mut of_b) = ask_both(sides, &questions)?;
    for (source, counts_b) in known {
        let job = &mut jobs[source.at];
        let recent = (of_a.take(), of_b.take());
        if counts_b {
            job.count_b(of_b.take().rows);
        }
        if check_table(sides, job, source, recent, options)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Decides how far one table's position can be trusted. Returns whether A was restored.
fn check_table(
    sides: &mut Sides<'_>,
    job: &mut TableJob<'_>,
    source: &Source,
    (of_a, of_b): (Summary, Summary),
    options: &SyncOptions,
) -> Result<bool> {
    if source.has_changed {
        job.position.recent_from = of_a.recent_from;
    }
    let rows = source.rows.or(job.pair.a.rows).unwrap_or(0);
    // A list of a large part of the table costs more than a comparison by digests.
    let most_listed = (rows / 100).clamp(2_000, MAX_LISTED as u64);
    let found = if (of_a.rows, of_a.digest) == (of_b.rows, of_b.digest) {
        Findings { has_witness: of_a.rows > 0, first_new: of_a.key, ..Findings::default() }
    } else if of_a.rows.max(of_b.rows) <= most_listed {
        compare_listed(sides, job, source)?
    } else if source.rows.is_none()
        && job.kept.mark.is_some()
        && (1..rows / 10).contains(&of_b.rows)
        && source.newest >= job.kept.highest_version()
    {
        // A very large and busy table cannot be compared in full in every round. Its recent rows are sent again.
        Findings { first_new: job.kept.mark.clone(), ..Findings::default() }
    } else {
        return Ok(false);
    };
    if found.is_restored {
        return Ok(true);
    }
    if !found.has_witness && !found.differences.is_empty() {
        if found.differences.iter().any(|(_, how)| *how != Difference::Changed) {
            job.void_position();
        }
        return Ok(false);
    }
    // Without a witness, A may be another database whose versions happen to be higher.
    let overwrites_much = of_a.newer > 0 && (rows <= CHEAP_ROWS || of_a.newer > rows / 5);
    if !found.has_witness && overwrites_much {
        return Ok(false);
    }
    let mut recent = found.differences;
    recent.extend(changed_held_rows(sides, job, options)?);
    let new = found.first_new.map(|from| NewRows { from, count: of_a.newer });
    job.trust = Trust::Confirmed { new, recent };
    Ok(false)
}

#[derive(Default)]
struct Findings {
    has_witness: bool,
    is_restored: bool,
    /// The lowest version of a new row that B lacks.
    first_new: Option<Key>,
    /// Rows that differ and are not new.
    differences: Vec<(Key, Difference)>,
}

/// Compares the rows from a version on, one by one. Held rows are known to differ, and prove nothing.
fn compare_listed(sides: &mut Sides<'_>, job: &TableJob<'_>, source: &Source) -> Result<Findings> {
    let from = source.from.as_ref();
    let listed = ask(sides.b, Side::B, &[(job.pair, Measure::List(from.cloned()))])?.take().listed;
    let mut of_b: HashMap<&[u8], &ListedRow> = listed.iter().map(|row| (&row.0[..], row)).collect();
    of_b.retain(|key, _| !job.held.rows.contains_key(*key));
    let (plan, synced) = (job.pair.plan_a(), job.kept.highest_version());
    // A row that is dated ahead says nothing about the versions below it.
    let last_witness = match &source.dating {
        Dating::Ahead(last_past) => synced.clone().min(last_past.clone()),
        Dating::Past | Dating::PositionAhead => synced.clone(),
    };
    let mut found = Findings::default();
    let mut compare = |key: &[u8], row: &[u8], in_b: Option<&ListedRow>| {
        let version = plan.version_of(row)?;
        if let Some(ListedRow(_, version_in_b, hash)) = in_b {
            if *hash == plan.hash(row).0 as u64 {
                // An interrupted round may have written new rows in any order, so those are no witnesses.
                found.has_witness |= version <= last_witness;
                return Ok(());
            }
            found.is_restored |= version.is_some() && version < *version_in_b;
        }
        if version > synced {
            found.first_new = found.first_new.take().into_iter().chain(version).min();
        } else if !job.held.rows.contains_key(key) {
            let how = if in_b.is_some() { Difference::Changed } else { Difference::OnlyInA };
            found.differences.push((key.to_vec(), how));
        }
        Ok(())
    };
    let from = from.map(Vec::as_slice);
    sides.a.since(plan, from, false, &mut |key, row| compare(key, row, of_b.remove(key)))?;
    let others: Vec<Key> = of_b.keys().map(|key| key.to_vec()).collect();
    for keys in others.chunks(LOOKED_UP) {
        sides.a.rows(plan, keys, &mut |key, row| compare(key, row, of_b.remove(key)))?;
    }
    found.differences.extend(of_b.keys().map(|key| (key.to_vec(), Difference::OnlyInB)));
    found.differences.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(found)
}

/// The held rows that must be written although their versions are old. Rows that wait are retried in any case.
fn changed_held_rows(
    sides: &mut Sides<'_>,
    job: &TableJob<'_>,
    options: &SyncOptions,
) -> Result<Vec<(Key, Difference)>> {
    let mut changed = Vec::new();
    let (plan, synced) = (job.pair.plan_a(), job.kept.highest_version());
    let mut refused: HashMap<_, _> = job.held.rows.iter().filter(|(_, held)| !held.waits).collect();
    let keys: Vec<Key> = refused.keys().map(|key| (*key).clone()).collect();
    for keys in keys.chunks(LOOKED_UP) {
        sides.a.rows(plan, keys, &mut |key, row| {
            let is_same = refused.remove(&key.to_vec()).is_some_and(|held| held.is_same(row));
            if (options.force_retry || !is_same) && plan.version_of(row)? <= synced {
                changed.push((key.to_vec(), Difference::Changed));
            }
            Ok(())
        })?;
    }
    // A has deleted the others, and B may still have an earlier version of them.
    let gone: Vec<Key> = refused.into_keys().cloned().collect();
    for keys in gone.chunks(LOOKED_UP) {
        let in_b = rows_of(sides.b, &job.pair.plan_b().only_key(), keys)?;
        changed.extend(in_b.into_keys().map(|key| (key, Difference::OnlyInB)));
    }
    Ok(changed)
}
