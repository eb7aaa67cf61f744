//! What the tests of all crates share: private servers, ports, seeds and waiting. It uses nothing of Syncline.

use std::path::{Path, PathBuf};

pub mod mariadb;
pub mod pooler;
pub mod ports;
pub mod postgres;
pub mod random;
pub mod sql_text;
pub mod tier;
pub mod waiting;

/// The path of a file of the repository.
pub fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().join(path)
}
