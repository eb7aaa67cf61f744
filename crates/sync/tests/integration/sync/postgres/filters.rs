//! PostgreSQL under untrusted filters: each is one expression, and only reads.

use std::os::unix::fs::PermissionsExt;

use syncline_sync::endpoint::postgres::PostgresEndpoint;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Plan, Range};

use super::side::{all, plan_of, row, side, table_of, text};

/// What a filter might say beside a condition; the last ones close a bracket and open it again.
const STATEMENTS: &[&str] = &[
    "true)) TO PROGRAM 'id > /FILE' -- ",
    "true)) TO '/FILE' -- ",
    "true)) TO STDOUT -- ",
    "true) UNION SELECT secret FROM secrets -- ",
    "true) UNION SELECT secret FROM secrets WHERE (true",
    "true) ORDER BY (1",
    "true) FOR UPDATE -- ",
    "true); DELETE FROM t WHERE (true",
    "true); DELETE FROM t -- ",
    "true) THEN 1 END INTO made FROM t UNION SELECT CASE WHEN (true",
    "true) THEN 1 WHEN (true",
    "true /*",
    "true /* /* */",
    "",
];

/// The server is a superuser's here: nothing but the form of a filter keeps it from files and programs.
#[test]
fn a_filter_is_an_expression_and_nothing_else() {
    let sql = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); \
               CREATE TABLE secrets (secret int); INSERT INTO secrets VALUES (7)";
    let Some(mut side) = side(sql) else { return };
    let usual = side.plan("t");
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), PermissionsExt::from_mode(0o777)).unwrap();
    let file = folder.path().join("written").display().to_string();
    for snapshot in [false, true] {
        if snapshot {
            side.endpoint.begin().unwrap();
        }
        for filter in STATEMENTS {
            let plan = Plan { filter: Some(filter.replace("/FILE", &file)), ..usual.clone() };
            let read = side.endpoint.read(&plan, &[Range::ALL], &mut |_, _| Ok(()));
            assert_eq!(read.unwrap_err().code(), "ENDPOINT_STATEMENT", "{filter}");
            assert!(!std::path::Path::new(&file).exists(), "{filter} wrote a file");
        }
        let odd = "id IN (SELECT 1) /* ) */ AND 'a)' = $$a)$$ -- )";
        let plan = Plan { filter: Some(odd.into()), ..usual.clone() };
        assert_eq!(all(&mut side.endpoint, &plan).len(), 1);
    }
    assert_eq!(side.sql("SELECT count(*) FROM t"), "2");
}

const WRITERS: &str = "
    CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);
    CREATE TABLE many (v int); INSERT INTO many VALUES (1), (1);
    CREATE TABLE log (what text); CREATE SEQUENCE sq;
    CREATE FUNCTION note(what text) RETURNS bool LANGUAGE sql AS
        $$ INSERT INTO log VALUES (what) RETURNING true $$;
    CREATE FUNCTION loose() RETURNS bool LANGUAGE plpgsql AS
        $$ BEGIN SET LOCAL transaction_read_only = off; INSERT INTO log VALUES ('loose'); RETURN true; END $$;";

/// Whatever a filter sets, the functions that it calls cannot write: in a snapshot and outside of one, where rows
/// may be applied, too.
#[test]
fn a_filter_only_reads() {
    let Some(mut side) = side(WRITERS) else { return };
    let usual = side.plan("t");
    let free = "set_config('default_transaction_read_only', 'off', false) = 'off'";
    for access in [Access::Read, Access::Write] {
        let mut endpoint = PostgresEndpoint::open(&side.url, access).unwrap();
        for snapshot in [false, true] {
            if snapshot {
                endpoint.begin().unwrap();
            }
            for writes in [
                "set_config('transaction_read_only', 'off', false) = 'off'".to_owned(),
                "setval('sq', 4242) > 0".to_owned(),
                "note('written by a filter')".to_owned(),
                "loose()".to_owned(),
                format!("{free} AND note('freed')"),
            ] {
                let freed = Plan { filter: Some(free.into()), ..usual.clone() };
                assert_eq!(all(&mut endpoint, &freed).len(), 1);
                let plan = Plan { filter: Some(writes.clone()), ..usual.clone() };
                let read = endpoint.read(&plan, &[Range::ALL], &mut |_, _| Ok(()));
                assert!(read.is_err(), "{writes} was let in");
            }
            // Some servers let a transaction that only reads make a large object. It is not kept.
            let large = Plan { filter: Some("lo_from_bytea(0, 'x') > 0".into()), ..usual.clone() };
            let _ = endpoint.read(&large, &[Range::ALL], &mut |_, _| Ok(()));
        }
    }
    // Of rows without a key, a batch asks for those that the filter shows.
    let many = side.plan("many");
    let (doomed, _) = all(&mut side.endpoint, &many).remove(0);
    let filtered = |filter: &str| Plan { filter: Some(filter.into()), ..many.clone() };
    let refused = side.apply(&filtered("note('in a batch')"), &[], std::slice::from_ref(&doomed));
    assert_eq!(refused.unwrap_err().code(), "ENDPOINT_READ_ONLY");
    assert_eq!(side.apply(&filtered("v = 1"), &[], &[doomed]).unwrap().deleted, 1);
    assert_eq!(side.sql("SELECT count(*) FROM log"), "0");
    assert_eq!(side.sql("SELECT last_value FROM sq"), "1");
    assert_eq!(side.sql("SELECT count(*) FROM pg_largeobject_metadata"), "0");
}

/// A setting that a filter leaves behind would say where the literals of the next statement end.
#[test]
fn what_a_filter_sets_is_undone() {
    let sql = "CREATE TABLE t (k text COLLATE \"C\" PRIMARY KEY); INSERT INTO t VALUES ('a'); \
               CREATE TABLE log (what text)";
    let Some(mut side) = side(sql) else { return };
    let usual = plan_of(&table_of(&mut side.endpoint, "t"));
    let set = "set_config('standard_conforming_strings', 'off', false) = 'off'";
    let sets = Plan { filter: Some(set.into()), ..usual.clone() };
    for snapshot in [false, true] {
        if snapshot {
            side.endpoint.begin().unwrap();
        }
        assert_eq!(all(&mut side.endpoint, &sets).len(), 1);
        // With backslashes that escape, the key would end its quotes here.
        let (evil, _) = row(&usual, &[text("\\' OR true OR k = '")]);
        let mut rows = 0;
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            Ok(())
        };
        side.endpoint.rows(&usual, std::slice::from_ref(&evil), &mut count).unwrap();
        assert_eq!(rows, 0);
        let behind = [Range { after: Some(row(&usual, &[text("\\")]).0), upto: Some(evil) }];
        side.endpoint.read(&usual, &behind, &mut |_, _| Ok(())).unwrap();
    }
}
