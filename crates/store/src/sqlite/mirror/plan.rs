//! The schema that copies get for a source's schema.
//!
//! Each object is tried in an empty database. What fails there needs something that only the application's SQLite has.
//!
//! | in the source | in the copies |
//! | --- | --- |
//! | a virtual table of an unknown module | its entry, inert; its shadow tables are ordinary tables |
//! | a STORED generated column | a plain column, because another SQLite may compute other values |
//! | an index with an unknown function or collation | left out |
//! | a table with one | a plain table of the same stored columns, defaults and key, without indexes |
//!
//! No collation stands in for the application's: an index in another order would look corrupt to it.

use std::collections::{HashMap, HashSet};

use rusqlite::{Connection, ffi};
use syncline_base::change::layout::{
    MIRROR_SCHEMA_TABLE, ROWIDS_COLUMNS, ROWIDS_TABLE, is_system_table,
};
use syncline_base::change::{Column, KeyKind, Object, ObjectKind, SchemaStep, TableShape, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::sqlite_format::sql::{tokens, without_stored_clauses};

use super::catalogue::{SourceSchema, read_schema};
use super::notes::{MirrorForm, Note, NoteKind};
use super::sync_state;
use crate::sqlite::client::authorizer::Authorizer;
use crate::sqlite::connection::in_memory;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::defaults::{declared_defaults, plain_type};
use crate::sqlite::schema::{self, Schema, SchemaEntry, apply_schema, has_rows, is_internal, keys};

pub(crate) const EXCLUDED: &str = "excluded";

/// Begins the reason for a table that the copies have in a plainer form.
pub(crate) const PLAIN_TABLE: &str = "a plain table of its stored columns and key";

/// Objects that could be created, but then refused the source's rows. Each has the reason.
pub(crate) type Unfit = HashMap<Object, String>;

/// An object of the source that the copies lack, or have as a plain table.
pub(crate) struct Omission {
    pub object: Object,
    pub reason: String,
}

impl Omission {
    /// Whether the operator has asked for it.
    pub fn is_excluded(&self) -> bool {
        self.reason == EXCLUDED
    }

    /// Whether an export would differ from the source in a way that nobody has asked for.
    pub fn is_inexact(&self) -> bool {
        !self.is_excluded() && self.object.sql != sync_state::DEFINITION
    }
}

pub(crate) struct Plan {
    /// An empty database with the copies' schema.
    pub db: Db,
    _connection: Connection,
    authorizer: Authorizer,
    pub schema: Schema,
    /// The whole schema of the source.
    pub source: Vec<SchemaEntry>,
    /// The source's tables whose rows are mirrored. A STORED column is plain in the shape if it is plain in the copies.
    pub tables: Vec<(SchemaEntry, TableShape)>,
    pub omissions: Vec<Omission>,
    pub form: MirrorForm,
    generated: Vec<Note>,
    bytes: Vec<Note>,
    order: Vec<Note>,
}

impl Plan {
    pub fn of(source: Db, exclude: &[String], unfit: &Unfit, form: MirrorForm) -> Result<Plan> {
        assert_ne!(form, MirrorForm::Ended, "a source is mirrored");
        let SourceSchema { mut entries, bytes, order } = read_schema(source)?;
        let mut plan = Plan { bytes, order: vec![order], ..Plan::empty(form)? };
        // Each object comes after the table or view that it belongs to.
        entries.sort_by_key(|entry| (entry.object.kind, entry.is_virtual()));
        let shadows = shadow_tables(source)?;
        let excluded = excluded_tables(&shadows, exclude);
        let mut inexact_tables = HashSet::new();

        for entry in &entries {
            let object = &entry.object;
            let table = object.table.to_ascii_lowercase();
            let reason = if excluded.contains(&table) {
                Some(EXCLUDED.to_owned())
            } else if is_system_table(&table) || is_internal(&table) || is_internal(&object.name) {
                Some("left out: the name is Syncline's own".to_owned())
            } else if has_rows(object) {
                plan.add_table(source, entry, unfit)?
            } else if object.kind == ObjectKind::Index && inexact_tables.contains(&table) {
                Some("left out: its table is not mirrored exactly".to_owned())
            } else if object.kind == ObjectKind::Trigger
                && form == MirrorForm::Computed
                && shadows.contains(&table)
            {
                Some("left out until all nodes are upgraded: it is on a shadow table".to_owned())
            } else {
                plan.create_if_fit(object, unfit).err().map(|why| format!("left out: {why}"))
            };
            let Some(reason) = reason else { continue };
            if object.kind == ObjectKind::Table {
                inexact_tables.insert(table);
            }
            plan.omissions.push(Omission { object: object.clone(), reason });
        }
        plan.schema = Schema::load(plan.db)?;
        plan.source = entries;
        Ok(plan)
    }

    fn empty(form: MirrorForm) -> Result<Plan> {
        let mut connection = in_memory()?;
        let db = Db::of(&connection);
        db.configure(ffi::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
        // The first table declares format 2, and so decides the keys of all later ones.
        db.execute_batch(&format!(
            "CREATE TABLE {ROWIDS_TABLE} ({ROWIDS_COLUMNS}) WITHOUT ROWID; \
             CREATE TABLE {MIRROR_SCHEMA_TABLE} (type TEXT, name TEXT, tbl_name TEXT, sql TEXT, \
             reason TEXT, PRIMARY KEY (type, name)) WITHOUT ROWID"
        ))?;
        Ok(Plan {
            db,
            authorizer: Authorizer::install(&mut connection)?,
            _connection: connection,
            schema: Schema::default(),
            source: Vec::new(),
            tables: Vec::new(),
            omissions: Vec::new(),
            form,
            generated: Vec::new(),
            bytes: Vec::new(),
            order: Vec::new(),
        })
    }

    /// The copies' objects, in an order in which they can be created.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.schema.entries.iter().map(|entry| &entry.object)
    }

    /// The notes that change only with the schema.
    pub(super) fn notes(&self) -> [(NoteKind, &[Note]); 3] {
        [
            (NoteKind::Generated, &self.generated),
            (NoteKind::Bytes, &self.bytes),
            (NoteKind::Order, &self.order),
        ]
    }

    pub fn excludes(&self, table: &str) -> bool {
        self.omissions.iter().any(|it| it.is_excluded() && it.object.table == table)
    }

    /// Returns why the table is not mirrored exactly, if so.
    fn add_table(
        &mut self,
        source: Db,
        entry: &SchemaEntry,
        unfit: &Unfit,
    ) -> Result<Option<String>> {
        let object = &entry.object;
        let mut shape = match schema::shape(source, object, true) {
            Err(error) if error.code() == codes::ROWID_SHADOWED => {
                return Ok(Some(format!("left out: {}", error.message())));
            }
            shape => shape?,
        };
        let mut obstacle = None;
        if shape.without_rowid {
            obstacle = keys::check_repeated(source, &shape.name).err().map(message_of);
        }
        if obstacle.is_none() {
            obstacle = unfit
                .get(object)
                .cloned()
                .or_else(|| self.create_table(object, &mut shape).err().map(message_of));
        }
        if obstacle.is_some() {
            let create = |defaults: &[String]| {
                self.create(&Object { sql: plain_sql(&shape, defaults), ..object.clone() })
            };
            // A default may be the obstacle.
            create(&declared_defaults(source, &shape)?).or_else(|_| create(&[]))?;
        }
        self.tables.push((entry.clone(), shape));
        Ok(obstacle.map(|why| format!("{PLAIN_TABLE}: {why}")))
    }

    /// If the table is created with plain columns for its STORED ones, `shape` gets those too.
    fn create_table(&mut self, table: &Object, shape: &mut TableShape) -> Result<()> {
        let sql = without_stored_clauses(&table.sql);
        if self.form == MirrorForm::Computed || sql == table.sql {
            return self.create(table);
        }
        self.create(&Object { sql, ..table.clone() })?;
        for column in shape.columns.iter_mut().filter(|column| !column.is_virtual()) {
            column.hidden = 0;
        }
        self.generated.push(Note::of_table(&table.name, &table.sql));
        Ok(())
    }

    fn create_if_fit(&self, object: &Object, unfit: &Unfit) -> Result<(), String> {
        match unfit.get(object) {
            Some(why) => Err(why.clone()),
            None => self.create(object).map_err(message_of),
        }
    }

    fn create(&self, object: &Object) -> Result<()> {
        apply_schema::apply(self.db, &self.authorizer, &SchemaStep::Create(object.clone()))
    }
}

fn message_of(error: Error) -> String {
    error.message().to_owned()
}

/// In lower case.
fn shadow_tables(source: Db) -> Result<Vec<String>> {
    let sql = "SELECT lower(name) FROM pragma_table_list WHERE type = 'shadow'";
    source.query_all(sql, &[], |row| Ok(row.text(0)?.to_owned()))
}

/// The names in lower case, with those of the shadow tables of the virtual tables among them.
fn excluded_tables(shadows: &[String], exclude: &[String]) -> HashSet<String> {
    let named: HashSet<String> = exclude.iter().map(|name| name.to_ascii_lowercase()).collect();
    let is_owned =
        |shadow: &&String| shadow.rsplit_once('_').is_some_and(|(owner, _)| named.contains(owner));
    shadows.iter().filter(is_owned).chain(&named).cloned().collect()
}

/// SQLite reports an expression without its parentheses, and a bare word must have none.
fn default_clause(default: &str) -> String {
    match tokens(default).next() {
        None => String::new(),
        Some(only) if only.text == default => format!(" DEFAULT {default}"),
        Some(_) => format!(" DEFAULT ({default}\n)"),
    }
}

fn plain_sql(shape: &TableShape, defaults: &[String]) -> String {
    let mut parts = Vec::new();
    for (index, column) in shape.stored_columns() {
        let definition = match &shape.key {
            KeyKind::Alias(alias) if *alias == index && shape.autoincrement => {
                "INTEGER PRIMARY KEY AUTOINCREMENT".to_owned()
            }
            KeyKind::Alias(alias) if *alias == index => "INTEGER PRIMARY KEY".to_owned(),
            _ if column.pk > 0 && column.notnull => plain_type(shape, column) + " NOT NULL",
            _ => plain_type(shape, column),
        };
        let default = default_clause(defaults.get(index).map_or("", String::as_str));
        parts.push(format!("{} {definition}{default}", quoted(&column.name)));
    }

    let mut key: Vec<&Column> = shape.columns.iter().filter(|column| column.pk > 0).collect();
    key.sort_by_key(|column| column.pk);
    // Such a key is declared above, or was `INTEGER PRIMARY KEY DESC`, which must not become the rowid.
    let is_one_integer = matches!(key[..], [only] if only.decltype.eq_ignore_ascii_case("INTEGER"));
    if shape.without_rowid || !(key.is_empty() || is_one_integer) {
        let names: Vec<String> = key.iter().map(|column| quoted(&column.name)).collect();
        parts.push(format!("PRIMARY KEY ({})", names.join(", ")));
    }
    let suffix = if shape.without_rowid { " WITHOUT ROWID" } else { "" };
    format!("CREATE TABLE {} ({}){suffix}", quoted(&shape.name), parts.join(", "))
}
