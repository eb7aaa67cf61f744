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
        let default_of = |column: &Column| {
            constant(definition.as_ref()?.column(&column.name)?.default.as_ref()?, column, to)
        };
        let added = |column: &Column| {
            let default = default_of(column);
            AddedColumn {
                column: Column { not_null: column.not_null && default.is_some(), ..column.clone() },
                carried: CarriedColumn {
                    default,
                    declared: types::chosen(additions, column, to),
                    ..CarriedColumn::default()
                },
                is_same_engine: source_engine(additions) == Some(to),
            }
        };
        additions.columns.iter().map(added).collect()
    }
}
