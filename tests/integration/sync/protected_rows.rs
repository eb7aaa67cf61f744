//! `sync` keeps the rows and columns of B that belong to another source, to B itself, or lie outside its options.

use std::process::Stdio;

use super::gateway::Gateway;
use crate::support::files::{Place, Run, Running, TABLE};
use crate::support::wait_until;

const SALES: &str = "CREATE TABLE sales (id INTEGER PRIMARY KEY, site INT NOT NULL, item TEXT)";

/// A destination of any engine.
struct Centre<'a> {
    address: &'a str,
    execute: &'a dyn Fn(&str),
    count: &'a dyn Fn(&str) -> usize,
}

/// Runs a scenario against SQLite, a gateway, and the installed servers.
fn on_every_engine(scenario: fn(&Place, &Centre<'_>)) {
    for has_gateway in [false, true] {
        let place = Place::with("PRAGMA journal_mode = wal");
        let gateway = has_gateway.then(|| Gateway::start(&place.file("b.db"), &[]));
        let centre = Centre {
            address: gateway.as_ref().map_or("b.db", |gateway| &gateway.url),
            execute: &|sql| place.sql("b.db", sql),
            count: &|rows| place.rows("b.db", &format!("SELECT * FROM {rows}")).len(),
        };
        scenario(&place, &centre);
    }
    let on_server = |address: &str, sql: &dyn Fn(&str) -> String| {
        let centre = Centre {
            address,
            execute: &|statement| drop(sql(statement)),
            count: &|rows| sql(&format!("SELECT count(*) FROM {rows}")).trim().parse().unwrap(),
        };
        scenario(&Place::with(""), &centre);
    };
    #[cfg(feature = "postgres")]
    if let Some(server) = crate::support::postgres::Server::get() {
        let url = server.database();
        on_server(&url, &|sql| server.sql(&url, sql));
    }
    #[cfg(feature = "mysql")]
    if let Some(server) = crate::support::mariadb::Server::get() {
        let url = server.database();
        on_server(&url, &|sql| server.sql(crate::support::mariadb::name_in(&url), sql));
    }
}

/// Numbers from the JSON line of the table `sales`.
fn counts<const N: usize>(run: &Run, fields: [&str; N]) -> [u64; N] {
    let lines = run.lines();
    let line = lines.iter().find(|line| line["type"] == "table" && line["table"] == "sales");
    fields.map(|field| line.unwrap()[field].as_u64().unwrap())
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_second_source_neither_overwrites_nor_deletes_rows_outside_its_condition() {
    on_every_engine(|place, centre| {
        let sync = |site: u8, more: &[&str]| {
            let a = format!("{site}.db");
            let [sales, notes] = ["sales", "notes"].map(|t| format!("--where={t}:site = {site}"));
            place.run(&[&["sync", &a, centre.address, &sales, &notes, "--json"], more].concat())
        };
        for file in ["1.db", "2.db"] {
            place.sql(file, SALES);
            place.sql(
                file,
                "CREATE TABLE notes (id INTEGER PRIMARY KEY, site INT, sale INT REFERENCES sales)",
            );
        }
        place.sql("1.db", "INSERT INTO sales VALUES (1, 1, 'a'), (2, 1, 'a')");
        place.sql("2.db", "INSERT INTO sales VALUES (2, 2, 'b'), (3, 2, 'b')");
        place.sql("2.db", "INSERT INTO notes VALUES (1, 2, 2)");
        assert!(!sync(1, &["--create"]).exits(0).err().contains("another source"));
        assert_eq!(counts(&sync(2, &["--dry-run"]).exits(0), ["only_in_a", "held"]), [1, 1]);
        for more in [&["--state", "state.json"][..], &[], &["--force-retry", "--yes"]] {
            let out = sync(2, more).exits(1).out();
            assert!(out.contains("OTHER_SOURCE") && out.contains("--site"), "{out}");
            assert_eq!((centre.count)("sales WHERE site = 2"), 1);
            assert_eq!((centre.count)("notes"), 0, "the note must not join the other site's sale");
        }
        place.sql("2.db", "DELETE FROM notes; DELETE FROM sales WHERE id = 2");
        sync(2, &[]).exits(0);
        assert_eq!((centre.count)("sales WHERE site = 1 AND item = 'a'"), 2);
        place.sql("1.db", "INSERT INTO sales VALUES (3, 1, 'a')");
        assert_eq!(counts(&sync(1, &[]).exits(1), ["updated", "held"]), [0, 1]);
    });
}

#[test]
fn a_row_of_the_only_source_that_enters_the_condition_is_an_update() {
    on_every_engine(|place, centre| {
        let sync = |more: &[&str]| {
            place.run(&[&["sync", "a.db", centre.address, "--json"], more].concat()).exits(0)
        };
        place.sql("a.db", &format!("{SALES}; INSERT INTO sales VALUES (1, 1, 'a'), (2, 1, NULL)"));
        sync(&["--create"]);
        place.sql("a.db", "UPDATE sales SET item = 'b'; INSERT INTO sales VALUES (3, 1, 'b')");
        let condition = "--where=sales:item = 'b'";
        assert_eq!(counts(&sync(&[condition, "--dry-run"]), ["only_in_a", "changed"]), [1, 2]);
        assert_eq!(counts(&sync(&[condition]), ["inserted", "updated"]), [1, 2]);
        assert_eq!((centre.count)("sales WHERE item = 'b'"), 3);
    });
}

#[test]
fn the_same_path_on_another_machine_is_another_source() {
    let place = Place::with(SALES);
    place.sql("a.db", "INSERT INTO sales VALUES (1, 1, 'a')");
    place.sync(&["--where", "sales:site = 1"]).exits(0);
    place.sql(
        "b.db",
        "UPDATE _syncline_sync SET name = 'source/1/sales',
         value = json_set(value, '$.source.id', '1', '$.source.host', 'north') WHERE name LIKE 'source/%'",
    );
    place.sql("a.db", "UPDATE sales SET site = 2");
    let warning = place.sync(&["--dry-run"]).exits(0).err();
    assert!(warning.contains("a.db on north (ID 1)") && warning.contains("--site"), "{warning}");
    place.sync(&["--where", "sales:site = 2"]).exits(1);
    // The manual's step after a source has moved.
    place.sql("b.db", "DELETE FROM _syncline_sync WHERE name LIKE 'source/1/%'");
    place.sync(&["--where", "sales:site = 2"]).exits(0);
    place.assert_equal("SELECT * FROM sales");
}

#[test]
fn a_wider_key_in_b_keeps_the_columns_that_only_b_has() {
    on_every_engine(|place, centre| {
        let sync = || place.run(&["sync", "a.db", centre.address, "--json"]);
        (centre.execute)(
            "CREATE TABLE sales (id INT NOT NULL, site INT NOT NULL, item TEXT, booked INT, PRIMARY KEY (site, id));
             INSERT INTO sales VALUES (1, 2, 'a', 1), (2, 1, 'a', 1), (3, 1, 'a', 1)",
        );
        place.sql("a.db", &format!("{SALES}; INSERT INTO sales VALUES (1, 2, 'b'), (2, 1, 'b')"));
        assert_eq!(counts(&sync().exits(0), ["inserted", "updated", "deleted"]), [0, 2, 1]);
        place.sql("a.db", "UPDATE sales SET site = 3 WHERE id = 1");
        assert!(sync().exits(2).err().contains("KEYS_DIFFER"));
        assert_eq!((centre.count)("sales WHERE item = 'b' AND booked = 1"), 2);
    });
}

#[test]
fn a_server_is_read_by_the_wider_key_of_b() {
    on_every_engine(|place, source| {
        (source.execute)(&format!("{SALES}; INSERT INTO sales VALUES (1, 2, 'b'), (2, 1, 'b')"));
        place.sql(
            "wide.db",
            "CREATE TABLE sales (id INT, site INT, item TEXT, booked INT, PRIMARY KEY (site, id));
             INSERT INTO sales VALUES (1, 2, 'a', 1), (2, 1, 'a', 1)",
        );
        place.run(&["sync", source.address, "wide.db"]).exits(0);
        assert_eq!(
            place.rows("wide.db", "SELECT 1 FROM sales WHERE item = 'b' AND booked").len(),
            2
        );
    });
}

/// A has no index in the order of B's key, so its many differing ranges are read in one scan.
#[test]
fn scattered_updates_are_found_by_a_wider_key() {
    let place = Place::with("");
    place.sql("a.db", SALES);
    place.sql("b.db", "CREATE TABLE sales (id, site, item, PRIMARY KEY (site, id))");
    place.sql(
        "a.db",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
         INSERT INTO sales SELECT i, i % 7, 'a' FROM n",
    );
    place.sync(&[]).exits(0);
    place.sql("a.db", "UPDATE sales SET item = 'b' WHERE id % 100 = 0");
    assert_eq!(counts(&place.sync(&["--json"]).exits(0), ["changed", "deleted"]), [30, 0]);
    place.assert_equal("SELECT * FROM sales ORDER BY id");
}

#[test]
fn an_update_without_a_common_key_is_refused_if_it_would_reset_a_column() {
    let place = Place::with("");
    place.sql("a.db", &format!("{SALES}; INSERT INTO sales VALUES (1, 1, 'a'), (2, 1, 'a')"));
    place.sql(
        "b.db",
        "CREATE TABLE sales (region DEFAULT 1, id, site, item, PRIMARY KEY (region, id))",
    );
    let notes = place.sync(&["--version-column", "sales=id"]).exits(0).err();
    assert!(notes.contains("--version-column has no effect"), "{notes}");
    place.sql("b.db", "UPDATE sales SET region = 7");
    place.sql("a.db", "DELETE FROM sales WHERE id = 2");
    place.sync(&[]).exits(0);
    place.sql("a.db", "UPDATE sales SET item = 'b'");
    for more in [&["--yes"][..], &["--columns", "sales.item"]] {
        assert!(place.sync(more).exits(2).err().contains("KEYS_DIFFER"));
    }
    assert_eq!(place.rows("b.db", "SELECT region FROM sales"), ["Integer(7)"]);
}

#[test]
fn all_conditions_of_a_table_apply() {
    let place = Place::with(TABLE);
    place.sql("b.db", "INSERT INTO t VALUES (1, 0, 'x'), (2, 1, 'x'), (3, 1, 'x')");
    let conditions = ["--where=t:id = 1 OR id = 2 -- a comment", "--where=T:version = 1"];
    place.sync(&conditions).exits(0);
    assert_eq!(place.rows("b.db", "SELECT id FROM t"), ["Integer(1)", "Integer(3)"]);
    place.run(&["diff", "a.db", "b.db", conditions[0], conditions[1]]).exits(0);
}

#[test]
fn an_option_that_cannot_apply_is_refused_or_reported() {
    let place = Place::with(TABLE);
    place.sql("b.db", "INSERT INTO t VALUES (1, 1, 'x')");
    let rules =
        "[databases.main]\npreset = 'writers'\nmerge.columns = { 't.n' = 'sum', 'T.N' = 'max' }";
    std::fs::write(place.file("node.toml"), rules).unwrap();
    for (arguments, exit, message) in [
        ("diff a.db b.db --exclude tt", 1, "--exclude tt has no effect"),
        ("sync a.db b.db --max-delete 0 --max-delete 9", 2, "multiple times"),
        ("sync a.db b.db --max-delete 0 --yes --dry-run", 0, "has no effect"),
        ("config check -c node.toml", 2, "one column two rules"),
        ("sync -c c.toml --site site=north", 2, "cannot be used with"),
    ] {
        let said = place.run(&arguments.split(' ').collect::<Vec<_>>()).exits(exit).err();
        assert!(said.contains(message), "{arguments}: {said}");
        assert_eq!(place.rows("b.db", "SELECT * FROM t").len(), 1, "{arguments}");
    }
}

/// Scripts of earlier releases have such options, and their rows arrived.
#[test]
fn an_option_without_effect_does_not_keep_the_rows_from_arriving() {
    for (options, warning) in [
        ("--exclude audit_log", "--exclude audit_log has no effect"),
        ("--exclude u", "--exclude u has no effect"),
        ("--columns t", "--columns t has no effect"),
        ("--version-column t=version --version-column T=id", "t=id has no effect"),
    ] {
        let place = Place::with(TABLE);
        place.sql("a.db", "INSERT INTO t VALUES (1, 1, 'x')");
        let said = place.sync(&options.split(' ').collect::<Vec<_>>()).exits(0).err();
        assert_eq!(said.matches(warning).count(), 1, "{options}: {said}");
        assert_eq!(place.rows("b.db", "SELECT * FROM t"), place.rows("a.db", "SELECT * FROM t"));
    }
}

#[test]
fn a_file_of_syncs_takes_unknown_excludes_and_an_address_beside_its_file() {
    let place = Place::with(&format!("PRAGMA journal_mode = wal; {TABLE}"));
    place.sql("a.db", "INSERT INTO t VALUES (1, 1, 'x')");
    let config = "[[sync]]\na = 'a.db'\nb = 'other.db'\nb_file = 'url'\nexclude = ['audit_log']";
    std::fs::write(place.file("c.toml"), config).unwrap();
    std::fs::write(place.file("url"), "b.db").unwrap();
    let log = std::fs::File::create(place.file("log")).unwrap();
    let mut command = place.command(&["sync", "-c", "c.toml"]);
    let _running = Running(command.stdout(Stdio::null()).stderr(log).spawn().unwrap());
    wait_until("the row arrives", || place.rows("b.db", "SELECT * FROM t").len() == 1);
    let said = std::fs::read_to_string(place.file("log")).unwrap();
    for warning in ["b has no effect beside b_file", "--exclude audit_log has no effect"] {
        assert!(said.contains(warning), "{said}");
    }
}

#[test]
fn a_misspelled_exclude_is_refused_only_if_its_table_would_be_written() {
    let place = Place::with(&format!("{TABLE}; CREATE TABLE settings (id INTEGER PRIMARY KEY)"));
    place.sql(
        "a.db",
        "INSERT INTO settings VALUES (1); CREATE TABLE log_2024 (id); CREATE TABLE city (id)",
    );
    place.sql("b.db", "CREATE TABLE drafts (id)");
    let misspelled =
        ["setting", "Setings", "setitngs", "public.settings", " settings", "log2024", "cities"];
    for name in misspelled.into_iter().chain(["drafts settings", "drafts;settings"]) {
        let said = place.sync(&["--create", "--exclude", name]).exits(2).err();
        assert!(said.contains("would be written (NO_SUCH_TABLE)"), "{name}: {said}");
    }
    place.sync(&["--follow", "--exclude", "setting"]).exits(2);
    for (arguments, exit) in [
        ("diff a.db b.db --exclude setting", 1),
        ("sync a.db b.db --exclude setting --tables t", 0),
        ("sync a.db b.db --exclude setting,settings,log_2023,draft --create", 0),
    ] {
        let said = place.run(&arguments.split(' ').collect::<Vec<_>>()).exits(exit).err();
        assert!(said.contains("--exclude setting has no effect"), "{arguments}: {said}");
    }
    assert!(place.rows("b.db", "SELECT * FROM settings").is_empty());
}
