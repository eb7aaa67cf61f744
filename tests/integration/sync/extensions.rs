//! `diff` and `sync` on files with virtual tables, and with things that only the application's SQLite has.

use crate::support::files::{Place, Run};

const INDEXED: &str = "
    CREATE TABLE docs (name TEXT NOT NULL PRIMARY KEY, body, n UNIQUE);
    CREATE TABLE log (name);
    CREATE VIRTUAL TABLE search USING fts5(body, content = docs);
    CREATE VIRTUAL TABLE terms USING fts5vocab(search, row);
    CREATE VIRTUAL TABLE boxes USING rtree(id, low, high);
    CREATE TRIGGER added AFTER INSERT ON docs BEGIN
        INSERT INTO log VALUES (new.name);
        INSERT INTO search (rowid, body) VALUES (new.rowid, new.body);
        INSERT INTO boxes VALUES (new.rowid, new.n, new.n);
    END;
    CREATE TRIGGER removed AFTER DELETE ON docs BEGIN
        INSERT INTO search (search, rowid, body) VALUES ('delete', old.rowid, old.body);
        DELETE FROM boxes WHERE id = old.rowid;
    END;
    CREATE TRIGGER changed AFTER UPDATE ON docs BEGIN
        INSERT INTO [search] (rowid, body) VALUES (new.rowid, new.body);
        INSERT OR REPLACE INTO boxes VALUES (new.rowid, new.n, new.n);
    END;
    CREATE TRIGGER changing BEFORE UPDATE ON docs BEGIN
        INSERT INTO search (search, rowid, body) VALUES ('delete', old.rowid, old.body);
    END;
    INSERT INTO docs VALUES ('a', 'red fox', 1), ('b', 'green frog', 2), ('c', 'blue whale', 3)";

fn diff(place: &Place, more: &[&str]) -> Run {
    place.run(&[&["diff", "a.db", "b.db"], more].concat())
}

#[test]
fn virtual_tables_are_compared_by_their_shadow_tables() {
    let place = Place::with(&format!(
        "{INDEXED}; CREATE TRIGGER counted AFTER INSERT ON search_docsize BEGIN SELECT 1; END; VACUUM;
         CREATE TABLE vectors_chunks (data); PRAGMA writable_schema = ON; INSERT INTO sqlite_schema
         VALUES ('table', 'vectors', 'vectors', 0, 'CREATE VIRTUAL TABLE vectors USING own(x)')"
    ));
    diff(&place, &[]).exits(0);
    place.sql("a.db", "INSERT INTO search (rowid, body) VALUES (9, 'stray')");
    assert!(diff(&place, &[]).exits(1).out().contains("search_docsize id=9: only in A"));
    diff(&place, &["--tables", "search"]).exits(1);
    diff(&place, &["--tables", "boxes,vectors"]).exits(0);
    diff(&place, &["--exclude", "search"]).exits(0);
    place.sql("b.db", "INSERT INTO vectors_chunks VALUES (1)");
    diff(&place, &["--tables", "vectors"]).exits(1);
}

/// With all triggers off, B's index kept the old words, and failed its integrity check.
#[test]
fn sync_keeps_the_indexes_of_b_in_step() {
    let place = Place::with(INDEXED);
    for change in [
        "UPDATE docs SET body = 'red hen', n = 7 WHERE name = 'a'",
        "DELETE FROM docs WHERE name = 'b'; INSERT INTO docs VALUES ('z', 'red ant', 4), ('y', 'bee', 5)",
        "UPDATE docs SET n = -n; UPDATE docs SET n = 10 + n",
    ] {
        place.sql("a.db", change);
        place.sync(&["--tables", "docs", "--max-delete", "9"]).exits(0);
        place.sql("b.db", "INSERT INTO search (search, rank) VALUES ('integrity-check', 1)");
        place.assert_equal("SELECT body FROM search('red') ORDER BY 1");
        place.assert_equal(
            "SELECT name, low FROM boxes LEFT JOIN docs ON docs.rowid = id ORDER BY 1",
        );
    }
    assert_eq!(place.rows("b.db", "SELECT * FROM log").len(), 3, "other statements do not run");
}

#[test]
fn sync_names_the_indexes_that_it_cannot_update() {
    let place = Place::with(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, v); CREATE VIRTUAL TABLE manual USING fts5(v, content = t);
         CREATE VIRTUAL TABLE boxes USING rtree(id, low, high);
         CREATE TRIGGER own AFTER UPDATE ON t BEGIN UPDATE boxes SET low = st_min(new.v); END",
    );
    place.sql("a.db", "INSERT INTO t VALUES (1, 'new')");
    place.sql("b.db", "INSERT INTO t VALUES (1, 'old')");
    let said = place.sync(&["--tables", "t"]).exits(0).err();
    assert!(said.contains("index manual") && said.contains("index boxes"), "{said}");
    place.assert_equal("SELECT * FROM t");
}

#[test]
fn sync_runs_no_trigger_for_an_index_that_depends_on_more_than_the_row() {
    for body in [
        "INSERT INTO entry VALUES (new.v)",
        "INSERT INTO map VALUES (new.id); INSERT INTO search SELECT new.v FROM map WHERE id = new.id",
        "INSERT INTO map VALUES (new.id); INSERT INTO search (rowid, v) VALUES (last_insert_rowid(), new.v)",
        "INSERT INTO search SELECT new.v WHERE new.id NOT IN map",
        "SELECT RAISE(IGNORE) WHERE new.id = 1; INSERT INTO search VALUES (new.v)",
    ] {
        let place = Place::with(&format!(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, v); CREATE TABLE map (id);
             CREATE VIRTUAL TABLE search USING fts5(v); CREATE VIEW entry AS SELECT v FROM t;
             CREATE TRIGGER entered INSTEAD OF INSERT ON entry BEGIN INSERT INTO search VALUES (new.v); END;
             CREATE TRIGGER added AFTER INSERT ON t BEGIN {body}; END"
        ));
        place.sql("a.db", "INSERT INTO t VALUES (1, 'new')");
        let said = place.sync(&["--tables", "t"]).exits(0).err();
        assert!(said.contains("index search"), "{body}: {said}");
        assert!(place.rows("b.db", "SELECT * FROM search").is_empty(), "{body}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn unknown_collations_and_functions_and_latin_1_do_not_hide_a_difference() {
    let columns: Vec<String> = (2..2000).map(|n| format!("c{n}")).collect();
    let tables = [
        ("clustered", "(k TEXT COLLATE NOCASE PRIMARY KEY, v) WITHOUT ROWID".to_owned()),
        ("keyed", "(k TEXT COLLATE NOCASE PRIMARY KEY, v)".to_owned()),
        (
            "indexed",
            "(id INTEGER PRIMARY KEY, k COLLATE NOCASE UNIQUE, v, g AS (abs(v)))".to_owned(),
        ),
        ("latin", "(k TEXT PRIMARY KEY /* caf? */, v CHECK (abs(v)))".to_owned()),
        ("wide", format!("(k, v, {})", columns.join(", "))),
    ];
    let place = Place::with("CREATE VIEW names AS SELECT * FROM clustered");
    for (file, value) in [("a.db", 1), ("b.db", 2)] {
        for (name, definition) in &tables {
            place.sql(file, &format!(
                "CREATE TABLE {name} {definition};
                 INSERT INTO {name} (k, v) VALUES ('a', 1), ('B', 1), (CAST(x'62e9' AS TEXT), {value}), ('c', 1)"
            ));
        }
        place.sql(
            file,
            "PRAGMA writable_schema = ON; UPDATE sqlite_schema
             SET sql = replace(replace(replace(sql, 'NOCASE', 'own'), 'abs', 'median'), '?', x'e9')",
        );
    }
    let lines = diff(&place, &["--json"]).exits(1).lines();
    // The changed row of the table without a key counts twice.
    assert_eq!(lines.last().unwrap()["differing_rows"], 6);
    std::fs::copy(place.file("a.db"), place.file("b.db")).unwrap();
    diff(&place, &[]).exits(0);
    place.run(&["sync", "a.db", "new.db", "--create"]).exits(0);
    place.run(&["diff", "a.db", "new.db"]).exits(0);
}
