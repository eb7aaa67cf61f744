//! The shortcuts for large schemas and many parameters give the results of plain SQLite.

use rusqlite::Connection;
use syncline_base::change::Value;
use syncline_engine::{Arguments, Database, Program, Statement, StepOutcome};

use crate::support::Random;
use crate::support::engine::{assert_equal, ok, options, reader_options, wait};
use crate::support::results::{plain_result, result};

/// Each change moves rows of `sqlite_sequence` away from where they were last found.
#[test]
fn counters_stay_right_while_their_rows_move() {
    let dir = tempfile::tempdir().unwrap();
    let writer = Database::open(options(dir.path())).unwrap();
    let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
    let (mut session, plain) = (writer.session(), Connection::open_in_memory().unwrap());
    let mut random = Random::new(1);
    for _ in 0..400 {
        // Some names need two bytes for their length in a record.
        let table = "t".repeat(1 + 13 * random.below(7_usize));
        let change = match random.below(10) {
            0 => format!("DROP TABLE {table}"),
            1 => format!("DELETE FROM sqlite_sequence WHERE name = '{table}'"),
            2 => format!("DELETE FROM {table}"),
            3 => format!("INSERT OR IGNORE INTO {table} (v) VALUES (1)"),
            _ => format!("INSERT INTO {table} (v) VALUES (NULL)"),
        };
        let create = format!(
            "CREATE TABLE IF NOT EXISTS {table} (id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE)"
        );
        for sql in [create, change] {
            ok(&mut session, &[&sql]);
            plain.execute_batch(&sql).unwrap();
        }
        let counters = "SELECT name, seq FROM sqlite_sequence ORDER BY name";
        assert_eq!(result(&mut session, counters), plain_result(&plain, counters));
    }
    assert_equal(&writer, &reader);
    let counters = "SELECT name, seq FROM sqlite_sequence ORDER BY name";
    assert_eq!(result(&mut reader.session(), counters), plain_result(&plain, counters));
}

#[test]
fn thousands_of_named_parameters_get_their_own_arguments() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(options(dir.path())).unwrap();
    // Names differ in case, and each occurs twice.
    let name = |n: i64| format!(":{}{}", if n % 2 == 0 { "p" } else { "P" }, n / 2);
    let rows: Vec<String> =
        (0..6000).map(|n| format!("({0}, {1})", n % 3000, name(n % 3000))).collect();
    let sql = format!("SELECT sum(column1 = column2) FROM (VALUES {})", rows.join(","));
    let arguments = Arguments::Named((0..3000).map(|n| (name(n), Value::Integer(n))).collect());
    let program = Program::single(Statement { sql: sql.into(), arguments, want_rows: true });
    let outcome = wait(database.session().run(program, &Default::default())).unwrap();
    let [StepOutcome::Done(done)] = &outcome.steps[..] else { panic!("{outcome:?}") };
    assert_eq!(done.rows, [[Value::Integer(6000)]]);
}
