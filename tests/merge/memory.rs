//! Tables in memory, with a fixed schema:
//!
//! ```text
//! customer (id, name, mail UNIQUE, stock sum, note versions, tags expression, origin), CHECK (stock >= 0)
//! visit    (id, customer -> customer, slot, day, UNIQUE (slot, day))
//! counter  (id, hits sum)
//! ```
//!
//! No client updates `origin`, so it names a row through all changes of its key.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::change::affinity::Affinity;
use crate::change::identity::{Collation, Identity, IdentityColumn};
use crate::change::layout::{Layout, SYSTEM_TABLES};
use crate::change::{Object, ObjectKind, SchemaStep, Value};
use crate::error::Result;
use crate::merge::state::WRITERS;
use crate::merge::tables::{Tables, Values, refusal};

pub const NAMES: [&str; 3] = ["customer", "visit", "counter"];
pub const CUSTOMER: usize = 0;
pub const VISIT: usize = 1;
pub const COUNTER: usize = 2;

/// Columns of a customer.
pub const NAME: usize = 1;
pub const STOCK: usize = 3;
pub const NOTE: usize = 4;
pub const TAGS: usize = 5;
pub const ORIGIN: usize = 6;

/// The user's rows by table and id. All their values are integers, and 0 stands for "no mail".
pub type Rows = BTreeMap<(usize, i64), Vec<i64>>;

type Key = (i64, Option<Vec<u8>>);
type Table = BTreeMap<Key, Values>;

/// Copies share a table until one of them writes it.
#[derive(Clone)]
pub struct Memory(Vec<(Arc<Layout>, Arc<Table>)>);

pub fn number(value: &Value) -> i64 {
    if let Value::Integer(number) = value { *number } else { 0 }
}

pub fn values(table: usize, row: &[i64]) -> Values {
    row.iter()
        .enumerate()
        .map(
            |(i, n)| {
                if (table, i, *n) == (CUSTOMER, 2, 0) { Value::Null } else { Value::Integer(*n) }
            },
        )
        .collect()
}

/// The expression of `tags`. It tells its arguments apart.
pub fn fold(older: i64, newer: i64) -> i64 {
    (older * 31 + newer) % 1_000_003
}

fn key(row: &[Value]) -> Key {
    (number(&row[0]), if let Value::Blob(bytes) = &row[0] { Some(bytes.clone()) } else { None })
}

/// A column that holds the keys of `table`.
fn identity(table: &str, place: usize) -> Identity {
    let column = IdentityColumn { place, affinity: Affinity::Blob, collation: Collation::Binary };
    Identity { name: table.into(), table: table.into(), columns: vec![column] }
}

impl Memory {
    pub fn new(rows: &Rows) -> Memory {
        let layout = |name: &str, columns: &str| Layout {
            name: name.into(),
            columns: columns.split(' ').map(Into::into).collect(),
            key: vec![0],
            identities: vec![identity(name, 0)],
            ..Layout::default()
        };
        let users = [
            Layout {
                unique: vec![vec![2]],
                is_parent: true,
                ..layout("customer", "id name mail stock note tags origin")
            },
            Layout {
                unique: vec![vec![2, 3]],
                parents: vec![("customer".into(), Some(1))],
                references: vec![identity("customer", 1)],
                ..layout("visit", "id customer slot day")
            },
            layout("counter", "id hits"),
        ];
        let all = users.into_iter().chain(SYSTEM_TABLES.map(|name| layout(name, "key value")));
        let mut memory = Memory(all.map(|layout| (Arc::new(layout), Arc::default())).collect());
        rows.iter().for_each(|((table, _), row)| {
            memory.put(NAMES[*table], None, Some(&values(*table, row))).unwrap()
        });
        memory
    }

    fn place(&self, table: &str) -> usize {
        self.0.iter().position(|(layout, _)| layout.name == table).expect(table)
    }

    pub fn table(&self, name: &str) -> &Table {
        &self.0[self.place(name)].1
    }

    pub fn note(&self, key: i64) -> Option<Vec<u8>> {
        let Value::Blob(bytes) = &self.table(WRITERS).get(&(key, None))?[1] else { unreachable!() };
        Some(bytes.clone())
    }

    pub fn rows(&self) -> Rows {
        (0..3)
            .flat_map(|table| {
                self.0[table]
                    .1
                    .iter()
                    .map(move |(key, row)| ((table, key.0), row.iter().map(number).collect()))
            })
            .collect()
    }
}

impl Tables for Memory {
    fn layout(&mut self, table: &str) -> Result<Option<Arc<Layout>>> {
        Ok(Some(self.0[self.place(table)].0.clone()))
    }

    fn get(&mut self, table: &str, wanted: &[Value]) -> Result<Option<Values>> {
        Ok(self.table(table).get(&key(wanted)).cloned())
    }

    fn find(&mut self, table: &str, wanted: &[Value]) -> Result<Option<Values>> {
        self.get(table, wanted)
    }

    fn scan(&mut self, table: &str, after: Option<&[Value]>, limit: usize) -> Result<Vec<Values>> {
        let after = after.map(key);
        Ok(self
            .table(table)
            .iter()
            .filter(|(key, _)| Some(*key) > after.as_ref())
            .take(limit)
            .map(|(_, row)| row.clone())
            .collect())
    }

    fn put(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        let (place, old) = (self.place(table), before.map(key));
        let (layout, rows) = &mut self.0[place];
        if let Some(new) = after {
            let collides = |row: &Values| {
                [&layout.key]
                    .into_iter()
                    .chain(&layout.unique)
                    .any(|it| it.iter().all(|i| row[*i] == new[*i] && new[*i] != Value::Null))
            };
            if rows.iter().any(|(key, row)| Some(key) != old.as_ref() && collides(row))
                || (place == CUSTOMER && number(&new[3]) < 0)
            {
                return Err(refusal("a constraint failed"));
            }
        }
        let rows = Arc::make_mut(rows);
        let removed = old.and_then(|key| rows.remove(&key));
        assert!(
            removed.as_deref() == before || (place > COUNTER && removed.is_some()),
            "{table}: {removed:?} is not {before:?}"
        );
        rows.extend(after.map(|row| (key(row), row.to_vec())));
        Ok(())
    }

    fn put_back(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        self.put(table, before, after)
    }

    fn keeps_references(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<bool> {
        let id = match (self.place(table), before, after) {
            (CUSTOMER, Some(customer), _) => &customer[..1],
            (VISIT, _, Some(visit)) => &visit[1..2],
            _ => return Ok(true),
        };
        Ok(self.0[CUSTOMER].1.contains_key(&key(id))
            || self.0[VISIT].1.values().all(|visit| visit[1] != id[0]))
    }

    fn objects(&self) -> Vec<Object> {
        self.0
            .iter()
            .map(|(it, _)| Object {
                kind: ObjectKind::Table,
                name: it.name.clone(),
                table: it.name.clone(),
                sql: String::new(),
            })
            .collect()
    }

    fn evaluate(&mut self, _: &str, older: &Value, newer: &Value) -> Result<Value> {
        Ok(Value::Integer(fold(number(older), number(newer))))
    }

    fn replace_setting(&mut self, _: &str, _: i64) -> Result<i64> {
        Ok(0)
    }

    fn defaults(&mut self, _: &str, _: bool) -> Result<Values> {
        unreachable!("the schema is fixed")
    }

    fn change_schema(&mut self, _: &SchemaStep) -> Result<()> {
        unreachable!("the schema is fixed")
    }

    fn table_with_orphans(&mut self, _: &[&str], _: bool) -> Result<Option<String>> {
        unreachable!("the schema is fixed")
    }

    fn rows_digest(&mut self, _: &str) -> Option<u128> {
        unreachable!("the schema is fixed")
    }

    fn column_names(&mut self, _: &Object) -> Result<Vec<String>> {
        unreachable!("the schema is fixed")
    }

    fn appended_column_by_letters(&mut self, _: &Object, _: &Object) -> Option<String> {
        unreachable!("the schema is fixed")
    }

    fn appended_column(&mut self, _: &Object, _: &Object) -> Option<String> {
        unreachable!("the schema is fixed")
    }
}
