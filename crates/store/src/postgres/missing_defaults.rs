//! Refuses an INSERT that omits a column whose default only PostgreSQL's table has.
//!
//! Releases up to 0.5.0 adopted tables without their defaults, and others can add a default later. SQLite would store
//! NULL, and a row does not show whether its NULL was given. So the writer reads the INSERT's list of columns.
//!
//! It does not add the default to SQLite's schema. That would change the rows that are older than their column, but only
//! in copies that have not rewritten them. It would also keep `restore --into` from going back beyond that commit.
//!
//! Left out: a key that SQLite numbers, which is never NULL; and a renamed table or column, until PostgreSQL has committed
//! the new name.

use std::sync::{Arc, PoisonError, RwLock};

use syncline_base::change::KeyKind;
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

/// Tables and columns. The store keeps them current, and shares them with the writer's checks.
#[derive(Clone, Default)]
pub(super) struct MissingDefaults(Arc<RwLock<Vec<(String, String)>>>);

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
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = missing;
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Fails if an INSERT in a statement or a trigger omits one of the columns.
    pub fn check(&self, sql: &str) -> Result<()> {
        let missing = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if missing.is_empty() {
            return Ok(());
        }
        for (target, given) in insert_columns(sql) {
            for (table, column) in missing.iter().filter(|(it, _)| it.eq_ignore_ascii_case(&target))
            {
                if !given.iter().any(|it| it.eq_ignore_ascii_case(column)) {
                    return Err(omitted(table, column));
                }
            }
        }
        Ok(())
    }
}

fn omitted(table: &str, column: &str) -> Error {
    let message =
        format!("{table}.{column} was adopted without the default that it has in PostgreSQL");
    Error::invalid(codes::VALUE_UNSUPPORTED, message).hint(
        "give that column a value in the INSERT, or adopt the database again: stop all nodes, run `syncline release` and \
         `syncline adopt`, and empty the nodes' data directories",
    )
}
