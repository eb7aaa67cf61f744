//! A temporary folder for database files that are being built.

use std::io;
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// Dropping it deletes the folder.
pub struct Scratch(tempfile::TempDir);

impl Scratch {
    pub fn below(parent: &Path) -> Result<Scratch> {
        let folder = tempfile::Builder::new().prefix(".syncline-").tempdir_in(parent);
        folder.map(Scratch).map_err(|error| {
            scratch_failed(io::Error::new(error.kind(), format!("{}: {error}", parent.display())))
        })
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }
}

/// Converts an error of a local file. An [`Error`] that has travelled through a reader comes out as it went in.
pub fn scratch_failed(error: io::Error) -> Error {
    error.downcast().unwrap_or_else(|error: io::Error| {
        Error::unavailable(codes::SCRATCH_FAILED, format!("a file cannot be written: {error}"))
            .hint("check the folder, and that its disk has room for a copy of the database")
    })
}
