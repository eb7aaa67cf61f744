//! `restore --into` changes nothing in PostgreSQL that its preview does not show.

use super::{refused, run, succeed};
use crate::support::peers::{Peer, Site};
use crate::support::postgres::Server;

const SCHEMA: &str = "CREATE TABLE customers (id bigint PRIMARY KEY, mail text UNIQUE, name text DEFAULT '');
    CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint REFERENCES customers ON DELETE CASCADE ON UPDATE CASCADE, mail text);
    INSERT INTO customers VALUES (1, 'right', 'Ann');
    INSERT INTO orders VALUES (1, 1);
    CREATE FUNCTION wipe() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN DELETE FROM orders; RETURN NULL; END'";

/// `customers` is adopted, `orders` is excluded, and Syncline has created `notes`.
struct Shop {
    node: Peer,
    server: &'static Server,
    database: String,
    /// The command that restores the first state.
    restore: String,
}

impl Shop {
    fn start(site: &Site) -> Option<Shop> {
        let server = Server::get()?;
        let url = server.database();
        let database = url.rsplit('/').next().unwrap().to_owned();
        server.sql(&database, SCHEMA);
        succeed(&format!("adopt {url} --exclude orders --yes"));
        let node = site.start("a", &format!("backing = '{url}'\nlease = '60s'"));
        node.sql("CREATE TABLE notes (id INTEGER PRIMARY KEY, body TEXT UNIQUE)");
        let file = site.path("export.db").display().to_string();
        succeed(&format!("export {} --to {file}", node.url()));
        let restore = format!("restore {file} --into {} --yes", node.url());
        Some(Shop { node, server, database, restore })
    }

    fn psql(&self, sql: &str) -> String {
        self.server.sql(&self.database, sql).trim().to_owned()
    }

    #[track_caller]
    fn refuses_between(&self, create: &str, drop: &str, reason: &str) {
        self.psql(create);
        refused(&self.restore, 4, reason);
        self.psql(drop);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_cascade_trigger_or_rule_reaches_an_excluded_table() {
    let site = Site::new();
    let Some(shop) = Shop::start(&site) else { return };
    shop.node.sql("UPDATE customers SET mail = 'wrong'");
    shop.refuses_between(
        "CREATE TRIGGER wipes AFTER UPDATE ON customers EXECUTE FUNCTION wipe()",
        "ALTER TABLE customers DISABLE TRIGGER wipes",
        "the trigger wipes",
    );
    shop.refuses_between(
        "CREATE RULE wipes AS ON UPDATE TO customers DO ALSO DELETE FROM orders",
        "DROP RULE wipes ON customers",
        "the rule wipes",
    );
    shop.refuses_between(
        "ALTER TABLE orders ADD CONSTRAINT by_mail FOREIGN KEY (mail) REFERENCES customers (mail) ON UPDATE SET NULL",
        "ALTER TABLE orders DROP CONSTRAINT by_mail",
        "the foreign key by_mail of orders",
    );
    shop.psql(
        "CREATE TRIGGER other AFTER DELETE OR UPDATE OF name ON customers EXECUTE FUNCTION wipe()",
    );
    assert!(succeed(&shop.restore).contains("customers: 1 updated"));
    assert_eq!(shop.psql("SELECT mail FROM customers"), "right");

    shop.node.sql("INSERT INTO customers VALUES (2, 'new', 'Bob')");
    shop.psql("DROP TRIGGER other ON customers; INSERT INTO orders VALUES (2, 2)");
    refused(&shop.restore, 4, "--as customers_before");
    assert_ne!(run(&format!("{} --tables customers --as orders", shop.restore)).0, 0);
    succeed(&format!("{} --tables customers --as customers_before", shop.restore));
    assert_eq!(shop.psql("SELECT mail FROM customers_before"), "right");
    assert_eq!(shop.psql("SELECT count(*) FROM orders"), "2");
}

#[test]
fn a_table_is_recreated_only_if_that_loses_nothing() {
    let site = Site::new();
    let Some(shop) = Shop::start(&site) else { return };
    shop.node.sql("ALTER TABLE notes ADD COLUMN extra TEXT");
    shop.refuses_between(
        "CREATE INDEX theirs ON notes (body)",
        "DROP INDEX theirs",
        "index theirs",
    );
    shop.refuses_between(
        "GRANT SELECT ON notes TO PUBLIC",
        "REVOKE SELECT ON notes FROM PUBLIC",
        "privileges",
    );
    succeed(&shop.restore);

    shop.psql("DROP TABLE orders");
    shop.node.sql("ALTER TABLE customers ADD COLUMN extra TEXT");
    refused(&shop.restore, 4, "the adopted table customers");
}
