//! The writer's checks for schemas and values that PostgreSQL cannot store exactly.

use syncline_base::change::{Object, SchemaStep, TableShape};
use syncline_base::error::Result;

use super::missing_defaults::MissingDefaults;
use super::steps::refuse_virtual;
use super::types::{ColumnType, TableTypes};
use crate::{Refusals, RowCheck};

pub(super) struct PostgresRefusals {
    pub missing_defaults: MissingDefaults,
}

impl Refusals for PostgresRefusals {
    fn step(&self, step: &SchemaStep) -> Result<()> {
        refuse_virtual(step)?;
        self.missing_defaults.follow(step)
    }

    fn inserts(&self, sql: &str, table: &dyn Fn(&str) -> Option<Object>) -> Result<()> {
        self.missing_defaults.check(sql, table)
    }

    fn table(&self, shape: &TableShape, sql: &str, unique: &[Vec<usize>]) -> Result<RowCheck> {
        let types = TableTypes::of(shape, sql, unique)?;
        Ok(Box::new(move |values| types.check(values)))
    }

    fn scales(&self, shape: &TableShape) -> Vec<Option<u32>> {
        let scale = |decltype: &str| ColumnType::of(decltype).and_then(ColumnType::scale);
        let scales: Vec<_> = shape.stored_columns().map(|(_, c)| scale(&c.decltype)).collect();
        if scales.iter().all(Option::is_none) { Vec::new() } else { scales }
    }
}
