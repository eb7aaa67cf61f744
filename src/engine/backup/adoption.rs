//! Makes every backup take a snapshot after an adoption.
//!
//! A commit that touched another program's rows applies to no other copy, so a restore may never reach the adoption
//! that follows it. For a backup, the log therefore breaks off before the latest adoption, as if it had been trimmed.
//!
//! Left out: other nodes do not learn of the break, so a new leader does not take a snapshot that is still due.

use crate::backup::scratch_failed;
use crate::change::Version;
use crate::engine::database::Database;
use crate::engine::options::DatabaseOptions;
use crate::error::Result;
use crate::net::run_blocking;

const FILE: &str = "adopted";

impl Database {
    /// Commits the stored rows. The break is recorded first, so that no crash leaves an adoption without it.
    pub(in crate::engine) fn adopt_with_backup_break(&self) -> Result<()> {
        let adoption = self.commit_command(|leader| {
            let options = &leader.shared().options;
            let path = options.data_file(FILE);
            let version = leader.shared().position().version;
            options.disk.write_atomic(&path, &version.0.to_be_bytes()).map_err(scratch_failed)?;
            leader.adopt()
        });
        run_blocking(adoption).map(drop)
    }
}

/// The last version before this node's latest attempt to adopt rows.
pub(super) fn log_break(options: &DatabaseOptions) -> Result<Option<Version>> {
    let bytes = options.disk.read(&options.data_file(FILE)).map_err(scratch_failed)?;
    let bytes = bytes.and_then(|bytes| <[u8; 8]>::try_from(bytes).ok());
    Ok(bytes.map(|bytes| Version(u64::from_be_bytes(bytes))))
}
