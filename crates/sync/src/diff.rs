//! The comparison of two databases, as a report.
//!
//! The two snapshots are never simultaneous, so differing rows are rechecked by key a little later. A row that is equal
//! by then, or that B has as A had it earlier, was in flight and is not reported.
//!
//! Left out: waiting for a copy that lags longer than the rechecks take ([`DiffOptions::looks`]).

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use syncline_base::change::{Digest, Value};
use syncline_base::error::Result;

use crate::endpoint::chunk::Difference;
use crate::endpoint::{Endpoint, Engine, Key, Range, Row, Table, canon};
use crate::pair::estimate::{estimate, estimated_rows};

use super::event::{Event, Events};
use super::find::snapshot::Snapshot;
use super::options::DiffOptions;
use super::pair::shadows;
use super::pair::{NotCompared, Pair, Pairs, times};
use super::sides::Sides;
use crate::compare::{Found, LOOKED_UP, Totals, compare, rows_of_both};
use crate::contention::is_unreadable;
use crate::display::show_key;
use crate::give_way::{self, Patience};
use crate::guard::unreadable::locate;
use crate::pair::central;
use crate::schema::bare;

/// Rows rechecked per table. The report counts the rest.
const MAX_RECHECKED: usize = 50_000;

/// What a comparison found.
#[derive(Debug, Clone, Default)]
pub struct DiffReport {
    /// Tables of both.
    pub tables: Vec<TableDiff>,
    /// Tables that only A has.
    pub only_a: Vec<String>,
    /// Tables that only B has.
    pub only_b: Vec<String>,
    /// What was asked for, and cannot be compared.
    pub not_compared: Vec<NotCompared>,
    /// The constraints that an unfinished `--create` has yet to add to B, as `table.name`.
    pub missing_constraints: Vec<String>,
    /// The columns, as `table.column`, whose times have digits beyond the microsecond. Those digits are not compared.
    pub truncated_times: Vec<String>,
}

impl DiffReport {
    /// Whether all that was asked for was compared, and nothing differs. Views have no rows of their own.
    pub fn equal(&self) -> bool {
        !self.tables.is_empty()
            && !self.differs()
            && !self.not_compared.iter().any(|skipped| skipped.kind.has_own_rows())
    }

    /// Whether anything differs of what was compared.
    pub fn differs(&self) -> bool {
        let one_sided = !self.only_a.is_empty() || !self.only_b.is_empty();
        one_sided
            || !self.missing_constraints.is_empty()
            || !self.tables.iter().all(TableDiff::equal)
    }
}

/// What the comparison of one table found.
#[derive(Debug, Clone)]
pub struct TableDiff {
    /// Its name.
    pub table: String,
    /// Rows and digests of both sides at the first look.
    pub totals: Totals,
    /// Rows that B lacks.
    pub only_in_a: u64,
    /// Rows that A lacks.
    pub only_in_b: u64,
    /// Rows that differ.
    pub changed: u64,
    /// Rows that differed at first, and turned out to be in flight.
    pub in_flight: u64,
    /// Rows beyond the recheck limit. They count as in the first comparison.
    pub not_looked_at_again: u64,
    /// Some of the rows that differ, by key.
    pub rows: Vec<RowDifference>,
    /// Columns that only A has.
    pub columns_only_a: Vec<String>,
    /// Columns that only B has.
    pub columns_only_b: Vec<String>,
    /// Columns that a side computes. They are not compared.
    pub columns_computed: Vec<String>,
    /// Columns that the centre has and the site lacks. They are not compared.
    #[doc(hidden)]
    pub columns_central: Vec<String>,
    /// What each column was compared as.
    pub agreed: Vec<(String, String)>,
    /// Rows have no key: they were compared as a multiset.
    pub multiset: bool,
}

impl TableDiff {
    /// Whether nothing differs.
    pub fn equal(&self) -> bool {
        self.differing() == 0 && self.columns_only_a.is_empty() && self.columns_only_b.is_empty()
    }

    /// How many rows differ.
    pub fn differing(&self) -> u64 {
        self.only_in_a + self.only_in_b + self.changed
    }
}

/// A row that differs.
#[derive(Debug, Clone, PartialEq)]
pub struct RowDifference {
    /// Its key, by column.
    pub key: Vec<(String, Value)>,
    /// How it differs.
    pub difference: Difference,
    /// Which columns, if both sides have it; all of them with A's and B's value.
    pub columns: Vec<(String, Value, Value)>,
}

/// Compares the two databases A and B.
pub fn diff(
    (a, b): &mut (&mut dyn Endpoint, &mut dyn Endpoint),
    options: &DiffOptions,
    events: &mut Events<'_>,
) -> Result<DiffReport> {
    let stop = AtomicBool::new(false);
    let sides = &mut Sides { a: *a, b: *b };
    let compare =
        |sides: &mut Sides<'_>, events: &mut Events<'_>| diff_once(sides, options, events);
    match give_way::retry(sides, &stop, Patience::Long, events, &|_, _| {}, compare) {
        Err(error) if is_unreadable(&error) => {
            Err(locate(sides, &options.selection, |_| false)?.unwrap_or(error))
        }
        report => report,
    }
}

fn diff_once(
    sides: &mut Sides<'_>,
    options: &DiffOptions,
    events: &mut Events<'_>,
) -> Result<DiffReport> {
    let mut pairs = shadows::pair(sides, &options.selection)?;
    if sides.b.site().is_some() {
        central::check(sides.b, &pairs, &mut |_, error| Err(error))?;
        central::ignore_central_schema(sides.b, &options.selection, &mut pairs)?;
    }
    for warning in options.selection.warnings(&pairs) {
        events(Event::Note(&warning));
    }
    estimate(sides, &pairs, events);
    let mut checks = times::TimeChecks::default();
    for pair in &pairs.pairs {
        checks.check(sides, pair, times::Seen::BothSides, &mut |_| {})?;
    }
    let first = first_looks(sides, &pairs, options, events);
    let report = first.and_then(|first| recheck(sides, &pairs, first, options));
    let ended = sides.both(|end, _| end.end());
    let report = report?;
    ended?;
    Ok(DiffReport {
        missing_constraints: bare::missing(sides, &pairs.pairs)?,
        truncated_times: checks.truncated(),
        ..report
    })
}

/// Compares all tables, in one snapshot of each side.
fn first_looks(
    sides: &mut Sides<'_>,
    pairs: &Pairs,
    options: &DiffOptions,
    events: &mut Events<'_>,
) -> Result<(Vec<TableComparison>, Instant)> {
    let began = Instant::now();
    let (mut of_a, mut of_b) =
        sides.both(|end, side| Snapshot::for_diff(end, side, &pairs.pairs))?;
    of_a.check_lock(sides.a, false, events)?;
    of_b.check_lock(sides.b, false, events)?;
    let mut compare_all = |sides: &mut Sides<'_>| -> Result<Vec<TableComparison>> {
        let mut looks = Vec::new();
        let (mut done, total) = (0, pairs.pairs.iter().map(estimated_rows).sum());
        for pair in &pairs.pairs {
            events(Event::Comparing { table: pair.name() });
            syncline_base::progress::report("rows compared", done, total);
            let look = first_look(sides, pair)?;
            done += look.totals.rows[0].max(look.totals.rows[1]);
            events(Event::Compared { table: pair.name(), differing: look.counts.values().sum() });
            looks.push(look);
        }
        syncline_base::progress::report("reading the rows that differ", 0, 0);
        for (pair, look) in pairs.pairs.iter().zip(&mut looks) {
            look.again(sides, pair, options)?;
        }
        Ok(looks)
    };
    let looks = of_a.with(sides.a, |a| of_b.with(sides.b, |b| compare_all(&mut Sides { a, b })))?;
    Ok((looks, began))
}

/// Reads the differing rows again after each pause. `began` is the time of the first snapshots.
fn recheck(
    sides: &mut Sides<'_>,
    pairs: &Pairs,
    (mut first, mut began): (Vec<TableComparison>, Instant),
    options: &DiffOptions,
) -> Result<DiffReport> {
    for pause in &options.looks {
        if first.iter().all(|look| look.keys.is_empty()) {
            break;
        }
        std::thread::sleep(pause.saturating_sub(began.elapsed()));
        began = Instant::now();
        sides.both(|end, _| {
            end.end()?;
            // A recheck needs no snapshot, so a SQLite file is locked only during each lookup.
            if end.engine() == Engine::Sqlite { Ok(()) } else { end.begin().map(drop) }
        })?;
        for (pair, look) in pairs.pairs.iter().zip(&mut first) {
            look.again(sides, pair, options)?;
        }
    }
    let looks = pairs.pairs.iter().zip(first);
    let tables = looks.map(|(pair, look)| look.report(pair, sides.b)).collect();
    let names = |tables: &[Table]| tables.iter().map(|table| table.name.clone()).collect();
    let (only_a, only_b) = (names(&pairs.only_a), names(&pairs.only_b));
    Ok(DiffReport {
        tables,
        only_a,
        only_b,
        not_compared: pairs.not_compared.clone(),
        ..DiffReport::default()
    })
}

struct TableComparison {
    totals: Totals,
    counts: HashMap<Difference, u64>,
    /// The rows to recheck.
    keys: BTreeMap<Key, Difference>,
    /// The initial length of `keys`.
    looked_at: u64,
    /// The hashes of A's rows at each check.
    seen: HashMap<Key, Vec<Option<Digest>>>,
    described: Vec<RowDifference>,
}

fn first_look(sides: &mut Sides<'_>, pair: &Pair) -> Result<TableComparison> {
    let (mut counts, mut keys) = (HashMap::new(), BTreeMap::new());
    let mut ranges = Vec::new();
    let totals = compare(sides, pair, &Range::ALL, &mut |found| {
        match found {
            Found::OnlyInA(range, rows) => {
                *counts.entry(Difference::OnlyInA).or_default() += rows;
                ranges.push((range, rows));
            }
            Found::Rows(rows) => {
                for (key, difference) in rows {
                    *counts.entry(difference).or_default() += 1;
                    if keys.len() < MAX_RECHECKED {
                        keys.insert(key, difference);
                    }
                }
            }
        }
        Ok(())
    })?;
    for (range, rows) in ranges {
        if keys.len() as u64 + rows <= MAX_RECHECKED as u64 {
            sides.a.read(pair.plan_a(), &[range], &mut |key, _| {
                keys.insert(key.to_vec(), Difference::OnlyInA);
                Ok(())
            })?;
        }
    }
    let (looked_at, seen, described) = (keys.len() as u64, HashMap::new(), Vec::new());
    Ok(TableComparison { totals, counts, keys, looked_at, seen, described })
}

impl TableComparison {
    /// Rechecks the rows that still differ.
    fn again(&mut self, sides: &mut Sides<'_>, pair: &Pair, options: &DiffOptions) -> Result<()> {
        self.described.clear();
        let all: Vec<Key> = self.keys.keys().cloned().collect();
        for group in all.chunks(LOOKED_UP) {
            let (of_a, of_b) = rows_of_both(sides, pair, group)?;
            let is_missed = |key: &&Key| {
                !self.seen.contains_key(*key)
                    && !of_a.contains_key(*key)
                    && !of_b.contains_key(*key)
            };
            let missed: Vec<&Key> = group.iter().filter(is_missed).collect();
            for key in found_by_scan(sides, pair, &all, &missed)? {
                // The row cannot be rechecked, so it counts as in the first comparison.
                self.looked_at -= u64::from(self.keys.remove(&key).is_some());
            }
            for key in group {
                if !self.keys.contains_key(key) {
                    continue;
                }
                let (a, b) = (of_a.get(key), of_b.get(key));
                let Some(difference) = self.judge(key, a, b) else { continue };
                if options.rows == 0 || self.described.len() < options.rows {
                    self.described.push(describe(pair, key, difference, a, b)?);
                }
            }
        }
        Ok(())
    }

    /// How a row differs now; none if it does not, or was on its way.
    fn judge(&mut self, key: &Key, a: Option<&Row>, b: Option<&Row>) -> Option<Difference> {
        let before = self.seen.entry(key.clone()).or_default();
        before.push(a.map(|row| canon::hash(row)));
        let on_its_way = before.contains(&b.map(|row| canon::hash(row)));
        let now = difference(a, b).filter(|_| !on_its_way);
        let was = match now {
            Some(now) => self.keys.insert(key.clone(), now),
            None => self.keys.remove(key),
        };
        if let Some(was) = was {
            *self.counts.entry(was).or_default() -= 1;
        }
        if let Some(now) = now {
            *self.counts.entry(now).or_default() += 1;
        }
        now
    }

    fn report(self, pair: &Pair, b: &dyn Endpoint) -> TableDiff {
        let count = |difference| self.counts.get(&difference).copied().unwrap_or(0);
        let (only_in_a, only_in_b) = (count(Difference::OnlyInA), count(Difference::OnlyInB));
        let changed = count(Difference::Changed);
        let left = self.keys.len() as u64;
        let agreement = &pair.agreement;
        let agreed = agreement.a.columns.iter().map(|c| (c.name.clone(), c.agreed.to_string()));
        TableDiff {
            table: pair.name().to_owned(),
            totals: self.totals,
            only_in_a,
            only_in_b,
            changed,
            in_flight: self.looked_at - left,
            not_looked_at_again: only_in_a + only_in_b + changed - left,
            rows: self.described,
            columns_only_a: agreement.only_a.clone(),
            columns_only_b: agreement.only_b.clone(),
            columns_computed: pair.computed(),
            columns_central: pair.central_columns(b),
            agreed: agreed.collect(),
            multiset: agreement.a.is_multiset(),
        }
    }
}

/// Those of the `missed` keys that a side has, although their first lookup found no row. Both lists are ascending.
fn found_by_scan(
    sides: &mut Sides<'_>,
    pair: &Pair,
    all: &[Key],
    missed: &[&Key],
) -> Result<Vec<Key>> {
    let mut found = Vec::new();
    if missed.is_empty() {
        return Ok(found);
    }
    let range = |key: &Key| Range {
        after: all[..all.partition_point(|other| other < key)].last().cloned(),
        upto: Some(key.clone()),
    };
    let ranges: Vec<Range> = missed.iter().copied().map(range).collect();
    let mut sink = |key: &[u8], _: &[u8]| {
        if missed.binary_search_by(|other| other.as_slice().cmp(key)).is_ok() {
            found.push(key.to_vec());
        }
        Ok(())
    };
    sides.a.read(pair.plan_a(), &ranges, &mut sink)?;
    sides.b.read(pair.plan_b(), &ranges, &mut sink)?;
    Ok(found)
}

pub(super) fn difference(a: Option<&Row>, b: Option<&Row>) -> Option<Difference> {
    match (a, b) {
        (Some(_), None) => Some(Difference::OnlyInA),
        (None, Some(_)) => Some(Difference::OnlyInB),
        (a, b) => (a != b).then_some(Difference::Changed),
    }
}

fn describe(
    pair: &Pair,
    key: &[u8],
    difference: Difference,
    a: Option<&Row>,
    b: Option<&Row>,
) -> Result<RowDifference> {
    let plan = pair.plan_a();
    let values = |row: Option<&Row>| row.map(|row| plan.values(row)).transpose();
    let (of_a, of_b) = (values(a)?, values(b)?);
    let names = plan.columns.iter().map(|column| column.name.clone());
    let key = match of_a.as_ref().or(of_b.as_ref()) {
        // Without a key, the row itself is the best that can be shown.
        Some(values) => {
            let shown = if plan.is_multiset() { values.len() } else { plan.key };
            names.clone().zip(values.iter().cloned()).take(shown).collect()
        }
        None => vec![("key".into(), Value::Text(show_key(key)))],
    };
    let columns = match (of_a, of_b) {
        (Some(a), Some(b)) => {
            let both = names.zip(a.into_iter().zip(b)).filter(|(_, (a, b))| a != b);
            both.map(|(name, (a, b))| (name, a, b)).collect()
        }
        _ => Vec::new(),
    };
    Ok(RowDifference { key, difference, columns })
}
