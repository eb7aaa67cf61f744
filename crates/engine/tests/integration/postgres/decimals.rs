//! Prices in a DECIMAL(10,2), which SQLite keeps as doubles and PostgreSQL as decimals: what arithmetic makes of
//! them is the same everywhere.

use syncline_base::change::Value;
use syncline_engine::{Database, DatabaseOptions, VerifyMode, WorkingCopy};

use crate::support::engine::{assert_equal, ok, rows, run, select};
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::postgres::Server;

/// A writer, a reader in memory and one on disk.
struct Shop {
    server: &'static Server,
    url: String,
    writer: Database,
    readers: [Database; 2],
    _dir: tempfile::TempDir,
}

impl Shop {
    fn open(schema: &[&str]) -> Option<Shop> {
        let server = Server::get()?;
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let writer = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
        ok(&mut writer.session(), schema);
        let readers = [("b", WorkingCopy::Memory), ("c", WorkingCopy::Disk)].map(|(name, copy)| {
            let options = reader_options(&url, dir.path(), name);
            Database::open(DatabaseOptions { working_copy: copy, ..options }).unwrap()
        });
        Some(Shop { server, url, writer, readers, _dir: dir })
    }

    /// The rows that every node gives, whose digests agree with what each of them and PostgreSQL store.
    fn everywhere(&self, sql: &str) -> Vec<Vec<Value>> {
        let found = rows(&mut self.writer.session(), sql);
        for reader in &self.readers {
            assert_equal(&self.writer, reader);
            assert_eq!(rows(&mut reader.session(), sql), found, "{sql}");
        }
        let report = self.writer.verify(VerifyMode::Report).unwrap();
        assert!(report.equal, "{:?}", report.findings);
        found
    }

    fn prices(&self) -> Vec<Value> {
        self.everywhere("SELECT price FROM goods ORDER BY id").into_iter().flatten().collect()
    }
}

const GOODS: &str = "CREATE TABLE goods (id INTEGER PRIMARY KEY, price DECIMAL(10,2))";

/// `UPDATE … SET price = price + 0.10` was refused: 5.35 + 0.10 is 5.449999999999999 for SQLite, which no
/// `numeric(10,2)` gives back.
#[test]
fn a_price_that_was_added_up_is_a_price() {
    let Some(shop) = Shop::open(&[GOODS, "INSERT INTO goods VALUES (1, 5.35), (2, 100.10)"]) else {
        return;
    };
    let mut session = shop.writer.session();
    ok(&mut session, &["UPDATE goods SET price = price + 0.10 WHERE id = 1"]);
    ok(&mut session, &["UPDATE goods SET price = price - 100 WHERE id = 2"]);
    ok(&mut session, &["INSERT INTO goods VALUES (3, 1.1 * 3), (4, 0.07 * 100), (5, 4.35 + 0.10)"]);
    let real = Value::Real;
    let expected = [real(5.45), real(0.1), real(3.3), Value::Integer(7), real(4.45)];
    assert_eq!(shop.prices(), expected);
    let there = shop.server.sql(name_in(&shop.url), "SELECT price FROM goods ORDER BY id");
    assert_eq!(there, "5.45\n0.10\n3.30\n7.00\n4.45\n");
    assert_eq!(
        select(&mut session, "SELECT id FROM goods WHERE price = 5.45"),
        [Value::Integer(1)],
        "and is found as one"
    );
    // What has digits of its own is no such price.
    for sql in ["UPDATE goods SET price = 5.456", "INSERT INTO goods VALUES (9, 19.99 * 0.9)"] {
        assert_eq!(run(&mut session, &[sql]), ["VALUE_UNSUPPORTED"], "{sql}");
    }
    ok(&mut session, &["UPDATE goods SET price = round(price * 0.9, 2)"]);
    assert_eq!(shop.prices()[0], real(4.91));
}

/// Many statements in one transaction, in savepoints, and in those that fail: what is kept is right, and no more.
#[test]
fn prices_are_right_whatever_becomes_of_their_statement() {
    let Some(shop) = Shop::open(&[GOODS, "INSERT INTO goods VALUES (1, 0.1), (2, 0.2)"]) else {
        return;
    };
    let mut session = shop.writer.session();
    let add = "UPDATE goods SET price = price + 0.1 + 0.2";
    ok(&mut session, &["BEGIN", add, "SAVEPOINT s", add, "ROLLBACK TO s", add, "COMMIT"]);
    assert_eq!(shop.prices(), [Value::Real(0.7), Value::Real(0.8)]);
    ok(&mut session, &["BEGIN", add, "ROLLBACK"]);
    // OR FAIL keeps the rows before the one that is refused.
    let insert = "INSERT OR FAIL INTO goods VALUES (3, 0.1 + 0.2), (1, 0.1 + 0.2), (4, 0.1 + 0.2)";
    assert_eq!(run(&mut session, &[insert]), ["SQLITE_CONSTRAINT_PRIMARYKEY"]);
    let insert = "INSERT INTO goods VALUES (5, 0.1 + 0.2), (1, 0.1 + 0.2)";
    assert_eq!(run(&mut session, &[insert]), ["SQLITE_CONSTRAINT_PRIMARYKEY"]);
    ok(
        &mut session,
        &[
            "INSERT INTO goods VALUES (1, 7) ON CONFLICT DO UPDATE SET price = price + excluded.price + 0.1 + 0.2",
        ],
    );
    assert_eq!(
        shop.prices(),
        [8.0, 0.8, 0.3].map(|price| match price {
            8.0 => Value::Integer(8),
            price => Value::Real(price),
        })
    );
}

/// Triggers, generated columns, indexes and keys go by the price that is stored, and triggers run once.
#[test]
fn what_hangs_on_a_price_follows_it() {
    let schema = [
        "CREATE TABLE goods (id INTEGER PRIMARY KEY, price DECIMAL(10,2) UNIQUE, twice AS (price * 2) STORED)",
        "CREATE TABLE log (price DECIMAL(10,2), exact REAL)",
        "CREATE TRIGGER note AFTER UPDATE ON goods BEGIN INSERT INTO log VALUES (new.price + 0.2, new.price); END",
        "CREATE TABLE rates (rate DECIMAL(10,2), other DECIMAL(4,1) NOT NULL, name TEXT, PRIMARY KEY (rate, other)) WITHOUT ROWID",
        "CREATE TABLE uses (id INTEGER PRIMARY KEY, rate DECIMAL(10,2), other DECIMAL(4,1), \
         FOREIGN KEY (rate, other) REFERENCES rates ON UPDATE CASCADE)",
        "INSERT INTO goods VALUES (1, 5.35), (2, 0.3)",
        "INSERT INTO rates VALUES (0.1, 0.1, 'x')",
        "INSERT INTO uses VALUES (1, 0.1, 0.1)",
    ];
    let Some(shop) = Shop::open(&schema) else { return };
    let mut session = shop.writer.session();
    ok(&mut session, &["UPDATE goods SET price = price + 0.10 WHERE id = 1"]);
    let goods = shop.everywhere("SELECT price, twice FROM goods WHERE id = 1");
    assert_eq!(goods, [[Value::Real(5.45), Value::Real(10.9)]]);
    let log = shop.everywhere("SELECT price FROM log");
    assert_eq!(log, [[Value::Real(5.65)]], "it ran once");
    // Two prices that are one: a unique key says so, as it does in PostgreSQL.
    let twice = run(&mut session, &["UPDATE goods SET price = 0.1 + 0.2 WHERE id = 1"]);
    assert_eq!(twice, ["SQLITE_CONSTRAINT_UNIQUE"]);
    ok(&mut session, &["UPDATE rates SET rate = rate + 0.2, other = other + 0.2"]);
    let key = [Value::Real(0.3), Value::Real(0.3)];
    assert_eq!(shop.everywhere("SELECT rate, other FROM rates"), std::slice::from_ref(&key));
    assert_eq!(shop.everywhere("SELECT rate, other FROM uses"), [key]);
    ok(&mut session, &["DELETE FROM uses", "DELETE FROM rates WHERE rate = 0.3"]);
    assert_eq!(shop.everywhere("SELECT * FROM rates"), [[]; 0] as [[Value; 0]; 0]);
}
