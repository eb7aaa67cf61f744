//! Tells B's endpoint how closely new tables follow their sources, and finds the names that they cannot keep.

use std::collections::HashMap;

use super::super::table::Fidelity;
use super::super::{Engine, Table};
use super::names::is_too_long;
use super::{TableDefinition, source_engine};

/// `existing` are B's tables.
pub(crate) fn set_fidelity(
    tables: &mut [Table],
    existing: &[Table],
    to: Engine,
    fidelity: Fidelity,
) {
    // Each engine has its own scopes for names. Across engines, only a name that occurs once is free in all of them.
    let mut uses: HashMap<String, usize> = HashMap::new();
    let of_tables = tables.iter().chain(existing).map(|table| table.name.clone());
    for name in of_tables.chain(tables.iter().flat_map(constraint_names)) {
        *uses.entry(name.to_lowercase()).or_default() += 1;
    }
    for table in tables {
        let is_taken = |name: &String| uses[&name.to_lowercase()] > 1 || is_too_long(name, to);
        let mut taken_names =
            if source_engine(table) == Some(to) { Vec::new() } else { constraint_names(table) };
        taken_names.retain(is_taken);
        if let Some(details) = &mut table.details {
            details.fidelity = fidelity;
            details.taken_names = taken_names;
        }
    }
}

pub(super) fn constraint_names(table: &Table) -> Vec<String> {
    let Some(TableDefinition { named, checks, .. }) = TableDefinition::of(table) else {
        return Vec::new();
    };
    named
        .into_iter()
        .map(|it| it.name)
        .chain(checks.into_iter().filter_map(|check| check.name))
        .collect()
}
