//! Refuses deletes and updates that would cascade to other rows.
//!
//! The transaction checks for children before it removes a row. A child inserted meanwhile is invisible to its
//! snapshot, but the cascade finds it and fails the REPEATABLE READ transaction.

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::failure::would_cascade;
use super::read::{RowLocation, tid};
use super::relation::{IncomingKey, Relation};
use super::session::{SyncSession, quote, quote_array};

/// The rows of one table or partition: `tableoid = … AND ctid = ANY(…)`, of this alias.
pub(super) fn at(alias: &str, places: &[RowLocation]) -> String {
    let mut tables: Vec<u32> = places.iter().map(|place| place.0).collect();
    tables.sort_unstable();
    tables.dedup();
    let of_table = tables.iter().map(|table| {
        let of_it = places.iter().filter(|place| place.0 == *table).map(|place| tid(*place));
        let of_it: Vec<String> = of_it.collect();
        let array = quote_array(of_it.iter().map(String::as_str));
        format!("({alias}tableoid = {table} AND {alias}ctid = ANY({array}::tid[]))")
    });
    format!("({})", of_table.collect::<Vec<_>>().join(" OR "))
}

/// Refuses to remove these rows if others refer to them by a foreign key of this kind.
pub(super) fn check(
    session: &mut SyncSession,
    relation: &Relation,
    places: &[RowLocation],
    concerns: impl Fn(&IncomingKey) -> bool,
) -> Result<()> {
    for reference in relation.referenced.iter().filter(|reference| concerns(reference)) {
        let pairs = reference.columns.iter().zip(&reference.parent_columns);
        let same = pairs.map(|(own, parents)| format!("c.{} = p.{}", quoted(own), quoted(parents)));
        let same = same.collect::<Vec<_>>().join(" AND ");
        // Children that the batch also deletes do not count.
        let stays = match reference.child == relation.oid {
            true => format!(" AND NOT {}", at("c.", places)),
            false => String::new(),
        };
        let sql = format!(
            "SELECT {} WHERE EXISTS (SELECT 1 FROM {} c JOIN {} p ON {same} WHERE {}{stays})",
            quote(&reference.name),
            reference.child_sql,
            reference.parent_partition.clone().unwrap_or_else(|| relation.from()),
            at("p.", places),
        );
        if !session.rows(&sql)?.is_empty() {
            return Err(would_cascade(format!(
                "rows of {} refer to a row of {} by {}, and would be changed or deleted with it",
                reference.child_sql, relation.table.name, reference.name
            )));
        }
    }
    Ok(())
}
