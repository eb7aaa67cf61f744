//! PgBouncer in front of a server, for the tests of one process that have it installed.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::ports::Ports;
use super::wait_until;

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
             listen_port = {port}\nunix_socket_dir =\nauth_type = any\npool_mode = {mode}\n\
             server_round_robin = 1\n",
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
}
