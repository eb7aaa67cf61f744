//! The unique keys and foreign keys that a table can do without while it is loaded, and their statements.
//!
//! A constraint is stored in the sync's state meanwhile. So it holds names and choices, and never SQL.

use serde::{Deserialize, Serialize};

use super::super::{Engine, ForeignKey, Table};
use super::definition::actions;
use super::tokens::{name, names, table_name, tokenize};
use super::{ConstraintKind, TableDefinition, are_same};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Constraint {
    pub table: String,
    pub name: String,
    pub kind: ConstraintKind,
    columns: Vec<String>,
    reference: Option<Referenced>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Referenced {
    parent: String,
    columns: Vec<String>,
    /// They are parsed again before they are used.
    actions: Vec<String>,
    is_deferred: bool,
}

impl Constraint {
    /// The foreign keys, and the unique keys other than [`Table::key`], of a server's table with its DDL. A table
    /// without a key has none, because its rows may be matched by a unique key.
    pub fn all_of(table: &Table) -> Vec<Constraint> {
        let Some(definition) = TableDefinition::of(table) else { return Vec::new() };
        let constraint = |columns: &[String], reference: Option<Referenced>| {
            let named = definition.named(reference.is_some(), columns)?;
            // A deferrable unique key stays, because `add_statement` would make it an immediate one.
            let is_restorable = reference.is_some() || named.timing.is_empty();
            let (table, name) = (table.name.clone(), named.name.clone());
            let columns = columns.to_vec();
            is_restorable.then_some(Constraint {
                table,
                name,
                kind: named.kind,
                columns,
                reference,
            })
        };
        // Of several constraints on the same columns, the names could be mixed up.
        let is_alone = |is_foreign: bool, columns: &[String]| {
            let named = definition
                .named
                .iter()
                .filter(|it| (it.kind == ConstraintKind::Foreign) == is_foreign);
            named.filter(|it| are_same(&it.columns, columns)).count() == 1
        };
        let foreign =
            table.foreign_keys.iter().filter(|key| is_alone(true, &key.columns)).filter_map(
                |key| {
                    let declared = definition.reference(&key.columns)?;
                    let reference = Referenced {
                        parent: key.parent.clone(),
                        columns: key.parent_columns.clone(),
                        actions: declared.actions.clone(),
                        is_deferred: declared.is_deferred,
                    };
                    // MySQL's parent in another database has a name that no statement here can spell.
                    constraint(&key.columns, Some(reference))
                        .filter(|_| definition.engine != Engine::Mysql || !key.parent.contains('.'))
                },
            );
        let unique =
            table.unique.iter().filter(|key| !table.key.is_empty() && is_alone(false, key));
        foreign.chain(unique.filter_map(|key| constraint(key, None))).collect()
    }

    /// The foreign keys that PostgreSQL has not checked against the table's older rows.
    pub fn unvalidated(table: &Table) -> Vec<Constraint> {
        let Some(definition) = TableDefinition::of(table) else { return Vec::new() };
        let is_unvalidated = |it: &Constraint| {
            let declared = it.parent().and(definition.reference(&it.columns));
            declared.is_some_and(|it| it.is_unvalidated)
        };
        Constraint::all_of(table).into_iter().filter(is_unvalidated).collect()
    }

    pub fn is(&self, key: &ForeignKey) -> bool {
        key.columns == self.columns && Some(&*key.parent) == self.parent()
    }

    pub fn is_in(&self, table: &Table) -> bool {
        match &self.reference {
            None => table.keys().any(|key| *key == self.columns),
            Some(_) => table.foreign_keys.iter().any(|key| self.is(key)),
        }
    }

    /// Whether the table has a constraint of this kind on these columns.
    pub fn has_columns_in(&self, table: &Table) -> bool {
        match &self.reference {
            None => table.keys().any(|key| are_same(key, &self.columns)),
            Some(_) => table.foreign_keys.iter().any(|key| are_same(&key.columns, &self.columns)),
        }
    }

    pub fn parent(&self) -> Option<&str> {
        self.reference.as_ref().map(|to| &*to.parent)
    }

    pub fn on_table(self, table: &str) -> Constraint {
        Constraint { table: table.into(), ..self }
    }

    pub fn drop_statement(&self, engine: Engine) -> String {
        let (table, own) = (table_name(&self.table, engine), name(&self.name, engine));
        match (engine, self.kind) {
            (Engine::Mysql, ConstraintKind::Foreign) => {
                format!("ALTER TABLE {table} DROP FOREIGN KEY {own}")
            }
            (Engine::Mysql, _) => format!("ALTER TABLE {table} DROP INDEX {own}"),
            (_, ConstraintKind::UniqueIndex) => match self.table.split_once('.') {
                Some((schema, _)) => format!("DROP INDEX {}.{own}", name(schema, engine)),
                None => format!("DROP INDEX {own}"),
            },
            _ => format!("ALTER TABLE {table} DROP CONSTRAINT {own}"),
        }
    }

    pub fn add_statement(&self, engine: Engine) -> String {
        let (table, own) = (table_name(&self.table, engine), name(&self.name, engine));
        let columns = names(&self.columns, engine);
        let Some(to) = &self.reference else {
            return match self.kind {
                ConstraintKind::UniqueIndex => {
                    format!("CREATE UNIQUE INDEX {own} ON {table} ({columns})")
                }
                _ => format!("ALTER TABLE {table} ADD CONSTRAINT {own} UNIQUE ({columns})"),
            };
        };
        let stored = tokenize(&to.actions.join(" "), Engine::Postgres).unwrap_or_default();
        let clause = reference_clause(
            &self.columns,
            (&to.parent, &to.columns),
            &actions(&stored),
            to.is_deferred,
            engine,
        );
        format!("ALTER TABLE {table} ADD CONSTRAINT {own} {clause}")
    }

    /// The condition for the rows that have no parent, or that share their unique value with another row.
    pub fn violation(&self, engine: Engine) -> String {
        let table = table_name(&self.table, engine);
        let Some(to) = &self.reference else {
            let (own, other) =
                (list(&self.columns, "", engine), list(&self.columns, "_syncline_other.", engine));
            return format!(
                "({own}) IN (SELECT {other} FROM {table} _syncline_other GROUP BY {other} HAVING count(*) > 1)"
            );
        };
        let (mut filled, mut equal) = (String::new(), Vec::new());
        for (own, parent) in self.columns.iter().zip(&to.columns) {
            let own = format!("{table}.{}", name(own, engine));
            filled += &format!("{own} IS NOT NULL AND ");
            equal.push(format!("_syncline_other.{} = {own}", name(parent, engine)));
        }
        let parent = table_name(&to.parent, engine);
        format!(
            "{filled}NOT EXISTS (SELECT 1 FROM {parent} _syncline_other WHERE {})",
            equal.join(" AND ")
        )
    }
}

/// The FOREIGN KEY clause. In PostgreSQL it can always be deferred, so that a batch may bring rows in any order.
pub(super) fn reference_clause(
    columns: &[String],
    (parent, referenced): (&str, &[String]),
    actions: &[String],
    is_deferred: bool,
    to: Engine,
) -> String {
    let (columns, parent) = (names(columns, to), table_name(parent, to));
    let referenced = match referenced {
        [] => String::new(),
        _ => format!(" ({})", names(referenced, to)),
    };
    let actions = String::from_iter(actions.iter().map(|it| format!(" {it}")));
    let timing = match to {
        Engine::Postgres | Engine::Sqlite if is_deferred => " DEFERRABLE INITIALLY DEFERRED",
        Engine::Postgres => " DEFERRABLE",
        Engine::Mysql | Engine::Sqlite => "",
    };
    format!("FOREIGN KEY ({columns}) REFERENCES {parent}{referenced}{actions}{timing}")
}

fn list(columns: &[String], prefix: &str, engine: Engine) -> String {
    columns
        .iter()
        .map(|column| format!("{prefix}{}", name(column, engine)))
        .collect::<Vec<_>>()
        .join(", ")
}
