//! Looks for damaged objects by their checksums. Unlike [`verify`](super::verify()), it needs no room for a copy.

use serde::{Deserialize, Serialize};
use syncline_base::background::StopSignal;
use syncline_base::codes;
use syncline_base::error::Result;

use super::archive::Archive;
use super::incomplete::ensure_running;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DamagedObject {
    pub name: String,
    /// As in a backup's report: `message (CODE); hint`.
    pub problem: String,
}

impl Archive {
    /// Reads every snapshot and segment, up to the first that is damaged. Blocks, long.
    pub fn find_damaged_object(&self, stop: &StopSignal) -> Result<Option<DamagedObject>> {
        let listing = self.contents()?.listing;
        let snapshots = listing.snapshots.iter().map(|it| it.name.to_string());
        for name in snapshots.chain(listing.segments.iter().map(|it| it.name.to_string())) {
            ensure_running(stop)?;
            if let Some(damaged) = self.check_object(&name)? {
                return Ok(Some(damaged));
            }
        }
        Ok(None)
    }

    /// None for an object that is gone: it was merged or has expired, or else the next listing misses it.
    pub fn check_object(&self, name: &str) -> Result<Option<DamagedObject>> {
        let Err(error) = self.read_to_end(name) else { return Ok(None) };
        let error = match error.code() {
            codes::BACKUP_MISSING => return Ok(None),
            codes::BACKUP_DAMAGED => error,
            // The running backup has shown that the key is right.
            codes::BACKUP_KEY => self.damaged(name, error.message()),
            _ => return Err(error),
        };
        Ok(Some(DamagedObject { name: name.into(), problem: error.to_string() }))
    }
}
