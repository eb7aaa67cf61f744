//! `restore --into`: what belongs to a table, sources that are not what they seem, and `--as`.

use syncline_base::change::{Clock, SystemClock};

use super::{exported, refused, succeed, version};
use crate::support::peers::{Peer, Site};
use crate::support::trio::numbers;
use crate::support::wait_until;

/// Backs the node up once, and returns the command that restores into it.
fn back_up(site: &Site, node: &Peer) -> String {
    let location = site.path("backup").display().to_string();
    succeed(&format!("backup {} --to {location}", node.url()));
    format!("restore {location} --into http://{} --yes", node.admin)
}

fn execute(node: &Peer, statements: &[&str]) {
    for sql in statements {
        node.sql(sql);
    }
}

fn found(node: &Peer, index: &str) -> Vec<i64> {
    numbers(node, "main", &format!("SELECT rowid FROM {index} WHERE {index} MATCH 'apple'"))
}

#[test]
fn a_table_brings_every_form_of_its_full_text_index() {
    let site = Site::new();
    let node = site.start("a", "");
    execute(
        &node,
        &[
            "CREATE TABLE docs (id INTEGER PRIMARY KEY, body)",
            "CREATE VIEW inner_view AS SELECT * FROM Docs",
            "CREATE VIEW outer_view AS SELECT * FROM inner_view",
        ],
    );
    let external = [
        ("bare", "fts5(body, content = docs)"),
        ("quoted", "fts5(body, content='DOCS')"),
        ("older", "fts4(body, content=\"docs\")"),
        ("viewed", "fts5(body, content=outer_view, content_rowid=id)"),
    ];
    let triggered = [("filled", "fts5(body)"), ("contentless", "fts5(body, content='')")];
    let all = || external.iter().chain(&triggered);
    for (index, module) in all().chain(&[("manual", "fts5(body)")]) {
        node.sql(&format!("CREATE VIRTUAL TABLE {index} USING {module}"));
    }
    for (index, _) in triggered {
        node.sql(&format!(
            "CREATE TRIGGER fill_{index} AFTER INSERT ON docs \
             BEGIN INSERT INTO [{index}] (rowid, body) VALUES (new.id, new.body); END"
        ));
    }
    let add = |id: i64| {
        for table in external.iter().map(|(index, _)| *index).chain(["docs", "manual"]) {
            node.sql(&format!("INSERT INTO {table} (rowid, body) VALUES ({id}, 'apple')"));
        }
    };
    add(1);
    let restore = back_up(&site, &node);
    add(2);
    node.sql("CREATE VIRTUAL TABLE later USING fts5(body, content=docs)");

    let said = succeed(&format!("{restore} --tables docs"));
    for (index, _) in all() {
        assert_eq!(found(&node, index), [1], "{index}");
    }
    assert_eq!(found(&node, "manual"), [1, 2]);
    assert_eq!(said.matches("warning").count(), 2, "{said}");
    assert!(
        said.contains("virtual table manual") && said.contains("virtual table later"),
        "{said}"
    );
}

#[test]
fn a_shadow_table_brings_its_virtual_table_and_an_index_alone_warns() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE docs (body)");
    node.sql("CREATE VIRTUAL TABLE own_rows USING fts5(body)");
    node.sql("CREATE VIRTUAL TABLE lookup USING fts5(body, content=docs)");
    let restore = back_up(&site, &node);
    for table in ["docs", "own_rows", "lookup"] {
        node.sql(&format!("INSERT INTO {table} (rowid, body) VALUES (1, 'apple')"));
    }
    let said = succeed(&format!("{restore} --tables OWN_rows_content"));
    assert!(said.contains("\n  own_rows_data:") && !said.contains("warning"), "{said}");
    assert!(found(&node, "own_rows").is_empty());

    let said = succeed(&format!("{restore} --tables lookup"));
    assert!(said.contains("warning: lookup indexes docs"), "{said}");
}

#[test]
fn verify_blames_the_database_for_an_index_that_lacks_rows() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE docs (body)");
    node.sql("INSERT INTO docs VALUES ('apple')");
    node.sql("CREATE VIRTUAL TABLE lookup USING fts4(body, content=docs)");
    back_up(&site, &node);
    let verify = format!("backup verify {}", site.path("backup").display());
    let said = refused(&verify, 1, "SOURCE_DAMAGED");
    assert!(said.contains(&format!("version {} are sound", version(&node))), "{said}");
    assert!(!said.contains("damaged"), "{said}");
}

#[test]
fn an_index_of_two_tables_does_not_lose_the_rows_of_the_other() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE VIRTUAL TABLE lookup USING fts5(body)");
    for table in ["docs", "mails"] {
        node.sql(&format!("CREATE TABLE {table} (body)"));
        node.sql(&format!(
            "CREATE TRIGGER fill_{table} AFTER INSERT ON {table} BEGIN INSERT INTO lookup VALUES (new.body); END"
        ));
    }
    let restore = back_up(&site, &node);
    node.sql("INSERT INTO docs VALUES ('apple')");
    succeed(&format!("{restore} --tables docs"));
    assert!(found(&node, "lookup").is_empty());

    node.sql("INSERT INTO mails VALUES ('apple')");
    refused(&format!("{restore} --tables docs"), 4, "also covers mails");
    succeed(&format!("{restore} --tables docs,mails"));
    assert!(found(&node, "lookup").is_empty());
}

#[test]
fn a_dropped_table_does_not_reuse_its_later_ids() {
    let site = Site::new();
    let node = site.start("a", "");
    for table in ["stored", "unstored"] {
        node.sql(&format!("CREATE TABLE {table} (id INTEGER PRIMARY KEY AUTOINCREMENT)"));
        node.sql(&format!("INSERT INTO {table} VALUES (1)"));
    }
    let restore = format!("{} --position {}", back_up(&site, &node), version(&node));
    let file = site.path("export.db").display().to_string();
    succeed(&format!("export {} --to {file}", node.url()));
    execute(&node, &["INSERT INTO stored VALUES (7)", "DROP TABLE stored"]);
    back_up(&site, &node);
    execute(&node, &["INSERT INTO unstored VALUES (7)", "DROP TABLE unstored"]);

    let said = succeed(&format!("restore {file} --into {} --dry-run", node.url()));
    assert!(said.contains("may reuse later ids of stored, unstored"), "{said}");
    assert!(!succeed(&restore).contains("warning"));
    for table in ["stored", "unstored"] {
        node.sql(&format!("INSERT INTO {table} DEFAULT VALUES"));
        assert_eq!(numbers(&node, "main", &format!("SELECT id FROM {table}")), [1, 8], "{table}");
    }
}

#[test]
fn a_time_after_the_backup_ends_is_refused_if_the_node_had_gone_on() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    node.insert(1);
    let restore = back_up(&site, &node);
    let while_idle = SystemClock.now();
    node.insert(2);
    let after_a_write = SystemClock.now();
    node.insert(3);

    refused(&format!("{restore} --at {after_a_write}"), 4, "the backup lacks the node's commits");
    assert_eq!(node.ids(), [1, 2, 3]);
    let said = succeed(&format!("{restore} --at {while_idle}"));
    assert!(said.contains("the backup ends at"), "{said}");
    assert_eq!(node.ids(), [1]);
}

#[test]
fn a_wrong_source_is_named_or_refused() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    let other = site.start("other", "");
    let restore = back_up(&site, &other).replace(&other.admin.to_string(), &node.admin.to_string());
    for format in ["", " --json"] {
        let said = succeed(&format!("{restore} --dry-run{format}"));
        assert!(said.contains("backup of another database"), "{said}");
    }

    let file = site.path("empty.db");
    let restore = format!("restore {} --into {} --yes", file.display(), node.url());
    std::fs::write(&file, "").unwrap();
    refused(&restore, 2, "the file is empty");
    rusqlite::Connection::open(&file).unwrap().execute_batch("VACUUM").unwrap();
    refused(&restore, 2, "has no tables");
}

#[test]
fn a_copy_is_independent_of_the_live_tables_and_overwrites_nothing() {
    let site = Site::new();
    let node = site.start("a", "");
    execute(
        &node,
        &[
            "CREATE TABLE customers (id INTEGER PRIMARY KEY)",
            "CREATE TABLE orders (id INTEGER PRIMARY KEY, twice AS (id * 2), customer REFERENCES customers ON DELETE CASCADE)",
            "CREATE INDEX by_customer ON orders (customer)",
            "CREATE TABLE keyless (v)",
            "CREATE TABLE odd (v INTEGER PRIMARY KEY) WITHOUT ROWID",
            "CREATE VIRTUAL TABLE notes USING fts5(body)",
            "INSERT INTO customers VALUES (1), (2)",
            "INSERT INTO orders VALUES (1, 1), (2, 2)",
            "INSERT INTO keyless (rowid, v) VALUES (5, 0), (9, 0)",
            "INSERT INTO odd VALUES ('text')",
        ],
    );
    let restore = back_up(&site, &node);
    execute(&node, &["DELETE FROM orders", "INSERT INTO orders VALUES (3, 1)"]);

    for table in ["Orders", "keyless", "odd"] {
        let line = format!("{restore} --tables {table} --as {table}_before");
        succeed(&line);
        assert!(succeed(&line).contains("already matches"));
    }
    assert_eq!(numbers(&node, "main", "SELECT rowid FROM keyless_before"), [5, 9]);
    node.sql("INSERT INTO orders SELECT * FROM orders_before");
    assert_eq!(numbers(&node, "main", "SELECT twice FROM orders ORDER BY id"), [2, 4, 6]);
    node.sql("DELETE FROM customers");
    assert_eq!(numbers(&node, "main", "SELECT id FROM orders_before"), [1, 2]);

    let before = version(&node);
    for (arguments, reason) in [
        ("orders --as ORDERS", "already in use"),
        ("orders --as by_customer", "already in use"),
        ("orders,customers --as both", "exactly one table"),
        ("notes --as old", "only ordinary tables"),
        ("ordres --as old", "no table"),
    ] {
        refused(&format!("{restore} --tables {arguments}"), 2, reason);
    }
    assert_eq!(version(&node), before);
}

#[test]
fn copies_and_unique_values_reach_the_other_writers() {
    let site = Site::new();
    let host = site.start("host", "");
    let writer = format!("preset = 'writers'\nqueue = '{}'", host.url());
    let [a, b] = ["a", "b"].map(|name| site.start(name, &writer));
    let wait_for_b = || wait_until("b has merged", || exported(&b) == exported(&a));
    a.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v UNIQUE)");
    a.sql("INSERT INTO t VALUES (1, 10)");
    wait_for_b();
    let restore = back_up(&site, &a);
    a.sql("UPDATE t SET v = 20");
    wait_for_b();

    succeed(&format!("{restore} --tables t --as old"));
    succeed(&format!("{restore} --tables t"));
    wait_for_b();
    assert_eq!(numbers(&b, "main", "SELECT v FROM t UNION ALL SELECT v FROM old"), [10, 10]);
}

#[test]
fn a_renamed_table_that_has_kept_its_index_or_trigger_is_named() {
    let site = Site::new();
    let node = site.start("a", "");
    execute(
        &node,
        &[
            "CREATE TABLE a (v)",
            "CREATE INDEX of_a ON a (v)",
            "CREATE TABLE b (v)",
            "CREATE TRIGGER of_b AFTER INSERT ON b BEGIN SELECT 1; END",
        ],
    );
    let restore = back_up(&site, &node);
    for table in ["a", "b"] {
        let restore = format!("{restore} --tables {table}");
        node.sql(&format!("ALTER TABLE {table} RENAME TO moved"));
        refused(&restore, 2, &format!("of_{table}, which now belongs to moved"));
        succeed(&format!("{restore} --as old_{table}"));
        node.sql(&format!("ALTER TABLE moved RENAME TO {table}"));
        succeed(&restore);
    }
}

#[test]
fn a_restored_trigger_needs_the_table_that_it_writes() {
    let site = Site::new();
    let node = site.start("a", "");
    execute(
        &node,
        &[
            "CREATE TABLE t (id INTEGER PRIMARY KEY, v)",
            "CREATE TABLE log (v)",
            "CREATE TRIGGER logs AFTER INSERT ON t BEGIN INSERT INTO log VALUES (new.v); END",
            "CREATE TRIGGER never_worked AFTER DELETE ON t BEGIN DELETE FROM missing; END",
        ],
    );
    let restore = format!("{} --tables t", back_up(&site, &node));
    node.sql("DROP TRIGGER never_worked");
    for change in ["ALTER TABLE log RENAME TO audit", "DROP TABLE t"] {
        node.sql(change);
        refused(&restore, 4, "INSERT on t with trigger logs (no such table: main.log)");
    }
    succeed(&format!("{restore},log"));
    node.insert(1);
    assert_eq!(numbers(&node, "main", "SELECT count(*) FROM log"), [1]);
}

#[test]
fn a_restore_does_not_break_the_views_and_triggers_outside_it() {
    let site = Site::new();
    let node = site.start("a", "");
    execute(
        &node,
        &["CREATE TABLE t (id INTEGER PRIMARY KEY)", "CREATE TABLE other (a, b, c AS (a))"],
    );
    let restore = format!("{} --tables t", back_up(&site, &node));
    execute(
        &node,
        &[
            "ALTER TABLE t ADD n",
            "CREATE VIEW plain AS SELECT n FROM t",
            "CREATE VIEW quoted AS SELECT \"n\" FROM t",
            "CREATE VIEW writable AS SELECT id FROM t",
            "CREATE VIEW never_worked AS SELECT * FROM missing",
            "CREATE TRIGGER clears INSTEAD OF DELETE ON writable BEGIN UPDATE t SET n = 0; END",
            "CREATE TRIGGER counts AFTER UPDATE OF b ON other BEGIN UPDATE t SET n = n + 1; END",
        ],
    );
    let said = refused(&format!("{restore} --dry-run"), 4, "RESTORE_REFUSED");
    for part in ["view plain", "view quoted", "trigger clears", "trigger counts", "--as"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    succeed(&format!("{restore} --as old"));
    execute(&node, &["DROP VIEW plain", "DROP VIEW quoted", "DROP TRIGGER clears"]);
    succeed(&format!("{restore},other"));
}

#[test]
fn a_restore_may_bring_back_the_index_of_a_foreign_key_but_not_drop_it() {
    let site = Site::new();
    let node = site.start("a", "");
    node.sql("CREATE TABLE parent (id INTEGER PRIMARY KEY, k)");
    let restore = format!("{} --tables parent", back_up(&site, &node));
    execute(
        &node,
        &["CREATE UNIQUE INDEX by_k ON parent (k)", "CREATE TABLE child (k REFERENCES parent (k))"],
    );
    assert!(refused(&restore, 4, "INSERT on child").contains("--as"));

    let without_index = format!("{restore} --position {}", version(&node) - 2);
    back_up(&site, &node);
    node.sql("DROP INDEX by_k");
    refused(&without_index, 4, "need a unique index");
    succeed(&restore);
    node.sql("INSERT INTO child VALUES (NULL)");
}

#[test]
fn a_restore_point_of_a_diverged_clone_gets_a_warning() {
    let site = Site::new();
    let original = site.start("a", "");
    original.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    let shared = version(&original);
    let restore = back_up(&site, &original);
    let clone = site.start("clone", &format!("backup.restore_from = {:?}", site.path("backup")));
    clone.insert(100);
    let location = site.path("of-clone").display().to_string();
    succeed(&format!("backup {} --to {location}", clone.url()));
    let into_original = format!("restore {location} --into {} --dry-run", original.url());
    let into_clone = restore.replace(&original.admin.to_string(), &clone.admin.to_string());

    let warning = "not in this database's history";
    assert!(succeed(&into_original).contains(warning));
    original.insert(1);
    assert!(succeed(&into_original).contains(warning));
    back_up(&site, &original);
    let said = refused(&format!("{into_clone} --at {}", SystemClock.now()), 4, "another history");
    assert!(!said.contains("caught up"), "{said}");
    assert!(!succeed(&format!("{into_clone} --position {shared}")).contains("warning"));
    assert!(succeed(&into_clone).contains(warning));
}
