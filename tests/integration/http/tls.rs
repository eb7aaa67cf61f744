//! Nodes that speak TLS, with certificates of a private authority: to their clients, and to each other.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::support::ports::Ports;
use crate::support::process::Node;
use crate::support::program::{PROGRAM, command};
use crate::support::tls::{Authority, HttpsClient};
use crate::support::{process, retry, wait_until};

/// A folder with certificates and tokens, and what nodes there have in common.
struct Place {
    dir: tempfile::TempDir,
    authority: Authority,
    token: String,
}

impl Place {
    fn new() -> Place {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new(dir.path(), "authority");
        let place = Place { authority, token: String::new(), dir };
        place.authority.certify(&place.file("cert.pem"), &place.file("key.pem"));
        let token = place.token_for("ops", "*:admin");
        std::fs::write(place.file("node-token"), place.token_for("nodes", "*:replicate")).unwrap();
        Place { token, ..place }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn token_for(&self, name: &str, scope: &str) -> String {
        let tokens = self.file("tokens").display().to_string();
        let create = ["token", "create", name, "--scope", scope, "--file", &tokens];
        let output = Command::new(PROGRAM).args(create).output().unwrap();
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn configure(&self, name: &str, database: &str) -> Node {
        let more = format!(
            "{database}\n[tls]\nmode = \"files\"\ncert = {:?}\nkey = {:?}\nca = {:?}\n\
             [auth]\nmode = \"tokens\"\ntokens_file = {:?}\nnode_token_file = {:?}\n",
            self.file("cert.pem"),
            self.file("key.pem"),
            self.authority.file,
            self.file("tokens"),
            self.file("node-token"),
        );
        Node::new(self.dir.path(), name, &more)
    }

    fn start(&self, name: &str, database: &str) -> Node {
        let mut node = self.configure(name, database);
        node.start();
        wait_until("it serves", || {
            assert_eq!(node.ended(), None, "{}", node.logged());
            node.logged().contains(&format!("node {name} serves https"))
        });
        node
    }

    /// Runs a command that trusts `authority`: what it prints, or why it failed.
    fn run(&self, arguments: &[&str], authority: &Path) -> Result<String, String> {
        let mut command = Command::new(PROGRAM);
        command.args(arguments).env("SYNCLINE_TOKEN", &self.token).env("SSL_CERT_FILE", authority);
        let output = command.output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    }

    fn sql(&self, node: &Node, sql: &str) -> String {
        let arguments = ["shell", &url(node), "--format", "csv", "-c", sql];
        self.run(&arguments, &self.authority.file)
            .unwrap_or_else(|why| panic!("{sql}: {why}\n{}", node.logged()))
    }
}

fn url(node: &Node) -> String {
    format!("https://{}", node.listen)
}

#[test]
fn a_reader_forwards_and_is_woken_over_tls_and_strangers_are_not_trusted() {
    let place = Place::new();
    let writer = place.start("w", "role = \"writer\"\nbacking = \"sqlite:main.db\"");
    let backing = writer.folder().join("main.db");
    let database = format!("role = \"reader\"\nbacking = \"sqlite:{}\"", backing.display());
    let reader = place.start("r", &database);

    place.sql(&reader, "CREATE TABLE t (n)");
    place.sql(&reader, "INSERT INTO t VALUES (1)");
    assert_eq!(place.sql(&reader, "SELECT n FROM t"), "n\n1\n");
    assert_eq!(place.sql(&writer, "SELECT n FROM t"), "n\n1\n");
    // It tells the writer of itself with its own token, so that it is woken.
    let status = ["status", &format!("https://{}", writer.admin), "--json"];
    wait_until("the writer knows its reader", || {
        place.run(&status, &place.authority.file).is_ok_and(|said| said.contains("\"node\":\"r\""))
    });

    let stranger = Authority::new(place.dir.path(), "stranger");
    let refused = place.run(&["shell", &url(&writer), "-c", "SELECT 1"], &stranger.file);
    assert!(
        refused.is_err_and(|why| why.contains("certificate")),
        "it trusts whom it does not know"
    );
    assert!(process::request(writer.listen, "GET", "/health", "").is_err(), "it answers in clear");
}

#[test]
fn a_local_probe_needs_neither_the_scheme_nor_the_authority() {
    let place = Place::new();
    let node = place.start("w", "");
    let stranger = Authority::new(place.dir.path(), "stranger");
    let probe = |url: &str, more: &[&str]| {
        place.run(&[&["health", "--local", url], more].concat(), &stranger.file)
    };
    let local = format!("http://{}", node.listen);
    assert_eq!(probe(&local, &[]).unwrap(), "ok\n");
    assert_eq!(probe(&local, &["--role", "writer"]).unwrap(), "ok\n");
    assert!(probe(&local, &["--role", "reader"]).is_err());
    let by_name = format!("https://localhost:{}", node.listen.port());
    assert!(probe(&by_name, &[]).unwrap_err().contains("loopback address"));
    drop(node);
    assert!(probe(&local, &[]).is_err());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_certificate_is_exchanged_while_the_node_serves() {
    let place = Place::new();
    let node = place.start("w", "role = \"writer\"\nbacking = \"sqlite:main.db\"");
    let health = ["health", &url(&node)];

    // A file that is being written is no reason to stop serving.
    std::fs::write(place.file("cert.pem"), "half of a certif").unwrap();
    node.signal(libc::SIGHUP);
    wait_until("it says so", || node.logged().contains("the previous one remains in use"));
    place.run(&health, &place.authority.file).unwrap();

    // Nor is one that never ends.
    std::fs::remove_file(place.file("cert.pem")).unwrap();
    let made = Command::new("mkfifo").arg(place.file("cert.pem")).status().unwrap();
    assert!(made.success());
    wait_until("it says so", || node.logged().contains("it is not a regular file"));
    place.run(&health, &place.authority.file).unwrap();
    std::fs::remove_file(place.file("cert.pem")).unwrap();

    let next = Authority::new(place.dir.path(), "next");
    let refused = || node.logged().matches("the previous one remains in use").count();
    let before = refused();
    next.certify(&place.file("cert.pem"), &place.file("another-key.pem"));
    wait_until("it says that they do not fit", || refused() > before);
    place.run(&health, &place.authority.file).unwrap();

    next.certify(&place.file("cert.pem"), &place.file("key.pem"));
    node.signal(libc::SIGHUP);
    wait_until("it shows the new one", || place.run(&health, &next.file).is_ok());
    assert!(place.run(&health, &place.authority.file).is_err(), "and the old one no more");

    let last = Authority::new(place.dir.path(), "last");
    last.certify(&place.file("cert.pem"), &place.file("key.pem"));
    wait_until("it looks by itself, too", || place.run(&health, &last.file).is_ok());

    last.certify_until(2020, &place.file("cert.pem"), &place.file("key.pem"));
    wait_until("an expired certificate is refused", || {
        place.run(&health, &last.file).is_err_and(|why| why.contains("xpired"))
    });
}

#[test]
fn the_metric_tells_when_the_certificates_in_use_expire() {
    let place = Place::new();
    let node = place.start("w", "");
    let client = HttpsClient {
        trusted: place.authority.pem(),
        token: place.token.clone(),
        host: "localhost",
    };
    let tells = |file: &str, year: i32| {
        let seconds = rcgen::date_time_ymd(year, 1, 1).unix_timestamp();
        let line =
            format!("syncline_certificate_expiry_timestamp_seconds{{file=\"{file}\"}} {seconds}\n");
        client.request(node.admin, "GET /metrics", "").is_ok_and(|text| text.contains(&line))
    };
    wait_until("it tells both", || tells("cert", 4096) && tells("ca", 4096));

    place.authority.certify_until(2100, &place.file("cert.pem"), &place.file("key.pem"));
    let (expires_first, _) = place.authority.issue(2090);
    std::fs::write(&place.authority.file, place.authority.pem() + &expires_first).unwrap();
    wait_until("it follows both files", || tells("cert", 2100) && tells("ca", 2090));

    let logged = node.logged().len();
    place.authority.certify_until(2200, &place.file("cert.pem"), &place.file("another-key.pem"));
    wait_until("it refuses the pair", || {
        node.logged()[logged..].contains("the previous one remains in use")
    });
    assert!(tells("cert", 2100));
}

#[test]
fn an_authority_that_arrives_after_the_start_is_trusted() {
    let place = Place::new();
    let leader = place.start("a", "preset = 'leader'");
    let late = place.file("late.pem");
    let mut follower = place.configure("b", &format!("follow = ['{}']", url(&leader)));
    follower.start_with(&[("SYNCLINE__TLS__CA", late.display().to_string())]);
    let client = HttpsClient {
        trusted: place.authority.pem(),
        token: place.token.clone(),
        host: "localhost",
    };
    wait_until("it serves", || follower.logged().contains("node b serves https"));
    wait_until("it misses the file", || {
        client.request(follower.admin, "GET /v1/status", "").is_ok_and(|it| it.contains("late.pem"))
    });
    std::fs::copy(&place.authority.file, &late).unwrap();
    retry("it has a copy", || client.request(follower.listen, "GET /ready", ""));
}

#[test]
fn a_sync_follows_a_gateway_whose_token_and_certificate_are_renewed() {
    let place = Place::new();
    let [a, b] = ["a.db", "b.db"].map(|name| rusqlite::Connection::open(place.file(name)).unwrap());
    for file in [&a, &b] {
        file.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE t (n INTEGER PRIMARY KEY)")
            .unwrap();
    }
    let config = "[tls]\nmode = 'files'\ncert = 'cert.pem'\nkey = 'key.pem'\n\
                  [auth]\nmode = 'tokens'\ntokens_file = 'tokens'";
    std::fs::write(place.file("gateway.toml"), config).unwrap();
    let spawn = |arguments: &[&str]| {
        let mut command = command(arguments);
        command.current_dir(place.dir.path()).env("SYNCLINE_TOKEN_FILE", "node-token");
        Running(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    };
    let ports = Ports::reserve(1);
    let gateway = ports.address(0);
    let _gateway =
        spawn(&["gateway", "a.db", "-c", "gateway.toml", "--listen", &gateway.to_string()]);
    wait_until("it listens", || TcpStream::connect(gateway).is_ok());
    let source = format!("https://{gateway}?ca=authority.pem");
    let mut sync = spawn(&["sync", &source, "b.db", "--follow", "--every", "50ms"]);
    let mut arrives = |n: i64| {
        a.execute("INSERT INTO t VALUES (?1)", [n]).unwrap();
        wait_until("the row arrives", || {
            assert_eq!(sync.0.try_wait().unwrap(), None, "sync has ended");
            b.query_row("SELECT max(n) FROM t", [], |row| row.get(0)) == Ok(n)
        });
    };
    arrives(1);

    let next = Authority::new(place.dir.path(), "next");
    let old_token = std::fs::read_to_string(place.file("node-token")).unwrap();
    std::fs::write(&place.authority.file, next.pem()).unwrap();
    next.certify(&place.file("cert.pem"), &place.file("key.pem"));
    let token = place.token_for("renewed", "*:replicate");
    let new = HttpsClient { trusted: next.pem(), token, host: "localhost" };
    retry("the gateway has both", || new.request(gateway, "GET /version", ""));
    std::fs::write(place.file("node-token"), &new.token).unwrap();
    place
        .run(
            &["token", "revoke", "nodes", "--file", place.file("tokens").to_str().unwrap()],
            &next.file,
        )
        .unwrap();
    let old = HttpsClient { token: old_token, ..new };
    wait_until("the old token is refused", || old.request(gateway, "GET /version", "").is_err());
    arrives(2);
}

/// A command that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_follower_confirms_and_takes_over_with_tls_and_tokens() {
    let place = Place::new();
    let leader = place.start("a", "preset = 'leader'\n[limits]\nbusy_timeout = '60s'");
    let follower =
        place.start("b", &format!("follow = ['{}']\n[limits]\nbusy_timeout = '60s'", url(&leader)));
    place.sql(&leader, "CREATE TABLE t (n)");
    place.run(&["promote", &format!("https://{}", follower.admin)], &place.authority.file).unwrap();
    place.sql(&leader, "INSERT INTO t VALUES (1)");
    assert_eq!(place.sql(&follower, "SELECT n FROM t"), "n\n1\n");
}

/// The nodes' connections are older than the expiry, so their heartbeats continue.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_expired_or_future_certificate_is_a_problem_of_a_cluster() {
    let place = Place::new();
    let mut nodes = ["a", "b", "c"].map(|name| place.configure(name, ""));
    let members = format!("a={},b={},c={}", url(&nodes[0]), url(&nodes[1]), url(&nodes[2]));
    let (cert, key) = (place.file("c-cert.pem"), place.file("c-key.pem"));
    place.authority.certify(&cert, &key);
    let mut environment =
        vec![("SYNCLINE__CLUSTER__MEMBERS", members), ("SYNCLINE__CLUSTER__LEASE", "5s".into())];
    nodes[0].start_with(&environment);
    nodes[1].start_with(&environment);
    environment.push(("SYNCLINE__TLS__CERT", cert.display().to_string()));
    environment.push(("SYNCLINE__TLS__KEY", key.display().to_string()));
    nodes[2].start_with(&environment);
    let wait_status = |part: &str| {
        retry(part, || {
            let mut status =
                command(&["cluster", "status", &format!("https://{}", nodes[0].admin)]);
            status.env("SYNCLINE_TOKEN", &place.token).env("SSL_CERT_FILE", &place.authority.file);
            let text = String::from_utf8(status.output().unwrap().stdout).unwrap();
            if text.contains(part) { Ok(()) } else { Err(text) }
        })
    };
    wait_status("all is well");
    place.authority.certify_until(2001, &cert, &key);
    wait_status("at c: the certificate in tls.cert has expired");
    place
        .run(&["health", "--local", &format!("{}/main", url(&nodes[2]))], &place.authority.file)
        .unwrap();
    let refusal = || place.run(&["health", &url(&nodes[2])], &place.authority.file).unwrap_err();
    assert!(refusal().contains("init --renew"), "{}", refusal());

    let (future, future_key) = place.authority.issue_for(4000..4096);
    std::fs::write(&key, future_key).unwrap();
    std::fs::write(&cert, future).unwrap();
    wait_status("at c: the certificate in tls.cert is not valid yet");
    assert!(refusal().contains("check the clocks"), "{}", refusal());

    place.authority.certify(&cert, &key);
    wait_status("all is well");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_expired_or_future_ca_is_a_finding_unless_the_file_has_a_valid_one() {
    let place = Place::new();
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let expired = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
    let trusted = place.authority.pem();
    let (future, _) = place.authority.issue_for(4000..4096);
    std::fs::write(place.file("client.pem"), &trusted).unwrap();
    std::fs::write(&place.authority.file, format!("{expired}{future}{trusted}")).unwrap();
    let node = place.start("a", "preset = 'leader'\nacknowledge = 'disk'");
    let assert_statuses = |exit: i32, part: &str| {
        for words in [&["status"][..], &["cluster", "status"], &["cluster", "status", "--json"]] {
            let mut status = command(words);
            status.arg(format!("https://{}", node.admin));
            status
                .env("SYNCLINE_TOKEN", &place.token)
                .env("SSL_CERT_FILE", place.file("client.pem"));
            retry(part, || {
                let output = status.output().unwrap();
                let has_part = String::from_utf8_lossy(&output.stdout).contains(part);
                let is_expected = has_part && output.status.code() == Some(exit);
                if is_expected { Ok(()) } else { Err(format!("{words:?}: {output:?}")) }
            });
        }
    };
    assert_statuses(0, "main");
    let client = HttpsClient { trusted, token: place.token.clone(), host: "localhost" };
    let get = |line| retry(line, || client.request(node.admin, line, ""));
    assert!(get("GET /metrics").contains("syncline_node_findings 0"));

    std::fs::write(&place.authority.file, &expired).unwrap();
    wait_until("the status has the finding", || get("GET /v1/status").contains("ca-expired"));
    assert!(get("GET /metrics").contains("syncline_node_findings 1"));
    assert_statuses(1, "tls.ca has expired");

    std::fs::write(&place.authority.file, expired + &future).unwrap();
    assert_statuses(1, "no CA certificate in tls.ca is valid yet");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_forms_over_tls_and_drops_its_channels_when_their_token_is_revoked() {
    let place = Place::new();
    let mut nodes = ["a", "b", "c"].map(|name| place.configure(name, ""));
    let members = format!("a={},b={},c={}", url(&nodes[0]), url(&nodes[1]), url(&nodes[2]));
    nodes.iter_mut().for_each(|node| {
        node.start_with(&[
            ("SYNCLINE__CLUSTER__MEMBERS", members.clone()),
            ("SYNCLINE__CLUSTER__LEASE", "3s".into()),
        ])
    });
    let run = |arguments: &[&str]| place.run(arguments, &place.authority.file);
    wait_until("all is well", || {
        run(&["cluster", "status", &format!("https://{}", nodes[0].admin)]).is_ok()
    });
    nodes
        .iter()
        .zip(1..)
        .for_each(|(node, n)| drop(place.sql(node, &format!("CREATE TABLE t{n} (n)"))));
    run(&["token", "revoke", "nodes", "--file", place.file("tokens").to_str().unwrap()]).unwrap();
    wait_until("the nodes lose each other", || nodes[0].logged().contains("it answers 401"));
}
