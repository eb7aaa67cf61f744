//! Decides how a column is added to a table that already has rows.
//!
//! The existing rows get their values only after the column exists. So the column keeps NOT NULL only if it has a
//! constant default, and it gets no other constraint.

use super::super::{Column, Engine, Table};
use super::defaults::constant;
use super::{CarriedColumn, TableDefinition, source_engine, types};

/// A column for ALTER TABLE ADD COLUMN.
pub(crate) struct AddedColumn {
    pub column: Column,
    pub carried: CarriedColumn,
    /// Whether the column comes from the same engine, and can keep its declared type.
    pub is_same_engine: bool,
}

impl AddedColumn {
    /// All columns of `additions`, for a table in this engine.
    pub fn all(additions: &Table, to: Engine) -> Vec<AddedColumn> {
        let definition = TableDefinition::of(additions);
        let is_same_engine = source_engine(additions) == Some(to);
        let added = |column: &Column| {
            let own = definition.as_ref().and_then(|it| it.column(&column.name));
            let default = own.and_then(|it| constant(it.default.as_ref()?, column, to));
            AddedColumn {
                column: Column { not_null: column.not_null && default.is_some(), ..column.clone() },
                carried: CarriedColumn {
                    default,
                    declared: types::chosen(additions, column, to),
                    is_invisible: is_same_engine
                        && !additions.is_refused("INVISIBLE")
                        && own.is_some_and(|it| it.is_invisible),
                    ..CarriedColumn::default()
                },
                is_same_engine,
            }
        };
        additions.columns.iter().map(added).collect()
    }
}
