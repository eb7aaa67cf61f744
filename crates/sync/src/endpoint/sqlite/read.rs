//! Reading rows of a SQLite file in canonical form: from its pages where that gives them in order, else by SQL.

use std::collections::{HashMap, HashSet};

use rusqlite::types::ValueRef as Sql;
use rusqlite::{Connection, Row as SqlRow, Statement, StatementStatus, params_from_iter};
use syncline_base::change::affinity::Affinity;
use syncline_base::change::{Digest, Value, ValueRef, quoted};
use syncline_base::error::Result;

use super::affinity::compares_as_agreed;
use super::collations;
use super::failure::failed;
use super::pages::Rowids;
use super::record::RecordReader;
use super::spelling::{Spelling, value};
use super::time_keys::TimeKeys;
use crate::endpoint::canon::{self, form};
use crate::endpoint::chunk::Range;
use crate::endpoint::sort::{OUT_OF_ORDER, check_ascending, sorted, sorted_apart};
use crate::endpoint::table::list;
use crate::endpoint::version::{self, lowest_spelling};
use crate::endpoint::{Key, Plan, PlannedColumn, Sink, Type, nth_of};

/// The most ranges that are read one by one if no index has the key's order, since each costs a scan.
const MAX_SCANS: usize = 8;

pub(super) fn sql_value(value: &Value) -> Sql<'_> {
    match value {
        Value::Null => Sql::Null,
        Value::Integer(i) => Sql::Integer(*i),
        Value::Real(r) => Sql::Real(*r),
        Value::Text(text) => Sql::Text(text.as_bytes()),
        Value::Blob(blob) => Sql::Blob(blob),
    }
}

/// Selects the plan's columns.
pub(super) fn selection(plan: &Plan, conditions: &[String]) -> String {
    // If a column was dropped meanwhile, SQLite would read its unqualified name as a string.
    let qualified = |name: &String| format!("{}.{}", quoted(&plan.table), quoted(name));
    let columns: Vec<String> = plan.names().iter().map(qualified).collect();
    selected(plan, &columns.join(", "), conditions)
}

fn selected(plan: &Plan, what: &str, conditions: &[String]) -> String {
    let condition = plan.where_clause(conditions);
    format!("SELECT {what} FROM {}{condition}", quoted(&plan.table))
}

/// The key's columns, each compared by its bytes.
fn key_columns(plan: &Plan) -> Vec<String> {
    let of_key = &plan.columns[..plan.key];
    of_key.iter().map(|column| format!("{} COLLATE BINARY", quoted(&column.name))).collect()
}

pub struct SqliteRenderer<'a> {
    plan: &'a Plan,
    /// For each column, whether it [`holds_texts`] among numbers.
    texts: Vec<bool>,
    /// Whether this row's key keeps all its digits, so that the row is held and replaces no other.
    collides: bool,
    key: Key,
    row: Vec<u8>,
}

impl<'a> SqliteRenderer<'a> {
    pub fn new(plan: &'a Plan) -> SqliteRenderer<'a> {
        let texts = plan.columns.iter().map(holds_texts).collect();
        SqliteRenderer { plan, texts, collides: false, key: Vec::new(), row: Vec::new() }
    }

    pub(crate) fn render_sql(&mut self, row: &SqlRow<'_>) -> Result<(&[u8], &[u8])> {
        self.render(|i| Ok(value(row.get_ref(i).map_err(failed)?)))
    }

    /// Key and row, given the values by their places in the plan.
    #[inline(always)]
    pub fn render<'v>(
        &mut self,
        value_at: impl Fn(usize) -> Result<ValueRef<'v>>,
    ) -> Result<(&[u8], &[u8])> {
        self.key.clear();
        self.row.clear();
        for (i, column) in self.plan.columns.iter().enumerate() {
            let value = value_at(i)?;
            let ready = form::is_ready(value, column.agreed)
                || self.texts[i] && is_other_text(value)
                || self.collides && i < self.plan.key && column.agreed.truncates();
            let owned = if ready { None } else { Some(form::conform(value, column.agreed)) };
            let value = owned.as_deref().map_or(value, Value::as_ref);
            if i < self.plan.key {
                canon::put_key_as(&mut self.key, value, column.agreed);
            }
            canon::put_value(&mut self.row, value);
        }
        Ok((&self.key, &self.row))
    }
}

/// Whether a column is compared as a number, and text in it is not meant as one: only digits that a number would give
/// back are the same.
fn holds_texts(column: &PlannedColumn) -> bool {
    let is_number = matches!(
        column.agreed,
        Type::Decimal { .. } | Type::Fixed { .. } | Type::Number { .. } | Type::Real { .. }
    );
    is_number && !matches!(Type::meant_by(&column.declared), Type::Decimal { .. })
}

fn is_other_text(value: ValueRef<'_>) -> bool {
    matches!(value, ValueRef::Text(text) if !form::is_plain_decimal(text))
}

/// The first values of a row.
pub(super) fn values(row: &SqlRow<'_>, count: usize) -> rusqlite::Result<Vec<Value>> {
    (0..count).map(|i| Ok(value(row.get_ref(i)?).to_owned())).collect()
}

pub(super) fn each(
    connection: &Connection,
    plan: &Plan,
    select: &mut Statement<'_>,
    arguments: &[Value],
    mut then: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<()> {
    each_stored(connection, plan, select, arguments, |key, row, _| then(key, row))
}

/// Passes each row's key, its canonical form, and the row as it is stored.
pub(super) fn each_stored(
    connection: &Connection,
    plan: &Plan,
    select: &mut Statement<'_>,
    arguments: &[Value],
    mut then: impl FnMut(&[u8], &[u8], &SqlRow<'_>) -> Result<()>,
) -> Result<()> {
    let mut renderer = SqliteRenderer::new(plan);
    let mut rows =
        select.query(params_from_iter(arguments.iter().map(sql_value))).map_err(failed)?;
    let (truncated, mut times) = (Vec::from_iter(plan.truncated_key()), None);
    while let Some(stored) = rows.next().map_err(failed)? {
        let loses_digits = |at: &usize| {
            stored.get_ref(*at).is_ok_and(|it| it.as_str().is_ok_and(canon::has_finer_digits))
        };
        renderer.collides = false;
        if truncated.iter().any(loses_digits) {
            let times = match &times {
                Some(times) => times,
                None => &*times.insert(TimeKeys::of(connection, plan)?),
            };
            renderer.collides = times.collides(&values(stored, plan.key).map_err(failed)?)?;
        }
        let (key, row) = renderer.render_sql(stored)?;
        then(key, row, stored)?;
    }
    Ok(())
}

/// All rows, in no order.
fn every(connection: &Connection, plan: &Plan, sink: &mut Sink<'_>) -> Result<()> {
    if let Some(mut records) = RecordReader::of(connection, plan)? {
        return records.each(plan, Rowids { after: None, upto: None }, sink);
    }
    let mut scan = || {
        let mut all = connection.prepare(&selection(plan, &[])).map_err(failed)?;
        each(connection, plan, &mut all, &[], |key, row| sink(key, row))
    };
    if plan.where_clause(&[]).is_empty() && lacks_collation(connection, plan)? {
        return collations::with_stand_ins(connection, &plan.table, scan);
    }
    scan()
}

/// Whether SQLite cannot search the table by key, because only the application has the key's collation.
fn lacks_collation(connection: &Connection, plan: &Plan) -> Result<bool> {
    Ok(connection.prepare_cached(&by_key(plan)).is_err()
        && !collations::unknown(connection, &plan.table)?.is_empty())
}

/// The rowids of the rows whose hash is wanted, by that hash.
pub(super) fn rowids(
    connection: &Connection,
    plan: &Plan,
    wanted: impl Fn(Digest) -> bool,
) -> Result<HashMap<Digest, Vec<i64>>> {
    let sql = selected(plan, &format!("{}, rowid", list(&plan.names())), &[]);
    let mut select = connection.prepare(&sql).map_err(failed)?;
    let mut rows = select.query([]).map_err(failed)?;
    let mut renderer = SqliteRenderer::new(plan);
    let mut found: HashMap<Digest, Vec<i64>> = HashMap::new();
    while let Some(row) = rows.next().map_err(failed)? {
        let hash = plan.hash(renderer.render_sql(row)?.1);
        if wanted(hash) {
            let rowid = row.get(plan.columns.len()).map_err(failed)?;
            found.entry(hash).or_default().push(rowid);
        }
    }
    Ok(found)
}

/// Whether rows are sorted here, because SQL does not give them in the order of their keys.
fn is_sorted_here(plan: &Plan, unordered: &HashSet<String>) -> bool {
    plan.is_multiset() || !compares_as_agreed(plan) || unordered.contains(&plan.table)
}

/// The rows of ranges, in the order of their keys.
pub(super) fn ranges(
    connection: &Connection,
    unordered: &mut HashSet<String>,
    plan: &Plan,
    ranges: &[Range],
    sink: &mut Sink<'_>,
) -> Result<()> {
    if is_sorted_here(plan, unordered) || lacks_collation(connection, plan)? {
        let read = |plan: &Plan, sink: &mut Sink<'_>| every(connection, plan, sink);
        return sorted_apart(plan, ranges, |_| Type::Stored, read, sink);
    }
    let read = in_order(connection, plan, &joined(ranges), sink);
    if read.as_ref().is_err_and(|error| error.code() == OUT_OF_ORDER) {
        unordered.insert(plan.table.clone());
    }
    read
}

/// Joins the ranges that touch, because each one costs a search from the root.
fn joined(ranges: &[Range]) -> Vec<Range> {
    let join = |run: &[Range]| Range {
        after: run[0].after.clone(),
        upto: run[run.len() - 1].upto.clone(),
    };
    ranges.chunk_by(|one, next| one.upto.is_some() && one.upto == next.after).map(join).collect()
}

fn in_order(
    connection: &Connection,
    plan: &Plan,
    ranges: &[Range],
    sink: &mut Sink<'_>,
) -> Result<()> {
    let mut records = RecordReader::of(connection, plan)?;
    let mut last: Option<Key> = None;
    for (at, range) in ranges.iter().enumerate() {
        if let (Some(records), Some(rowids)) = (&mut records, RecordReader::rowids(range)?) {
            records.each(plan, rowids, sink)?;
            continue;
        }
        let (sql, arguments) = selection_in(plan, range)?;
        let mut select = connection.prepare_cached(&sql).map_err(failed)?;
        each(connection, plan, &mut select, &arguments, |key, row| {
            check_ascending(plan, &mut last, key)?;
            sink(key, row)
        })?;
        let rest = &ranges[at + 1..];
        if rest.len() > MAX_SCANS && select.get_status(StatementStatus::Sort) > 0 {
            let all = |sink: &mut Sink<'_>| every(connection, plan, sink);
            return sorted(plan, rest, all, &mut |key, row| {
                check_ascending(plan, &mut last, key)?;
                sink(key, row)
            });
        }
    }
    Ok(())
}

/// The statement that reads a range in order, and its arguments.
fn selection_in(plan: &Plan, range: &Range) -> Result<(String, Vec<Value>)> {
    let order = key_columns(plan).join(", ");
    let places = vec!["?"; plan.key].join(", ");
    let (mut conditions, mut arguments) = (Vec::new(), Vec::new());
    for (key, operator) in [(&range.after, ">"), (&range.upto, "<=")] {
        if let Some(key) = key {
            conditions.push(format!("({order}) {operator} ({places})"));
            arguments.extend(canon::decode_key(key)?);
        }
    }
    Ok((format!("{} ORDER BY {order}", selection(plan, &conditions)), arguments))
}

pub(super) fn by_key(plan: &Plan) -> String {
    let of_key = plan.columns[..plan.key].iter();
    let equal = of_key.map(|column| format!("{} IS ?", quoted(&column.name)));
    selection(plan, &equal.collect::<Vec<_>>())
}

pub(super) fn keys(
    connection: &Connection,
    plan: &Plan,
    keys: &[Key],
    sink: &mut Sink<'_>,
) -> Result<()> {
    if plan.is_multiset() || lacks_collation(connection, plan)? {
        let wanted: HashSet<&Key> = keys.iter().collect();
        let mut matching = |key: &[u8], row: &[u8]| match wanted.contains(&key.to_vec()) {
            true => sink(key, row),
            false => Ok(()),
        };
        let all = |sink: &mut Sink<'_>| every(connection, plan, sink);
        return sorted(plan, &[Range::ALL], all, &mut matching);
    }
    let mut select = connection.prepare_cached(&by_key(plan)).map_err(failed)?;
    let mut missing: HashSet<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    select.reset_status(StatementStatus::FullscanStep);
    let mut is_indexed = true;
    let spelling = Spelling::of(connection, &plan.only_key())?;
    let times = TimeKeys::of(connection, plan)?;
    for wanted in keys {
        for spelled in times.candidates(&spelling.apply(canon::decode_key(wanted)?))? {
            each(connection, plan, &mut select, &spelled, |key, row| match key == wanted {
                true => {
                    missing.remove(key);
                    sink(key, row)
                }
                false => Ok(()),
            })?;
        }
        // A plan's key may be a foreign key without an index. One more scan then finds all other rows.
        let has_scanned =
            times.has_scanned.get() || select.get_status(StatementStatus::FullscanStep) > 0;
        if keys.len() > MAX_SCANS && has_scanned {
            is_indexed = false;
            break;
        }
    }
    let has_other_spellings =
        !has_one_spelling(plan) || missing.iter().any(|key| may_be_invalid_text(plan, key));
    if missing.is_empty() || is_indexed && !has_other_spellings {
        return Ok(());
    }
    // They may be there in another spelling, of which no index knows.
    every(connection, plan, &mut |key, row| match missing.contains(key) {
        true => sink(key, row),
        false => Ok(()),
    })
}

/// Whether the key has a blob in a column of texts. Text that is not UTF-8 is read as a blob, but is not found as one.
fn may_be_invalid_text(plan: &Plan, key: &[u8]) -> bool {
    canon::decode_key(key)
        .is_ok_and(|key| plan.columns.iter().zip(&key).any(|it| invalid_text(it).is_some()))
}

pub(super) fn invalid_text<'v>((column, value): (&PlannedColumn, &'v Value)) -> Option<&'v [u8]> {
    let Value::Blob(bytes) = value else { return None };
    let is_text = Affinity::of(&column.declared) == Affinity::Text;
    (is_text && std::str::from_utf8(bytes).is_err()).then_some(bytes)
}

pub(super) fn has_one_spelling(plan: &Plan) -> bool {
    plan.columns[..plan.key].iter().all(is_spelled_once)
}

/// Whether a column holds each value in its canonical form only: a uuid in a column of texts may be in upper case.
fn is_spelled_once(column: &PlannedColumn) -> bool {
    let declared = column.declared.to_ascii_uppercase();
    match column.agreed {
        Type::Stored => true,
        Type::Integer | Type::Number { .. } => declared.contains("INT"),
        Type::Text { padded: false } => declared.contains("TEXT") || declared.contains("CHAR"),
        Type::Bytes => declared.contains("BLOB"),
        _ => false,
    }
}

/// The version's column by its bytes, which is how canonical text is compared.
fn version_column(plan: &Plan) -> String {
    let column = &plan.columns[plan.version.expect("the plan has a version")];
    format!("{} COLLATE BINARY", quoted(&column.name))
}

/// The condition that finds all rows of at least this version, and more; and what is bound to it.
fn at_least(plan: &Plan, version: Option<&[u8]>) -> Result<(String, Vec<Value>)> {
    let column = &plan.columns[plan.version.expect("the plan has a version")];
    let version = version.map(canon::decode_key).transpose()?;
    let lowest = version.and_then(|version| lowest_spelling(column, version.first()?));
    let name = version_column(plan);
    Ok(match lowest {
        None => (format!("{name} IS NOT NULL"), Vec::new()),
        Some(lowest) => (format!("{name} >= ?"), vec![lowest]),
    })
}

pub(super) fn since(
    connection: &Connection,
    plan: &Plan,
    version: Option<&[u8]>,
    strict: bool,
    sink: &mut Sink<'_>,
) -> Result<()> {
    let (condition, arguments) = at_least(plan, version)?;
    let sql = format!("{} ORDER BY {}", selection(plan, &[condition]), version_column(plan));
    let mut select = connection.prepare_cached(&sql).map_err(failed)?;
    each(connection, plan, &mut select, &arguments, |key, row| {
        match plan.has_reached(row, version, strict)? {
            true => sink(key, row),
            false => Ok(()),
        }
    })
}

/// The highest version: the first one from above, or one of those that SQLite may have put below it.
pub(super) fn newest(connection: &Connection, plan: &Plan) -> Result<Option<Key>> {
    let plan = plan.only_versions();
    let (name, (there, _)) = (version_column(&plan), at_least(&plan, None)?);
    let first = version::highest(&plan, |most, sink| {
        let most = most.map_or(-1, |most| most as i64);
        let sql = format!(
            "{} ORDER BY {name} DESC LIMIT {most}",
            selection(&plan, std::slice::from_ref(&there))
        );
        let mut select = connection.prepare_cached(&sql).map_err(failed)?;
        each(connection, &plan, &mut select, &[], |key, row| sink(key, row))
    })?;
    let Some(mut newest) = first else { return Ok(None) };
    let (condition, arguments) = at_least(&plan, Some(&newest))?;
    if arguments == canon::decode_key(&newest)? {
        return Ok(Some(newest));
    }
    let mut select = connection.prepare_cached(&selection(&plan, &[condition])).map_err(failed)?;
    each(connection, &plan, &mut select, &arguments, |_, row| {
        if let Some(version) = plan.version_of(row)? {
            newest = version.max(std::mem::take(&mut newest));
        }
        Ok(())
    })?;
    Ok(Some(newest))
}

pub(super) fn nth_key(
    connection: &Connection,
    unordered: &mut HashSet<String>,
    plan: &Plan,
    after: Option<&Key>,
    n: usize,
) -> Result<Option<Key>> {
    let range = Range { after: after.cloned(), upto: None };
    if is_sorted_here(plan, unordered) || lacks_collation(connection, plan)? {
        let range = [range];
        return nth_of(n, |sink| ranges(connection, unordered, plan, &range, sink));
    }
    let mut nth = None;
    let (sql, arguments) = selection_in(plan, &range)?;
    let sql = format!("{sql} LIMIT 1 OFFSET {}", n.saturating_sub(1));
    let mut select = connection.prepare_cached(&sql).map_err(failed)?;
    each(connection, plan, &mut select, &arguments, |key, _| {
        nth = Some(key.to_vec());
        Ok(())
    })?;
    Ok(nth)
}
