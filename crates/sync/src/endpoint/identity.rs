//! Recognizes a database under any of its addresses, without writing to it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use syncline_base::net::host_name;
use xxhash_rust::xxh3::xxh3_64;

/// Identifies a database while its server runs. It holds only hashes, because a gateway tells it to every client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseIdentity {
    pub(crate) database: u64,
    /// PostgreSQL's schema for unqualified names.
    schema: u64,
}

impl DatabaseIdentity {
    pub(crate) fn new(database: &str, schema: &str) -> DatabaseIdentity {
        DatabaseIdentity {
            database: xxh3_64(database.as_bytes()),
            schema: xxh3_64(schema.as_bytes()),
        }
    }

    /// The name is empty if `search_path` has no schema that exists.
    pub(crate) fn has_first_schema(&self, name: &str) -> bool {
        self.schema == xxh3_64(name.as_bytes())
    }

    /// The creation time tells apart the files of two machines that have the same [`boot_id`].
    pub fn of_file(path: impl AsRef<Path>) -> Option<DatabaseIdentity> {
        let file = std::fs::metadata(path).ok()?;
        let created =
            file.created().ok().and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        let created = created.unwrap_or_default().as_nanos();
        Some(DatabaseIdentity::new(
            &format!("{} {} {} {created}", boot_id(), file.dev(), file.ino()),
            "",
        ))
    }
}

/// Only Linux has one. Elsewhere, machines are told apart by their names.
pub(crate) fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_else(|_| host_name())
}
