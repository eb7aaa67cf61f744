//! `init --mirror`: the folder of a cluster that runs an application.

use std::fs;

use serde_json::Value as Json;

use crate::support::init::Operator;
use crate::support::ports::Ports;
use crate::support::process::request;
use crate::support::wait_until;

const NODES: &str = "--node a=https://m1:8080 b=https://m2:8080 c=https://m3:8080";

/// Stores a row in both files for each request, and answers with their number. It ends with its parent.
const APPLICATION: &str = r#"
import http.server, os, sqlite3, sys
files = [sqlite3.connect(name, timeout=60, isolation_level=None) for name in ("app.db", "cache.db")]
class Visit(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        for file in files:
            file.execute("CREATE TABLE IF NOT EXISTS visits (id INTEGER PRIMARY KEY)")
        body = repr([file.execute("INSERT INTO visits DEFAULT VALUES").lastrowid for file in files]).encode()
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
server, parent = http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Visit), os.getppid()
server.timeout = 0.1
while os.getppid() == parent:
    server.handle_request()
"#;

/// `cache` comes before `main` in the alphabet, and the folder is not the application's working directory.
#[test]
fn every_node_has_the_files_as_the_application_sees_them() {
    let operator = Operator::new();
    fs::write(operator.path("key"), "ab".repeat(32)).unwrap();
    let report = operator.succeeds(&format!(
        "syncline init --out prod {NODES} --mirror db/app.db --mirror /srv/cache.db --backup s3://acme/app --key-file key"
    ));
    assert!(
        report.contains("syncline run -c ~/a --publish 80:3000 -- COMMAND   # on m1"),
        "{report}"
    );
    let added = operator.succeeds("syncline init --out prod --add --node d=https://m4:8080");
    assert!(added.contains("syncline run -c ~/d --publish"), "{added}");
    assert!(!(report + &added).contains("serve"));

    for node in ["a", "d"] {
        assert_eq!(operator.read(&format!("prod/{node}/backup.key")), operator.read("key"));
        let checked = operator.succeeds(&format!("syncline config check -c prod/{node}"));
        assert!(checked.contains("member of cache, member of main"), "{checked}");
        let config = operator.read(&format!("prod/{node}/syncline.toml"));
        let at = |name| config.find(&format!("[databases.{name}]")).unwrap();
        assert!(at("main") < at("cache"), "the order of the files must agree: {config}");
        let shown = operator.succeeds(&format!("syncline config show -c prod/{node}"));
        for value in
            ["sqlite:db/app.db", "sqlite:/srv/cache.db", "s3://acme/app", "s3://acme/app/cache"]
        {
            assert!(shown.contains(&format!("= {value:?}")), "{value}: {shown}");
        }
    }
    let explained = operator.succeeds("syncline explain -c prod/a");
    assert!(
        explained.contains("Only the leader runs the command")
            && !explained.contains("asynchronous")
    );

    let refused = operator.is_refused("syncline serve -c prod/a", "CONFIG_CONFLICT");
    assert!(refused.contains("`syncline run -c prod/a --publish"), "{refused}");
    assert!(!operator.path("prod/a/data").exists());
}

#[test]
fn what_cannot_run_an_application_is_refused() {
    let operator = Operator::new();
    for (more, reason) in [
        ("--compose", "not your application"),
        ("--kubernetes shop", "not your application"),
        ("--node a=https://m1:8080", "needs three nodes"),
        ("NODES --add", "leave --mirror out"),
        ("NODES --mirror ./app.db", "named twice"),
        ("NODES --mirror a/jobs.db --mirror b/jobs.db", "both be the database jobs"),
        ("NODES --mirror postgres://h/d", "names no file"),
    ] {
        let line =
            format!("syncline init --out prod --mirror app.db {more}").replace("NODES", NODES);
        let refused = operator.is_refused(&line, "ARGUMENT_INVALID");
        assert!(refused.contains(reason), "{refused}");
        assert!(!operator.path("prod").exists());
    }

    operator.succeeds(&format!("syncline init --out prod {NODES} --mirror app.db"));
    let clash =
        operator.is_refused("syncline run -c prod/a --publish 80:8080 -- true", "CONFIG_CONFLICT");
    assert!(clash.contains("give the nodes other ports"), "{clash}");
}

/// A single `run` has stored a row in each of two files. Its machine and two empty ones go on from there.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_single_run_becomes_a_cluster_that_says_where_the_command_runs() {
    let mut operator = Operator::new();
    if operator.run("python3 -c 'import sqlite3'").0 != 0 {
        return eprintln!("skipped: python3 is missing");
    }
    fs::write(operator.path("app.py"), APPLICATION).unwrap();
    let (files, ports) = ("--mirror app.db --mirror cache.db", Ports::reserve(12));
    operator.succeeds(&format!(
        "mkdir a b c && cd a && syncline run {files} --backup ../backup -- python3 -c \"import sqlite3
for name in 'app.db', 'cache.db':
    sqlite3.connect(name).executescript('CREATE TABLE visits (id INTEGER PRIMARY KEY); INSERT INTO visits VALUES (1)')\""
    ));

    let [a, b, c] = [1, 5, 9].map(|index| ports.address(index));
    operator.succeeds(&format!(
        "syncline init --out prod {files} --backup backup --node a=https://{a} b=https://{b} c=https://{c}"
    ));
    operator.follow("export SYNCLINE_DIR=$PWD/prod");
    for (name, index) in [("a", 2), ("b", 6), ("c", 10)] {
        let (published, own) = (ports.address(index), ports.address(index + 1).port());
        operator.serve(&format!(
            "cd {name} && syncline run -c ../prod/{name} --publish {published}:{own} -- python3 ../app.py {own}"
        ));
    }
    let cluster_status = format!("syncline cluster status https://{a}");
    operator.waits_for(&cluster_status, "the command runs at a");
    assert_eq!(request(ports.address(6), "GET", "/", "").unwrap(), (200, "[2, 2]".into()));
    operator.waits_for(&cluster_status, "the command runs at a; answers have waited");
    operator.waits_for(&format!("syncline status https://{a}"), "main: the command runs here\n");
    operator.waits_for(
        &format!("syncline status https://{b}"),
        "passes requests on to the command at a",
    );

    wait_until("both files go on in the same backup", || {
        let (_, lines) = operator.run(&format!("syncline status --json https://{a}"));
        let databases = lines.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
        databases
            .filter(|it| it["backup"]["behind"] == 0 && it["backup"]["problem"].is_null())
            .count()
            == 2
    });
}
