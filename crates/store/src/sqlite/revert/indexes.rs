//! Finds the tables from which a virtual table, such as a full-text index, gets its content.
//!
//! It can name a table or a view in its option `content`, or triggers can fill it. All names here are in lower case.
//!
//! Left out: parsing a view. Every word of its text that names a table counts, so there may be too many sources.

use std::collections::BTreeSet;

use syncline_base::change::{Object, ObjectKind};
use syncline_base::sqlite_format::sql::{SqlToken, tokens};

use crate::sqlite::is_virtual_sql;

#[derive(Default)]
pub(super) struct IndexSources {
    pub tables: BTreeSet<String>,
    /// The views between those tables and the index.
    pub views: BTreeSet<String>,
}

impl IndexSources {
    pub fn of(index: &str, schema: &[&Object]) -> IndexSources {
        let mut sources = IndexSources::default();
        let mut pending = vec![index.to_owned()];
        while let Some(target) = pending.pop() {
            let names: BTreeSet<String> =
                schema.iter().flat_map(|object| direct_sources(&target, object)).collect();
            for object in schema {
                let name = object.name.to_ascii_lowercase();
                if !names.contains(&name) || name == index {
                    continue;
                }
                if object.kind == ObjectKind::Table {
                    sources.tables.insert(name);
                } else if object.kind == ObjectKind::View && sources.views.insert(name.clone()) {
                    pending.push(name);
                }
            }
        }
        sources
    }
}

/// The sources of `target` that the text of `object` shows.
fn direct_sources(target: &str, object: &Object) -> Vec<String> {
    let is_target = object.name.eq_ignore_ascii_case(target);
    match object.kind {
        ObjectKind::Trigger if writes_to(&object.sql, target) => {
            vec![object.table.to_ascii_lowercase()]
        }
        ObjectKind::View if is_target => tokens(&object.sql).filter_map(|it| name(&it)).collect(),
        ObjectKind::Table if is_target && is_virtual_sql(object) => {
            let words: Vec<_> = tokens(&object.sql).collect();
            let options = words.windows(3).filter(|it| it[0].is("content") && it[1].text == "=");
            options.filter_map(|it| name(&it[2])).collect()
        }
        _ => Vec::new(),
    }
}

/// SQLite allows no schema in front of the table that a trigger writes.
fn writes_to(trigger: &str, table: &str) -> bool {
    let words: Vec<_> = tokens(trigger).collect();
    words.windows(4).any(|it| {
        let is_written = it[2].is("INTO")
            || it[2].is("UPDATE")
            || (it[1].is("DELETE") && it[2].is("FROM"))
            || (it[0].is("UPDATE") && it[1].is("OR"));
        is_written && name(&it[3]).as_deref() == Some(table)
    })
}

fn name(token: &SqlToken<'_>) -> Option<String> {
    token.unquoted().map(|name| name.to_ascii_lowercase())
}
