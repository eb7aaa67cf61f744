//! Rows that refer to each other, where B enforces foreign keys.
//!
//! ```text
//!   department 1 ── head ─────────▶ employee 7        1  department 1, head NULL
//!        ▲                              │             2  employee 7, department 1
//!        └───────────── department ─────┘             3  department 1, head 7
//! ```
//!
//! A reference is open while a table is written if the row that it leads to may come later: in the same table, or in one
//! whose turn comes later. Rows are written as they are until B refuses some for that reason. From then on a row that
//! B lacks is written without its open references, and completed when all that it may refer to has been written; a row
//! that B has stays as it is until then. So every row is written twice at most, in whatever order their keys come.
//!
//! A column that takes no NULL holds the row's own key meanwhile, if it refers to its own table. Tables are written in
//! such an order that other references that take no NULL are not open.
//!
//! # What is left out
//!
//! Two tables that refer to each other by columns neither of which takes a NULL. See `write::blocked::cycle`.

use std::rc::Rc;

use syncline_base::change::Value;
use syncline_base::error::Result;

use crate::endpoint::order::parents_first;
use crate::endpoint::{Engine, ForeignKey, Plan, Row, Table, canon};

use super::parents::place_of;
use crate::compare::work::{FlaggedSink, Spool};
use crate::pair::Pair;

/// Parents first. In a cycle, the table whose references are nullable goes first.
pub(crate) fn write_order(pairs: &[Pair]) -> Vec<usize> {
    let tables: Vec<&Table> = pairs.iter().map(|pair| &pair.b).collect();
    let order = parents_first(&tables);
    let without_null = |at: &usize| {
        let mut table = tables[*at].clone();
        table
            .foreign_keys
            .retain(|key| !key.columns.iter().any(|name| takes_null(&pairs[*at], name)));
        table
    };
    let strict: Vec<Table> = order.iter().map(without_null).collect();
    let strict = parents_first(&strict.iter().collect::<Vec<_>>());
    strict.into_iter().map(|place| order[place]).collect()
}

pub(crate) fn takes_null(pair: &Pair, name: &str) -> bool {
    pair.b.column(name).is_some_and(|column| !column.not_null)
}

/// A reference to rows that may come later.
#[derive(Debug)]
struct OpenReference {
    /// The referring column.
    column: usize,
    /// The key column whose value is the placeholder; `None` for NULL.
    own_key: Option<usize>,
}

/// The open references of a table, and the rows that wait to be completed.
#[derive(Default)]
pub(crate) struct Deferred {
    open: Rc<[OpenReference]>,
    /// The indexes of the parent tables.
    pub parents: Rc<[usize]>,
    rows: Option<Spool>,
    pub count: u64,
    /// How many of them B did not have.
    pub new: u64,
}

impl Deferred {
    /// `pairs` must be in write order.
    pub fn of(pairs: &[&Pair], at: usize, b: Engine) -> Deferred {
        let (mut open, mut parents) = (Vec::new(), Vec::new());
        if b != Engine::Sqlite && !pairs[at].plan_b().is_multiset() {
            for key in &pairs[at].b.foreign_keys {
                let Some(parent) = place_of(pairs, key).filter(|parent| *parent >= at) else {
                    continue;
                };
                if let Some(reference) = OpenReference::of(pairs[at], key, parent == at) {
                    open.push(reference);
                    parents.push(parent);
                }
            }
        }
        Deferred { open: open.into(), parents: parents.into(), ..Deferred::default() }
    }

    /// The same references, and no rows.
    pub fn emptied(&self) -> Deferred {
        let (open, parents) = (self.open.clone(), self.parents.clone());
        Deferred { open, parents, ..Deferred::default() }
    }

    /// Whether all parent tables are complete once table `at` is written.
    pub fn is_due_after(&self, at: usize) -> bool {
        self.count > 0 && self.parents.iter().all(|parent| *parent <= at)
    }

    /// The row without its open references; none if it has none.
    pub fn without(&self, plan: &Plan, row: &[u8]) -> Result<Option<Row>> {
        if self.open.is_empty() {
            return Ok(None);
        }
        let (mut values, mut changed) = (plan.values(row)?, false);
        for open in self.open.iter() {
            let meanwhile = open.own_key.map_or(Value::Null, |at| values[at].clone());
            changed |= values[open.column] != Value::Null && values[open.column] != meanwhile;
            if values[open.column] != Value::Null {
                values[open.column] = meanwhile;
            }
        }
        Ok(changed.then(|| canon::encode_row(&values)))
    }

    pub fn push(&mut self, is_new: bool, key: &[u8], row: &[u8]) -> Result<()> {
        self.count += 1;
        self.new += u64::from(is_new);
        self.rows.get_or_insert_with(Spool::new).push_row(is_new, key, row)
    }

    /// Visits each deferred row. The flag says that B did not have it.
    pub fn each(&mut self, then: FlaggedSink<'_>) -> Result<()> {
        self.rows.as_mut().map_or(Ok(()), |rows| rows.each_row(then))
    }
}

impl OpenReference {
    fn of(pair: &Pair, key: &ForeignKey, is_itself: bool) -> Option<OpenReference> {
        let plan = pair.plan_b();
        let place = |name: &String| {
            plan.columns.iter().position(|column| column.name.eq_ignore_ascii_case(name))
        };
        let free = |name: &&String| place(name).is_some_and(|at| at >= plan.key);
        if let Some(name) = key.columns.iter().filter(free).find(|name| takes_null(pair, name)) {
            return Some(OpenReference { column: place(name)?, own_key: None });
        }
        let [name] = &key.columns[..] else { return None };
        let own = match &key.parent_columns[..] {
            [] => 0,
            [parent] => place(parent)?,
            _ => return None,
        };
        let column = place(name).filter(|at| *at >= plan.key)?;
        let fits = is_itself && plan.columns[own].agreed == plan.columns[column].agreed;
        fits.then_some(OpenReference { column, own_key: Some(own) })
    }
}
