//! DROP TABLE of a table that others refer to: a rebuild keeps the child rows, and actions run only on request.

use rusqlite::Connection;
use syncline_base::change::Value;
use syncline_engine::{Database, DatabaseOptions, Session, TransactionMode};

use super::answer;
use crate::support::engine::{
    assert_equal, count, number, ok, one_by_one, options, reader_options, run, select,
};
use crate::support::peers::{Peer, Site, equal};
use crate::support::writers::{A, B, Writers};
use crate::support::{Random, sized, wait_until};

const VIOLATION: [&str; 1] = ["SQLITE_CONSTRAINT_FOREIGNKEY"];
const ACTIONS: [&str; 5] = ["CASCADE", "SET NULL", "SET DEFAULT", "RESTRICT", "NO ACTION"];
const DEFERRED: &str = "DEFERRABLE INITIALLY DEFERRED";

/// Statements end with "; ". Those inside a trigger end with ";" alone.
fn split(script: &str) -> Vec<&str> {
    script.split("; ").collect()
}

fn script(session: &mut Session, script: &str) {
    one_by_one(session, &split(script));
}

fn blog(action: &str) -> String {
    format!(
        "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT); \
         CREATE TABLE posts (id INTEGER PRIMARY KEY, author INTEGER REFERENCES users ON DELETE {action}); \
         INSERT INTO users VALUES (1, 'ada'), (2, 'bob'); INSERT INTO posts VALUES (1, 1), (2, 1), (3, 2)"
    )
}

/// GORM's statements, for the rows that satisfy `kept`.
fn rebuild(kept: &str) -> String {
    format!(
        "CREATE TABLE `users__temp` (`id` integer PRIMARY KEY AUTOINCREMENT,`name` text NOT NULL); \
         INSERT INTO `users__temp`(`id`,`name`) SELECT `id`,`name` FROM `users` WHERE {kept}; \
         DROP TABLE `users`; ALTER TABLE `users__temp` RENAME TO `users`"
    )
}

fn by_default(schema: &str, test: impl FnMut(&mut Session)) {
    in_both_modes(false, schema, test);
}

/// As with `foreign_keys = true`, so that a drop may run its actions.
fn with_explicit_keys(schema: &str, test: impl FnMut(&mut Session)) {
    in_both_modes(true, schema, test);
}

/// Runs `test` in both transaction modes, and checks that a reader gets the same rows.
fn in_both_modes(explicit_foreign_keys: bool, schema: &str, mut test: impl FnMut(&mut Session)) {
    for transactions in [TransactionMode::Serial, TransactionMode::Concurrent] {
        let dir = tempfile::tempdir().unwrap();
        let writer = Database::open(DatabaseOptions {
            transactions,
            explicit_foreign_keys,
            ..options(dir.path())
        })
        .unwrap();
        let reader = Database::open(reader_options(dir.path(), "b")).unwrap();
        script(&mut writer.session(), schema);
        test(&mut writer.session());
        assert_equal(&writer, &reader);
    }
}

#[test]
fn migration_tools_keep_the_children_at_a_leader_and_through_a_follower() {
    let site = Site::new();
    let [a, b, c] = site.three();
    assert_eq!(a.send(&split(&blog("CASCADE")), "").code, "");
    for node in [&a, &b] {
        equal(&[&a, &b, &c]);
        // GORM sends its PRAGMA in a different session.
        node.sql("PRAGMA foreign_keys = OFF");
        assert_eq!(node.send(&split(&format!("BEGIN; {}; COMMIT", rebuild("1"))), "").code, "");
        assert_eq!(answer(&a, "SELECT count(*) FROM posts"), "3");

        // drizzle-kit push opens a session for each statement.
        node.sql("PRAGMA foreign_keys=OFF;");
        node.sql("CREATE TABLE `__new_users` (`id` integer PRIMARY KEY NOT NULL, `name` text);");
        node.sql(r#"INSERT INTO `__new_users`("id", "name") SELECT "id", "name" FROM `users`;"#);
        node.sql("DROP TABLE `users`;");
        node.sql("ALTER TABLE `__new_users` RENAME TO `users`;");
        assert_eq!(answer(&a, "SELECT count(*) FROM posts, users"), "6");

        // Neither reading the setting nor a PRAGMA that is ignored makes it explicit.
        let script = format!(
            "PRAGMA foreign_keys; BEGIN; PRAGMA foreign_keys = ON; COMMIT; {}",
            rebuild("1")
        );
        assert_eq!(node.send(&split(&script), "").code, "");
        assert_eq!(answer(&a, "SELECT count(*) FROM posts, users"), "6");
    }
    assert_eq!(b.send(&["PRAGMA foreign_keys = ON", "DROP TABLE users"], "").code, "");
    assert_eq!(answer(&a, "SELECT count(*) FROM posts"), "0");
    equal(&[&a, &b, &c]);
}

#[test]
fn a_configuration_that_turns_foreign_keys_on_lets_a_lone_drop_cascade() {
    let site = Site::new();
    let node = site.start("a", "foreign_keys = true");
    let rebuilt = format!("{}; BEGIN; {}; COMMIT", blog("CASCADE"), rebuild("1"));
    assert_eq!(node.send(&split(&rebuilt), "").code, "");
    assert_eq!(answer(&node, "SELECT count(*) FROM posts"), "3");
    node.sql("DROP TABLE users");
    assert_eq!(answer(&node, "SELECT count(*) FROM posts"), "0");
}

#[test]
fn a_lone_drop_of_a_renamed_and_replaced_parent_is_refused_also_by_the_next_leader() {
    let site = Site::new();
    let [mut a, b, c] = site.three();
    let renamed = format!(
        "{}; ALTER TABLE users RENAME TO old; CREATE TABLE users (id INTEGER PRIMARY KEY, name)",
        blog("CASCADE")
    );
    assert_eq!(a.send(&split(&renamed), "").code, "");
    assert_eq!(a.send(&["DROP TABLE old"], "").code, "DROP_REFUSED");
    equal(&[&a, &b, &c]);
    a.kill();
    b.promote(true).unwrap();
    assert_eq!(b.send(&["DROP TABLE old"], "").code, "DROP_REFUSED");
    assert_eq!(answer(&b, "SELECT count(*) FROM posts"), "3");
}

#[test]
#[ignore = "it waits for more than a minute: ./test --ci"]
fn children_that_stay_without_a_parent_are_a_finding_also_after_a_restart_or_a_failover() {
    let site = Site::new();
    let [mut old, mut node, third] = site.three();
    assert_eq!(old.send(&split(&format!("{}; DROP TABLE users", blog("CASCADE"))), "").code, "");
    let has_finding = |node: &Peer| node.status().to_string().contains("have had no parent");
    assert!(!has_finding(&old), "a migration has some time");
    equal(&[&old, &node, &third]);
    wait_until("the leader reports the orphans", || has_finding(&old));
    old.kill();
    node.restart();
    node.promote(true).unwrap();
    wait_until("the orphans are reported", || has_finding(&node));
    node.sql("CREATE TABLE users (id INTEGER PRIMARY KEY)");
    node.sql("INSERT INTO users VALUES (1), (2)");
    wait_until("the finding has gone", || !has_finding(&node));
}

#[test]
fn a_lone_drop_leaves_the_children_and_the_foreign_keys_on() {
    for action in ACTIONS {
        by_default(&blog(action), |session| {
            let batch = "DROP TABLE IF EXISTS main.[USERS]; CREATE TABLE users (id INTEGER PRIMARY KEY); \
                INSERT INTO users VALUES (1), (2); INSERT INTO posts VALUES (4, 3)";
            assert_eq!(run(session, &split(batch)), VIOLATION);
            assert_eq!(count(session, "posts JOIN users ON users.id = author"), 3);
            script(
                session,
                "CREATE TABLE tree (id INTEGER PRIMARY KEY, up REFERENCES tree ON DELETE CASCADE); \
                 INSERT INTO tree VALUES (1, NULL), (2, 1); DROP TABLE tree",
            );
        });
    }
}

#[test]
fn a_rebuild_that_commits_after_its_drop_keeps_the_children() {
    let create = "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT)";
    for action in ACTIONS {
        by_default(&blog(action), |session| {
            for rebuild in [
                rebuild("1").replace("; ALTER", "; COMMIT; BEGIN; ALTER"),
                format!(
                    "DROP TABLE Users; {create}; COMMIT; BEGIN; INSERT INTO users (id) VALUES (1), (2)"
                ),
            ] {
                script(session, &format!("BEGIN; {rebuild}; COMMIT"));
                assert_eq!(count(session, "posts JOIN users ON users.id = author"), 3, "{rebuild}");
                assert_eq!(run(session, &["INSERT INTO posts VALUES (4, 3)"]), VIOLATION);
            }
        });
    }
}

/// The rest of the rows may be meant to follow, or to go with their children.
#[test]
fn a_rebuild_that_leaves_out_a_parent_is_refused() {
    by_default(&blog("CASCADE"), |session| {
        script(session, &format!("BEGIN; {}", rebuild("id = 1")));
        assert_eq!(run(session, &["COMMIT"]), ["DROP_REFUSED"]);
        script(session, "INSERT INTO users VALUES (2, 'bob'); COMMIT");
        assert_eq!(count(session, "posts"), 3);
    });
}

#[test]
fn a_drop_is_refused_after_a_rename_in_an_earlier_transaction() {
    by_default(&blog("CASCADE"), |session| {
        script(
            session,
            "BEGIN; ALTER TABLE users RENAME TO old; CREATE TABLE users AS SELECT * FROM old; COMMIT",
        );
        assert_eq!(
            run(session, &split("BEGIN; DROP TABLE old; COMMIT; ROLLBACK")),
            ["DROP_REFUSED"]
        );
        assert_eq!(count(session, "posts"), 3);
    });
}

#[test]
fn children_that_stay_hide_no_orphan_that_the_client_has_written() {
    let (drop, insert) = (rebuild("0"), "INSERT INTO posts VALUES (4, 9)");
    for action in ["CASCADE", "NO ACTION"] {
        by_default(&blog(&format!("{action} {DEFERRED}")), |session| {
            for writes in [format!("{insert}; {drop}"), format!("{drop}; {insert}")] {
                script(session, &format!("BEGIN; {writes}"));
                assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), VIOLATION, "{writes}");
            }
        });
    }
}

/// pandas creates the new table without any key.
#[test]
fn a_replacement_without_the_parent_key_deletes_no_children() {
    with_explicit_keys(&blog("CASCADE"), |session| {
        script(session, "BEGIN; DROP TABLE users; CREATE TABLE users (other)");
        assert_eq!(run(session, &["COMMIT"]), VIOLATION);
        script(
            session,
            "ROLLBACK; BEGIN; DROP TABLE \"users\"; CREATE TABLE \"users\" (\"id\" INTEGER, \"name\" TEXT); \
             INSERT INTO users VALUES (1, 'ada')",
        );
        assert_eq!(run(session, &["COMMIT"]), ["SQLITE_ERROR"]);
        script(session, "INSERT INTO users VALUES (2, 'bob'); COMMIT");
        assert_eq!(count(session, "posts"), 3);
    });
}

#[test]
fn a_rebuild_that_renames_the_old_table_first_is_refused() {
    by_default(&blog("CASCADE"), |session| {
        script(
            session,
            "BEGIN; ALTER TABLE users RENAME TO old; CREATE TABLE users (id INTEGER PRIMARY KEY); \
             INSERT INTO users SELECT id FROM old; DROP TABLE old",
        );
        assert_eq!(run(session, &["COMMIT"]), ["DROP_REFUSED"]);
        assert_eq!(count(session, "posts"), 3);
        // Without a replacement, this is no rebuild.
        script(session, "ROLLBACK; BEGIN; ALTER TABLE users RENAME TO old; DROP TABLE old; COMMIT");
        assert_eq!(count(session, "posts"), 3);
    });
}

#[test]
fn a_rebuild_that_renames_the_old_table_twice_is_refused() {
    by_default(&blog("CASCADE"), |session| {
        script(
            session,
            "BEGIN; ALTER TABLE users RENAME TO Old; ALTER TABLE OLD RENAME TO older; \
             CREATE TABLE users (id INTEGER PRIMARY KEY); INSERT INTO users SELECT id FROM older; DROP TABLE older",
        );
        assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), ["DROP_REFUSED"]);
    });
}

#[test]
fn a_drop_after_a_rename_is_refused_whichever_names_exist_at_the_commit() {
    by_default(&blog("CASCADE"), |session| {
        for last in
            ["ALTER TABLE users RENAME TO people", "CREATE TABLE old (id INTEGER PRIMARY KEY)"]
        {
            script(
                session,
                "BEGIN; ALTER TABLE users RENAME TO old; CREATE TABLE users AS SELECT * FROM old",
            );
            script(session, &format!("DROP TABLE old; {last}"));
            assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), ["DROP_REFUSED"], "{last}");
        }
    });
}

#[test]
fn an_update_of_a_parent_key_is_not_taken_for_a_delete() {
    let (update, rebuild) = ("UPDATE users SET id = 9 WHERE id = 2", rebuild("true"));
    with_explicit_keys(&blog(&format!("CASCADE {DEFERRED}")), |session| {
        for writes in [format!("{update}; {rebuild}"), format!("{rebuild}; {update}")] {
            script(session, &format!("BEGIN; {writes}"));
            assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), VIOLATION, "{writes}");
        }
    });
}

#[test]
fn a_view_can_replace_a_parent_once_no_row_refers_to_it() {
    let tags = "CREATE TABLE tags (id INTEGER PRIMARY KEY); CREATE TABLE uses (tag REFERENCES tags ON DELETE CASCADE); \
        INSERT INTO tags VALUES (1); INSERT INTO uses VALUES (1)";
    with_explicit_keys(&format!("{}; {tags}", blog("CASCADE")), |session| {
        let replace = "DROP TABLE tags; DROP TABLE users; CREATE VIEW Users AS SELECT 1 AS id";
        script(session, &format!("BEGIN; {replace}"));
        assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), VIOLATION);
        script(session, &format!("BEGIN; DELETE FROM users; {replace}; COMMIT"));
        assert_eq!(["users", "posts", "uses"].map(|table| count(session, table)), [1, 0, 0]);
    });
}

/// In each case, a repaired orphan brings SQLite's counter of violations back to zero.
#[test]
fn an_orphan_that_the_client_has_written_fails_the_commit() {
    let drop = rebuild("id = 1");
    let insert = "INSERT INTO posts VALUES (4, 9)";
    for action in &ACTIONS[..3] {
        with_explicit_keys(&blog(&format!("{action} {DEFERRED}")), |session| {
            for writes in [
                format!("{insert}; {drop}"),
                format!("{drop}; {insert}"),
                format!("{drop}; {insert}; {drop}"),
                format!("{drop}; UPDATE posts SET author = 9 WHERE id = 1"),
                format!("{drop}; {insert}; ALTER TABLE posts RENAME TO notes"),
            ] {
                script(session, &format!("BEGIN; {writes}; INSERT INTO users VALUES (2, 'bob')"));
                assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), VIOLATION, "{writes}");
            }
        });
    }
    with_explicit_keys(&blog("CASCADE"), |session| {
        script(session, &format!("BEGIN; {drop}; REPLACE INTO posts VALUES (4, 9), (3, 1)"));
        assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), VIOLATION);
    });
}

#[test]
fn valid_and_corrected_writes_do_not_prevent_the_actions() {
    with_explicit_keys(&blog(&format!("CASCADE {DEFERRED}")), |session| {
        script(session, &format!("BEGIN; INSERT INTO posts VALUES (4, 2); {}", rebuild("id = 1")));
        script(session, "SAVEPOINT s; INSERT INTO posts VALUES (5, 2); ROLLBACK TO s");
        script(session, "INSERT INTO posts VALUES (5, 1), (6, 9)");
        assert_eq!(run(session, &["COMMIT"]), VIOLATION);
        script(session, "UPDATE posts SET author = 1 WHERE id = 6; COMMIT");
        assert_eq!(select(session, "SELECT id FROM posts"), [1, 2, 5, 6].map(Value::Integer));
    });
}

#[test]
fn a_failed_commit_undoes_the_actions_and_can_be_repeated() {
    let likes = "CREATE TABLE likes (post REFERENCES posts); INSERT INTO likes VALUES (1)";
    with_explicit_keys(&format!("{}; {likes}", blog("CASCADE")), |session| {
        script(session, &format!("BEGIN; {}", rebuild("0")));
        for _ in 0..2 {
            assert_eq!(run(session, &["COMMIT"]), VIOLATION);
            assert_eq!(count(session, "posts"), 3);
        }
        assert_eq!(run(session, &["INSERT INTO likes VALUES (9)"]), VIOLATION);
        script(session, "INSERT INTO users VALUES (1, 'ada'); COMMIT");
        assert_eq!(count(session, "posts"), 2);
    });
}

#[test]
fn the_actions_follow_savepoints_and_renames() {
    let orphan = "PRAGMA foreign_keys = OFF; INSERT INTO posts VALUES (4, 9); \
        CREATE TABLE unrelated (x REFERENCES nowhere); INSERT INTO unrelated VALUES (1)";
    with_explicit_keys(&format!("{}; {orphan}", blog("CASCADE")), |session| {
        script(session, "BEGIN; SAVEPOINT s; DROP TABLE users; ROLLBACK TO s; COMMIT");
        script(session, "BEGIN; DROP TABLE IF EXISTS temp.users; COMMIT");
        assert_eq!(count(session, "posts"), 4);

        script(session, &format!("SAVEPOINT s; SAVEPOINT t; {}; RELEASE t", rebuild("id = 1")));
        script(session, "ALTER TABLE main.Users RENAME TO 'the \"folk\"'");
        script(
            session,
            "ALTER TABLE posts RENAME TO notes; ALTER TABLE notes RENAME author TO owner",
        );
        assert_eq!(count(session, "notes"), 4);
        script(session, "RELEASE s");
        assert_eq!(count(session, "notes"), 2);
    });
}

#[test]
fn a_drop_neither_hides_a_deferred_violation_nor_keeps_one_that_is_gone() {
    let likes = format!("CREATE TABLE likes (post REFERENCES posts {DEFERRED})");
    with_explicit_keys(&format!("{}; {likes}", blog(&format!("CASCADE {DEFERRED}"))), |session| {
        for violation in [
            "INSERT INTO posts VALUES (4, 9)",
            // The second insert brings SQLite's counter back to zero.
            "INSERT INTO likes VALUES (9); INSERT INTO users VALUES (2, 'bob')",
        ] {
            script(session, &format!("BEGIN; {}; {violation}", rebuild("id = 1")));
            assert_eq!(run(session, &["COMMIT", "ROLLBACK"]), VIOLATION, "{violation}");
        }
        script(session, "BEGIN; INSERT INTO posts VALUES (4, 9); DROP TABLE posts; COMMIT");
    });
}

#[test]
fn triggers_run_at_commit_even_if_they_use_the_dropped_table() {
    let triggers = "CREATE TABLE log (id INTEGER PRIMARY KEY AUTOINCREMENT); CREATE VIRTUAL TABLE words USING fts4; \
        CREATE TRIGGER logs AFTER DELETE ON posts BEGIN UPDATE users SET name = '' WHERE id = old.author;\
        INSERT INTO log VALUES (NULL);INSERT INTO words VALUES ('gone');END";
    with_explicit_keys(&format!("{}; {triggers}", blog("CASCADE")), |session| {
        for raise in ["IGNORE", "ABORT, 'no'", "FAIL, 'no'", "ROLLBACK, 'no'"] {
            let guard = format!(
                "CREATE TRIGGER guard BEFORE DELETE ON posts WHEN old.id = 3 BEGIN SELECT RAISE({raise});END"
            );
            script(session, &format!("BEGIN; {guard}; DROP TABLE users"));
            assert_eq!(run(session, &["COMMIT"]).len(), 1, "{raise}");
            assert_eq!([count(session, "posts"), count(session, "log")], [3, 0], "{raise}");
            assert_eq!(session.is_autocommit(), raise.starts_with("ROLLBACK"));
            run(session, &["ROLLBACK"]);
        }
        script(session, "BEGIN; DROP TABLE users; COMMIT");
        assert_eq!(["posts", "log", "words"].map(|table| count(session, table)), [0, 3, 3]);
        assert_eq!(count(session, "sqlite_schema WHERE name = 'users'"), 0);
        assert_eq!(number(session, "SELECT last_insert_rowid()"), 0);
    });
}

#[test]
fn both_parents_of_a_table_can_be_dropped() {
    let likes = "CREATE TABLE likes (fan REFERENCES users ON DELETE SET NULL, post REFERENCES posts ON DELETE CASCADE); \
        INSERT INTO likes VALUES (1, 1), (2, NULL)";
    with_explicit_keys(&format!("{}; {likes}", blog("RESTRICT")), |session| {
        script(session, "BEGIN; DROP TABLE users; DROP TABLE posts; COMMIT");
        assert_eq!(select(session, "SELECT fan FROM likes"), [Value::Null]);
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn many_writers_keep_the_children_with_and_without_a_transaction() {
    let writers = Writers::start();
    writers[A].sql(&blog("CASCADE"));
    writers[A].sql(&rebuild("1"));
    assert!(writers.refusal(A, &rebuild("id = 1")).contains("DROP_REFUSED"));
    assert!(writers.refusal(A, "BEGIN; DROP TABLE users; COMMIT").contains("DROP_REFUSED"));
    writers[A].sql(&format!("PRAGMA foreign_keys = ON; BEGIN; {}; COMMIT", rebuild("id = 1")));
    writers.wait_merged();
    assert_eq!(writers.text(B, "SELECT * FROM posts"), "1 1, 2 1");
}

#[test]
fn affinity_and_collation_decide_as_in_foreign_key_check() {
    const PARENTS: [&str; 6] = [
        "k INTEGER PRIMARY KEY",
        "k REAL PRIMARY KEY",
        "k TEXT PRIMARY KEY",
        "k PRIMARY KEY",
        "k TEXT COLLATE RTRIM PRIMARY KEY",
        "k TEXT, PRIMARY KEY (k COLLATE NOCASE)",
    ];
    with_explicit_keys("SELECT 1", |session| {
        for parent in PARENTS {
            for child in ["INT", "REAL", "TEXT COLLATE NOCASE", ""] {
                let change = format!(
                    "CREATE TABLE p (k PRIMARY KEY); CREATE TABLE c (k {child} REFERENCES p ON DELETE CASCADE); \
                     PRAGMA foreign_keys = OFF; \
                     INSERT INTO c VALUES (2), (2.0), ('2'), ('2.0'), ('2 '), (x'32'), ('3e0'), ('3E0'), (NULL); \
                     PRAGMA foreign_keys = ON; BEGIN; DROP TABLE p; CREATE TABLE p ({parent}); \
                     INSERT INTO p VALUES (2), ('3e0')"
                );
                script(session, &change);
                let orphans = count(session, "pragma_foreign_key_check('c')");
                ok(session, &["COMMIT"]);
                assert_eq!(count(session, "c"), 9 - orphans, "{parent}, {child}");
                assert_eq!(count(session, "pragma_foreign_key_check('c')"), 0);
                ok(session, &["DROP TABLE c", "DROP TABLE p"]);
            }
        }
    });
}

/// The columns of a table with a random foreign key to `parent`.
fn random_columns(random: &mut Random, parent: &str) -> String {
    let key = match random.below(3) {
        0 => format!("(x) REFERENCES {parent}"),
        1 => format!("(y) REFERENCES {parent} (code)"),
        _ => format!("(y, x) REFERENCES {parent} (code, id)"),
    };
    let actions = if random.percent(60) { &ACTIONS[..3] } else { &ACTIONS[..] };
    format!(
        "(id INTEGER PRIMARY KEY, code TEXT COLLATE NOCASE UNIQUE, x INT DEFAULT 1, y TEXT DEFAULT {}, \
         UNIQUE (id, code), FOREIGN KEY {key} ON DELETE {} {}) {}",
        random.pick(&["k1", "[k1]", "'k1'", "('k' || 1)", "NULL"]),
        random.pick(actions),
        random.pick(&["", DEFERRED]),
        random.pick(&["", "WITHOUT ROWID"]),
    )
}

/// Tables that refer to themselves or to an earlier one. Also returns the columns of each.
fn random_schema(random: &mut Random) -> (String, Vec<String>) {
    let mut statements = vec!["BEGIN".to_owned()];
    let mut columns = Vec::new();
    for table in 0..4_usize {
        let parent = format!("t{}", random.below(table.max(1)));
        columns.push(random_columns(random, &parent));
        statements.push(format!("CREATE TABLE t{table} {}", columns[table]));
        for id in 1..6 {
            let reference = match random.below(id) {
                0 => "NULL, NULL".to_owned(),
                parent => format!("{parent}, 'K{parent}'"),
            };
            statements.push(format!("INSERT INTO t{table} VALUES ({id}, 'k{id}', {reference})"));
        }
    }
    (statements.join("; ") + "; COMMIT", columns)
}

/// A rebuild that omits rows must have the same effect as deleting those rows in plain SQLite.
fn compare_with_sqlite(session: &mut Session, random: &mut Random) -> bool {
    let (schema, columns) = random_schema(random);
    let table: usize = random.below(3);
    let lost = format!("id IN ({}, {})", random.below(8), random.below(8));
    let mut ours = format!("DROP TABLE t{table}");
    let mut theirs = ours.clone();
    if random.percent(75) {
        ours = format!(
            "CREATE TABLE next {}; INSERT INTO next SELECT * FROM t{table} WHERE NOT {lost}; {ours}; \
             ALTER TABLE next RENAME TO t{table}",
            columns[table]
        );
        theirs = format!("DELETE FROM t{table} WHERE {lost}");
    }
    let plain = Connection::open_in_memory().unwrap();
    plain.execute_batch(&format!("PRAGMA foreign_keys = ON; {schema}")).unwrap();
    plain.execute_batch(&format!("BEGIN; PRAGMA defer_foreign_keys = ON; {theirs}")).unwrap();
    let commits = !plain.prepare("PRAGMA foreign_key_check").unwrap().exists([]).unwrap();
    if !commits {
        plain.execute_batch("ROLLBACK").unwrap();
    }

    ok(session, &split(&schema));
    let undone = format!("SAVEPOINT s; DROP TABLE t{}; ROLLBACK TO s", random.below(4));
    let ours =
        format!("BEGIN; {undone}; {ours}; COMMIT{}", if commits { "" } else { "; ROLLBACK" });
    let statements = split(&ours);
    let requests = statements.chunks(random.pick(&[1, statements.len()]));
    let failures: Vec<_> = requests.flat_map(|request| run(session, request)).collect();
    assert_eq!(failures, VIOLATION[..usize::from(!commits)], "{schema}; {ours}");
    assert_eq!(count(session, "pragma_foreign_key_check"), 0, "{schema}; {ours}");
    for table in 0..4 {
        let rows =
            format!("SELECT json_group_array(json_array(id, x, y) ORDER BY id) FROM t{table}");
        match plain.query_row(&rows, [], |row| row.get::<_, String>(0)) {
            Ok(json) => assert_eq!(select(session, &rows), [Value::Text(json)], "{schema}; {ours}"),
            Err(_) => assert_eq!(run(session, &[&rows]), ["SQLITE_ERROR"]),
        }
    }
    let drops = [0, 1, 2, 3].map(|table| format!("DROP TABLE IF EXISTS t{table}")).join("; ");
    ok(session, &split(&format!("BEGIN; {drops}; COMMIT")));
    commits
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn random_rebuilds_and_drops_equal_plain_sqlite() {
    let mut random = Random::fresh();
    with_explicit_keys("SELECT 1", |session| {
        let rounds = sized(60, 600, 6_000);
        let commits = (0..rounds).filter(|_| compare_with_sqlite(session, &mut random)).count();
        assert!(0 < commits && commits < rounds, "{commits} of {rounds} have committed");
    });
}
