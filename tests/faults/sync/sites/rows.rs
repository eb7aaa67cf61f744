//! Rows as lines of text, in the same form for every engine.

use rusqlite::Connection;

/// A table whose rows are checked throughout the run.
pub struct Table {
    pub name: &'static str,
    columns: &'static [&'static str],
}

pub const TABLES: [Table; 3] = [
    Table { name: "customers", columns: &["id", "mark", "card"] },
    Table { name: "orders", columns: &["id", "mark", "customer", "quantity", "version"] },
    Table { name: "visits", columns: &["id", "mark"] },
];

impl Table {
    /// A SQL expression for a row's line. `prefix` is empty, or `OLD.` or `NEW.` in a trigger.
    pub fn line(&self, prefix: &str, site: &str) -> String {
        let columns: Vec<_> =
            self.columns.iter().map(|column| format!("{prefix}{column}")).collect();
        format!("concat_ws(' ', {prefix}{site}, '{}', {})", self.name, columns.join(", "))
    }

    pub fn select(&self, site: &str) -> String {
        format!("SELECT {} FROM {}", self.line("", site), self.name)
    }
}

/// Selects the lines of the column and the tables that the migration adds.
pub fn select_migrated(site: &str) -> String {
    format!(
        "SELECT concat_ws(' ', {site}, 'discounts', id, discount) FROM orders WHERE discount IS NOT NULL \
         UNION ALL SELECT concat_ws(' ', {site}, 'refunds', id, mark, customer) FROM refunds \
         UNION ALL SELECT concat_ws(' ', {site}, 'memos', id, mark) FROM memos"
    )
}

/// Selects the lines of the table that the migration renames.
pub fn select_notes(site: &str) -> String {
    format!("SELECT concat_ws(' ', {site}, 'notes', id, mark) FROM notes")
}

/// Selects the lines of the table whose unique key the migration widens.
pub fn select_tickets(site: &str) -> String {
    format!("SELECT concat_ws(' ', {site}, 'tickets', id, mark, seat, day) FROM tickets")
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub site: String,
    pub table: String,
    pub id: u32,
    values: String,
}

impl Row {
    /// Parses and sorts lines.
    pub fn parse_all(lines: &str) -> Vec<Row> {
        let mut rows: Vec<Row> = lines.lines().map(Row::parse).collect();
        rows.sort();
        rows
    }

    fn parse(line: &str) -> Row {
        let parts: Vec<&str> = line.splitn(4, ' ').collect();
        let [site, table, id, values] = parts[..] else { panic!("an incomplete row: {line}") };
        Row {
            site: site.into(),
            table: table.into(),
            id: id.parse().expect(line),
            values: values.into(),
        }
    }

    pub fn key(&self) -> (&str, &str, u32) {
        (&self.site, &self.table, self.id)
    }
}

/// Runs a statement that returns at most one column of text, and returns a line for each row.
pub fn query(database: &Connection, sql: &str) -> String {
    let mut statement = database.prepare(sql).unwrap();
    let rows = statement.query_map([], |row| row.get::<_, String>(0)).unwrap();
    rows.map(|line| line.unwrap() + "\n").collect()
}
