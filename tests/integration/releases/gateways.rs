//! A gateway and its clients are upgraded separately.
//!
//! `./test upgrade` names the released program in `SYNCLINE_PREVIOUS`. Without it, both sides are the current program.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rusqlite::Connection;

use crate::support::program::{PROGRAM, previous_version};

struct Setup {
    gateway: Child,
    url: String,
    directory: tempfile::TempDir,
}

impl Setup {
    fn with_gateway(program: &OsStr) -> Setup {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("b.db"), "").unwrap();
        let mut command = Command::new(program);
        command.args(["gateway", "b.db", "--listen", "127.0.0.1:0"]).current_dir(&directory);
        let mut gateway = command.stderr(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(gateway.stderr.as_mut().unwrap()).lines();
        let line = lines.map(Result::unwrap).find(|line| line.contains("gateway of")).unwrap();
        let url = line.rsplit(' ').next().unwrap().to_owned();
        Setup { gateway, url, directory }
    }

    fn run(&self, program: &OsStr, exit: i32, arguments: &[&str]) -> String {
        let output =
            Command::new(program).args(arguments).current_dir(&self.directory).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {text}");
        text
    }

    fn sync_in_both_directions(&self, client: &OsStr) {
        let file = |name| Connection::open(self.directory.path().join(name)).unwrap();
        let contents = |name| -> String {
            let sql = "SELECT group_concat(id || body ORDER BY id) FROM t";
            file(name).query_row(sql, [], |row| row.get(0)).unwrap()
        };
        let load = "CREATE TABLE t (id INTEGER PRIMARY KEY, body TEXT);
            WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
            INSERT INTO t SELECT i, hex(randomblob(150)) FROM n";
        let change = "DELETE FROM t WHERE id = 7; UPDATE t SET body = 'new' WHERE id % 500 = 0";
        for sql in [load, change] {
            file("a.db").execute_batch(sql).unwrap();
            self.run(client, 1, &["diff", "a.db", &self.url]);
            self.run(client, 0, &["sync", "a.db", &self.url, "--create"]);
            self.run(client, 0, &["sync", &self.url, "c.db", "--create"]);
            assert!(contents("a.db") == contents("c.db"));
        }
    }
}

impl Drop for Setup {
    fn drop(&mut self) {
        let _ = self.gateway.kill();
        let _ = self.gateway.wait();
    }
}

#[test]
fn a_rolling_upgrade_can_begin_with_the_gateway() {
    let client = previous_version().unwrap_or(PROGRAM.into());
    Setup::with_gateway(PROGRAM.as_ref()).sync_in_both_directions(&client);
}

#[test]
fn a_rolling_upgrade_can_begin_with_the_clients_of_a_gateway() {
    let previous = previous_version().unwrap_or(PROGRAM.into());
    let setup = Setup::with_gateway(&previous);
    setup.sync_in_both_directions(PROGRAM.as_ref());
    if !setup.run(&previous, 0, &["sync", "--help"]).contains("--site") {
        let text =
            setup.run(PROGRAM.as_ref(), 2, &["sync", "a.db", &setup.url, "--site", "site=north"]);
        assert!(text.contains("GATEWAY_VERSION"), "{text}");
    }
}

/// The gateway is upgraded first, and then the site, which must not send its rows again.
#[test]
fn a_rolling_upgrade_of_a_site_takes_its_state_over() {
    let previous = previous_version().unwrap_or(PROGRAM.into());
    let setup = Setup::with_gateway(PROGRAM.as_ref());
    if !setup.run(&previous, 0, &["sync", "--help"]).contains("--site") {
        return eprintln!("skipped: that release has no sites");
    }
    let site = Connection::open(setup.directory.path().join("a.db")).unwrap();
    let load = "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB, v INTEGER);
        WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
        INSERT INTO t SELECT i, randomblob(150), i FROM n";
    site.execute_batch(load).unwrap();
    let sync = |program: &OsStr| -> serde_json::Value {
        let arguments = [
            "sync",
            "a.db",
            &setup.url,
            "--site=site=north",
            "--create",
            "--version-column=t=v",
            "--json",
        ];
        let text = setup.run(program, 0, &arguments);
        serde_json::from_str(text.lines().find(|line| line.contains(r#""summary""#)).unwrap())
            .unwrap()
    };
    assert_eq!(sync(&previous)["inserted"], 3000);
    for (id, program) in
        (3001..).zip([previous.as_os_str(), PROGRAM.as_ref(), previous.as_os_str()])
    {
        site.execute("INSERT INTO t VALUES (?1, x'00', ?1)", [id]).unwrap();
        let summary = sync(program);
        assert_eq!(summary["inserted"], 1);
        assert!(
            summary["equal"] == false && summary["bytes"].as_u64().unwrap() < 20_000,
            "nothing is compared in full: {summary}"
        );
        setup.run(PROGRAM.as_ref(), 0, &["sites", &setup.url]);
    }
}
