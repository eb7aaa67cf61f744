//! `syncline held` with many writers: what an operator types and reads.

use std::fs::{self, File};

use serde_json::Value as Json;

use crate::support::program::{command, exit_and_text};
use crate::support::writers::{A, B, C, Writers};

/// The mail z goes to customer 3, so the sign-up of customer 4 is held.
const WINNER: (usize, &str) =
    (A, "INSERT INTO customers (id, name, mail) VALUES (3, 'first', 'z')");
const SIGN_UP: (usize, &str) =
    (B, "INSERT INTO customers (id, name, mail) VALUES (4, 'Łucja', 'z')");
const ORDER: (usize, &str) = (B, "INSERT INTO orders (customer) VALUES (4)");

/// Runs `syncline held LINE` at the writer `a`, and checks the exit code.
#[track_caller]
fn held(writers: &Writers, exit: i32, line: &str) -> String {
    let url = writers[A].admin_url();
    let mut words: Vec<&str> = ["held"].into_iter().chain(line.split(' ')).collect();
    words.insert(2, &url);
    let (code, text) = exit_and_text(&words);
    assert_eq!(code, exit, "{line}: {text}");
    text
}

#[track_caller]
fn objects(writers: &Writers, exit: i32, line: &str) -> Vec<Json> {
    let text = held(writers, exit, &format!("{line} --json"));
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn ids(writers: &Writers) -> Vec<String> {
    objects(writers, 0, "list").iter().map(|entry| entry["id"].to_string()).collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

/// Three writers, of which `b` was cut off during these writes.
fn after_a_cut(writes: &[(usize, &str)]) -> Writers {
    let writers = Writers::start();
    writers.race(B, writes);
    writers.wait_equal();
    writers
}

fn write_everywhere(writers: &Writers, sql: &str) {
    writers[A].sql(sql);
    writers.wait_equal();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_long_list_is_grouped_and_shortened_and_a_group_is_discarded_at_once() {
    let sign_ups: Vec<_> = (10..31)
        .map(|id| format!("INSERT INTO customers (id, mail) VALUES ({id}, 'z{id}')"))
        .collect();
    let mut writes = vec![WINNER, SIGN_UP];
    writes.extend(sign_ups.iter().flat_map(|sql| [(A, sql.as_str()), (B, sql.as_str()), ORDER]));
    let writers = after_a_cut(&writes);
    let all = ids(&writers);
    assert_eq!(all.len(), 43);

    let list = held(&writers, 0, "list");
    let lines: Vec<&str> = list.lines().collect();
    assert!(lines[1].starts_with(&all[0]) && !lines[1].contains('└'), "{list}");
    assert!(lines[2..6].iter().all(|line| line.contains('└')), "{list}");
    assert_has(
        &list,
        &["and 18 more", "and 2 more conflicts", "43 transactions are held, from 22"],
    );
    assert!(!list.contains("POSITION"), "{list}");
    let complete = held(&writers, 0, "list --all");
    assert!(all.iter().all(|id| complete.contains(id)), "{complete}");

    assert_eq!(objects(&writers, 0, &format!("discard {} --dependents", all[0])).len(), 22);
    assert_has(&held(&writers, 0, "list"), &["21 transactions are held, from 21 conflicts"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_bulk_replay_reports_what_remains_and_a_single_one_warns() {
    let rename = (B, "UPDATE customers SET name = 'older', mail = 'w' WHERE id = 2");
    let take_mail = (A, "UPDATE customers SET mail = 'w' WHERE id = 1");
    let writers = after_a_cut(&[WINNER, take_mail, SIGN_UP, ORDER, rename]);
    let [sign_up, order, rename] = ids(&writers).try_into().unwrap();
    let shown = held(&writers, 0, &format!("show {sign_up}"));
    assert_has(&shown, &["Łucja", "customers (id = 3) has the same mail", "name = \"first\""]);
    let blocked = held(&writers, 4, "replay --all");
    assert_has(&blocked, &[&format!("was not replayed (1):\n  {order}"), "0 of 3", "hint: "]);

    write_everywhere(&writers, "UPDATE customers SET mail = NULL WHERE id IN (1, 3)");
    write_everywhere(&writers, "UPDATE customers SET name = 'newer' WHERE id = 2");
    let shown = held(&writers, 0, &format!("show {rename}"));
    assert_has(&shown, &["customers (id = 2) now has name = \"newer\"\n"]);
    let plan = held(&writers, 4, "replay --all --dry-run");
    assert_has(&plan, &[&format!("would overwrite newer values (1):\n  {rename}")]);
    assert_has(&plan, &["would replay 2 of 3 held transactions; 1 would remain"]);
    assert_eq!(ids(&writers).len(), 3);

    let report = objects(&writers, 4, "replay --all");
    let types: Vec<_> = report.iter().map(|line| line["type"].as_str().unwrap()).collect();
    assert_eq!(types, ["replayed", "replayed", "remaining", "summary"]);
    assert_eq!(report[2]["id"].to_string(), rename);
    writers.wait_equal();
    assert_eq!(
        writers.text(C, "SELECT name FROM customers ORDER BY id"),
        "one, newer, first, Łucja"
    );
    assert_has(&held(&writers, 0, &format!("replay {rename}")), &["applied again", "warning: "]);
    writers.wait_equal();
    assert_eq!(held(&writers, 0, "replay --all"), "no held transaction needs a decision\n");
}

#[test]
fn infinite_values_are_shown() {
    let insert = "INSERT INTO customers (id, price) VALUES (3, -9e999)";
    let writers = after_a_cut(&[(A, insert), (B, &insert.replace('-', ""))]);
    let [id] = ids(&writers).try_into().unwrap();
    assert_has(&held(&writers, 0, &format!("show {id}")), &["price = inf", "price = -inf"]);
    assert_has(&held(&writers, 0, &format!("show {id} --json")), &[":1e999", ":-1e999"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn only_force_replays_onto_another_row() {
    let same_key = (B, "INSERT INTO customers (id, name) VALUES (3, 'second')");
    let rename = (B, "UPDATE customers SET name = 'renamed' WHERE id = 3");
    let writers = after_a_cut(&[WINNER, same_key, rename]);
    let [sign_up, rename] = ids(&writers).try_into().unwrap();
    assert_has(&held(&writers, 0, &format!("show {sign_up}")), &["(id = 3) already exists"]);
    assert_eq!(
        held(&writers, 0, &format!("discard {sign_up}")),
        format!("{sign_up} was discarded\n")
    );
    writers.wait_equal();
    assert_has(
        &held(&writers, 0, &format!("show {rename}")),
        &["in a replay:\n  the transaction builds on"],
    );
    assert_has(&held(&writers, 4, &format!("replay {rename}")), &["--force"]);
    let forced = held(&writers, 0, &format!("replay {rename} --force --json"));
    assert_has(&forced, &["current rows:", r#""type":"replayed""#]);
    assert_eq!(writers.text(A, "SELECT name FROM customers WHERE id = 3"), "renamed");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn set_supplies_a_column_that_was_added_during_the_cut() {
    let writers = Writers::start();
    write_everywhere(&writers, "CREATE TABLE notes (id INTEGER PRIMARY KEY, v)");
    let add_field = "BEGIN; CREATE TABLE new (id INTEGER PRIMARY KEY, v, tag TEXT NOT NULL);
        INSERT INTO new SELECT id, v, '' FROM notes; DROP TABLE notes; ALTER TABLE new RENAME TO notes; COMMIT";
    let mut writes = vec![(B, "INSERT INTO notes (v) VALUES (1)"); 12];
    writes.push((A, add_field));
    writers.race(B, &writes);
    writers.wait_equal();
    assert_has(
        &held(&writers, 4, "replay --all"),
        &["--set notes.tag=", "and 2 more", "12 remain"],
    );
    assert_has(&held(&writers, 0, "replay --all --set notes.tag=a=b"), &["replayed 12 of 12"]);
    assert_eq!(writers.text(A, "SELECT count(*) FROM notes WHERE tag = 'a=b'"), "12");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn edited_sql_resolves_an_entry_but_a_wrong_command_decides_nothing() {
    let writers = after_a_cut(&[WINNER, SIGN_UP]);
    let [id] = ids(&writers).try_into().unwrap();
    let sql = held(&writers, 0, &format!("show {id} --sql"));
    assert_eq!(objects(&writers, 0, &format!("show {id} --sql"))[0]["sql"], sql);
    assert_eq!(objects(&writers, 0, &format!("show {id}"))[0]["rows"][0]["op"], "insert");

    for (line, part) in [
        ("replay", "required"),
        ("replay --dry-run", "required"),
        ("replay ID --dry-run", "cannot be used with"),
        ("replay ID --all", "cannot be used with"),
        ("replay ID --set name=1.5", "such as"),
        ("replay ID --set t.c=1 --set T.C=2", "twice"),
        ("resolve ID --sql -", "held discard"),
    ] {
        assert_has(&held(&writers, 2, &line.replace("ID", &id)), &[part]);
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("fix.sql");
    let url = writers[A].admin_url();
    for (script, code) in
        [("-- later\nBEGIN; COMMIT;", "SCRIPT_INVALID"), (&sql, "SQLITE_CONSTRAINT")]
    {
        fs::write(&file, script).unwrap();
        let (exit, text) =
            exit_and_text(&["held", "resolve", &url, &id, "--sql", file.to_str().unwrap()]);
        assert!(exit != 0 && text.contains(code), "{text}");
    }

    // As PowerShell saves it.
    let edited =
        format!("\u{feff}BEGIN;\n{}COMMIT;\n", sql.replace("'z'", "'ż'")).replace('\n', "\r\n");
    fs::write(&file, edited.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>())
        .unwrap();
    let mut resolve = command(&["held", "resolve", &url, &id, "--sql", "-"]);
    let output = resolve.stdin(File::open(&file).unwrap()).output().unwrap();
    assert!(output.stdout.starts_with(format!("{id} was resolved").as_bytes()), "{output:?}");
    writers.wait_merged();
    assert_eq!(writers.text(C, "SELECT name, mail FROM customers WHERE id = 4"), "Łucja ż");
    assert_eq!(held(&writers, 0, "list"), "nothing is held\n");
}
