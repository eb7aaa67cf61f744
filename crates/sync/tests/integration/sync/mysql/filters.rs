//! A filter is one expression, and only reads.

use super::*;

/// What a filter might say beside a condition; the last ones close a bracket and open it again.
const STATEMENTS: &[&str] = &[
    "true) INTO OUTFILE '/FILE' -- ",
    "true) INTO OUTFILE '/FILE' #",
    "true) INTO @v -- ",
    "true) FOR UPDATE -- ",
    "true) UNION SELECT secret FROM secrets WHERE (true",
    "true) UNION SELECT secret FROM secrets -- ",
    "true); DELETE FROM t WHERE (true",
    "true) THEN 1 END INTO OUTFILE '/FILE' FROM t UNION SELECT CASE WHEN (true",
    "true) THEN 1 WHEN (true",
    "true /*",
    "true -- ",
    "",
];

#[test]
fn a_filter_is_an_expression_and_nothing_else() {
    let sql = "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE secrets (secret int PRIMARY KEY); \
               INSERT INTO t VALUES (1), (2); INSERT INTO secrets VALUES (7)";
    let Some((_, _, mut a)) = made(sql) else { return };
    let usual = plan(&mut a, "t");
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), std::os::unix::fs::PermissionsExt::from_mode(0o777))
        .unwrap();
    let file = folder.path().join("written").display().to_string();
    for snapshot in [false, true] {
        if snapshot {
            a.begin().unwrap();
        }
        for filter in STATEMENTS {
            // A comment to the end of the line hides nothing but itself.
            let harmless = *filter == "true -- ";
            let plan = Plan { filter: Some(filter.replace("/FILE", &file)), ..usual.clone() };
            let read = a.read(&plan, &[Range::ALL], &mut |_, _| Ok(()));
            assert_eq!(read.is_ok(), harmless, "{filter}: {read:?}");
            assert!(!std::path::Path::new(&file).exists(), "{filter} wrote a file");
        }
        let odd = "id IN (SELECT 1) /* ) */ AND 'a)' = 'a)' # )";
        let plan = Plan { filter: Some(odd.into()), ..usual.clone() };
        assert_eq!(all(&mut a, &plan).len(), 1);
    }
}

/// Its functions run where nothing can be written, also where rows may be applied.
#[test]
fn a_filter_only_reads() {
    let sql = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);
        CREATE TABLE log (what int PRIMARY KEY);
        DELIMITER //
        CREATE FUNCTION note(n int) RETURNS int MODIFIES SQL DATA
        BEGIN INSERT INTO log VALUES (n); RETURN 1; END//";
    let Some((server, url, _)) = made(sql) else { return };
    for access in [Access::Read, Access::Write] {
        let mut a = MysqlEndpoint::open(&url, access).unwrap();
        let plan = Plan { filter: Some("note(id) = 1".into()), ..plan(&mut a, "t") };
        for snapshot in [false, true] {
            if snapshot {
                a.begin().unwrap();
            }
            let error = a.read(&plan, &[Range::ALL], &mut |_, _| Ok(())).unwrap_err();
            assert_eq!(error.code(), "ENDPOINT_FORBIDDEN", "{error}");
        }
    }
    assert_eq!(server.sql(name_in(&url), "SELECT count(*) FROM log").trim(), "0");
}
