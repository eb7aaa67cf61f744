//! Reading rows in canonical form.
//!
//! ```text
//! keys in PostgreSQL's order   WHERE … OR … ORDER BY key      ranges as row comparisons, by the index
//! other keys, and no keys      everything, through a sort      `numeric`, rounded types, multisets
//! ```
//!
//! Text is ordered by its bytes: by the index, where the column's collation is "C", and else by a sort on the server.
//! What comes out of order anyway (a date before Christ) ends the read, and the next one of that table sorts here.
//!
//! Every received key is checked against the ranges, so a bound without a literal only widens the query.

use std::collections::HashSet;

use syncline_base::change::{Value, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::base::Base;
use super::canonical::PostgresRenderer;
use super::literal::{self, selected};
use super::relation::{Planned, Relation};
use super::session::{SyncSession, quote_array};
use super::tuples::TupleFields;
use crate::endpoint::chunk::Range;
use crate::endpoint::key_span::KeySpan;
use crate::endpoint::sort::{OUT_OF_ORDER, check_ascending, lies_in, sorted, sorted_apart};
use crate::endpoint::survey::Measure;
use crate::endpoint::{Key, Plan, PlannedColumn, Sink, canon, nth_of, page, version};

/// Ranges per query.
const RANGES: usize = 64;
/// Ranges per query if each query scans the table.
const SCANNED: usize = 512;
/// Keys per query.
const KEYS: usize = 5000;
/// Up to this many keys, the round trips of a lookup cost more than its rows.
const FEW_KEYS: usize = 100;

#[derive(Clone, Copy)]
pub(super) struct TableReader<'a> {
    pub relation: &'a Relation,
    pub plan: &'a Plan,
}

/// A row's `tableoid` and `ctid`.
pub(super) type RowLocation = (u32, u64);
type LocatedSink<'a> = dyn FnMut(RowLocation, &[u8], &[u8]) -> Result<()> + 'a;

impl<'a> TableReader<'a> {
    fn columns(&self) -> Result<Vec<Planned<'a>>> {
        self.relation.planned(self.plan)
    }

    /// SELECT … FROM … WHERE …, with these expressions before the plan's columns.
    fn select(&self, before: &str, conditions: &[String]) -> Result<String> {
        let columns = self.columns()?;
        let listed = columns.iter().map(selected).collect::<Vec<_>>().join(", ");
        let conditions = &[conditions, self.relation.snapshot_condition.as_slice()].concat();
        let all = self.plan.where_clause(conditions);
        Ok(format!("SELECT {before}{listed} FROM {}{all}", self.relation.from()))
    }

    fn copy_out(
        &self,
        session: &mut SyncSession,
        select: &str,
        each: &mut dyn FnMut(TupleFields<'_>) -> Result<()>,
    ) -> Result<()> {
        match self.plan.probe(&self.relation.from()) {
            None => session.copy_out(select, each),
            Some(probe) => session.copy_out_guarded(&probe, select, each),
        }
    }

    fn each(&self, session: &mut SyncSession, select: &str, then: &mut Sink<'_>) -> Result<()> {
        let mut renderer = PostgresRenderer::new(self.plan, &self.columns()?);
        self.copy_out(session, select, &mut |mut fields| {
            let (key, row) = renderer.render(&mut fields)?;
            then(key, row)
        })
    }

    /// All rows, in any order.
    pub fn unordered(&self, session: &mut SyncSession, sink: &mut Sink<'_>) -> Result<()> {
        self.each(session, &self.select("", &[])?, sink)
    }

    /// The expressions to order by; none if PostgreSQL cannot order these keys.
    fn order(&self) -> Result<Option<Vec<String>>> {
        let columns = self.columns()?;
        let key = columns[..self.plan.key].iter();
        let order = key.map(|column| literal::ordered(*column));
        Ok(order.collect::<Option<Vec<_>>>().filter(|order| !order.is_empty()))
    }

    /// Whether an index has the order of the keys.
    fn is_indexed(&self, columns: &[Planned<'_>]) -> bool {
        columns.first().is_some_and(literal::is_indexed)
    }

    /// The rows of ranges, in the order of their keys.
    pub fn ranges(
        &self,
        session: &mut SyncSession,
        unordered: &mut HashSet<String>,
        ranges: &[Range],
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let table = &self.plan.table;
        let order = self.order()?.filter(|_| !unordered.contains(table));
        let Some(order) = order else {
            let read = |plan: &Plan, sink: &mut Sink<'_>| {
                let all = TableReader { plan, ..*self };
                all.each(session, &all.select("", &[])?, sink)
            };
            let own = |column: &PlannedColumn| self.relation.own_kind(column);
            return sorted_apart(self.plan, ranges, own, read, sink);
        };
        let mut last: Option<Key> = None;
        let at_once = if self.is_indexed(&self.columns()?) { RANGES } else { SCANNED };
        for some in ranges.chunks(at_once) {
            let read = self.in_order(session, &order, some, &mut last, sink);
            if read.as_ref().is_err_and(|error| error.code() == OUT_OF_ORDER) {
                unordered.insert(table.clone());
            }
            read?;
        }
        Ok(())
    }

    /// The key of the n-th row after a key: the server counts, and only that key comes over the network.
    pub fn nth_key(
        &self,
        session: &mut SyncSession,
        unordered: &mut HashSet<String>,
        after: Option<&Key>,
        n: usize,
    ) -> Result<Option<Key>> {
        if let Some(select) = self.select_nth(unordered, after, n)? {
            let keys = TableReader { plan: &self.plan.only_key(), ..*self };
            let mut nth: Option<Key> = None;
            keys.each(session, &select, &mut |key, _| {
                nth = Some(key.to_vec());
                Ok(())
            })?;
            // Dates before Christ come first, and are not what comes next.
            if nth.as_ref().is_none_or(|nth| after.is_none_or(|after| nth > after)) {
                return Ok(nth);
            }
        }
        let range = [Range { after: after.cloned(), upto: None }];
        nth_of(n, |sink| self.ranges(session, unordered, &range, sink))
    }

    /// See [`page::limited`]. Also `None` if the server cannot order the keys.
    pub fn page(
        &self,
        session: &mut SyncSession,
        unordered: &mut HashSet<String>,
        (after, n): (Option<&Key>, usize),
        sink: &mut Sink<'_>,
    ) -> Result<Option<Option<Key>>> {
        let order = self.order()?.filter(|_| !unordered.contains(&self.plan.table));
        let Some(order) = order else { return Ok(None) };
        let behind = bounded(&self.columns()?[..self.plan.key], &order, &[(after, ">")])?;
        let select = format!(
            "{} ORDER BY {} LIMIT {n}",
            self.select("", behind.as_slice())?,
            order.join(", ")
        );
        let read =
            page::limited(self.plan, (after, n), |sink| self.each(session, &select, sink), sink);
        if read.as_ref().is_err_and(|error| error.code() == OUT_OF_ORDER) {
            unordered.insert(self.plan.table.clone());
        }
        read
    }

    /// The statement for the n-th key; none if the server would count others, too.
    fn select_nth(
        &self,
        unordered: &HashSet<String>,
        after: Option<&Key>,
        n: usize,
    ) -> Result<Option<String>> {
        let order = self.order()?.filter(|_| n > 0 && !unordered.contains(&self.plan.table));
        let Some(order) = order else { return Ok(None) };
        let columns = self.columns()?;
        let behind = bounded(&columns[..self.plan.key], &order, &[(after, ">")])?;
        if after.is_some() && behind.is_none() {
            return Ok(None);
        }
        let plan = self.plan.only_key();
        let select = TableReader { plan: &plan, ..*self }.select("", &Vec::from_iter(behind))?;
        Ok(Some(format!("{select} ORDER BY {} OFFSET {} LIMIT 1", order.join(", "), n - 1)))
    }

    fn in_order(
        &self,
        session: &mut SyncSession,
        order: &[String],
        ranges: &[Range],
        last: &mut Option<Key>,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let columns = self.columns()?;
        let key = &columns[..self.plan.key];
        let within = match self.is_indexed(key) {
            true => any_of(key, order, ranges)?,
            false => halved(key, order, ranges)?,
        };
        let select = self.select("", &Vec::from_iter(within))?;
        let select = format!("{select} ORDER BY {}", order.join(", "));
        self.each(session, &select, &mut |key, row| {
            check_ascending(self.plan, last, key)?;
            if lies_in(ranges, key) { sink(key, row) } else { Ok(()) }
        })
    }

    pub fn keys(&self, session: &mut SyncSession, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        self.keys_with(session, "", keys, &mut |_, key, row| sink(key, row))
    }

    /// Like `keys`, with each row's location.
    pub fn places(
        &self,
        session: &mut SyncSession,
        keys: &[Key],
        sink: &mut LocatedSink<'_>,
    ) -> Result<()> {
        self.keys_with(session, "tableoid, ctid, ", keys, sink)
    }

    fn keys_with(
        &self,
        session: &mut SyncSession,
        before: &str,
        keys: &[Key],
        sink: &mut LocatedSink<'_>,
    ) -> Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let columns = self.columns()?;
        let comparable =
            columns[..self.plan.key].iter().all(|column| literal::is_comparable(*column));
        if self.plan.is_multiset() {
            let mut matching = only_keys(keys, sink);
            let all = self.select("", &[])?;
            let read = |sink: &mut Sink<'_>| self.each(session, &all, sink);
            return sorted(self.plan, &[Range::ALL], read, &mut |key, row| {
                matching(RowLocation::default(), key, row)
            });
        }
        if !comparable || any_needs_scan(&columns, keys)? {
            let all = self.select(before, &[])?;
            return self.each_placed(session, before, &all, usize::MAX, &mut only_keys(keys, sink));
        }
        session.by_index(|session| {
            for some in keys.chunks(KEYS) {
                let Some(condition) = among(self.plan, &columns[..self.plan.key], some)? else {
                    continue;
                };
                let select = self.select(before, &[condition])?;
                // A range may also cover keys of another chunk.
                self.each_placed(session, before, &select, some.len(), &mut only_keys(some, sink))?;
            }
            Ok(())
        })
    }

    /// Whether there may be rows between the first and the last of these keys, both included: where a table is
    /// filled in the order of its keys there are none, and nothing more needs to be asked.
    pub fn may_hold(&self, session: &mut SyncSession, keys: &[Key]) -> Result<bool> {
        let columns = self.columns()?;
        let key = &columns[..self.plan.key];
        let order = self.order()?.filter(|_| key.iter().all(literal::is_total));
        let condition = match order {
            None => None,
            Some(order) => {
                bounded(key, &order, &[(keys.iter().min(), ">="), (keys.iter().max(), "<=")])?
            }
        };
        let condition = condition.unwrap_or("true".into()) + &self.plan.and_site();
        let sql = format!("SELECT 1 FROM {} WHERE {condition} LIMIT 1", self.relation.from());
        session.by_index(|session| Ok(!session.rows(&sql)?.is_empty()))
    }

    /// The rows that the transaction that runs has written.
    pub fn written_now(&self, session: &mut SyncSession, then: &mut Sink<'_>) -> Result<()> {
        // Older servers than 13 know the transaction's number by this name only. Rows keep its lower half.
        let here = "xmin::text::bigint = txid_current() & 4294967295".into();
        let select = self.select("", &[here])?;
        self.each(session, &select, then)
    }

    pub fn all_placed(&self, session: &mut SyncSession, then: &mut LocatedSink<'_>) -> Result<()> {
        let before = "tableoid, ctid, ";
        let select = self.select(before, &[])?;
        self.each_placed(session, before, &select, usize::MAX, then)
    }

    fn each_placed(
        &self,
        session: &mut SyncSession,
        before: &str,
        select: &str,
        expected_rows: usize,
        then: &mut LocatedSink<'_>,
    ) -> Result<()> {
        let mut renderer = PostgresRenderer::new(self.plan, &self.columns()?);
        let mut each = |mut fields: TupleFields<'_>| {
            let mut place = RowLocation::default();
            if !before.is_empty() {
                let (table, tuple) = (fields.next().unwrap_or(&[]), fields.next().unwrap_or(&[]));
                place = (number(table) as u32, number(tuple));
            }
            let (key, row) = renderer.render(&mut fields)?;
            then(place, key, row)
        };
        match expected_rows <= FEW_KEYS && self.plan.filter.is_none() {
            true => session.query_out(select, &mut each),
            false => self.copy_out(session, select, &mut each),
        }
    }

    /// The rows from a version on, in the order of versions.
    pub fn since(
        &self,
        session: &mut SyncSession,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let (name, _) = self.version()?;
        let select = format!("{} ORDER BY {name}", self.select_since(version)?);
        self.each(session, &select, &mut |key, row| match self
            .plan
            .has_reached(row, version, strict)?
        {
            true => sink(key, row),
            false => Ok(()),
        })
    }

    fn select_since(&self, version: Option<&[u8]>) -> Result<String> {
        let (name, by) = self.version()?;
        let bound = version.map(canon::decode_key).transpose()?.and_then(|mut values| values.pop());
        // A value that PostgreSQL does not know bounds nothing.
        let condition = match bound.and_then(|value| literal::of(by.1, &value)) {
            None => format!("{name} IS NOT NULL"),
            Some(literal) => format!("{name} >= {literal}"),
        };
        self.select("", &[condition])
    }

    /// The one query that selects the rows for a measure, if there is such a query.
    pub fn select_for(
        &self,
        measure: &Measure,
        unordered: &HashSet<String>,
    ) -> Result<Option<String>> {
        Ok(Some(match measure {
            _ if self.plan.filter.is_some() => return Ok(None),
            Measure::Range(None, None) if self.plan.is_multiset() => self.select("", &[])?,
            Measure::Range(after, upto) => {
                let order = self.order()?.filter(|_| !unordered.contains(&self.plan.table));
                let Some(order) = order else { return Ok(None) };
                let bounds = [(after.as_ref(), ">"), (upto.as_ref(), "<=")];
                let within = bounded(&self.columns()?[..self.plan.key], &order, &bounds)?;
                format!("{} ORDER BY {}", self.select("", within.as_slice())?, order.join(", "))
            }
            Measure::Since(from) | Measure::Split(from, _) => self.select_since(from.as_deref())?,
            Measure::Newest => {
                format!("{} ORDER BY {} DESC LIMIT 1", self.select_since(None)?, self.version()?.0)
            }
            Measure::Count => {
                let condition = self.plan.where_clause(self.relation.snapshot_condition.as_slice());
                format!("SELECT count(*) FROM {}{condition}", self.relation.from())
            }
            Measure::List(_) | Measure::NthKey(..) => return Ok(None),
        }))
    }

    pub fn newest(&self, session: &mut SyncSession) -> Result<Option<Key>> {
        let (name, _) = self.version()?;
        let plan = self.plan.only_versions();
        let reader = TableReader { plan: &plan, ..*self };
        let there = reader.select("", &[format!("{name} IS NOT NULL")])?;
        version::highest(&plan, |most, sink| {
            let most = most.map_or(String::new(), |most| format!(" LIMIT {most}"));
            reader.each(session, &format!("{there} ORDER BY {name} DESC{most}"), sink)
        })
    }

    /// The version as it is ordered by, and its column.
    fn version(&self) -> Result<(String, Planned<'a>)> {
        let place = self.plan.version.expect("the plan has a version");
        let column = self.columns()?[place];
        let name = quoted(&column.0.name);
        let by = match literal::ordered(column) {
            None if literal::is_comparable(column) || literal::keeps_order(column) => Some(name),
            by => by,
        };
        by.map(|by| (by, column)).ok_or_else(|| self.unusable())
    }

    fn unusable(&self) -> Error {
        let column = &self.plan.columns[self.plan.version.expect("the plan has a version")];
        let what = format!(
            "{}.{} is {} here and compared as {}: its values have no order as versions",
            self.plan.table, column.name, column.declared, column.agreed
        );
        Error::invalid(codes::VERSION_UNUSABLE, what)
            .hint("name a column that is a number or a timestamp on both sides, or none")
    }
}

/// The number that an oid, or a place in a table, is.
fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

pub(super) fn tid(place: RowLocation) -> String {
    format!("({},{})", place.1 >> 16, place.1 & 0xffff)
}

/// The condition for a range; `None` if it is unbounded.
fn condition(key: &[Planned<'_>], order: &[String], range: &Range) -> Result<Option<String>> {
    bounded(key, order, &[(range.after.as_ref(), ">"), (range.upto.as_ref(), "<=")])
}

/// The condition for any of the ranges; `None` if one is unbounded.
fn any_of(key: &[Planned<'_>], order: &[String], ranges: &[Range]) -> Result<Option<String>> {
    let mut any = Vec::new();
    for range in ranges {
        match condition(key, order, range)? {
            Some(condition) => any.push(condition),
            None => return Ok(None),
        }
    }
    Ok(Some(format!("({})", any.join(" OR "))))
}

/// The same where no index finds the rows: the ranges are halved again and again, so that each row is compared with
/// few of their ends, and not with all.
fn halved(key: &[Planned<'_>], order: &[String], ranges: &[Range]) -> Result<Option<String>> {
    if let [range] = ranges {
        return condition(key, order, range);
    }
    let (lower, upper) = ranges.split_at(ranges.len() / 2);
    let end = lower.last().and_then(|range| range.upto.as_ref());
    let is_lower = bounded(key, order, &[(end, "<=")])?;
    let [lower, upper] = [halved(key, order, lower)?, halved(key, order, upper)?]
        .map(|condition| condition.unwrap_or("true".into()));
    Ok(Some(match is_lower {
        Some(is_lower) => format!("CASE WHEN {is_lower} THEN {lower} ELSE {upper} END"),
        None => format!("({lower} OR {upper})"),
    }))
}

fn bounded(
    key: &[Planned<'_>],
    order: &[String],
    by: &[(Option<&Key>, &str)],
) -> Result<Option<String>> {
    let mut bounds = Vec::new();
    for (bound, operator) in by {
        let Some(bound) = bound else { continue };
        let values = canon::decode_key(bound)?;
        let literals =
            key.iter().zip(&values).map(|((_, storage), value)| literal::of(storage, value));
        if let Some(literals) = literals.collect::<Option<Vec<_>>>() {
            let (order, literals) = (order.join(", "), literals.join(", "));
            bounds.push(format!("ROW({order}) {operator} ROW({literals})"));
        }
    }
    Ok((!bounds.is_empty()).then(|| format!("({})", bounds.join(" AND "))))
}

fn any_needs_scan(columns: &[Planned<'_>], keys: &[Key]) -> Result<bool> {
    for key in keys {
        let mut values = columns.iter().zip(canon::decode_key(key)?);
        if values.any(|((_, storage), value)| literal::needs_scan(storage.base, &value)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Passes on the rows with these keys.
fn only_keys(
    keys: &[Key],
    sink: &mut LocatedSink<'_>,
) -> impl FnMut(RowLocation, &[u8], &[u8]) -> Result<()> {
    let wanted: HashSet<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    move |place, key, row| if wanted.contains(key) { sink(place, key, row) } else { Ok(()) }
}

/// A condition for these keys, and perhaps a few others. `None` if the table can hold none of them.
fn among(plan: &Plan, key: &[Planned<'_>], keys: &[Key]) -> Result<Option<String>> {
    if let [(column, storage)] = key
        && matches!(storage.base, Base::Int2 | Base::Int4 | Base::Int8 | Base::Numeric)
        && let Some(KeySpan { first, last, .. }) = KeySpan::of(plan, keys.iter())
    {
        return Ok(Some(format!("{} BETWEEN {first} AND {last}", quoted(&column.name))));
    }
    let mut texts: Vec<Vec<String>> = vec![Vec::new(); key.len()];
    for wanted in keys {
        let values: Vec<Value> = canon::decode_key(wanted)?;
        let storage = key.iter().zip(&values);
        let storage = storage.map(|((_, storage), value)| literal::text(storage.base, value));
        if let Some(storage) = storage.collect::<Option<Vec<_>>>() {
            texts.iter_mut().zip(storage).for_each(|(column, text)| column.push(text));
        }
    }
    if texts.iter().all(Vec::is_empty) {
        return Ok(None);
    }
    let arrays = key.iter().zip(&texts).map(|((_, storage), texts)| {
        let array = quote_array(texts.iter().map(String::as_str));
        format!("{array}::{}[]", storage.base.literal())
    });
    let arrays: Vec<String> = arrays.collect();
    // Enumerations and others are compared as what they are read as.
    let names: Vec<String> = key.iter().map(selected).collect();
    Ok(Some(match &names[..] {
        // The statistics know no rows of a new site, so a join would compare each of the site's rows with every key.
        // IS TRUE makes the planner hash the keys instead, and ANY lets it use the index.
        [first, ..] if plan.site.is_some() => format!(
            "{first} = ANY({}) AND (({}) IN (SELECT * FROM unnest({}) _k)) IS TRUE",
            arrays[0],
            names.join(", "),
            arrays.join(", ")
        ),
        [name] => format!("{name} = ANY({})", arrays[0]),
        _ => format!("({}) IN (SELECT * FROM unnest({}) _k)", names.join(", "), arrays.join(", ")),
    }))
}
