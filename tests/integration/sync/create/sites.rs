//! `--create` with `--site`: one site creates the tables for all of them.

use std::path::Path;
use std::sync::Barrier;

use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Engine, Table, Type, ddl};

use super::super::gateway::Gateway;
use super::databases::{Database, assert_mentions, create};
use crate::support::program::exit_and_text;

const SHOP: &str = "CREATE TABLE users (id INTEGER PRIMARY KEY, email VARCHAR(50) NOT NULL UNIQUE); \
    CREATE TABLE orders (id INTEGER PRIMARY KEY, buyer INTEGER, seller INTEGER, total INTEGER DEFAULT 1 CHECK (total > 0), \
        FOREIGN KEY (buyer) REFERENCES users (id) ON DELETE CASCADE, \
        FOREIGN KEY (seller) REFERENCES users (id) ON DELETE SET NULL); \
    CREATE TABLE log (line VARCHAR(20)); CREATE INDEX by_line ON log (line); \
    INSERT INTO users VALUES (1, 'a'); INSERT INTO orders VALUES (1, 1, NULL, 5); INSERT INTO log VALUES ('x')";

fn as_site(b: &str, value: &str) -> Box<dyn Endpoint> {
    open_site(b, Access::Write, &format!("site={value}").parse().unwrap()).unwrap()
}

fn described(sql: &str) -> Vec<Table> {
    let database = Database::sqlite(sql);
    let mut endpoint = open(&database.url, Access::Read).unwrap();
    let tables = endpoint.tables().unwrap();
    endpoint.detailed(tables).unwrap()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_site_column_leads_every_key_and_index() {
    for (a, b) in Database::of_each_engine().zip(Database::of_each_engine()) {
        a.run(SHOP);
        let text = create(&a.url, &b.url, &["--site", "site=north", "--constraints"]);
        assert_mentions(
            &text,
            &["NOT NULL of email", "DEFAULT of total", "CHECK", "ON DELETE SET NULL"],
        );
        create(&a.url, &b.url, &["--site", "site=North"]);
        assert_eq!(b.unique_indexes("users"), ["site,email", "site,id"]);
        assert_eq!(b.plain_indexes("log"), ["site", "site,line"]);
        assert_eq!(b.delete_rules(), ["CASCADE", "NO ACTION"]);
        b.run("DELETE FROM users WHERE site = 'north'");
        assert_eq!(b.values("SELECT site FROM orders"), ["North"]);
    }
}

/// The second site has rows that the first site's constraints would refuse.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn without_the_flag_constraints_become_plain_indexes() {
    let codes = "CREATE TABLE codes (code VARCHAR(9) NOT NULL UNIQUE, n INTEGER); INSERT INTO codes VALUES ('a', 1)";
    let lax = Database::sqlite(
        "CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT); INSERT INTO users VALUES (1, 'a'), (2, 'a'); \
         CREATE TABLE orders (id INTEGER PRIMARY KEY, buyer INTEGER); INSERT INTO orders VALUES (1, 99)",
    );
    for (a, b) in Database::of_each_engine().zip(Database::of_each_engine()) {
        a.run(&format!("{SHOP}; {codes}"));
        let gateway = Gateway::start(Path::new(&b.url), &[]);
        let text = create(&a.url, &gateway.url, &["--site", "site=north"]);
        assert_mentions(&text, &["users: not enforced in B without --constraints: UNIQUE (email)"]);
        assert!(!text.contains("ON DELETE"), "{text}");
        assert_eq!(b.unique_indexes("users"), ["site,id"]);
        assert_eq!(b.plain_indexes("users"), ["site,email"]);
        assert_eq!(b.plain_indexes("orders"), ["site,buyer", "site,seller"]);
        assert_eq!(b.delete_rules(), [""; 0]);
        create(&lax.url, &b.url, &["--site", "site=south"]);
        assert_eq!(b.values("SELECT buyer FROM orders"), ["1", "99"]);

        // Only a row that is matched by its key keeps a central column through an update.
        b.run("ALTER TABLE codes ADD own INTEGER; UPDATE codes SET own = 7");
        a.run("UPDATE codes SET n = 2");
        create(&a.url, &b.url, &["--site", "site=north"]);
        assert_eq!(b.values("SELECT n + own FROM codes"), ["9"]);
    }
}

#[test]
fn the_statements_for_creating_by_hand_have_no_constraints_either() {
    let a = Database::sqlite(SHOP);
    for b in Database::of_each_engine() {
        let (exit, text) =
            exit_and_text(&["sync", &a.url, &b.url, "--site", "site=north", "--json"]);
        assert_eq!(exit, 2, "{text}");
        let error: serde_json::Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
        b.run(error["hint"].as_str().unwrap().split_once("by hand: ").unwrap().1);
        assert_eq!(b.plain_indexes("users"), ["site,email"]);
        assert_eq!(b.plain_indexes("orders"), ["site,buyer", "site,seller"]);
        assert_eq!(b.delete_rules(), [""; 0]);
    }
}

#[test]
fn constraints_need_create_and_a_site() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("sync.toml");
    for (flag, key) in [("--create", "create = true"), ("--site=site=a", "site = 'site=a'")] {
        let (exit, text) = exit_and_text(&["sync", "a.db", "b.db", "--constraints", flag]);
        assert!(exit == 2 && text.contains("required"), "{text}");
        let section = format!("[[sync]]\na = 'a.db'\nb = 'b.db'\nconstraints = true\n{key}");
        std::fs::write(&file, section).unwrap();
        let (exit, text) = exit_and_text(&["sync", "-c", file.to_str().unwrap()]);
        assert!(exit == 2 && text.contains("constraints needs"), "{text}");
    }
}

#[test]
fn text_that_refers_to_an_integer_stays_text() {
    let Some(b) = Database::new(Engine::Postgres) else { return };
    let a = Database::sqlite(
        "PRAGMA foreign_keys = OFF; CREATE TABLE p (id INTEGER PRIMARY KEY); INSERT INTO p VALUES (1); \
         CREATE TABLE c (typed TEXT REFERENCES p, untyped REFERENCES p); INSERT INTO c VALUES ('none', 1)",
    );
    create(&a.url, &b.url, &["--site", "site=north"]);
    assert_eq!(b.values("SELECT typed FROM c JOIN p ON p.id = c.untyped"), ["none"]);
}

/// Half of the sites have a newer schema, and half of each kind use a gateway.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn sites_with_different_schemas_start_at_once() {
    let upgrade = "ALTER TABLE users ADD COLUMN phone TEXT NOT NULL DEFAULT 'none'; \
        CREATE TABLE visits (id INTEGER PRIMARY KEY REFERENCES USERS); INSERT INTO visits VALUES (1)";
    let sources = [Database::sqlite(SHOP), Database::sqlite(&format!("{SHOP}; {upgrade}"))];
    for b in Database::of_each_engine() {
        let gateway = Gateway::start(Path::new(&b.url), &[]);
        std::thread::scope(|threads| {
            for n in 0..8 {
                let a = &sources[n % 2].url;
                let b = if n < 4 { &b.url } else { &gateway.url };
                threads.spawn(move || {
                    create(a, b, &["--site", &format!("site={n}"), "--constraints"])
                });
            }
        });
        assert_eq!(b.values("SELECT count(*) FROM orders"), ["8"]);
        assert_eq!(b.values("SELECT site FROM users WHERE phone = 'none'"), ["1", "3", "5", "7"]);
        assert_eq!(b.delete_rules().len(), 3);
        assert_eq!(b.plain_indexes("log"), ["site", "site,line"]);
    }
}

#[test]
fn sites_that_lose_the_race_for_a_table_or_column_succeed() {
    let tables = described(SHOP);
    let additions = described("CREATE TABLE users (phone TEXT NOT NULL)").remove(0);
    for b in Database::of_each_engine() {
        let sites: Vec<_> = (0..6).map(|n| as_site(&b.url, &n.to_string())).collect();
        let start = Barrier::new(sites.len());
        let race = |mut site: Box<dyn Endpoint>| {
            start.wait();
            let made = site.make(&tables);
            start.wait();
            made.and_then(|()| site.add_columns(&additions)).unwrap();
        };
        std::thread::scope(|threads| {
            for site in sites {
                threads.spawn(|| race(site));
            }
        });
        assert_eq!(b.values("SELECT count(phone) FROM users"), ["0"]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_first_sites_rows_and_columns_do_not_keep_later_sites_out() {
    let columns =
        "id INTEGER PRIMARY KEY, code VARCHAR(3), price MONEY, part INTERVAL, document JSON";
    let newer = Database::sqlite(&format!(
        "CREATE TABLE t ({columns}, added INT NOT NULL); INSERT INTO t VALUES (1, 'abc', 2, 3, '[]', 4)"
    ));
    let older = Database::sqlite(&format!(
        "CREATE TABLE t ({columns}); INSERT INTO t VALUES (1, 'abcdef', 2.5, '1 day', 5)"
    ));
    for b in Database::of_each_engine() {
        create(&newer.url, &b.url, &["--site", "site=newer"]);
        create(&older.url, &b.url, &["--site", "site=older"]);
        let rows = b.values("SELECT concat_ws(' ', code, price, part, added) FROM t");
        assert_eq!(rows, ["abc 2 3 4", "abcdef 2.5 1 day"]);
    }
    let Some(a) = Database::new(Engine::Mysql) else { return };
    let Some(b) = Database::new(Engine::Postgres) else { return };
    a.run("CREATE TABLE t (id int PRIMARY KEY, stars tinyint(1)); INSERT INTO t VALUES (1, 1)");
    create(&a.url, &b.url, &["--site", "site=first"]);
    a.run("UPDATE t SET stars = 5");
    create(&a.url, &b.url, &["--site", "site=second"]);
    assert_eq!(b.values("SELECT stars FROM t"), ["1", "5"]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_sql_of_a_site_reaches_the_central_schema() {
    let sql = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INT DEFAULT (abs(-7)) CHECK (n < 0), twice INT AS (n * 2))";
    for b in Database::of_each_engine() {
        let gateway = Gateway::start(Path::new(&b.url), &[]);
        let mut site = as_site(&gateway.url, "north");
        for (n, marker) in ["", ddl::POSTGRES, ddl::MYSQL].into_iter().enumerate() {
            let name = format!("t{n}");
            let made_by = vec![marker.to_owned() + &sql.replace(" t ", &format!(" {name} "))];
            let mut table = Table { name: name.clone(), made_by, ..described(sql).remove(0) };
            table.columns[1].kind = Type::Stored;
            table.columns[1].declared = "text DEFAULT (abs(-7))".into();
            site.make(std::slice::from_ref(&table)).unwrap();
            table.columns[1].name = "later".into();
            table.columns[1].not_null = true;
            site.add_columns(&table).unwrap();
            b.run(&format!(
                "INSERT INTO {name} (site, id) VALUES ('south', 1); INSERT INTO {name} VALUES ('south', 2, 5, 5)"
            ));
            assert_eq!(b.values(&format!("SELECT count(n) + count(later) FROM {name}")), ["2"]);
        }
    }
}

#[test]
fn a_site_cannot_constrain_or_hide_existing_tables() {
    let child = described(
        "CREATE TABLE child (a INT REFERENCES own (id), b INT REFERENCES shared (id), c INT REFERENCES future (id))",
    );
    let named = |name: &str| Table { name: name.into(), ..child[0].clone() };
    for b in Database::of_each_engine() {
        b.run("CREATE TABLE own (id INT PRIMARY KEY); CREATE TABLE shared (id INT, site INT, PRIMARY KEY (id, site))");
        let mut site = as_site(&b.url, "7");
        site.make(&child).unwrap();
        assert_eq!(b.delete_rules().len(), 1, "only the reference to the shared table remains");
        assert_eq!(site.add_columns(&named("own")).unwrap_err().code(), "SITE_COLUMN");
        assert_eq!(site.make(&[named("OWN")]).unwrap_err().code(), "SITE_COLUMN");
        for name in ["_Syncline_sync", "public._syncline_sync", "pg_temp.shared"] {
            assert_eq!(site.make(&[named(name)]).unwrap_err().code(), "NAME_RESERVED");
        }
        site.make(&[named("SHARED")]).unwrap();
        if b.engine == Engine::Sqlite {
            let rowid = described("CREATE TABLE child (RowId INT)");
            assert_eq!(site.add_columns(&rowid[0]).unwrap_err().code(), "NAME_RESERVED");
        }
        if b.engine == Engine::Postgres {
            let user = b.values("SELECT current_user").remove(0);
            let error = site.make(&[named(&format!("{user}.shared"))]).unwrap_err();
            assert_mentions(error.message(), &["search_path"]);
        }
        let names: Vec<String> =
            site.tables().unwrap().into_iter().map(|table| table.name).collect();
        assert_eq!(names, ["child", "shared"]);
    }
}
