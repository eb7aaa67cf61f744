//! Finds the functions in a schema step that release 0.2.0 lacks.

use std::collections::HashSet;
use std::sync::LazyLock;

use rusqlite::{Connection, Result};

use crate::change::{Object, SchemaStep};
use crate::functions;
use crate::store::sqlite::text::called_functions;

/// What `build.rs` has switched on in SQLite since then, and the table-valued function. Those of `geopoly` go by their
/// prefix.
const OTHER_NAMES: &str = "acos acosh asin asinh atan atan2 atanh ceil ceiling cos cosh degrees exp floor ln log \
    log10 log2 median mod percentile percentile_cont percentile_disc pi pow power radians sin sinh sqrt tan tanh trunc \
    generate_series";

/// A function or module that release 0.2.0 lacks, if the step brings one into the schema.
pub(crate) fn new_function_of(step: &SchemaStep) -> Option<String> {
    match step {
        SchemaStep::Create(object) => new_functions_in(object).pop(),
        SchemaStep::Drop(_) => None,
        SchemaStep::Alter { objects, .. } => objects.iter().find_map(|(was, is)| {
            let mut now = new_functions_in(is);
            if now.len() > new_functions_in(was).len() { now.pop() } else { None }
        }),
    }
}

fn new_functions_in(object: &Object) -> Vec<String> {
    static NEW: LazyLock<HashSet<String>> = LazyLock::new(|| {
        let mut names = installed_names().expect("an empty database in memory answers");
        names.extend(OTHER_NAMES.split(' ').map(String::from));
        names
    });
    let mut called = called_functions(&object.sql);
    called.retain(|name| NEW.contains(name) || name.starts_with("geopoly"));
    called
}

/// The names that [`functions::install`] adds.
fn installed_names() -> Result<HashSet<String>> {
    let connection = Connection::open_in_memory()?;
    let names = || -> Result<HashSet<String>> {
        let mut list = connection.prepare("SELECT name FROM pragma_function_list")?;
        list.query_map([], |row| row.get(0))?.collect()
    };
    let before = names()?;
    functions::install(&connection)?;
    Ok(&names()? - &before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::ObjectKind;

    fn object(sql: &str) -> Object {
        Object { kind: ObjectKind::Table, name: "t".into(), table: "t".into(), sql: sql.into() }
    }

    #[test]
    fn calls_are_found_wherever_a_schema_can_have_them() {
        for (sql, function) in [
            ("CREATE TABLE t (id DEFAULT (UUID()))", "uuid"),
            ("CREATE TABLE t (a CHECK (a REGEXP 'x'))", "regexp"),
            ("CREATE TABLE t (a CHECK (a NOT REGEXP 'x'))", "regexp"),
            ("CREATE TABLE t (a, b AS (1 + \"floor\" /* ( */ (a)))", "floor"),
            ("CREATE UNIQUE INDEX i ON t (sha256(a))", "sha256"),
            ("CREATE INDEX i ON t (a) WHERE sqrt(a) > 1", "sqrt"),
            ("CREATE VIEW v AS SELECT log(a) AS b FROM t", "log"),
            ("CREATE VIEW v AS SELECT 1 FROM t JOIN u ON ln(a) = b", "ln"),
            ("CREATE VIEW v AS SELECT * FROM generate_series(1, 2)", "generate_series"),
            ("CREATE TRIGGER r AFTER INSERT ON t WHEN md5(new.a) BEGIN SELECT 1; END", "md5"),
            ("CREATE VIRTUAL TABLE g USING geopoly(a)", "geopoly"),
        ] {
            assert_eq!(new_functions_in(&object(sql)), [function], "{sql}");
        }
    }

    #[test]
    fn tables_columns_and_types_may_have_such_names() {
        for sql in [
            "CREATE TABLE log (uuid, id uuid(16), regexp TEXT, a REFERENCES log (id), b DEFAULT 'floor(1)')",
            "CREATE TABLE IF NOT EXISTS \"log\" (a CHECK (abs(a) > length(a)))",
            "CREATE INDEX i ON log (exp)",
            "CREATE VIEW log (a) AS WITH exp (a) AS (SELECT 1), pi (a, b) AS (SELECT 1, 2) SELECT t.regexp FROM t",
            "CREATE TRIGGER r AFTER INSERT ON t BEGIN INSERT INTO log (a) VALUES (CAST(1 AS uuid(4))); END",
        ] {
            assert_eq!(new_functions_in(&object(sql)), [""; 0], "{sql}");
        }
    }

    #[test]
    fn an_alteration_counts_only_for_what_it_adds() {
        let alter = |is: &str| {
            let objects = vec![(object("CREATE TABLE t (a CHECK (floor(a)))"), object(is))];
            new_function_of(&SchemaStep::Alter { objects, dropped_column: None })
        };
        assert_eq!(alter("CREATE TABLE t (a CHECK (floor(a)), b)"), None);
        assert_eq!(alter("CREATE TABLE t (a CHECK (floor(a)), b AS (ceil(a)))").unwrap(), "ceil");
    }
}
