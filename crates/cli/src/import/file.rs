//! Reads a SQLite file for import, in this order:
//!
//! ```text
//! CREATE TABLE …      in the order in which they were made, virtual tables last
//! rows                in the order of rowids or primary keys, foreign keys not enforced
//! sqlite_sequence     the counters of AUTOINCREMENT
//! CREATE INDEX, VIEW, TRIGGER …      last: no trigger fires for a row that is brought in
//! PRAGMA user_version, application_id       where the database has none of its own
//! ```
//!
//! Many writers need a table's key before its rows, and enforce foreign keys at each commit. For them UNIQUE indexes
//! follow the tables at once, and [`order`](super::order) sorts the rows.
//!
//! The file is read in one read-only snapshot. Without write-ahead logging that would block writers, so a temporary
//! copy is read instead. Implicit rowids are preserved, because they identify the rows of a table without a key. The
//! node recomputes generated columns.
//!
//! Left out: virtual tables of unknown modules, tables with Syncline's reserved names, and ANALYZE statistics, which
//! the node gathers again.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rusqlite::backup::{Backup, StepResult};
use rusqlite::types::ValueRef as ColumnConverter;
use rusqlite::{Connection, OptionalExtension, Params, Statement, params_from_iter};
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{ValueRef, quoted, rowid_name};
use syncline_base::spelling::is_near_miss;
use syncline_base::sqlite_format::sql::{ModuleCall, ModuleKind, stored_columns, tokens};
use syncline_base::{codes, functions, quoting};
use syncline_sync::endpoint::sqlite::{LossySql, mirrored_original, open_to_read};

use super::dependents::{broken_dependents, with_unknown_functions};
use super::items::{InsertTarget, Packer};
use super::order::{CircleOrder, CircleRow, References};
use super::virtual_tables::{self, VirtualRows};
use crate::exit::{Exit, Failure};

/// Rows of a larger file are not counted beforehand, nor is it copied: that would read all of it.
const COUNTED: u64 = 1 << 30;
/// These keep a transaction of several schema statements far below a node's time limits.
const STEPS_PER_TRANSACTION: u64 = 32;
const INDEXED_ROWS_PER_TRANSACTION: u64 = 1_000_000;

pub(crate) struct SqliteFile {
    connection: Connection,
    tables: Vec<SourceTable>,
    /// The indexes that are created before the rows.
    early_indexes: Vec<String>,
    /// Whether each transaction must keep the foreign keys.
    keeps_references: bool,
    /// The other indexes, views and triggers, and the settings of virtual tables.
    others: Vec<String>,
    versions: Vec<String>,
    /// The excluded names that the file does not have.
    pub unknown_excludes: Vec<String>,
    /// Views and triggers that need a table that is left out, and are left out with it.
    pub broken: Vec<String>,
    /// Triggers and indexes on shadow tables, which are left out.
    pub on_shadows: Vec<String>,
    /// Views that call a function which a node lacks, each with that function.
    pub unreadable_views: Vec<String>,
    /// Rows that were read.
    pub read: Arc<AtomicU64>,
    /// Rows that it has, where it is small enough to count them.
    pub size: Option<u64>,
    /// Others cannot write to it while it is read.
    pub locks: bool,
}

#[derive(Default)]
pub(super) struct SourceTable {
    pub name: String,
    sql: String,
    /// What is read and written, the rowid first where it is no column.
    columns: Vec<String>,
    /// The rest of the query for all rows, after FROM.
    from: String,
    /// The columns that identify a row: the primary key, or the rowid if that is missing or may be NULL.
    pub key: Vec<String>,
    /// The first of `columns` is a rowid that is not the key.
    has_spare_rowid: bool,
    /// The AUTOINCREMENT counter.
    counter: Option<i64>,
    /// The rowid is the only key, and columns shadow all of its names.
    shadowed: bool,
}

/// What tells the rows of a table apart.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RowIdentity {
    /// The rowid alone.
    Rowid,
    /// The rowid, which is no column, or columns that are never NULL.
    Either,
    /// Columns.
    Columns,
}

/// An entry of the file's catalogue.
pub(super) struct SourceObject {
    pub kind: String,
    pub name: String,
    pub table: String,
    pub sql: String,
    /// Whether `sql` is UTF-8 in the file, apart from comments.
    is_readable: bool,
}

impl SqliteFile {
    /// Opens a file and reads its schema; leaves the tables `exclude` out. `versions` are those that the database
    /// has: (user_version, application_id).
    pub fn open(
        path: &Path,
        exclude: &[String],
        versions: [i64; 2],
    ) -> Result<SqliteFile, Failure> {
        if !path.is_file() {
            let there = if path.exists() { "it is not a file" } else { "there is no such file" };
            return Err(unreadable(path, there));
        }
        let small = path.metadata().is_ok_and(|about| about.len() <= COUNTED);
        let file = open_to_read(path)?;
        let (connection, mut entries, locks) =
            snapshot(file, small).map_err(|e| unreadable(path, &e.to_string()))?;
        functions::install(&connection).map_err(|e| failed(&e))?;
        let unknown_excludes = unknown_names(exclude, &entries);
        let left_out = |name: &str| exclude.iter().any(|e| e.eq_ignore_ascii_case(name));
        // A node's own file, or a backup's snapshot.
        let is_of_a_node = entries.iter().any(|entry| entry.name == "_syncline_state");
        let is_ours = |table: &str| table.starts_with("_syncline_") || is_system_table(table);
        entries.retain(|entry| !(is_of_a_node && is_ours(&entry.table)));
        // `sync` keeps its state in the file that it writes.
        entries.retain(|entry| entry.table != "_syncline_sync");
        for entry in entries.iter_mut().filter(|entry| entry.kind == "table") {
            if let Some(original) = mirrored_original(&connection, &entry.name)? {
                entry.sql = original;
            }
        }
        let shadows = shadow_tables(&entries);
        entries.retain(|entry| !left_out(&entry.table) && !left_out(&entry.name));
        let of_shadows =
            entries.extract_if(.., |it| shadows.contains(&it.table.to_ascii_lowercase()));
        let on_shadows = of_shadows.filter(|it| it.kind != "table").map(|it| it.name).collect();
        refuse_misspelled(&unknown_excludes, &entries)?;
        entries.iter().try_for_each(check)?;
        check_collations(&entries)?;
        let broken = match exclude.is_empty() {
            true => Vec::new(),
            false => broken_dependents(&entries),
        };
        entries.retain(|entry| !broken.contains(&entry.name));
        let virtual_tables = plan_virtual_tables(&connection, &entries)?;
        let unreadable_views = check_functions(&entries)?;
        let mut file = SqliteFile {
            unknown_excludes,
            broken,
            on_shadows,
            unreadable_views,
            tables: Vec::new(),
            early_indexes: Vec::new(),
            keeps_references: false,
            others: Vec::new(),
            versions: own_versions(&connection, versions).map_err(|e| failed(&e))?,
            read: Arc::default(),
            size: None,
            locks,
            connection,
        };
        file.sort(&entries).map_err(|e| failed(&e))?;
        file.add_virtual_tables(virtual_tables);
        file.tables.iter().try_for_each(reachable)?;
        file.size = if small { Some(file.count().map_err(|e| failed(&e))?) } else { None };
        Ok(file)
    }

    fn add_virtual_tables(&mut self, planned: Vec<(&SourceObject, VirtualRows)>) {
        for (entry, VirtualRows { columns, from, settings }) in planned {
            let (name, sql) = (entry.name.clone(), entry.sql.clone());
            self.tables.push(SourceTable { name, sql, columns, from, ..SourceTable::default() });
            self.others.extend(settings);
        }
    }

    fn tables_with_rows(&self) -> impl Iterator<Item = &SourceTable> {
        self.tables.iter().filter(|table| !table.columns.is_empty())
    }

    fn sort(&mut self, entries: &[SourceObject]) -> rusqlite::Result<()> {
        for wanted in ["table", "index", "view", "trigger"] {
            for entry in entries.iter().filter(|entry| entry.kind == wanted) {
                match wanted {
                    "table" if ModuleCall::of(&entry.sql).is_some() => {}
                    "table" => self.tables.push(self.table(entry)?),
                    _ => self.others.push(entry.sql.clone()),
                }
            }
        }
        Ok(())
    }

    fn table(&self, entry: &SourceObject) -> rusqlite::Result<SourceTable> {
        let name = entry.name.clone();
        let (mut columns, key) = columns(&self.connection, &name)?;
        let rowid = rowid_name(&columns);
        // A mirror's copy has these as plain columns.
        let generated = stored_columns(&entry.sql);
        columns.retain(|name| !generated.iter().any(|it| it.name == *name));
        let shadowed = rowid.is_none() && key == RowIdentity::Rowid;
        if key != RowIdentity::Columns {
            columns.splice(0..0, rowid.map(str::to_owned));
        }
        let counter = counter(&self.connection, &name)?;
        let has_spare_rowid = key == RowIdentity::Either && rowid.is_some();
        let key = match key {
            RowIdentity::Rowid => rowid.map(str::to_owned).into_iter().collect(),
            RowIdentity::Either | RowIdentity::Columns => primary_key(&self.connection, &name)?,
        };
        let sql = entry.sql.clone();
        let from = format!("{} NOT INDEXED", quoted(&name));
        Ok(SourceTable { name, sql, columns, from, key, has_spare_rowid, counter, shadowed })
    }

    fn count(&self) -> rusqlite::Result<u64> {
        let count = |table: &SourceTable| {
            let sql = format!("SELECT count(*) FROM {}", table.from);
            self.connection.query_row(&sql, [], |row| row.get::<_, i64>(0)).map(|n| n as u64)
        };
        self.tables_with_rows().map(count).sum()
    }

    pub fn tables(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().map(|table| table.name.as_str())
    }

    /// Chooses the order that many writers accept. Fails if a row has no parent, since no order would help.
    pub fn prepare_for_many_writers(&mut self) -> Result<(), Failure> {
        let virtual_tables =
            self.tables.iter().filter(|table| ModuleCall::of(&table.sql).is_some());
        let reason = "a multi-master database has none";
        refuse_virtual_tables(
            virtual_tables.map(|it| (it.name.as_str(), reason.to_owned())).collect(),
        )?;
        for table in &mut self.tables {
            check_references(&self.connection, &table.name)?;
            // A merge may give such rows other rowids, which later rows of the file would collide with.
            if table.has_spare_rowid {
                table.columns.remove(0);
            }
        }
        // SQLite stores the first words of a statement in this spelling.
        let is_unique = |sql: &mut String| sql.starts_with("CREATE UNIQUE INDEX");
        self.early_indexes = self.others.extract_if(.., is_unique).collect();
        self.keeps_references = true;
        Ok(())
    }

    /// The statements before the first row.
    pub fn preamble(&self) -> impl Iterator<Item = &String> {
        self.tables.iter().map(|table| &table.sql).chain(&self.early_indexes)
    }

    /// A note for each STORED column whose values at the node differ from the file's.
    pub fn recomputed_columns(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for SourceTable { name: table, sql, from, .. } in self.tables_with_rows() {
            for column in stored_columns(sql) {
                // The plus sign makes the comparison apply the column's affinity, as storing does.
                let sql = format!(
                    "SELECT count(*) FROM {from} WHERE {} COLLATE BINARY IS NOT +{}",
                    quoted(&column.name),
                    column.expression
                );
                let name = format!("the generated column {table}.{}", column.name);
                match self.connection.query_row(&sql, [], |row| row.get::<_, i64>(0)) {
                    Ok(0) => {}
                    Ok(changed) => notes.push(format!(
                        "Syncline computes {name} differently than the application did; changed values: {changed}"
                    )),
                    Err(error) => notes.push(format!("{name} may differ from the file's: {error}")),
                }
            }
        }
        notes
    }

    /// Sends the schema and all rows to `packer`.
    pub fn feed(&self, packer: &mut Packer) -> Result<(), Failure> {
        self.send_schema(&self.preamble().collect::<Vec<_>>(), packer)?;
        if self.keeps_references {
            self.rows_with_parents_first(packer)?;
        } else {
            self.tables_with_rows().try_for_each(|table| self.rows(table, packer))?;
        }
        for table in &self.tables {
            if let Some(counter) = table.counter {
                let name = table.name.replace('\'', "''");
                // Each statement is right by itself: among many writers, a merge in between may write the entry.
                packer.statement(&format!(
                    "INSERT INTO sqlite_sequence (name, seq) SELECT '{name}', 0 \
                     WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name = '{name}')"
                ))?;
                packer.statement(&format!(
                    "UPDATE sqlite_sequence SET seq = {counter} WHERE name = '{name}'"
                ))?;
            }
        }
        self.send_schema(&self.others, packer)?;
        self.versions.iter().try_for_each(|sql| packer.statement(sql))
    }

    /// One of many writers reloads its schema for each transaction that changes it, so quick statements share one.
    fn send_schema(&self, all: &[impl AsRef<str>], packer: &mut Packer) -> Result<(), Failure> {
        let most = if self.keeps_references { STEPS_PER_TRANSACTION } else { 1 };
        // At worst, each statement indexes all rows that were sent.
        let rows = self.read.load(Ordering::Relaxed).max(1);
        let count = (INDEXED_ROWS_PER_TRANSACTION / rows).clamp(1, most);
        all.chunks(count as usize).try_for_each(|some| packer.statements(some))
    }

    fn rows(&self, table: &SourceTable, packer: &mut Packer) -> Result<(), Failure> {
        let sql = table.select(&table.from);
        let goal = InsertTarget::new(&table.name, &table.columns, "row");
        let mut statement = self.connection.prepare(&sql).map_err(|e| failed(&e))?;
        each(&mut statement, [], |values, at| {
            self.read.fetch_add(1, Ordering::Relaxed);
            let values = values.map_err(|column| not_text(table, column, at))?;
            packer.row(&goal, &values, at)
        })
    }

    fn rows_with_parents_first(&self, packer: &mut Packer) -> Result<(), Failure> {
        let references =
            References::read(&self.connection, &self.tables).map_err(|e| failed(&e))?;
        for group in references.table_groups() {
            if references.is_circle(&group) {
                let order = references.order_rows(&group).map_err(|e| failed(&e))?;
                self.rows_of_circle(&order, packer)?;
            } else {
                self.rows(&self.tables[group[0]], packer)?;
            }
        }
        Ok(())
    }

    fn rows_of_circle(&self, order: &CircleOrder, packer: &mut Packer) -> Result<(), Failure> {
        let goal = |table: &SourceTable| InsertTarget::new(&table.name, &table.columns, "row");
        let goals: Vec<InsertTarget> = self.tables.iter().map(goal).collect();
        let insert = |row: &CircleRow, packer: &mut Packer| {
            self.read.fetch_add(1, Ordering::Relaxed);
            self.with_row(row, |cells| {
                let values = cells.iter().map(|(name, value)| {
                    if row.postponed.iter().any(|it| it == name) { ValueRef::Null } else { *value }
                });
                packer.row(&goals[row.table], &values.collect::<Vec<_>>(), row.at)
            })
        };
        for group in &order.groups {
            packer.group(|packer| {
                group.iter().try_for_each(|&row| insert(&order.rows[row], packer))
            })?;
        }
        for row in order.rows.iter().filter(|row| !row.postponed.is_empty()) {
            let table = &self.tables[row.table];
            self.with_row(row, |cells| {
                packer.update(&table.name, &named(cells, &row.postponed), &named(cells, &table.key))
            })?;
        }
        Ok(())
    }

    /// Reads one row, and calls `take` with the name and value of each column.
    fn with_row(
        &self,
        row: &CircleRow,
        mut take: impl FnMut(&[Cell<'_>]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let table = &self.tables[row.table];
        let key: Vec<String> = table.key.iter().map(|it| format!("{} = ?", quoted(it))).collect();
        let sql = table.select(&format!("{} WHERE {}", quoted(&table.name), key.join(" AND ")));
        let mut statement = self.connection.prepare_cached(&sql).map_err(|e| failed(&e))?;
        each(&mut statement, params_from_iter(&row.key), |values, _| {
            let values = values.map_err(|column| not_text(table, column, row.at))?;
            take(&table.columns.iter().map(String::as_str).zip(values).collect::<Vec<_>>())
        })
    }
}

impl SourceTable {
    fn select(&self, from: &str) -> String {
        let names: Vec<String> = self.columns.iter().map(|name| quoted(name)).collect();
        format!("SELECT {} FROM {from}", names.join(", "))
    }
}

/// A column's name and value.
type Cell<'a> = (&'a str, ValueRef<'a>);

fn named<'a>(cells: &[Cell<'a>], names: &[String]) -> Vec<Cell<'a>> {
    cells.iter().filter(|(name, _)| names.iter().any(|it| it == name)).copied().collect()
}

fn primary_key(connection: &Connection, table: &str) -> rusqlite::Result<Vec<String>> {
    let mut statement =
        connection.prepare("SELECT name FROM pragma_table_info(?1) WHERE pk > 0 ORDER BY pk")?;
    statement.query_map([table], |row| row.get(0))?.collect()
}

/// Runs a query; each row's values, or the column that is no UTF-8.
fn each(
    statement: &mut Statement<'_>,
    parameters: impl Params,
    mut row: impl FnMut(Result<Vec<ValueRef<'_>>, usize>, u64) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let columns = statement.column_count();
    let mut rows = statement.query(parameters).map_err(|e| failed(&e))?;
    let mut at = 0;
    while let Some(found) = rows.next().map_err(|e| failed(&e))? {
        at += 1;
        let value = |i: usize| match found.get_ref_unwrap(i) {
            ColumnConverter::Null => Ok(ValueRef::Null),
            ColumnConverter::Integer(n) => Ok(ValueRef::Integer(n)),
            ColumnConverter::Real(x) => Ok(ValueRef::Real(x)),
            ColumnConverter::Text(bytes) => {
                std::str::from_utf8(bytes).map(ValueRef::Text).map_err(|_| i)
            }
            ColumnConverter::Blob(bytes) => Ok(ValueRef::Blob(bytes)),
        };
        row((0..columns).map(value).collect(), at)?;
    }
    Ok(())
}

/// Begins to read the file or a copy. Also returns the schema, and whether the read blocks writers.
fn snapshot(
    file: Connection,
    small: bool,
) -> rusqlite::Result<(Connection, Vec<SourceObject>, bool)> {
    file.execute_batch("BEGIN; PRAGMA cache_size = -8000")?;
    let entries = catalogue(&file)?;
    let mode: String = file.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
    let locks = mode != "wal";
    match locks && small {
        // Where there is no room for a copy, the file itself is read.
        true => match copied(&file) {
            Ok(copy) => Ok((copy, entries, false)),
            Err(_) => Ok((file, entries, true)),
        },
        false => Ok((file, entries, locks)),
    }
}

/// A private copy of the snapshot that is being read. SQLite deletes it with its connection.
fn copied(file: &Connection) -> rusqlite::Result<Connection> {
    let mut copy = Connection::open("")?;
    let all = Backup::new(file, &mut copy)?.step(-1)?;
    match all {
        StepResult::Done => {
            copy.execute_batch("BEGIN; PRAGMA cache_size = -8000")?;
            Ok(copy)
        }
        _ => Err(rusqlite::Error::InvalidQuery),
    }
}

fn catalogue(connection: &Connection) -> rusqlite::Result<Vec<SourceObject>> {
    let mut statement = connection.prepare(
        "SELECT type, name, tbl_name, sql FROM sqlite_schema \
         WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY rowid",
    )?;
    let entry = |row: &rusqlite::Row<'_>| {
        let (kind, name) = (row.get(0)?, row.get(1)?);
        let LossySql { sql, keeps_meaning, .. } = row.get(3)?;
        Ok(SourceObject { kind, name, table: row.get(2)?, sql, is_readable: keeps_meaning })
    };
    statement.query_map([], entry)?.collect()
}

/// The shadow tables of known modules, in lower case. Those of other modules cannot be told from ordinary tables.
fn shadow_tables(entries: &[SourceObject]) -> Vec<String> {
    let mut shadows = Vec::new();
    for owner in entries {
        if let Some(call) = ModuleCall::of(&owner.sql).filter(|it| it.kind() != ModuleKind::Unknown)
        {
            let own = entries
                .iter()
                .filter(|it| it.kind == "table" && call.has_shadow(&owner.name, &it.name));
            shadows.extend(own.map(|it| it.name.to_ascii_lowercase()));
        }
    }
    shadows
}

fn plan_virtual_tables<'e>(
    connection: &Connection,
    entries: &'e [SourceObject],
) -> Result<Vec<(&'e SourceObject, VirtualRows)>, Failure> {
    let is_missing = |name: &str| !entries.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    let mut planned = Vec::new();
    let mut refused = Vec::new();
    for entry in entries {
        let Some(call) = ModuleCall::of(&entry.sql) else { continue };
        let rows = match call.option("content").filter(|it| !it.is_empty() && is_missing(it)) {
            Some(content) => Err(format!("its content table {content} is not imported")),
            None => virtual_tables::plan(connection, &entry.name, &call),
        };
        match rows {
            Ok(rows) => planned.push((entry, rows)),
            Err(reason) => refused.push((entry.name.as_str(), reason)),
        }
    }
    refuse_virtual_tables(refused)?;
    Ok(planned)
}

/// Names all of these tables at once, each with its reason.
fn refuse_virtual_tables(refused: Vec<(&str, String)>) -> Result<(), Failure> {
    if refused.is_empty() {
        return Ok(());
    }
    let (names, reasons): (Vec<_>, Vec<_>) =
        refused.into_iter().map(|(name, reason)| (name, format!("{name} ({reason})"))).unzip();
    Err(Failure::new(
        Exit::Usage,
        codes::IMPORT_VIRTUAL_TABLE,
        &format!("these virtual tables cannot be imported: {}", reasons.join(", ")),
        &format!("import the rest with {}", exclude_option(&names)),
    ))
}

fn exclude_option(names: &[&str]) -> String {
    quoting::command("--exclude {}", &[&quoting::list(names)])
}

/// Refuses objects that cannot be imported.
fn check(entry: &SourceObject) -> Result<(), Failure> {
    let SourceObject { name, .. } = entry;
    let exclude = exclude_option(&[name]);
    if !entry.is_readable {
        return Err(Failure::new(
            Exit::Usage,
            codes::IMPORT_UNREADABLE,
            &format!("the definition of {name} has a name or a string that is not UTF-8"),
            &format!("correct it in the file, or leave it out with {exclude}"),
        ));
    }
    check_name(name, &format!("rename it, or leave it out with {exclude}"))
}

/// Refuses tables and indexes with a collation that only the application has.
fn check_collations(entries: &[SourceObject]) -> Result<(), Failure> {
    let is_built_in =
        |name: &str| ["BINARY", "NOCASE", "RTRIM"].iter().any(|it| it.eq_ignore_ascii_case(name));
    let mut names = Vec::new();
    for entry in entries.iter().filter(|entry| entry.kind == "table" || entry.kind == "index") {
        let words: Vec<_> = tokens(&entry.sql).collect();
        let mut collations =
            words.windows(2).filter(|it| it[0].is("COLLATE")).filter_map(|it| it[1].unquoted());
        if collations.any(|name| !is_built_in(&name)) {
            names.push(entry.name.as_str());
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Usage,
        codes::IMPORT_UNREADABLE,
        &format!("these use a collation that a node lacks: {}", names.join(", ")),
        &format!("import the rest with {}", exclude_option(&names)),
    ))
}

fn unknown_names(exclude: &[String], entries: &[SourceObject]) -> Vec<String> {
    let is_known = |name: &str| {
        name.is_empty()
            || name.starts_with("sqlite_")
            || entries.iter().any(|entry| entry.name.eq_ignore_ascii_case(name))
    };
    exclude.iter().filter(|name| !is_known(name)).cloned().collect()
}

/// Refuses a misspelled name, because the table that it should leave out would be imported.
fn refuse_misspelled(unknown: &[String], imported: &[SourceObject]) -> Result<(), Failure> {
    for name in unknown {
        let is_meant = |it: &&SourceObject| it.kind == "table" && is_near_miss(name, &it.name);
        if let Some(table) = imported.iter().find(is_meant) {
            let message = format!(
                "--exclude names {name}, which the file does not have, and {} would be imported",
                table.name
            );
            let hint = "correct the name, or remove it from --exclude";
            return Err(Failure::new(Exit::Usage, codes::EXCLUDE_UNKNOWN, &message, hint));
        }
    }
    Ok(())
}

/// Refuses triggers that call a function which a node lacks, and describes the views that do.
fn check_functions(entries: &[SourceObject]) -> Result<Vec<String>, Failure> {
    let (triggers, views): (Vec<_>, Vec<_>) =
        with_unknown_functions(entries).into_iter().partition(|(entry, _)| entry.kind == "trigger");
    let describe =
        |(entry, function): &(&SourceObject, String)| format!("{} calls {function}()", entry.name);
    if triggers.is_empty() {
        return Ok(views.iter().map(describe).collect());
    }
    let calls: Vec<String> = triggers.iter().map(describe).collect();
    let names: Vec<&str> = triggers.iter().map(|(entry, _)| entry.name.as_str()).collect();
    Err(Failure::new(
        Exit::Usage,
        codes::IMPORT_UNKNOWN_FUNCTION,
        &format!(
            "triggers call functions that a node lacks, so their tables would refuse writes: {}",
            calls.join(", ")
        ),
        &format!("import with {}, and do their work in the application", exclude_option(&names)),
    ))
}

/// Refuses names of Syncline's own.
pub(crate) fn check_name(name: &str, hint: &str) -> Result<(), Failure> {
    let lower = name.to_ascii_lowercase();
    let taken = lower.starts_with("syncline_") || lower.starts_with("_syncline_");
    match taken || lower == "unfinished_imports" {
        false => Ok(()),
        true => {
            let message = format!("the name {name} is Syncline's own");
            Err(Failure::new(Exit::Usage, codes::IMPORT_NAME_TAKEN, &message, hint))
        }
    }
}

/// Refuses a table whose only key is a shadowed rowid, as the node would.
fn reachable(table: &SourceTable) -> Result<(), Failure> {
    let SourceTable { name, .. } = table;
    match table.shadowed {
        false => Ok(()),
        true => Err(Failure::new(
            Exit::Usage,
            codes::ROWID_SHADOWED,
            &format!("the columns of {name} hide the rowid, by which its rows are told apart"),
            &format!(
                "give it a primary key, rename one of rowid, _rowid_ and oid, or use {}",
                exclude_option(&[name])
            ),
        )),
    }
}

/// Returns a table's stored columns and its kind of key.
fn columns(connection: &Connection, table: &str) -> rusqlite::Result<(Vec<String>, RowIdentity)> {
    let mut statement = connection
        .prepare("SELECT name, \"notnull\", pk FROM pragma_table_xinfo(?1) WHERE hidden = 0")?;
    let column = |row: &rusqlite::Row<'_>| {
        Ok((row.get::<_, String>(0)?, row.get::<_, bool>(1)?, row.get::<_, i64>(2)?))
    };
    let all: Vec<_> = statement.query_map([table], column)?.collect::<rusqlite::Result<_>>()?;
    let without_rowid: bool = connection.query_row(
        "SELECT wr FROM pragma_table_list(?1) WHERE schema = 'main'",
        [table],
        |row| row.get(0),
    )?;
    // An INTEGER PRIMARY KEY that is the rowid needs no index.
    let indexed: bool = connection.query_row(
        "SELECT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk')",
        [table],
        |row| row.get(0),
    )?;
    let keyed = all.iter().any(|(_, _, pk)| *pk > 0);
    let filled = all.iter().all(|(_, notnull, pk)| *pk == 0 || *notnull);
    let key = match () {
        () if without_rowid || keyed && !indexed => RowIdentity::Columns,
        () if keyed && filled => RowIdentity::Either,
        () => RowIdentity::Rowid,
    };
    Ok((all.into_iter().map(|(name, ..)| name).collect(), key))
}

fn counter(connection: &Connection, table: &str) -> rusqlite::Result<Option<i64>> {
    let there: bool = connection.query_row(
        "SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence')",
        [],
        |row| row.get(0),
    )?;
    if !there {
        return Ok(None);
    }
    let mut statement = connection
        .prepare("SELECT seq FROM sqlite_sequence WHERE name = ?1 AND typeof(seq) = 'integer'")?;
    let mut rows = statement.query([table])?;
    rows.next()?.map(|row| row.get(0)).transpose()
}

/// Sets the numbers in the file's header, unless the database has others.
fn own_versions(connection: &Connection, there: [i64; 2]) -> rusqlite::Result<Vec<String>> {
    let mut out = Vec::new();
    for (name, there) in ["user_version", "application_id"].into_iter().zip(there) {
        let own: i64 = connection.pragma_query_value(None, name, |row| row.get(0))?;
        if own != 0 && (there == 0 || there == own) {
            out.push(format!("PRAGMA {name} = {own}"));
        }
    }
    Ok(out)
}

fn unreadable(path: &Path, why: &str) -> Failure {
    Failure::new(
        Exit::Usage,
        codes::IMPORT_UNREADABLE,
        &format!("{} cannot be read: {why}", path.display()),
        "",
    )
}

fn failed(error: &rusqlite::Error) -> Failure {
    Failure::new(
        Exit::Usage,
        codes::IMPORT_UNREADABLE,
        &format!("the file cannot be read: {error}"),
        "",
    )
}

fn not_text(table: &SourceTable, column: usize, at: u64) -> Failure {
    let (table, column) = (&table.name, &table.columns[column]);
    Failure::new(
        Exit::No,
        codes::IMPORT_MALFORMED,
        &format!("row {at} of {table} has a text in {column} that is not UTF-8"),
        &format!(
            "correct it in the file, such as with UPDATE {0} SET {1} = CAST({1} AS BLOB)",
            quoted(table),
            quoted(column)
        ),
    )
}

/// Refuses a table with a row whose parent is missing.
fn check_references(connection: &Connection, table: &str) -> Result<(), Failure> {
    let sql = "SELECT parent FROM pragma_foreign_key_check(?1)";
    let parent = connection.query_row(sql, [table], |row| row.get::<_, String>(0));
    let Some(parent) = parent.optional().map_err(|e| failed(&e))? else { return Ok(()) };
    Err(Failure::new(
        Exit::No,
        codes::IMPORT_MALFORMED,
        &format!("a row of {table} refers to a missing row of {parent}, which many writers refuse"),
        "correct or delete the rows that PRAGMA foreign_key_check lists in the file",
    ))
}
