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
use crate::state::file::{Format, IfDamaged, StateFile, TEXT, json};

const DAMAGED_SUSPECT: &str = "may have been refused before, but the record of that is damaged";
const MAX_STATES: usize = 256;

/// A damaged record vouches for no file.
fn source_file(options: &DatabaseOptions) -> StateFile<'_, Provenance> {
    StateFile::of(options, "source", json(), IfDamaged::Assume(Provenance::default))
}

/// Save a mark only after the copy has the WAL's commits up to it.
pub(super) fn wal_mark_file(options: &DatabaseOptions) -> StateFile<'_, WalMark> {
    StateFile::of(options, "wal-mark", json(), IfDamaged::Ignore)
}

/// The reason, a space, and the file's identity, which ends in a digit. A damaged record applies to every file.
fn suspect_file(options: &DatabaseOptions) -> StateFile<'_, String> {
    let format = Format {
        decode: |bytes| match bytes.last() {
            Some(b'0'..=b'9') => Ok(String::from_utf8(bytes.to_vec())?),
            _ => Err("it names no file".into()),
        },
        ..TEXT
    };
    StateFile::of(options, "suspect", format, IfDamaged::Assume(|| DAMAGED_SUSPECT.into()))
}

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
    /// None for the data directory of an earlier release or another preset.
    pub fn load(options: &DatabaseOptions) -> Result<Option<Provenance>> {
        source_file(options).load()
    }

    pub fn save(&self, options: &DatabaseOptions) -> Result<()> {
        source_file(options).save(self)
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

pub(super) fn mark_suspect(
    options: &DatabaseOptions,
    file: &FileIdentity,
    why: &str,
) -> Result<()> {
    suspect_file(options).save(&format!("{why} {}", file.0))
}

/// Why this file was refused, if it was.
pub(super) fn suspicion(options: &DatabaseOptions, file: &FileIdentity) -> Result<Option<String>> {
    let record = suspect_file(options).load()?.unwrap_or_default();
    if record == DAMAGED_SUSPECT {
        return Ok(Some(record));
    }
    Ok(match record.strip_suffix(&format!(" {}", file.0)) {
        Some("lacked-rows" | "too-old") => Some("was refused before the upgrade".into()),
        why => why.map(str::to_owned),
    })
}

pub(super) fn clear_suspect(options: &DatabaseOptions) -> Result<()> {
    let file = suspect_file(options);
    if file.load()?.is_some() { file.remove() } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn a_refusal_keeps_its_bytes_and_applies_to_one_file() {
        let options = options();
        suspect_file(&options).assert_stored_as("main.suspect", "is older 12 34");
        let why = |file: &str| suspicion(&options, &FileIdentity(file.into())).unwrap();
        assert_eq!(why("12 34").as_deref(), Some("is older"));
        assert_eq!(why("56 78"), None);
    }

    #[test]
    fn a_damaged_refusal_stands_until_it_is_cleared() {
        let (options, file) = (options(), FileIdentity("12 34".into()));
        for bytes in ["", "is ol", "\0\0\0"] {
            suspect_file(&options).overwrite(bytes);
            assert_eq!(suspicion(&options, &file).unwrap().as_deref(), Some(DAMAGED_SUSPECT));
            clear_suspect(&options).unwrap();
            assert_eq!(suspicion(&options, &file).unwrap(), None);
        }
    }
}
