//! A source changes its primary key or loses a column.

use syncline_sync::endpoint::Engine;

use super::{Centre, SOURCE};

const SITE: &[&str] = &["--site", "site=a", "--create"];
const WIDEN: &str = "CREATE TABLE wide (id INTEGER, line INTEGER, v INTEGER, PRIMARY KEY (id, line)); \
    INSERT INTO wide SELECT id, 1, v FROM t; DROP TABLE t; ALTER TABLE wide RENAME TO t";
const SECOND_LINE: &str = "INSERT INTO t VALUES (1, 2, 30)";

#[test]
fn a_wider_key_at_a_site_is_refused_until_the_centre_has_it() {
    for centre in Centre::of_each_engine() {
        centre.run(0, "sync", &centre.source("a", SOURCE), SITE);
        for (change, option) in [(WIDEN, "--max-delete=0"), (SECOND_LINE, "--yes")] {
            let a = centre.source("a", change);
            let text = centre.run(2, "sync", &a, &[SITE, &[option]].concat());
            assert!(text.contains("key to (site, id, line)") && !text.contains("--yes"), "{text}");
            assert_eq!(centre.rows("id, v", "t"), ["1 10", "2 20"]);
        }
        let drop_key = match centre.engine {
            Engine::Sqlite => continue,
            Engine::Postgres => "DROP CONSTRAINT t_pkey",
            Engine::Mysql => "DROP PRIMARY KEY",
        };
        centre.execute(&format!(
            "UPDATE t SET line = 1; ALTER TABLE t {drop_key}, ADD PRIMARY KEY (site, id, line)"
        ));
        centre.run(0, "sync", &centre.path("a"), &[SITE, &["--max-delete=0"]].concat());
        assert_eq!(centre.rows("id, line, v", "t"), ["1 1 10", "1 2 30", "2 1 20"]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_renamed_or_new_key_at_a_site_replaces_no_central_rows() {
    let keyless = "CREATE TABLE t (id INTEGER, v INTEGER); INSERT INTO t VALUES (1, 10), (2, 20)";
    let cases = [
        (SOURCE, "ALTER TABLE t RENAME id TO n", "(site, n)"),
        (keyless, WIDEN, "(site, id, line)"),
    ];
    for (schema, migration, key) in cases {
        for centre in Centre::of_each_engine() {
            centre.run(0, "sync", &centre.source("a", schema), SITE);
            centre.execute("ALTER TABLE t ADD own int; UPDATE t SET own = 9");
            let a = centre.source("a", migration);
            let text = centre.run(2, "sync", &a, &[SITE, &["--yes"]].concat());
            assert!(text.contains(&format!("key to {key}")), "{text}");
            assert_eq!(centre.rows("id, v, own", "t"), ["1 10 9", "2 20 9"]);
        }
    }
}

#[test]
fn without_a_site_a_wider_key_is_refused_only_if_data_would_be_lost() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    let options = ["--create", "--yes"];
    centre.execute(SOURCE);
    let a = centre.source("a", &format!("{SOURCE}; {WIDEN}; {SECOND_LINE}"));
    centre.refuses("KEYS_DIFFER", "sync", &a, &options);
    centre.source("a", "DELETE FROM t WHERE line = 2");
    centre.execute("ALTER TABLE t ADD own int; UPDATE t SET own = 9");
    centre.refuses("KEYS_DIFFER", "sync", &a, &options);
    assert_eq!(centre.rows("id, v, own", "t"), ["1 10 9", "2 20 9"]);
    centre.execute("ALTER TABLE t DROP own");
    let text = centre.run(0, "sync", &a, &options);
    assert!(text.contains("give B the key (id, line)"), "{text}");
    assert_eq!(centre.rows("id, line, v", "t"), ["1 1 10", "2 1 20"]);
}

#[test]
fn a_column_that_a_site_drops_or_generates_is_named_as_not_compared() {
    let centre = Centre::new(Engine::Sqlite).unwrap();
    centre.run(0, "sync", &centre.source("a", SOURCE), SITE);
    for change in ["ALTER TABLE t DROP v", "ALTER TABLE t ADD v AS (id)"] {
        let a = centre.source("a", change);
        for command in ["sync", "diff"] {
            let text = centre.run(0, command, &a, &["--site", "site=a"]);
            assert_eq!(text.matches("are not compared: v\n").count(), 1, "{text}");
            let json = centre.run(0, command, &a, &["--site", "site=a", "--json"]);
            assert!(json.contains(r#""columns_not_compared":["v"]"#), "{json}");
        }
    }
    assert_eq!(centre.rows("id, v", "t"), ["1 10", "2 20"]);
}
