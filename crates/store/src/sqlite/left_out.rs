//! How a mirror's copy differs from the application's file, and the SQL that repairs an export.
//!
//! The application's own SQLite must run that SQL, since only that has the functions and collations. A table that the copies
//! have in a plainer form is parked in a temporary table, created anew and refilled. Nothing is renamed, because SQLite
//! would rewrite the foreign keys, views and triggers that name the table.
//!
//! The `sqlite3` shell goes on after an error. So the script checks its result before it commits, and rolls back otherwise.

use std::collections::{BTreeSet, HashMap};

use syncline_base::change::layout::MIRROR_SCHEMA_TABLE;
use syncline_base::change::{ValueRef, quoted, rowid_name};
use syncline_base::error::{Kind, Result};
use syncline_base::sqlite_format::sql::{stored_columns, terminated};

use super::connection;
use super::mirror::notes::{IS_OMISSION, MirrorForm, Note, NoteKind, came_from_mirror};
use super::mirror::plan::{EXCLUDED, PLAIN_TABLE};
use super::mirror::sync_state;
use super::raw::Db;
use super::schema::is_internal;

const GENERATED: &str = "hidden > 0";
const NOT_GENERATED: &str = "hidden = 0";

pub(super) const RECOMPUTED: &str =
    "its STORED columns were computed by Syncline, and may differ from the application's values";
const UNCHECKED_INDEX: &str =
    "its entries were computed by Syncline, and never compared with the application's";
const NOT_CREATED: &str = "excluded, and only the application's SQLite can create it";

/// How a plain file differs from the application's.
#[derive(Debug, Default)]
pub struct Inexact {
    /// Names with reasons.
    pub objects: Vec<(String, String)>,
    pub repair_sql: Option<String>,
    /// Whether an object of the schema is missing or simplified. The other differences are in values and indexes.
    pub lacks_schema: bool,
    /// Release 0.3.0 wrote the copy, so more may differ than `objects` names.
    pub is_unrecorded: bool,
}

/// An object as the source has it.
struct Original {
    kind: String,
    name: String,
    sql: String,
    /// The table or view that it belongs to, in lower case.
    owner: String,
    reason: String,
}

#[derive(Default)]
struct Script {
    steps: Vec<String>,
    /// Conditions that hold if every step has worked.
    checks: Vec<String>,
    /// The temporary tables with parked rows.
    parked: Vec<String>,
}

impl Inexact {
    /// The warning for `is_unrecorded`.
    pub const UNRECORDED: &str = "an older release mirrored this version, so these may differ from the application's \
        file: text that is not UTF-8, indexes on expressions, the order of triggers, statistics, page size and auto-vacuum";

    pub fn has_plain_table(&self) -> bool {
        self.objects.iter().any(|(_, reason)| reason.starts_with(PLAIN_TABLE))
    }

    /// Call it after [`create_excluded`].
    pub(super) fn of_file(db: Db) -> Result<Inexact> {
        let mut objects = inexact_objects(db)?;
        let excluded = missing(db)?.into_iter().filter(|it| it.reason == EXCLUDED);
        objects.extend(excluded.map(|it| (it.name, NOT_CREATED.to_owned())));
        let is_unrecorded = MirrorForm::recorded_in(db)?.is_none();
        let mut to_reindex: BTreeSet<_> =
            NoteKind::Reindex.read(db)?.into_iter().map(|it| it.table).collect();
        if is_unrecorded {
            for (index, table) in computed_indexes(db)? {
                objects.push((index, UNCHECKED_INDEX.to_owned()));
                to_reindex.insert(table);
            }
        }
        let (repair_sql, lacks_schema) = (repair_sql(db, &to_reindex)?, !missing(db)?.is_empty());
        Ok(Inexact { objects, repair_sql, lacks_schema, is_unrecorded })
    }
}

/// Each index on an expression (`cid = -2`) or a VIRTUAL column (`hidden = 2`), with its mirrored table.
fn computed_indexes(db: Db) -> Result<Vec<(String, String)>> {
    let tables = format!(
        "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND rootpage > 0 \
         AND name NOT IN (SELECT name FROM main.{MIRROR_SCHEMA_TABLE} WHERE type = 'table' AND reason = ?1)"
    );
    let indexes = "SELECT DISTINCT l.name FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') c \
                   WHERE c.cid = -2 OR c.cid IN (SELECT cid FROM pragma_table_xinfo(?1, 'main') WHERE hidden = 2)";
    let mut found = Vec::new();
    for table in texts(db, &tables, EXCLUDED)? {
        found.extend(texts(db, indexes, &table)?.into_iter().map(|index| (index, table.clone())));
    }
    Ok(found)
}

/// The name of each object that this copy does not have as a mirror's source has it, with the reason.
pub fn inexact_objects(db: Db) -> Result<Vec<(String, String)>> {
    if !came_from_mirror(db)? {
        return Ok(Vec::new());
    }
    let omitted = missing(db)?.into_iter().filter(|it| it.reason != EXCLUDED);
    let mut objects: Vec<_> = omitted.map(|it| (it.name, it.reason)).collect();
    for kind in [NoteKind::Values, NoteKind::Reindex] {
        objects.extend(kind.read(db)?.into_iter().map(Note::into_finding));
    }
    if matches!(MirrorForm::recorded_in(db)?, None | Some(MirrorForm::Computed)) {
        let sql = format!(
            "SELECT name, sql FROM main.sqlite_schema WHERE type = 'table' AND rootpage > 0 \
             AND name NOT IN (SELECT name FROM main.{MIRROR_SCHEMA_TABLE} WHERE type = 'table')"
        );
        db.query(&sql, &[], |row| {
            if !stored_columns(row.text(1)?).is_empty() {
                objects.push((row.text(0)?.to_owned(), RECOMPUTED.to_owned()));
            }
            Ok(())
        })?;
    }
    Ok(objects)
}

/// Gives `tables` their own definitions back, if nothing else is missing and their rows fit.
pub(super) fn rebuild_plain_tables(db: Db, tables: &[&str]) -> Result<()> {
    let originals = missing(db)?;
    let can_rebuild = |original: &Original| {
        tables.iter().any(|table| table.eq_ignore_ascii_case(&original.owner))
            && (original.kind != "table" || stored_columns(&original.sql).is_empty())
    };
    if !originals.iter().all(can_rebuild) {
        return Ok(());
    }
    let Some(script) = repair_sql(db, &BTreeSet::new())? else { return Ok(()) };
    match db.execute_batch(&script) {
        Err(error) if error.kind() == Kind::Invalid && db.is_autocommit() => Ok(()),
        Err(error) if error.kind() == Kind::Invalid => db.execute_batch("ROLLBACK"),
        rebuilt => rebuilt,
    }
}

/// Creates the excluded tables without rows, and their indexes and triggers.
pub(super) fn create_excluded(db: Db) -> Result<()> {
    for original in missing(db)? {
        // A virtual table has created its shadow tables by now.
        if original.reason != EXCLUDED || has_object(db, &original.kind, &original.name)? {
            continue;
        }
        match db.execute(&original.sql, &[]) {
            // The object needs a function, collation or module of the application, so the repair SQL creates it.
            Err(error) if error.kind() == Kind::Invalid => {}
            created => created?,
        }
    }
    Ok(())
}

fn repair_sql(db: Db, to_reindex: &BTreeSet<String>) -> Result<Option<String>> {
    let mut script = Script::default();
    for original in missing(db)? {
        if !is_internal(&original.name) && has_object(db, &original.kind, &original.name)? {
            script.rebuild_table(db, &original)?;
        } else {
            // A virtual table has created its shadow tables by now.
            let table = original.sql.strip_prefix("CREATE TABLE ");
            let table = table.map(|rest| format!("CREATE TABLE IF NOT EXISTS {rest}"));
            script.steps.push(table.unwrap_or(original.sql));
        }
        let name = literal(&original.name);
        script.checks.push(format!("{name} IN (SELECT name FROM sqlite_master)"));
    }
    script.steps.extend(to_reindex.iter().map(|table| format!("REINDEX main.{}", quoted(table))));
    Ok((!script.steps.is_empty()).then(|| script.into_text()))
}

impl Script {
    fn rebuild_table(&mut self, db: Db, original: &Original) -> Result<()> {
        let table = quoted(&original.name);
        let parked = format!("temp.syncline_rows_{}", self.parked.len() + 1);
        let columns = columns_to_keep(db, original)?;
        // Columns without a type keep each value as it is.
        let untyped: Vec<_> = (1..=columns.len()).map(|number| format!("c{number}")).collect();
        let columns = columns.join(", ");
        self.steps.extend([
            format!("CREATE TABLE {parked} ({})", untyped.join(", ")),
            format!("INSERT INTO {parked} SELECT {columns} FROM {table}"),
            format!("DROP TABLE {table}"),
            original.sql.clone(),
            format!("INSERT OR ABORT INTO {table} ({columns}) SELECT * FROM {parked}"),
        ]);
        self.checks
            .push(format!("(SELECT count(*) FROM {table}) = (SELECT count(*) FROM {parked})"));
        self.parked.push(parked);
        self.restore_counter(db, &original.name)?;

        // These went with the table. They come after its rows, so that no trigger fires.
        let sql = "SELECT sql FROM main.sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE \
                   AND type IN ('index', 'trigger') AND sql NOT NULL ORDER BY rowid";
        self.steps.extend(texts(db, sql, &original.name)?);
        Ok(())
    }

    fn restore_counter(&mut self, db: Db, table: &str) -> Result<()> {
        let sql = "SELECT seq FROM main.sqlite_sequence WHERE name = ?1";
        if has_object(db, "table", "sqlite_sequence")?
            && let Some(counter) = db.query_i64(sql, &[ValueRef::Text(table)])?
        {
            let name = literal(table);
            self.steps.push(format!("DELETE FROM sqlite_sequence WHERE name = {name}"));
            self.steps.push(format!("INSERT INTO sqlite_sequence VALUES ({name}, {counter})"));
        }
        Ok(())
    }

    fn into_text(self) -> String {
        let mut text = String::from("PRAGMA foreign_keys = OFF;\nBEGIN;\n");
        for step in &self.steps {
            text += &terminated(step);
            text += "\n";
        }
        text += "-- Rolls back if a step has failed.\n";
        text += "CREATE TABLE temp.syncline_check (every_step_worked NOT NULL);\n";
        for check in &self.checks {
            text +=
                &format!("INSERT OR ROLLBACK INTO syncline_check VALUES (nullif({check}, 0));\n");
        }
        for table in &self.parked {
            text += &format!("DROP TABLE {table};\n");
        }
        text + "DROP TABLE temp.syncline_check;\nCOMMIT;\n"
    }
}

/// What the copy does not have in these words, in an order in which it can be created.
fn originals(db: Db) -> Result<Vec<Original>> {
    let sql = format!(
        "SELECT type, name, sql, lower(tbl_name), reason FROM main.{MIRROR_SCHEMA_TABLE} \
         WHERE {IS_OMISSION} AND sql <> '' \
         AND sql NOT IN (SELECT sql FROM main.sqlite_schema WHERE sql NOT NULL) \
         ORDER BY type <> 'table', type = 'trigger', sql NOT GLOB 'CREATE VIRTUAL *', name"
    );
    db.query_all(&sql, &[], |row| {
        Ok(Original {
            kind: row.text(0)?.into(),
            name: row.text(1)?.into(),
            sql: row.text(2)?.into(),
            owner: row.text(3)?.into(),
            reason: row.text(4)?.into(),
        })
    })
}

/// The [`originals`] that are still wanted. Clients may have changed the schema of a former mirror, and the script must
/// not undo that.
fn missing(db: Db) -> Result<Vec<Original>> {
    let mut is_current_by_owner = HashMap::new();
    let mut current = Vec::new();
    for original in originals(db)? {
        let sql = "SELECT 1 FROM main.sqlite_schema WHERE lower(name) = ?1";
        let has_owner = db.query_i64(sql, &[ValueRef::Text(&original.owner)])?.is_some();
        let is_current = match original.kind.as_str() {
            "table" if original.reason.starts_with(PLAIN_TABLE) => {
                present_columns(db, &original)? == original_columns(&original, NOT_GENERATED)?
            }
            // Its rows are notes.
            "table" if original.sql == sync_state::DEFINITION => false,
            // The copy may have a table of its own under this name.
            "table" if is_internal(&original.name) => original.reason != EXCLUDED,
            "table" | "view" => !has_owner,
            _ => is_current_by_owner.get(&original.owner).copied().unwrap_or(has_owner),
        };
        is_current_by_owner.insert(original.owner.clone(), is_current);
        if is_current
            && (original.kind == "table" || !has_object(db, &original.kind, &original.name)?)
        {
            current.push(original);
        }
    }
    Ok(current)
}

fn present_columns(db: Db, original: &Original) -> Result<Vec<String>> {
    texts(db, "SELECT name FROM pragma_table_info(?1, 'main')", &original.name)
}

/// The rowid and the quoted columns of the copy's table, without those that the original generates.
fn columns_to_keep(db: Db, original: &Original) -> Result<Vec<String>> {
    let stored = present_columns(db, original)?;
    let generated = original_columns(original, GENERATED)?;
    let sql = "SELECT NOT wr FROM pragma_table_list(?1) WHERE schema = 'main'";
    let has_rowid = db.query_i64(sql, &[ValueRef::Text(&original.name)])? == Some(1);

    // Naming the rowid beside an INTEGER PRIMARY KEY does no harm: both have the same value.
    let names: Vec<&String> = stored.iter().chain(&generated).collect();
    let rowid = rowid_name(&names).filter(|_| has_rowid).map(str::to_owned);
    let given = stored.iter().filter(|name| !generated.contains(name)).map(|name| quoted(name));
    Ok(rowid.into_iter().chain(given).collect())
}

/// SQLite refuses to create a table with an unknown function or collation, but reads it from a schema.
fn original_columns(original: &Original, condition: &str) -> Result<Vec<String>> {
    let scratch = connection::in_memory()?;
    let db = Db::of(&scratch);
    db.execute_batch("CREATE TABLE stand_in (x); PRAGMA writable_schema = ON")?;
    db.execute(
        "UPDATE sqlite_schema SET name = ?1, tbl_name = ?1, sql = ?2",
        &[ValueRef::Text(&original.name), ValueRef::Text(&original.sql)],
    )?;
    db.execute_batch("PRAGMA writable_schema = RESET")?;
    texts(db, &format!("SELECT name FROM pragma_table_xinfo(?1) WHERE {condition}"), &original.name)
}

fn has_object(db: Db, kind: &str, name: &str) -> Result<bool> {
    let sql = "SELECT 1 FROM main.sqlite_schema WHERE type = ?1 AND name = ?2";
    Ok(db.query_i64(sql, &[ValueRef::Text(kind), ValueRef::Text(name)])?.is_some())
}

fn texts(db: Db, sql: &str, parameter: &str) -> Result<Vec<String>> {
    db.query_all(sql, &[ValueRef::Text(parameter)], |row| Ok(row.text(0)?.to_owned()))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
