//! Refuses an INSERT that omits a column whose default only PostgreSQL's table has.
//!
//! Releases up to 0.5.0 adopted tables without their defaults, and others can add a default later. SQLite would store
//! NULL, and a row does not show whether its NULL was given. So the writer reads the INSERT's list of columns.
//!
//! It does not add the default to SQLite's schema. That would change the rows that are older than their column, but only
//! in copies that have not rewritten them. It would also keep `restore --into` from going back beyond that commit.
//!
//! Left out: a key that SQLite numbers, which is never NULL.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use syncline_base::change::{KeyKind, Object, ObjectKind, SchemaStep};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::connect::StoreSession;
use crate::sqlite::Catalogue;
use crate::sqlite::text::insert_columns;

/// The columns of adopted tables that are an identity, or have a default other than NULL, perhaps from their domain.
/// A default names no column, so `pg_get_expr` needs no table, for whose lock it would wait.
const WITH_DEFAULTS: &str = r"SELECT c.relname::text, a.attname::text FROM pg_class c
    JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname = current_schema()
    JOIN pg_constraint k ON k.conrelid = c.oid AND k.contype = 'p' AND k.conname !~ '^_syncline_'
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    JOIN pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum
    WHERE CASE WHEN a.attgenerated <> '' THEN false
        ELSE a.attidentity <> '' OR pg_get_expr(coalesce(d.adbin, t.typdefaultbin), 0) !~ '^\(?NULL::' END
    ORDER BY 1, a.attnum";

/// The store keeps them current, and shares them with the writer's checks.
#[derive(Clone, Default)]
pub(super) struct MissingDefaults(Arc<RwLock<Columns>>);

#[derive(Default)]
struct Columns {
    /// Tables and columns, by the names that PostgreSQL has committed.
    committed: Vec<(String, String)>,
    /// The columns of tables that the writer has altered since, by the table's new text. After a rollback no table has
    /// that text, so nothing needs to be undone here.
    altered: HashMap<String, Vec<String>>,
}

impl Columns {
    fn of(&self, table: &Object) -> Vec<String> {
        self.altered.get(&table.sql).cloned().unwrap_or_else(|| {
            let own = self.committed.iter().filter(|(name, _)| *name == table.name);
            own.map(|(_, column)| column.clone()).collect()
        })
    }
}

impl MissingDefaults {
    pub fn load(&self, session: &mut StoreSession, catalogue: &Catalogue) -> Result<()> {
        let mut missing = Vec::new();
        for row in session.query(WITH_DEFAULTS, &[])? {
            let (table, column): (String, String) = (row.get(0), row.get(1));
            let Some(shape) = catalogue.shape(&table) else { continue };
            let Some(place) = shape.columns.iter().position(|it| it.name == column) else {
                continue;
            };
            if shape.key != KeyKind::Alias(place) && !catalogue.has_default(shape, place)? {
                missing.push((table, column));
            }
        }
        *self.0.write().unwrap_or_else(PoisonError::into_inner) =
            Columns { committed: missing, altered: HashMap::new() };
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).committed.is_empty()
    }

    /// Carries the columns over to the new names of a step that PostgreSQL has yet to commit.
    pub fn follow(&self, step: &SchemaStep) -> Result<()> {
        let SchemaStep::Alter { objects, .. } = step else { return Ok(()) };
        let mut columns = self.0.write().unwrap_or_else(PoisonError::into_inner);
        for (was, is) in objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table) {
            let mut missing = columns.of(was);
            if !missing.is_empty() {
                let (before, after) = (column_names(was)?, column_names(is)?);
                // One statement renames a column, or adds or drops one.
                if before.len() == after.len() {
                    let pairs = before.iter().zip(after);
                    missing = pairs
                        .filter(|(old, _)| missing.contains(old))
                        .map(|(_, new)| new)
                        .collect();
                } else {
                    missing.retain(|column| after.contains(column));
                }
            }
            if !columns.committed.is_empty() {
                columns.altered.insert(is.sql.clone(), missing);
            }
        }
        Ok(())
    }

    /// Fails if an INSERT in a statement or a trigger omits one of the columns.
    pub fn check(&self, sql: &str, table: &dyn Fn(&str) -> Option<Object>) -> Result<()> {
        let columns = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if columns.committed.is_empty() {
            return Ok(());
        }
        for (target, given) in insert_columns(sql) {
            let Some(table) = table(&target) else { continue };
            for column in columns.of(&table) {
                if !given.iter().any(|it| it.eq_ignore_ascii_case(&column)) {
                    return Err(omitted(&table.name, &column));
                }
            }
        }
        Ok(())
    }
}

fn column_names(table: &Object) -> Result<Vec<String>> {
    let catalogue = Catalogue::of([table])?;
    let columns = catalogue.shape(&table.name).into_iter().flat_map(|shape| &shape.columns);
    Ok(columns.map(|column| column.name.clone()).collect())
}

fn omitted(table: &str, column: &str) -> Error {
    let message =
        format!("{table}.{column} was adopted without the default that it has in PostgreSQL");
    Error::invalid(codes::VALUE_UNSUPPORTED, message).hint(
        "give that column a value in the INSERT, or adopt the database again: stop all nodes, run `syncline release` and \
         `syncline adopt`, and empty the nodes' data directories",
    )
}
