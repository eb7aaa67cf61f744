//! Schema steps: carried out in the catalogue first, then on PostgreSQL's tables as far as they concern it.
//!
//! | step | PostgreSQL |
//! | --- | --- |
//! | a table came | CREATE TABLE, with the key that addresses its rows as PRIMARY KEY |
//! | a table went | DROP TABLE |
//! | a table has another name, or a column has | RENAME |
//! | a column came | ADD COLUMN, with what the rows that were there read in it |
//! | a column went | DROP COLUMN |
//! | unique keys came or went | ADD or DROP CONSTRAINT … UNIQUE DEFERRABLE |
//! | the primary key takes no NULL any more | DROP the column of rowids, ADD PRIMARY KEY |
//! | views, triggers, other indexes | nothing: they live in `_syncline_schema` |
//!
//! Names of constraints are counted, not made of the table's: an index of PostgreSQL stands among the tables,
//! and must not take the name of one that is made later.
//!
//! Left out: foreign keys, CHECKs, defaults and triggers. The writer's SQLite has seen to them.

use std::sync::Arc;

use syncline_base::change::{Object, ObjectKind, SchemaStep, TableDigest, TableShape, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::apply::WriteTx;
use super::parameter::{Parameter, text};
use super::tables::StoredTable;
use super::types::{ColumnType, ROWID};
use super::{PostgresStore, state};
use crate::history::diverged;
use crate::sqlite::is_virtual_sql;

fn is_table(object: &Object) -> bool {
    object.kind == ObjectKind::Table
}

impl PostgresStore {
    /// Carries out a step, and follows it in tables and digests.
    pub(crate) fn apply_step(&mut self, work: &mut WriteTx, step: &SchemaStep) -> Result<()> {
        refuse_virtual(step)?;
        self.flush_rows(work)?;
        self.update_digests(work);
        work.pipeline.finish(self.session()?)?;
        work.schema_changed = true;
        self.interrupt_recount();
        let old: Vec<TableShape> = self.catalogue.shapes().cloned().collect();
        self.catalogue.carry_out(step)?;
        match step {
            SchemaStep::Create(object) if is_table(object) => self.create_table(work, object)?,
            SchemaStep::Drop(object) if is_table(object) => self.drop_table(work, object)?,
            SchemaStep::Create(object) | SchemaStep::Drop(object) => {
                self.follow_keys(&object.table, object.kind)?;
            }
            SchemaStep::Alter { objects, dropped_column } => {
                let tables = objects.iter().filter(|(was, _)| is_table(was));
                for (was, is) in tables {
                    let before = old.iter().find(|shape| shape.name == was.name);
                    let Some(before) = before else { continue };
                    self.alter_table(work, before, &is.name, dropped_column.as_deref())?;
                }
            }
        }
        self.session()?.forget_prepared();
        Ok(())
    }

    fn shape(&self, table: &str) -> Result<TableShape> {
        let shape = self.catalogue.shape(table).cloned();
        shape.ok_or_else(|| {
            Error::corrupt(codes::STATE_CORRUPT, format!("there is no table {table:?}"))
        })
    }

    /// Reads a table anew from the catalogue.
    fn retable(&mut self, name: &str) -> Result<Arc<StoredTable>> {
        let shape = self.shape(name)?;
        let table = Arc::new(StoredTable::of(&self.schema, &self.catalogue, &shape)?);
        self.tables.insert(name.to_owned(), table.clone());
        Ok(table)
    }

    fn create_table(&mut self, work: &mut WriteTx, object: &Object) -> Result<()> {
        let table = self.retable(&object.name)?;
        match work.emptied.remove(&object.name) {
            Some(old) if old.columns == table.columns && old.key == table.key => {}
            Some(old) => {
                self.drop_replaced(&old)?;
                self.define(&table)?;
            }
            None => self.define(&table)?,
        }
        let empty = TableDigest::empty(table.shape.fingerprint());
        self.ledger.set(&object.name, empty);
        self.requests(work, [state::write_sequence(&object.name, None)])?;
        self.follow_keys(&object.name, ObjectKind::Index)
    }

    fn define(&mut self, table: &StoredTable) -> Result<()> {
        let mut columns = Vec::new();
        for (i, (column, kind)) in table.columns.iter().enumerate() {
            let required = if table.key.contains(&i) { " NOT NULL" } else { "" };
            columns.push(format!("{column} {}{required}", kind.sql()));
        }
        let key = table.key_columns();
        let constraint = self.new_key_name()?;
        let columns = columns.join(", ");
        let sql = format!(
            "CREATE TABLE {} ({columns}, CONSTRAINT {constraint} PRIMARY KEY ({key}))",
            table.name
        );
        self.session()?.batch(&sql)
    }

    fn drop_table(&mut self, work: &mut WriteTx, object: &Object) -> Result<()> {
        if let Some(table) = self.tables.remove(&object.name) {
            self.session()?.batch(&format!("DROP TABLE IF EXISTS {}", table.name))?;
        }
        self.ledger.remove(&object.name);
        self.requests(work, [state::write_sequence(&object.name, None)])
    }

    fn alter_table(
        &mut self,
        work: &mut WriteTx,
        old: &TableShape,
        name: &str,
        dropped: Option<&str>,
    ) -> Result<()> {
        let Some(was) = self.tables.remove(&old.name) else { return Ok(()) };
        let new = self.shape(name)?;
        if new.keyed_by_rowid() && !old.keyed_by_rowid() {
            let what = format_args!(
                "the key of {name:?} does not identify rows uniquely, and they have no rowid"
            );
            return Err(diverged(work.version, what));
        }
        let table = self.retable(name)?;
        if old.name != name {
            let sql = format!("ALTER TABLE {} RENAME TO {}", was.name, quoted(name));
            self.session()?.batch(&sql)?;
            let sql = "UPDATE _syncline_sequence SET name = $1 WHERE name = $2";
            self.requests(work, [(sql, vec![text(name), text(&old.name)])])?;
        }
        if old.keyed_by_rowid() && !new.keyed_by_rowid() {
            self.key_by_columns(&table)?;
        }
        self.alter_columns(&was, &table, dropped)?;
        self.follow_keys(name, ObjectKind::Index)?;
        let digest = match self.catalogue.keeps_values(old, &new)? {
            true => {
                let same = self.ledger.get(&old.name).copied();
                let same = same.unwrap_or_else(|| TableDigest::empty(new.fingerprint()));
                TableDigest { fingerprint: new.fingerprint(), ..same }
            }
            false => super::source::count(self.session()?, &table)?,
        };
        self.ledger.remove(&old.name);
        self.ledger.set(name, digest);
        Ok(())
    }

    /// The primary key takes no NULL any more: it addresses the rows from now on.
    fn key_by_columns(&mut self, table: &StoredTable) -> Result<()> {
        let constraint = self.new_key_name()?;
        let sql = format!(
            "ALTER TABLE {} DROP COLUMN {ROWID}, ADD CONSTRAINT {constraint} PRIMARY KEY ({})",
            table.name,
            table.key_columns()
        );
        self.session()?.batch(&sql)
    }

    fn alter_columns(
        &mut self,
        was: &StoredTable,
        table: &StoredTable,
        dropped: Option<&str>,
    ) -> Result<()> {
        let dropped = dropped.map(quoted);
        let mut kept = Vec::new();
        // The step may alter other tables, too, which have a column of that name and keep it.
        let is_kept = |column: &String| table.columns.iter().any(|(other, _)| other == column);
        let rowid = quoted(ROWID);
        for (column, _) in was.columns.iter().filter(|(name, _)| *name != rowid || is_kept(name)) {
            if Some(column) == dropped.as_ref() && !is_kept(column) {
                let sql = format!("ALTER TABLE {} DROP COLUMN {column}", table.name);
                self.session()?.batch(&sql)?;
            } else {
                kept.push(column);
            }
        }
        for (i, column) in kept.iter().enumerate() {
            let sql = match table.columns.get(i) {
                Some((same, _)) if same == *column => continue,
                Some((other, _)) => format!("RENAME COLUMN {column} TO {other}"),
                None => format!("DROP COLUMN {column}"),
            };
            self.session()?.batch(&format!("ALTER TABLE {} {sql}", table.name))?;
        }
        let is_empty = self.ledger.get(&was.shape.name).is_none_or(|digest| digest.rows == 0);
        for (column, kind) in table.columns.iter().skip(kept.len()) {
            let sql = format!("ALTER TABLE {} ADD COLUMN {column} {}", table.name, kind.sql());
            self.session()?.batch(&sql)?;
            if !is_empty {
                self.fill_column(table, column, *kind)?;
            }
        }
        Ok(())
    }

    /// Gives the rows that were there what they read in a new column.
    fn fill_column(&mut self, table: &StoredTable, column: &str, kind: ColumnType) -> Result<()> {
        let places = table.shape.columns.iter();
        let place = places.enumerate().find(|(_, c)| quoted(&c.name) == column).map(|(i, _)| i);
        let default = self.catalogue.default_of(&table.shape, place.expect("it is one of them"))?;
        if default.as_ref().is_null() {
            return Ok(());
        }
        if let Some(why) = kind.refuses(default.as_ref()) {
            let message = format!("column {column} of table {:?} {why}", table.shape.name);
            return Err(
                Error::invalid(codes::VALUE_UNSUPPORTED, message).hint("choose another default")
            );
        }
        let (wire, cast) = (kind.wire(), kind.wire_cast());
        let sql = format!("UPDATE {} SET {column} = $1::{wire}{cast}", table.name);
        self.session()?.execute(&sql, vec![Parameter::from(default.as_ref())]).map(|_| ())
    }

    fn new_key_name(&mut self) -> Result<String> {
        let rows = self.session()?.query("SELECT nextval('_syncline_key_name')", &[])?;
        Ok(quoted(&format!("_syncline_key_{}", rows[0].get::<_, i64>(0))))
    }

    /// Makes PostgreSQL's unique keys of a table those that the catalogue names; those that were created externally
    /// stay, and count. Views and triggers have none.
    fn follow_keys(&mut self, name: &str, kind: ObjectKind) -> Result<()> {
        if kind != ObjectKind::Index || !self.tables.contains_key(name) {
            return Ok(());
        }
        let table = self.retable(name)?;
        let mut wanted = self.wanted_keys(&table)?;
        let sql = "SELECT c.relname::text, c.relname ~ '^_syncline_key_', \
                   ARRAY(SELECT a.attname::text \
                   FROM unnest(i.indkey::int2[]) WITH ORDINALITY AS k(number, place) \
                   JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.number \
                   WHERE k.place <= i.indnkeyatts ORDER BY k.place) \
                   FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid \
                   WHERE i.indrelid = to_regclass($1) AND i.indisunique AND NOT i.indisprimary \
                   AND i.indpred IS NULL AND i.indexprs IS NULL";
        for row in self.session()?.query(sql, &[text(&table.name)])? {
            let (constraint, is_ours, columns): (String, bool, Vec<String>) =
                (row.get(0), row.get(1), row.get(2));
            let columns: Vec<String> = columns.iter().map(|c| quoted(c)).collect();
            match wanted.iter().position(|key| *key == columns) {
                Some(place) => drop(wanted.remove(place)),
                None if !is_ours => {}
                None => {
                    let constraint = quoted(&constraint);
                    let sql = format!("ALTER TABLE {} DROP CONSTRAINT {constraint}", table.name);
                    self.session()?.batch(&sql)?;
                }
            }
        }
        for key in wanted {
            let constraint = self.new_key_name()?;
            let sql = format!(
                "ALTER TABLE {} ADD CONSTRAINT {constraint} UNIQUE ({}) DEFERRABLE INITIALLY IMMEDIATE",
                table.name,
                key.join(", ")
            );
            self.session()?.batch(&sql)?;
        }
        Ok(())
    }

    /// The unique keys that PostgreSQL can check, as names of columns. SQLite's may name a column more than once, with
    /// other collations; here texts are compared by their bytes, and once says the same.
    fn wanted_keys(&self, table: &StoredTable) -> Result<Vec<Vec<String>>> {
        let mut wanted = Vec::new();
        for key in self.catalogue.unique_keys(&table.shape)? {
            let mut names: Vec<String> = Vec::new();
            for name in key.iter().map(|c| quoted(&table.shape.columns[*c].name)) {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
            let has_order = |name: &String| {
                table.columns.iter().any(|(column, kind)| column == name && kind.has_order())
            };
            if names.iter().all(has_order) && !wanted.contains(&names) {
                wanted.push(names);
            }
        }
        Ok(wanted)
    }
}

pub(crate) fn refuse_virtual(step: &SchemaStep) -> Result<()> {
    match step {
        SchemaStep::Create(object) if is_virtual_sql(object) => {
            let message = format!(
                "{:?} is a virtual table: PostgreSQL cannot store its content",
                object.name
            );
            Err(Error::invalid(codes::VIRTUAL_TABLE_UNSUPPORTED, message)
                .hint("keep it in a SQLite backing database, or make an ordinary table of it"))
        }
        _ => Ok(()),
    }
}
