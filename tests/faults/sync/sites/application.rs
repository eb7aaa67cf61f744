//! A site's application: random writes to a plain SQLite file, and a ledger of every row that it has committed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::backup::Progress;
use rusqlite::{Connection, MAIN_DB};

use super::rows::{Row, TABLES, query, select_migrated, select_notes, select_tickets};
use crate::support::Random;

/// All sites use the same ids and the same unique values. `visits` has no key, and has duplicate rows.
const SCHEMA: &str = "
    CREATE TABLE customers (id INTEGER PRIMARY KEY, mark TEXT, card INTEGER UNIQUE);
    CREATE TABLE orders (id INTEGER PRIMARY KEY, mark TEXT,
        customer INTEGER REFERENCES customers (id) ON DELETE CASCADE, quantity INTEGER, version INTEGER);
    CREATE TABLE visits (id INTEGER, mark TEXT);
    CREATE TABLE files (id INTEGER PRIMARY KEY, body BLOB);
    CREATE TABLE notes (id INTEGER PRIMARY KEY, mark TEXT);
    CREATE TABLE tickets (id INTEGER PRIMARY KEY, mark TEXT, seat INTEGER, day INTEGER);
    CREATE UNIQUE INDEX seats ON tickets (seat)";

const MIGRATION: &str = "
    ALTER TABLE orders ADD COLUMN discount INTEGER;
    CREATE TABLE refunds (id INTEGER PRIMARY KEY, mark TEXT,
        customer INTEGER REFERENCES customers (id) ON DELETE SET NULL);
    ALTER TABLE notes RENAME TO memos;
    DROP INDEX seats;
    CREATE UNIQUE INDEX seats ON tickets (seat, day);
    PRAGMA user_version = 1";

const CUSTOMERS: u32 = 20;
const ORDERS: u32 = 80;
/// The id of an order that violates a constraint of the centre. Random writes do not reach it.
pub const REFUSED_ORDER: u32 = 1000;

pub struct Application {
    pub site: String,
    file: PathBuf,
    journal_mode: &'static str,
    database: Connection,
    random: Random,
    /// Numbers the marks. Unlike `version`, a restore does not reset it.
    writes: u64,
    version: u64,
    version_of_backup: u64,
    is_upgraded: bool,
    /// The current rows, in order.
    pub rows: Vec<Row>,
    /// Every row that was ever committed.
    pub written: BTreeSet<Row>,
    /// The rows whose key later disappeared through a delete or a restore. The centre may delete only these.
    pub removed: BTreeSet<Row>,
}

/// Any statement that meets "database is locked" fails the test.
fn open(file: &Path, journal_mode: &str) -> Connection {
    let database = Connection::open(file).unwrap();
    database.busy_timeout(Duration::from_secs(5)).unwrap();
    let settings = format!(
        "PRAGMA synchronous = OFF; PRAGMA journal_mode = {journal_mode}; PRAGMA foreign_keys = ON"
    );
    database.execute_batch(&settings).unwrap();
    database
}

/// Creates a database that has every id, but no site's values. `diff` against it prints the other side's values.
pub fn create_probe(file: &Path) {
    let ids = format!(
        "WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < {ORDERS}) SELECT i FROM n"
    );
    let sql = format!("{SCHEMA}; INSERT INTO customers (id) {ids}; INSERT INTO orders (id) {ids}");
    Connection::open(file).unwrap().execute_batch(&sql).unwrap();
}

impl Application {
    pub fn create(site: &str, file: &Path, journal_mode: &'static str, seed: u64) -> Application {
        let database = open(file, journal_mode);
        database.execute_batch(SCHEMA).unwrap();
        Application {
            site: site.to_owned(),
            file: file.to_owned(),
            journal_mode,
            database,
            random: Random::new(seed),
            writes: 0,
            version: 0,
            version_of_backup: 0,
            is_upgraded: false,
            rows: Vec::new(),
            written: BTreeSet::new(),
            removed: BTreeSet::new(),
        }
    }

    pub fn write_first_rows(&mut self) {
        let mut statements: Vec<_> = (0..CUSTOMERS).map(|id| self.upsert_customer(id)).collect();
        statements.extend((0..ORDERS / 2).map(|id| self.upsert_order(id)));
        statements.extend([self.upsert_note(0), self.upsert_ticket(0)]);
        self.commit(&statements.join(";"));
    }

    pub fn write_at_random(&mut self) {
        let statements: Vec<_> = (0..3).map(|_| self.random_statement()).collect();
        self.commit(&statements.join(";"));
    }

    fn random_statement(&mut self) -> String {
        let customer = self.random.below(CUSTOMERS);
        let order = self.random.below(ORDERS);
        let mark = self.next_mark();
        match self.random.below(23) {
            // Half of the customers are never deleted, so that even a long run has rows that must stay.
            0 => format!("DELETE FROM customers WHERE id = {}", customer / 2),
            1..=3 => format!("DELETE FROM orders WHERE id = {order}"),
            4 => "DELETE FROM visits WHERE id = (SELECT min(id) FROM visits)".to_owned(),
            5 | 6 => format!("INSERT INTO visits VALUES ({0}, {mark}), ({0}, {mark})", self.writes),
            7..=10 => self.upsert_customer(customer),
            11 | 12 if self.is_upgraded => self.upsert_refund(order),
            13 | 14 if self.is_upgraded => self.set_discount(&format!("id = {order}")),
            20 => self.upsert_note(customer),
            21 | 22 => self.upsert_ticket(customer),
            _ => self.upsert_order(order),
        }
    }

    /// A SQL literal that names this site and this write.
    fn next_mark(&mut self) -> String {
        self.writes += 1;
        self.version += 1;
        format!("'{}#{}'", self.site, self.writes)
    }

    fn any_customer(&mut self) -> String {
        format!("(SELECT min(id) FROM customers WHERE id >= {})", self.random.below(CUSTOMERS))
    }

    fn upsert_customer(&mut self, id: u32) -> String {
        let mark = self.next_mark();
        format!(
            "INSERT INTO customers VALUES ({id}, {mark}, 500 + {id}) ON CONFLICT DO UPDATE SET mark = {mark}"
        )
    }

    fn upsert_order(&mut self, id: u32) -> String {
        let mark = self.next_mark();
        let customer = self.any_customer();
        let quantity = self.random.below(100);
        format!(
            "REPLACE INTO orders (id, mark, customer, quantity, version) VALUES ({id}, {mark}, {customer}, {quantity}, {})",
            self.version
        )
    }

    fn upsert_note(&mut self, id: u32) -> String {
        let table = if self.is_upgraded { "memos" } else { "notes" };
        format!("REPLACE INTO {table} VALUES ({id}, {})", self.next_mark())
    }

    /// After the upgrade, all tickets have the same seat, on different days.
    fn upsert_ticket(&mut self, id: u32) -> String {
        let seat = if self.is_upgraded { 0 } else { id };
        format!("REPLACE INTO tickets VALUES ({id}, {}, {seat}, {id})", self.next_mark())
    }

    fn upsert_refund(&mut self, id: u32) -> String {
        format!("REPLACE INTO refunds VALUES ({id}, {}, {})", self.next_mark(), self.any_customer())
    }

    fn set_discount(&mut self, condition: &str) -> String {
        let mark = self.next_mark();
        format!(
            "UPDATE orders SET mark = {mark}, discount = {0}, version = {0} WHERE {condition}",
            self.version
        )
    }

    pub fn write_refused_order(&mut self) {
        let insert = self.upsert_order(REFUSED_ORDER);
        self.commit(&format!(
            "{insert}; UPDATE orders SET quantity = -1, customer = NULL WHERE id = {REFUSED_ORDER}"
        ));
    }

    pub fn write_file(&self, body: &[u8]) {
        self.database.execute("INSERT INTO files VALUES (1, ?)", [body]).unwrap();
    }

    /// Installs the application's next release, which adds a column and a table, renames a table, and widens a unique key.
    pub fn upgrade(&mut self) {
        self.is_upgraded = true;
        let refund = self.upsert_refund(0);
        let ticket = self.upsert_ticket(1);
        let discounts = self.set_discount("id % 7 = 0");
        self.commit(&format!("{MIGRATION}; {refund}; {discounts}; {ticket}"));
    }

    pub fn back_up(&mut self) {
        self.database
            .backup(MAIN_DB, self.file.with_extension("backup"), None::<fn(Progress)>)
            .unwrap();
        self.version_of_backup = self.version;
    }

    /// Restores the backup into the open database, as `.restore` does in SQLite's shell.
    pub fn restore_in_place(&mut self) {
        self.database
            .restore(MAIN_DB, self.file.with_extension("backup"), None::<fn(Progress)>)
            .unwrap();
        self.continue_after_restore();
    }

    /// Replaces the file with a copy of the backup. No other process may have the file open.
    pub fn restore_as_new_file(&mut self) {
        // Closing the last connection removes the write-ahead log.
        self.database = Connection::open_in_memory().unwrap();
        let copy = self.file.with_extension("new");
        std::fs::copy(self.file.with_extension("backup"), &copy).unwrap();
        std::fs::rename(copy, &self.file).unwrap();
        self.database = open(&self.file, self.journal_mode);
        self.continue_after_restore();
    }

    /// Replaces the file with a new installation, which has other customers under the same ids, and no orders.
    pub fn reinstall(&mut self) {
        assert!(
            !self.is_upgraded && self.journal_mode == "DELETE",
            "the running sync leaves no file behind"
        );
        let new = self.file.with_extension("new");
        self.database = open(&new, self.journal_mode);
        let customers: Vec<_> = (0..CUSTOMERS).map(|id| self.upsert_customer(id)).collect();
        self.commit(&format!("{SCHEMA}; {}", customers.join(";")));
        std::fs::rename(new, &self.file).unwrap();
        self.database = open(&self.file, self.journal_mode);
    }

    /// The application now reuses versions for other contents, and migrates again if the backup has the old schema.
    fn continue_after_restore(&mut self) {
        self.version = self.version_of_backup;
        self.update_ledger();
        if self.is_upgraded && !self.has_new_schema() {
            self.upgrade();
        }
    }

    fn has_new_schema(&self) -> bool {
        self.database.query_row("PRAGMA user_version", [], |row| row.get(0)).unwrap()
    }

    /// The rows of the columns and tables that the migration adds or changes.
    pub fn migrated_rows(&self) -> Vec<Row> {
        let site = format!("'{}'", self.site);
        let of_release =
            if self.has_new_schema() { select_migrated(&site) } else { select_notes(&site) };
        Row::parse_all(&query(
            &self.database,
            &format!("{} UNION ALL {of_release}", select_tickets(&site)),
        ))
    }

    pub fn is_upgraded(&self) -> bool {
        self.is_upgraded
    }

    fn commit(&mut self, sql: &str) {
        self.database.execute_batch(&format!("BEGIN IMMEDIATE; {sql}; COMMIT")).unwrap();
        self.update_ledger();
    }

    fn update_ledger(&mut self) {
        let site = format!("'{}'", self.site);
        self.rows = Row::parse_all(
            &TABLES.map(|table| query(&self.database, &table.select(&site))).concat(),
        );
        self.written.extend(self.rows.iter().cloned());
        let keys: BTreeSet<_> = self.rows.iter().map(Row::key).collect();
        self.removed.extend(self.written.iter().filter(|row| !keys.contains(&row.key())).cloned());
    }
}
