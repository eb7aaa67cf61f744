//! Stores the sync position and the held rows, in B or in a file.
//!
//! In B they are written in the rows' transaction. A file serves when no table may be created in B. It is written after
//! each transaction, so a crash in between only causes some rows to be read again.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use xxhash_rust::xxh3::xxh3_128;

use crate::endpoint::{Batch, Endpoint, Key, Plan};

use super::held::Held;
use super::position::SyncPosition;
use super::stamp::Stamp;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::sides::Sides;

/// Names with their new values. `None` removes an entry.
pub(crate) type StateEntries = Vec<(String, Option<String>)>;

/// The state of one sync.
pub(crate) struct StateStore {
    /// Tells syncs between different databases apart.
    pub(crate) prefix: String,
    file: Option<StateFile>,
    /// This sync's entries as `preload` read them, with the round's own changes.
    loaded: Option<BTreeMap<String, String>>,
    /// Under `--log`, every write also replaces this stamp.
    pub(crate) stamp: Option<Stamp>,
}

struct StateFile {
    path: PathBuf,
    entries: BTreeMap<String, String>,
}

pub(crate) fn io(path: &Path, error: impl std::fmt::Display) -> Error {
    Error::invalid(codes::STATE_FILE, format!("the state file {}: {error}", path.display()))
        .hint("name a file of an earlier run, or one that does not exist yet, in a directory that may be written")
}

/// Canonicalizes a SQLite path, so that the state does not depend on the working directory.
pub(crate) fn whole_path(address: &str) -> String {
    let path = address.strip_prefix("sqlite:").and_then(|path| std::fs::canonicalize(path).ok());
    path.map_or_else(|| address.to_owned(), |path| format!("sqlite:{}", path.display()))
}

impl StateStore {
    /// Opens the state of the sync between two endpoints. Sites that share a state file get separate entries.
    pub(crate) fn for_sync(
        Sides { a, b }: &Sides<'_>,
        options: &SyncOptions,
    ) -> Result<StateStore> {
        let target = match b.site() {
            Some(site) => format!("{} {}", whole_path(b.address()), site.id()),
            None => b.address().to_owned(),
        };
        StateStore::open((a.address(), &target), options.state_file.as_deref(), options.dry_run)
    }

    /// Opens the state of the sync between two addresses, in `file` or else in B.
    pub fn open((a, b): (&str, &str), file: Option<&Path>, read_only: bool) -> Result<StateStore> {
        let sides = format!("{} {}", whole_path(a), whole_path(b));
        let prefix = format!("{:016x}", xxh3_128(sides.as_bytes()) as u64);
        let file = file.map(StateFile::open).transpose()?;
        if let Some(file) = file.as_ref().filter(|_| !read_only) {
            // Detect an unwritable file before any row is written.
            file.write()?;
        }
        Ok(StateStore { prefix, file, loaded: None, stamp: None })
    }

    /// A store that stands in until the real one is opened, or while a writer has the real one.
    pub(crate) fn placeholder() -> StateStore {
        StateStore { prefix: String::new(), file: None, loaded: None, stamp: None }
    }

    /// Reads the entries of all tables in one request.
    pub(crate) fn preload(&mut self, b: &mut dyn Endpoint) -> Result<()> {
        self.loaded = Some(self.entries(b, &format!("{}/", self.prefix))?.into_iter().collect());
        Ok(())
    }

    /// Whether it is a file.
    pub fn is_file(&self) -> bool {
        self.file.is_some()
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        self.file.as_ref().map(|file| file.path.as_path())
    }

    /// The name of a pair's position.
    pub fn position_name(&self, pair: &Pair) -> String {
        format!("{}/position/{}", self.prefix, pair.slot)
    }

    /// Removes a table's positions, including those that were saved for other columns.
    pub(crate) fn forget_positions(&mut self, b: &mut dyn Endpoint, pair: &Pair) -> Result<()> {
        let saved = self.entries(b, &format!("{}/position/{}/", self.prefix, pair.name()))?;
        let removed: Vec<_> = saved.into_iter().map(|(name, _)| (name, None)).collect();
        if removed.is_empty() { Ok(()) } else { self.write(b, pair.plan_b(), &removed) }
    }

    /// Where releases up to 0.5.0 recorded the indexes that `--create` has yet to create.
    pub(crate) fn index_prefix(&self) -> String {
        format!("{}/index/", self.prefix)
    }

    /// The prefix of the entries of `--log`. Each selection of tables has a folder below it.
    pub(crate) fn log_prefix(&self) -> String {
        format!("{}/log/", self.prefix)
    }

    /// The entries of every `--log` that follows one of these tables, as removals. Such a sync cannot rely on its
    /// position once another sync has written the table.
    pub(crate) fn log_removals(
        &self,
        b: &mut dyn Endpoint,
        pairs: &[Pair],
    ) -> Result<StateEntries> {
        let entries = self.entries(b, &self.log_prefix())?;
        let mut folders = HashSet::new();
        for (name, _) in &entries {
            if let Some((folder, table)) = name.split_once("/table/")
                && pairs.iter().any(|pair| pair.name() == table)
            {
                folders.insert(folder.to_owned());
            }
        }
        let names = entries.into_iter().map(|(name, _)| name);
        let removed = names.filter(|name| folders.iter().any(|folder| name.starts_with(folder)));
        Ok(removed.map(|name| (name, None)).collect())
    }

    /// The entries that must accompany the next write.
    pub(crate) fn next_stamp(&self) -> StateEntries {
        self.stamp.as_ref().map(Stamp::replacement).unwrap_or_default()
    }

    /// The name of a held row.
    pub fn held_name(&self, pair: &Pair, key: &[u8]) -> String {
        format!("{}/held/{}/{:032x}", self.prefix, pair.slot, xxh3_128(key))
    }

    /// A pair's position, and its held rows.
    pub fn load(
        &self,
        b: &mut dyn Endpoint,
        pair: &Pair,
    ) -> Result<(SyncPosition, HashMap<Key, Held>)> {
        let name = self.position_name(pair);
        let entries = self.entries(b, &name)?;
        let position =
            entries.iter().find(|(n, _)| *n == name).map(|(_, text)| parse(text)).transpose()?;
        let mut held = HashMap::new();
        for (_, text) in self.entries(b, &format!("{}/held/{}/", self.prefix, pair.slot))? {
            let row: Held = parse(&text)?;
            if let Some(key) = row.key() {
                held.insert(key, row);
            }
        }
        Ok((position.unwrap_or_default(), held))
    }

    pub(crate) fn entries(
        &self,
        b: &mut dyn Endpoint,
        prefix: &str,
    ) -> Result<Vec<(String, String)>> {
        if let Some(loaded) = self.loaded.as_ref().filter(|_| prefix.starts_with(&self.prefix)) {
            let entries =
                loaded.range(prefix.to_owned()..).take_while(|(name, _)| name.starts_with(prefix));
            return Ok(entries.map(|(name, text)| (name.clone(), text.clone())).collect());
        }
        let Some(file) = &self.file else { return b.state(prefix) };
        let of_prefix = file.entries.iter().filter(|(name, _)| name.starts_with(prefix));
        Ok(of_prefix.map(|(name, text)| (name.clone(), text.clone())).collect())
    }

    /// Keeps entries, in a transaction of their own.
    pub fn write(
        &mut self,
        b: &mut dyn Endpoint,
        plan: &Plan,
        state: &[(String, Option<String>)],
    ) -> Result<()> {
        let state = &[state, &self.next_stamp()].concat();
        if !self.is_file() {
            b.apply(&Batch { plan, puts: &[], deletes: &[], state })?;
        }
        self.keep(state)
    }

    /// Keeps entries in the file, if that is where they are kept.
    pub fn keep(&mut self, state: &[(String, Option<String>)]) -> Result<()> {
        if let Some(stamp) = &mut self.stamp {
            stamp.advance();
        }
        if let Some(loaded) = &mut self.loaded {
            update(loaded, state);
        }
        let Some(file) = &mut self.file else { return Ok(()) };
        update(&mut file.entries, state);
        if state.is_empty() { Ok(()) } else { file.write() }
    }
}

fn update(entries: &mut BTreeMap<String, String>, state: &[(String, Option<String>)]) {
    for (name, text) in state {
        match text {
            Some(text) => entries.insert(name.clone(), text.clone()),
            None => entries.remove(name),
        };
    }
}

pub(crate) fn as_text(value: &impl serde::Serialize) -> Result<String> {
    serde_json::to_string(value).map_err(|e| Error::corrupt(codes::STATE_CORRUPT, e.to_string()))
}

pub(crate) fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_str(text).map_err(|error| {
        Error::corrupt(codes::STATE_CORRUPT, format!("the state of an earlier sync does not parse: {error}"))
            .hint("remove it (the table _syncline_sync, or the state file); the next run compares everything")
    })
}

impl StateFile {
    fn open(path: &Path) -> Result<StateFile> {
        let entries = match std::fs::read(path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|e| io(path, e))?,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(io(path, error)),
        };
        Ok(StateFile { path: path.to_owned(), entries })
    }

    fn write(&self) -> Result<()> {
        let folder =
            self.path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let failed = |e: std::io::Error| io(&self.path, e);
        let mut file = tempfile::NamedTempFile::new_in(folder).map_err(failed)?;
        serde_json::to_writer(&mut file, &self.entries).map_err(|e| io(&self.path, e))?;
        file.as_file().sync_all().map_err(failed)?;
        file.persist(&self.path).map_err(|e| io(&self.path, e))?;
        std::fs::File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed)
    }
}
