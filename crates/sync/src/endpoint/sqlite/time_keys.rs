//! Finds the stored keys that become one key when their times lose the digits beyond the microsecond.
//!
//! Left out: one instant in two zones, or with and without a `T`. A comparison reports such keys as colliding.

use std::cell::Cell;

use rusqlite::{Connection, OptionalExtension, StatementStatus, params_from_iter};
use syncline_base::change::{Value, quoted};
use syncline_base::error::Result;

use super::describe::texts;
use super::failure::failed;
use super::read::{by_key, each, sql_value};
use crate::endpoint::canon::form;
use crate::endpoint::{Key, Plan};

/// The columns that follow a column in a unique index.
const LATER_IN_INDEX: &str = "SELECT later.name \
    FROM pragma_index_list(?1) l, pragma_index_info(l.name) own, pragma_index_info(l.name) later \
    WHERE l.\"unique\" AND own.name = ?2 AND later.seqno > own.seqno AND later.name NOT NULL";

pub(super) struct TimeKeys<'c> {
    connection: &'c Connection,
    /// Only the key, without a filter.
    plan: Plan,
    /// For each time in the key, its place and the statement that seeks its next value in a range.
    seeks: Vec<(usize, String)>,
    /// Whether a seek has lacked an index.
    pub has_scanned: Cell<bool>,
}

impl<'c> TimeKeys<'c> {
    pub fn of(connection: &'c Connection, plan: &Plan) -> Result<TimeKeys<'c>> {
        let plan = Plan { filter: None, ..plan.only_key() };
        let mut seeks = Vec::new();
        for at in plan.truncated_key() {
            let time = quoted(&plan.columns[at].name);
            // A condition on a later column of the index would step through all rows that share a time.
            let later = texts(connection, LATER_IN_INDEX, &[&plan.table, &plan.columns[at].name])?;
            let known = plan.columns.iter().enumerate().filter(|(other, column)| {
                (*other < at || !column.agreed.truncates()) && !later.contains(&column.name)
            });
            let conditions = known.map(|(i, it)| format!("{} IS ?{}", quoted(&it.name), i + 1));
            let range = format!("{time} BETWEEN ?{} AND ?{}", plan.key + 1, plan.key + 2);
            let condition = plan.where_clause(&Vec::from_iter(conditions.chain([range])));
            let table = quoted(&plan.table);
            seeks.push((at, format!("SELECT {time} FROM {table}{condition} ORDER BY 1 LIMIT 1")));
        }
        Ok(TimeKeys { connection, plan, seeks, has_scanned: Cell::new(false) })
    }

    /// The keys that the table may have for this one: each time in each stored form of its microsecond.
    pub fn candidates(&self, key: &[Value]) -> Result<Vec<Vec<Value>>> {
        let mut keys = vec![key.to_vec()];
        for (at, sql) in &self.seeks {
            let Value::Text(time) = &key[*at] else { continue };
            let agreed = self.plan.columns[*at].agreed;
            let wanted = &key[*at];
            let is_wanted = |it: &Value| {
                it == wanted
                    || *form::conform(it.as_ref(), agreed)
                        == *form::conform(wanted.as_ref(), agreed)
            };
            let mut seek = self.connection.prepare_cached(sql).map_err(failed)?;
            for mut key in std::mem::take(&mut keys) {
                for [mut from, upto] in ranges(time) {
                    loop {
                        let bounds = [Value::Text(from), Value::Text(upto.clone())];
                        let arguments = params_from_iter(key.iter().chain(&bounds).map(sql_value));
                        let next = seek.query_row(arguments, |row| {
                            Ok(String::from_utf8(row.get_ref(0)?.as_bytes()?.to_vec()).ok())
                        });
                        let Some(Some(next)) = next.optional().map_err(failed)? else { break };
                        from = format!("{next}\u{1}");
                        key[*at] = Value::Text(next);
                        if is_wanted(&key[*at]) {
                            keys.push(key.clone());
                        }
                    }
                }
            }
            self.has_scanned.set(seek.reset_status(StatementStatus::FullscanStep) > 0);
        }
        Ok(keys)
    }

    /// Whether another row has this stored key, to the microsecond.
    pub fn collides(&self, key: &[Value]) -> Result<bool> {
        for other in self.candidates(key)?.iter().filter(|other| *other != key) {
            let mut select = self.connection.prepare_cached(&by_key(&self.plan)).map_err(failed)?;
            if select.exists(params_from_iter(other.iter().map(sql_value))).map_err(failed)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The ranges of text that have the spellings of a time's microsecond.
fn ranges(time: &str) -> Vec<[String; 2]> {
    let Some((second, rest)) = time.split_at_checked(19) else {
        return vec![[time.into(), time.into()]];
    };
    let digits = rest.strip_prefix('.').unwrap_or_default().chars();
    let digits = String::from_iter(digits.take_while(char::is_ascii_digit).take(6));
    let micros = format!("{second}.{digits:0<6}");
    let shortest = second.len() + micros[second.len()..].trim_end_matches(['0', '.']).len();
    // An offset sorts before the zeros that may follow the shortest form, but `Z` sorts behind later times.
    let in_utc = (shortest..micros.len()).map(|length| format!("{}Z", &micros[..length]));
    let mut ranges = Vec::from_iter(in_utc.map(|it| [it.clone(), it]));
    ranges.push([micros[..shortest].into(), format!("{micros}~")]);
    ranges
}

/// The present keys of all rows that have one of these stored keys, to the microsecond. A write to one of them can begin
/// or end a collision, which changes the keys of the others.
pub fn keys_beside(
    connection: &Connection,
    plan: &Plan,
    stored: &[Vec<Value>],
) -> Result<Vec<Key>> {
    let times = TimeKeys::of(connection, plan)?;
    let mut select = connection.prepare_cached(&by_key(&times.plan)).map_err(failed)?;
    let mut keys = Vec::new();
    for key in stored {
        for other in times.candidates(key)? {
            each(connection, &times.plan, &mut select, &other, |key, _| {
                keys.push(key.to_vec());
                Ok(())
            })?;
        }
    }
    Ok(keys)
}
