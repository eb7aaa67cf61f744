//! The delete guard: applies [its rules](crate::limit) to a round, asks a site's centre, and remembers the result.
//!
//! Polling and `--log` differ only in how they count. A polling round knows all its changes before it writes, while
//! `--log` adds up a comparison slice by slice.

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};

use super::pause::{Pauses, ancestors};
use super::source_check;
use crate::compare::questions::count;
use crate::endpoint::Endpoint;
use crate::endpoint::registry::approval::WaitingChanges;
use crate::find::versions::is_counted;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::job::permit::Permit;
use crate::limit::{Case, Circumstances, DeleteLimit, Stop, Verdict, judge};
use crate::pair::Pair;
use crate::record::keep::StateEntries;
use crate::record::now;
use crate::record::sizes::{Sizes, StoppedSize};

pub(crate) const UNRECORDED: &str = "the sizes of the tables cannot be recorded in B, so the delete guard knows only the present ones";

/// The changes that have been found in one table.
#[derive(Clone, Copy)]
pub(crate) struct Changes<'p> {
    pub pair: &'p Pair,
    /// The rows of B before the changes and those of A, if they were counted.
    pub rows_in_b: Option<u64>,
    pub rows_in_a: Option<u64>,
    pub deletes: u64,
    pub updates: u64,
    /// The log's deletes and updates that wait too. A person is asked about them, but they cause no stop.
    pub postponed: (u64, u64),
    /// The deletes that a person has approved in an earlier round.
    pub approved: Option<u64>,
    /// The comparison has not reached the table's end.
    pub is_partial: bool,
}

impl<'p> Changes<'p> {
    pub fn none(pair: &'p Pair) -> Changes<'p> {
        Changes {
            pair,
            rows_in_b: None,
            rows_in_a: None,
            deletes: 0,
            updates: 0,
            postponed: (0, 0),
            approved: None,
            is_partial: false,
        }
    }

    pub(super) fn case<'w>(&self, writing: &'w WriteContext<'_>) -> Case<'w> {
        let (table, guard) = (self.pair.name(), &writing.memory.guard);
        let rows = self.rows_in_b.or(guard.rows.get(table).copied()).unwrap_or(0);
        Case {
            limit: DeleteLimit::of(table, writing.options),
            size: guard.sizes.of(table),
            rows,
            rows_left: self.rows_in_a.unwrap_or(rows.saturating_sub(self.deletes)),
            deletes: self.deletes,
            updates: self.updates,
            is_keyless: self.pair.plan_b().is_multiset(),
            approved: self.approved,
        }
    }
}

/// What the guard allows. Tables are named by their index.
#[derive(Default)]
pub(crate) struct Ruling {
    /// Empty if nothing waits.
    permits: Vec<Permit>,
    pub stops: Vec<(usize, Stop, Error)>,
    /// The deletes that the centre has just approved. No table is stopped then.
    pub approved: Vec<(usize, u64)>,
}

impl Ruling {
    pub fn permit(&self, at: usize) -> Permit {
        self.permits.get(at).copied().unwrap_or(Permit::All)
    }
}

/// Loads what the guard must know before it judges these tables. The sources have been read.
pub(crate) fn load(
    b: &mut dyn Endpoint,
    pauses: &Pauses,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let guard = &mut writing.memory.guard;
    guard.sizes = Sizes::load(b, &writing.keep, &writing.options.selection)?;
    guard.paused = pauses.causes().iter().map(|(table, _)| table.clone()).collect();
    // A table that can no longer be synced may hide that its rows are gone.
    let is_lost =
        |table: &String| !guard.unsyncable.contains(table) && writing.sources.has_own(table);
    // A table that returns may be a new one, so the doubt lasts until a round has passed the guard.
    guard.is_table_missing |=
        !writing.sources.missing.is_empty() || pauses.unsyncable().iter().any(is_lost);
    Ok(())
}

/// Records that the guard has let all changes pass beside the paused tables. Those then cause no more suspicion.
pub(crate) fn accept_paused(writing: &mut WriteContext<'_>) {
    let guard = &mut writing.memory.guard;
    guard.unsyncable.clone_from(&guard.paused);
    guard.is_table_missing = !writing.sources.missing.is_empty();
}

/// Applies the rules, and counts the rows of B that they need.
pub(crate) fn verdict(
    b: &mut dyn Endpoint,
    tables: &mut [Changes<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<Verdict> {
    if writing.options.yes {
        return Ok(Verdict::default());
    }
    for table in tables.iter_mut().filter(|it| it.deletes > 0 && it.rows_in_b.is_none()) {
        table.rows_in_b = Some(count(b, table.pair.plan_b())?);
    }
    let judged = |writing: &WriteContext<'_>| {
        let guard = &writing.memory.guard;
        let is_unjudged = |it: &Changes<'_>| it.is_partial && guard.is_stopped(it.pair.name());
        // The sizes belong to A's address, so a site that has moved has left its stops behind.
        let is_taken_over = |it: &Changes<'_>| {
            !guard.sizes.by_table.contains_key(it.pair.name())
                && writing.sources.has_own(&it.pair.b.name)
        };
        let circumstances = Circumstances {
            paused_rows: guard.paused.iter().map(|table| guard.last_rows(table)).sum(),
            is_suspect: guard.is_table_missing
                || guard.may_have_moved && tables.iter().any(is_taken_over)
                || guard.paused.iter().any(|table| guard.is_stopped(table))
                || tables.iter().any(is_unjudged),
            now: now(),
        };
        judge(&Vec::from_iter(tables.iter().map(|it| it.case(writing))), circumstances)
    };
    let verdict = judged(writing);
    if verdict.stops.is_empty() || !writing.options.unattended_guard {
        return Ok(verdict);
    }
    // An uncounted table looks empty, which can only have made that verdict stricter.
    for Changes { pair, .. } in tables.iter().filter(|it| it.rows_in_b.is_none()) {
        let rows = &mut writing.memory.guard.rows;
        if !rows.contains_key(pair.name()) {
            rows.insert(pair.name().to_owned(), count(b, pair.plan_b())?);
        }
    }
    Ok(judged(writing))
}

/// Decides which changes wait, and stores the stops. `tables` are all tables of the round.
pub(crate) fn rule(
    b: &mut dyn Endpoint,
    tables: &mut [Changes<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<Ruling> {
    let mut verdict = verdict(b, tables, writing)?;
    let mut ruling = Ruling { permits: permits(&verdict, tables, writing), ..Ruling::default() };
    if !verdict.stops.is_empty() {
        let (places, waiting): (Vec<usize>, Vec<_>) = waiting(&ruling, tables, writing).unzip();
        let approval = &writing.memory.guard.approved;
        let approve = |(at, it): (usize, &WaitingChanges)| {
            Some((at, DeleteLimit::of(&it.table, writing.options).approve(it, approval)?))
        };
        match places.into_iter().zip(&waiting).map(approve).collect() {
            Some(approved) if !approval.is_empty() => {
                verdict.stops.clear();
                ruling = Ruling { approved, ..Ruling::default() };
            }
            _ => writing.memory.guard.waiting = waiting,
        }
    }
    for (at, stop) in &verdict.stops {
        ruling.stops.push((*at, *stop, refusal(b, &tables[*at], *stop, writing)));
    }
    if writing.options.dry_run {
        return Ok(ruling);
    }
    let is_confirmed = writing.options.yes || !ruling.approved.is_empty();
    if is_confirmed {
        source_check::accept_missing(b, writing)?;
        accept_paused(writing);
    }
    store_stops(b, tables, &verdict, is_confirmed, writing)?;
    Ok(ruling)
}

fn permits(verdict: &Verdict, tables: &[Changes<'_>], writing: &WriteContext<'_>) -> Vec<Permit> {
    let (options, guard) = (writing.options, &writing.memory.guard);
    // The guard cannot judge a table that is paused for another reason, so A may still be the wrong database.
    let hides_stop = |table: &String| {
        guard.sizes.of(table).stopped.is_some_and(|stopped| stopped.all_rows.is_some())
    };
    // A single run that is stopped writes nothing.
    let is_total = verdict.is_total() || !options.pause_tables && !verdict.stops.is_empty();
    if is_total || !options.yes && guard.paused.iter().any(hides_stop) {
        let updates_wait = options.unattended_guard || !options.pause_tables;
        let permit = if updates_wait { Permit::OnlyInserts } else { Permit::NoDeletes };
        return vec![permit; tables.len()];
    }
    if verdict.stops.is_empty() {
        return Vec::new();
    }
    // The rows that stay in B for now still need their parents.
    let pairs: Vec<&Pair> = tables.iter().map(|table| table.pair).collect();
    let stopped = verdict.stops.iter().flat_map(|(at, _)| [&pairs[*at].a, &pairs[*at].b]);
    let parents = ancestors(stopped.collect(), &pairs);
    let permit = |(at, pair): (usize, &&Pair)| {
        if verdict.stops.contains(&(at, Stop::Overwrites)) {
            Permit::OnlyInserts
        } else if verdict.stops.contains(&(at, Stop::Shrinks)) || parents.contains(&pair.a.name) {
            Permit::NoDeletes
        } else {
            Permit::All
        }
    };
    pairs.iter().enumerate().map(permit).collect()
}

/// The changes that a person is asked about, with the index of their table.
fn waiting<'a>(
    ruling: &'a Ruling,
    tables: &'a [Changes<'_>],
    writing: &'a WriteContext<'_>,
) -> impl Iterator<Item = (usize, WaitingChanges)> {
    tables.iter().enumerate().filter_map(|(at, table)| {
        let (rows, permit) = (table.case(writing).rows, ruling.permit(at));
        let deletes = if permit == Permit::All { 0 } else { table.deletes.max(table.postponed.0) };
        // The log names a row once for each update.
        let updates = table.updates.max(table.postponed.1).min(rows.max(1));
        let updates = if permit == Permit::OnlyInserts { updates } else { 0 };
        let table = table.pair.name().to_owned();
        (deletes + updates > 0).then_some((at, WaitingChanges { table, rows, deletes, updates }))
    })
}

/// A stop ends when a person confirms the changes, or when a whole comparison of the table finds no more reason for it.
fn store_stops(
    b: &mut dyn Endpoint,
    tables: &[Changes<'_>],
    verdict: &Verdict,
    is_confirmed: bool,
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let mut entries = Vec::new();
    for (at, table) in tables.iter().enumerate() {
        let case = table.case(writing);
        let has_stop = verdict.stops.iter().any(|it| it.0 == at && it.1 != Stop::Overwrites);
        let stopped = if has_stop && writing.options.unattended_guard {
            let all_rows = verdict.is_total().then_some(verdict.all_rows);
            let deletes = case.size.stopped.map_or(0, |it| it.deletes).max(case.deletes);
            Some(StoppedSize { rows: case.old_rows(), deletes, all_rows })
        } else {
            case.size.stopped.filter(|_| has_stop || table.is_partial && !is_confirmed)
        };
        if stopped != case.size.stopped {
            let mut size = case.size.clone();
            size.stopped = stopped;
            entries.push(writing.memory.guard.sizes.set(table.pair.name(), size)?);
        }
    }
    if !entries.is_empty() {
        b.end()?;
    }
    writing.save_if_allowed(b, &entries, UNRECORDED)
}

/// After the writes: keeps track of B's sizes, and returns the entries to store.
/// `is_loaded` says whether a job's first load has ended.
pub(crate) fn record_sizes(
    b: &mut dyn Endpoint,
    jobs: &[TableJob<'_>],
    is_loaded: impl Fn(&TableJob<'_>) -> bool,
    writing: &mut WriteContext<'_>,
) -> Result<StateEntries> {
    let guard = &mut writing.memory.guard;
    let mut entries = Vec::new();
    for job in jobs {
        let (table, applied) = (job.pair.name(), job.outcome.applied);
        if DeleteLimit::of(table, writing.options) != DeleteLimit::BySize {
            continue;
        }
        let known = guard.sizes.by_table.get(table);
        let growth = applied.inserted.saturating_sub(applied.deleted);
        let remembered = guard.rows.get(table).map(|rows| rows + applied.inserted);
        let mut rows = job.rows_in_b().or(remembered.map(|it| it.saturating_sub(applied.deleted)));
        if rows.is_none() && growth > 0 && known.is_some() && is_counted(job.pair) {
            rows = Some(count(b, job.pair.plan_b())?);
        }
        guard.rows.extend(rows.map(|rows| (table.to_owned(), rows)));
        let mut size = guard.sizes.of(table).clone();
        let is_news = match known {
            Some(_) => rows
                .is_some_and(|it| growth > 0 && size.grow_from(it.saturating_sub(growth), now())),
            None => is_loaded(job),
        };
        if is_news {
            size.rows = rows.unwrap_or(0);
            entries.push(guard.sizes.set(table, size)?);
        }
    }
    Ok(entries)
}

fn refusal(b: &dyn Endpoint, table: &Changes<'_>, stop: Stop, writing: &WriteContext<'_>) -> Error {
    const LOST: &str = "A may be the wrong database, and";
    let (case, options) = (table.case(writing), writing.options);
    let at_least = if table.is_partial { "at least " } else { "" };
    let share = |part, rows| format!("{at_least}{part} of {rows} rows of {}", table.pair.name());
    let lost = share(case.lost_rows(), case.old_rows());
    let lost = match case.lost_rows() <= case.deletes {
        true => format!("{lost} would be deleted"),
        false => format!("{LOST} {lost} would be deleted or overwritten"),
    };
    let what = match stop {
        Stop::OverLimit(limit) => format!("{lost}, more than --max-delete {limit}"),
        Stop::WrongDatabase => format!("{lost}, and B would lose over a fifth of all its rows"),
        Stop::Shrinks => format!("{lost}, which leaves less than half of the table"),
        Stop::Overwrites => {
            format!(
                "{LOST} {} would be overwritten",
                share(if case.is_keyless { case.deletes } else { case.updates }, case.rows)
            )
        }
    };
    let effect = match stop {
        _ if !options.pause_tables => "nothing of this round was written",
        _ if !options.unattended_guard => "no comparison deletes rows until this is resolved",
        Stop::Shrinks => "these deletes wait until this is resolved",
        Stop::Overwrites => "these updates wait until this is resolved",
        Stop::OverLimit(_) | Stop::WrongDatabase => {
            "no table deletes or updates rows until this is resolved"
        }
    };
    let remedy = match b.site() {
        Some(site) => format!(
            "run `{}` at the centre",
            quoting::command("syncline sites B --site {} --approve", &[site])
        ),
        None if options.pause_tables => {
            "run the sync once with --yes, and without --follow or --log".to_owned()
        }
        None => "pass --yes or a larger --max-delete".to_owned(),
    };
    let is_unlimited = case.limit == DeleteLimit::BySize && stop != Stop::Overwrites;
    let if_usual = if is_unlimited {
        "; if they are usual for this table, give the sync --max-delete TABLE=100%"
    } else {
        ""
    };
    Error::diverged(codes::TOO_MANY_DELETES, format!("{what}; {effect}")).hint(format!(
        "check with `syncline diff` or --dry-run; if the deletions are intended, {remedy}{if_usual}"
    ))
}
