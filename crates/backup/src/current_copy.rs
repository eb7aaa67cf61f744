//! Downloads a node's copy for `export`, and has the leader vouch for it as for a backup.
//!
//! A copy is *current* if it has every write that was acknowledged before the download began, and none that a failover
//! can undo. Any other copy is still downloaded, because a repair may need just that one.

use std::path::Path;
use std::time::Instant;

use syncline_base::change::{Standing, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::Source;
use syncline_store::sqlite::SqliteStore;

use super::incomplete::missing_versions;
use super::name::epoch_at;
use super::origin::{Origin, Progress, ReadRequest};
use super::remote::RemoteNode;

impl RemoteNode {
    /// Writes a recounted copy to `file`. Returns why it is not known to be current, if it is not.
    pub fn export(&self, file: &Path, progress: Progress<'_>) -> Result<Option<Error>> {
        let began = Instant::now();
        let required = self.read(&ReadRequest::default()).map(|slice| slice.head.version);
        let waited = began.elapsed();
        let version = required.as_ref().copied().unwrap_or_default();
        let path = format!("/v1/export?unambiguous=true&version={version}");
        let stale = self.download(&path, file, progress)?;

        Ok(match required {
            Ok(required) => {
                let copy = SqliteStore::open_scratch(file)?.standing()?;
                self.vouch_for(&copy, required).err()
            }
            // A destination may have no link to its leader, and know from its queue that it is current.
            Err(error)
                if error.code() == codes::WRITER_UNAVAILABLE
                    && stale.is_some_and(|stale| stale <= waited) =>
            {
                None
            }
            Err(error) => Some(error),
        })
    }

    fn vouch_for(&self, copy: &Standing, required: Version) -> Result<()> {
        let version = copy.position.version;
        if let Some(missing) = missing_versions(version, required) {
            return Err(Error::retry(codes::BEHIND, format!("the node's copy lacks {missing}")));
        }
        // The leader answers once all its commits are acknowledged. Its log may have dropped this one meanwhile.
        let leader = self.read(&ReadRequest { after: Some(version), ..ReadRequest::default() })?;
        let stands = version <= leader.head.version
            && leader.chain.is_none_or(|chain| chain == copy.position.chain)
            && epoch_at(&leader.lineage, version) == epoch_at(&copy.lineage, version);
        if !stands {
            let message = format!("the leader's history does not have {}", copy.position);
            return Err(Error::retry(codes::EPOCH_CHANGED, message));
        }
        Ok(())
    }
}
