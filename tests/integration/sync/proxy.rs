//! Sites behind an outbound HTTP proxy.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use rusqlite::Connection;

use super::gateway::Gateway;
use super::gateway_tables::Following;
use crate::support::ports::Ports;
use crate::support::program::command;
use crate::support::thin_line::ThinLine;
use crate::support::tls::Authority;
use crate::support::wait_until;

const LOGIN: &str = "shop:hunter%40two@";
/// `shop:hunter@two`
const BASIC: &str = "c2hvcDpodW50ZXJAdHdv";
const TOKEN: &str = "test";
const TOKEN_HASH: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";

/// Demands a login, and forwards to one port, whatever the request names.
struct Proxy {
    port: u16,
    /// The first line of each connection.
    requests: Mutex<Vec<String>>,
    /// The status with which it refuses everything.
    refusal: Mutex<Option<u16>>,
}

impl Proxy {
    fn to(server: u16) -> Arc<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let proxy = Arc::new(Proxy { port, requests: Mutex::default(), refusal: Mutex::default() });
        let shared = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let proxy = shared.clone();
                thread::spawn(move || proxy.serve(&client, server));
            }
        });
        proxy
    }

    fn serve(&self, mut client: &TcpStream, server: u16) -> std::io::Result<()> {
        let mut reader = BufReader::new(client);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && reader.read_line(&mut head)? > 0 {}
        self.requests.lock().unwrap().push(head.lines().next().unwrap_or_default().to_owned());
        let refusal = *self.refusal.lock().unwrap();
        if let Some(status) = refusal.or((!head.contains(BASIC)).then_some(407)) {
            let head = format!(
                "HTTP/1.1 {status} hunter\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
            );
            client.write_all(head.as_bytes())?;
            return reader.read_to_end(&mut Vec::new()).map(drop);
        }
        let mut server = &TcpStream::connect(("127.0.0.1", server))?;
        if head.starts_with("CONNECT") {
            client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n")?;
        } else {
            server.write_all(head.as_bytes())?;
        }
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        thread::scope(|scope| {
            scope.spawn(move || {
                let _ = std::io::copy(&mut server, &mut client);
                client.shutdown(Shutdown::Both)
            });
            let _ = std::io::copy(&mut reader, &mut server);
            server.shutdown(Shutdown::Both)
        })
    }

    fn url(&self) -> String {
        format!("http://{LOGIN}127.0.0.1:{}", self.port)
    }
}

/// A site whose address of the gateway works only through the proxy.
struct Shop {
    _gateway: Gateway,
    proxy: Arc<Proxy>,
    /// Records what the gateway sends to the proxy.
    line: Arc<ThinLine>,
    /// Nothing listens here.
    closed: Ports,
    b: String,
    token: &'static str,
    directory: tempfile::TempDir,
}

impl Shop {
    fn new(scheme: &str) -> Shop {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let sql = "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1)";
        Connection::open(path("a.db")).unwrap().execute_batch(sql).unwrap();
        fs::write(path("b.db"), "").unwrap();
        let closed = Ports::reserve(1);
        let mut b = format!("{scheme}://127.0.0.1:{}", closed.port(0));
        let (mut config, mut token) = (String::new(), "");
        if scheme == "https" {
            let [cert, key, tokens] = ["cert.pem", "key.pem", "tokens"].map(path);
            Authority::new(directory.path(), "ca").certify(&cert, &key);
            fs::write(&tokens, format!("north *:ddl,replicate {TOKEN_HASH}\n")).unwrap();
            config = format!(
                "[tls]\nmode = 'files'\ncert = {cert:?}\nkey = {key:?}\n\
                 [auth]\nmode = 'tokens'\ntokens_file = {tokens:?}\n"
            );
            b += "?ca=ca.pem";
            token = TOKEN;
        }
        fs::write(path("gateway.toml"), config).unwrap();
        let gateway =
            Gateway::start(&path("b.db"), &["-c", path("gateway.toml").to_str().unwrap()]);
        let line = ThinLine::to(gateway.url.split_once("://").unwrap().1.parse().unwrap());
        *line.recording.lock().unwrap() = Some(Vec::new());
        Shop { _gateway: gateway, proxy: Proxy::to(line.port), line, closed, b, token, directory }
    }

    /// Replaces the words `B` and `PROXY_URL`. Leading words with a `=` are variables.
    fn command(&self, line: &str) -> Command {
        let line = line.replace("PROXY_URL", &self.proxy.url());
        let words: Vec<_> =
            line.split(' ').map(|it| if it == "B" { &self.b } else { it }).collect();
        let (variables, words) =
            words.split_at(words.iter().take_while(|it| it.contains('=')).count());
        let mut command = command(words);
        command.current_dir(self.directory.path()).env("SYNCLINE_TOKEN", self.token);
        for name in ["http_proxy", "https_proxy", "all_proxy", "no_proxy"] {
            command.env_remove(name).env_remove(name.to_uppercase());
        }
        command.envs(variables.iter().filter_map(|variable| variable.split_once('=')));
        command
    }

    #[track_caller]
    fn expect(&self, succeeds: bool, line: &str, part: &str) -> String {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.success(), succeeds, "{line}: {text}");
        assert!(text.contains(part), "{line}: no {part:?} in {text}");
        assert_has_no_login(&text);
        text
    }

    fn central_rows(&self) -> u32 {
        let central = Connection::open(self.directory.path().join("b.db")).unwrap();
        central.query_row("SELECT count(*) FROM t", [], |row| row.get(0)).unwrap_or(0)
    }
}

#[track_caller]
fn assert_has_no_login(text: &str) {
    for secret in ["hunter", BASIC, "proxy_secret"] {
        assert!(!text.contains(secret), "{text}");
    }
}

const SYNC: &str = "sync a.db B --site site=north --create";

#[test]
fn every_command_and_an_error_report_go_through_a_tunnel_with_tls_from_end_to_end() {
    let shop = Shop::new("https");
    shop.expect(false, SYNC, "ENDPOINT_UNREACHABLE");
    shop.expect(true, &format!("{SYNC} --proxy PROXY_URL"), "B equals A");
    shop.expect(true, "diff a.db B --site site=north --proxy PROXY_URL", "");
    // Without A there is no round, so the report needs a connection of its own.
    shop.expect(false, "sync gone.db B --site site=north --proxy PROXY_URL", "gone.db");
    shop.expect(false, "sites B --json --proxy PROXY_URL", "gone.db cannot be opened");

    let tunnel = format!("CONNECT {} HTTP/1.1", shop.closed.address(0));
    assert!(shop.proxy.requests.lock().unwrap().iter().all(|request| *request == tunnel));
    let recording = shop.line.recording.lock().unwrap().take().unwrap();
    assert!(!String::from_utf8_lossy(&recording).contains("HTTP/1.1"));
}

#[test]
fn plain_http_goes_to_the_proxy_with_its_whole_url_and_never_with_a_token() {
    let shop = Shop::new("http");
    let sync = format!("{SYNC} --proxy PROXY_URL");
    shop.expect(false, &format!("SYNCLINE_TOKEN=secret {sync}"), "unencrypted");
    assert!(shop.proxy.requests.lock().unwrap().is_empty());
    shop.expect(true, &sync, "B equals A");
    let first = shop.proxy.requests.lock().unwrap()[0].clone();
    assert_eq!(first, format!("POST {}/v1/gateway HTTP/1.1", shop.b));
}

#[test]
fn the_variables_count_only_with_proxy_env() {
    let shop = Shop::new("https");
    shop.expect(true, &format!("https_proxy=PROXY_URL {SYNC} --proxy env"), "B equals A");
    shop.expect(false, "https_proxy=PROXY_URL all_proxy=PROXY_URL sites B", "cannot be reached:");
    let port = shop.closed.port(0);
    for (variables, is_used) in [
        ("HTTPS_PROXY=PROXY_URL", true),
        ("ALL_PROXY=PROXY_URL https_proxy=", true),
        ("http_proxy=PROXY_URL", false),
        ("all_proxy=PROXY_URL no_proxy=example.com,10.0.0.0/8,127.0.0.1:1,::1,0.0.1", true),
        ("all_proxy=PROXY_URL no_proxy=*", false),
        ("all_proxy=PROXY_URL NO_PROXY=example.com,127.0.0.0/8", false),
        (&format!("all_proxy=PROXY_URL no_proxy=127.0.0.1:{port}"), false),
    ] {
        let part = if is_used { "1 site" } else { "cannot be reached:" };
        shop.expect(is_used, &format!("{variables} sites B --proxy env"), part);
    }
    for (exception, is_used) in [("LOCALHOST", false), (".localhost", false), ("host", true)] {
        let b = format!("https://localhost:{port}?ca=ca.pem");
        let line = format!("all_proxy=PROXY_URL no_proxy={exception} sites {b} --proxy env");
        shop.expect(is_used, &line, if is_used { "1 site" } else { "cannot be reached:" });
    }
}

#[test]
fn a_refusal_names_the_proxy_and_the_cause() {
    for scheme in ["http", "https"] {
        let shop = Shop::new(scheme);
        let named =
            format!("through the proxy http://127.0.0.1:{}: the proxy answered", shop.proxy.port);
        let wrong = shop.proxy.url().replace("two", "three");
        shop.expect(false, &format!("{SYNC} --proxy {wrong}"), &format!("{named} 407"));
        assert_eq!(shop.proxy.requests.lock().unwrap().len(), 1, "a wrong login is tried once");
        for status in [403, 502] {
            *shop.proxy.refusal.lock().unwrap() = Some(status);
            shop.expect(false, &format!("{SYNC} --proxy PROXY_URL"), &format!("{named} {status}"));
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_proxy_that_is_down_malformed_or_useless_is_reported() {
    let shop = Shop::new("http");
    let down = shop.closed.address(0);
    let part = format!("through the proxy http://{down}: no connection to the proxy");
    shop.expect(false, &format!("{SYNC} --proxy {LOGIN}{down}"), &part);
    for url in ["socks5://shop:hunter@127.0.0.1:1", "http://shop:hunter", "shop:hunter%@127.0.0.1"]
    {
        shop.expect(false, &format!("{SYNC} --proxy {url}"), "--proxy does not name a proxy");
    }
    shop.expect(true, "sync a.db c.db --create --proxy PROXY_URL", "--proxy has no effect");
}

#[test]
fn a_sync_from_a_file_waits_until_the_proxy_lets_it_through() {
    let shop = Shop::new("https");
    let path = |name: &str| shop.directory.path().join(name);
    fs::write(path("b.url"), &shop.b).unwrap();
    let file = format!(
        "[[sync]]\na = 'a.db'\nb_file = 'b.url'\nsite = 'site=north'\ncreate = true\n\
         every = '50ms'\nproxy = '{}'\n",
        shop.proxy.url()
    );
    fs::write(path("sync.toml"), file).unwrap();
    let follow = format!("{SYNC} --follow --every 50ms --proxy PROXY_URL");
    for (line, rows) in [("sync -c sync.toml", 1), (&follow, 2)] {
        *shop.proxy.refusal.lock().unwrap() = Some(403);
        let sync = Following::start(shop.command(line), path("sync.log"));
        sync.wait_for("the proxy answered 403");
        *shop.proxy.refusal.lock().unwrap() = None;
        wait_until("the rows arrive", || shop.central_rows() == rows);
        assert_has_no_login(&sync.output());
        drop(sync);
        let insert = "INSERT INTO t VALUES (NULL)";
        Connection::open(path("a.db")).unwrap().execute_batch(insert).unwrap();
    }
}
