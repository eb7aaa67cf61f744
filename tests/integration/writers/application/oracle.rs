//! Judges the tables from values and receipts alone. It knows nothing of stamps, marks or the stream's order.
//!
//! Each text that a client writes says which row and column it was meant for, and each child says which parent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use syncline_base::change::Value;

const TABLES: [&str; 10] = [
    "users", "tags", "labels", "events", "orders", "lines", "accounts", "pages", "topics", "totals",
];
const MONEY: i64 = 300;

/// A value that is written once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Text {
    /// The transaction that created the user, order or line.
    pub owner: u32,
    pub meaning: String,
    /// The transaction that wrote it. Transactions are numbered in the order of time.
    pub at: u32,
}

impl Text {
    fn parse(cell: &str) -> Option<Text> {
        let mut words = cell.split(' ');
        let owner = words.next()?.parse().ok()?;
        Some(Text { owner, meaning: words.next()?.into(), at: words.next()?.parse().ok()? })
    }

    fn shares_cell_with(&self, other: &Text) -> bool {
        self.owner == other.owner && self.meaning == other.meaning
    }

    fn overwrites(&self, old: &Text) -> bool {
        self.shares_cell_with(old) && self.at > old.at
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.owner, self.meaning, self.at)
    }
}

/// Each column's name and value, the key first. NULL is the empty text.
#[derive(Debug)]
pub struct Row(Vec<(String, String)>);

impl Row {
    pub fn key(&self) -> &str {
        &self.0[0].1
    }

    pub fn get(&self, column: &str) -> &str {
        &self.0.iter().find(|(name, _)| name == column).expect(column).1
    }

    pub fn number(&self, column: &str) -> i64 {
        self.get(column).parse().expect(column)
    }

    pub fn owner(&self) -> u32 {
        Text::parse(self.get("born")).expect("born is never NULL").owner
    }
}

pub struct Tables(BTreeMap<&'static str, Vec<Row>>);

impl Tables {
    pub fn read(mut query: impl FnMut(&str) -> Vec<Vec<Value>>) -> Tables {
        let text = |value: &Value| match value {
            Value::Text(text) => text.clone(),
            Value::Integer(number) => number.to_string(),
            Value::Null => String::new(),
            other => panic!("no client wrote {other:?}"),
        };
        let mut tables = BTreeMap::new();
        for table in TABLES {
            let names = query(&format!("SELECT name FROM pragma_table_info('{table}')")).concat();
            let row =
                |row: &Vec<Value>| Row(names.iter().map(text).zip(row.iter().map(text)).collect());
            tables.insert(
                table,
                query(&format!("SELECT * FROM {table} ORDER BY 1")).iter().map(row).collect(),
            );
        }
        Tables(tables)
    }

    pub fn rows(&self, table: &str) -> &[Row] {
        &self.0[table]
    }

    pub fn row(&self, table: &str, key: &str) -> Option<&Row> {
        self.rows(table).iter().find(|row| row.key() == key)
    }

    pub fn nth(&self, table: &str, nth: usize) -> Option<&Row> {
        let rows = self.rows(table);
        rows.get(nth.checked_rem(rows.len())?)
    }

    /// The column of `users` in which `root` has a value of this meaning.
    pub fn column_for(&self, meaning: &str) -> &str {
        let Row(cells) = self.row("users", "root").expect("root never leaves");
        let has_it = |cell: &str| Text::parse(cell).is_some_and(|text| text.meaning == meaning);
        &cells.iter().find(|(_, cell)| has_it(cell)).expect(meaning).0
    }

    fn texts(&self) -> BTreeSet<Text> {
        let cells = self.0.values().flatten().flat_map(|row| &row.0);
        cells.filter_map(|(_, cell)| Text::parse(cell)).filter(|text| text.at > 0).collect()
    }

    fn sum(&self, table: &str, column: &str) -> i64 {
        self.rows(table).iter().map(|row| row.number(column)).sum()
    }

    fn hits(&self) -> i64 {
        self.sum("pages", "hits") + self.sum("topics", "hits")
    }

    /// Checks what every transaction keeps true.
    pub fn broken_invariants(&self) -> Vec<String> {
        let mut faults = Vec::new();
        if self.sum("accounts", "balance") != MONEY {
            faults.push(format!("money came or went: {:?}", self.rows("accounts")));
        }
        let counted: usize =
            ["labels", "topics", "events"].map(|it| self.rows(it).len()).iter().sum();
        if self.sum("totals", "count") != counted as i64 {
            faults.push(format!("the total is not {counted}: {:?}", self.rows("totals")));
        }
        for order in self.rows("orders") {
            let lines =
                self.rows("lines").iter().filter(|it| it.get("parent") == order.key()).count();
            if order.number("count") != lines as i64 {
                faults.push(format!("an order has {lines} lines: {order:?}"));
            }
        }
        for (children, column, parents) in
            [("orders", "user", "users"), ("lines", "parent", "orders")]
        {
            for child in self.rows(children) {
                let parent = self.row(parents, child.get(column));
                if parent.map(|it| i64::from(it.owner())) != Some(child.number("meant")) {
                    faults.push(format!("a child is under another parent: {child:?}, {parent:?}"));
                }
            }
        }
        for user in self.rows("users") {
            for (column, cell) in &user.0[1..] {
                let is_in_place = Text::parse(cell).is_some_and(|text| {
                    text.owner == user.owner() && self.column_for(&text.meaning) == column
                });
                if !is_in_place {
                    faults
                        .push(format!("{column} is empty, or of another row or column: {user:?}"));
                }
            }
        }
        faults
    }

    /// Checks that the tables show the confirmed transactions, and nothing else.
    pub fn unaccounted(&self, confirmed: &[&Effect]) -> Vec<String> {
        let present = self.texts();
        let written: BTreeSet<&Text> = confirmed.iter().flat_map(|it| &it.wrote).collect();
        let removed: BTreeSet<&Text> = confirmed.iter().flat_map(|it| &it.removed).collect();
        let mut faults = Vec::new();
        for text in written.iter().filter(|it| !present.contains(**it) && !removed.contains(**it)) {
            if !written.iter().any(|later| later.overwrites(text)) {
                faults.push(format!("the confirmed value '{text}' is lost"));
            }
        }
        for text in &present {
            if !written.contains(text) {
                faults.push(format!("the held value '{text}' shows"));
            }
            if removed.contains(text) {
                faults.push(format!("the removed value '{text}' shows"));
            }
        }
        let hits: i64 = confirmed.iter().map(|it| it.hits).sum();
        if self.hits() != hits {
            faults
                .push(format!("{hits} hits are confirmed, and the counters have {}", self.hits()));
        }
        faults
    }
}

/// What a client saw its transaction do.
#[derive(Default)]
pub struct Effect {
    wrote: BTreeSet<Text>,
    removed: BTreeSet<Text>,
    hits: i64,
}

impl Effect {
    pub fn between(before: &Tables, after: &Tables) -> Effect {
        let old = before.texts();
        let new = after.texts();
        Effect { wrote: &new - &old, removed: &old - &new, hits: after.hits() - before.hits() }
    }

    /// What a replay of this held transaction must do. It leaves out a value if confirmed transactions have written that
    /// cell since, and all of them descend from the value. `own` are its writer's later transactions, in order.
    pub fn without_superseded(&self, own: &[&Effect], confirmed: &[&Effect]) -> Effect {
        let is_superseded = |text: &Text| {
            let mut descendants = vec![text];
            for effect in own {
                if descendants.iter().any(|it| effect.removed.contains(*it)) {
                    descendants.extend(effect.wrote.iter().filter(|it| it.overwrites(text)));
                }
            }
            let written = confirmed.iter().flat_map(|it| &it.wrote);
            let later: Vec<_> = written.filter(|it| it.overwrites(text)).collect();
            !later.is_empty() && later.iter().all(|it| descendants.contains(it))
        };
        let wrote = self.wrote.iter().filter(|it| !is_superseded(it)).cloned().collect();
        Effect { wrote, removed: self.removed.clone(), hits: self.hits }
    }

    /// Checks the effect of a decision against the transactions that it claims to have applied. A value may lose to one
    /// that `rival` wrote at the same time. Only a decision that has warned may remove a value that no writer saw.
    pub fn deviations(&self, claimed: &[&Effect], rival: &Effect, has_warned: bool) -> Vec<String> {
        let written: BTreeSet<Text> = claimed.iter().flat_map(|it| it.wrote.clone()).collect();
        let removed: BTreeSet<Text> = claimed.iter().flat_map(|it| it.removed.clone()).collect();
        let lasting = &written - &removed;
        let mut faults = Vec::new();
        for text in &self.wrote - &lasting {
            faults.push(format!("the value '{text}' appeared unasked"));
        }
        for text in &lasting - &self.wrote {
            if !rival.wrote.iter().any(|other| other.shares_cell_with(&text)) {
                faults.push(format!("the value '{text}' did not arrive"));
            }
        }
        if !has_warned {
            for text in &self.removed - &removed {
                faults.push(format!("the value '{text}' was removed without a warning"));
            }
        }
        let hits: i64 = claimed.iter().map(|it| it.hits).sum();
        if self.hits != hits {
            faults
                .push(format!("{hits} hits were applied, and the counters grew by {}", self.hits));
        }
        faults
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.wrote.iter().try_for_each(|text| write!(f, " +'{text}'"))?;
        self.removed.iter().try_for_each(|text| write!(f, " -'{text}'"))
    }
}

mod tests {
    use rusqlite::Connection;
    use rusqlite::types::ValueRef;

    use super::*;
    use crate::writers::application::actions::SCHEMA;

    const SIGN_UP: &str =
        "INSERT INTO users VALUES ('ann', '1 born 1', '1 password 1', '1 address 1')";
    const EDIT: &str = "UPDATE users SET c1 = '1 password 2' WHERE name = 'ann'";
    const HIT: &str = "INSERT INTO pages VALUES ('x', 1)";

    /// The tables of plain SQLite, after Ann has signed up and `sql` has run.
    fn after(sql: &str) -> Tables {
        let database = Connection::open_in_memory().unwrap();
        database.execute_batch(&format!("{SCHEMA}; {SIGN_UP}; {sql}")).unwrap();
        let value = |value: ValueRef<'_>| match value {
            ValueRef::Null => Value::Null,
            ValueRef::Integer(number) => Value::Integer(number),
            text => Value::Text(text.as_str().unwrap().into()),
        };
        Tables::read(|sql| {
            let mut statement = database.prepare(sql).unwrap();
            let columns = statement.column_count();
            let rows = statement.query_map([], |row| {
                Ok((0..columns).map(|it| value(row.get_ref_unwrap(it))).collect())
            });
            rows.unwrap().map(Result::unwrap).collect()
        })
    }

    #[track_caller]
    fn assert_among(faults: Vec<String>, symptom: &str) {
        assert!(faults.iter().any(|fault| fault.contains(symptom)), "{symptom}: {faults:?}");
    }

    #[test]
    fn tampered_tables_break_an_invariant() {
        assert_eq!(after(EDIT).broken_invariants(), [""; 0]);
        for (tampering, symptom) in [
            ("UPDATE accounts SET balance = 95 WHERE name = 'x'", "money came or went"),
            ("INSERT INTO events VALUES ('x')", "the total is not 1"),
            ("INSERT INTO orders (user, meant, count) VALUES ('ann', 1, 1)", "has 0 lines"),
            ("INSERT INTO orders (user, meant) VALUES ('ann', 2)", "under another parent"),
            ("UPDATE users SET c1 = '2 password 2' WHERE name = 'ann'", "of another row"),
            ("UPDATE users SET c1 = c2 WHERE name = 'ann'", "of another row or column"),
        ] {
            assert_among(after(tampering).broken_invariants(), symptom);
        }
    }

    #[test]
    fn a_doctored_verdict_leaves_a_value_unaccounted() {
        let sign_up = Effect::between(&after("DELETE FROM users WHERE name = 'ann'"), &after(""));
        let edit = Effect::between(&after(""), &after(EDIT));
        assert_eq!(after(EDIT).unaccounted(&[&sign_up, &edit]), [""; 0]);
        assert_among(after(EDIT).unaccounted(&[&sign_up]), "the held value '1 password 2' shows");
        assert_among(after("").unaccounted(&[&sign_up, &edit]), "'1 password 2' is lost");
        assert_among(after("").unaccounted(&[&sign_up, &edit]), "the removed value");
        assert_among(after(HIT).unaccounted(&[&sign_up]), "0 hits are confirmed");
    }

    #[test]
    fn a_decision_deviates_from_a_doctored_report() {
        let nothing = Effect::default();
        let replay = Effect::between(&after(""), &after(&format!("{EDIT}; {HIT}")));
        assert_eq!(replay.deviations(&[&replay], &nothing, false), [""; 0]);
        for symptom in ["appeared unasked", "removed without a warning", "0 hits were applied"] {
            assert_among(replay.deviations(&[], &nothing, false), symptom);
        }
        assert_among(nothing.deviations(&[&replay], &nothing, false), "did not arrive");
    }
}
