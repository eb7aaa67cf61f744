//! The columns that tables have in the middle of a transaction, which the store has undone.

use std::collections::BTreeMap;

use syncline_base::change::layout::ROWIDS_TABLE;
use syncline_base::change::{Object, ObjectKind, SchemaStep};
use syncline_base::error::Result;
use syncline_protocol::merge::state::broken;
use syncline_store::sqlite::{Catalogue, SqliteStore, layout_columns};

#[derive(Default)]
pub(super) struct AlteredTables {
    /// What the steps so far have created or altered, oldest first.
    objects: Vec<Object>,
    /// Of the tables that were written since the last step.
    columns: BTreeMap<String, Vec<String>>,
}

impl AlteredTables {
    pub fn follow(&mut self, step: &SchemaStep) {
        self.columns.clear();
        match step {
            SchemaStep::Create(object) => self.objects.push(object.clone()),
            SchemaStep::Alter { objects, .. } => {
                self.objects.extend(objects.iter().map(|(_, is)| is.clone()));
            }
            // No row follows until another step has given the name to a table.
            SchemaStep::Drop(_) => {}
        }
    }

    pub fn columns(&mut self, store: &SqliteStore, table: &str) -> Result<&[String]> {
        if !self.columns.contains_key(table) {
            let newest = |name: &str| {
                let mut all = self.objects.iter().rev().chain(store.objects());
                all.find(|it| it.kind == ObjectKind::Table && it.name == name)
            };
            // A table's shape depends only on its own text and on the format.
            let catalogue = Catalogue::of(newest(ROWIDS_TABLE).into_iter().chain(newest(table)))?;
            let shape = catalogue.shape(table).ok_or_else(|| broken("a table is missing"))?;
            self.columns.insert(table.into(), layout_columns(shape));
        }
        Ok(&self.columns[table])
    }
}
