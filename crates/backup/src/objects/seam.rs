//! What a backup needs of a store of objects.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::Read;

use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// An object as a listing shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listed {
    /// The whole name, including the prefix that was listed.
    pub name: String,
    pub bytes: u64,
    /// By the store's clock. Some stores give whole seconds.
    pub modified: Timestamp,
}

/// Every call blocks, and gives up on a store that has fallen silent.
pub(crate) trait Objects: Send + Sync {
    /// The objects below the folder `prefix`, or all for `""`, in any order. It must fail rather than leave some out.
    fn list(&self, prefix: &str) -> Result<Vec<Listed>>;

    /// The folders at the top, without listing what is in them.
    fn folders(&self) -> Result<BTreeSet<String>>;

    /// None if there is no such object. If the reader fails, its error wraps an [`Error`].
    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>>;

    /// Stores all of `content` durably, or nothing. An object that exists has the same meaning, and should stay.
    ///
    /// `size_hint` is the size before compression and encryption. It only matters above a gigabyte.
    fn put(&self, name: &str, content: &mut dyn Read, size_hint: u64) -> Result<()>;

    /// Stores a small object, replacing any of that name. It makes one attempt of a few seconds, and returns false if the
    /// store forbids the write.
    fn overwrite(&self, name: &str, content: &[u8]) -> Result<bool>;

    /// Succeeds if there is no such object.
    fn delete(&self, name: &str) -> Result<()>;

    /// The same for many objects, in any order.
    fn delete_all(&self, names: &[String]) -> Result<()> {
        names.iter().try_for_each(|name| self.delete(name))
    }
}

/// `action` completes "… cannot be".
pub(super) fn unavailable(object: impl Display, action: &str, why: impl Display) -> Error {
    Error::unavailable(codes::BACKUP_UNAVAILABLE, format!("{object} cannot be {action}: {why}"))
        .hint("check the backup location, its free space, and the credentials; a running backup tries \
            again by itself")
}
