//! A failover has undone acknowledged writes. The old leader holds them, and an operator decides them there.

use serde_json::Value as Json;

use crate::support::peers::{Peer, Site, equal};
use crate::support::program::exit_and_text;
use crate::support::wait_until;

const SCHEMA: [&str; 4] = [
    "CREATE TABLE orders (id TEXT PRIMARY KEY, n)",
    "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT, credit CHECK (credit >= 0))",
    "CREATE TABLE payments (id TEXT PRIMARY KEY NOT NULL, user INTEGER REFERENCES users)",
    "INSERT INTO users VALUES (1, 'old', 10)",
];
const ANN: &str = "INSERT INTO users (name) VALUES ('ann')";
const BOB: &str = "INSERT INTO users (name) VALUES ('bob')";
const ANN_PAYS: &str = "INSERT INTO payments VALUES ('ann', 2)";
const OLD_PAYS: &str = "INSERT INTO payments VALUES ('old', 1)";

struct Failover {
    old: Peer,
    new: Peer,
    site: Site,
}

impl Failover {
    /// The `undone` statements get the ids 1, 2 and so on. The new leader runs the `newer` ones.
    fn after(undone: &[&str], newer: &[&str]) -> Failover {
        let site = Site::new();
        // A full-text index would otherwise add the commit that switches the format, unless the kill comes first.
        let mut old = site.leader("acknowledge = 'disk'\nformat_upgrade = 'never'");
        let mut new = site.follower("b", &old, "");
        SCHEMA.iter().for_each(|sql| drop(old.sql(sql)));
        equal(&[&old, &new]);
        new.stop();
        for sql in undone {
            let statements: Vec<&str> = sql.split("; ").collect();
            assert_eq!(old.send(&statements, "").code, "", "{sql}");
        }
        old.kill();
        new.restart();
        new.promote(true).unwrap();
        newer.iter().for_each(|sql| drop(new.sql(sql)));
        old.restart();
        wait_until("the writes are held", || old.status()["held"] == undone.len());
        equal(&[&old, &new]);
        Failover { old, new, site }
    }

    /// Runs a command such as `show 1` at the old leader.
    fn run(&self, line: &str) -> (i32, String) {
        let url = format!("http://{}", self.old.admin);
        let mut arguments = vec!["held"];
        arguments.extend(line.split(' '));
        arguments.insert(2, &url);
        exit_and_text(&arguments)
    }

    #[track_caller]
    fn held(&self, exit: i32, line: &str) -> String {
        let (found, text) = self.run(line);
        assert_eq!(found, exit, "{line}: {text}");
        text
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, part: &str) {
        let before = self.old.status()["held"].take();
        let (exit, text) = self.run(line);
        assert!(exit != 0 && text.contains(part), "{line}: {text}");
        assert_eq!(self.old.status()["held"], before);
    }

    fn objects(&self, exit: i32, line: &str) -> Vec<Json> {
        let text = self.held(exit, &format!("{line} --json"));
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Saves a script, and returns the command that passes it.
    fn resolution(&self, id: i64, script: &str) -> String {
        let file = self.site.path("fix.sql");
        std::fs::write(&file, script).unwrap();
        format!("resolve {id} --sql {}", file.display())
    }

    fn text(&self, sql: &str) -> String {
        self.new.sql(sql)["rows"][0][0]["value"].as_str().unwrap_or_default().into()
    }

    /// Each payment, with the user that it belongs to.
    fn payments(&self) -> String {
        self.text(
            "SELECT group_concat(payments.id || ':' || coalesce(name, 'nobody') ORDER BY payments.id) \
             FROM payments LEFT JOIN users ON users.id = user",
        )
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replay_does_not_give_a_payment_to_whoever_has_got_the_key() {
    let it = Failover::after(&[ANN, ANN_PAYS], &[BOB]);
    assert_eq!(it.objects(0, "list")[1]["builds_on"][0], 1);
    it.assert_refused("replay 1", "UNIQUE");
    it.assert_refused("replay 2", "builds on 1, which is still held");
    it.held(0, "discard 1");
    it.assert_refused("replay 2", "discarded or resolved");
    it.held(4, "replay --all --force");
    let script = it.held(0, "show 2 --sql");
    it.assert_refused(&it.resolution(2, &script), "SCRIPT_INVALID");
    assert_eq!(it.payments(), "");

    assert!(it.held(0, "replay 2 --force").contains("another row of users"));
    assert_eq!(it.payments(), "ann:bob");
}

/// No held entry has inserted the parent, so only the new history tells that it is gone.
#[test]
fn a_replay_does_not_refer_to_a_row_that_was_deleted_or_replaced_since() {
    let it = Failover::after(&[OLD_PAYS], &["DELETE FROM users"]);
    it.assert_refused("replay 1", "refers to nothing");

    // The holder does not know of Bob yet if it lags, so the leader checks, too.
    it.new.sql(BOB);
    it.assert_refused("replay 1", "another row of users");
    assert_eq!(it.payments(), "");
}

/// Here the key has changed hands in the undone history, and the present one has never touched it.
#[test]
fn a_discard_does_not_let_a_dependent_reach_the_former_owner_of_its_key() {
    let undone = [
        "DELETE FROM users",
        ANN,
        "INSERT INTO payments VALUES ('ann', 1)",
        "DELETE FROM payments",
    ];
    let it = Failover::after(&undone, &[]);
    it.held(0, "discard 1");
    it.held(0, "discard 2");
    it.assert_refused("replay 3", "discarded or resolved");
    assert_eq!(it.payments(), "");
    assert_eq!(it.held(0, "discard 3 --dependents"), "3 was discarded\n4 was discarded\n");
}

#[test]
fn a_bulk_replay_skips_what_is_unsafe_as_its_dry_run_has_predicted() {
    let undone = [
        ANN,
        ANN_PAYS,
        "UPDATE users SET credit = 5 WHERE id = 1",
        OLD_PAYS,
        "CREATE TABLE notes (id INTEGER PRIMARY KEY, user REFERENCES users)",
        "INSERT INTO notes VALUES (1, 1)",
        "UPDATE notes SET user = NULL",
        "INSERT INTO notes VALUES (2, 2)",
    ];
    let it = Failover::after(&undone, &[BOB, "UPDATE users SET credit = 7 WHERE id = 1"]);
    let outcomes = |line| {
        let lines = it.objects(4, line);
        let entries = lines.iter().filter(|line| line["type"] != "summary");
        let outcome =
            |line: &Json| format!("{} {}", line["id"], line["kind"].as_str().unwrap_or("replayed"));
        entries.map(outcome).collect::<Vec<_>>().join(", ")
    };
    let expected = "4 replayed, 5 replayed, 6 replayed, 7 replayed, 1 refused, 2 depends, 3 overwrites, 8 depends";
    assert_eq!(outcomes("replay --all --dry-run"), expected);
    assert_eq!(it.payments(), "");
    assert_eq!(outcomes("replay --all"), expected);
    assert_eq!(it.payments(), "old:old");
    assert_eq!(
        it.text("SELECT credit || (SELECT count(*) FROM notes) FROM users WHERE id = 1"),
        "71"
    );
    assert_eq!(it.old.status()["held"], 4);
}

#[test]
fn a_resolution_takes_only_its_own_script_and_keeps_its_dependents_replayable() {
    let sign_up = "INSERT INTO users VALUES (2, 'ann', 0), (3, 'eve', 0)";
    let eve_pays = "INSERT INTO payments VALUES ('eve', 3)";
    let it = Failover::after(
        &[sign_up, ANN_PAYS, eve_pays],
        &["INSERT INTO users VALUES (3, 'bob', 0)"],
    );
    let script = it.held(0, "show 1 --sql");
    let edited = script.replace("(3, 'eve'", "(4, 'eve'");
    it.assert_refused(&it.resolution(2, &edited), "printed for 1");
    it.assert_refused(&it.resolution(1, &script), "SQLITE_CONSTRAINT");
    it.held(0, &it.resolution(1, &edited));
    it.held(0, "replay 2");
    it.assert_refused("replay 3", "discarded or resolved");
    assert_eq!(it.payments(), "ann:ann");
    assert_eq!(it.text("SELECT group_concat(name ORDER BY id) FROM users"), "old,ann,bob,eve");
    equal(&[&it.old, &it.new]);
}

#[test]
fn force_shows_the_newer_value_before_it_overwrites_it() {
    let newer = "UPDATE users SET name = 'renamed', credit = 533";
    let it = Failover::after(&["UPDATE users SET credit = 2"], &[newer]);
    it.assert_refused("replay 1", "modified since");
    assert!(it.held(0, "replay 1 --force").contains("now has credit = 533"));
    assert_eq!(it.text("SELECT name || credit FROM users"), "renamed2");
    assert_eq!(it.held(0, "list"), "nothing is held\n");
}

/// The script has the total, and was printed while that was still right.
#[test]
fn an_unedited_script_does_not_set_a_counter_back() {
    let it = Failover::after(&["UPDATE users SET credit = credit - 3", "DELETE FROM users"], &[]);
    let script = it.held(0, "show 1 --sql");
    it.new.sql("UPDATE users SET credit = credit - 2");
    it.assert_refused(&it.resolution(1, &script), "finds no row");

    // Other columns may change.
    it.new.sql("UPDATE users SET credit = 10, name = 'renamed'");
    it.held(0, &it.resolution(1, &script));
    it.new.sql("UPDATE users SET name = 'old'");
    equal(&[&it.old, &it.new]);
    let delete = it.held(0, "show 2 --sql").replace("PRAGMA syncline_unreviewed;", "");
    it.new.sql("UPDATE users SET credit = credit + 100");
    it.assert_refused(&it.resolution(2, &delete), "finds no row");
    assert_eq!(it.text("SELECT name || credit FROM users"), "old107");
}

#[test]
fn a_replay_does_not_take_a_parent_away_from_newer_rows() {
    let replace = format!("BEGIN; DELETE FROM users; {BOB}; COMMIT");
    let it = Failover::after(&[&replace], &[OLD_PAYS]);
    it.assert_refused("replay --all", "newer rows refer to");
    it.assert_refused("replay 1", "newer rows refer to");
    assert_eq!(it.payments(), "old:old");
    assert!(it.held(0, "replay 1 --force").contains("newer rows refer to"));
}

#[test]
fn a_replay_checks_the_foreign_keys_that_its_own_steps_add() {
    let migration = "BEGIN; CREATE TABLE notes (id INTEGER PRIMARY KEY, user REFERENCES users); \
                     INSERT INTO notes VALUES (1, 2); COMMIT";
    let it = Failover::after(&[ANN, migration], &[]);
    it.assert_refused("replay 2", "may refer to a row that 1 inserts");
    it.new.sql(BOB);
    it.assert_refused("replay --all --force", "another row of users");
    assert_eq!(it.text("SELECT count(*) FROM sqlite_schema WHERE name = 'notes'"), "0");
}

#[test]
fn a_bulk_replay_keeps_a_newer_value_that_equals_the_former_one() {
    let grant = "UPDATE users SET credit = 99";
    let it = Failover::after(&[grant], &[grant, "UPDATE users SET credit = 10"]);
    it.assert_refused("replay --all", "has changed since");
    assert_eq!(it.text("SELECT credit FROM users"), "10");
}

/// Both histories have given their first row the same hidden rowid.
#[test]
fn a_row_with_a_text_key_is_replayed_beside_an_unrelated_one() {
    let undone = [
        "INSERT INTO orders VALUES ('a', 1), ('b', 1)",
        "UPDATE orders SET n = 2 WHERE id = 'a'",
        "DELETE FROM orders WHERE id = 'b'",
    ];
    let it = Failover::after(&undone, &["INSERT INTO orders VALUES ('z', 1)"]);
    it.held(0, "replay --all --dry-run");
    it.held(0, "replay --all");
    assert_eq!(it.text("SELECT group_concat(id || n ORDER BY id) FROM orders"), "a2,z1");
    equal(&[&it.old, &it.new]);
}

#[test]
fn a_bulk_replay_sees_newer_children_across_a_rename_or_a_rebuild() {
    let replace = format!("BEGIN; DELETE FROM users; {BOB}; COMMIT");
    let rebuild = format!("BEGIN; DROP TABLE users; {}; {BOB}; COMMIT", SCHEMA[1]);
    let rename = "ALTER TABLE payments RENAME TO paid";
    for (undone, newer) in [(&replace, &[OLD_PAYS, rename][..]), (&rebuild, &[OLD_PAYS])] {
        let it = Failover::after(&[undone], newer);
        it.assert_refused("replay --all", "newer rows may refer to");
        assert_eq!(it.text("SELECT name FROM users"), "old");
    }
}

/// The index names rows by their rowids, and the replayed row has got another one.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_full_text_index_is_not_replayed_over_other_rows() {
    let index = "BEGIN; CREATE VIRTUAL TABLE search USING fts5(n, content = 'orders'); \
                 INSERT INTO search (search) VALUES ('rebuild'); COMMIT";
    let undone = ["INSERT INTO orders VALUES ('a', 'apple')", index];
    let it = Failover::after(&undone, &["INSERT INTO orders VALUES ('z', 'pear')"]);
    it.assert_refused("replay 1", "may get another rowid");
    it.held(0, "replay 1 --force");
    it.assert_refused("replay 2", "indexes a table that may have changed");
    Failover::after(&undone, &[BOB]).held(0, "replay --all");
}
