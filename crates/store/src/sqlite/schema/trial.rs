//! The part of a schema on which an alteration can be tried, with the same outcome as on the whole.
//!
//! ALTER TABLE depends on other objects in two ways. It fails if a view or a trigger no longer resolves, and it rewrites
//! double-quoted strings everywhere. The outcome decides how writers merge a step, so the part may be too large, but
//! never too small.

use std::collections::HashSet;

use syncline_base::change::layout::ROWIDS_TABLE;
use syncline_base::change::{Object, ObjectKind, TableShape};
use syncline_base::sqlite_format::sql::tokens;

use super::Schema;
use super::constraints::unquoted_part;

impl Schema {
    /// The objects that can take part in an alteration of `table`, in the order of their creation.
    pub fn objects_for_trial(&self, table: &str) -> Vec<&Object> {
        let all = || self.entries.iter().map(|entry| &entry.object);
        let has_queries = |it: &&Object| matches!(it.kind, ObjectKind::View | ObjectKind::Trigger);
        let queries: String =
            all().filter(has_queries).map(|it| it.sql.to_ascii_lowercase()).collect();
        // Such tables exist only as long as certain others do.
        if self.has_virtual || queries.contains("sqlite_sequence") {
            return all().collect();
        }

        let mut needed = HashSet::from([table.to_ascii_lowercase(), ROWIDS_TABLE.into()]);
        for object in all() {
            let owner = object.table.to_ascii_lowercase();
            // A view or trigger names its owner too, so all of them stay.
            if queries.contains(unquoted_part(&owner))
                || self.shapes.get(&object.table).is_none_or(|it| may_quote_string(&object.sql, it))
            {
                needed.insert(owner);
            }
        }
        all().filter(|object| needed.contains(&object.table.to_ascii_lowercase())).collect()
    }
}

/// Whether SQLite may read a double-quoted word in the text of a table, or of its index, as a string.
fn may_quote_string(sql: &str, table: &TableShape) -> bool {
    const BEFORE_NAMES: [&str; 5] = ["TABLE", "INDEX", "ON", "CONSTRAINT", "REFERENCES"];
    if !sql.contains('"') {
        return false;
    }
    let mut last = "";
    tokens(sql).any(|token| {
        let previous = std::mem::replace(&mut last, token.text);
        let Some(word) = token.text.strip_prefix('"').and_then(|it| it.strip_suffix('"')) else {
            return false;
        };
        let follows = |keyword: &str| previous.eq_ignore_ascii_case(keyword);
        let is_column = !word.contains('"') && table.columns.iter().any(|it| it.name == word);
        follows("DEFAULT") || !(is_column || BEFORE_NAMES.into_iter().any(follows))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::{Catalogue, Db, in_memory};
    use syncline_base::change::SchemaStep;

    const TABLES: &str = r#"CREATE TABLE t (a, b); CREATE TABLE u (x);
        CREATE TABLE "idle" ("id" INTEGER PRIMARY KEY AUTOINCREMENT, "up" REFERENCES "idle" ("id") CHECK ("up" > 0));
        CREATE INDEX "idle_up" ON "idle" ("up")"#;

    fn can_drop_column(objects: Vec<&Object>) -> bool {
        let narrowed = Object { sql: "CREATE TABLE t (a)".into(), ..objects[0].clone() };
        let step = SchemaStep::Alter {
            objects: vec![(objects[0].clone(), narrowed)],
            dropped_column: Some("b".into()),
        };
        Catalogue::of(objects).unwrap().carry_out(&step).is_ok()
    }

    #[test]
    fn an_alteration_has_the_same_outcome_on_the_part_as_on_the_whole() {
        let mut outcomes = HashSet::new();
        for more in [
            "CREATE INDEX i ON T (b)",
            r#"CREATE INDEX i ON U (x) WHERE x <> "text""#,
            r#"CREATE TABLE v (x CHECK (x <> "text"))"#,
            r#"CREATE TABLE v (x, y AS ("text"))"#,
            r#"CREATE TABLE v (x DEFAULT "x")"#,
            "CREATE TABLE v (x REFERENCES t (b))",
            "CREATE INDEX i ON u (x); CREATE VIEW v AS SELECT x FROM U INDEXED BY i",
            "CREATE VIEW v AS SELECT * FROM missing",
            "CREATE VIEW v AS SELECT seq FROM sqlite_sequence",
            "CREATE TRIGGER g AFTER INSERT ON U BEGIN SELECT a FROM t; END",
            "CREATE TRIGGER g AFTER INSERT ON U BEGIN SELECT b FROM t; END",
        ] {
            let connection = in_memory().unwrap();
            let db = Db::of(&connection);
            db.execute_batch(&format!("{TABLES}; {more}")).unwrap();
            let schema = Schema::load(db).unwrap();
            let part = schema.objects_for_trial("t");
            assert_eq!(
                part.iter().any(|it| it.table == "idle"),
                more.contains("sequence"),
                "{more}"
            );
            let outcome = can_drop_column(schema.entries.iter().map(|it| &it.object).collect());
            assert_eq!(can_drop_column(part), outcome, "{more}");
            outcomes.insert(outcome);
        }
        assert_eq!(outcomes.len(), 2);
    }
}
