//! Describes tables from `information_schema`.
//!
//! Its catalogue shows each user only what that user has some right to, and is asked once for all tables. Names
//! of its columns are given in SQL, because servers differ in their case.
//!
//! Left out: views and sequences, indexes of expressions and of beginnings of values (they are no keys), and
//! tables of other databases than the URL's.

use std::collections::{HashMap, HashSet};

use syncline_base::error::Result;

use super::declared::{Declared, quoted};
use super::references;
use super::session::MysqlSession;
use crate::endpoint::ddl::MYSQL;
use crate::endpoint::table::OldForm;
use crate::endpoint::{Column, ForeignKey, Skipped, SkippedKind, Table, Type};

pub(super) type TextRow = Vec<Option<String>>;

pub(super) fn field(line: &TextRow, i: usize) -> String {
    line[i].clone().unwrap_or_default()
}

pub(super) fn fields(lines: &[TextRow], i: usize) -> Vec<String> {
    lines.iter().map(|line| field(line, i)).collect()
}

/// The lines of each table, whose name is the first field.
fn by_table(lines: Vec<TextRow>) -> HashMap<String, Vec<TextRow>> {
    let mut tables: HashMap<String, Vec<TextRow>> = HashMap::new();
    for line in lines {
        tables.entry(field(&line, 0)).or_default().push(line);
    }
    tables
}

pub(super) const TABLES: &str = "SELECT table_name, table_rows, data_length FROM information_schema.tables \
    WHERE table_schema = DATABASE() AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') \
    AND table_name NOT LIKE '\\_syncline\\_%' ORDER BY table_name";

const COLUMNS: &str = "SELECT table_name, column_name, column_type, collation_name, is_nullable, extra, \
    character_maximum_length, numeric_precision, numeric_scale FROM information_schema.columns \
    WHERE table_schema = DATABASE() ORDER BY table_name, ordinal_position";

/// MariaDB's JSON is a LONGTEXT with this check. (That it is the column's own, `level`, is told from 10.5.10 on.)
const DOCUMENTS: &str = "SELECT table_name, constraint_name FROM information_schema.check_constraints \
    WHERE constraint_schema = DATABASE() AND check_clause = concat('json_valid(`', constraint_name, '`)')";

pub(super) const UNIQUE: &str = "SELECT table_name, index_name, column_name, sub_part FROM information_schema.statistics \
    WHERE table_schema = DATABASE() AND non_unique = 0 \
    ORDER BY table_name, index_name, seq_in_index";

const TRIGGERS: &str = "SELECT event_object_table, trigger_name FROM information_schema.triggers \
    WHERE event_object_schema = DATABASE() ORDER BY event_object_table, trigger_name";

/// All tables but ours.
pub(super) fn tables(session: &mut MysqlSession) -> Result<Vec<Table>> {
    // The names come first. Otherwise, a table that another session creates meanwhile would appear without columns.
    let listed = session.texts(TABLES, &[])?;
    let mut columns = by_table(session.texts(COLUMNS, &[])?);
    let documents: HashSet<(String, String)> = match session.server().is_maria {
        true => session.texts(DOCUMENTS, &[])?.iter().map(|l| (field(l, 0), field(l, 1))).collect(),
        false => HashSet::new(),
    };
    let mut unique = by_table(session.texts(UNIQUE, &[])?);
    let mut foreign: HashMap<String, Vec<ForeignKey>> = HashMap::new();
    for reference in references::all(session)? {
        foreign.entry(reference.table).or_default().push(reference.key);
    }
    let mut triggers = by_table(session.texts(TRIGGERS, &[])?);
    let mut tables = Vec::new();
    for line in listed {
        let name = field(&line, 0);
        let is_document = |column: &str| documents.contains(&(name.clone(), column.to_owned()));
        let of_table = columns.remove(&name).unwrap_or_default();
        let columns: Vec<Column> = of_table.iter().map(|line| column(line, is_document)).collect();
        let keys = unique_keys(unique.remove(&name).unwrap_or_default());
        let (key, unique) = chosen(&columns, keys);
        let triggers = triggers.remove(&name).unwrap_or_default();
        tables.push(Table {
            columns,
            key,
            unique,
            foreign_keys: foreign.remove(&name).unwrap_or_default(),
            triggers: triggers.iter().map(|line| field(line, 1)).collect(),
            rows: field(&line, 1).parse().ok(),
            bytes: field(&line, 2).parse().ok(),
            made_by: Vec::new(),
            details: None,
            name,
        });
    }
    Ok(tables)
}

pub(super) fn skipped(session: &mut MysqlSession) -> Result<Vec<Skipped>> {
    let sql = "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() \
        AND table_type = 'VIEW' AND table_name NOT LIKE '\\_syncline\\_%' ORDER BY table_name";
    let view = |line: &TextRow| Skipped { name: field(line, 0), kind: SkippedKind::View };
    Ok(session.texts(sql, &[])?.iter().map(view).collect())
}

fn column(line: &TextRow, is_document: impl Fn(&str) -> bool) -> Column {
    let (name, column_type, extra) = (field(line, 1), field(line, 2), field(line, 5));
    let declared = match &line[3] {
        // MySQL's has no collation: it keeps documents, and not their text.
        Some(collation) if is_document(&name) => format!("json COLLATE {collation}"),
        Some(collation) => format!("{column_type} COLLATE {collation}"),
        None => column_type,
    };
    let parts = Declared::of(&declared);
    let is_decimal = parts.word == "decimal" || parts.word == "bigint" && parts.is_unsigned;
    let number = |i| field(line, i).parse::<u32>().ok();
    Column {
        kind: parts.kind(),
        not_null: field(line, 4) == "NO",
        generated: is_generated(&extra),
        folds_case: parts.is_text() && !parts.is_exact(),
        size: if is_decimal { number(7) } else { number(6) },
        scale: if is_decimal { number(8) } else { None },
        old_form: (parts.word == "double" && parts.scale.is_some()).then_some(OldForm::Obsolete),
        name,
        declared,
    }
}

/// Whether the server computes the column, by its EXTRA. MySQL writes DEFAULT_GENERATED where only the default is an
/// expression: `DEFAULT CURRENT_TIMESTAMP`.
fn is_generated(extra: &str) -> bool {
    ["VIRTUAL GENERATED", "STORED GENERATED", "PERSISTENT"].iter().any(|word| extra.contains(word))
}

struct Unique {
    columns: Vec<String>,
    is_primary: bool,
}

/// The unique indexes that cover whole columns.
fn unique_keys(lines: Vec<TextRow>) -> Vec<Unique> {
    let indexes = lines.chunk_by(|a, b| a[1] == b[1]);
    let whole = indexes.filter(|key| key.iter().all(|line| line[2].is_some() && line[3].is_none()));
    whole
        .map(|key| Unique { columns: fields(key, 2), is_primary: field(&key[0], 1) == "PRIMARY" })
        .collect()
}

/// The key by which rows are told apart, and the others.
fn chosen(columns: &[Column], keys: Vec<Unique>) -> (Vec<String>, Vec<Vec<String>>) {
    let not_null = |name: &String| columns.iter().any(|c| c.name == *name && c.not_null);
    let whole = keys.iter().filter(|key| key.columns.iter().all(not_null));
    let chosen = whole.min_by_key(|key| (!key.is_primary, key.columns.len()));
    let key = chosen.map(|key| key.columns.clone()).unwrap_or_default();
    let others = keys.into_iter().map(|key| key.columns).filter(|other| *other != key).collect();
    (key, others)
}

/// Whether the referential action in this field changes the child rows.
fn cascades(line: &TextRow, i: usize) -> bool {
    matches!(line[i].as_deref(), Some("CASCADE" | "SET NULL" | "SET DEFAULT"))
}

/// The table with its DDL. Its `tinyint(1)` columns are booleans if no row says otherwise.
pub(super) fn detailed(session: &mut MysqlSession, mut table: Table) -> Result<Table> {
    let name = quoted(&table.name);
    let made = session.texts(&format!("SHOW CREATE TABLE {name}"), &[])?;
    table.made_by = made.iter().map(|line| format!("{MYSQL}{}", field(line, 1))).collect();
    for column in table.columns.iter_mut().filter(|column| column.declared == "tinyint(1)") {
        let own = quoted(&column.name);
        let sql = format!("SELECT EXISTS (SELECT 1 FROM {name} WHERE {own} NOT IN (0, 1))");
        let others = session.texts(&sql, &[])?;
        if others.iter().all(|line| field(line, 0) == "0") {
            column.kind = Type::Boolean;
        }
    }
    Ok(table)
}

/// The columns of a table that hold values of their own, also invisible ones.
pub(super) fn stored_columns(session: &mut MysqlSession, table: &str) -> Result<Vec<String>> {
    let sql = "SELECT column_name, extra FROM information_schema.columns \
        WHERE table_schema = DATABASE() AND table_name = ? \
        ORDER BY ordinal_position";
    let columns = session.texts(sql, &[table])?;
    let stored = columns.iter().filter(|line| !is_generated(&field(line, 1)));
    Ok(stored.map(|line| field(line, 0)).collect())
}

/// Tables whose engine knows no transactions.
pub(super) fn without_transactions(session: &mut MysqlSession) -> Result<Vec<(String, String)>> {
    let sql = "SELECT t.table_name, t.engine FROM information_schema.tables t \
        JOIN information_schema.engines e ON e.engine = t.engine \
        WHERE t.table_schema = DATABASE() AND t.table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') \
        AND e.transactions <> 'YES' ORDER BY t.table_name";
    Ok(session.texts(sql, &[])?.iter().map(|l| (field(l, 0), field(l, 1))).collect())
}

/// A foreign key of some table that refers to the table asked about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Referrer {
    /// The constraint's name.
    pub name: String,
    /// The table, with its database, as SQL writes it.
    pub child: String,
    /// Its name, with its database only if that is another one.
    pub child_name: String,
    /// Whether that is the table itself.
    pub is_itself: bool,
    pub columns: Vec<String>,
    pub parent_columns: Vec<String>,
    /// A delete of the parent changes the children.
    pub cascades_deletes: bool,
    /// So does a change of the columns that they refer to.
    pub cascades_updates: bool,
}

/// The foreign keys that refer to a table.
pub(super) fn referrers(session: &mut MysqlSession, table: &str) -> Result<Vec<Referrer>> {
    let sql = "SELECT k.table_schema, k.table_name, k.constraint_name, k.column_name, \
        k.referenced_column_name, r.delete_rule, r.update_rule, k.table_schema = DATABASE() \
        FROM information_schema.key_column_usage k JOIN information_schema.referential_constraints r \
        ON r.constraint_schema = k.constraint_schema AND r.constraint_name = k.constraint_name \
        AND r.table_name = k.table_name \
        WHERE k.referenced_table_schema = DATABASE() AND k.referenced_table_name = ? \
        ORDER BY k.table_schema, k.table_name, k.constraint_name, k.ordinal_position";
    let referrer = |key: &[TextRow]| Referrer {
        name: field(&key[0], 2),
        child: format!("{}.{}", quoted(&field(&key[0], 0)), quoted(&field(&key[0], 1))),
        child_name: match field(&key[0], 7) == "1" {
            true => field(&key[0], 1),
            false => format!("{}.{}", field(&key[0], 0), field(&key[0], 1)),
        },
        is_itself: field(&key[0], 1) == table && field(&key[0], 7) == "1",
        columns: fields(key, 3),
        parent_columns: fields(key, 4),
        cascades_deletes: cascades(&key[0], 5),
        cascades_updates: cascades(&key[0], 6),
    };
    Ok(session.texts(sql, &[table])?.chunk_by(|a, b| a[..3] == b[..3]).map(referrer).collect())
}

#[cfg(test)]
mod tests {
    use super::is_generated;

    /// What MySQL 8 and MariaDB write in EXTRA.
    #[test]
    fn a_default_that_is_computed_makes_no_generated_column() {
        for stored in ["", "auto_increment", "DEFAULT_GENERATED", "INVISIBLE"] {
            assert!(!is_generated(stored), "{stored}");
        }
        assert!(!is_generated("DEFAULT_GENERATED on update CURRENT_TIMESTAMP"));
        for computed in ["VIRTUAL GENERATED", "STORED GENERATED", "STORED GENERATED INVISIBLE"] {
            assert!(is_generated(computed), "{computed}");
        }
    }
}
