//! The application: its schema, and the SQL of each of its transactions.

use super::oracle::{Tables, Text};
use crate::support::Random;

/// The user `root` never changes. Its values tell clients what the columns mean, whatever their names are.
pub const SCHEMA: &str = "BEGIN;
    CREATE TABLE users (name TEXT NOT NULL PRIMARY KEY, born TEXT, c1 TEXT, c2 TEXT);
    CREATE TABLE tags (name TEXT NOT NULL PRIMARY KEY);
    CREATE TABLE labels (name TEXT NOT NULL PRIMARY KEY);
    CREATE TABLE events (name TEXT NOT NULL PRIMARY KEY);
    CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, born TEXT, meant INT, count INT DEFAULT 0,
        user TEXT REFERENCES users ON UPDATE CASCADE ON DELETE CASCADE, tags REFERENCES tags, labels REFERENCES labels);
    CREATE TABLE lines (id INTEGER PRIMARY KEY AUTOINCREMENT, born TEXT, meant INT,
        parent INT REFERENCES orders ON DELETE CASCADE);
    CREATE TABLE accounts (name TEXT NOT NULL PRIMARY KEY, balance INT);
    CREATE TABLE pages (name TEXT NOT NULL PRIMARY KEY, hits INT);
    CREATE TABLE topics (name TEXT NOT NULL PRIMARY KEY, hits INT);
    CREATE TABLE totals (name TEXT NOT NULL PRIMARY KEY, count INT);
    CREATE TRIGGER line_added AFTER INSERT ON lines BEGIN
        UPDATE orders SET count = count + 1 WHERE id = new.parent; END;
    CREATE TRIGGER line_deleted AFTER DELETE ON lines BEGIN
        UPDATE orders SET count = count - 1 WHERE id = old.parent; END;
    CREATE TRIGGER line_moved AFTER UPDATE OF parent ON lines BEGIN
        UPDATE orders SET count = count + (id = new.parent) - (id = old.parent) WHERE id IN (old.parent, new.parent); END;
    CREATE TRIGGER label_added AFTER INSERT ON labels BEGIN UPDATE totals SET count = count + 1; END;
    CREATE TRIGGER topic_added AFTER INSERT ON topics BEGIN UPDATE totals SET count = count + 1; END;
    INSERT INTO users VALUES ('root', '0 born 0', '0 password 0', '0 address 0');
    INSERT INTO accounts VALUES ('x', 100), ('y', 100), ('z', 100);
    INSERT INTO totals VALUES ('all', 0);
    COMMIT";
pub const SUMS: [&str; 5] =
    ["orders.count", "accounts.balance", "pages.hits", "topics.hits", "totals.count"];

pub const USERS: [&str; 4] = ["ann", "bob", "cyd", "dan"];
const MEANINGS: [&str; 2] = ["password", "address"];

type Name = &'static str;

/// One transaction. A `usize` chooses among the orders, lines or columns that the client sees.
#[derive(Debug, Clone, Copy)]
pub enum Action {
    SignUp(Name),
    Edit(Name, usize),
    EditByReplace(Name, usize),
    /// A user changes the password, and signs another user up.
    Invite(Name, Name),
    Leave(Name),
    /// A user leaves, and another person takes the name.
    HandOver(Name),
    Rename(Name, Name),
    /// A user takes another name, and another person takes the old one.
    RenameAndHandOver(Name, Name),
    /// A user's order with one line, the table and name of its tag, and its key unless that is generated.
    Order(Name, Name, Name, Option<u8>),
    AddLine(usize),
    MoveLine(usize, usize),
    DeleteLine(usize),
    DeleteOrder(usize),
    DeleteTag(Name),
    Open(Name),
    Transfer(Name, Name, u8),
    /// Moves the balance to the second account, and deletes the first.
    Close(Name, Name),
    /// Records an event with DO NOTHING, and counts it because it was new.
    Once(Name),
    /// An upsert: the table and the key.
    Hit(Name, Name),
    HitByReplace(Name),
    Migrate(Migration, usize),
}

/// The ways to rename a column of `users`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Migration {
    Copy,
    RenameColumn,
    Rebuild,
    /// Keeps the name after all.
    RebuildUnchanged,
}

impl Migration {
    pub const ALL: [Migration; 4] =
        [Self::Copy, Self::RenameColumn, Self::Rebuild, Self::RebuildUnchanged];
}

impl Action {
    pub fn random(random: &mut Random) -> Action {
        let [user, other_user] = [(); 2].map(|()| random.pick(&USERS));
        let [name, other_name] = [(); 2].map(|()| random.pick(&["x", "y", "z"]));
        let [nth, other_nth] = [(); 2].map(|()| random.below(60));
        match random.below(50) {
            0..6 => Action::SignUp(user),
            6..14 => Action::Edit(user, nth),
            14 => Action::EditByReplace(user, nth),
            15..17 => Action::Leave(user),
            17..19 => Action::HandOver(user),
            19 => Action::Rename(user, other_user),
            20 => Action::RenameAndHandOver(user, other_user),
            21..27 => {
                let key = random.pick(&[None, None, Some(1), Some(2)]);
                Action::Order(user, random.pick(&["tags", "tags", "labels"]), name, key)
            }
            27..29 => Action::AddLine(nth),
            29..31 => Action::MoveLine(nth, other_nth),
            31..33 => Action::DeleteLine(nth),
            33 => Action::DeleteOrder(nth),
            34 => Action::DeleteTag(name),
            35..38 => Action::Open(name),
            38..42 => Action::Transfer(name, other_name, 1 + random.below(9)),
            42 => Action::Close(name, other_name),
            43 => Action::Once(random.pick(&["p", "q", "r", "s", "t", "u"])),
            44..46 => Action::Hit(random.pick(&["pages", "topics"]), name),
            46..48 => Action::HitByReplace(name),
            48 => Action::Migrate(Migration::Copy, nth),
            _ => Action::Migrate(random.pick(&Migration::ALL), nth),
        }
    }

    /// Any action but a migration.
    pub fn random_write(random: &mut Random) -> Action {
        let mut actions = std::iter::repeat_with(|| Action::random(random));
        actions.find(|action| !matches!(action, Action::Migrate(..))).unwrap()
    }

    pub fn is_barrier(self) -> bool {
        matches!(self, Action::Migrate(migration, _) if migration != Migration::Copy)
    }

    /// The SQL of transaction number `at`, or None if the client sees that it has nothing to do.
    pub fn statements(self, seen: &Tables, at: u32) -> Option<Vec<String>> {
        let script = Script { seen, at };
        Some(match self {
            Action::SignUp(name) => {
                script.lacks("users", name)?;
                vec![script.sign_up(name)]
            }
            Action::Edit(name, nth) => {
                let (column, value) = script.edit(name, nth)?;
                vec![format!("UPDATE users SET {column} = '{value}' WHERE name = '{name}'")]
            }
            Action::EditByReplace(name, nth) => {
                let (column, value) = script.edit(name, nth)?;
                let other = script.column(nth + 1);
                vec![format!(
                    "REPLACE INTO users (name, born, {other}, {column})
                     SELECT name, born, {other}, '{value}' FROM users WHERE name = '{name}'"
                )]
            }
            Action::Invite(host, guest) => {
                let edit = Action::Edit(host, 0).statements(seen, at)?;
                [edit, Action::SignUp(guest).statements(seen, at)?].concat()
            }
            Action::Leave(name) => vec![script.delete("users", name)?],
            Action::HandOver(name) => vec![script.delete("users", name)?, script.sign_up(name)],
            Action::Rename(old, new) => vec![script.rename(old, new)?],
            Action::RenameAndHandOver(old, new) => {
                vec![script.rename(old, new)?, script.sign_up(old)]
            }
            Action::Order(user, tags, tag, key) => script.order(user, tags, tag, key)?,
            Action::AddLine(nth) => {
                let order = seen.nth("orders", nth)?;
                vec![script.add_line(order.key(), order.owner())]
            }
            Action::MoveLine(line, order) => vec![script.move_line(line, order)?],
            Action::DeleteLine(nth) => vec![script.delete_nth("lines", nth)?],
            Action::DeleteOrder(nth) => vec![script.delete_nth("orders", nth)?],
            Action::DeleteTag(name) => {
                let is_used = seen.rows("orders").iter().any(|order| order.get("tags") == name);
                vec![script.delete("tags", name).filter(|_| !is_used)?]
            }
            Action::Open(name) => {
                script.lacks("accounts", name)?;
                vec![format!("INSERT INTO accounts VALUES ('{name}', 0)")]
            }
            Action::Transfer(from, to, _) | Action::Close(from, to) if from == to => return None,
            Action::Transfer(from, to, amount) => {
                vec![script.credit(from, -i64::from(amount))?, script.credit(to, amount.into())?]
            }
            Action::Close(from, to) => {
                let balance = seen.row("accounts", from)?.number("balance");
                vec![script.credit(to, balance)?, script.delete("accounts", from)?]
            }
            Action::Once(name) => {
                script.lacks("events", name)?;
                let insert = format!("INSERT INTO events VALUES ('{name}') ON CONFLICT DO NOTHING");
                vec![insert, "UPDATE totals SET count = count + 1".into()]
            }
            Action::Hit(table, name) => vec![format!(
                "INSERT INTO {table} VALUES ('{name}', 1) ON CONFLICT DO UPDATE SET hits = hits + 1"
            )],
            Action::HitByReplace(name) => {
                let hits = seen.row("pages", name).map_or(0, |page| page.number("hits"));
                vec![format!("INSERT OR REPLACE INTO pages VALUES ('{name}', {})", hits + 1)]
            }
            Action::Migrate(migration, nth) => script.migrate(migration, nth),
        })
    }
}

/// Writes SQL from what a client sees. A method returns None if a row that it needs is missing or in the way.
struct Script<'a> {
    seen: &'a Tables,
    at: u32,
}

impl Script<'_> {
    fn lacks(&self, table: &str, key: &str) -> Option<()> {
        self.seen.row(table, key).is_none().then_some(())
    }

    /// The present name of the column for one of the [`MEANINGS`].
    fn column(&self, nth: usize) -> &str {
        self.seen.column_for(MEANINGS[nth % 2])
    }

    /// A value for a row that this transaction inserts.
    fn first(&self, meaning: &str) -> Text {
        Text { owner: self.at, meaning: meaning.into(), at: self.at }
    }

    fn sign_up(&self, name: &str) -> String {
        let [born, password, address] = ["born", MEANINGS[0], MEANINGS[1]].map(|it| self.first(it));
        format!(
            "INSERT INTO users (name, born, {}, {}) VALUES ('{name}', '{born}', '{password}', '{address}')",
            self.column(0),
            self.column(1)
        )
    }

    fn edit(&self, name: &str, nth: usize) -> Option<(&str, Text)> {
        let owner = self.seen.row("users", name)?.owner();
        Some((self.column(nth), Text { owner, meaning: MEANINGS[nth % 2].into(), at: self.at }))
    }

    fn rename(&self, old: &str, new: &str) -> Option<String> {
        self.seen.row("users", old)?;
        self.lacks("users", new)?;
        Some(format!("UPDATE users SET name = '{new}' WHERE name = '{old}'"))
    }

    fn delete(&self, table: &str, name: &str) -> Option<String> {
        self.seen.row(table, name)?;
        Some(format!("DELETE FROM {table} WHERE name = '{name}'"))
    }

    fn delete_nth(&self, table: &str, nth: usize) -> Option<String> {
        Some(format!("DELETE FROM {table} WHERE id = {}", self.seen.nth(table, nth)?.key()))
    }

    fn order(&self, user: &str, tags: &str, tag: &str, key: Option<u8>) -> Option<Vec<String>> {
        let meant = self.seen.row("users", user)?.owner();
        let key = key.map_or("NULL".into(), |key| key.to_string());
        self.lacks("orders", &key)?;
        let born = self.first("born");
        Some(vec![
            format!("INSERT OR IGNORE INTO {tags} VALUES ('{tag}')"),
            format!(
                "INSERT INTO orders (id, born, meant, user, {tags}) VALUES ({key}, '{born}', {meant}, '{user}', '{tag}')"
            ),
            self.add_line("last_insert_rowid()", self.at),
        ])
    }

    fn add_line(&self, order: &str, meant: u32) -> String {
        let born = self.first("line");
        format!("INSERT INTO lines (born, meant, parent) VALUES ('{born}', {meant}, {order})")
    }

    fn move_line(&self, line: usize, order: usize) -> Option<String> {
        let line = self.seen.nth("lines", line)?;
        let order = self.seen.nth("orders", order).filter(|it| it.key() != line.get("parent"))?;
        Some(format!(
            "UPDATE lines SET parent = {}, meant = {} WHERE id = {}",
            order.key(),
            order.owner(),
            line.key()
        ))
    }

    fn credit(&self, name: &str, amount: i64) -> Option<String> {
        self.seen.row("accounts", name)?;
        Some(format!("UPDATE accounts SET balance = balance + {amount} WHERE name = '{name}'"))
    }

    /// There are three names for two columns, so a name soon comes back with the other meaning.
    fn migrate(&self, migration: Migration, nth: usize) -> Vec<String> {
        let old = self.column(nth);
        let other = self.column(nth + 1);
        let spare = ["c1", "c2", "c3"].into_iter().find(|it| ![old, other].contains(it)).unwrap();
        let rebuild = |new: &str| {
            vec![
                format!(
                    "CREATE TABLE new_users (name TEXT NOT NULL PRIMARY KEY, born TEXT, {other} TEXT, {new} TEXT)"
                ),
                format!("INSERT INTO new_users SELECT name, born, {other}, {old} FROM users"),
                "DROP TABLE users".into(),
                "ALTER TABLE new_users RENAME TO users".into(),
            ]
        };
        match migration {
            Migration::Copy => vec![
                format!("ALTER TABLE users ADD COLUMN {spare} TEXT"),
                format!("UPDATE users SET {spare} = {old}"),
                format!("ALTER TABLE users DROP COLUMN {old}"),
            ],
            Migration::RenameColumn => vec![format!("ALTER TABLE users RENAME {old} TO {spare}")],
            Migration::Rebuild => rebuild(spare),
            Migration::RebuildUnchanged => rebuild(old),
        }
    }
}
