//! The file of tokens, as `syncline token` edits it: one line is put in or replaced, and all others stay as they
//! are, comments too.
//!
//! A lock on the folder serializes edits. The new file is written beside the old one, synced and renamed, so a node
//! never reads a partial file. It keeps its owner and mode; a new file is readable only by its owner.

use std::fs::{File, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::tokens::{Entry, TokenTable};

/// A file of tokens.
pub struct TokenFile(PathBuf);

impl TokenFile {
    /// The file at `path`, which need not be there yet.
    pub fn at(path: &Path) -> TokenFile {
        TokenFile(path.to_owned())
    }

    /// Its lines, as far as they are tokens.
    pub fn list(&self) -> Result<Vec<Entry>> {
        Ok(TokenTable::read(&self.text()?)?.into_entries())
    }

    /// Adds a token.
    pub fn add(&self, entry: &Entry) -> Result<()> {
        self.edit(|text| {
            if names(text).any(|name| name == entry.name) {
                let what = format!("there is a token {:?} already", entry.name);
                return Err(Error::new(Kind::Conflict, codes::TOKEN_EXISTS, what)
                    .hint("choose another name, or revoke that one first"));
            }
            let end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
            Ok(format!("{text}{end}{entry}\n"))
        })
    }

    /// Replaces every token with this name by a record that it is revoked.
    pub fn revoke(&self, name: &str) -> Result<()> {
        self.replace_lines(name, Entry::revocation)
    }

    /// Removes every token with this name, and leaves no record: for one that nobody has been given.
    pub fn remove(&self, name: &str) -> Result<()> {
        self.replace_lines(name, |_| String::new())
    }

    fn replace_lines(&self, name: &str, with: fn(&Entry) -> String) -> Result<()> {
        self.edit(|text| {
            if !names(text).any(|known| known == name) {
                let what = format!("there is no token {name:?}");
                return Err(Error::invalid(codes::TOKEN_UNKNOWN, what)
                    .hint("`syncline token list` shows them"));
            }
            let replaced = |line: &str| match Entry::read(line) {
                Ok(Some(entry)) if entry.name == name => with(&entry),
                _ => line.to_owned(),
            };
            Ok(text.split_inclusive('\n').map(replaced).collect())
        })
    }

    fn text(&self) -> Result<String> {
        match std::fs::read_to_string(&self.0) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
            other => other.map_err(|e| self.failed("read", &e)),
        }
    }

    fn edit(&self, change: impl FnOnce(&str) -> Result<String>) -> Result<()> {
        let folder = match self.0.parent() {
            Some(folder) if folder != Path::new("") => folder,
            _ => Path::new("."),
        };
        let failed = |e: std::io::Error| self.failed("written", &e);
        let locked = File::open(folder).map_err(failed)?;
        locked.lock().map_err(failed)?;
        let text = self.text()?;
        // A file with a broken line is not made worse.
        TokenTable::read(&text)?;
        let new = change(&text)?;
        // An unreadable result would keep nodes from loading any later change.
        TokenTable::read(&new)?;
        self.replace(folder, &new).and_then(|()| locked.sync_all()).map_err(failed)
    }

    fn replace(&self, folder: &Path, text: &str) -> std::io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        if let Ok(old) = std::fs::metadata(&self.0) {
            let own = file.as_file().metadata()?;
            if (own.uid(), own.gid()) != (old.uid(), old.gid()) {
                fchown(file.as_file(), Some(old.uid()), Some(old.gid()))?;
            }
            file.as_file().set_permissions(Permissions::from_mode(old.mode() & 0o7777))?;
        }
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&self.0).map_err(|e| e.error)?;
        Ok(())
    }

    fn failed(&self, verb: &str, why: &std::io::Error) -> Error {
        Error::invalid(codes::TOKENS_FILE, format!("{} cannot be {verb}: {why}", self.0.display()))
            .hint("run it as the user that the node runs as, or as one who may write there")
    }
}

/// The names of a text's tokens.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let words = text.lines().map(|line| line.split_whitespace().next().unwrap_or("#"));
    words.filter(|word| !word.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Grants, hash_of};
    use syncline_base::change::Timestamp;

    fn entry(name: &str) -> Entry {
        let grants = Grants::parse("main:read,write;orders:read").unwrap();
        let expires = Some("2027-01-31".parse().unwrap());
        Entry { name: name.into(), grants, hash: hash_of(name), expires }
    }

    #[test]
    fn a_line_is_put_in_and_taken_out_and_the_rest_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens");
        let file = TokenFile::at(&path);
        assert_eq!(file.list().unwrap(), []);
        file.add(&entry("a")).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        let before = format!(
            "# who\n\n{}   # no newline at its end",
            std::fs::read_to_string(&path).unwrap()
        );
        std::fs::write(&path, &before).unwrap();
        std::fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        file.add(&entry("b")).unwrap();
        assert_eq!(file.list().unwrap(), [entry("a"), entry("b")]);
        assert_eq!(file.add(&entry("a")).unwrap_err().code(), "TOKEN_EXISTS");
        file.remove("b").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("{before}\n"));
        assert_eq!(mode(&path), 0o640);
        assert_eq!(file.remove("b").unwrap_err().code(), "TOKEN_UNKNOWN");
        assert_eq!(
            std::fs::read_dir(directory.path()).unwrap().count(),
            1,
            "nothing is left beside it"
        );
    }

    #[test]
    fn a_revoked_token_leaves_a_comment_and_frees_its_name() {
        let directory = tempfile::tempdir().unwrap();
        let file = TokenFile::at(&directory.path().join("tokens"));
        file.add(&entry("a")).unwrap();
        file.revoke("a").unwrap();
        let hash = syncline_base::change::hex::text(&hash_of("a"));
        assert_eq!(file.text().unwrap(), format!("# revoked: a {hash}\n"));
        let successor = Entry { hash: hash_of("another"), ..entry("a") };
        file.add(&successor).unwrap();
        assert_eq!(file.list().unwrap(), [successor]);
    }

    #[test]
    fn edits_at_one_time_are_all_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens");
        std::thread::scope(|scope| {
            for name in 0..8 {
                let path = &path;
                scope.spawn(move || TokenFile::at(path).add(&entry(&format!("t{name}"))).unwrap());
            }
        });
        assert_eq!(TokenFile::at(&path).list().unwrap().len(), 8);
    }

    #[test]
    fn what_could_not_be_read_again_is_not_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens");
        TokenFile::at(&path).add(&entry("a")).unwrap();
        let expires = Some(Timestamp(400_000_000_000_000_000));
        let late = Entry { expires, ..entry("late") };
        assert_eq!(TokenFile::at(&path).add(&late).unwrap_err().code(), "TOKENS_FILE");
        assert_eq!(TokenFile::at(&path).list().unwrap().len(), 1);
    }

    #[test]
    fn a_broken_file_is_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tokens");
        std::fs::write(&path, "broken").unwrap();
        assert_eq!(TokenFile::at(&path).add(&entry("a")).unwrap_err().code(), "TOKENS_FILE");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "broken");
    }
}
