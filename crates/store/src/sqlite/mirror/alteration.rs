//! Decides whether a table can take a new definition in place.
//!
//! The mirror sees two definitions, and not the statements between them. A step only replaces the table's text, so it
//! is safe if the stored records and keys mean the same under both. The rows are compared afterwards in any case.

use std::ffi::{CStr, CString};
use std::ptr;

use rusqlite::ffi;
use syncline_base::change::{Column, TableShape, Value, ValueRef};
use syncline_base::error::Result;

use crate::sqlite::raw::Db;
use crate::sqlite::schema::defaults::{declared_defaults, value_if_added};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Alteration {
    /// A name, a CHECK or a foreign key has changed, or columns were added.
    KeepsRecords,
    DropsColumn(String),
}

/// A table in some database.
#[derive(Clone, Copy)]
pub(super) struct Definition<'a> {
    pub db: Db,
    pub shape: &'a TableShape,
}

/// All that a column's stored values and index entries depend on, which its name does not.
#[derive(PartialEq)]
struct ColumnForm {
    nameless: Column,
    default: String,
    collation: Vec<u8>,
    /// Its place in each PRIMARY KEY and UNIQUE constraint.
    keys: Vec<String>,
}

/// None if the table must be dropped and created.
pub(super) fn between(old: Definition<'_>, new: Definition<'_>) -> Result<Option<Alteration>> {
    let flags = |shape: &TableShape| (shape.without_rowid, shape.strict, shape.autoincrement);
    let old_columns = &old.shape.columns;
    let new_columns = &new.shape.columns;
    // SQLite does not report the expression of a generated column.
    let has_generated = old_columns.iter().chain(new_columns).any(|column| !column.is_stored());
    if has_generated || flags(old.shape) != flags(new.shape) {
        return Ok(None);
    }
    let mut old_forms = old.forms()?;
    let new_forms = new.forms()?;

    let is_gone = |column: &Column| new_columns.iter().all(|other| other.name != column.name);
    if old_columns.len() == new_columns.len() + 1 {
        let dropped = old_columns.iter().position(is_gone).expect("names are unique");
        old_forms.remove(dropped);
        let kept = old_columns.iter().filter(|column| !is_gone(column));
        let is_rest_equal = kept.eq(new_columns) && old_forms == new_forms;
        return Ok(
            is_rest_equal.then(|| Alteration::DropsColumn(old_columns[dropped].name.clone()))
        );
    }

    if !new_forms.starts_with(&old_forms) {
        return Ok(None);
    }
    for (added, form) in new_forms.iter().enumerate().skip(old_forms.len()) {
        let value = value_if_added(new.shape, added, &form.default)?;
        let has_value = value.is_some_and(|value| value != Value::Null || !form.nameless.notnull);
        if !has_value || form.nameless.pk > 0 || !form.keys.is_empty() {
            return Ok(None);
        }
    }
    // With more renames, a name could pass to another column while an index on that name stays.
    let most_renames = usize::from(old_columns.len() == new_columns.len());
    let renamed = old_columns.iter().zip(new_columns).filter(|(was, is)| was.name != is.name);
    Ok((renamed.count() <= most_renames).then_some(Alteration::KeepsRecords))
}

impl Definition<'_> {
    fn forms(self) -> Result<Vec<ColumnForm>> {
        let mut forms = Vec::new();
        for (column, default) in
            self.shape.columns.iter().zip(declared_defaults(self.db, self.shape)?)
        {
            forms.push(ColumnForm {
                nameless: Column { name: String::new(), ..column.clone() },
                default,
                collation: self.collation(column)?,
                keys: Vec::new(),
            });
        }
        // The index of a constraint is called sqlite_autoindex_TABLE_NUMBER.
        let sql = "SELECT i.cid, concat_ws(' ', substr(l.name, length(?1) + 19), l.origin, i.seqno, i.\"desc\", i.coll) \
                   FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') i \
                   WHERE l.origin <> 'c' AND i.key AND i.cid >= 0 ORDER BY 2";
        self.db.query(sql, &[ValueRef::Text(&self.shape.name)], |row| {
            forms[row.i64(0) as usize].keys.push(row.text(1)?.to_owned());
            Ok(())
        })?;
        Ok(forms)
    }

    fn collation(self, column: &Column) -> Result<Vec<u8>> {
        let table = CString::new(self.shape.name.as_str()).expect("SQLite has parsed the name");
        let column = CString::new(column.name.as_str()).expect("SQLite has parsed the name");
        let mut name = ptr::null();
        // SAFETY: the names are NUL-terminated, and the outputs that are not wanted may be null.
        let code = unsafe {
            ffi::sqlite3_table_column_metadata(
                self.db.0,
                c"main".as_ptr(),
                table.as_ptr(),
                column.as_ptr(),
                ptr::null_mut(),
                &raw mut name,
                ptr::null_mut(),
                ptr::null_mut(),
                ptr::null_mut(),
            )
        };
        if code != ffi::SQLITE_OK {
            return Err(self.db.error(code));
        }
        // SAFETY: after a success it is a NUL-terminated name, which lives until the next call.
        Ok(unsafe { CStr::from_ptr(name) }.to_bytes().to_ascii_uppercase())
    }
}
