//! Three processes of this program, over one backing file or with a copy each.
//!
//! Each is started with a pipe as its standard input and ends when that ends. The pipe closes with
//! this process, however it dies, so none is left behind. `run` leaves that pipe to its application,
//! so Linux is asked to kill it.

use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use syncline_api::client::{Client, DatabaseStatus, Endpoint};
use syncline_base::codes;

use super::super::arguments::DemoPreset;
use super::super::exit::{Exit, Failure};

/// In the demo's folder: the backing file, or the application's own.
pub(crate) const DATABASE_FILE: &str = "flights.db";
/// Beside it: the `copy_file` of a mirror's follower.
pub(crate) const REPLICA_FILE: &str = "replica.db";

/// Administration is this many ports above SQL.
const ADMIN: u16 = 10;
/// Under `run`, so many ports above SQL are the published one, and the application's.
pub(crate) const PUBLISHED: u16 = 3;
const APPLICATION: u16 = 6;
const START: Duration = Duration::from_secs(20);
const STOP: Duration = Duration::from_secs(5);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const OTHER_PORTS: &str = "choose others: `syncline demo --port 9000` takes 9000 to 9002 and 9010 to 9012, and `demo failover` also 9003 to 9008";

pub(crate) struct DemoNode {
    pub name: &'static str,
    /// The configured role.
    pub role: &'static str,
    pub url: String,
    pub admin_url: String,
    pub client: Client,
    pub admin: Client,
    folder: PathBuf,
    /// The published port and the application's, if the node runs one.
    publish: Option<(u16, u16)>,
    child: Option<Child>,
}

/// Three nodes in a temporary folder.
pub(crate) struct Nodes {
    /// The writer first.
    pub all: Vec<DemoNode>,
    // Dropped after the processes above have ended.
    _folder: tempfile::TempDir,
}

impl Nodes {
    /// Finds six free ports, writes three configurations, starts three processes, and waits until
    /// they answer.
    pub async fn start(port: u16, preset: DemoPreset) -> Result<Nodes, Failure> {
        Nodes::start_in(new_folder()?, port, preset).await
    }

    /// The same in a folder that may have a [`DATABASE_FILE`] already.
    pub async fn start_in(
        folder: tempfile::TempDir,
        port: u16,
        preset: DemoPreset,
    ) -> Result<Nodes, Failure> {
        check_ports(port)?;
        let has_application = preset == DemoPreset::Failover;
        if has_application {
            ensure_free(port + PUBLISHED..port + APPLICATION + 3)?;
        }
        let names = match preset {
            DemoPreset::Readers => {
                [("writer", "writer"), ("reader-1", "reader"), ("reader-2", "reader")]
            }
            DemoPreset::Leader => [("a", "leader"), ("b", "follower"), ("c", "follower")],
            DemoPreset::Quorum | DemoPreset::Failover => {
                [("a", "member"), ("b", "member"), ("c", "member")]
            }
            DemoPreset::Relay => [("east", "leader"), ("west", "follower"), ("queue", "leader")],
            DemoPreset::Mirror => [("mirror", "leader"), ("b", "follower"), ("c", "follower")],
            DemoPreset::Writers => [("a", "writer"), ("b", "writer"), ("c", "writer")],
            DemoPreset::Sites => unreachable!("the demo of sites starts no nodes"),
        };
        let all: Result<Vec<DemoNode>, Failure> = (port..)
            .zip(names)
            .map(|(own, (name, role))| {
                let source =
                    source_settings(preset, (name, role), &folder.path().join(DATABASE_FILE), port);
                let publish = has_application.then_some((own + PUBLISHED, own + APPLICATION));
                Ok(DemoNode {
                    publish,
                    ..DemoNode::prepare(folder.path(), name, role, own, &source)?
                })
            })
            .collect();
        let mut nodes = Nodes { all: all?, _folder: folder };
        for node in &mut nodes.all {
            node.start()?;
            // A cluster has no copy to show before all of its nodes run.
            if node.role != "member" {
                node.answers().await?;
            }
        }
        for node in &mut nodes.all {
            node.answers().await?;
        }
        Ok(nodes)
    }

    /// Polls all nodes until `holds`, and returns what they reported then. A node that is down reports none.
    pub async fn wait_until(
        &self,
        otherwise: &str,
        holds: impl Fn(&[Option<DatabaseStatus>]) -> bool,
    ) -> Result<Vec<Option<DatabaseStatus>>, Failure> {
        let begin = Instant::now();
        while begin.elapsed() < STEP_TIMEOUT {
            let mut seen = Vec::new();
            for node in &self.all {
                seen.push(node.admin.status().await.ok().and_then(|mut it| it.databases.pop()));
            }
            if holds(&seen) {
                return Ok(seen);
            }
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
        Err(Failure::new(Exit::No, codes::DEMO_FAILED, otherwise, ""))
    }

    pub fn writer(&self) -> &DemoNode {
        &self.all[0]
    }

    /// The reader that the demo kills.
    pub fn victim(&mut self) -> &mut DemoNode {
        self.all.last_mut().expect("there are three nodes")
    }
}

impl Drop for Nodes {
    /// Stops the readers first, so that they do not report a lost writer.
    fn drop(&mut self) {
        self.all.iter_mut().rev().for_each(DemoNode::stop);
    }
}

pub(crate) fn new_folder() -> io::Result<tempfile::TempDir> {
    tempfile::Builder::new().prefix("syncline-demo-").tempdir()
}

/// Checks all ports before any process starts.
pub(crate) fn check_ports(port: u16) -> Result<(), Failure> {
    if port == 0 || port > u16::MAX - ADMIN - 2 {
        let message = format!("the demo cannot begin at port {port}");
        return Err(Failure::new(Exit::Usage, codes::PORT_TAKEN, &message, OTHER_PORTS));
    }
    ensure_free((port..port + 3).chain(port + ADMIN..port + ADMIN + 3))
}

fn ensure_free(ports: impl Iterator<Item = u16>) -> Result<(), Failure> {
    for port in ports {
        TcpListener::bind(("127.0.0.1", port)).map_err(|e| {
            let message = format!("port {port} cannot be used: {e}");
            Failure::new(Exit::Usage, codes::PORT_TAKEN, &message, OTHER_PORTS)
        })?;
    }
    Ok(())
}

impl DemoNode {
    fn prepare(
        shared: &Path,
        name: &'static str,
        role: &'static str,
        port: u16,
        source: &str,
    ) -> Result<DemoNode, Failure> {
        let folder = shared.join(name);
        fs::create_dir(&folder)?;
        fs::write(folder.join("syncline.toml"), configuration(name, role, port, &folder, source))?;
        let url = format!("http://127.0.0.1:{port}");
        let client = Client::new(Endpoint::parse(&url)?, Duration::from_secs(10))?;
        let admin_url = format!("http://127.0.0.1:{}", port + ADMIN);
        let admin = Client::new(Endpoint::parse(&admin_url)?, START)?;
        Ok(DemoNode {
            name,
            role,
            url,
            admin_url,
            client,
            admin,
            folder,
            publish: None,
            child: None,
        })
    }

    pub fn start(&mut self) -> Result<(), Failure> {
        let log = File::options().create(true).append(true).open(self.log())?;
        self.child =
            Some(self.command()?.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).spawn()?);
        Ok(())
    }

    fn command(&self) -> io::Result<Command> {
        let (program, configuration) =
            (std::env::current_exe()?, self.folder.join("syncline.toml"));
        let mut command = Command::new(&program);
        let Some((published, application)) = self.publish else {
            command.args(["serve", "--until-stdin-ends", "-c"]).arg(configuration);
            return Ok(command);
        };
        command.args(["run", "--publish", &format!("127.0.0.1:{published}:{application}"), "-c"]);
        command.arg(configuration).arg("--").arg(program);
        command.args(["demo", "--port", &application.to_string(), "--application"]);
        command.arg(application_file(&self.folder));
        #[cfg(target_os = "linux")]
        // SAFETY: the closure makes one system call, and allocates nothing.
        unsafe {
            use rustix::process::{Signal, set_parent_process_death_signal};
            std::os::unix::process::CommandExt::pre_exec(&mut command, || {
                Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
            });
        }
        Ok(command)
    }

    pub async fn answers(&mut self) -> Result<(), Failure> {
        let begin = Instant::now();
        while self.client.position("flights").await.is_err() {
            if self.ended() || begin.elapsed() > START {
                return Err(self.did_not_start());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Whether the process has exited unexpectedly.
    pub fn ended(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| !matches!(child.try_wait(), Ok(None)))
    }

    fn did_not_start(&self) -> Failure {
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let last: Vec<&str> = log.lines().rev().take(5).collect();
        let last: Vec<&str> = last.into_iter().rev().collect();
        let message = format!("{} does not start; its log ends:\n{}", self.name, last.join("\n"));
        Failure::new(Exit::No, codes::DEMO_FAILED, &message, "")
    }

    fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    /// Ends it without warning, as a crash would (SIGKILL). Its application ends with the pipe.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Lets it drain; kills it if that takes too long.
    fn stop(&mut self) {
        // `run` would hand over, and start the application elsewhere.
        if self.publish.is_some() {
            self.kill();
        }
        let Some(child) = &mut self.child else { return };
        drop(child.stdin.take());
        let begin = Instant::now();
        while matches!(child.try_wait(), Ok(None)) && begin.elapsed() < STOP {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.kill();
    }
}

/// Each machine has its own, outside the node's folder.
fn application_file(node_folder: &Path) -> PathBuf {
    node_folder.with_extension("application").join("shop.db")
}

/// The keys that say where a node of this role gets its rows.
fn source_settings(
    preset: DemoPreset,
    (name, role): (&str, &str),
    backing: &Path,
    first_port: u16,
) -> String {
    let replica = toml::Value::from(backing.with_file_name(REPLICA_FILE).display().to_string());
    let own_file = application_file(&backing.with_file_name(name)).display().to_string();
    let backing = toml::Value::from(format!("sqlite:{}", backing.display()));
    let relay = format!("preset = \"relay\"\nqueue = \"http://127.0.0.1:{}\"", first_port + 2);
    match role {
        _ if preset == DemoPreset::Writers => format!(
            "preset = \"writers\"\nqueue = \"http://127.0.0.1:{}\"\nmerge.schema_writer = \"a\"\n\
             merge.columns = {{ \"flights.free\" = \"sum\", \"flights.fare\" = \"min\", \"flights.remark\" = \"versions\" }}",
            first_port + 2
        ),
        "leader" if preset == DemoPreset::Relay && name != "queue" => relay,
        "follower" if preset == DemoPreset::Relay => {
            format!("{relay}\nfollow = [\"http://127.0.0.1:{first_port}\"]")
        }
        "leader" if preset == DemoPreset::Mirror => format!("mirror.source = {backing}"),
        "follower" if preset == DemoPreset::Mirror && name == "b" => {
            format!("copy_file = {replica}\nfollow = [\"http://127.0.0.1:{first_port}\"]")
        }
        "member" => {
            let members = (first_port..)
                .zip(["a", "b", "c"])
                .map(|(port, name)| format!("{name} = \"http://127.0.0.1:{port}\""));
            let rows = match preset {
                DemoPreset::Failover => format!("mirror.source = {}", toml::Value::from(own_file)),
                _ => "preset = \"quorum\"".into(),
            };
            format!(
                "{rows}\n\n[cluster]\nmembers = {{ {} }}",
                members.collect::<Vec<_>>().join(", ")
            )
        }
        "leader" => "preset = \"leader\"".into(),
        "follower" => format!("preset = \"leader\"\nfollow = [\"http://127.0.0.1:{first_port}\"]"),
        "writer" => format!("backing = {backing}\nworking_copy = \"disk\""),
        _ => format!("backing = {backing}\nworking_copy = \"memory\""),
    }
}

fn configuration(name: &str, role: &str, port: u16, folder: &Path, source: &str) -> String {
    let role = if role == "member" { String::new() } else { format!("role = \"{role}\"\n") };
    let (admin, folder) = (port + ADMIN, toml::Value::from(folder.display().to_string()));
    format!(
        "[node]\nname = \"{name}\"\ndata_dir = {folder}\nlisten = \"127.0.0.1:{port}\"\nadmin_listen = \"127.0.0.1:{admin}\"\n\n\
         [databases.flights]\n{role}{source}\n\n\
         [databases.flights.heal]\ncheck_every = \"2s\"\nfull_every = \"10s\"\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_port_is_named_with_the_flag_that_helps() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let failure = check_ports(port).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.text.contains(&format!("port {port}")) && failure.text.contains("--port"));
        assert!(check_ports(u16::MAX).is_err() && check_ports(0).is_err());
    }

    #[test]
    fn each_configuration_is_one_that_serve_accepts() {
        for role in ["writer", "reader"] {
            let source =
                source_settings(DemoPreset::Readers, ("n", role), Path::new("/tmp/x.db"), 8080);
            let text = configuration("n", role, 8080, Path::new("/tmp/a b"), &source);
            let sources = crate::config::Sources {
                file: Some(("demo".into(), text)),
                environment: Vec::new(),
                flags: Vec::new(),
                host: String::new(),
                read: &|_| Err(io::ErrorKind::NotFound.into()),
            };
            let config = crate::config::Config::load(&sources).unwrap_or_else(|e| panic!("{e}"));
            assert_eq!(config.databases[0].backing.file(), Some(Path::new("/tmp/x.db")));
            assert_eq!(config.node.data_dir, Path::new("/tmp/a b"));
        }
    }
}
