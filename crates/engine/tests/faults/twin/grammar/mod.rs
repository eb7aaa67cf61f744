//! Random SQL, guided by the schema that is there.

mod columns;
mod expressions;
mod indexes;
mod objects;
mod patterns;
mod postgres_values;
mod rows;
mod schema;
mod settings;
mod tables;
mod triggers;
mod values;
mod virtual_tables;

use std::rc::Rc;

pub use schema::{Column, Schema, Table};

use super::dice::Dice;

const ACTIONS: [&str; 5] = ["ROLLBACK", "ABORT", "FAIL", "IGNORE", "REPLACE"];
const COLLATIONS: [&str; 3] = ["BINARY", "NOCASE", "RTRIM"];
/// Among them those that SQLite gives a meaning of its own.
const NAMES: [&str; 22] = [
    "a", "b", "c", "d", "e", "f", "g", "h", "k", "v", "w", "x", "y", "z", "rowid", "oid", "A b",
    "ü", "select", "q\"q", "new", "old",
];

/// How much a program likes each kind of SQL, so that rare kinds meet often in some programs.
struct Taste {
    foreign_keys: f64,
    triggers: f64,
    conflicts: f64,
    generated: f64,
    alter: f64,
    full_text: f64,
    rtree: f64,
    transactions: f64,
    views: f64,
    indexes: f64,
    big_values: f64,
    settings: f64,
    create_as_select: f64,
    without_rowid: f64,
    strict: f64,
    whole_rows: f64,
    sequences: f64,
}

impl Taste {
    fn new(dice: &mut Dice, on_postgres: bool) -> Taste {
        let mut taste = || dice.pick(&[0.0, 0.3, 1.0, 1.0, 3.0]);
        let mut unless_postgres = || if on_postgres { 0.0 } else { taste() };
        Taste {
            full_text: unless_postgres(),
            rtree: unless_postgres(),
            big_values: unless_postgres(),
            create_as_select: unless_postgres(),
            strict: unless_postgres(),
            foreign_keys: taste(),
            triggers: taste(),
            conflicts: taste(),
            generated: taste(),
            alter: taste(),
            transactions: taste(),
            views: taste(),
            indexes: taste(),
            settings: taste(),
            without_rowid: taste(),
            whole_rows: taste(),
            sequences: taste(),
        }
    }
}

/// Makes up one program, statement by statement.
pub struct Grammar {
    pub dice: Dice,
    pub schema: Schema,
    pub in_transaction: bool,
    taste: Taste,
    /// Mostly keeps to values that a PostgreSQL column of the declared type can hold.
    on_postgres: bool,
    names_made: usize,
}

type Make = fn(&mut Grammar) -> Option<String>;

impl Grammar {
    pub fn new(mut dice: Dice, on_postgres: bool) -> Grammar {
        let taste = Taste::new(&mut dice, on_postgres);
        let (schema, in_transaction, names_made) = (Schema::default(), false, 0);
        Grammar { dice, schema, in_transaction, taste, on_postgres, names_made }
    }

    /// The next statement; none if what was drawn is not possible with this schema.
    pub fn statement(&mut self) -> Option<String> {
        if self.schema.ordinary().len() < 2 {
            return self.create_table();
        }
        let kinds = self.kinds();
        let weights = kinds.map(|(_, weight)| weight);
        kinds[self.dice.weighted(&weights)].0(self)
    }

    fn kinds(&self) -> [(Make, f64); 15] {
        let (taste, schema) = (&self.taste, &self.schema);
        let tables = schema.tables.len();
        let virtual_tables = schema.tables.iter().filter(|t| t.is_virtual()).count();
        let room = |has_room: bool, weight: f64| if has_room { weight } else { 0.0 };
        [
            (Grammar::create_table, if tables < 9 { 0.8 } else { 0.05 }),
            (Grammar::create_like, room(tables < 12, 0.5 * taste.whole_rows)),
            (Grammar::create_index, 0.6 * taste.indexes),
            (
                Grammar::create_trigger,
                if schema.triggers.len() < 8 { 0.6 * taste.triggers } else { 0.05 },
            ),
            (Grammar::create_view, 0.3 * taste.views),
            (Grammar::create_as_select, room(tables < 12, 0.3 * taste.create_as_select)),
            (Grammar::alter, 1.2 * taste.alter),
            (Grammar::drop_object, 0.35),
            (Grammar::insert, 9.0),
            (Grammar::update, 5.0),
            (Grammar::delete, 1.6),
            (
                Grammar::create_virtual,
                room(virtual_tables < 4, 0.3 * (taste.full_text + taste.rtree)),
            ),
            (Grammar::setting, 0.4 * taste.settings),
            (Grammar::sequence, 0.3 * taste.sequences),
            (
                Grammar::transaction,
                if self.in_transaction { 2.0 } else { 1.0 } * taste.transactions,
            ),
        ]
    }

    fn hits(&mut self, probability: f64) -> bool {
        self.dice.hits(probability)
    }

    /// One of several texts.
    fn one(&mut self, of: &[&str]) -> String {
        self.dice.pick(of).to_owned()
    }

    /// The text, or nothing.
    fn maybe(&mut self, probability: f64, text: &str) -> String {
        if self.hits(probability) { text.to_owned() } else { String::new() }
    }

    fn fresh_name(&mut self, prefix: &str) -> String {
        self.names_made += 1;
        format!("{prefix}{}", self.names_made)
    }

    fn ordinary_table(&mut self) -> Option<Rc<Table>> {
        let tables = self.schema.ordinary();
        (!tables.is_empty()).then(|| self.dice.pick(&tables))
    }

    /// `OR action`.
    fn or_action(&mut self, probability: f64) -> String {
        let hits = self.hits(probability * self.taste.conflicts.min(1.0));
        if hits { format!(" OR {}", self.one(&ACTIONS)) } else { String::new() }
    }

    /// `ON CONFLICT action` of a constraint.
    fn on_conflict(&mut self, probability: f64) -> String {
        let hits = self.hits(probability * self.taste.conflicts.min(1.0));
        if hits { format!(" ON CONFLICT {}", self.one(&ACTIONS)) } else { String::new() }
    }

    /// A table's name, now and then in another case.
    fn reference(&mut self, name: &str) -> String {
        let swapped = |c: char| match c {
            c if c.is_ascii_lowercase() => c.to_ascii_uppercase(),
            c => c.to_ascii_lowercase(),
        };
        if self.hits(0.05) {
            quoted(&name.chars().map(swapped).collect::<String>())
        } else {
            quoted(name)
        }
    }
}

/// An identifier in SQL.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
