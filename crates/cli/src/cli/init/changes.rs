//! Writes a set of files into a folder: all of them, or none.
//!
//! The files are written and synced in a temporary folder inside the target, and then renamed into place. If a rename
//! fails, the earlier ones are undone. A running node never reads a partial file.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

const PUBLIC: u32 = 0o644;
const PRIVATE: u32 = 0o600;
const PRIVATE_FOLDER: u32 = 0o700;

/// Paths are relative to the folder.
#[derive(Default)]
pub(crate) struct Changes {
    created: Vec<(PathBuf, Vec<u8>, u32)>,
    replaced: Vec<(PathBuf, String)>,
}

/// Keeps other runs of `init` out of a folder until it is dropped.
pub(crate) struct LockedFolder {
    path: PathBuf,
    handle: File,
}

impl LockedFolder {
    /// Creates the folder if it is missing.
    pub fn create(path: &Path) -> Result<LockedFolder> {
        create_folder(path).map_err(|error| failed(path, &error))?;
        LockedFolder::open(path)
    }

    pub fn open(path: &Path) -> Result<LockedFolder> {
        let handle = File::open(path).map_err(|error| failed(path, &error))?;
        handle.lock().map_err(|error| failed(path, &error))?;
        Ok(LockedFolder { path: path.to_owned(), handle })
    }
}

impl Changes {
    pub fn create_public(&mut self, path: impl Into<PathBuf>, text: impl Into<String>) {
        self.created.push((path.into(), text.into().into_bytes(), PUBLIC));
    }

    pub fn create_private(&mut self, path: impl Into<PathBuf>, bytes: impl AsRef<[u8]>) {
        self.created.push((path.into(), bytes.as_ref().into(), PRIVATE));
    }

    /// The file keeps its owner and mode.
    pub fn replace(&mut self, path: impl Into<PathBuf>, text: String) {
        self.replaced.push((path.into(), text));
    }

    pub fn apply(&self, folder: &LockedFolder) -> Result<()> {
        for entry in self.new_entries() {
            let path = folder.path.join(entry);
            if path.symlink_metadata().is_ok() {
                let message = format!("{} exists already", path.display());
                return Err(Error::invalid(codes::INIT_EXISTS, message).hint(
                    "choose another folder with --out; --add adds a node, and --renew renews the certificates; for containers, settings.env has the backup and all other settings",
                ));
            }
        }
        self.write(folder).map_err(|error| failed(&folder.path, &error))
    }

    /// The files and folders that appear directly in the folder.
    fn new_entries(&self) -> BTreeSet<&Path> {
        self.created.iter().filter_map(|(path, ..)| path.iter().next()).map(Path::new).collect()
    }

    fn write(&self, folder: &LockedFolder) -> io::Result<()> {
        let staging = tempfile::Builder::new().prefix(".init-").tempdir_in(&folder.path)?;
        let new = staging.path().join("new");
        let old = staging.path().join("old");
        for (path, bytes, mode) in &self.created {
            write_file(&new.join(path), bytes, *mode)?;
        }
        for (path, text) in &self.replaced {
            let current = folder.path.join(path);
            write_like(&current, &new.join(path), text.as_bytes())?;
            write_like(&current, &old.join(path), &fs::read(&current)?)?;
        }

        let mut steps = Vec::new();
        for entry in self.new_entries() {
            let target = folder.path.join(entry);
            steps.push(Rename { from: new.join(entry), to: target, previous: None });
        }
        for (path, _) in &self.replaced {
            let target = folder.path.join(path);
            steps.push(Rename { from: new.join(path), to: target, previous: Some(old.join(path)) });
        }
        rename_all(&steps)?;
        folder.handle.sync_all()
    }
}

struct Rename {
    from: PathBuf,
    to: PathBuf,
    /// A copy of the file that it replaces.
    previous: Option<PathBuf>,
}

fn rename_all(steps: &[Rename]) -> io::Result<()> {
    for (done, step) in steps.iter().enumerate() {
        let Err(error) = fs::rename(&step.from, &step.to) else { continue };
        for earlier in &steps[..done] {
            let _ = match &earlier.previous {
                Some(previous) => fs::rename(previous, &earlier.to),
                None => fs::rename(&earlier.to, &earlier.from),
            };
        }
        return Err(error);
    }
    Ok(())
}

fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PRIVATE_FOLDER).create(path)
}

fn write_file(path: &Path, bytes: &[u8], mode: u32) -> io::Result<File> {
    let parent = path.parent().expect("it is in the temporary folder");
    create_folder(parent)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    File::open(parent)?.sync_all()?;
    Ok(file)
}

/// Writes a file with the owner and mode of `model`.
fn write_like(model: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let model = fs::metadata(model)?;
    let file = write_file(path, bytes, PRIVATE)?;
    let own = file.metadata()?;
    if (own.uid(), own.gid()) != (model.uid(), model.gid()) {
        fchown(&file, Some(model.uid()), Some(model.gid()))?;
    }
    file.set_permissions(model.permissions())
}

fn failed(folder: &Path, why: &io::Error) -> Error {
    Error::invalid(codes::INIT_FOLDER, format!("{} cannot be written: {why}", folder.display()))
        .hint("check the folder's name, its permissions and its free space")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_that_fails_undoes_the_earlier_ones() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in ["first", "second", "existing", "copy"] {
            fs::write(path(name), name).unwrap();
        }
        let steps = [
            Rename { from: path("first"), to: path("created"), previous: None },
            Rename { from: path("second"), to: path("existing"), previous: Some(path("copy")) },
            Rename { from: path("missing"), to: path("last"), previous: None },
        ];
        rename_all(&steps).unwrap_err();
        assert!(!path("created").exists());
        assert_eq!(fs::read_to_string(path("existing")).unwrap(), "copy");
    }
}
