//! Leaves out parts of a statement: items of its lists.

use std::ops::Range;

/// An item with the comma that parts it from its neighbour.
struct Item {
    /// How many brackets are around it, and its place in the innermost.
    depth: usize,
    place: usize,
    range: Range<usize>,
}

/// A list that is being read.
#[derive(Default)]
struct Open {
    items: usize,
    begins: usize,
}

/// The items of all lists with more than one, in the order in which they end. Quoted text is one piece.
fn items(sql: &str) -> Vec<Item> {
    let (mut found, mut quote) = (Vec::new(), None);
    let mut open = vec![Open::default()];
    for (at, c) in sql.char_indices().chain([(sql.len(), ')')]) {
        match (quote, c) {
            (Some(end), c) if c == end => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '(') => open.push(Open { items: 0, begins: at + 1 }),
            (None, ',') => {
                let depth = open.len() - 1;
                let Some(list) = open.last_mut() else { break };
                found.push(Item { depth, place: list.items, range: list.begins..at + 1 });
                (list.items, list.begins) = (list.items + 1, at + 1);
            }
            (None, ')') => {
                let Some(list) = open.pop() else { break };
                if list.items > 0 {
                    // The last one goes with the comma before it.
                    let range = list.begins - 1..at;
                    found.push(Item { depth: open.len(), place: list.items, range });
                }
            }
            _ => {}
        }
    }
    found
}

fn without(sql: &str, mut ranges: Vec<Range<usize>>) -> String {
    ranges.sort_by_key(|range| range.start);
    let mut shorter = sql.to_owned();
    ranges.into_iter().rev().for_each(|range| shorter.replace_range(range, ""));
    shorter
}

/// The statement without a condition, without one item, and without one column and its values, for each of them.
pub fn shorter(sql: &str) -> Vec<String> {
    let all = items(sql);
    let mut shorter: Vec<String> =
        sql.rfind(" WHERE ").map(|at| sql[..at].into()).into_iter().collect();
    shorter.extend(all.iter().map(|item| without(sql, vec![item.range.clone()])));
    let columns = || all.iter().filter(|item| item.depth == 1 && sql.contains(" VALUES "));
    for place in 0..columns().map(|item| item.place + 1).max().unwrap_or(0) {
        let column = columns().filter(|item| item.place == place);
        shorter.push(without(sql, column.map(|item| item.range.clone()).collect()));
    }
    shorter
}
