//! Compares the tokenizer and the splitters with SQLite on random SQL.

use std::ffi::{CStr, CString};
use std::ptr;

use rusqlite::{Connection, ffi};
use syncline_test_kit::random::Random;
use syncline_test_kit::sql_text::{gap, name, noise};
use syncline_test_kit::tier::sized;

use super::*;

/// Statements in which NAME, VALUE and each space are replaced at random.
const TEMPLATES: [&str; 10] = [
    "SELECT VALUE AS NAME , 4 / 2 * - 1",
    "SELECT \n.5 , t \n.x FROM t",
    "INSERT INTO t VALUES ( VALUE )",
    "CREATE TABLE trigger ( NAME , end )",
    "CREATE VIEW trigger AS SELECT 1 end",
    "CREATE TRIGGER NAME AFTER INSERT ON t BEGIN SELECT CASE WHEN 1 THEN 2 END ; SELECT 1 ; END",
    "create temp trigger NAME delete on t begin select 1 as NAME ; end",
    "CREATE TEMPORARY TRIGGER end DELETE ON t BEGIN SELECT 1 end ; END",
    "BEGIN",
    "END",
];

fn value(random: &mut Random) -> String {
    match random.below(3) {
        0 => format!("'{}'", noise(random).replace('\'', "''")),
        1 => {
            let suffix = noise(random).replace(|c: char| c == ')' || c.is_ascii_whitespace(), "");
            format!("{}({suffix})", random.pick(&["$a", ":a", "@a::b", "#a", "$::a::"]))
        }
        _ => random.pick(&["x'3b'", "1.e-3", "?1", ":end"]).to_owned(),
    }
}

fn script(random: &mut Random) -> String {
    let mut sql = gap(random);
    for remaining in (0..random.below(5)).rev() {
        let prefix = random.pick(&["", "", "EXPLAIN ", "EXPLAIN QUERY PLAN "]);
        for word in format!("{prefix}{}", random.pick(&TEMPLATES)).split(' ') {
            match word {
                "NAME" => sql += &name(random),
                "VALUE" => sql += &value(random),
                _ => sql += word,
            }
            sql += &gap(random);
        }
        if remaining > 0 || random.percent(50) {
            sql += random.pick(&[";", ";\n", "; ;"]);
            sql += &gap(random);
        }
    }
    sql + random.pick(&["", "", "-- ;", "/*/;\nDELETE FROM t;", "/*\n"])
}

/// The offset after each statement, according to SQLite's parser.
fn statement_ends(db: &Connection, sql: &str) -> Vec<usize> {
    let text = CString::new(sql).unwrap();
    let mut tail = text.as_ptr();
    let mut ends = Vec::new();
    loop {
        let mut statement = ptr::null_mut();
        // SAFETY: `tail` points into `text`, the connection is open, and the statement is not used after it is freed.
        unsafe {
            let code = ffi::sqlite3_prepare_v2(db.handle(), tail, -1, &mut statement, &mut tail);
            assert_eq!(code, 0, "{:?}: {sql:?}", CStr::from_ptr(ffi::sqlite3_errmsg(db.handle())));
            ffi::sqlite3_finalize(statement);
        }
        if statement.is_null() {
            return ends;
        }
        ends.push(tail.addr() - text.as_ptr().addr());
    }
}

fn is_complete(sql: &str) -> bool {
    let text = CString::new(sql).unwrap();
    // SAFETY: the string ends with a zero and outlives the call.
    unsafe { ffi::sqlite3_complete(text.as_ptr()) == 1 }
}

#[test]
fn statements_end_where_sqlites_parser_ends_them() {
    let db = Connection::open_in_memory().unwrap();
    db.execute_batch("CREATE TABLE t (x)").unwrap();
    let mut random = Random::fresh();
    for _ in 0..sized(1_000, 10_000, 100_000) {
        let sql = script(&mut random);
        let mut splitter = LineSplitter::default();
        let mut by_line = Vec::new();
        for (number, line) in sql.split('\n').enumerate() {
            by_line.extend(splitter.push(number, line));
        }
        by_line.extend(splitter.unfinished().map(|(number, text)| (number, text.to_owned())));

        let ends = statement_ends(&db, &sql);
        let whole = split(&sql);
        assert_eq!((whole.len(), by_line.len()), (ends.len(), ends.len()), "{sql:?}");
        for ((statement, (number, text)), end) in whole.into_iter().zip(by_line).zip(ends) {
            let start = statement.as_ptr().addr() - sql.as_ptr().addr();
            assert_eq!(sql.len().min(start + statement.len() + 1), end, "{sql:?}");
            assert_eq!(text.trim_ascii_end(), sql[start..end].trim_ascii_end(), "{sql:?}");
            assert_eq!(number, sql[..start].matches('\n').count(), "{sql:?}");
            assert_eq!(statement_ends(&db, &text), [text.len()], "{sql:?}");
            assert_eq!(statement_ends(&db, &terminated(statement).repeat(2)).len(), 2, "{sql:?}");
        }
    }
}

#[test]
fn invalid_sql_is_complete_when_sqlite_says_so() {
    let mut random = Random::fresh();
    for _ in 0..sized(2_000, 20_000, 200_000) {
        // Unlike SQLite, we skip no-break spaces between statements.
        let sql = format!("{}{}", noise(&mut random), noise(&mut random)).replace('\u{a0}', "");
        let mut splitter = LineSplitter::default();
        let mut seen = String::from(";");
        for line in sql.split('\n') {
            splitter.push(1, line);
            seen += &format!("{line}\n");
            assert_eq!(splitter.is_idle(), is_complete(&seen), "{seen:?}");
        }
    }
}

#[test]
fn names_and_parameters_are_read_as_sqlite_reads_them() {
    let db = Connection::open_in_memory().unwrap();
    let mut random = Random::fresh();
    for _ in 0..sized(1_000, 10_000, 100_000) {
        let sql =
            format!("SELECT {} AS{}{}", value(&mut random), gap(&mut random), name(&mut random));
        let statement = db.prepare(&sql).unwrap();
        let alias = tokens(&sql).last().unwrap().unquoted();
        assert_eq!(alias.as_deref(), statement.column_name(0).ok(), "{sql:?}");
        let parameter = tokens(&sql).find(|token| token.kind == TokenKind::Parameter);
        assert_eq!(parameter.map(|token| token.text), statement.parameter_name(1), "{sql:?}");
    }
}

#[test]
fn unicode_spaces_are_skipped_only_between_statements() {
    let sql = "\u{a0}SELECT 1;\u{3000}\nDROP TABLE t\u{a0};\u{a0}";
    assert_eq!(split(sql), ["SELECT 1", "DROP TABLE t\u{a0}"]);
}

/// A splitter that starts over at each line reads 200 GB in each of these cases, and exceeds the time limit.
#[test]
fn long_comments_strings_and_triggers_are_read_once() {
    for (first, last) in [("/*", "*/ SELECT 1;"), ("SELECT '", "';"), ("CREATE TRIGGER", "END;")] {
        let mut splitter = LineSplitter::default();
        splitter.push(1, first);
        for number in 2..200_000 {
            assert!(splitter.push(number, "SELECT '';").is_empty());
        }
        assert_eq!(splitter.push(200_000, last).len(), 1);
    }
}
