//! Commits that were undone come back: whatever they did, as long as nothing is in their way.

use futures_util::future::BoxFuture;
use syncline_base::change::{
    BodyWriter, Encoder, Object, ObjectKind, Position, RequestId, SchemaStep,
};
use syncline_base::error::Error;
use syncline_engine::{
    Database, Keep, Operator, ReplayRequest, RequestOptions, Session, State, Submission,
    WorkingCopy,
};
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::world::*;

/// A database with `before` in it; then `undone` was written, and a backup of before was put back and kept.
struct Undone {
    writer: Database,
    reader: Database,
}

impl Undone {
    fn new(before: &[&str], undone: &[&str]) -> Undone {
        let disk = MemoryDisk::new();
        let writer = Database::open(writer_on(&disk, "a")).unwrap();
        ok(&mut writer.session(), before);
        let backup = backup(&disk);
        let reader = open_reader(&disk, "r", WorkingCopy::Disk);
        undone.iter().enumerate().for_each(|(i, sql)| {
            let request = Some(RequestId { client: "c".into(), sequence: i as u64 });
            let options = RequestOptions { request, ..RequestOptions::default() };
            assert_eq!(run_with(&mut writer.session(), &[sql], &options), [""; 0], "{sql}");
        });
        assert_equal(&writer, &reader);
        restore(&disk, How::Rename, &backup);
        assert_eq!(run(&mut writer.session(), &["CREATE TABLE refused (x)"]), ["RESTORED"]);
        writer.resolve(Keep::Backing).unwrap();
        assert_eq!(writer.held_list().unwrap().len(), undone.len());
        Undone { writer, reader }
    }

    fn run(&self, sql: &str) {
        ok(&mut self.writer.session(), &[sql]);
    }

    /// What is in the way of each held commit, oldest first.
    fn replay_each(&self) -> Vec<Result<(), String>> {
        let replay = |id| block_on(self.writer.held_replay(id)).map(drop);
        let held = self.writer.held_list().unwrap();
        let told = |error: Error| {
            assert_eq!(error.code(), "REPLAY_CONFLICT", "{error}");
            assert!(error.hint_text().contains("held show"), "{error}");
            error.message().to_owned()
        };
        held.iter().map(|held| replay(held.id).map_err(told)).collect()
    }

    fn close(self) {
        assert_eq!(self.writer.status().state, State::Ok);
        assert_equal(&self.writer, &self.reader);
        assert_proved(&self.writer, self.writer.position());
        self.reader.close();
        self.writer.close();
    }
}

const BEFORE: [&str; 5] = [
    "CREATE TABLE p (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, gone)",
    "CREATE TABLE plain (a, b)",
    "CREATE TABLE old (x)",
    "INSERT INTO p (name, gone) VALUES ('one', 1), ('two', 2)",
    "INSERT INTO plain VALUES (1, 'a'), (2, NULL)",
];

const UNDONE: [&str; 16] = [
    "CREATE TABLE k (id TEXT PRIMARY KEY NOT NULL, v REAL) WITHOUT ROWID",
    "INSERT INTO k VALUES ('a', 1.5), ('b', NULL)",
    "CREATE INDEX by_name ON p (name)",
    "INSERT INTO p (name) VALUES ('three')",
    "UPDATE plain SET b = x'00ff' WHERE a = 1",
    "ALTER TABLE plain RENAME COLUMN b TO c",
    "ALTER TABLE plain ADD COLUMN d DEFAULT 'new'",
    "ALTER TABLE p DROP COLUMN gone",
    "ALTER TABLE k RENAME TO renamed",
    "CREATE TABLE made AS SELECT id, name FROM p",
    "CREATE VIEW names AS SELECT name FROM p",
    "CREATE TRIGGER note AFTER INSERT ON made BEGIN UPDATE made SET name = 'noted' WHERE id = new.id; END",
    "INSERT INTO made VALUES (77, 'x')",
    "CREATE VIRTUAL TABLE words USING fts5 (word)",
    "INSERT INTO words VALUES ('found again')",
    "DROP TABLE old",
];

/// Every kind of table and schema step, each the write of a client with an id of its own. Replayed in
/// order, they lead to where they led.
#[test]
fn commits_with_schema_steps_are_replayed() {
    let reference = Database::open(writer_on(&MemoryDisk::new(), "x")).unwrap();
    ok(&mut reference.session(), &BEFORE);
    ok(&mut reference.session(), &UNDONE);
    let world = Undone::new(&BEFORE, &UNDONE);
    assert_eq!(world.replay_each(), vec![Ok(()); UNDONE.len()]);
    assert_eq!(world.writer.status().held, 0);
    assert_eq!(world.writer.position().digest, reference.position().digest);
    let found = "SELECT count(*) FROM words WHERE words MATCH 'again'";
    assert_eq!(number(&mut world.writer.session(), found), 1);
    // It counts on where it was, and the trigger works.
    world.run("INSERT INTO p (name) VALUES ('four')");
    assert_eq!(number(&mut world.writer.session(), "SELECT max(id) FROM p"), 4);
    world.run("INSERT INTO made VALUES (78, 'x')");
    assert_eq!(count(&mut world.writer.session(), "made WHERE name = 'noted'"), 2);
    // A client that repeats its write hears what it was answered then: no row is written twice.
    let request = Some(RequestId { client: "c".into(), sequence: 3 });
    let options = RequestOptions { request, ..RequestOptions::default() };
    assert_eq!(run_with(&mut world.writer.session(), &[UNDONE[3]], &options), [""; 0]);
    assert_eq!(count(&mut world.writer.session(), "p"), 4);
    reference.close();
    world.close();
}

/// What was written since is in the way of some: they are refused, each with what it is, and nothing of
/// them is done. The others are replayed.
#[test]
fn what_is_in_the_way_of_a_replay_is_said() {
    let before = ["CREATE TABLE t (id INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (1, 'a')"];
    let undone = [
        "CREATE TABLE same (x)",
        "ALTER TABLE t ADD COLUMN w",
        "UPDATE t SET v = 'b' WHERE id = 1",
        "INSERT INTO t (id, v) VALUES (2, 'mine')",
        "PRAGMA user_version = 7",
        "CREATE VIRTUAL TABLE words USING fts5 (word)",
        "INSERT INTO t (id, v) VALUES (3, 'fits')",
    ];
    let world = Undone::new(&before, &undone);
    world.run("CREATE TABLE same (y)");
    world.run("ALTER TABLE t RENAME COLUMN v TO renamed");
    world.run("ALTER TABLE t ADD COLUMN other");
    world.run("UPDATE t SET renamed = 'theirs'");
    world.run("INSERT INTO t (id, renamed) VALUES (2, 'theirs')");
    world.run("PRAGMA user_version = 3");
    world.run("CREATE TABLE words (other)");
    let ways = world.replay_each();
    let fits = "the held commit conflicts with the current data: ";
    let said: Vec<_> =
        ways.iter().map(|way| way.as_ref().err().map(|s| &s[fits.len()..])).collect();
    let expected = [
        Some("table same already exists"),
        Some("the table \"t\" has been modified since"),
        Some("a row that it changes has been modified since"),
        Some("in \"t\", UNIQUE constraint failed: t.id"),
        Some("user_version is 3, it was 0"),
        Some("there is a \"words\" already"),
        None,
    ];
    assert_eq!(said, expected);
    assert_eq!(world.writer.status().held, 6);
    assert_eq!(count(&mut world.writer.session(), "t WHERE renamed = 'theirs'"), 2);
    world.close();
}

/// The client tried again after the restore: replaying its write, too, would do it twice.
#[test]
fn a_write_that_was_repeated_since_is_not_replayed() {
    let create = "CREATE TABLE t (id INTEGER PRIMARY KEY, v)";
    let insert = "INSERT INTO t (v) VALUES ('once')";
    let world = Undone::new(&[create], &[insert]);
    let request = Some(RequestId { client: "c".into(), sequence: 0 });
    let options = RequestOptions { request, ..RequestOptions::default() };
    world.run("INSERT INTO t VALUES (7, 'other')");
    assert_eq!(run_with(&mut world.writer.session(), &[insert], &options), [""; 0]);
    let refused = world.replay_each().remove(0).unwrap_err();
    assert!(refused.contains("again"), "{refused}");
    assert_eq!(count(&mut world.writer.session(), "t"), 2);
    world.close();
}

/// Two nodes hold one commit. One has resolved it, and the other must not add the original.
#[test]
fn a_commit_that_was_overwritten_by_force_is_not_replayed_again() {
    let before = ["CREATE TABLE t (id INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (1, 'a')"];
    let world = Undone::new(&before, &["UPDATE t SET v = 'undone'"]);
    world.run("UPDATE t SET v = 'newer'");
    let id = world.writer.held_list().unwrap()[0].id;
    let body = world.writer.held_body(id).unwrap();
    block_on(world.writer.held_replay_forced(id)).unwrap();
    assert_eq!(count(&mut world.writer.session(), "t WHERE v = 'undone'"), 1);

    world.run("UPDATE t SET v = 'a'");
    assert_eq!(block_on(world.writer.replay(body)).unwrap_err().code(), "HELD_UNKNOWN");
    // Nor does the write's client, if it asks again.
    let request = Some(RequestId { client: "c".into(), sequence: 0 });
    let options = RequestOptions { request, ..RequestOptions::default() };
    assert_eq!(
        run_with(&mut world.writer.session(), &["UPDATE t SET v = 'undone'"], &options),
        [""; 0]
    );
    assert_eq!(count(&mut world.writer.session(), "t WHERE v = 'a'"), 1);
    world.close();
}

/// Carries a follower's decision to the writer, where a client's statement overtakes it.
struct Overtaken<'a> {
    writer: &'a Database,
    sql: &'a str,
}

impl Operator for Overtaken<'_> {
    fn client(&self, database: &Database) -> Result<(Session, RequestOptions), Error> {
        Ok((database.session(), RequestOptions::default()))
    }

    fn forward<'a>(
        &'a self,
        _: &'a Database,
        submission: Submission,
    ) -> BoxFuture<'a, Result<Position, Error>> {
        std::thread::scope(|scope| {
            drop(
                scope
                    .spawn(|| ok(&mut self.writer.session(), &Vec::from_iter(self.sql.split(';')))),
            )
        });
        Box::pin(self.writer.accept(submission, self))
    }
}

fn forced_as_previewed(database: &Database, id: i64) -> ReplayRequest {
    let rows = database.each_held_row(id, |_| Ok(())).unwrap();
    let preview = Some(block_on(database.preview_replay(id)).hash(rows));
    ReplayRequest { is_forced: true, preview, ..ReplayRequest::default() }
}

#[test]
fn force_with_a_preview_overrules_nothing_that_the_operator_has_not_seen() {
    let before = [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, v, name UNIQUE ON CONFLICT REPLACE)",
        "CREATE TABLE child (parent REFERENCES t ON DELETE CASCADE)",
        "INSERT INTO t VALUES (1, 'old', 'kim')",
    ];
    let move_and_set = "INSERT INTO moves VALUES (1)";
    let moves = [
        "CREATE TABLE moves (x)",
        "CREATE TRIGGER m AFTER INSERT ON moves BEGIN UPDATE t SET id = 2; UPDATE t SET v = 'held'; END",
    ];
    let other_row = ["DELETE FROM t", "INSERT INTO t VALUES (1, 'old', 'Kim')"];
    let rename = ["UPDATE t SET name = 'Kim'"];
    for (held, seen, unseen, why) in [
        (move_and_set, &rename[..], &["UPDATE t SET v = 'new'"][..], "a row that the replay"),
        ("UPDATE t SET v = 'held'", &rename, &other_row, "a warning about the replay"),
        ("UPDATE t SET name = 'x'", &rename, &["INSERT INTO t VALUES (5, 0, 'x')"], "UNIQUE"),
        ("DELETE FROM t", &["INSERT INTO child VALUES (1)"], &[], "foreign key refers to nothing"),
    ] {
        let world = Undone::new(&[&before[..], &moves].concat(), &[held]);
        let id = world.writer.held_list().unwrap()[0].id;
        seen.iter().for_each(|sql| world.run(sql));
        let request = forced_as_previewed(&world.writer, id);
        unseen.iter().for_each(|sql| world.run(sql));
        let position = world.writer.position();
        let operator = Overtaken { writer: &world.writer, sql: "" };
        let refusal = block_on(world.writer.replay_entry(id, request, &operator)).unwrap_err();
        assert!(refusal.message().contains(why), "{held}: {refusal}");
        assert_eq!(world.writer.position(), position);
        world.close();
    }
}

/// The follower's copy still matches the preview, so only the writer can notice the deposit.
#[test]
fn a_forced_replay_overwrites_only_the_values_of_its_preview() {
    let before = [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, balance, note)",
        "INSERT INTO t VALUES (1, 99, '')",
    ];
    let world = Undone::new(&before, &["UPDATE t SET balance = 89"]);
    world.run("UPDATE t SET balance = 100");
    let replay_after = |sql| {
        assert_equal(&world.writer, &world.reader);
        let id = world.reader.held_list().unwrap()[0].id;
        let request = forced_as_previewed(&world.reader, id);
        block_on(world.reader.replay_entry(id, request, &Overtaken { writer: &world.writer, sql }))
    };
    let refusal = replay_after("UPDATE t SET balance = balance + 500").unwrap_err();
    assert!(refusal.message().contains("has changed since the preview"), "{refusal}");
    assert_eq!(count(&mut world.writer.session(), "t WHERE balance = 600"), 1);

    // Nor is it the row that the operator has seen, if an equal one has taken its key.
    let refusal = replay_after("DELETE FROM t; INSERT INTO t VALUES (1, 600, '')").unwrap_err();
    assert!(refusal.message().contains("another row"), "{refusal}");

    replay_after("INSERT INTO t VALUES (2, 0, '')").unwrap();
    assert_eq!(count(&mut world.writer.session(), "t WHERE balance = 89"), 1);
    world.close();
}

/// What is sent to be replayed is not what was held here: a body that is none, or a step that lies, is its
/// sender's fault. The writer goes on writing.
#[test]
fn a_body_that_is_sent_cannot_do_more_than_it_says() {
    let disk = MemoryDisk::new();
    let writer = Database::open(writer_on(&disk, "a")).unwrap();
    let reader = open_reader(&disk, "r", WorkingCopy::Disk);
    ok(&mut writer.session(), &["CREATE TABLE t (x)"]);
    let position = writer.position();
    let sent = |body: Vec<u8>| block_on(writer.replay(body)).map_err(|error| error.code());
    let made = |sql: &str| {
        let (kind, name) = (ObjectKind::Table, "made".to_owned());
        let object = Object { kind, table: name.clone(), name, sql: sql.into() };
        let mut body = BodyWriter(Encoder::default());
        body.schema(&SchemaStep::Create(object));
        body.0.0
    };
    assert_eq!(sent(vec![0xff; 3]), Err("REPLAY_INVALID"));
    assert_eq!(sent(vec![]), Err("REPLAY_INVALID"));
    for sql in [
        "COMMIT; BEGIN IMMEDIATE; CREATE TABLE made (x)",
        "CREATE TABLE made (x); DROP TABLE t",
        "ATTACH '/nowhere/at/all' AS a",
        "CREATE TABLE other (x)",
    ] {
        assert_eq!(sent(made(sql)), Err("STEP_REFUSED"), "{sql}");
    }
    assert_eq!(writer.position(), position);
    ok(&mut writer.session(), &["INSERT INTO t VALUES (1)"]);
    assert!(sent(made("CREATE TABLE made (x)")).is_ok());
    ok(&mut writer.session(), &["INSERT INTO made VALUES (2)"]);
    assert_equal(&writer, &reader);
    assert_eq!(writer.status().state, State::Ok);
    reader.close();
    writer.close();
}

/// These steps have no before-images. Only writes to their own table are in their way, under any of its names.
#[test]
fn a_replay_drops_nothing_that_was_written_since() {
    let cases: [&[&str]; 3] = [
        &["DROP TABLE plain"],
        &["ALTER TABLE plain DROP COLUMN b"],
        &["ALTER TABLE plain RENAME TO aside", "DROP TABLE aside"],
    ];
    for undone in cases {
        for (newer, fits) in [
            ("INSERT INTO old VALUES (1)", true),
            ("UPDATE plain SET b = 'newer'", false),
            ("DELETE FROM plain", false),
        ] {
            let world = Undone::new(&BEFORE, undone);
            world.run(newer);
            let last = world.replay_each().pop().unwrap();
            assert_eq!(last.is_ok(), fits, "{undone:?} after {newer}: {last:?}");
            assert_eq!(world.writer.held_list().unwrap().len(), usize::from(!fits));
            world.close();
        }
    }
}

#[test]
fn a_table_is_not_dropped_before_its_copy_is_replayed() {
    let world =
        Undone::new(&BEFORE, &["CREATE TABLE copy AS SELECT * FROM plain", "DROP TABLE plain"]);
    let second = world.writer.held_list().unwrap()[1].id;
    assert_eq!(block_on(world.writer.held_replay(second)).unwrap_err().code(), "REPLAY_CONFLICT");
    assert_eq!(world.replay_each(), [Ok(()), Ok(())]);
    world.close();
}

/// `Database::replay` takes a body without its place in history.
#[test]
fn a_drop_of_unknown_origin_is_refused() {
    let world = Undone::new(&BEFORE, &["DROP TABLE plain"]);
    let name = "plain".to_owned();
    let table =
        Object { kind: ObjectKind::Table, table: name.clone(), name, sql: BEFORE[1].into() };
    let mut body = BodyWriter(Encoder::default());
    body.schema(&SchemaStep::Drop(table));
    assert_eq!(block_on(world.writer.replay(body.0.0)).unwrap_err().code(), "REPLAY_CONFLICT");
    world.close();
}

const SHOP: [&str; 4] = [
    "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT)",
    "CREATE TABLE tags (name TEXT PRIMARY KEY)",
    "CREATE TABLE notes (id TEXT PRIMARY KEY NOT NULL, about)",
    "INSERT INTO users VALUES (10, 'old')",
];
const ANN: &str = "INSERT INTO users (name) VALUES ('ann')";
const BOB: &str = "INSERT INTO users (name) VALUES ('bob')";

/// No foreign key says that a note is about a user.
#[test]
fn a_value_that_equals_a_reused_key_is_replayed_only_by_force() {
    let (about_ann, about_old) =
        ("INSERT INTO notes VALUES ('a', 11)", "INSERT INTO notes VALUES ('o', '10')");
    let unrelated = "INSERT INTO notes VALUES ('u', 12)";
    let world = Undone::new(&SHOP, &[ANN, about_ann, about_old, unrelated]);
    for sql in ["DELETE FROM users", "INSERT INTO users VALUES (10, 'eve')", BOB, BOB] {
        world.run(sql);
    }
    let ids: Vec<_> = world.writer.held_list().unwrap().iter().map(|held| held.id).collect();
    let [Err(_), Err(ann), Err(old), Ok(())] = &world.replay_each()[..] else { panic!() };
    assert!(ann.contains("which is still held") && old.contains("another row of users"));

    world.writer.held_discard(ids[0]).unwrap();
    assert!(world.replay_each()[0].as_ref().unwrap_err().contains("discarded"));
    block_on(world.writer.held_replay_forced(ids[1])).unwrap();
    assert_eq!(count(&mut world.writer.session(), "notes"), 2);
    world.close();
}

#[test]
fn a_value_that_equals_the_key_of_a_replayed_row_needs_no_force() {
    let world = Undone::new(&SHOP, &[ANN, "INSERT INTO notes VALUES ('a', 11), ('o', 10)"]);
    world.run("INSERT OR REPLACE INTO users VALUES (10, 'renamed')");
    assert_eq!(world.replay_each(), [Ok(()), Ok(())]);
    world.close();
}

/// When the insert is discarded, the foreign key does not exist yet.
#[test]
fn a_migration_does_not_reach_the_former_owner_of_a_discarded_rows_key() {
    let undone = [
        "DELETE FROM users",
        "INSERT INTO users VALUES (10, 'ann')",
        "CREATE TABLE payments (id TEXT PRIMARY KEY NOT NULL, user REFERENCES users)",
        "INSERT INTO payments VALUES ('ann', 10)",
    ];
    let world = Undone::new(&SHOP, &undone);
    let held = world.writer.held_list().unwrap();
    world.writer.held_discard(held[0].id).unwrap();
    block_on(world.writer.discard_with_dependents(held[1].id)).unwrap();
    let [Ok(()), Err(refusal)] = &world.replay_each()[..] else { panic!() };
    assert!(refusal.contains("may refer to a row that was discarded"), "{refusal}");
    world.close();
}

#[test]
fn a_row_is_not_renumbered_under_a_value_that_has_its_rowid() {
    let undone =
        ["INSERT INTO tags VALUES ('red')", "INSERT INTO notes SELECT 'n', rowid FROM tags"];
    for (newer, fits) in [(BOB, true), ("INSERT INTO tags VALUES ('blue')", false)] {
        let world = Undone::new(&SHOP, &undone);
        world.run(newer);
        let replayed = world.replay_each();
        assert!(replayed.iter().all(|it| it.is_ok() == fits), "after {newer}: {replayed:?}");
        world.close();
    }
}
