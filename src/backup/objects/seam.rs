//! What a backup needs of a store of objects.

use std::fmt::Display;
use std::io::Read;

use crate::codes;
use crate::error::{Error, Result};

/// Every call blocks, and gives up on a store that has fallen silent.
pub(in crate::backup) trait Objects: Send + Sync {
    /// Every name with its size, in any order. It must fail rather than leave some out.
    fn list(&self) -> Result<Vec<(String, u64)>>;

    /// None if there is no such object. If the reader fails, its error wraps an [`Error`].
    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>>;

    /// Stores all of `content` durably, or nothing. An object that exists has the same meaning, and should stay.
    fn put(&self, name: &str, content: &mut dyn Read) -> Result<()>;

    /// Succeeds if there is no such object.
    fn delete(&self, name: &str) -> Result<()>;
}

/// `action` completes "… cannot be".
pub(super) fn unavailable(object: impl Display, action: &str, why: impl Display) -> Error {
    Error::unavailable(codes::BACKUP_UNAVAILABLE, format!("{object} cannot be {action}: {why}"))
        .hint("check the backup location, its free space, and the credentials; a running backup tries \
            again by itself")
}
