//! Every secret of a cluster is replaced in the three steps of docs/operate/security.md, while clients write at each node.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde_json::json;
use syncline_api::hash_of;
use syncline_engine::ClusterStatus;

use crate::support::process::Node;
use crate::support::tls::{Authority, HttpsClient};
use crate::support::voters::has_recovered;
use crate::support::{back_off, retry, wait_until};

#[derive(Clone, Copy)]
enum Mode {
    Tokens,
    Jwt,
}

#[derive(Clone, Copy)]
enum Delivery {
    /// Each file is renamed into place, and the node gets SIGHUP.
    Signal,
    /// The link `..data` is pointed at a new folder, and the node is told nothing.
    Kubernetes,
}

/// One generation of all secrets.
struct Secrets {
    authority: Authority,
    certificate: String,
    key: String,
    node_token: String,
    client_token: String,
    /// Lines of the file of tokens, or the key for signed ones.
    verifier: String,
}

impl Secrets {
    fn new(dir: &Path, name: &str, mode: Mode) -> Secrets {
        let authority = Authority::new(dir, name);
        let (certificate, key) = authority.issue(4096);
        let mut verifier = match mode {
            Mode::Tokens => String::new(),
            Mode::Jwt => format!("the {name} secret, which is long enough to sign with"),
        };
        let mut token = |holder: &str, scopes: &str| match mode {
            Mode::Jwt => signed(&verifier, holder, scopes),
            Mode::Tokens => {
                let token = format!("{name}-{holder}");
                let hash = hash_of(&token).map(|byte| format!("{byte:02x}")).concat();
                verifier += &format!("{token} {scopes} {hash}\n");
                token
            }
        };
        let node_token = token("nodes", "*:replicate");
        let client_token = token("client", "*:ddl");
        Secrets { authority, certificate, key, node_token, client_token, verifier }
    }

    fn client(&self, trusted: &[&Secrets]) -> HttpsClient {
        let trusted = trusted.iter().map(|it| it.authority.pem()).collect();
        HttpsClient { trusted, token: self.client_token.clone(), host: "localhost" }
    }

    /// The files of a node that shows these secrets.
    fn files(&self, accepted: &[&Secrets], mode: Mode) -> Files {
        let verifiers: Vec<_> = accepted.iter().map(|it| it.verifier.as_str()).collect();
        let separator = match mode {
            Mode::Tokens => "",
            Mode::Jwt => "\n---\n",
        };
        [
            ("logins", verifiers.join(separator)),
            ("ca.pem", accepted.iter().map(|it| it.authority.pem()).collect()),
            ("node-token", self.node_token.clone()),
            ("node.pem", self.certificate.clone()),
            ("node.key", self.key.clone()),
        ]
    }
}

type Files = [(&'static str, String); 5];

fn signed(secret: &str, subject: &str, scopes: &str) -> String {
    let expires = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    let claims = json!({"sub": subject, "scopes": scopes, "exp": expires});
    let parts = [json!({"alg": "HS256"}), claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string()));
    let text = parts.join(".");
    let signature =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), text.as_bytes());
    format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// A node, and the folder with its secrets.
struct Member {
    node: Node,
    volume: PathBuf,
    delivery: Delivery,
}

impl Member {
    fn new(dir: &Path, name: &str, mode: Mode, delivery: Delivery) -> Member {
        let volume = dir.join(format!("{name}-secrets"));
        fs::create_dir(&volume).unwrap();
        let at = volume.display();
        let logins = match mode {
            Mode::Tokens => "mode = 'tokens'\ntokens_file",
            Mode::Jwt => "mode = 'jwt'\njwt_algorithm = 'HS256'\njwt_key_file",
        };
        let config = format!(
            "[tls]\nmode = 'files'\ncert = '{at}/node.pem'\nkey = '{at}/node.key'\nca = '{at}/ca.pem'\n\
             [auth]\nnode_token_file = '{at}/node-token'\n{logins} = '{at}/logins'\n"
        );
        Member { node: Node::new(dir, name, &config), volume, delivery }
    }

    fn write(&self, files: &Files) {
        let at = |name: &str| self.volume.join(name);
        match self.delivery {
            Delivery::Signal => {
                for (name, text) in files {
                    if fs::read_to_string(at(name)).ok().as_ref() != Some(text) {
                        fs::write(at("new"), text).unwrap();
                        fs::rename(at("new"), at(name)).unwrap();
                    }
                }
            }
            Delivery::Kubernetes => {
                let previous = fs::read_link(at("..data"));
                let folder = tempfile::Builder::new().prefix("..").tempdir_in(&self.volume);
                let folder = folder.unwrap().keep();
                for (name, text) in files {
                    fs::write(folder.join(name), text).unwrap();
                    if previous.is_err() {
                        symlink(Path::new("..data").join(name), at(name)).unwrap();
                    }
                }
                symlink(&folder, at("..data_tmp")).unwrap();
                fs::rename(at("..data_tmp"), at("..data")).unwrap();
                if let Ok(previous) = previous {
                    fs::remove_dir_all(previous).unwrap();
                }
            }
        }
    }

    /// Waits until the log names the logins, the authorities, the token and the certificate. Each step leaves two of
    /// them unchanged unless Kubernetes writes them, so only the signal makes the node read all four.
    fn renew(&self, files: &Files) {
        let before = self.node.logged().len();
        self.write(files);
        let begin = match self.delivery {
            Delivery::Kubernetes => "",
            Delivery::Signal => {
                self.node.signal(libc::SIGHUP);
                "SIGHUP"
            }
        };
        retry("the node reads its files", || {
            let log = self.node.logged();
            let (_, since) = log[before..].split_once(begin).ok_or("no signal yet")?;
            let has_read = |what| since.contains(&format!("{what} was read again"));
            let all = ["CA certificates", "this node's token", "the certificate"];
            let has_logins = has_read("the tokens file") || has_read("signed tokens");
            if has_logins && all.into_iter().all(has_read) { Ok(()) } else { Err(since.to_owned()) }
        });
    }
}

/// A client at each node, which never retries. They stop when this is dropped.
struct Load(Arc<LoadState>);

struct LoadState {
    /// Each write holds it, so replacing it waits for the writes with the old token.
    client: RwLock<HttpsClient>,
    written: [AtomicU64; 3],
    failures: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl Load {
    fn start(client: HttpsClient, nodes: [SocketAddr; 3]) -> Load {
        let state = Arc::new(LoadState {
            client: RwLock::new(client),
            written: Default::default(),
            failures: Mutex::default(),
            is_over: false.into(),
        });
        for (i, node) in nodes.into_iter().enumerate() {
            let state = state.clone();
            std::thread::spawn(move || {
                loop {
                    let client = state.client.read().unwrap();
                    if state.is_over.load(Ordering::SeqCst) {
                        return;
                    }
                    match client.execute(node, "INSERT INTO t VALUES (1)") {
                        Ok(_) => drop(state.written[i].fetch_add(1, Ordering::SeqCst)),
                        Err(why) => {
                            state.failures.lock().unwrap().push(format!("node {i}: {why}"));
                            back_off();
                        }
                    }
                }
            });
        }
        Load(state)
    }

    fn switch_to(&self, client: HttpsClient) {
        *self.0.client.write().unwrap() = client;
    }

    /// Waits for some more writes at each node, and fails if one has failed.
    fn goes_on(&self) {
        for written in &self.0.written {
            let goal = written.load(Ordering::SeqCst) + 3;
            wait_until("clients write", || {
                let failures = self.0.failures.lock().unwrap().clone();
                assert!(failures.is_empty(), "{failures:#?}");
                written.load(Ordering::SeqCst) >= goal
            });
        }
    }

    /// How many writes there were.
    fn stop(&self) -> u64 {
        self.0.is_over.store(true, Ordering::SeqCst);
        let _no_write_runs = self.0.client.write().unwrap();
        assert_eq!(*self.0.failures.lock().unwrap(), [""; 0]);
        self.0.written.iter().map(|written| written.load(Ordering::SeqCst)).sum()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::SeqCst);
    }
}

/// Waits until the node sees no problem; the epoch.
fn healthy_epoch(client: &HttpsClient, node: &Node) -> u64 {
    retry("all is well", || {
        let body = client.request(node.admin, "GET /v1/cluster", "")?;
        let status: ClusterStatus = serde_json::from_str(&body).unwrap();
        let database =
            status.databases.first().filter(|it| it.leader.is_some() && it.candidate.is_none());
        database.filter(|_| has_recovered(&status)).map(|it| it.epoch).ok_or(body)
    })
}

fn rotate_everything(mode: Mode, delivery: Delivery) {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = &["old", "new"].map(|name| Secrets::new(dir.path(), name, mode));
    let mut members = ["a", "b", "c"].map(|name| Member::new(dir.path(), name, mode, delivery));
    let addresses = members.each_ref().map(|member| member.node.listen);
    let [a, b, c] = addresses;
    for member in &mut members {
        member.write(&old.files(&[old], mode));
        member.node.start_with(&[
            ("SYNCLINE__CLUSTER__MEMBERS", format!("a=https://{a},b=https://{b},c=https://{c}")),
            ("SYNCLINE__CLUSTER__LEASE", "5s".into()),
        ]);
    }
    for member in &members {
        wait_until("it serves", || member.node.logged().contains(" serves https"));
    }
    let client = old.client(&[old]);
    let epochs = members.each_ref().map(|member| healthy_epoch(&client, &member.node));
    client.execute(a, "CREATE TABLE t (n)").unwrap();
    let load = Load::start(client, addresses);
    let renew_one_by_one = |files: Files| {
        for member in &members {
            member.renew(&files);
            load.goes_on();
        }
    };

    renew_one_by_one(old.files(&[old, new], mode));
    load.switch_to(new.client(&[old, new]));
    renew_one_by_one(new.files(&[old, new], mode));
    let client = new.client(&[new]);
    load.switch_to(client.clone());
    renew_one_by_one(new.files(&[new], mode));

    // A node rechecks the token of an open channel once a second. The next channel needs all of the new secrets.
    let revoked = Instant::now();
    while revoked.elapsed() < Duration::from_secs(2) {
        load.goes_on();
    }
    let written = load.stop().to_string();
    assert_eq!(members.each_ref().map(|member| healthy_epoch(&client, &member.node)), epochs);
    for node in addresses {
        wait_until("it has every write", || {
            client.execute(node, "SELECT count(*) FROM t").unwrap()[0][0]["value"] == written
        });
        for token in [&old.client_token, &old.node_token] {
            let revoked = HttpsClient { token: token.clone(), ..client.clone() };
            let refusal = revoked.request(node, "GET /version", "").unwrap_err();
            assert!(refusal.contains("AUTH_REQUIRED"), "{refusal}");
        }
        let refusal = new.client(&[old]).execute(node, "SELECT 1").unwrap_err();
        assert!(refusal.contains("certificate"), "{refusal}");
    }
}

#[test]
#[ignore = "it is a slow variant of its neighbour: ./test --ci"]
fn tokens_and_certificates_change_by_signal_and_no_write_fails() {
    rotate_everything(Mode::Tokens, Delivery::Signal);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn tokens_and_certificates_change_as_in_kubernetes_and_no_write_fails() {
    rotate_everything(Mode::Tokens, Delivery::Kubernetes);
}

#[test]
fn signing_keys_and_certificates_change_by_signal_and_no_write_fails() {
    rotate_everything(Mode::Jwt, Delivery::Signal);
}

#[test]
#[ignore = "it is a slow variant of its neighbour: ./test --ci"]
fn signing_keys_and_certificates_change_as_in_kubernetes_and_no_write_fails() {
    rotate_everything(Mode::Jwt, Delivery::Kubernetes);
}
