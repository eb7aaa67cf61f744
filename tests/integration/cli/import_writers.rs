//! `import --sqlite` into one of two writers, which enforce foreign keys at every commit.

use std::path::PathBuf;

use rusqlite::Connection;
use serde_json::Value as Json;

use crate::support::ports::Ports;
use crate::support::process::{Node, execute, request};
use crate::support::program::exit_and_text;
use crate::support::retry;

/// The numbers 1 to 300, which take many batches.
const NUMBERS: &str = "CREATE TEMP TABLE n AS
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300) SELECT i FROM n";

/// Children are created before their parents, and most rows refer to later ones.
const REFERENCES: &str = "
    CREATE TABLE lines (id INTEGER PRIMARY KEY AUTOINCREMENT, item TEXT NOT NULL REFERENCES Items);
    INSERT INTO lines SELECT i, 'ITEM ' || (301 - i) FROM n;
    CREATE TABLE items (name TEXT COLLATE NOCASE NOT NULL PRIMARY KEY, part_of REFERENCES items);
    INSERT INTO items SELECT 'item ' || i, iif(i < 300, 'ITEM ' || (i + 1), NULL) FROM n;

    CREATE TABLE folders (id INTEGER PRIMARY KEY AUTOINCREMENT, up TEXT NOT NULL REFERENCES folders (id));
    INSERT INTO folders SELECT i, min(300, i + 1 + i * 7 % 50) FROM n;
    CREATE TABLE list (id INTEGER PRIMARY KEY AUTOINCREMENT, before INT UNIQUE REFERENCES list, after INT REFERENCES list,
        head INT NOT NULL REFERENCES list);
    INSERT INTO list SELECT i, nullif(i - 1, 0), nullif(i + 1, 301), 300 FROM n;
    UPDATE sqlite_sequence SET seq = seq + 7;
    CREATE TABLE ring (shelf TEXT, place INT, next INT NOT NULL, PRIMARY KEY (shelf, place),
        FOREIGN KEY (shelf, next) REFERENCES ring) WITHOUT ROWID;
    INSERT INTO ring SELECT 'top', i, i % 300 + 1 FROM n";

const APPLICATION: &str = "
    CREATE TABLE staff (id INTEGER PRIMARY KEY, store INT NOT NULL REFERENCES stores, boss INT REFERENCES staff);
    CREATE TABLE stores (id INTEGER PRIMARY KEY, manager INT NOT NULL REFERENCES staff);
    INSERT INTO staff SELECT i, i % 100 + 1, iif(i < 150, 2 * i, NULL) FROM n;
    INSERT INTO stores SELECT i, i + 199 FROM n WHERE i <= 100;

    CREATE TABLE sessions (id TEXT PRIMARY KEY, mail TEXT REFERENCES accounts (mail), before REFERENCES sessions,
        after REFERENCES sessions);
    INSERT INTO sessions SELECT 's' || i, 'm' || i, 's' || nullif(i - 1, 0), 's' || nullif(i + 1, 301) FROM n;
    CREATE TABLE accounts (id INTEGER PRIMARY KEY, mail TEXT NOT NULL);
    create unique index accounts_mail on accounts (mail);
    INSERT INTO accounts SELECT i * 4000, 'm' || i FROM n;
    CREATE TABLE _AccountToStore (A INT NOT NULL REFERENCES accounts, B INT NOT NULL REFERENCES stores);
    CREATE UNIQUE INDEX _AccountToStore_AB_unique ON _AccountToStore (A, B);
    CREATE INDEX _AccountToStore_B_index ON _AccountToStore (B);
    INSERT INTO _AccountToStore SELECT i * 4000, i % 100 + 1 FROM n;
    CREATE TRIGGER welcome AFTER INSERT ON accounts BEGIN INSERT INTO sessions (id) VALUES (new.mail); END";

/// Two writers, and a file to import at the first.
struct Import {
    writers: [Node; 2],
    file: Connection,
    path: PathBuf,
    _dir: tempfile::TempDir,
}

impl Import {
    fn of(content: &str) -> Import {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("app.db");
        let file = Connection::open(&path).unwrap();
        file.execute_batch(&format!(
            "PRAGMA foreign_keys = OFF; BEGIN; {NUMBERS}; {content}; COMMIT"
        ))
        .unwrap();
        let ports = Ports::reserve(3);
        let settings = format!("preset = 'writers'\nqueue = 'http://{}'\n", ports.address(0));
        let mut writers =
            [Node::on(ports, dir.path(), "a", &settings), Node::new(dir.path(), "b", &settings)];
        for writer in &mut writers {
            writer.start();
            writer.wait_ready();
        }
        let import = Import { writers, file, path, _dir: dir };
        import.wait_equal();
        import
    }

    fn run(&self, batch: &str) -> (i32, String) {
        let url = format!("http://{}", self.writers[0].listen);
        exit_and_text(&["import", &url, "--sqlite", self.path.to_str().unwrap(), "--batch", batch])
    }

    /// Also asserts that nothing is held, and that neither writer has copied the other.
    fn wait_equal(&self) {
        for writer in &self.writers {
            let status = retry("the writers are equal", || {
                let (_, body) = request(writer.admin, "GET", "/v1/status", "")?;
                let status = serde_json::from_str::<Json>(&body).unwrap()["databases"][0].take();
                let writers = &status["writers"];
                let is_equal = writers["equal"] == true && writers["others"][0].is_object();
                if is_equal { Ok(status) } else { Err(body) }
            });
            assert_eq!(
                [&status["held"], &status["healed"]["diff"], &status["healed"]["full"]],
                [0; 3]
            );
        }
    }

    fn in_file(&self, query: &str) -> Vec<String> {
        let mut statement = self.file.prepare(query).unwrap();
        statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    }

    fn at_writer(&self, writer: usize, query: &str) -> Vec<String> {
        let result = execute(self.writers[writer].listen, query, &[]).unwrap();
        let rows = result["rows"].as_array().unwrap();
        rows.iter().map(|row| row[0]["value"].as_str().unwrap().to_owned()).collect()
    }

    fn assert_writers_have_the_file(&self) {
        self.wait_equal();
        let objects = "FROM sqlite_schema WHERE name NOT LIKE 'sqlite%'";
        let mut queries = vec![format!("SELECT sql {objects} ORDER BY 1")];
        for table in self.in_file(&format!("SELECT name {objects} AND type = 'table'")) {
            let columns = self.in_file(&format!("SELECT name FROM pragma_table_info('{table}')"));
            queries
                .push(format!("SELECT json_array({}) FROM {table} ORDER BY 1", columns.join(", ")));
        }
        for query in queries {
            for writer in 0..2 {
                assert_eq!(self.at_writer(writer, &query), self.in_file(&query), "{query}");
            }
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn rows_that_refer_to_later_batches_are_imported() {
    let import = Import::of(REFERENCES);
    let (exit, printed) = import.run("4KiB");
    assert_eq!(exit, 0, "{printed}");
    import.assert_writers_have_the_file();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_keys_and_circles_of_an_application_are_imported_and_both_writers_go_on() {
    let import = Import::of(APPLICATION);
    let (exit, printed) = import.run("4KiB");
    assert_eq!(exit, 0, "{printed}");
    import.assert_writers_have_the_file();

    for (n, writer) in import.writers.iter().enumerate() {
        execute(writer.listen, &format!("INSERT INTO accounts (mail) VALUES ('new {n}')"), &[])
            .unwrap();
    }
    retry("both have both", || {
        let found =
            [0, 1].map(|it| import.at_writer(it, "SELECT id FROM sessions WHERE id LIKE 'new%'"));
        if found.iter().all(|it| it.len() == 2) { Ok(()) } else { Err(format!("{found:?}")) }
    });
    import.wait_equal();
}

/// The list's rows are in, and some of its references are set, when the node refuses one.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_import_resumes_among_the_references_that_it_postponed() {
    let import = Import::of(
        "CREATE TABLE list (id INT NOT NULL PRIMARY KEY, before INT REFERENCES list,
             after INT REFERENCES list CHECK (id != 200 OR after != 201));
         PRAGMA ignore_check_constraints = ON;
         INSERT INTO list SELECT i, nullif(i - 1, 0), nullif(i + 1, 301) FROM n",
    );
    let (exit, printed) = import.run("4KiB");
    assert!(exit == 1 && printed.contains("CHECK constraint failed"), "{printed}");
    assert_eq!(
        import.at_writer(0, "SELECT count(*) || ' ' || (count(after) > 100) FROM list"),
        ["300 1"]
    );

    import.file.execute_batch("UPDATE list SET after = 202 WHERE id = 200").unwrap();
    let (exit, printed) = import.run("7KiB");
    assert_eq!(exit, 0, "{printed}");
    import.assert_writers_have_the_file();
}

#[test]
fn a_row_without_its_parent_is_refused_before_anything_is_written() {
    let import = Import::of(&format!("{REFERENCES}; DELETE FROM folders WHERE id = 300"));
    let (exit, printed) = import.run("4KiB");
    assert_eq!(exit, 1, "{printed}");
    assert!(printed.contains("a row of folders refers to a missing row of folders"), "{printed}");
    assert_eq!(import.at_writer(0, "SELECT name FROM sqlite_schema"), [""; 0]);
}
