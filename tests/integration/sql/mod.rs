//! SQL as applications bring it: functions, statistics, the default of foreign keys, and plain values.

mod drop_table;
mod foreign_keys;
mod functions;
mod memory;
mod plain_values;
mod pragmas;
mod statistics;
mod temp_objects;

use crate::support::peers::Peer;

/// The last column of each row, as text.
fn answer(node: &Peer, sql: &str) -> String {
    let result = node.sql(sql);
    let rows = result["rows"].as_array().unwrap().iter();
    let cells = rows.map(|row| &row.as_array().unwrap().last().unwrap()["value"]);
    cells
        .map(|cell| cell.as_str().map_or(cell.to_string(), String::from))
        .collect::<Vec<_>>()
        .join(", ")
}
