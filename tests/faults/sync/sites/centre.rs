//! The central database, as its administrator sees it: through `psql`, `mariadb` or plain SQLite.

use md5::{Digest, Md5};
use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;

use super::rows::{Row, TABLES, Table, query};
use crate::support::{PATIENCE, mariadb, postgres};

pub struct Centre {
    pub url: String,
    engine: Engine,
}

enum Engine {
    Postgres(&'static postgres::Server),
    Mariadb(mariadb::Server),
    Sqlite(Connection),
}

pub fn md5(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}

impl Centre {
    pub fn postgres() -> Option<Centre> {
        let server = postgres::Server::get()?;
        Some(Centre { url: server.database(), engine: Engine::Postgres(server) })
    }

    pub fn mariadb() -> Option<Centre> {
        let server = mariadb::Server::own()?;
        server.sql("mysql", "SET GLOBAL max_allowed_packet = 256 * 1024 * 1024");
        // Since MySQL 9.6, md5() is in a component.
        server.sql("mysql", "/*!90600 INSTALL COMPONENT 'file://component_classic_hashing' */");
        Some(Centre { url: server.database(), engine: Engine::Mariadb(server) })
    }

    pub fn sqlite(file: &std::path::Path) -> Centre {
        let database = Connection::open(file).unwrap();
        database.busy_timeout(PATIENCE).unwrap();
        database.execute_batch("PRAGMA journal_mode = WAL").unwrap();
        database
            .create_scalar_function("md5", 1, FunctionFlags::default(), |call| {
                Ok(md5(&call.get::<Vec<u8>>(0)?))
            })
            .unwrap();
        Centre { url: file.display().to_string(), engine: Engine::Sqlite(database) }
    }

    pub fn sql(&self, sql: &str) -> String {
        let name = mariadb::name_in(&self.url);
        match &self.engine {
            Engine::Postgres(server) => server.sql(name, sql),
            Engine::Mariadb(server) => server.sql(name, sql),
            Engine::Sqlite(database) => query(database, sql),
        }
    }

    pub fn has_column(&self, table: &str, column: &str) -> bool {
        let sql = match self.engine {
            Engine::Sqlite(_) => format!("SELECT name FROM pragma_table_info('{table}')"),
            _ => format!(
                "SELECT column_name FROM information_schema.columns WHERE table_name = '{table}'"
            ),
        };
        self.sql(&sql).lines().any(|name| name == column)
    }

    /// Adds what only the centre has: a column in two tables, a constraint, and the audit triggers.
    pub fn customize(&self) {
        self.sql("ALTER TABLE customers ADD COLUMN reviewed INTEGER");
        // SQLite can add a check only with a column, and MySQL's check of a column cannot name another.
        let add = if matches!(self.engine, Engine::Mariadb(_)) { ", ADD" } else { "" };
        self.sql(&format!(
            "ALTER TABLE orders ADD COLUMN reviewed INTEGER{add} CHECK (quantity >= 0)"
        ));
        self.sql("CREATE TABLE audit (action TEXT, line TEXT)");
        for table in &TABLES {
            self.add_audit_trigger(table, "INSERT", "NEW.");
            self.add_audit_trigger(table, "UPDATE", "NEW.");
            self.add_audit_trigger(table, "DELETE", "OLD.");
        }
    }

    /// `sync` disables SQLite's triggers while it writes.
    pub fn runs_triggers(&self) -> bool {
        !matches!(self.engine, Engine::Sqlite(_))
    }

    fn add_audit_trigger(&self, table: &Table, action: &str, image: &str) {
        let name = format!("audit_{action}_{}", table.name);
        let trigger =
            format!("CREATE TRIGGER {name} AFTER {action} ON {} FOR EACH ROW", table.name);
        // An update is recorded under the row's old site, so that taking over another site's row shows.
        let line = table.line(image, "site");
        let line = if action == "UPDATE" { line.replace("NEW.site", "OLD.site") } else { line };
        let record = format!("INSERT INTO audit VALUES ('{action}', {line})");
        let sql = match self.engine {
            Engine::Postgres(_) => format!(
                "CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql SET search_path = public \
                 AS $$ BEGIN {record}; RETURN NULL; END $$; {trigger} EXECUTE FUNCTION {name}()"
            ),
            Engine::Mariadb(_) => format!("{trigger} {record}"),
            Engine::Sqlite(_) => return,
        };
        self.sql(&sql);
    }

    /// While the audit table is away, every write of a site fails in its trigger.
    pub fn break_triggers(&self, is_broken: bool) {
        let (from, to) = if is_broken { ("audit", "audit_away") } else { ("audit_away", "audit") };
        self.sql(&format!("ALTER TABLE {from} RENAME TO {to}"));
    }

    pub fn audited(&self, action: &str) -> Vec<Row> {
        Row::parse_all(&self.sql(&format!("SELECT line FROM audit WHERE action = '{action}'")))
    }

    pub fn rows(&self) -> Vec<Row> {
        Row::parse_all(&self.sql(&TABLES.map(|table| table.select("site")).join(" UNION ALL ")))
    }

    /// Sets the centre's own column in all customers and orders.
    pub fn review_rows(&self) {
        self.sql("UPDATE customers SET reviewed = id + 1");
        self.sql("UPDATE orders SET reviewed = id + 1");
    }

    pub fn reviewed_rows(&self) -> Vec<Row> {
        let [customers, orders, _] =
            TABLES.map(|table| table.select("site") + " WHERE reviewed = id + 1");
        Row::parse_all(&self.sql(&format!("{customers} UNION ALL {orders}")))
    }
}
