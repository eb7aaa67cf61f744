//! Small files that keep a node's state across restarts.
//!
//! Each kind is declared by one function, which names its path, its [`Format`] and what to do [`IfDamaged`]. A file is
//! replaced whole, so a crash leaves the old or the new value. An unreadable file is an error, never an absent one.

use std::io;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;
use syncline_base::error::{Error, Result};
use syncline_store::disk::Disk;
pub(crate) use syncline_store::disk::{disk_full, io_failed};

use crate::options::DatabaseOptions;

pub(crate) struct StateFile<'a, T> {
    disk: &'a dyn Disk,
    path: PathBuf,
    format: Format<T>,
    if_damaged: IfDamaged<T>,
    failed: fn(&str, io::Error) -> Error,
}

pub(crate) struct Format<T> {
    pub encode: fn(&T) -> Vec<u8>,
    pub decode: fn(&[u8]) -> Result<T, Damage>,
}

/// Why bytes do not decode.
type Damage = Box<dyn std::error::Error>;

/// What loading does with bytes that do not decode. It never changes the file.
pub(crate) enum IfDamaged<T> {
    /// Returns none, as for an absent file.
    Ignore,
    /// Returns this value.
    Assume(fn() -> T),
    /// Fails with this error, made from a message that names the file.
    Fail(fn(String) -> Error),
}

pub(crate) fn json<T: Serialize + DeserializeOwned>() -> Format<T> {
    Format {
        encode: |value| serde_json::to_vec(value).expect("a state file is plain data"),
        decode: |bytes| Ok(serde_json::from_slice(bytes)?),
    }
}

/// Accepts white space around the digits, since an operator may write them.
pub(crate) fn decimal<T: ToString + FromStr<Err = std::num::ParseIntError>>() -> Format<T> {
    Format {
        encode: |number| number.to_string().into_bytes(),
        decode: |bytes| Ok(str::from_utf8(bytes)?.trim().parse()?),
    }
}

/// Decodes any bytes.
pub(crate) const TEXT: Format<String> = Format {
    encode: |text| text.as_bytes().to_vec(),
    decode: |bytes| Ok(String::from_utf8_lossy(bytes).into_owned()),
};

impl<'a, T> StateFile<'a, T> {
    pub fn new(
        disk: &'a dyn Disk,
        path: PathBuf,
        format: Format<T>,
        if_damaged: IfDamaged<T>,
    ) -> Self {
        StateFile { disk, path, format, if_damaged, failed: |what, error| io_failed(what)(error) }
    }

    /// The database's file `NAME.suffix`.
    pub fn of(
        options: &'a DatabaseOptions,
        suffix: &str,
        format: Format<T>,
        if_damaged: IfDamaged<T>,
    ) -> Self {
        StateFile::new(options.disk.as_ref(), options.data_file(suffix), format, if_damaged)
    }

    /// Reports I/O errors through `failed` instead of [`io_failed`].
    pub fn on_io_error(self, failed: fn(&str, io::Error) -> Error) -> Self {
        StateFile { failed, ..self }
    }

    /// None if there is no file. Like saving and removing, it blocks on storage.
    pub fn load(&self) -> Result<Option<T>> {
        let bytes = self.disk.read(&self.path).map_err(|error| self.cannot_be("read", error))?;
        let Some(bytes) = bytes else { return Ok(None) };
        match ((self.format.decode)(&bytes), &self.if_damaged) {
            (Ok(value), _) => Ok(Some(value)),
            (Err(_), IfDamaged::Ignore) => Ok(None),
            (Err(_), IfDamaged::Assume(value)) => Ok(Some(value())),
            (Err(why), IfDamaged::Fail(error)) => {
                Err(error(format!("{} is damaged: {why}", self.path.display())))
            }
        }
    }

    /// The value is durable on success. After an error, the file has the old or the new one.
    pub fn save(&self, value: &T) -> Result<()> {
        let written = self.disk.write_atomic(&self.path, &(self.format.encode)(value));
        written.map_err(|error| self.cannot_be("written", error))
    }

    /// For a file on the native disk whose loss is harmless. A crash may tear it, and errors are ignored.
    pub fn save_unsynced(&self, value: &T) {
        let _ = std::fs::write(&self.path, (self.format.encode)(value));
    }

    /// An absent file is no error.
    pub fn remove(&self) -> Result<()> {
        self.disk.remove(&self.path).map_err(|error| self.cannot_be("removed", error))
    }

    fn cannot_be(&self, verb: &str, error: io::Error) -> Error {
        (self.failed)(&format!("{} cannot be {verb}", self.path.display()), error)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use syncline_base::codes;
    use syncline_store::vfs::{Fault, FaultError, FaultOn, MemoryDisk, Times};

    use super::*;

    /// The database `main` in `/data`, on an empty disk in memory.
    pub(crate) fn options() -> DatabaseOptions {
        options_on(&Arc::new(MemoryDisk::new()))
    }

    fn options_on(disk: &Arc<MemoryDisk>) -> DatabaseOptions {
        DatabaseOptions { disk: disk.clone(), ..DatabaseOptions::writer("/data/main.db") }
    }

    /// The same, on a disk whose reads fail.
    pub(crate) fn unreadable() -> DatabaseOptions {
        let disk = Arc::new(MemoryDisk::new());
        let (error, times) = (FaultError::Io, Times::Forever);
        disk.fail(Fault { on: FaultOn::Read, nth: 1, error, times, file: None });
        options_on(&disk)
    }

    impl<T> StateFile<'_, T> {
        pub(crate) fn overwrite(&self, bytes: impl AsRef<[u8]>) {
            self.disk.write_atomic(&self.path, bytes.as_ref()).unwrap();
        }

        /// Asserts the file's name, and that `bytes` load as a value that is saved as the same bytes.
        #[track_caller]
        pub(crate) fn assert_stored_as(&self, name: &str, bytes: impl AsRef<[u8]>) -> T {
            assert!(self.path.ends_with(name), "{}", self.path.display());
            self.overwrite(&bytes);
            let value = self.load().unwrap().unwrap();
            self.remove().unwrap();
            self.save(&value).unwrap();
            let saved = self.disk.read(&self.path).unwrap().unwrap();
            assert_eq!(saved.escape_ascii().to_string(), bytes.as_ref().escape_ascii().to_string());
            value
        }
    }

    const FAIL: IfDamaged<u64> = IfDamaged::Fail(|why| Error::corrupt(codes::MARK_CORRUPT, why));
    const POLICIES: [IfDamaged<u64>; 3] = [IfDamaged::Ignore, IfDamaged::Assume(|| 7), FAIL];

    fn counter(disk: &MemoryDisk, if_damaged: IfDamaged<u64>) -> StateFile<'_, u64> {
        StateFile::new(disk, "/data/counter".into(), decimal(), if_damaged)
    }

    #[test]
    fn a_value_is_loaded_from_its_saving_until_its_removal() {
        for policy in POLICIES {
            let disk = MemoryDisk::new();
            let file = counter(&disk, policy);
            assert_eq!(file.load().unwrap(), None);
            file.remove().unwrap();
            file.save(&12).unwrap();
            assert_eq!(file.load().unwrap(), Some(12));
            file.remove().unwrap();
            assert_eq!(file.load().unwrap(), None);
        }
    }

    #[test]
    fn a_damaged_file_gets_its_policy_and_is_left_alone() {
        for bytes in [&b""[..], b"1x", b"\xff"] {
            let disk = MemoryDisk::new();
            disk.replace("/data/counter", bytes);
            let [ignored, assumed, failed] = POLICIES.map(|policy| counter(&disk, policy).load());
            assert_eq!(ignored.unwrap(), None);
            assert_eq!(assumed.unwrap(), Some(7));
            assert!(failed.unwrap_err().message().starts_with("/data/counter is damaged: "));
            assert_eq!(disk.snapshot("/data/counter"), bytes);
        }
    }

    #[test]
    fn an_unreadable_file_is_an_error_under_every_policy() {
        for policy in POLICIES {
            let error = StateFile::of(&unreadable(), "n", decimal(), policy).load().unwrap_err();
            assert_eq!(error.code(), codes::DATA_DIR_UNAVAILABLE);
            assert!(error.message().starts_with("/data/main.n cannot be read: "), "{error}");
        }
    }

    #[test]
    fn a_full_disk_is_reported_and_keeps_the_old_value() {
        let disk = MemoryDisk::new();
        let file = counter(&disk, FAIL);
        file.save(&1).unwrap();
        disk.set_capacity(Some(disk.used()));
        assert_eq!(file.save(&22).unwrap_err().code(), codes::DISK_FULL);
        let file = file.on_io_error(|what, _| Error::storage(codes::MARK_FAILED, what));
        assert_eq!(file.save(&22).unwrap_err().code(), codes::MARK_FAILED);
        assert_eq!(file.load().unwrap(), Some(1));
    }

    #[test]
    fn a_power_loss_at_any_operation_leaves_the_old_or_the_new_value() {
        let set = |disk: &MemoryDisk, value: Option<u64>| match value {
            Some(value) => counter(disk, FAIL).save(&value),
            None => counter(disk, FAIL).remove(),
        };
        for (old, new) in [(None, Some(1)), (Some(1000), Some(2)), (Some(1), None)] {
            let mut is_acknowledged = false;
            let mut point = 0;
            while !is_acknowledged {
                for seed in 0..10 {
                    let disk = MemoryDisk::power_loss();
                    set(&disk, old).unwrap();
                    disk.crash_at(point);
                    is_acknowledged = set(&disk, new).is_ok();
                    let found = counter(&disk.crash(seed), FAIL).load().unwrap();
                    assert!(
                        found == new || (found == old && !is_acknowledged),
                        "{found:?} after {old:?} -> {new:?}, at {point} with seed {seed}"
                    );
                }
                point += 1;
            }
            assert!(point > 1, "the power never failed");
        }
    }
}
