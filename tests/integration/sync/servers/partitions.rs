//! Partitions that change under a snapshot, and foreign keys on and to partitions.

use super::{Database, count_read, expect, plan, sqlite};

const PARTITIONED: &str = "DROP SCHEMA public CASCADE; CREATE SCHEMA public;
    CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
    CREATE TABLE high PARTITION OF t FOR VALUES FROM (10) TO (20) PARTITION BY RANGE (id);
    CREATE TABLE leaf PARTITION OF high DEFAULT;
    CREATE TABLE spare (id int PRIMARY KEY); INSERT INTO t VALUES (1), (11)";

#[test]
fn a_partition_that_changed_under_the_snapshot_is_not_read_as_empty() {
    let Some(database) = Database::postgres(PARTITIONED) else { return };
    let (_gateway, mut reader) = database.reader();
    let plan = plan(&mut *reader, "t");
    let swap = "INSERT INTO spare VALUES (12); ALTER TABLE high DETACH PARTITION leaf;
        ALTER TABLE high ATTACH PARTITION spare DEFAULT";
    for (change, rows) in [
        (swap, 2),
        ("ALTER TABLE t DETACH PARTITION high", 1),
        ("DROP TABLE leaf", 1),
        ("TRUNCATE leaf; INSERT INTO t VALUES (12)", 2),
        ("ALTER TABLE leaf SET UNLOGGED", 2),
        ("ALTER TABLE t RENAME TO old; ALTER TABLE spare RENAME TO t", 0),
    ] {
        reader.begin().unwrap();
        database.sql(change);
        let error = count_read(&mut *reader, &plan).expect_err(change);
        assert_eq!(error.code(), "ENDPOINT_CONFLICT", "{change}: {error}");
        reader.begin().unwrap();
        assert_eq!(count_read(&mut *reader, &plan).unwrap(), rows, "{change}");
        reader.end().unwrap();
        database.sql(PARTITIONED);
    }
}

/// ATTACH PARTITION does not wait for readers.
#[test]
fn attaching_or_renaming_a_partition_leaves_the_snapshot_unchanged() {
    let Some(database) = Database::postgres(PARTITIONED) else { return };
    database.sql("INSERT INTO spare VALUES (21)");
    let (_gateway, mut reader) = database.reader();
    let plan = plan(&mut *reader, "t");
    reader.begin().unwrap();
    database.sql("ALTER TABLE leaf RENAME TO renamed");
    assert_eq!(count_read(&mut *reader, &plan).unwrap(), 2);
    database.sql("ALTER TABLE t ATTACH PARTITION spare FOR VALUES FROM (20) TO (30)");
    // Locking another table makes the session notice the new partition.
    reader.tables().unwrap();
    assert_eq!(count_read(&mut *reader, &plan).unwrap(), 2);
    assert_eq!(reader.count(&plan).unwrap(), Some(2));
    reader.begin().unwrap();
    assert_eq!(count_read(&mut *reader, &plan).unwrap(), 3);
}

#[test]
fn a_partition_that_mariadb_exchanged_is_not_read_as_empty() {
    let Some(database) = Database::mariadb(
        "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id)
            (PARTITION low VALUES LESS THAN (10), PARTITION high VALUES LESS THAN (20));
         CREATE TABLE spare (id int PRIMARY KEY); INSERT INTO t VALUES (1), (11)",
    ) else {
        return;
    };
    let (_gateway, mut reader) = database.reader();
    let plan = plan(&mut *reader, "t");
    reader.begin().unwrap();
    database.sql(
        "INSERT INTO spare VALUES (12); ALTER TABLE t EXCHANGE PARTITION high WITH TABLE spare",
    );
    assert_eq!(count_read(&mut *reader, &plan).unwrap_err().code(), "ENDPOINT_CONFLICT");
    // The second snapshot is consistent too, and unrelated DDL cannot fail it.
    reader.begin().unwrap();
    database.sql("INSERT INTO t VALUES (2); ALTER TABLE spare ADD v int");
    assert_eq!(count_read(&mut *reader, &plan).unwrap(), 2);
}

/// `child` sorts before `parent`. Only the low partition of `child` has the key.
const RELATED: &str = "CREATE TABLE parent (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE parent_all PARTITION OF parent DEFAULT;
    CREATE TABLE child (id int PRIMARY KEY, parent int) PARTITION BY RANGE (id);
    CREATE TABLE child_low PARTITION OF child FOR VALUES FROM (0) TO (20000);
    CREATE TABLE child_high PARTITION OF child DEFAULT;
    ALTER TABLE child_low ADD FOREIGN KEY (parent) REFERENCES parent_all ON DELETE CASCADE";

#[test]
fn foreign_keys_of_partitions_order_the_load_and_guard_deletes() {
    let Some(b) = Database::postgres(RELATED) else { return };
    let directory = tempfile::tempdir().unwrap();
    // There are more children than can be held and retried.
    let a = sqlite(
        &directory,
        "CREATE TABLE parent (id INTEGER PRIMARY KEY); CREATE TABLE child (id INTEGER PRIMARY KEY, parent INT);
         WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 12000)
         INSERT INTO child SELECT i, 1 FROM n; INSERT INTO parent VALUES (1), (2)",
    );
    expect(0, &["sync", &a, &b.url]);
    sqlite(&directory, "DELETE FROM parent WHERE id = 1");
    let output = expect(1, &["sync", &a, &b.url, "--tables", "parent"]);
    assert!(output.contains("CASCADE_REFUSED"), "{output}");
    assert_eq!(b.sql("SELECT count(*) FROM child"), "12000");
}

/// On the whole table, the key would refuse rows of the other partitions.
#[test]
fn create_names_a_foreign_key_of_a_partition_and_leaves_it_out() {
    let Some(a) = Database::postgres(RELATED) else { return };
    a.sql("INSERT INTO child VALUES (20000, 7)");
    let b = Database::postgres("SELECT").unwrap();
    let output = expect(0, &["sync", &a.url, &b.url, "--create"]);
    assert!(output.contains("foreign key (parent)"), "{output}");
    assert_eq!(b.sql("TABLE child"), "20000|7");
}
