//! Lets a transaction use TEMP tables, indexes, views and triggers.
//!
//! They live on the writer's connection, which all sessions share. No other session sees them, because a transaction
//! that has changed the schema runs alone, and cannot commit until it has dropped them. The capture ignores their rows,
//! and records what they do to ordinary tables.

use syncline_base::change::quoted;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::sqlite::SqliteStore;
use crate::sqlite::client::authorizer::check_name;
use crate::sqlite::client::functions::VIEW_NAMES;
use crate::sqlite::text::has_prefix;

impl SqliteStore {
    /// The kind and the name of each TEMP object that is not Syncline's own.
    fn temp_objects(&self) -> Result<Vec<(String, String)>> {
        let sql = "SELECT type, name FROM temp.sqlite_schema WHERE sql IS NOT NULL";
        let mut objects: Vec<(String, String)> =
            self.db.query_all(sql, &[], |row| Ok((row.text(0)?.into(), row.text(1)?.into())))?;
        objects.retain(|(_, name)| name != "_syncline_probe" && !VIEW_NAMES.contains(&&**name));
        Ok(objects)
    }

    /// Call it after a client's schema change, if that may have involved a TEMP object.
    pub(super) fn note_temp_objects(&mut self) -> Result<()> {
        self.unit().has_used_temp = true;
        // Statements that were prepared with other TEMP objects have other effects, also after a rollback.
        self.unit().schema_changed = true;
        self.mark_schema_changed();
        self.client.forget_statements();
        // The authorizer does not see the new name in ALTER TABLE.
        self.temp_objects()?.iter().try_for_each(|(_, name)| check_temp_name(name))
    }

    /// Fails, and changes nothing, if the unit has left a TEMP object.
    pub fn ensure_no_temp_object(&mut self) -> Result<()> {
        if !self.unit().has_used_temp {
            return Ok(());
        }
        let objects = self.temp_objects()?;
        let Some((kind, name)) = objects.iter().find(|(_, name)| !has_prefix(name, "sqlite_"))
        else {
            return Ok(());
        };
        let message = format!("the transaction cannot commit while it has the TEMP {kind} {name}");
        Err(Error::invalid(codes::TEMP_OBJECT_LEFT, message).hint(format!(
            "run DROP {} temp.{} and commit again, or roll back",
            kind.to_uppercase(),
            quoted(name)
        )))
    }

    /// SQLite's own TEMP tables, such as `sqlite_sequence`, would hide those of `main` from later sessions.
    pub(super) fn end_temp_objects(&mut self) -> Result<()> {
        if !self.unit().has_used_temp {
            return Ok(());
        }
        self.ensure_no_temp_object()?;
        for (_, name) in self.temp_objects()? {
            self.db.execute_batch(&format!("DROP TABLE temp.{}", quoted(&name)))?;
        }
        self.client.forget_statements();
        Ok(())
    }
}

/// Syncline's own statements use these table-valued functions.
fn check_temp_name(name: &str) -> Result<()> {
    if has_prefix(name, "pragma_") || name.eq_ignore_ascii_case("dbstat") {
        let message = format!("a TEMP object would hide SQLite's own {name}");
        return Err(
            Error::new(Kind::Forbidden, codes::BLOCKED, message).hint("choose another name")
        );
    }
    check_name(name)
}
