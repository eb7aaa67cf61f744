//! A small write into a large value costs a backup about what has changed.

use std::path::Path;

use ring::hmac;
use rusqlite::Connection;
use serde_json::json;
use syncline_base::change::hex;

use super::{backup_to, contents, exported, succeed, version, wait_backed_up, written_by};
use crate::support::peers::{Peer, Site};
use crate::support::process::request;

const BLOB_BYTES: u64 = 3 << 20;
const CHUNKS: &str = "CREATE TABLE chunks (id INTEGER PRIMARY KEY, v BLOB)";

/// The value of `column`, with 3 kB of other bytes at `offset`.
fn edited(column: &str, offset: u64) -> String {
    format!(
        "CAST(substr({column}, 1, {offset}) || randomblob(3000) || substr({column}, {offset} + 3001) AS BLOB)"
    )
}

/// The names and the sizes of a backup's objects of one kind.
fn objects(place: &Path, kind: &str) -> Vec<(String, u64)> {
    let databases = std::fs::read_dir(place).unwrap().map(|it| it.unwrap().path().join(kind));
    let files = databases.flat_map(std::fs::read_dir).flatten().map(Result::unwrap);
    files.map(|it| (it.file_name().into_string().unwrap(), it.metadata().unwrap().len())).collect()
}

fn stored_bytes(place: &Path) -> u64 {
    ["commits", "snapshots"].iter().flat_map(|kind| objects(place, kind)).map(|it| it.1).sum()
}

fn fill(node: &Peer) {
    node.sql(CHUNKS);
    node.sql(&format!("INSERT INTO chunks VALUES (1, randomblob({BLOB_BYTES}))"));
    wait_backed_up(node);
}

/// sqlite-vec writes like this, and each write was stored as twice the blob.
#[test]
fn ten_small_writes_cost_a_fraction_of_the_blob_and_each_is_restored() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let leader = site.leader(&backup_to(place.path()));
    let _follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    fill(&leader);

    let before = stored_bytes(place.path());
    let mut middle = None;
    for step in 1..=10 {
        leader.sql(&format!("UPDATE chunks SET v = {}", edited("v", step * 250_000)));
        let version = wait_backed_up(&leader);
        if step == 4 {
            middle = Some((version, exported(&leader)));
        }
    }
    let grown = stored_bytes(place.path()) - before;
    assert!(grown < BLOB_BYTES / 30, "30 kB of changes took {grown} bytes");

    let place = place.path().display();
    succeed(&format!("backup verify {place}"));
    let (version, expected) = middle.unwrap();
    succeed(&format!("restore {place} --position {version} --into http://{} --yes", leader.admin));
    assert!(exported(&leader) == expected);
    wait_backed_up(&leader);
    assert!(written_by(&format!("restore {place}")) == expected);
}

/// A restore has to find the row that a patch is against, whatever its key is and whatever came before in its commit.
#[test]
fn rows_of_every_shape_are_found_again() {
    let site = Site::new();
    let folder = tempfile::tempdir().unwrap();
    let [place, key] = ["place", "key"].map(|name| folder.path().join(name));
    std::fs::write(&key, "k".repeat(32)).unwrap();
    let location = format!("{} --key-file {}", place.display(), key.display());
    let node = site.start("a", "");
    let two_rows = |values: &str| format!("SELECT {values} FROM (SELECT 1 AS n UNION SELECT 2)");
    for (table, definition, values) in [
        ("keyless", "(v, rowid, g AS (length(v)) STORED, n)", "randomblob(99000), 7, n"),
        (
            "named",
            "(v, k TEXT COLLATE NOCASE, n, PRIMARY KEY (k COLLATE BINARY)) WITHOUT ROWID",
            "randomblob(99000), char(33 + 32 * n), n",
        ),
        (
            "pair",
            "(a REAL NOT NULL, b NOT NULL, v, w, n, PRIMARY KEY (b, a))",
            "n, x'00', randomblob(99000), hex(randomblob(99000)), n",
        ),
        (
            "long_key",
            "(k TEXT PRIMARY KEY NOT NULL, v, n)",
            "hex(randomblob(50000)), randomblob(99000), n",
        ),
        ("huge", "(id INTEGER PRIMARY KEY, v, n)", "n, randomblob(700000), n"),
    ] {
        node.sql(&format!("CREATE TABLE {table} {definition}"));
        node.sql(&format!("INSERT INTO {table} {}", two_rows(values)));
    }
    let back_up = || succeed(&format!("backup {} --to {location}", node.url()));
    back_up();
    let before = stored_bytes(&place);

    let edit = |table: &str| format!("UPDATE {table} SET v = {}", edited("v", 5000));
    let mut moments = Vec::new();
    for transaction in [
        &[&edit("keyless"), &edit("named"), "UPDATE pair SET n = -n"][..],
        &[&edit("long_key"), "UPDATE long_key SET k = 'moved' || k WHERE n = 2"],
        &["UPDATE huge SET id = id + 2", &edit("huge"), &edit("huge"), "UPDATE huge SET n = 0"],
        &["ALTER TABLE pair RENAME TO duo", "UPDATE duo SET w = 'shifted' || w, a = a + 0.5"],
        &["ALTER TABLE keyless ADD d DEFAULT 1", "UPDATE keyless SET oid = oid + 9, v = NULL"],
        &[
            "INSERT INTO named VALUES (0, 'b', 3)",
            "UPDATE named SET n = 4",
            "DELETE FROM named WHERE k = 'b'",
        ],
    ] {
        assert_eq!(node.send(&[&["BEGIN"], transaction, &["COMMIT"]].concat(), "").code, "");
        // Each backup also merges the segments.
        back_up();
        moments.push((version(&node), exported(&node)));
    }
    let grown = stored_bytes(&place) - before;
    assert!(grown < 60_000, "{grown}");
    assert_eq!(objects(&place, "commits").len(), 1);

    for (version, expected) in moments {
        assert!(written_by(&format!("restore {location} --position {version}")) == expected);
    }
    let listed = succeed(&format!("backup list {location} --schema"));
    assert!(listed.contains("ALTER TABLE pair"), "{listed}");
}

#[test]
fn a_single_backup_of_a_file_stores_what_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let [file, place] = ["app.db", "place"].map(|name| folder.path().join(name));
    let application = Connection::open(&file).unwrap();
    let insert = format!("INSERT INTO chunks VALUES (1, randomblob({BLOB_BYTES}))");
    application.execute_batch(&format!("PRAGMA journal_mode = WAL; {CHUNKS}; {insert}")).unwrap();
    let back_up = format!("backup {} --to {}", file.display(), place.display());
    succeed(&back_up);

    let before = stored_bytes(&place);
    application.execute_batch(&format!("UPDATE chunks SET v = {}", edited("v", 9))).unwrap();
    succeed(&back_up);
    assert!(stored_bytes(&place) - before < 10_000);
    assert!(written_by(&format!("restore {}", place.display())) == contents(&application));
}

#[test]
fn no_patch_is_stored_while_a_copy_cannot_read_it() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let node = site.start("a", &backup_to(place.path()));
    fill(&node);
    let (note, _) = objects(place.path(), "notes").remove(0);
    let tag = u64::from_str_radix(note.split(['-', '.']).nth(1).unwrap(), 16).unwrap();
    let key = hmac::Key::new(hmac::HMAC_SHA256, &tag.to_be_bytes());

    let cost_beside = |capabilities: u64| {
        let head = node.position().unwrap();
        let position = ["epoch", "version", "chain"].map(|it| head[it].as_str().unwrap()).join(".");
        let signature = hmac::sign(&key, format!("{position}\n\nr").as_bytes());
        let report = json!({
            "node": "r", "position": position, "signature": hex::text(signature.as_ref()),
            "capabilities": capabilities,
        });
        let sent = request(node.listen, "POST", "/v1/databases/main/readers", &report.to_string());
        assert_eq!(sent.unwrap().0, 204);
        let before = stored_bytes(place.path());
        node.sql(&format!("UPDATE chunks SET v = {}", edited("v", 9)));
        wait_backed_up(&node);
        stored_bytes(place.path()) - before
    };
    assert!(cost_beside(0x3ff) > BLOB_BYTES);
    assert!(cost_beside(u64::MAX) < 10_000);
}
