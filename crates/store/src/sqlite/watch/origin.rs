//! Which version of a database a plain file is known to contain.
//!
//! An export is the application's own file, so it cannot hold that version. A note beside it does: `FILE-version`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::sqlite_format::{FileCounters, FileHeader};

use crate::disk::{Disk, NativeDisk, beside};

/// The node may run as another user than the export did.
const NOTE_MODE: u32 = 0o644;

/// Includes the time of creation, because inodes are reused. Omits the device, whose number can change at a boot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileIdentity(pub String);

impl FileIdentity {
    pub fn at(path: &Path) -> io::Result<FileIdentity> {
        let metadata = path.metadata()?;
        let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Ok(FileIdentity(format!("{} {}", metadata.ino(), created.unwrap_or_default().as_nanos())))
    }
}

/// A file that contained every commit up to `position` when it had these `counters`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FileOrigin {
    pub identity: FileIdentity,
    pub counters: FileCounters,
    pub position: Position,
}

impl FileOrigin {
    /// Notes that the closed file `built`, which is about to be renamed to `target`, was written from `position`.
    pub fn record_export(built: &Path, target: &Path, position: Position) -> Result<()> {
        let note = note_of(target);
        let failed = |error: io::Error| {
            let message = format!("{} cannot be written: {error}", note.display());
            Error::unavailable(codes::SCRATCH_FAILED, message)
                .hint("check that folder's permissions and free space, and try again")
        };
        let mut header = [0; FileHeader::BYTES];
        File::open(built).and_then(|mut file| file.read_exact(&mut header)).map_err(failed)?;
        let origin = FileOrigin {
            identity: FileIdentity::at(built).map_err(failed)?,
            counters: FileHeader::parse(&header)?.counters,
            position,
        };
        let json = serde_json::to_vec(&origin).expect("it is plain data");
        NativeDisk.write_atomic(&note, &json).map_err(failed)?;
        // Some file systems have no modes.
        let _ = fs::set_permissions(&note, fs::Permissions::from_mode(NOTE_MODE));
        Ok(())
    }

    /// None unless a readable note describes the file that is at `path` now.
    pub fn of_export(path: &Path) -> Option<FileOrigin> {
        let origin: FileOrigin = serde_json::from_slice(&fs::read(note_of(path)).ok()?).ok()?;
        (origin.identity == FileIdentity::at(path).ok()?).then_some(origin)
    }

    /// A note that cannot be removed is harmless, because the mirror's own record takes precedence.
    pub fn forget_export(path: &Path) {
        if FileOrigin::of_export(path).is_some() {
            let _ = fs::remove_file(note_of(path));
        }
    }
}

fn note_of(path: &Path) -> PathBuf {
    beside(&fs::canonicalize(path).unwrap_or_else(|_| path.to_owned()), "-version")
}
