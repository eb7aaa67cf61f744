//! The gateway, and each site's `sync --follow` behind its own line.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::Value as Json;

use super::application::Application;
use crate::support::ports::Ports;
use crate::support::program::command;
use crate::support::thin_line::ThinLine;
use crate::support::wait_until;

/// A process that must run until the test kills it.
pub struct Service {
    command: Command,
    child: Child,
    log: PathBuf,
}

impl Service {
    fn spawn(mut command: Command, log: PathBuf) -> Service {
        let output = File::options().create(true).append(true).open(&log).unwrap();
        command.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        // A killed process cannot remove its temporary files.
        command.env("TMPDIR", log.parent().unwrap());
        Service { child: command.spawn().unwrap(), command, log }
    }

    pub fn assert_running(&mut self) {
        assert_eq!(self.child.try_wait().unwrap(), None, "{} shows an exit", self.log.display());
    }

    /// Sends SIGKILL, calls `meanwhile`, and starts the process again.
    pub fn kill_and_restart(&mut self, meanwhile: impl FnOnce()) {
        self.assert_running();
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        meanwhile();
        self.child = self.command.spawn().unwrap();
    }

    pub fn logged(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = self.logged();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!(
                "{} ends:\n{}",
                self.log.display(),
                lines[lines.len().saturating_sub(8)..].join("\n")
            );
        }
    }
}

pub struct Gateway {
    pub service: Service,
    pub address: SocketAddr,
    operator_token: String,
    _ports: Ports,
}

fn create_token(folder: &Path, arguments: &[&str]) -> String {
    let output = command(&["token", "create", "--file", "tokens"])
        .args(arguments)
        .current_dir(folder)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

pub fn create_site_token(folder: &Path, site: &str) -> String {
    create_token(folder, &[site, "--scope", "*:ddl", "--site", &format!("site={site}")])
}

impl Gateway {
    pub fn start(folder: &Path, database: &str) -> Gateway {
        let operator_token = create_token(folder, &["operator", "--scope", "*:replicate,ddl"]);
        let ports = Ports::reserve(1);
        let address = ports.address(0);
        let config =
            format!("node.listen = '{address}'\nauth.mode = 'tokens'\nauth.tokens_file = 'tokens'");
        fs::write(folder.join("gateway.toml"), config).unwrap();
        let mut gateway = command(&["gateway", database, "-c", "gateway.toml"]);
        gateway.current_dir(folder);
        let service = Service::spawn(gateway, folder.join("gateway.log"));
        let mut gateway = Gateway { service, address, operator_token, _ports: ports };
        gateway.wait_until_listening();
        gateway
    }

    pub fn wait_until_listening(&mut self) {
        wait_until("the gateway listens", || {
            self.service.assert_running();
            TcpStream::connect(self.address).is_ok()
        });
    }

    /// The output of `syncline sites --json`, as the operator at the centre runs it.
    pub fn sites(&self, options: &[&str]) -> Vec<Json> {
        let mut sites = command(&["sites", &format!("http://{}", self.address), "--json"]);
        let output =
            sites.args(options).env("SYNCLINE_TOKEN", &self.operator_token).output().unwrap();
        let lines = String::from_utf8(output.stdout).unwrap();
        lines.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    }
}

pub struct Site {
    pub name: String,
    pub application: Application,
    pub sync: Service,
    pub line: Arc<ThinLine>,
    token: String,
}

impl Site {
    pub fn start(
        folder: &Path,
        name: String,
        token: String,
        gateway: &Gateway,
        journal_mode: &'static str,
        seed: u64,
    ) -> Site {
        let file = folder.join(format!("{name}.db"));
        let application = Application::create(&name, &file, journal_mode, seed);
        let line = ThinLine::to(gateway.address);
        line.is_thin.store(true, Ordering::SeqCst);
        *line.recording.lock().unwrap() = Some(Vec::new());

        // All sites share one machine, so a larger fleet syncs less often.
        let every = crate::support::scenario_size("4s", "4s", "20s");
        let mut sync = command(&["sync", "--create", "--follow", "--every", every]);
        sync.args(["--version-column", "orders=version", "--walk", "8s"]);
        sync.arg(file).arg(format!("http://127.0.0.1:{}", line.port));
        sync.arg(format!("--site=site={name}")).env("SYNCLINE_TOKEN", &token);
        let sync = Service::spawn(sync, folder.join(format!("{name}.log")));
        Site { name, application, sync, line, token }
    }

    /// Compares `file` with the centre as this site, and returns all that `diff` prints. The port is that of the
    /// gateway, or of a line to the gateway.
    pub fn diff(&self, file: &Path, port: u16) -> String {
        let mut diff = command(&["diff", "--rows", "0", "--tables", "customers,orders,visits"]);
        diff.arg(file).arg(format!("http://127.0.0.1:{port}"));
        diff.arg(format!("--site=site={}", self.name)).env("SYNCLINE_TOKEN", &self.token);
        let output = diff.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}
