//! Lists the constraints that can refuse a site's rows, with the statements that drop them.
//!
//! A message may name a partition's copy of a constraint, which can be dropped only where it was declared.

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::catalogue_sql::{column_names, qualified, table_name};
use super::session::{SyncSession, quote};
use crate::endpoint::Table;
use crate::endpoint::site::{Droppable, is_key};

/// `sql` is the table as SQL names it.
pub(super) fn of_table(
    session: &mut SyncSession,
    table: &Table,
    sql: &str,
) -> Result<Vec<Droppable>> {
    let mut found = unique_indexes(session, table)?;
    found.extend(checks_and_foreign_keys(session, table)?);
    for column in table.columns.iter().filter(|column| column.not_null) {
        let name = &column.name;
        let statement = format!("ALTER TABLE {sql} ALTER COLUMN {} DROP NOT NULL;", quoted(name));
        let constraint = format!("NOT NULL of {name}");
        found.push(Droppable {
            messages: messages("column", std::slice::from_ref(name), "23502"),
            not_null: Some(name.clone()),
            ..Droppable::new(&table.name, constraint, Some(statement), [])
        });
    }
    Ok(found)
}

fn unique_indexes(session: &mut SyncSession, table: &Table) -> Result<Vec<Droppable>> {
    let sql = format!(
        "SELECT x.relname::text, {}, {}, \
            (SELECT conname::text FROM pg_constraint WHERE conindid = x.oid AND contype IN ('u', 'x')), \
            EXISTS (SELECT FROM pg_constraint WHERE conindid = x.oid AND contype = 'f'), \
            ARRAY(SELECT p.relname::text FROM pg_partition_tree(x.oid) t JOIN pg_class p ON p.oid = t.relid), \
            {}, i.indisexclusion, i.indpred IS NULL AND i.indexprs IS NULL \
         FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid \
         WHERE (i.indisunique OR i.indisexclusion) AND NOT i.indisprimary AND NOT x.relispartition \
            AND {} = {} ORDER BY x.oid",
        qualified("x.oid"),
        qualified("i.indrelid"),
        column_names("i.indrelid", "i.indkey::int2[]", "k.place <= i.indnkeyatts"),
        table_name("i.indrelid"),
        quote(&table.name),
    );
    let mut found = Vec::new();
    for row in session.rows(&sql)? {
        let name: String = row.get(0);
        let is_exclusion: bool = row.get(7);
        let is_plain: bool = row.get(8);
        if is_plain && !is_exclusion && is_key(table, &row.get::<_, Vec<String>>(6)) {
            continue;
        }
        let drop = match row.get::<_, Option<&str>>(3) {
            Some(constraint) => {
                format!(
                    "ALTER TABLE {} DROP CONSTRAINT {}",
                    row.get::<_, &str>(2),
                    quoted(constraint)
                )
            }
            None => format!("DROP INDEX {}", row.get::<_, &str>(1)),
        };
        let is_referenced: bool = row.get(4);
        let statement = if is_referenced { format!("{drop} CASCADE;") } else { format!("{drop};") };
        let (kind, state) =
            if is_exclusion { ("exclusion constraint", "23P01") } else { ("unique key", "23505") };
        let mut index =
            Droppable::new(&table.name, format!("the {kind} {name}"), Some(statement), []);
        index.remedy.advice =
            is_referenced.then(|| "This also drops the foreign keys that refer to it.".to_owned());
        index.messages = messages("constraint", &[vec![name], row.get(5)].concat(), state);
        found.push(index);
    }
    Ok(found)
}

/// Includes the foreign keys that refer to the table, because they hold its deletes.
fn checks_and_foreign_keys(session: &mut SyncSession, table: &Table) -> Result<Vec<Droppable>> {
    let sql = format!(
        "SELECT f.conname::text, {owner}, {}, f.contype = 'f', \
            ARRAY(WITH RECURSIVE copies AS (SELECT f.oid, f.conname UNION ALL \
                SELECT p.oid, p.conname FROM pg_constraint p JOIN copies ON p.conparentid = copies.oid) \
                SELECT conname::text FROM copies) \
         FROM pg_constraint f WHERE f.contype IN ('c', 'f') AND f.conrelid <> 0 AND f.conparentid = 0 \
            AND f.coninhcount = 0 AND {} IN ({owner}, {}) ORDER BY f.oid",
        qualified("f.conrelid"),
        quote(&table.name),
        table_name("f.confrelid"),
        owner = table_name("f.conrelid"),
    );
    let mut found = Vec::new();
    for row in session.rows(&sql)? {
        let name: &str = row.get(0);
        let owner: &str = row.get(1);
        let is_foreign_key: bool = row.get(3);
        let statement =
            format!("ALTER TABLE {} DROP CONSTRAINT {};", row.get::<_, &str>(2), quoted(name));
        let (kind, state) =
            if is_foreign_key { ("foreign key", "23503") } else { ("check", "23514") };
        let mut constraint =
            Droppable::new(owner, format!("the {kind} {name}"), Some(statement), []);
        let names: Vec<String> = row.get(4);
        constraint.messages = messages("constraint", &names, state);
        if is_foreign_key {
            // Two children may use the same name, so the longer match decides between them.
            let child = owner.rsplit('.').next().unwrap_or(owner);
            constraint.messages.extend([
                vec![format!("on table \"{child}\""), format!("constraint \"{name}\"")],
                vec![format!(" by {name}, and would be changed")],
            ]);
        }
        found.push(constraint);
    }
    Ok(found)
}

/// An English message has `noun` before the name. A translated one is recognized by its SQLSTATE, unless that was cut off.
fn messages(noun: &str, names: &[String], state: &str) -> Vec<Vec<String>> {
    let mut messages = Vec::new();
    for name in names {
        messages.push(vec![format!("{noun} \"{name}\"")]);
        for (open, close) in [("\"", "\""), ("»", "«"), ("«", "»"), ("« ", " »")] {
            messages.push(vec![format!("{open}{name}{close}"), state.to_owned()]);
        }
    }
    messages
}
