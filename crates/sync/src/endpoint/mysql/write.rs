//! INSERT and DELETE statements, sized to the server's limits.

use mysql_async::Value as Sql;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::declared::{index_hint, list, quoted};
use super::order;
use super::read::KEYS;
use super::session::MysqlSession;
use super::value::{is_other_number, place_to_store, size, to_store};
use crate::endpoint::{Key, Plan, PlannedColumn, Row, short};

/// More rows for each statement make it no faster.
const ROWS: usize = 100;
/// The server's limit of placeholders per statement.
pub(super) const PLACES: usize = 65_535;
/// An upper bound for a statement's bytes besides its values.
pub(super) const MARGIN: usize = 8192;

/// A row to insert or update.
pub(super) type Put = (Key, Row);

/// Converts a canonical row. An oversized row is refused here, because the server would close the connection.
pub(super) fn to_send(session: &MysqlSession, plan: &Plan, row: &[u8]) -> Result<Vec<Sql>> {
    let values = plan.values(row)?;
    if let Some((value, column)) =
        values.iter().zip(&plan.columns).find(|(value, column)| is_other_number(value, column))
    {
        return Err(not_kept(plan, column, format!("not give back {}", short(value))));
    }
    let values = values.into_iter().zip(&plan.columns);
    let values: Vec<Sql> = values.map(|(value, column)| to_store(value, column)).collect();
    let (needed, packet) = (total(&values) + MARGIN, session.server().packet);
    if needed > packet {
        let what =
            format!("{}: a row of {needed} bytes is over max_allowed_packet, {packet}", plan.table);
        return Err(Error::invalid(codes::ROW_REFUSED, what)
            .hint("an administrator can SET GLOBAL max_allowed_packet, at most to 1 GB"));
    }
    Ok(values)
}

pub(super) fn total(values: &[Sql]) -> usize {
    values.iter().map(size).sum()
}

pub(super) fn into(plan: &Plan, names: &[String]) -> String {
    let site = plan.site_to_insert(names).map(|site| &site.column);
    format!("INSERT INTO {} ({}) VALUES ", quoted(&plan.table), list(names.iter().chain(site)))
}

pub(super) fn places(plan: &Plan, names: &[String]) -> String {
    let planned = |name: &String| plan.columns.iter().find(|column| column.name == *name);
    let mut places =
        Vec::from_iter(names.iter().map(|name| planned(name).map_or("?", place_to_store)));
    places.extend(plan.site_to_insert(names).map(|site| site.literal.as_str()));
    format!("({})", places.join(", "))
}

/// Inserts rows, as many per statement as the server accepts.
pub(super) fn insert(
    session: &mut MysqlSession,
    plan: &Plan,
    names: &[String],
    rows: Vec<Vec<Sql>>,
) -> Result<()> {
    let most = ROWS.min(PLACES / names.len().max(1));
    let packet = session.server().packet;
    let (into, places) = (into(plan, names), places(plan, names));
    let (mut sent, mut arguments, mut bytes) = (0, Vec::new(), 0);
    let mut rows = rows.into_iter().peekable();
    while let Some(row) = rows.next() {
        bytes += total(&row);
        arguments.extend(row);
        sent += 1;
        let is_full = |next: &Vec<Sql>| sent == most || bytes + total(next) + MARGIN > packet;
        if rows.peek().is_none_or(is_full) {
            let sql = format!("{into}{}", vec![places.as_str(); sent].join(", "));
            session.execute(&sql, std::mem::take(&mut arguments))?;
            (sent, bytes) = (0, 0);
        }
    }
    Ok(())
}

/// Deletes the rows with these raw keys, which are there.
pub(super) fn delete_raw(session: &mut MysqlSession, plan: &Plan, raws: &[Vec<Sql>]) -> Result<()> {
    let (hint, table) = (index_hint(&plan.table), quoted(&plan.table));
    for portion in raws.chunks(KEYS) {
        let mut arguments = Vec::new();
        let condition = any_raw(plan, portion, &mut arguments);
        session.execute(&format!("DELETE {hint}FROM {table} WHERE {condition}"), arguments)?;
    }
    Ok(())
}

/// The condition for the rows with these raw keys.
pub(super) fn any_raw(plan: &Plan, raws: &[Vec<Sql>], arguments: &mut Vec<Sql>) -> String {
    let single = |raw: &Vec<Sql>| raw.iter().map(|value| vec![value.clone()]).collect();
    let keys: Vec<Vec<Vec<Sql>>> = raws.iter().map(single).collect();
    let any_key = order::any_of(&plan.columns[..plan.key], &keys, arguments);
    format!("({any_key}){}", plan.and_site())
}

pub(super) fn not_kept(plan: &Plan, column: &PlannedColumn, would: String) -> Error {
    let (name, declared) = (&column.name, &column.declared);
    refused(format!("{}.{name} ({declared}) would {would}", plan.table))
}

pub(super) fn refused(what: String) -> Error {
    Error::invalid(codes::ROW_REFUSED, what)
        .hint("the column is narrower than the value, or a trigger changes it")
}

/// Chooses the isolation level of the next transaction, which writes by this plan.
///
/// Under REPEATABLE READ, looking up a missing row locks the gap up to the next site's rows. Two sites that then insert
/// into the same gap deadlock. READ COMMITTED locks only the rows that exist.
pub(super) fn set_isolation(session: &mut MysqlSession, plan: &Plan) -> Result<()> {
    if plan.site.is_some() {
        session.run("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")?;
    }
    Ok(())
}
