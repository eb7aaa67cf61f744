//! Reading rows in canonical form.
//!
//! Left out: parallel scans.

use std::collections::{HashMap, HashSet};

use mysql_async::{Row as SqlRow, Value as Sql};
use syncline_base::change::Value;
use syncline_base::error::Result;

use super::declared::{Declared, index_hint, is_long, list, quoted};
use super::failure::{OUT_OF_SORT_MEMORY, code};
use super::order::{self, SortBy};
use super::session::MysqlSession;
use super::settings::SORTED_CHARACTERS;
use super::value::{MysqlRenderer, printed_scale, raw};
use crate::endpoint::chunk::Range;
use crate::endpoint::key_span::KeySpan;
use crate::endpoint::sort::{OUT_OF_ORDER, check_ascending, sorted, sorted_apart};
use crate::endpoint::{Key, Plan, PlannedColumn, Row, Sink, Type, canon, page, version};

/// Ranges per query.
const RANGES: usize = 64;
/// Ranges per query if each query scans the table.
const SCANNED: usize = 512;
/// Keys per query.
pub(super) const KEYS: usize = 200;
/// Keys per query if they are read as a range.
const SPANNED_KEYS: usize = 2000;

/// The rows for which a condition and the filter hold.
pub(super) fn selection(plan: &Plan, condition: Option<String>) -> String {
    let condition = condition.map(|condition| format!("({condition})"));
    let condition = plan.where_clause(condition.as_slice());
    format!("SELECT {} FROM {}{condition}", list(&plan.names()), quoted(&plan.table))
}

fn stream(
    session: &mut MysqlSession,
    plan: &Plan,
    sql: &str,
    arguments: Vec<Sql>,
    each: &mut dyn FnMut(&SqlRow) -> Result<()>,
) -> Result<()> {
    match plan.probe(&quoted(&plan.table)) {
        None => session.stream(sql, arguments, each),
        Some(probe) => session.stream_guarded(&probe, sql, arguments, each),
    }
}

fn each(
    session: &mut MysqlSession,
    plan: &Plan,
    sql: &str,
    arguments: Vec<Sql>,
    sink: &mut Sink<'_>,
) -> Result<()> {
    let mut renderer = MysqlRenderer::new(plan);
    stream(session, plan, sql, arguments, &mut |row| {
        let (key, row) = renderer.render(row);
        sink(key, row)
    })
}

/// Like [`each`], but returns false, before any row, if a row does not fit into the server's sort buffer.
fn try_sorting(
    session: &mut MysqlSession,
    plan: &Plan,
    sql: &str,
    arguments: Vec<Sql>,
    sink: &mut Sink<'_>,
) -> Result<bool> {
    let mut has_begun = false;
    let read = each(session, plan, sql, arguments, &mut |key, row| {
        has_begun = true;
        sink(key, row)
    });
    match read {
        Err(error) if !has_begun && code(&error) == Some(OUT_OF_SORT_MEMORY) => Ok(false),
        read => read.map(|()| true),
    }
}

/// The rows of a [`selection`], of any size, under an ORDER BY clause that may end in a LIMIT.
///
/// MySQL carries whole rows through its sort buffer, with JSON and geometry values, unless it reads a LONGTEXT column.
/// Then it sorts row ids. So if the buffer overflows, the server copies the rows into a temporary table with such a
/// column. A larger buffer would not do: a merge needs room for fifteen rows, and a row can have a gigabyte.
fn each_sorted(
    session: &mut MysqlSession,
    plan: &Plan,
    (selection, order): (&str, &str),
    arguments: Vec<Sql>,
    sink: &mut Sink<'_>,
) -> Result<()> {
    let sql = format!("{selection} ORDER BY {order}");
    if try_sorting(session, plan, &sql, arguments.clone(), sink)? {
        return Ok(());
    }
    // The LIMIT keeps the optimizer from doing without the temporary table.
    let sql = format!(
        "SELECT * FROM (SELECT selected.*, CAST(NULL AS CHAR(16777216)) AS _syncline_long \
         FROM ({selection}) selected LIMIT 18446744073709551615) copied ORDER BY {order}"
    );
    each(session, plan, &sql, arguments, sink)
}

/// The rows of ranges, in the order of their keys.
pub(super) fn ranges(
    session: &mut MysqlSession,
    unordered: &mut HashSet<String>,
    plan: &Plan,
    ranges: &[Range],
    sink: &mut Sink<'_>,
) -> Result<()> {
    let order = order_of(plan).filter(|_| !unordered.contains(&plan.table));
    let Some(order) = order else {
        let read = |plan: &Plan, sink: &mut Sink<'_>| {
            each(session, plan, &selection(plan, None), Vec::new(), sink)
        };
        let own = |column: &PlannedColumn| Declared::of(&column.declared).kind();
        return sorted_apart(plan, ranges, own, read, sink);
    };
    let read = in_order(session, plan, &order, ranges, sink);
    if read.as_ref().is_err_and(|error| error.code() == OUT_OF_ORDER) {
        unordered.insert(plan.table.clone());
    }
    read
}

/// What the server can sort the rows by; none if it cannot.
fn order_of(plan: &Plan) -> Option<Vec<String>> {
    let of_key = plan.columns[..plan.key].iter().map(|column| match order::by(column) {
        SortBy::Column(sql) | SortBy::Bytes(sql) => Some(sql),
        SortBy::Nothing => None,
    });
    of_key.collect::<Option<Vec<_>>>().filter(|columns| !columns.is_empty())
}

fn in_order(
    session: &mut MysqlSession,
    plan: &Plan,
    order: &[String],
    ranges: &[Range],
    sink: &mut Sink<'_>,
) -> Result<()> {
    let mut last: Option<Key> = None;
    for ranges in ranges.chunks(if is_indexed(plan) { RANGES } else { SCANNED }) {
        let (condition, arguments) = within(plan, order, ranges)?;
        let (selection, order) = (selection(plan, condition), order.join(", "));
        let mut at = 0;
        each_sorted(session, plan, (&selection, &order), arguments, &mut |key, row| {
            check_ascending(plan, &mut last, key)?;
            while ranges.get(at).is_some_and(|range| range.ends_before(key)) {
                at += 1;
            }
            match ranges.get(at).is_some_and(|range| range.contains(key)) {
                true => sink(key, row),
                false => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// The condition for keys in any of the ranges, and perhaps some more; none: for all.
fn within(plan: &Plan, order: &[String], ranges: &[Range]) -> Result<(Option<String>, Vec<Sql>)> {
    let (mut any, mut arguments) = (Vec::new(), Vec::new());
    if !is_indexed(plan) && ranges.len() > 1 {
        let condition = halved(plan, order, ranges, &mut arguments)?;
        return Ok((Some(condition), arguments));
    }
    for range in ranges {
        match inside(plan, order, range, &mut arguments)? {
            Some(condition) => any.push(condition),
            None => return Ok((None, Vec::new())),
        }
    }
    Ok((Some(any.join(" OR ")), arguments))
}

/// Whether an index has the order of the keys.
fn is_indexed(plan: &Plan) -> bool {
    matches!(plan.columns.first().map(order::by), Some(SortBy::Column(_)))
}

/// The condition for keys in a range, and perhaps some more; none: for all.
fn inside(
    plan: &Plan,
    order: &[String],
    range: &Range,
    arguments: &mut Vec<Sql>,
) -> Result<Option<String>> {
    let mut both = Vec::new();
    for (key, up) in [(&range.after, true), (&range.upto, false)] {
        let Some(key) = key else { continue };
        both.extend(order::beyond(&terms(plan, order, key)?, up, arguments));
    }
    Ok((!both.is_empty()).then(|| format!("({})", both.join(" AND "))))
}

fn terms(plan: &Plan, order: &[String], key: &[u8]) -> Result<Vec<order::Term>> {
    let values = canon::decode_key(key)?;
    let columns = order.iter().zip(&plan.columns).zip(&values);
    Ok(columns
        .map(|((by, column), value)| {
            (by.clone(), order::place(column), order::bound(column, value))
        })
        .collect())
}

/// The same for rows that no index finds: the ranges are halved again and again, so that each row is compared with
/// few of their ends, and not with all.
fn halved(
    plan: &Plan,
    order: &[String],
    ranges: &[Range],
    arguments: &mut Vec<Sql>,
) -> Result<String> {
    if let [range] = ranges {
        return Ok(inside(plan, order, range, arguments)?.unwrap_or("TRUE".into()));
    }
    let (lower, upper) = ranges.split_at(ranges.len() / 2);
    let end = lower.last().and_then(|range| range.upto.as_ref());
    let end = end.map(|end| terms(plan, order, end)).transpose()?;
    // An inexact boundary would send rows of the upper half to the lower one, which would drop them.
    let exact = end.filter(|terms| terms.iter().all(|(_, _, value)| value.is_some()));
    let is_lower = exact.and_then(|terms| order::beyond(&terms, false, arguments));
    let lower = halved(plan, order, lower, arguments)?;
    let upper = halved(plan, order, upper, arguments)?;
    Ok(match is_lower {
        Some(is_lower) => format!("IF({is_lower}, {lower}, {upper})"),
        None => format!("({lower} OR {upper})"),
    })
}

/// See [`page::limited`]. Also `None` if the server cannot order the keys, or cannot sort these rows at little cost.
pub(super) fn page(
    session: &mut MysqlSession,
    unordered: &mut HashSet<String>,
    plan: &Plan,
    (after, n): (Option<&Key>, usize),
    sink: &mut Sink<'_>,
) -> Result<Option<Option<Key>>> {
    let order = order_of(plan).filter(|_| !unordered.contains(&plan.table));
    // A key that the server sorts too late would fall behind the LIMIT, and be missed.
    let is_sorted_in_full = plan.columns[..plan.key].iter().all(|column| {
        !is_long(&column.declared) && Declared::of(&column.declared).size <= Some(SORTED_CHARACTERS)
    });
    let Some(order) = order.filter(|_| is_sorted_in_full) else { return Ok(None) };
    let (condition, arguments) =
        within(plan, &order, &[Range { after: after.cloned(), upto: None }])?;
    let sql = format!("{} ORDER BY {} LIMIT {n}", selection(plan, condition), order.join(", "));
    let mut is_sorted = false;
    let query = |sink: &mut Sink<'_>| {
        is_sorted = try_sorting(session, plan, &sql, arguments, sink)?;
        Ok(())
    };
    let read = page::limited(plan, (after, n), query, sink);
    if read.as_ref().is_err_and(|error| error.code() == OUT_OF_ORDER) {
        unordered.insert(plan.table.clone());
    }
    Ok(read?.filter(|_| is_sorted))
}

/// Counts keys behind another one, up to the n-th.
struct Nth {
    range: Range,
    left: usize,
    key: Option<Key>,
}

impl Nth {
    fn take(&mut self, key: &[u8]) {
        if self.left > 0 && self.range.contains(key) {
            self.left -= 1;
            self.key = (self.left == 0).then(|| key.to_vec());
        }
    }
}

pub(super) fn nth_key(
    session: &mut MysqlSession,
    unordered: &mut HashSet<String>,
    plan: &Plan,
    after: Option<&Key>,
    n: usize,
) -> Result<Option<Key>> {
    let range = [Range { after: after.cloned(), upto: None }];
    let mut nth = Nth { range: range[0].clone(), left: n, key: None };
    let order = order_of(plan).filter(|_| !unordered.contains(&plan.table));
    let Some(order) = order else {
        let mut take = |key: &[u8], _: &[u8]| {
            nth.take(key);
            Ok(())
        };
        ranges(session, unordered, plan, &range, &mut take)?;
        return Ok(nth.key);
    };
    let keys = plan.only_key();
    let (condition, arguments) = within(plan, &order, &range)?;
    // With an exact condition, the server can skip the earlier keys.
    let is_exact = order::integer_key(plan).is_some() && condition.is_some() == after.is_some();
    let selection = selection(&keys, condition);
    let mut seen = if is_exact { n.saturating_sub(1) } else { 0 };
    nth.left -= seen;
    while nth.left > 0 {
        // The condition may let through a few more, which come first.
        let (page, before) = (nth.left, seen);
        let order = format!("{} LIMIT {page} OFFSET {seen}", order.join(", "));
        each_sorted(session, &keys, (&selection, &order), arguments.clone(), &mut |key, _| {
            seen += 1;
            nth.take(key);
            Ok(())
        })?;
        if seen - before < page {
            break;
        }
    }
    Ok(nth.key)
}

/// A row as it is, and the values of its key as the server has them.
#[derive(Debug, Clone)]
pub(super) struct StoredRow {
    pub row: Row,
    pub raw: Vec<Sql>,
}

/// Looks up rows by key. `lock` locks them until the transaction ends.
pub(super) fn found(
    session: &mut MysqlSession,
    plan: &Plan,
    keys: &[&Key],
    lock: bool,
) -> Result<HashMap<Key, StoredRow>> {
    let mut found = HashMap::with_capacity(keys.len());
    looked_up(session, plan, keys, lock, &mut |key, row, raw| {
        found.insert(key.to_vec(), StoredRow { row: row.to_vec(), raw });
        Ok(())
    })?;
    Ok(found)
}

/// Takes a key, a row, and the raw values of its key.
type RawSink<'a> = dyn FnMut(&[u8], &[u8], Vec<Sql>) -> Result<()> + 'a;

fn looked_up(
    session: &mut MysqlSession,
    plan: &Plan,
    keys: &[&Key],
    lock: bool,
    sink: &mut RawSink<'_>,
) -> Result<()> {
    for keys in keys.chunks(SPANNED_KEYS) {
        // A range would also lock the rows in its gaps, and might lock the next site's first row.
        let is_allowed = |span: &KeySpan| !lock || !span.has_gaps && plan.site.is_none();
        let span = KeySpan::of(plan, keys.iter().copied()).filter(is_allowed);
        if let Some((span, column)) = span.zip(order::integer_key(plan)) {
            let sql = lookup(plan, format!("{column} BETWEEN ? AND ?"), lock);
            let bounds = vec![Sql::Int(span.first), Sql::Int(span.last)];
            each_wanted(session, plan, &sql, bounds, keys, sink)?;
            continue;
        }
        for keys in keys.chunks(KEYS) {
            if let Some((sql, arguments)) = listed(plan, keys, lock)? {
                each_wanted(session, plan, &sql, arguments, keys, sink)?;
            }
        }
    }
    Ok(())
}

fn lookup(plan: &Plan, condition: String, lock: bool) -> String {
    let sql = selection(plan, Some(condition));
    if !lock {
        return sql;
    }
    sql.replacen("SELECT ", &format!("SELECT {}", index_hint(&plan.table)), 1) + " FOR UPDATE"
}

/// A query that lists these keys. `None` if the table can hold none of them.
fn listed(plan: &Plan, keys: &[&Key], lock: bool) -> Result<Option<(String, Vec<Sql>)>> {
    let columns = &plan.columns[..plan.key];
    let mut spelled = Vec::new();
    for key in keys {
        match order::key_spellings(columns, &canon::decode_key(key)?) {
            None => return Ok(Some((selection(plan, None), Vec::new()))),
            Some(key) if key.iter().any(Vec::is_empty) => {}
            Some(key) => spelled.push(key),
        }
    }
    if spelled.is_empty() {
        return Ok(None);
    }
    let mut arguments = Vec::new();
    let condition = order::any_of(columns, &spelled, &mut arguments);
    Ok(Some((lookup(plan, condition, lock), arguments)))
}

/// Passes on the rows with these keys. A range or a collation may match others too.
fn each_wanted(
    session: &mut MysqlSession,
    plan: &Plan,
    sql: &str,
    arguments: Vec<Sql>,
    keys: &[&Key],
    sink: &mut RawSink<'_>,
) -> Result<()> {
    let wanted: HashSet<&[u8]> = keys.iter().map(|key| key.as_slice()).collect();
    let mut renderer = MysqlRenderer::new(plan);
    stream(session, plan, sql, arguments, &mut |sql_row| {
        let (key, row) = renderer.render(sql_row);
        match wanted.contains(key) {
            true => sink(key, row, (0..plan.key).map(|i| raw(sql_row, i)).collect()),
            false => Ok(()),
        }
    })
}

pub(super) fn keys(
    session: &mut MysqlSession,
    plan: &Plan,
    keys: &[Key],
    sink: &mut Sink<'_>,
) -> Result<()> {
    let wanted: Vec<&Key> = keys.iter().collect();
    if !plan.is_multiset() {
        return looked_up(session, plan, &wanted, false, &mut |key, row, _| sink(key, row));
    }
    let wanted: HashSet<&[u8]> = wanted.into_iter().map(Vec::as_slice).collect();
    let all = selection(plan, None);
    let every = [Range::ALL];
    sorted(plan, &every, |sink| each(session, plan, &all, Vec::new(), sink), &mut |key, row| {
        match wanted.contains(key) {
            true => sink(key, row),
            false => Ok(()),
        }
    })
}

/// The version's column, and what it sorts by.
fn version_column(plan: &Plan) -> (String, String) {
    let column = &plan.columns[plan.version.expect("the plan has a version")];
    let name = quoted(&column.name);
    let by = match (column.agreed, order::by(column)) {
        (Type::Text { .. } | Type::Uuid, SortBy::Bytes(sql)) => sql,
        _ => name.clone(),
    };
    (name, by)
}

pub(super) fn since(
    session: &mut MysqlSession,
    plan: &Plan,
    version: Option<&[u8]>,
    strict: bool,
    sink: &mut Sink<'_>,
) -> Result<()> {
    let (name, by) = version_column(plan);
    let mut condition = format!("{name} IS NOT NULL");
    let mut arguments = Vec::new();
    if let Some(version) = version.filter(|_| sorts_as_versions(plan)) {
        let column = &plan.columns[plan.version.expect("the plan has a version")];
        let values = canon::decode_key(version)?;
        let bound = values.first().and_then(|value| version_bound(column, value));
        if let Some(bound) = bound {
            condition = format!("{by} >= {}", order::place(column));
            arguments.push(bound);
        }
    }
    let selection = selection(plan, Some(condition));
    each_sorted(session, plan, (&selection, &by), arguments, &mut |key, row| {
        // A column may keep more digits than what was agreed on.
        match plan.has_reached(row, version, strict)? {
            true => sink(key, row),
            false => Ok(()),
        }
    })
}

/// Whether the server's order is that of versions: text that stands for numbers or timestamps has its own.
fn sorts_as_versions(plan: &Plan) -> bool {
    let column = &plan.columns[plan.version.expect("the plan has a version")];
    let by_bytes = matches!(column.agreed, Type::Text { .. } | Type::Uuid | Type::Bytes);
    by_bytes || !Declared::of(&column.declared).is_text()
}

fn version_bound(column: &PlannedColumn, value: &Value) -> Option<Sql> {
    match (column.agreed, value) {
        // The stored value may lie just below the printed one.
        (_, Value::Real(r)) if column.is_printed => {
            printed_scale(column).map(|scale| Sql::Double(r - 0.1_f64.powi(scale as i32)))
        }
        (Type::Decimal { .. }, _) => order::decimal(Declared::of(&column.declared), value),
        (Type::Real { .. }, Value::Real(r)) => {
            Some(order::float(*r, Declared::of(&column.declared).word == "float"))
        }
        (Type::Real { .. }, Value::Integer(i)) => Some(Sql::Int(*i)),
        _ => order::bound(column, value),
    }
}

pub(super) fn newest(session: &mut MysqlSession, plan: &Plan) -> Result<Option<Key>> {
    let plan = plan.only_versions();
    let (name, by) = version_column(&plan);
    let there = selection(&plan, Some(format!("{name} IS NOT NULL")));
    version::highest(&plan, |most, sink| {
        let most = most.filter(|_| sorts_as_versions(&plan));
        let most = most.map_or(String::new(), |most| format!(" LIMIT {most}"));
        each_sorted(session, &plan, (&there, &format!("{by} DESC{most}")), Vec::new(), sink)
    })
}
