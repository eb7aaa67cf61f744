//! What only SQLite can get wrong.

use syncline_base::change::Value;

use super::*;
use crate::endpoint::{PlannedColumn, Row, Type, canon};

fn endpoint(sql: &str) -> SqliteEndpoint {
    let connection = Connection::open_in_memory().unwrap();
    connection.execute_batch(sql).unwrap();
    SqliteEndpoint::over(connection, "memory".into()).unwrap()
}

/// A plan of these columns, declared so, the first of which is the key.
fn plan(columns: &[(&str, &str)]) -> Plan {
    let columns = columns.iter().map(|(name, declared)| PlannedColumn {
        name: (*name).into(),
        declared: (*declared).into(),
        agreed: Type::Stored,
        is_printed: false,
    });
    let (table, columns) = ("t".into(), columns.collect());
    Plan { table, columns, key: 1, version: None, filter: None, site: None }
}

fn text(text: &str) -> Value {
    Value::Text(text.into())
}

fn put(values: &[Value]) -> (Key, Row) {
    let mut row = Row::new();
    values.iter().for_each(|value| canon::put_value(&mut row, value.as_ref()));
    (canon::encode_key([values[0].as_ref()]), row)
}

/// All rows as `a,b a,b`, by key.
fn shown(endpoint: &mut SqliteEndpoint, columns: &str) -> String {
    let row = format!("concat_ws(',', {columns})");
    let sql = format!("SELECT group_concat({row}, ' ' ORDER BY {row}) FROM t");
    endpoint.connection().query_row(&sql, [], |row| row.get(0)).unwrap()
}

/// The column takes the two keys for one; the index does not.
#[test]
fn a_collation_brings_no_other_row_into_it() {
    let mut endpoint = endpoint(
        "CREATE TABLE t (k TEXT COLLATE NOCASE NOT NULL, v TEXT); \
         CREATE UNIQUE INDEX i ON t (k COLLATE BINARY); \
         INSERT INTO t VALUES ('a', '1'), ('A', '2'), ('b', '3'), ('B', '4')",
    );
    let plan = plan(&[("k", "TEXT"), ("v", "TEXT")]);
    let (puts, deletes) = ([put(&[text("B"), text("new")])], [put(&[text("a")]).0]);
    let batch = Batch { plan: &plan, puts: &puts, deletes: &deletes, state: &[] };
    let applied = endpoint.apply(&batch).unwrap();
    assert_eq!(applied, Applied { updated: 1, deleted: 1, ..Applied::default() });
    assert_eq!(shown(&mut endpoint, "k, v"), "A,2 B,new b,3");
}

#[test]
fn an_update_sets_only_the_columns_that_its_batch_changes() {
    let mut endpoint = endpoint(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a, b, indexed); \
         INSERT INTO t VALUES (1, 1, 1, 1), (2, 2, 2, 2), (3, 3, 3, 3); \
         CREATE TEMP TRIGGER named AFTER UPDATE OF id, indexed ON t \
         BEGIN SELECT raise(ABORT, 'an index is rewritten'); END",
    );
    let plan = plan(&[("id", "INTEGER"), ("a", ""), ("b", ""), ("indexed", "")]);
    let puts = [[1, 9, 1, 1], [2, 2, 9, 2], [3, 9, 3, 3]].map(|row| put(&row.map(Value::Integer)));
    let batch = Batch { plan: &plan, puts: &puts, deletes: &[], state: &[] };
    assert_eq!(endpoint.apply(&batch).unwrap().updated, 3);
    assert_eq!(shown(&mut endpoint, "id, a, b, indexed"), "1,9,1,1 2,2,9,2 3,9,3,3");
}

/// A row that is in the way stays, and the one that cannot come is refused, whatever the table says.
#[test]
fn what_a_table_does_about_conflicts_is_not_done() {
    for clause in ["REPLACE", "IGNORE", "FAIL", "ROLLBACK"] {
        let mut endpoint = endpoint(&format!(
            "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE ON CONFLICT {clause}, \
                v TEXT NOT NULL ON CONFLICT {clause} DEFAULT 'made up'); \
             INSERT INTO t VALUES (1, 10, 'a'), (2, 20, 'b')"
        ));
        let plan = plan(&[("id", "INT"), ("u", "INT"), ("v", "TEXT")]);
        let row = |id, u, v| put(&[Value::Integer(id), Value::Integer(u), v]);
        let refused = [
            ("VALUE_TAKEN", vec![row(3, 10, text("in the way"))]),
            ("VALUE_TAKEN", vec![row(2, 10, text("changed"))]),
            ("VALUE_TAKEN", vec![row(3, 30, text("new")), row(2, 10, text("aside"))]),
            ("ROW_REFUSED", vec![row(4, 40, Value::Null)]),
        ];
        for (code, puts) in &refused {
            let batch = Batch { plan: &plan, puts, deletes: &[], state: &[] };
            let error = endpoint.apply(&batch).unwrap_err();
            assert_eq!(error.code(), *code, "{clause}: {error}");
            assert_eq!(shown(&mut endpoint, "id, u, v"), "1,10,a 2,20,b", "{clause}: {puts:?}");
        }
    }
}

#[test]
fn all_tables_are_made_or_none() {
    let mut endpoint = endpoint("CREATE TABLE there (id INT)");
    let statements = ["CREATE TABLE one (id INT)".to_owned(), "CREATE TABLE there (id INT)".into()];
    endpoint.create(&statements).unwrap_err();
    let names: Vec<String> = endpoint.tables().unwrap().into_iter().map(|t| t.name).collect();
    assert_eq!(names, ["there"]);
}

/// SQL would compare these keys as text: 10 would lie before 5, and in no range that ends behind it.
#[test]
fn a_part_of_a_table_is_cut_by_the_agreed_order() {
    let mut endpoint = endpoint(
        "CREATE TABLE t (k TEXT PRIMARY KEY, v TEXT); \
         INSERT INTO t VALUES ('5', 'a'), ('7', 'b'), ('10', 'c'), ('100', 'd')",
    );
    let mut plan = plan(&[("k", "TEXT"), ("v", "TEXT")]);
    plan.columns[0].agreed = Type::Integer;
    let key = |n: i64| canon::encode_key([Value::Integer(n).as_ref()]);
    let mut read = |after: i64, upto: i64| {
        let range = Range { after: Some(key(after)), upto: Some(key(upto)) };
        let mut keys = Vec::new();
        let mut take = |key: &[u8], _: &[u8]| {
            keys.push(canon::decode_key(key)?.remove(0));
            Ok(())
        };
        endpoint.read(&plan, &[range], &mut take).unwrap();
        keys
    };
    assert_eq!(read(5, 10), [7, 10].map(Value::Integer));
    assert_eq!(read(7, 99), [10].map(Value::Integer));
    let nth = endpoint.nth_key(&plan, Some(&key(5)), 2).unwrap();
    assert_eq!(nth, Some(key(10)));
}

/// Statements may hold words of another machine's.
#[test]
fn what_makes_tables_does_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("elsewhere.db").display().to_string();
    let mut endpoint = endpoint("CREATE TABLE there (id INT); INSERT INTO there VALUES (1)");
    for sql in [
        &format!("ATTACH '{file}' AS o"),
        &format!("COMMIT; ATTACH '{file}' AS o; BEGIN; CREATE TABLE a (x)"),
        &format!("VACUUM INTO '{file}'"),
        "CREATE TABLE a (x); DROP TABLE there",
        "DROP TABLE there",
        "INSERT INTO there VALUES (2)",
        "DELETE FROM there",
        "UPDATE there SET id = 2",
        "COMMIT; PRAGMA user_version = 3",
        "PRAGMA user_version = 3",
        "PRAGMA writable_schema = ON",
        "CREATE TRIGGER r AFTER INSERT ON there BEGIN DELETE FROM there; END",
        "CREATE VIEW v AS SELECT 1",
        "CREATE TEMP TABLE a (x)",
        "CREATE VIRTUAL TABLE a USING fts5(x)",
    ] {
        assert!(endpoint.create(&[sql.to_owned()]).is_err(), "{sql}");
    }
    let mut table = endpoint.tables().unwrap().remove(0);
    (table.name, table.made_by) = ("a".into(), Vec::new());
    table.columns[0].kind = Type::Stored;
    table.columns[0].declared = format!("INT); ATTACH '{file}' AS o; CREATE TABLE b (x");
    assert!(endpoint.make(&[table]).is_err());
    assert!(!std::path::Path::new(&file).exists());
    endpoint
        .create(&["ALTER TABLE there ADD COLUMN more TEXT NOT NULL DEFAULT 'x'".into()])
        .unwrap();
    let names: Vec<String> = endpoint.tables().unwrap().into_iter().map(|t| t.name).collect();
    assert_eq!(names, ["there"]);
}

/// What a filter might say beside a condition; the last ones close a bracket and open it again.
const NO_CONDITIONS: &[&str] = &[
    "id < 3) UNION SELECT 4711 FROM secret WHERE (1",
    "id < 3) UNION ALL SELECT 4711 FROM secret --",
    "id < 3) GROUP BY (id",
    "id < 3) GROUP BY id HAVING (1",
    "id < 3) WINDOW w AS (ORDER BY id",
    "id < 3) ORDER BY (id",
    "id < 3) LIMIT (1",
    "id < 3); SELECT (1",
    "id < 3); DELETE FROM t; --",
    "id < 3) THEN 1 WHEN (1",
    "id < 3) THEN 1 END; SELECT CASE WHEN (1",
    "id < 3 /*",
    "id < ?",
    "id < :least",
    "id <",
    "nothing < 3",
    "1, 2",
    "",
];

/// One column: a UNION has no other number of them.
#[test]
fn a_filter_is_an_expression_and_nothing_else() {
    let mut endpoint = endpoint(
        "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3); \
         CREATE TABLE secret (id INT); INSERT INTO secret VALUES (7)",
    );
    let usual = plan(&[("id", "INTEGER")]);
    let read = |endpoint: &mut SqliteEndpoint, filter: &str| {
        let plan = Plan { filter: Some(filter.into()), ..usual.clone() };
        let mut rows = 0;
        let read = endpoint.read(&plan, &[Range::ALL], &mut |_, _| {
            rows += 1;
            Ok(())
        });
        read.map(|()| rows)
    };
    for filter in NO_CONDITIONS {
        let error = read(&mut endpoint, filter).expect_err(filter);
        assert_eq!(error.code(), "ENDPOINT_STATEMENT", "{filter}");
        let said = error.to_string();
        assert!(said.contains("the condition") && !said.contains("FROM \"t\""), "{said}");
    }
    let odd = "id IN (SELECT 1 UNION SELECT 2) /* ) */ AND 'a)' = 'a)' -- )";
    assert_eq!(read(&mut endpoint, odd).unwrap(), 2);
    assert_eq!(shown(&mut endpoint, "id"), "1 2 3");
}

/// Whatever is asked with it.
#[test]
fn every_way_to_read_looks_at_the_filter() {
    let mut endpoint = endpoint("CREATE TABLE t (id INTEGER PRIMARY KEY)");
    let mut plan = plan(&[("id", "INTEGER")]);
    (plan.filter, plan.version) = (Some("1) GROUP BY (id".into()), Some(0));
    let none = &mut |_: &[u8], _: &[u8]| Ok(());
    let key = canon::encode_key([Value::Integer(1).as_ref()]);
    let deletes = std::slice::from_ref(&key);
    let batch = Batch { plan: &plan, puts: &[], deletes, state: &[] };
    let answers = [
        endpoint.read(&plan, &[Range::ALL], none),
        endpoint.rows(&plan, deletes, none),
        endpoint.digest(&plan, &[Range::ALL], 4).map(drop),
        endpoint.since(&plan, None, false, none),
        endpoint.newest(&plan).map(drop),
        endpoint.nth_key(&plan, None, 1).map(drop),
        endpoint.apply(&batch).map(drop),
    ];
    for answer in answers {
        assert_eq!(answer.unwrap_err().code(), "ENDPOINT_STATEMENT");
    }
}

/// A column of bytes keeps UUIDs as bytes. It took the first digits of what was none for some, and cut a letter of
/// two bytes in half.
#[test]
fn what_is_no_uuid_stays_as_it_came_in_a_column_of_bytes() {
    let mut endpoint = endpoint("CREATE TABLE t (id INT PRIMARY KEY, u BLOB)");
    let mut plan = plan(&[("id", "INT"), ("u", "BLOB")]);
    plan.columns[1].agreed = Type::Uuid;
    let ids = ["6ba7b810-9dad-11d1-80b4-00c04fd430c8", "6ba", "aé"];
    let puts: Vec<_> = (1..).zip(ids).map(|(i, id)| put(&[Value::Integer(i), text(id)])).collect();
    let batch = Batch { plan: &plan, puts: &puts, deletes: &[], state: &[] };
    endpoint.apply(&batch).unwrap();
    let whole = "iif(typeof(u) = 'blob', hex(u), u)";
    assert_eq!(shown(&mut endpoint, whole), "6BA7B8109DAD11D180B400C04FD430C8 6ba aé");
}
