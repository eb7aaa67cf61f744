//! `import --sqlite` of virtual tables: searches at the node give what they give in the file.

use super::import::{import, imported, node, said};
use crate::support::files::Place;
use crate::support::process::execute;

const SOURCE: &str = "
    CREATE TABLE docs (name TEXT NOT NULL PRIMARY KEY /* caf? */, body);
    INSERT INTO docs (rowid, name, body) VALUES (2, 'hidden', 'a red fox outside the index');
    CREATE VIRTUAL TABLE external USING fts5(name, body, content = docs);
    CREATE VIRTUAL TABLE own USING fts5(name, body, tokenize = porter);
    CREATE VIRTUAL TABLE bare USING fts5(name, body, content = '', contentless_delete = 1);
    CREATE VIRTUAL TABLE grams USING fts5(body, content = '', tokenize = trigram);
    CREATE VIRTUAL TABLE older USING fts4(body, languageid=language);
    CREATE VIRTUAL TABLE older_external USING fts4(content=docs);
    CREATE VIRTUAL TABLE terms USING fts5vocab(bare, instance);
    CREATE VIRTUAL TABLE boxes USING rtree(id, low, high, +name);
    CREATE VIRTUAL TABLE areas USING geopoly(name);
    INSERT INTO areas (rowid, _shape, name) VALUES (4, '[[0,0],[1,0],[0,1],[0,0]]', 'corner');
    INSERT INTO own (own, rank) VALUES ('rank', 'bm25(1.0, 9.0)');
    CREATE TRIGGER added AFTER INSERT ON docs BEGIN
        INSERT INTO external (rowid, name, body) VALUES (new.rowid, new.name, new.body);
        INSERT INTO own (rowid, name, body) VALUES (new.rowid, new.name, new.body);
        INSERT INTO bare (rowid, name, body) VALUES (new.rowid, new.name, new.body);
        INSERT INTO grams (rowid, body) VALUES (new.rowid, new.body);
        INSERT INTO older (docid, body, language) VALUES (new.rowid, new.body, 3);
        INSERT INTO older_external (docid, name, body) VALUES (new.rowid, new.name, new.body);
        INSERT INTO boxes VALUES (new.rowid, 0.1, new.rowid, new.name);
    END;
    CREATE TRIGGER counted AFTER INSERT ON own_docsize BEGIN SELECT 1; END;
    INSERT INTO docs (rowid, name, body) VALUES (7, 'z', 'The red fox, the Café!'), (9, '', NULL), (20, 'a', 'fox red');
    PRAGMA writable_schema = ON;
    UPDATE sqlite_schema SET sql = replace(sql, '?', x'e9')";

#[test]
fn virtual_tables_keep_their_rowids_ranks_and_triggers() {
    let place = Place::with(SOURCE);
    let node = node(&place.file(""));
    let said = imported(&node, &["--sqlite", place.file("a.db").to_str().unwrap()]);
    assert!(said.contains("shadow tables: counted"), "{said}");
    let later = "INSERT INTO docs VALUES ('later', 'another red fox')";
    place.sql("a.db", later);
    execute(node.listen, later, &[]).unwrap();
    let copy = node.folder().join("main.db");
    for query in [
        "SELECT rowid, rank, * FROM external('red + fox')",
        "SELECT rowid, rank, * FROM own('foxes')",
        "SELECT rowid, rank FROM bare('body: red + fox')",
        "SELECT rowid, rank FROM grams('\"ed fo\"')",
        "SELECT docid, * FROM older WHERE older MATCH 'fox' AND language = 3",
        "SELECT docid, * FROM older_external WHERE older_external MATCH 'fox'",
        "SELECT * FROM terms",
        "SELECT * FROM boxes ORDER BY id",
        "SELECT rowid, * FROM areas",
    ] {
        let expected = place.rows("a.db", query);
        assert!(!expected.is_empty(), "{query}");
        assert_eq!(place.rows(copy.to_str().unwrap(), query), expected, "{query}");
    }
}

#[test]
fn all_virtual_tables_that_cannot_be_imported_are_named_at_once() {
    let place = Place::with(
        "CREATE TABLE t (v); CREATE TABLE secret (v);
         CREATE VIRTUAL TABLE stems USING fts5(v, content = '', tokenize = porter);
         INSERT INTO stems (rowid, v) VALUES (1, 'agreed');
         CREATE VIRTUAL TABLE leak USING fts5(v, content = secret);
         CREATE VIRTUAL TABLE split USING fts5(v, tokenize = ascii);
         PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, 'ascii', 'own');
         INSERT INTO sqlite_schema VALUES ('table', 'vectors', 'vectors', 0, 'CREATE VIRTUAL TABLE vectors USING own(x)')",
    );
    let node = node(&place.file(""));
    let file = place.file("a.db");
    let arguments = ["--sqlite", file.to_str().unwrap(), "--exclude", "secret"];
    let refused = import(&node, &arguments);
    assert_eq!(refused.status.code(), Some(2));
    assert!(said(&refused).contains("--exclude stems,leak,split,vectors"), "{}", said(&refused));
    imported(&node, &[&arguments[..], &["--exclude", "stems,leak,split,vectors"]].concat());
}

#[test]
fn stored_values_that_the_node_computes_differently_are_named() {
    let place = Place::with(
        "CREATE TABLE t (x, same TEXT AS (x + 1) STORED, other AS (x * 2) STORED);
         INSERT INTO t VALUES (0), (1), (2);
         PRAGMA writable_schema = ON;
         UPDATE sqlite_schema SET sql = replace(sql, '* 2', '* 3')",
    );
    let node = node(&place.file(""));
    let said = imported(&node, &["--sqlite", place.file("a.db").to_str().unwrap()]);
    assert!(said.contains("t.other") && said.contains("changed values: 2"), "{said}");
    assert!(!said.contains("t.same"), "{said}");
}
