//! Ports that stay free while a process is restarted on them.
//!
//! A port that the system hands out is handed out again, to another test or to an outgoing connection, while
//! no process listens on it. These lie below the range that the system chooses from, and a lock file keeps other
//! tests off each until its reservation is dropped.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use super::waiting::retry;

const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;

/// Consecutive ports of 127.0.0.1.
pub struct Ports {
    first: u16,
    locks: Vec<File>,
}

impl Ports {
    pub fn reserve(count: u16) -> Ports {
        // The search never goes back, since the peers of a dropped node may still dial its ports.
        static PASSED: AtomicU32 = AtomicU32::new(0);
        let start = std::process::id() % 20 * 1_000;
        for _ in 0..COUNT {
            let passed = PASSED.fetch_add(count.into(), Ordering::Relaxed);
            let first = (FIRST + (start + passed) % COUNT) as u16;
            if let Some(ports) = Ports::try_at(first, count) {
                return ports;
            }
        }
        panic!("no {count} consecutive ports are free");
    }

    /// Reserves given ports, which another run of the tests may be using for a moment.
    pub fn wait_for(first: u16, count: u16) -> Ports {
        retry("the ports are free", || {
            Ports::try_at(first, count).ok_or(format!("{first} is taken"))
        })
    }

    fn try_at(first: u16, count: u16) -> Option<Ports> {
        let locks = (first..first + count).map(lock_if_free).collect::<Option<_>>()?;
        Some(Ports { first, locks })
    }

    pub fn port(&self, index: u16) -> u16 {
        assert!(usize::from(index) < self.locks.len(), "port {index} is not reserved");
        self.first + index
    }

    pub fn address(&self, index: u16) -> SocketAddr {
        ([127, 0, 0, 1], self.port(index)).into()
    }
}

fn lock_if_free(port: u16) -> Option<File> {
    let user = fs::metadata("/proc/self").map_or(0, |me| me.uid());
    // The same for all runs of the tests, whatever their TMPDIR is.
    let folder = PathBuf::from(format!("/tmp/syncline-test-ports-{user}"));
    fs::create_dir_all(&folder).unwrap();
    let lock = File::create(folder.join(port.to_string())).unwrap();
    lock.try_lock().ok()?;
    is_free(port).then_some(lock)
}

/// Does not listen to find out: a child process that another test is just starting would keep the listener open.
fn is_free(port: u16) -> bool {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}
