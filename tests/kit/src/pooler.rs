//! PgBouncer in front of a server, for the tests of one process that have it installed.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::ports::Ports;
use super::waiting::{PATIENCE, wait_until};

/// The server connections of each database in transaction mode.
const POOL_SIZE: usize = 4;
/// A session's state, except for the settings that PgBouncer itself restores for each client.
const STATE: &str = "SELECT concat(name, ' = ', setting) FROM pg_settings WHERE source = 'session' \
        AND name NOT IN ('application_name', 'client_encoding', 'DateStyle', 'TimeZone', 'standard_conforming_strings') \
    UNION ALL SELECT concat('role ', current_user) WHERE current_user <> session_user \
    UNION ALL SELECT concat('statement ', name, ' ', statement) FROM pg_prepared_statements \
    UNION ALL SELECT concat('cursor ', name) FROM pg_cursors \
    UNION ALL SELECT concat('lock ', objid) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid() \
    UNION ALL SELECT concat('temporary ', relname) FROM pg_class WHERE relnamespace = pg_my_temp_schema() \
    UNION ALL SELECT concat('channel ', pg_listening_channels())";

/// A running pooler; ends when dropped.
pub struct Pooler {
    /// Where to connect.
    pub address: SocketAddr,
    process: Child,
    _dir: tempfile::TempDir,
    _ports: Ports,
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Pooler {
    /// In front of `server`, with `pool_mode` "session" or "transaction"; none where it is not installed.
    pub fn start(server: SocketAddr, mode: &str) -> Option<Pooler> {
        Pooler::with_settings(server, &format!("pool_mode = {mode}"))
    }

    /// In transaction mode, with a full pool for `database`. Each transaction gets the next server connection if
    /// `is_round_robin`, and otherwise the one that was used last.
    pub fn filled(server: SocketAddr, database: &str, is_round_robin: bool) -> Option<Pooler> {
        let settings = format!(
            "pool_mode = transaction\ndefault_pool_size = {POOL_SIZE}\nserver_round_robin = {}",
            u8::from(is_round_robin)
        );
        let pooler = Pooler::with_settings(server, &settings)?;
        pooler.on_each_connection(database, "");
        Some(pooler)
    }

    /// With these lines in its configuration.
    pub fn with_settings(server: SocketAddr, settings: &str) -> Option<Pooler> {
        let program = ["/usr/sbin/pgbouncer", "/usr/bin/pgbouncer"].map(Path::new);
        let Some(program) = program.into_iter().find(|program| program.exists()) else {
            eprintln!("skipped: PgBouncer is not installed");
            return None;
        };
        let ports = Ports::reserve(1);
        let port = ports.port(0);
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pgbouncer.ini");
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={} user=postgres\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = any\n{settings}\n",
            server.port()
        );
        fs::write(&file, settings).unwrap();
        let mut command = Command::new(program);
        command.arg(&file).stdout(Stdio::null()).stderr(Stdio::null());
        // It refuses to run as root.
        if fs::metadata("/proc/self").is_ok_and(|me| std::os::unix::fs::MetadataExt::uid(&me) == 0)
        {
            const NOBODY: u32 = 65534;
            chown(dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
            chown(&file, Some(NOBODY), Some(NOBODY)).unwrap();
            command.uid(NOBODY).gid(NOBODY);
        }
        let process = command.spawn().unwrap();
        let pooler = Pooler { address: ports.address(0), process, _dir: dir, _ports: ports };
        wait_until("PgBouncer listens", || TcpStream::connect(pooler.address).is_ok());
        Some(pooler)
    }

    pub fn url(&self, database: &str) -> String {
        format!("postgres://postgres@{}/{database}", self.address)
    }

    /// What clients have left on the server connections of a [`Pooler::filled`].
    pub fn leftovers(&self, database: &str) -> BTreeSet<String> {
        self.on_each_connection(database, STATE)
    }

    /// Runs SQL on every server connection of a [`Pooler::filled`], and returns the first column of all rows.
    pub fn on_each_connection(&self, database: &str, sql: &str) -> BTreeSet<String> {
        let work = async {
            let mut clients = Vec::new();
            for _ in 0..POOL_SIZE {
                let (client, connection) =
                    tokio_postgres::connect(&self.url(database), NoTls).await.unwrap();
                tokio::spawn(connection);
                client.batch_execute("BEGIN").await.unwrap();
                clients.push(client);
            }
            let mut values = BTreeSet::new();
            for client in clients {
                for message in client.simple_query(&format!("{sql}; COMMIT")).await.unwrap() {
                    if let SimpleQueryMessage::Row(row) = message {
                        values.extend(row.get(0).map(str::to_owned));
                    }
                }
            }
            values
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let values = runtime.block_on(async { tokio::time::timeout(PATIENCE, work).await });
        values.expect("no other client keeps a transaction open")
    }
}
