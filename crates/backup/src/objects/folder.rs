//! Objects as files. Each is synced under a temporary name, and then linked to its own.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use syncline_base::change::Timestamp;
use syncline_base::error::{Error, Result};

use super::seam::{Listed, Objects, unavailable};

/// Deep enough to find the backups in the folder of a whole node.
const DEPTH: usize = 4;

pub(super) struct Folder(pub PathBuf);

impl Folder {
    fn log_creation(&self, is_new: bool) {
        if is_new && let Ok(folder) = self.0.canonicalize() {
            tracing::info!("created the local folder {} for the backup", folder.display());
        }
    }
}

impl Objects for Folder {
    fn list(&self, prefix: &str) -> Result<Vec<Listed>> {
        let prefix: String = prefix.split_terminator('/').flat_map(|part| [part, "/"]).collect();
        let mut found = Vec::new();
        walk(&self.0.join(&prefix), &prefix, DEPTH, &mut found)
            .map_err(|error| unavailable(self.0.display(), "listed", error))?;
        Ok(found)
    }

    fn folders(&self) -> Result<BTreeSet<String>> {
        let failed = |error| unavailable(self.0.display(), "listed", error);
        let mut folders = BTreeSet::new();
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(folders),
            entries => entries.map_err(failed)?,
        };
        for entry in entries {
            let entry = entry.map_err(failed)?;
            if !entry.path().is_file() {
                folders.insert(entry.file_name().to_string_lossy().into_owned());
            }
        }
        Ok(folders)
    }

    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>> {
        let path = self.0.join(name);
        match File::open(&path) {
            Ok(file) => Ok(Some(Box::new(NamedFile { file, path }))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(unavailable(path.display(), "read", error)),
        }
    }

    fn put(&self, name: &str, content: &mut dyn Read, _size_hint: u64) -> Result<()> {
        let path = self.0.join(name);
        let is_new = !self.0.exists();
        write_new(&path, content).map_err(|error| {
            error
                .downcast::<Error>()
                .unwrap_or_else(|it| unavailable(path.display(), "written", it))
        })?;
        self.log_creation(is_new);
        Ok(())
    }

    fn overwrite(&self, name: &str, content: &[u8]) -> Result<bool> {
        let path = self.0.join(name);
        let is_new = !self.0.exists();
        match replace(&path, content) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
                ) =>
            {
                return Ok(false);
            }
            replaced => replaced.map_err(|error| unavailable(path.display(), "written", error))?,
        }
        self.log_creation(is_new);
        Ok(true)
    }

    fn delete(&self, name: &str) -> Result<()> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(unavailable(path.display(), "deleted", error))
            }
            _ => Ok(()),
        }
    }
}

/// Tells a failing disk from a damaged object.
struct NamedFile {
    file: File,
    path: PathBuf,
}

impl Read for NamedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let failed = |error| io::Error::other(unavailable(self.path.display(), "read", error));
        self.file.read(buffer).map_err(failed)
    }
}

/// What is deleted meanwhile is left out, and so is `lost+found`, which only root may read.
fn walk(folder: &Path, prefix: &str, depth: usize, found: &mut Vec<Listed>) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match fs::metadata(entry.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(about) if !about.is_dir() => {
                let since_1970 = about.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
                found.push(Listed {
                    name,
                    bytes: about.len(),
                    modified: Timestamp(0) + since_1970,
                });
            }
            Ok(_) if depth == 1 || name == "lost+found" => {}
            Ok(_) => walk(&entry.path(), &format!("{name}/"), depth - 1, found)?,
        }
    }
    Ok(())
}

fn write_new(path: &Path, content: &mut dyn Read) -> io::Result<()> {
    let folder = path.parent().expect("a name has folders");
    create_durably(folder)?;
    let mut file = tempfile::Builder::new().prefix(".partial-").tempfile_in(folder)?;
    io::copy(content, &mut file)?;
    file.as_file().sync_all()?;
    match file.persist_noclobber(path) {
        Err(failed) if failed.error.kind() != ErrorKind::AlreadyExists => Err(failed.error),
        _ => File::open(folder)?.sync_all(),
    }
}

/// Such an object need not survive a crash.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().expect("a name has folders");
    create_durably(folder)?;
    let mut file = tempfile::Builder::new().prefix(".partial-").tempfile_in(folder)?;
    file.write_all(content)?;
    file.persist(path).map(drop).map_err(|failed| failed.error)
}

fn create_durably(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let parent = folder.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    create_durably(parent)?;
    match fs::create_dir(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => File::open(parent)?.sync_all(),
    }
}
