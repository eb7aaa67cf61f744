//! A cycle of NOT NULL foreign keys, like that of `store` and `staff` in the Sakila sample database.

use super::{Database, expect, gateway, sqlite};

const SAKILA: &str = "CREATE TABLE store (id INTEGER PRIMARY KEY, manager INT NOT NULL REFERENCES staff (id));
    CREATE TABLE staff (id INTEGER PRIMARY KEY, store INT NOT NULL REFERENCES store (id), boss INT REFERENCES staff (id));
    CREATE TABLE customer (id INTEGER PRIMARY KEY, store INT NOT NULL REFERENCES store (id));
    CREATE TABLE payment (id INTEGER PRIMARY KEY, staff INT NOT NULL REFERENCES staff (id));
    INSERT INTO store VALUES (1, 2), (2, 1); INSERT INTO staff VALUES (1, 1, 2), (2, 2, NULL);
    INSERT INTO customer VALUES (1, 1); INSERT INTO payment VALUES (1, 1)";

fn counts(b: &Database) -> String {
    let counts =
        ["store", "staff", "customer", "payment"].map(|t| format!("(SELECT count(*) FROM {t})"));
    b.sql(&format!("SELECT concat_ws(' ', {})", counts.join(", ")))
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cycle_loads_without_orphans_directly_and_through_a_gateway() {
    for (b, is_direct) in [
        (Database::mariadb("SELECT 1"), true),
        (Database::mariadb("SELECT 1"), false),
        (Database::postgres("SELECT 1"), false),
    ] {
        let Some(b) = b else { continue };
        let gateway = (!is_direct).then(|| gateway(&b.url));
        let url = gateway.as_ref().map_or(&b.url, |gateway| &gateway.url);
        let directory = tempfile::tempdir().unwrap();
        let a = sqlite(&directory, SAKILA);
        let output = expect(0, &["sync", &a, url, "--create", "--json"]);
        assert!(output.contains("\"inserted\":6"), "{output}");
        assert_eq!(counts(&b), "2 2 1 1");

        // Orphans in tables that only depend on the cycle do not keep its rows out.
        sqlite(
            &directory,
            "INSERT INTO store VALUES (3, 3); INSERT INTO staff VALUES (3, 3, 1); UPDATE store SET manager = 3;
             INSERT INTO customer VALUES (2, 99); INSERT INTO payment VALUES (2, 99)",
        );
        expect(1, &["sync", &a, url]);
        assert_eq!(counts(&b), "3 3 1 1");
        assert_eq!(b.sql("SELECT min(manager) FROM store"), "3");

        sqlite(&directory, "INSERT INTO store VALUES (4, 4); INSERT INTO staff VALUES (4, 4, 99)");
        let output = expect(1, &["sync", &a, url]);
        assert!(output.contains("check that A has every parent"), "{output}");
        assert_eq!(counts(&b), "3 3 1 1");
    }
}

#[test]
fn a_parent_of_another_site_does_not_complete_a_cycle() {
    let schema = "CREATE TABLE store (site varchar(9), id int, manager int NOT NULL, PRIMARY KEY (site, id));
        CREATE TABLE staff (site varchar(9), id int, store int NOT NULL, boss int, PRIMARY KEY (site, id),
            FOREIGN KEY (site, store) REFERENCES store (site, id) DEFERRABLE);
        ALTER TABLE store ADD FOREIGN KEY (site, manager) REFERENCES staff (site, id) DEFERRABLE";
    let servers =
        [Database::mariadb(&schema.replace("DEFERRABLE", "")), Database::postgres(schema)];
    for b in servers.into_iter().flatten() {
        let gateway = gateway(&b.url);
        let sync = |exit, url: &str, site: &str, change: &str| {
            let directory = tempfile::tempdir().unwrap();
            let a = sqlite(&directory, &format!("{SAKILA}; {change}"));
            expect(exit, &["sync", &a, url, "--site", site, "--create", "--constraints"]);
        };
        sync(0, &b.url, "site=north", "");
        sync(0, &gateway.url, "site=south", "");
        assert_eq!(counts(&b), "4 4 2 2");
        sync(1, &gateway.url, "site=west", "DELETE FROM staff WHERE id = 2");
        assert_eq!(counts(&b), "4 4 2 2");
    }
}
