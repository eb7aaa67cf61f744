//! The catalogue answers as that of a plain SQLite file does, however a statement spells it.

use syncline_base::change::Value;
use syncline_engine::WorkingCopy;

use crate::support::engine::{assert_equal, ok, select};
use crate::support::pair::Pair;
use crate::support::results::{plain_result, result};

const SCHEMA: &[&str] = &[
    "CREATE TABLE u (k TEXT PRIMARY KEY, sqlite_master TEXT UNIQUE) STRICT, WITHOUT ROWID",
    "CREATE INDEX by_v ON t (v)",
    "CREATE VIEW objects AS SELECT name FROM sqlite_master",
    "CREATE TABLE copied AS SELECT name FROM sqlite_schema",
    "CREATE TRIGGER counts AFTER INSERT ON u BEGIN INSERT INTO t (v) SELECT count(*) FROM sqlite_master; END",
    "INSERT INTO u VALUES ('k', 'a column')",
    "ALTER TABLE u ADD sqlite_schema TEXT",
];

const SPELLINGS: &[&str] = &[
    "sqlite_master",
    "SQLITE_SCHEMA",
    "'sqlite_master'",
    "'main' . /* */ [sqlite_schema]",
    "\"main\".`sqlite_master`",
    "sqlite_temp_master",
    "temp.sqlite_master",
    "temp.'sqlite_temp_schema'",
];

/// Each has a different query plan. `@` stands for the catalogue.
const PLANS: &[&str] = &[
    "SELECT type, name, tbl_name, sql FROM @ ORDER BY rowid",
    "SELECT type FROM @ ORDER BY _rowid_ DESC",
    "SELECT * FROM @ LIMIT 0",
    "SELECT count(*) FROM @",
    "SELECT (SELECT count(*) FROM @)",
    "SELECT type FROM @ WHERE rowid = (SELECT min(oid) FROM @)",
    "SELECT count(*) FROM @ WHERE rowid IN (SELECT key FROM json_each('[' || replace(hex(zeroblob(99)), '00', '0,') || '0]'))",
    "SELECT name FROM @ WHERE rowid < 3 OR rowid > 2 ORDER BY 1",
    "SELECT count(*) FROM @ a JOIN @ b USING (type)",
    "SELECT m.type FROM (SELECT '_syncline_log' AS name) LEFT JOIN @ m USING (name)",
    "SELECT m.name FROM t FULL JOIN @ m ON m.name = t.v ORDER BY 1",
    "SELECT 1 FROM t WHERE EXISTS (SELECT 1 FROM @ WHERE name LIKE '%syncline%')",
    "SELECT m.name, c.name FROM @ m, pragma_table_info(m.name) c ORDER BY 1, 2",
];

const OTHERS: &[&str] = &[
    "SELECT * FROM objects",
    "SELECT * FROM copied",
    "SELECT * FROM t",
    "SELECT sqlite_master, 1 AS pragma_table_list FROM u",
    "SELECT main.sqlite_master.name FROM sqlite_master",
    "SELECT (1 IN (SELECT rowid FROM sqlite_master)) = (SELECT count(*) FROM sqlite_master WHERE rowid = 1)",
    "WITH sqlite_master AS (SELECT 1 AS n) SELECT * FROM sqlite_master",
    "PRAGMA table_info(sqlite_master)",
    "PRAGMA table_list(u)",
    "PRAGMA temp.table_list",
    "SELECT wr, strict FROM pragma_table_list('u')",
    "SELECT name FROM pragma_table_list WHERE arg = 't'",
    "SELECT * FROM pragma_table_list() ORDER BY 1, 2",
    "SELECT * FROM main.'pragma_table_list' ORDER BY 1, 2",
    "SELECT * FROM 'pragma_database_list'() WHERE seq = 0",
];

#[test]
fn every_spelling_answers_as_plain_sqlite_does() {
    let pair = Pair::new(WorkingCopy::Memory);
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    plain.execute_batch("CREATE TABLE t(id INTEGER PRIMARY KEY, v)").unwrap();
    plain.execute_batch(&SCHEMA.join(";")).unwrap();
    ok(&mut pair.writer.session(), SCHEMA);
    assert_equal(&pair.writer, &pair.reader);

    let mut queries: Vec<String> = OTHERS.iter().map(|sql| sql.to_string()).collect();
    for spelling in SPELLINGS {
        queries.extend(PLANS.iter().map(|sql| sql.replace('@', spelling)));
    }
    for sql in &queries {
        let expected = plain_result(&plain, sql);
        assert_eq!(result(&mut pair.reader.session(), sql), expected, "{sql}");
        let mut writing = pair.writer.session();
        ok(&mut writing, &["BEGIN IMMEDIATE"]);
        assert_eq!(result(&mut writing, sql), expected, "at the writer: {sql}");
    }
    pair.close();
}

#[test]
fn the_released_views_answer_as_plain_sqlite_does() {
    let pair = Pair::new(WorkingCopy::Memory);
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    plain.execute_batch("CREATE TABLE t(id INTEGER PRIMARY KEY, v)").unwrap();
    plain.execute_batch(&SCHEMA.join(";")).unwrap();
    ok(&mut pair.writer.session(), SCHEMA);
    assert_equal(&pair.writer, &pair.reader);
    for (view, original, query) in [
        ("syncline_schema", "sqlite_schema", "SELECT * FROM @ LIMIT 0"),
        ("syncline_schema", "sqlite_schema", "SELECT type, name, tbl_name, sql FROM @ ORDER BY 2"),
        ("temp.syncline_schema", "sqlite_schema", "SELECT count(*) AS n FROM @"),
        ("syncline_temp_schema", "sqlite_temp_schema", "SELECT * FROM @"),
        ("syncline_table_list", "pragma_table_list", "SELECT * FROM @ ORDER BY 1, 2"),
        ("syncline_database_list", "pragma_database_list", "SELECT * FROM @ WHERE seq = 0"),
    ] {
        let expected = plain_result(&plain, &query.replace('@', original));
        let sql = query.replace('@', view);
        assert_eq!(result(&mut pair.reader.session(), &sql), expected, "{sql}");
        let mut writing = pair.writer.session();
        ok(&mut writing, &["BEGIN IMMEDIATE"]);
        assert_eq!(result(&mut writing, &sql), expected, "at the writer: {sql}");
    }
    pair.close();
}

/// SQLite prepares a cached statement again by itself after a schema change.
#[test]
fn a_cached_query_stays_filtered_after_a_schema_change() {
    let pair = Pair::new(WorkingCopy::Memory);
    let mut session = pair.writer.session();
    let count = "SELECT count(*) FROM 'sqlite_master'";
    assert_eq!(select(&mut session, count), [Value::Integer(1)]);
    ok(&mut session, &["CREATE TABLE u (a)"]);
    assert_eq!(select(&mut session, count), [Value::Integer(2)]);
    pair.close();
}

#[test]
fn the_statistics_name_no_internal_table() {
    let pair = Pair::new(WorkingCopy::Memory);
    let mut session = pair.writer.session();
    ok(&mut session, &["INSERT INTO t VALUES (1, 1)", "ANALYZE"]);
    let tables = "SELECT tbl FROM sqlite_stat1 UNION SELECT tbl FROM sqlite_stat4";
    assert_eq!(select(&mut session, tables), [Value::Text("t".into())]);
    ok(&mut session, &["UPDATE sqlite_stat1 SET stat = '9'", "DELETE FROM sqlite_stat1"]);
    assert_eq!(select(&mut session, "SELECT count(*) FROM sqlite_stat1"), [Value::Integer(0)]);
    pair.close();
}
