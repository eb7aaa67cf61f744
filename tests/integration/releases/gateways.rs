//! A gateway and its clients are upgraded separately.
//!
//! `./test upgrade` names the released program in `SYNCLINE_PREVIOUS`. Without it, both sides are the current program.
//! The tests of refusals send the messages of older releases themselves.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use rusqlite::Connection;
use serde_json::{Value as Json, json};
use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::wire::{FrameWriter, Kind};

use crate::support::process::answer;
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
    Setup::with_gateway(&previous).sync_in_both_directions(PROGRAM.as_ref());
}

/// The gateway is upgraded first, and then the site, which must not send its rows again.
#[test]
fn a_rolling_upgrade_of_a_site_takes_its_state_over() {
    let previous = previous_version().unwrap_or(PROGRAM.into());
    let setup = Setup::with_gateway(PROGRAM.as_ref());
    let site = Connection::open(setup.directory.path().join("a.db")).unwrap();
    let load = "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB, v INTEGER);
        WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
        INSERT INTO t SELECT i, randomblob(150), i FROM n";
    site.execute_batch(load).unwrap();
    let sync = |program: &OsStr| -> Json {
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

fn assert_names_both_ways(refusal: &str) {
    for words in ["a release before 0.5.0", "upgrade them together", "each of them to 0.5.0"] {
        assert!(refusal.contains(words), "{refusal}");
    }
}

fn frames(value: &Json) -> Vec<u8> {
    let (mut writer, mut bytes) = (FrameWriter::default(), Vec::new());
    writer.put_json(&mut bytes, value).unwrap();
    writer.put(&mut bytes, Kind::End, b"").unwrap();
    bytes
}

/// The URL of a server that answers every request alike.
fn canned_gateway(status: u16, body: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let head = format!(
        "HTTP/1.1 {status} \r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 1]);
            let _ = stream.write_all(&[head.as_bytes(), &body].concat());
            // Closing before the request is read would reset the connection.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    url
}

#[test]
fn a_gateway_before_0_5_is_refused() {
    let opened = |status, body| {
        let opened = open(&canned_gateway(status, body), Access::Write);
        opened.map(drop).map_err(|error| format!("{}; {}", error.message(), error.hint_text()))
    };
    let refusal = |message: &str| {
        let error = json!({"code": "GATEWAY_VERSION", "message": message, "hint": "upgrade"});
        json!({"error": error}).to_string().into_bytes()
    };
    let of_0_3 = refusal("this gateway speaks another protocol");
    assert_names_both_ways(&opened(400, of_0_3).unwrap_err());
    let of_0_4 = json!({"protocol": 4, "session": "s", "engine": "sqlite"});
    assert_names_both_ways(&opened(200, frames(&of_0_4)).unwrap_err());

    let mut of_0_5 = of_0_4;
    of_0_5["knows_exact_types"] = true.into();
    assert_eq!(opened(200, frames(&of_0_5)), Ok(()));
    let of_a_later_release = refusal("no protocol 4");
    assert_eq!(opened(400, of_a_later_release).unwrap_err(), "no protocol 4; upgrade");
}

#[test]
fn a_client_before_0_4_is_refused() {
    let setup = Setup::with_gateway(PROGRAM.as_ref());
    let hello = |protocol: u32| {
        let body = frames(&json!({"protocol": protocol, "write": true}));
        let head = format!(
            "POST /v1/gateway HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n",
            body.len()
        );
        let mut stream = TcpStream::connect(setup.url.trim_start_matches("http://")).unwrap();
        stream.write_all(&[head.as_bytes(), &body].concat()).unwrap();
        answer(stream).unwrap().1
    };
    assert_names_both_ways(&hello(3));
    assert!(hello(5).contains("GATEWAY_VERSION"));
}

/// Such a site begins its session as one of 0.5.0 does.
#[test]
fn the_reports_of_a_site_of_0_4_are_recorded_and_refused() {
    let setup = Setup::with_gateway(PROGRAM.as_ref());
    let mut b = open_site(&setup.url, Access::Write, &"site=north".parse().unwrap()).unwrap();
    let mut send = |report: &Json| {
        b.registry(&serde_json::from_value(json!({"report": ["site=north", report]})).unwrap())
    };
    let outcome = json!({"failed": {"code": "SITE_EMPTY", "message": "A has no table to sync"}});
    let mut report = json!({"process": "p", "lease_seconds": 0, "outcome": outcome});
    let error = send(&report).unwrap_err();
    assert_names_both_ways(&format!("{}; {}", error.message(), error.hint_text()));
    assert!(setup.run(PROGRAM.as_ref(), 1, &["sites", &setup.url]).contains("SITE_EMPTY"));

    report["release"] = "0.5.0-dev".into();
    send(&report).unwrap();
}
