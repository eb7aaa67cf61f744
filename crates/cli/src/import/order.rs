//! Orders a file's rows so that every transaction keeps its foreign keys, which many writers enforce at each commit.
//!
//! Parent tables go before their children. Tables that refer to themselves or to each other form a *circle*, whose rows
//! are ordered one by one. Rows that refer to each other go into one transaction. If there are too many for that, as in
//! a doubly linked list, their nullable references are inserted as NULL and set afterwards.
//!
//! The order depends on the file alone, so an interrupted import can resume. A circle's keys are kept in memory.

use std::collections::HashMap;

use rusqlite::Connection;
use rusqlite::types::Value as SqlValue;
use syncline_base::change::quoted;

use super::file::SourceTable;

/// The most rows that go into one transaction with all their references to each other.
const MAX_ROWS_TOGETHER: usize = 100;

/// A foreign key. Its tables are places in the file's list.
struct Reference {
    child: usize,
    parent: usize,
    from: Vec<String>,
    to: Vec<String>,
    /// The columns of `from` that may be NULL for a while. One NULL switches the reference off.
    nullable: Vec<String>,
}

/// The foreign keys between the tables that are imported.
pub(crate) struct References<'a> {
    file: &'a Connection,
    tables: &'a [SourceTable],
    all: Vec<Reference>,
}

pub(crate) struct CircleRow {
    pub table: usize,
    /// The values of the table's [`key`](SourceTable::key).
    pub key: Vec<SqlValue>,
    /// Its place in its table, from 1.
    pub at: u64,
    /// The columns that are inserted as NULL, and set after all rows of the circle.
    pub postponed: Vec<String>,
}

pub(crate) struct CircleOrder {
    pub rows: Vec<CircleRow>,
    /// Places in `rows`. A group must not be split, and refers only to itself and to earlier groups.
    pub groups: Vec<Vec<usize>>,
}

impl<'a> References<'a> {
    pub fn read(file: &'a Connection, tables: &'a [SourceTable]) -> rusqlite::Result<Self> {
        let mut all = Vec::new();
        for child in 0..tables.len() {
            all.extend(references_of(file, tables, child)?);
        }
        // A column that identifies its row, or that other rows refer to, needs its value from the start.
        let mut needed: Vec<Vec<String>> = tables.iter().map(|table| table.key.clone()).collect();
        for reference in &all {
            needed[reference.parent].extend(reference.to.iter().cloned());
        }
        for Reference { child, nullable, .. } in &mut all {
            nullable.retain(|name| !needed[*child].iter().any(|it| it.eq_ignore_ascii_case(name)));
        }
        Ok(References { file, tables, all })
    }

    /// All tables, parents first. The tables of a circle share a group.
    pub fn table_groups(&self) -> Vec<Vec<usize>> {
        let edges = self.all.iter().map(|it| (it.child, it.parent));
        parents_first(self.tables.len(), edges)
    }

    pub fn is_circle(&self, group: &[usize]) -> bool {
        self.within(group).next().is_some()
    }

    fn within(&self, group: &[usize]) -> impl Iterator<Item = &Reference> {
        self.all.iter().filter(|it| group.contains(&it.child) && group.contains(&it.parent))
    }

    pub fn order_rows(&self, circle: &[usize]) -> rusqlite::Result<CircleOrder> {
        let mut rows = Vec::new();
        for &table in circle {
            self.read_keys(table, &mut rows)?;
        }
        let mut links = self.links(circle, &rows)?;
        let mut groups = parents_first(rows.len(), links.iter().map(Link::edge));

        let mut is_in_large_group = vec![false; rows.len()];
        for &row in groups.iter().filter(|group| group.len() > MAX_ROWS_TOGETHER).flatten() {
            is_in_large_group[row] = true;
        }
        if is_in_large_group.contains(&true) {
            let is_postponed =
                |link: &Link<'_>| is_in_large_group[link.child] && !link.nullable.is_empty();
            for link in links.iter().filter(|link| is_postponed(link)) {
                rows[link.child].postponed.extend_from_slice(link.nullable);
            }
            links.retain(|link| !is_postponed(link));
            groups = parents_first(rows.len(), links.iter().map(Link::edge));
        }
        Ok(CircleOrder { rows, groups })
    }

    fn read_keys(&self, table: usize, rows: &mut Vec<CircleRow>) -> rusqlite::Result<()> {
        let SourceTable { name, key, .. } = &self.tables[table];
        let sql = format!("SELECT {} FROM {} AS t NOT INDEXED", listed("t", key), quoted(name));
        let mut statement = self.file.prepare(&sql)?;
        let found = statement.query_map([], |row| values(row, 0..key.len()))?;
        for (at, key) in (1..).zip(found) {
            rows.push(CircleRow { table, key: key?, at, postponed: Vec::new() });
        }
        Ok(())
    }

    /// Which of the circle's rows refers to which.
    fn links(&self, circle: &[usize], rows: &[CircleRow]) -> rusqlite::Result<Vec<Link<'_>>> {
        let name = |table: usize, key: &[SqlValue]| format!("{table}{key:?}");
        let places: HashMap<String, usize> = rows
            .iter()
            .enumerate()
            .map(|(place, row)| (name(row.table, &row.key), place))
            .collect();
        let mut links = Vec::new();
        for reference in self.within(circle) {
            let middle = self.tables[reference.child].key.len();
            let mut statement = self.file.prepare(&self.join(reference))?;
            let end = statement.column_count();
            let mut pairs = statement.query([])?;
            while let Some(pair) = pairs.next()? {
                links.push(Link {
                    child: places[&name(reference.child, &values(pair, 0..middle)?)],
                    parent: places[&name(reference.parent, &values(pair, middle..end)?)],
                    nullable: &reference.nullable,
                });
            }
        }
        // The query plan must not decide the order.
        links.sort_by_key(Link::edge);
        Ok(links)
    }

    /// A query for the keys of each child and its parent.
    fn join(&self, reference: &Reference) -> String {
        let child = &self.tables[reference.child];
        let parent = &self.tables[reference.parent];
        // Like a foreign key, this compares with the parent's collation (it is on the left) and affinity (the plus).
        let equal =
            |(to, from): (&String, &String)| format!("p.{} = +c.{}", quoted(to), quoted(from));
        let conditions: Vec<String> = reference.to.iter().zip(&reference.from).map(equal).collect();
        format!(
            "SELECT {}, {} FROM {} AS c CROSS JOIN {} AS p ON {}",
            listed("c", &child.key),
            listed("p", &parent.key),
            quoted(&child.name),
            quoted(&parent.name),
            conditions.join(" AND ")
        )
    }
}

/// A reference from one row to another.
struct Link<'a> {
    child: usize,
    parent: usize,
    nullable: &'a [String],
}

impl Link<'_> {
    fn edge(&self) -> (usize, usize) {
        (self.child, self.parent)
    }
}

fn references_of(
    file: &Connection,
    tables: &[SourceTable],
    child: usize,
) -> rusqlite::Result<Vec<Reference>> {
    // A foreign key that names no columns of its parent refers to the primary key.
    let mut statement = file.prepare(
        "SELECT k.seq, k.\"table\", c.name, c.\"notnull\" OR c.hidden, \
             coalesce(k.\"to\", (SELECT name FROM pragma_table_info(k.\"table\") WHERE pk = k.seq + 1)) \
         FROM pragma_foreign_key_list(?1) AS k \
         JOIN pragma_table_xinfo(?1) AS c ON c.name = k.\"from\" COLLATE NOCASE ORDER BY k.id, k.seq",
    )?;
    let mut columns = statement.query([&tables[child].name])?;
    let mut references: Vec<Reference> = Vec::new();
    while let Some(column) = columns.next()? {
        let parent: String = column.get(1)?;
        let Some(parent) = tables.iter().position(|it| it.name.eq_ignore_ascii_case(&parent))
        else {
            continue;
        };
        if column.get::<_, i64>(0)? == 0 {
            let none = Vec::new;
            references.push(Reference {
                child,
                parent,
                from: none(),
                to: none(),
                nullable: none(),
            });
        }
        let reference = references.last_mut().expect("a key's first column comes first");
        let from: String = column.get(2)?;
        if !column.get::<_, bool>(3)? {
            reference.nullable.push(from.clone());
        }
        reference.from.push(from);
        reference.to.push(column.get(4)?);
    }
    Ok(references)
}

fn listed(alias: &str, columns: &[String]) -> String {
    let names: Vec<String> = columns.iter().map(|it| format!("{alias}.{}", quoted(it))).collect();
    names.join(", ")
}

fn values(row: &rusqlite::Row<'_>, at: std::ops::Range<usize>) -> rusqlite::Result<Vec<SqlValue>> {
    let value = |column| match row.get_ref(column)? {
        // Unlike `Value`, `String` reports text that is not UTF-8 as an error.
        rusqlite::types::ValueRef::Text(_) => row.get(column).map(SqlValue::Text),
        _ => row.get(column),
    };
    at.map(value).collect()
}

/// The strongly connected components of the nodes `0..count`, each after all that it has an edge to.
///
/// This is Tarjan's algorithm with an explicit stack, because a chain of references can be as long as its table.
fn parents_first(count: usize, edges: impl Iterator<Item = (usize, usize)>) -> Vec<Vec<usize>> {
    const UNSEEN: usize = 0;
    const DONE: usize = usize::MAX;
    let mut parents = vec![Vec::new(); count];
    for (child, parent) in edges {
        parents[child].push(parent);
    }
    // For a node in `open`: the lowest place there, from 1, that it is known to reach.
    let mut lowest = vec![UNSEEN; count];
    let mut open = Vec::new();
    let mut groups = Vec::new();
    for start in 0..count {
        if lowest[start] != UNSEEN {
            continue;
        }
        open.push(start);
        lowest[start] = open.len();
        let mut path = vec![(start, open.len())];
        while let Some(&(node, place)) = path.last() {
            match parents[node].last().copied() {
                Some(parent) if lowest[parent] == UNSEEN => {
                    open.push(parent);
                    lowest[parent] = open.len();
                    path.push((parent, open.len()));
                }
                Some(parent) => {
                    lowest[node] = lowest[node].min(lowest[parent]);
                    parents[node].pop();
                }
                None => {
                    path.pop();
                    if lowest[node] == place {
                        let group = open.split_off(place - 1);
                        for &member in &group {
                            lowest[member] = DONE;
                        }
                        groups.push(group);
                    }
                }
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_agree_with_reachability_in_every_graph_of_four_nodes() {
        for graph in 0..1u32 << 16 {
            let edges = (0..16).filter(|bit| graph >> bit & 1 == 1).map(|bit| (bit / 4, bit % 4));
            let mut reaches = [1, 2, 4, 8];
            for _ in 0..3 {
                for (child, parent) in edges.clone() {
                    reaches[child] |= reaches[parent];
                }
            }
            let groups = parents_first(4, edges.clone());
            assert_eq!(groups.iter().flatten().count(), 4);
            let group = |node| groups.iter().position(|it| it.contains(&node)).unwrap();
            assert!(edges.clone().all(|(child, parent)| group(parent) <= group(child)));
            for (a, b) in (0..16).map(|pair| (pair / 4, pair % 4)) {
                assert_eq!(group(a) == group(b), reaches[a] == reaches[b], "{graph:016b}");
            }
        }
    }

    #[test]
    fn a_long_chain_needs_no_deep_stack() {
        let groups = parents_first(200_000, (1..200_000).map(|node| (node - 1, node)));
        assert!(groups.into_iter().flatten().eq((0..200_000).rev()));
    }
}
