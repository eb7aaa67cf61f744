//! Swaps unique values among rows that other rows refer to.
//!
//! Deleting such rows would cascade or fail. So they first get unused placeholder values, and then their final ones.
//!
//! ```text
//!   1: a   2: b          1: NULL   2: NULL          1: b   2: a
//!          UPDATE … SET u = NULL        UPDATE … SET u = what it must be
//! ```
//!
//! Left out: types without a known unused value, expression or partial indexes, and partitioned tables, where the value
//! may select the partition. For a site those are tried anyway, since they are usually partitioned by the site column.

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::apply::RowUpdate;
use super::base::Base;
use super::failure::refused;
use super::read::{RowLocation, tid};
use super::relation::{Planned, Relation};
use super::session::SyncSession;
use crate::endpoint::Plan;

/// Replaces the changing unique values, and records the rows' new locations.
pub(super) fn set_placeholders(
    session: &mut SyncSession,
    relation: &Relation,
    plan: &Plan,
    changes: &mut [RowUpdate],
) -> Result<()> {
    let columns = relation.planned(plan)?;
    let parked = choose_placeholders(relation, plan, &columns, changes)?;
    let moves =
        |change: &RowUpdate| parked.iter().any(|(at, _)| change.old[*at] != change.new[*at]);
    let moving: Vec<usize> = (0..changes.len()).filter(|at| moves(&changes[*at])).collect();
    if moving.is_empty() {
        return Ok(());
    }
    let set = parked.iter().map(|(at, value)| {
        let (column, storage) = columns[*at];
        format!("{} = ({value})::{}", quoted(&column.name), storage.cast)
    });
    let sql = format!(
        "UPDATE {} t SET {} FROM unnest($1, $2, $3) AS v(rel, tid, n) \
         WHERE t.tableoid = v.rel::oid AND t.ctid = v.tid::tid RETURNING v.n::int8, t.tableoid, t.ctid::text",
        relation.from(),
        set.collect::<Vec<_>>().join(", ")
    );
    let of_moving =
        |text: &dyn Fn(usize) -> String| moving.iter().map(|at| Some(text(*at))).collect();
    let parameters = [
        of_moving(&|at| changes[at].place.0.to_string()),
        of_moving(&|at| tid(changes[at].place)),
        of_moving(&|at| at.to_string()),
    ];
    for row in session.rows_over(&sql, &parameters)? {
        let (at, table, tuple) = (row.get::<_, i64>(0), row.get(1), row.get::<_, &str>(2));
        changes[at as usize].place = place(table, tuple);
    }
    Ok(())
}

/// One changing column of each unique key, with its placeholder.
fn choose_placeholders(
    relation: &Relation,
    plan: &Plan,
    columns: &[Planned<'_>],
    changes: &[RowUpdate],
) -> Result<Vec<(usize, String)>> {
    let table = &relation.table;
    let mut parked: Vec<(usize, String)> = Vec::new();
    for key in std::iter::once(&table.key).chain(&table.unique) {
        let changed = (0..columns.len()).filter(|at| {
            key.contains(&columns[*at].0.name) && changes.iter().any(|c| c.old[*at] != c.new[*at])
        });
        let changed: Vec<usize> = changed.collect();
        if changed.is_empty() || changed.iter().any(|at| parked.iter().any(|(p, _)| p == at)) {
            continue;
        }
        let values = changed
            .iter()
            .filter_map(|at| Some((*at, unused_value(relation, plan, columns[*at])?)));
        // Prefer NULL, which never conflicts.
        match values.min_by_key(|(_, value)| value != "NULL") {
            Some(value) if !relation.partitioned || plan.site.is_some() => parked.push(value),
            _ => {
                return Err(refused(
                    "rows swap unique values, and no temporary value is available",
                ));
            }
        }
    }
    Ok(parked)
}

/// A value that no row has, other ones for other `v.n`; if some row has it anyway, the statement fails.
fn unused_value(
    relation: &Relation,
    plan: &Plan,
    (column, storage): Planned<'_>,
) -> Option<String> {
    let name = quoted(&column.name);
    let highest =
        format!("(SELECT max({name}) FROM {} WHERE true{})", relation.from(), plan.and_site());
    let is_nullable = relation.table.column(&column.name).is_some_and(|column| !column.not_null);
    Some(match storage.base {
        _ if is_nullable => "NULL".into(),
        Base::Int2 | Base::Int4 | Base::Int8 | Base::Numeric => {
            format!("{highest} + v.n::int8 + 1")
        }
        Base::Date => format!("{highest} + v.n::int4 + 1"),
        Base::Timestamp | Base::Timestamptz => {
            format!("{highest} + (v.n::int8 + 1) * interval '1 second'")
        }
        Base::Text | Base::Char => "chr(1) || to_hex(v.n::int8)".into(),
        Base::Uuid => "'ffffffff-ffff-4fff-8fff-' || lpad(to_hex(v.n::int8), 12, '0')".into(),
        Base::Bytea => r"'\x01'::bytea || int8send(v.n::int8)".into(),
        _ => return None,
    })
}

fn place(table: u32, tid: &str) -> RowLocation {
    let mut parts = tid.trim_matches(['(', ')']).split(',').map(|n| n.parse::<u64>().unwrap_or(0));
    let (block, offset) = (parts.next().unwrap_or(0), parts.next().unwrap_or(0));
    (table, block << 16 | offset)
}
