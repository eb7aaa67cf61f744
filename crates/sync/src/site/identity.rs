//! Identifies a sync's source and its process, without writing anything to A.
//!
//! [`crate::endpoint::registry::ownership`] explains how B uses them.

use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::MetadataExt;

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use crate::endpoint::Endpoint;
use crate::endpoint::identity::boot_id;
use crate::endpoint::registry::ownership::SourceIdentity;
use crate::record::sources::Source;

pub(crate) fn source_identity(a: &mut dyn Endpoint) -> Result<SourceIdentity> {
    let source = Source::of(a.address());
    let instance = a.server_instance()?.unwrap_or_else(|| {
        format!("{} {}", boot_id(), file_identity(a.address()).as_ref().unwrap_or(&source.id))
    });
    Ok(SourceIdentity { name: source.to_string(), id: source.id, instance: short_hash(&instance) })
}

/// File systems reuse inode numbers, so a file has no identity without its creation time.
fn file_identity(address: &str) -> Option<String> {
    let file = std::fs::metadata(address.strip_prefix("sqlite:")?).ok()?;
    let created = file.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some(format!("{} {} {}", file.dev(), file.ino(), created.as_nanos()))
}

/// Identifies the machine or container in which this process's ID is valid.
fn pid_namespace() -> String {
    let namespace = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    short_hash(&format!("{} {}", boot_id(), namespace.display()))
}

/// `NAMESPACE:PID:RANDOM`. The random part tells the syncs of one process apart.
pub(crate) fn new_process_name() -> String {
    let random = RandomState::new().hash_one(0) as u32;
    format!("{}:{}:{random:x}", pid_namespace(), std::process::id())
}

/// Whether the named process is known to have exited. Nothing is known about another machine or container.
pub(crate) fn has_exited(process: &str) -> bool {
    let mut parts = process.split(':');
    if parts.next() != Some(&pid_namespace()) {
        return false;
    }
    let pid = parts.next().and_then(|pid| pid.parse().ok()).filter(|pid| *pid > 0);
    pid.and_then(Pid::from_raw).is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}

fn short_hash(text: &str) -> String {
    format!("{:016x}", xxh3_64(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use crate::record::keep::StateStore;

    #[test]
    fn a_sync_keeps_the_hash_of_its_addresses() {
        for (sides, prefix) in [
            (("postgres://h:5432/d", "mysql://h:3306/d"), "027fa3def45ca96c/index/"),
            (("sqlite:/missing/a@b://c.db", "https://h/d"), "7a0845c5bda5ea4f/index/"),
        ] {
            assert_eq!(StateStore::open(sides, None, true).unwrap().index_prefix(), prefix);
        }
    }
}
