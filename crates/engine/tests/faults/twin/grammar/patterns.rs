//! Statements that belong together, as applications have them.

use super::virtual_tables::numbers;
use super::{Grammar, quoted};

impl Grammar {
    pub fn pattern(&mut self) -> Vec<String> {
        match self.dice.below(5) {
            0 => self.indexed_text(),
            1 => self.rebuilt_table().unwrap_or_else(|| self.tree()),
            2 => self.tree(),
            3 => self.counting_trigger(),
            _ => self.large_commits(),
        }
    }

    /// The statements that create TEMP objects around an ordinary table, and those that use and drop them.
    pub fn temp_objects(&mut self) -> Option<(Vec<String>, Vec<String>)> {
        let tables = self.schema.ordinary();
        let table = (!tables.is_empty()).then(|| self.dice.pick(&tables))?;
        let t = quoted(&table.name);
        let columns: Vec<String> = table.stored().iter().map(|c| quoted(&c.name)).collect();
        let columns = columns.join(", ");
        let [saved, events, index, view, trigger, log] =
            ["t", "t", "i", "v", "r", "t"].map(|it| self.fresh_name(it));
        let event = self.dice.pick(&["INSERT", "UPDATE", "DELETE"]);
        let creates = vec![
            format!("CREATE TABLE {log} (id INTEGER PRIMARY KEY AUTOINCREMENT, n INTEGER)"),
            format!("CREATE TEMP TABLE {saved} AS SELECT {columns} FROM {t} WHERE 1"),
            format!("CREATE TEMP TABLE {events} (id INTEGER PRIMARY KEY AUTOINCREMENT)"),
            format!("CREATE INDEX {index} ON {saved} ({columns})"),
            format!("CREATE TEMP VIEW {view} AS SELECT count(*) AS n FROM {events}"),
            format!(
                "CREATE TEMP TRIGGER {trigger} AFTER {event} ON main.{t} BEGIN \
                 INSERT INTO {events} VALUES (NULL); INSERT INTO {log} (n) SELECT n FROM {view}; END"
            ),
        ];
        let drops = vec![
            format!(
                "INSERT OR IGNORE INTO {t} ({columns}) SELECT * FROM {saved} ORDER BY rowid LIMIT 3"
            ),
            format!("DROP TRIGGER IF EXISTS {trigger}"),
            format!("DROP VIEW {view}"),
            format!("DROP TABLE {events}"),
            format!("DROP TABLE {saved}"),
        ];
        Some((creates, drops))
    }

    /// Full text over a table, kept by triggers.
    fn indexed_text(&mut self) -> Vec<String> {
        let (t, f) = (self.fresh_name("t"), self.fresh_name("f"));
        let forget =
            format!("INSERT INTO {f}({f}, rowid, x, y) VALUES ('delete', old.id, old.x, old.y)");
        let learn = format!("INSERT INTO {f}(rowid, x, y) VALUES (new.id, new.x, new.y)");
        vec![
            format!("CREATE TABLE {t} (id INTEGER PRIMARY KEY, x TEXT, y TEXT)"),
            format!("CREATE VIRTUAL TABLE {f} USING fts5(x, y, content={t}, content_rowid=id)"),
            format!("CREATE TRIGGER {t}_i AFTER INSERT ON {t} BEGIN {learn}; END"),
            format!("CREATE TRIGGER {t}_d AFTER DELETE ON {t} BEGIN {forget}; END"),
            format!("CREATE TRIGGER {t}_u AFTER UPDATE ON {t} BEGIN {forget}; {learn}; END"),
            format!(
                "INSERT INTO {t}(x, y) VALUES ('hello world', 'running'), ('ab', NULL), ('again hello', 'tree')"
            ),
        ]
    }

    /// The steps by which SQLite's manual changes a table.
    fn rebuilt_table(&mut self) -> Option<Vec<String>> {
        let mut tables = self.schema.ordinary();
        tables.retain(|t| t.body().is_some() && t.columns.iter().all(|c| c.hidden == 0));
        let table = (!tables.is_empty()).then(|| self.dice.pick(&tables))?;
        let (old, new) = (quoted(&table.name), self.fresh_name("t"));
        let columns: Vec<String> = table.columns.iter().map(|c| quoted(&c.name)).collect();
        let columns = columns.join(", ");
        Some(vec![
            format!("CREATE TABLE {new} {}", table.body()?),
            format!("INSERT INTO {new} ({columns}) SELECT {columns} FROM {old} WHERE 1"),
            format!("DROP TABLE {old}"),
            format!("ALTER TABLE {new} RENAME TO {old}"),
        ])
    }

    /// Rows that refer to each other, and the loss of all below one of them.
    fn tree(&mut self) -> Vec<String> {
        let t = self.fresh_name("t");
        let gone = self.one(&["1", "3", "4", "102"]);
        vec![
            format!(
                "CREATE TABLE {t} (id INTEGER PRIMARY KEY, \
                 up INTEGER REFERENCES {t}(id) ON DELETE CASCADE ON UPDATE CASCADE, n REAL DEFAULT 1)"
            ),
            format!(
                "INSERT INTO {t}(id, up) VALUES (1, NULL), (2, 1), (3, 1), (4, 2), (5, 4), (6, 5)"
            ),
            format!("UPDATE {t} SET id = id + 100 WHERE id = 2"),
            format!("DELETE FROM {t} WHERE id = {gone}"),
        ]
    }

    /// A trigger that counts, and refuses one row.
    fn counting_trigger(&mut self) -> Vec<String> {
        let (t, kind) = (self.fresh_name("t"), self.one(&["FAIL", "ABORT", "ROLLBACK"]));
        let action = self.or_action(1.0);
        vec![
            format!("CREATE TABLE {t} (k TEXT PRIMARY KEY NOT NULL, n INT DEFAULT 0)"),
            format!("CREATE TABLE {t}_log (id INTEGER PRIMARY KEY AUTOINCREMENT, k, n)"),
            format!(
                "CREATE TRIGGER {t}_t AFTER INSERT ON {t} WHEN new.n < 5 BEGIN \
                 INSERT INTO {t}_log(k, n) VALUES (new.k, new.n); UPDATE {t} SET n = n + 1 WHERE k = new.k; \
                 SELECT RAISE({kind}, 'no') WHERE new.k = 'c'; END"
            ),
            format!("INSERT{action} INTO {t} VALUES ('a', 1), ('b', 2), ('c', 3), ('d', 4)"),
            format!("REPLACE INTO {t} VALUES ('a', 9), ('b', 0)"),
        ]
    }

    /// Commits that travel in several parts.
    fn large_commits(&mut self) -> Vec<String> {
        let (t, rows) = (self.fresh_name("t"), self.dice.pick(&[200, 200, 700]));
        vec![
            format!("CREATE TABLE {t} (id INTEGER PRIMARY KEY, b BLOB, c TEXT)"),
            format!(
                "{} INSERT INTO {t} SELECT i, zeroblob(i * 7), hex(zeroblob(i)) FROM n",
                numbers(rows)
            ),
            format!("UPDATE {t} SET c = c || id, id = -id WHERE id % 3 = 0"),
            format!("DELETE FROM {t} WHERE id % 5 = 1"),
            format!("ALTER TABLE {t} DROP COLUMN b"),
        ]
    }
}
