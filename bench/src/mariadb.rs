//! A private MariaDB with one semi-synchronous replica, or three under Galera, and mariadb-slap against it.
//!
//! The primary syncs its redo log and its binary log at each commit. The replica confirms and applies
//! without a sync, as by default. With `sync_relay_log = 1` it syncs each event singly, which is too
//! slow to be a fair baseline.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::node::{Process, free_address, wait_until};
use crate::postgres::{checked, is_root, number_after};
use crate::workload::BODY;
use crate::{Result, Settings};

const WITHIN: Duration = Duration::from_secs(60);

const CREATE: &str = "CREATE DATABASE bench; CREATE TABLE bench.bench \
    (id bigint AUTO_INCREMENT PRIMARY KEY, client bigint NOT NULL, body text NOT NULL)";

const PRIMARY: &[&str] = &[
    "--server-id=1",
    "--log-bin=binlog",
    "--sync-binlog=1",
    "--innodb-flush-log-at-trx-commit=1",
    "--rpl-semi-sync-master-enabled=ON",
    "--rpl-semi-sync-master-wait-point=AFTER_SYNC",
];

const REPLICA: &[&str] = &[
    "--server-id=2",
    "--relay-log=relay",
    "--innodb-flush-log-at-trx-commit=0",
    "--rpl-semi-sync-slave-enabled=ON",
];

/// Two servers that are stopped and removed when they go out of scope.
pub struct MariaDb {
    primary: Server,
    replica: Server,
    /// As the primary reports it.
    pub version: String,
}

impl MariaDb {
    /// The first of the needed programs that is not installed.
    pub fn missing() -> Option<&'static str> {
        let needed = ["mariadbd", "mariadb-install-db", "mariadb", "mariadb-slap"];
        needed.into_iter().find(|name| program(name).is_err())
    }

    /// Starts both servers and creates the table.
    pub fn start(settings: &Settings) -> Result<Self> {
        let primary = Server::start(settings, PRIMARY, None)?;
        let replica = Server::start(settings, REPLICA, None)?;
        replica.sql(&format!(
            "CHANGE MASTER TO master_host = '127.0.0.1', master_port = {}, master_user = 'root'; \
             START SLAVE",
            primary.port
        ))?;
        wait_until("MariaDB's replica", WITHIN, || {
            Ok(primary.status("Rpl_semi_sync_master_clients")? == 1.0)
        })?;
        primary.sql(CREATE)?;
        let version = primary.sql("SELECT substring_index(version(), '-', 1)")?;
        Ok(MariaDb { primary, replica, version })
    }

    /// Inserts about `rows` rows, each in a transaction of its own, and returns rows a second.
    pub fn slap(&self, clients: usize, rows: usize) -> Result<f64> {
        let rows = rows.max(1).next_multiple_of(clients);
        let seconds = self.primary.slap(clients, rows)?;
        if self.primary.status("Rpl_semi_sync_master_no_tx")? > 0.0 {
            return Err("MariaDB acknowledged commits that its replica had not confirmed".into());
        }
        // A replica that still applies would take CPU time from the next measurement.
        let head = self.primary.sql("SELECT @@gtid_binlog_pos")?;
        match self.replica.sql(&format!("SELECT master_gtid_wait('{head}', 60)"))?.as_str() {
            "0" => Ok(rows as f64 / seconds.max(0.001)),
            _ => Err("MariaDB's replica did not catch up".into()),
        }
    }
}

/// Three servers that all take writes.
pub struct Galera(Vec<Server>);

impl Galera {
    /// All begin empty, so each is given the position of the first in place of a state transfer.
    pub fn start(settings: &Settings) -> Result<Galera> {
        let (first, mut servers) = (free_address()?, Vec::<Server>::new());
        for i in 0..3 {
            let (own, join) =
                if i == 0 { (first, String::new()) } else { (free_address()?, first.to_string()) };
            let options = format!(
                "--wsrep-on --wsrep-provider=/usr/lib/galera/libgalera_smm.so --binlog-format=ROW --innodb-autoinc-lock-mode=2 \
                 --innodb-flush-log-at-trx-commit=1 --wsrep-slave-threads=4 --wsrep-sst-method=skip --wsrep-node-address={own} \
                 --wsrep-cluster-address=gcomm://{join} --wsrep-provider-options=gmcast.listen_addr=tcp://{own};ist.recv_addr={}",
                free_address()?
            );
            let state = servers.first().map(Server::galera_state).transpose()?;
            servers.push(Server::start(settings, &options.split(' ').collect::<Vec<_>>(), state)?);
            wait_until("Galera", WITHIN, || Ok(servers[i].status("wsrep_local_state")? == 4.0))?;
        }
        servers[0].sql(CREATE)?;
        let galera = Galera(servers);
        galera.wait_applied().map(|()| galera)
    }

    fn wait_applied(&self) -> Result<()> {
        self.0.iter().try_for_each(|server| {
            server.sql("SET wsrep_sync_wait = 1; SELECT max(id) FROM bench.bench").map(drop)
        })
    }

    /// Inserts about `rows` rows at each server, and returns rows a second of all together.
    pub fn rate(&self, clients: usize, rows: usize) -> Result<f64> {
        let rows = rows.max(1).next_multiple_of(clients);
        let seconds = std::thread::scope(|scope| {
            let loads: Vec<_> = self
                .0
                .iter()
                .map(|server| scope.spawn(move || server.slap(clients, rows)))
                .collect();
            loads.into_iter().try_fold(0.001, |most, load| {
                load.join().expect("it does not panic").map(|it| it.max(most))
            })
        })?;
        self.wait_applied().map(|()| 3.0 * rows as f64 / seconds)
    }
}

struct Server {
    _process: Process,
    _dir: tempfile::TempDir,
    port: u16,
}

impl Server {
    fn start(settings: &Settings, options: &[&str], galera_state: Option<String>) -> Result<Self> {
        let (dir, port) = (settings.fresh_dir()?, free_address()?.port());
        let mut common = vec![format!("--datadir={}", dir.path().join("data").display())];
        common.extend(is_root().then(|| "--user=root".into()));
        let mut install = program("mariadb-install-db")?;
        install.env_remove("LD_PRELOAD").args(&common);
        checked(install.args(["--auth-root-authentication-method=normal", "--skip-test-db"]))?;
        galera_state
            .map(|state| std::fs::write(dir.path().join("data/grastate.dat"), state))
            .transpose()?;
        let mut command = program("mariadbd")?;
        command.args(common).args(options).arg(format!("--port={port}"));
        command.args(["--bind-address=127.0.0.1", "--socket=socket", "--max-connections=300"]);
        let log = std::fs::File::create(dir.path().join("log"))?;
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?;
        let server = Server { _process: Process(child), _dir: dir, port };
        wait_until("MariaDB", WITHIN, || Ok(server.sql("SELECT 1")? == "1"))?;
        Ok(server)
    }

    /// Returns the seconds that it took.
    fn slap(&self, clients: usize, rows: usize) -> Result<f64> {
        let mut slap = self.client("mariadb-slap")?;
        slap.args(["--create-schema=bench", "--no-drop"]);
        slap.arg(format!("--query=INSERT INTO bench (client, body) VALUES (1, '{BODY}')"));
        slap.args([format!("--concurrency={clients}"), format!("--number-of-queries={rows}")]);
        let output = checked(&mut slap)?;
        let seconds = number_after(&output, "Average number of seconds to run all queries:");
        let seconds = seconds.ok_or_else(|| format!("mariadb-slap said: {output}"))?;
        Ok(seconds)
    }

    fn client(&self, name: &str) -> Result<Command> {
        let mut command = program(name)?;
        command.args(["--protocol=tcp", "--host=127.0.0.1", "--user=root", "--skip-ssl"]);
        command.arg(format!("--port={}", self.port));
        Ok(command)
    }

    fn sql(&self, sql: &str) -> Result<String> {
        Ok(checked(self.client("mariadb")?.args(["-NBe", sql]))?.trim().to_owned())
    }

    fn galera_state(&self) -> Result<String> {
        let uuid = self.sql("SHOW STATUS LIKE 'wsrep_local_state_uuid'")?;
        Ok(format!(
            "version: 2.1\nuuid: {}\nseqno: {}\n",
            uuid.rsplit('\t').next().unwrap_or_default(),
            self.status("wsrep_last_committed")?
        ))
    }

    fn status(&self, name: &str) -> Result<f64> {
        let line = self.sql(&format!("SHOW GLOBAL STATUS LIKE '{name}'"))?;
        Ok(number_after(&line, name).ok_or_else(|| format!("MariaDB reports no {name}"))?)
    }
}

/// One of MariaDB's programs, told to ignore the machine's configuration.
fn program(name: &str) -> Result<Command> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
    let found = dirs.map(|dir| dir.join(name)).find(|file| file.exists());
    let mut command = Command::new(found.ok_or_else(|| format!("{name} is not installed"))?);
    command.arg("--no-defaults");
    Ok(command)
}
