//! A proposed command does what it says when it is pasted into a shell, whatever the names in it.

use std::fs;

use rusqlite::Connection;
use syncline_base::change::quoted;

use super::import::node;
use crate::support::init::Operator;
use crate::support::process::{Node, execute};

const NAMES: &[&str] = &[
    "Zip Code",
    "zip$(touch ran)",
    "it's `touch ran`!",
    "-z*",
    "net, \"EUR\"=1",
    "two\nlines\\\u{1b}x",
];

#[track_caller]
fn between<'t>(text: &'t str, before: &str, after: &str) -> &'t str {
    let proposed = text.split_once(before).and_then(|(_, rest)| rest.split_once(after));
    proposed.unwrap_or_else(|| panic!("nothing is proposed: {text}")).0
}

fn texts(node: &Node, sql: &str) -> Vec<String> {
    let file = Connection::open(node.folder().join("main.db")).unwrap();
    let mut statement = file.prepare(sql).unwrap();
    statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

#[test]
fn the_header_of_a_csv_file_does_not_run_as_a_command() {
    let operator = Operator::new();
    let node = node(&operator.path(""));
    let import = format!("syncline import http://{} --table people --csv", node.listen);
    for name in NAMES {
        let column = quoted(name);
        fs::write(operator.path("first.csv"), format!("id,{column}\n1,10001\n")).unwrap();
        fs::write(operator.path("second.csv"), format!("id,{column}\n2,02134\n")).unwrap();
        operator.succeeds(&format!("{import} first.csv"));
        let (_, refusal) = operator.run(&format!("{import} second.csv"));
        let option = between(&refusal, "drop the table and import with ", ", or pass ");

        execute(node.listen, "DROP TABLE people", &[]).unwrap();
        operator.succeeds(&format!("{import} first.csv {option}"));
        operator.succeeds(&format!("{import} second.csv {option}"));
        assert_eq!(texts(&node, &format!("SELECT {column} FROM people")), ["10001", "02134"]);
        assert!(!operator.path("ran").exists(), "{option}");
        execute(node.listen, "DROP TABLE people", &[]).unwrap();
    }
}

#[test]
fn the_proposed_exclude_leaves_out_exactly_the_refused_tables() {
    let operator = Operator::new();
    let node = node(&operator.path(""));
    let file = Connection::open(operator.path("app.db")).unwrap();
    file.execute_batch("CREATE TABLE net (a); PRAGMA writable_schema = ON").unwrap();
    for name in NAMES.iter().rev() {
        file.execute_batch(&format!("CREATE TABLE {} (a COLLATE NOCASE)", quoted(name))).unwrap();
    }
    file.execute_batch("UPDATE sqlite_schema SET sql = replace(sql, 'NOCASE', 'own')").unwrap();
    drop(file);

    let import = format!("syncline import http://{} --sqlite app.db", node.listen);
    let refusal = operator.is_refused(&import, "IMPORT_UNREADABLE");
    operator.succeeds(&format!("{import} {}", between(&refusal, "import the rest with ", "\n")));
    let tables =
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB '*syncline*'";
    assert_eq!(texts(&node, tables), ["net"]);
    assert!(!operator.path("ran").exists());
}

#[test]
fn the_proposed_update_repairs_a_table_whose_names_need_quotes() {
    let operator = Operator::new();
    let node = node(&operator.path(""));
    let file = Connection::open(operator.path("app.db")).unwrap();
    file.execute_batch(
        r#"CREATE TABLE "order" ("a ""b"""); INSERT INTO "order" VALUES (CAST(x'ff' AS TEXT))"#,
    )
    .unwrap();
    let (_, refusal) =
        operator.run(&format!("syncline import http://{} --sqlite app.db", node.listen));
    file.execute_batch(between(&refusal, "such as with ", "\n")).unwrap();
    let kind = file
        .query_row(r#"SELECT typeof("a ""b""") FROM "order""#, [], |row| row.get::<_, String>(0));
    assert_eq!(kind.unwrap(), "blob");
}

#[test]
fn a_list_of_tables_can_name_one_that_has_a_comma() {
    let operator = Operator::new();
    for (file, value) in [("a.db", 1), ("b.db", 2)] {
        let sql = format!(
            r#"CREATE TABLE "x,y" (id INTEGER PRIMARY KEY); CREATE TABLE x (id INTEGER PRIMARY KEY);
               INSERT INTO "x,y" VALUES ({value})"#
        );
        Connection::open(operator.path(file)).unwrap().execute_batch(&sql).unwrap();
    }
    assert_eq!(operator.run(r#"syncline diff a.db b.db --tables 'x,"x,y"'"#).0, 1);
    operator.succeeds(r#"syncline diff a.db b.db --exclude '"x,y"'"#);
}

#[test]
fn the_commands_of_init_find_a_folder_with_any_name() {
    let operator = Operator::new();
    let text = operator
        .succeeds("syncline init --node a=https://127.0.0.1:8080 --out='-my/./a $(touch ran) `x`'");
    let folder = between(&text, "syncline serve -c ", "\n");
    operator.succeeds(&format!("syncline config check -c {folder}"));
    let variable = between(&text, "  export ", "\n");
    operator.succeeds(&format!("export {variable}\ntest -f \"$SYNCLINE_DIR/ca.pem\""));
    assert!(!operator.path("ran").exists());
}
