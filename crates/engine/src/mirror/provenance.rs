//! What a node remembers of its source, in the data directory.
//!
//! `NAME.source` describes the file that the mirror accepted last. `NAME.suspect` names a file that it has refused, so
//! that neither new rows nor a restart decide for the operator. Under `run`, `NAME.wal-mark` says how much of the file's WAL
//! the copy has.

use serde::{Deserialize, Serialize};
use syncline_base::change::Digest;
use syncline_base::error::Result;
use syncline_store::sqlite::watch::{FileIdentity, FileOrigin, WalMark};

use crate::options::DatabaseOptions;
use crate::replica::files::io_failed;

const SOURCE: &str = "source";
const SUSPECT: &str = "suspect";
const WAL_MARK: &str = "wal-mark";
const MAX_STATES: usize = 256;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Provenance {
    /// None if the copy came from a backup or from another node.
    pub file: Option<FileOrigin>,
    /// The mirror is running or has crashed, so the commits after the file's position also came from that file.
    pub is_mirroring: bool,
    /// Some mirrored commits may have been only in the WAL.
    pub needs_wal: bool,
    /// The file at the mirror's latest starts and stops, oldest first.
    pub states: Vec<FileState>,
}

/// Rows alone do not identify an older copy: deleting what was inserted also gives earlier rows, but in other bytes.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct FileState {
    pub rows: Digest,
    pub sample: u64,
}

impl Provenance {
    /// None for the data directory of an earlier release or another preset. A damaged record vouches for no file.
    pub fn load(options: &DatabaseOptions) -> Result<Option<Provenance>> {
        Ok(read(options, SOURCE)?.map(|json| serde_json::from_slice(&json).unwrap_or_default()))
    }

    pub fn save(&self, options: &DatabaseOptions) -> Result<()> {
        write(options, SOURCE, &serde_json::to_vec(self).expect("it is plain data"))
    }

    pub fn remember(&mut self, state: FileState) {
        self.states.retain(|known| *known != state);
        if self.states.len() >= MAX_STATES {
            self.states.remove(0);
        }
        self.states.push(state);
    }
}

/// Call it before a backup becomes the copy. The mirror then accepts only an equal file, or a current export.
pub(crate) fn forget_source(options: &DatabaseOptions) -> Result<()> {
    if options.replication.mirror.is_none() {
        return Ok(());
    }
    Provenance::default().save(options)
}

/// Whether the node was mirroring this very file when it ended, without a clean stop.
pub(crate) fn was_mirroring(options: &DatabaseOptions, file: &FileIdentity) -> Result<bool> {
    let record = Provenance::load(options)?.unwrap_or_default();
    Ok(record.is_mirroring && record.file.is_some_and(|it| it.identity == *file))
}

/// A follower's commits did not come from its file, even if the node once crashed as the mirror.
pub(super) fn take_over(options: &DatabaseOptions) -> Result<()> {
    let known = Provenance::load(options)?.unwrap_or_default();
    Provenance { is_mirroring: false, ..known }.save(options)
}

/// Call it only after the copy has the WAL's commits up to `mark`.
pub(super) fn save_wal_mark(options: &DatabaseOptions, mark: &WalMark) -> Result<()> {
    write(options, WAL_MARK, &serde_json::to_vec(mark).expect("it is plain data"))
}

pub(super) fn saved_wal_mark(options: &DatabaseOptions) -> Result<Option<WalMark>> {
    Ok(read(options, WAL_MARK)?.and_then(|json| serde_json::from_slice(&json).ok()))
}

pub(super) fn mark_suspect(
    options: &DatabaseOptions,
    file: &FileIdentity,
    why: &str,
) -> Result<()> {
    write(options, SUSPECT, format!("{why} {}", file.0).as_bytes())
}

/// Why this file was refused, if it was.
pub(super) fn suspicion(options: &DatabaseOptions, file: &FileIdentity) -> Result<Option<String>> {
    let record = read(options, SUSPECT)?.unwrap_or_default();
    Ok(match String::from_utf8_lossy(&record).strip_suffix(&format!(" {}", file.0)) {
        Some("lacked-rows" | "too-old") => Some("was refused before the upgrade".into()),
        why => why.map(str::to_owned),
    })
}

pub(super) fn clear_suspect(options: &DatabaseOptions) -> Result<()> {
    if read(options, SUSPECT)?.is_none() {
        return Ok(());
    }
    let removed = options.disk.remove(&options.data_file(SUSPECT));
    removed.map_err(io_failed("the mirror cannot record that it has resumed"))
}

fn read(options: &DatabaseOptions, kind: &str) -> Result<Option<Vec<u8>>> {
    let read = options.disk.read(&options.data_file(kind));
    read.map_err(io_failed("the mirror cannot read the record of its source"))
}

fn write(options: &DatabaseOptions, kind: &str, bytes: &[u8]) -> Result<()> {
    let written = options.disk.write_atomic(&options.data_file(kind), bytes);
    written.map_err(io_failed("the mirror cannot write the record of its source"))
}
