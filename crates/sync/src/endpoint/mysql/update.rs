//! UPDATE statements, for one row or for a group of rows.
//!
//! Timestamps are set even if they are equal, because ON UPDATE CURRENT_TIMESTAMP would change them otherwise.
//!
//! A group uses CASE, because ON DUPLICATE KEY UPDATE would fire INSERT triggers, and could hit another row through a
//! unique key.

use std::mem::discriminant;

use mysql_async::Value as Sql;
use syncline_base::codes;
use syncline_base::error::{Kind, Result};

use super::declared::{Declared, quoted};
use super::order;
use super::read::StoredRow;
use super::session::MysqlSession;
use super::value::place_to_store;
use super::write::{MARGIN, PLACES, Put, total};
use crate::endpoint::{Plan, PlannedColumn, canon};

/// The rows of a group. A larger group is no faster, because the server tries the cases one by one.
const GROUP: usize = 50;
/// Round trips do not matter for larger rows.
const MAX_ROW_BYTES: usize = 8192;

/// The new values of a row, followed by its raw key.
pub(super) type RowUpdate = Vec<Sql>;

/// The statement that takes a [`RowUpdate`] as its arguments.
pub(super) fn row_statement(plan: &Plan) -> String {
    statement(plan, str::to_owned, &order::is_key(&plan.columns[..plan.key]))
}

fn group_statement(plan: &Plan) -> String {
    if let Some(key) = order::integer_key(plan) {
        let cases = |place: &str| {
            format!("CASE {key} {}END", format!("WHEN ? THEN {place} ").repeat(GROUP))
        };
        return statement(plan, cases, &format!("{key} IN ({})", ["?"; GROUP].join(", ")));
    }
    let is_key = order::is_key(&plan.columns[..plan.key]);
    let cases =
        |place: &str| format!("CASE {}END", format!("WHEN {is_key} THEN {place} ").repeat(GROUP));
    statement(plan, cases, &[is_key.as_str(); GROUP].join(" OR "))
}

/// `value` makes a column's new value of its placeholder.
fn statement(plan: &Plan, value: impl Fn(&str) -> String, condition: &str) -> String {
    let assign = |column: &PlannedColumn| {
        format!("{} = {}", quoted(&column.name), value(place_to_store(column)))
    };
    let set = plan.columns[plan.key..].iter().map(assign).collect::<Vec<_>>().join(", ");
    format!("UPDATE {} SET {set} WHERE ({condition}){}", quoted(&plan.table), plan.and_site())
}

/// Updates the rows, which correspond to `different`. Leaves out the columns in which no row differs.
pub(super) fn run(
    session: &mut MysqlSession,
    plan: &Plan,
    different: &[(&Put, StoredRow)],
    mut rows: Vec<RowUpdate>,
) -> Result<()> {
    // A few rows share one prepared statement, whatever has changed.
    if rows.len() < GROUP {
        return run_groups(session, plan, &rows);
    }
    let is_needed = needed_columns(plan, different)?;
    let mut plan = Plan { version: None, ..plan.clone() };
    retain_needed(&mut plan.columns, &is_needed);
    for row in &mut rows {
        retain_needed(row, &is_needed[plan.key..]);
    }
    run_groups(session, &plan, &rows)
}

/// Whether the statements must name each column of the plan.
fn needed_columns(plan: &Plan, different: &[(&Put, StoredRow)]) -> Result<Vec<bool>> {
    let is_timestamp = |column: &PlannedColumn| {
        matches!(Declared::of(&column.declared).word, "datetime" | "timestamp")
    };
    let mut is_needed: Vec<bool> = plan.columns.iter().map(is_timestamp).collect();
    for ((_, row), stored) in different {
        let mut new = row.as_slice();
        let mut old = stored.row.as_slice();
        for is_needed in &mut is_needed {
            *is_needed |=
                canon::take_encoded_value(&mut new)? != canon::take_encoded_value(&mut old)?;
        }
    }
    // Rows may differ only in the form of their keys, and SET cannot be empty.
    let always = if is_needed[plan.key..].contains(&true) { plan.key } else { plan.key + 1 };
    is_needed[..always].fill(true);
    Ok(is_needed)
}

/// Items beyond the flags stay.
fn retain_needed<T>(items: &mut Vec<T>, is_needed: &[bool]) {
    let mut flags = is_needed.iter();
    items.retain(|_| flags.next() != Some(&false));
}

/// Updates the rows, in groups where possible.
fn run_groups(session: &mut MysqlSession, plan: &Plan, rows: &[RowUpdate]) -> Result<()> {
    let (for_row, for_group) = (row_statement(plan), group_statement(plan));
    for group in rows.chunks(GROUP) {
        if can_group(plan, group) && try_group(session, &for_group, group_arguments(plan, group))? {
            continue;
        }
        for row in group {
            session.execute(&for_row, row.clone())?;
        }
    }
    Ok(())
}

/// Returns false if the rows must go singly. The server chooses the order within a group, so a constraint may reject
/// a group whose rows succeed in the order of the batch.
fn try_group(session: &mut MysqlSession, sql: &str, arguments: Vec<Sql>) -> Result<bool> {
    let bytes = sql.len().max(total(&arguments));
    if arguments.len() > PLACES || bytes + MARGIN > session.server().packet {
        return Ok(false);
    }
    match session.execute(sql, arguments) {
        Err(error) if error.kind() == Kind::Behind || error.code() == codes::ROW_REFUSED => {
            Ok(false)
        }
        result => result.map(|_| true),
    }
}

fn group_arguments(plan: &Plan, group: &[RowUpdate]) -> Vec<Sql> {
    let key_start = plan.columns.len() - plan.key;
    let mut arguments = Vec::new();
    for column in 0..key_start {
        for row in group {
            arguments.extend_from_slice(&row[key_start..]);
            arguments.push(row[column].clone());
        }
    }
    arguments.extend(group.iter().flat_map(|row| &row[key_start..]).cloned());
    arguments
}

/// CASE converts its results to a common type, so each column's values must have one type already.
fn can_group(plan: &Plan, group: &[RowUpdate]) -> bool {
    let has_one_type = |column: usize| {
        let values = group.iter().map(|row| &row[column]).filter(|value| **value != Sql::NULL);
        let mut types = values.map(discriminant);
        types.next().is_none_or(|first| types.all(|other| other == first))
    };
    group.len() == GROUP
        && plan.columns.iter().all(passes_through_case)
        && group.iter().all(|row| total(row) <= MAX_ROW_BYTES)
        && (0..plan.columns.len()).all(has_one_type)
}

/// Whether CASE is known to keep every value of the column's type.
fn passes_through_case(column: &PlannedColumn) -> bool {
    let declared = Declared::of(&column.declared);
    match declared.word {
        "year" | "enum" | "set" => false,
        "decimal" | "double" | "date" | "datetime" | "timestamp" => true,
        _ => declared.is_integer() || declared.is_text() || declared.holds_bytes(),
    }
}
