//! Collects the keys that a range of commits has changed.
//!
//! A logged row has no column names. Its key is found by the snapshot's schema, which is right unless the range alters
//! the table, and such a table is compared.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

use syncline_base::change::{
    BodyReader, Change as Logged, Commit, Decoder, Value, ValueRef, Version,
};
use syncline_base::error::Result;
use syncline_store::sqlite::SnapshotLog;
use syncline_sync::endpoint::sqlite::SqliteRenderer;
use syncline_sync::endpoint::watch::{Cause, Change, ChangedKeys, Changes, MAX_KEY_BYTES};
use syncline_sync::endpoint::{Key, Plan};

const READ_BYTES: usize = 1 << 20;
/// A longer range would keep the snapshot open for many seconds, while a comparison works in short slices.
const MAX_LOG_BYTES: usize = 512 << 20;
/// Less than a client's limit, because a node serves many sessions.
const MAX_SESSION_KEY_BYTES: usize = MAX_KEY_BYTES / 3;
const KEY_OVERHEAD: usize = 64;

pub(super) fn compare_all(followed: &HashMap<String, Plan>, cause: Cause) -> Changes {
    followed.keys().map(|table| (table.clone(), Change::Compare(cause))).collect()
}

/// The logged keys as they are stored, by table, if their times lose digits.
pub(super) type StoredKeys = HashMap<String, Vec<Vec<Value>>>;

/// The changes of the followed tables from `floor` to the snapshot.
pub(super) fn changed_after(
    log: &SnapshotLog,
    followed: &HashMap<String, Plan>,
    floor: Version,
    stored: &mut StoredKeys,
) -> Result<Changes> {
    let mut collector = KeyCollector::new(log, followed);
    let mut version = floor;
    while version < log.position.version {
        let commits = log.after(version, READ_BYTES)?;
        if commits.first().map(Commit::version) != Some(version.next()) {
            return Ok(compare_all(followed, Cause::LogLost));
        }
        for commit in &commits {
            if !collector.read_commit(commit)? {
                return Ok(compare_all(followed, Cause::Unexplained));
            }
            version = commit.version();
        }
    }
    Ok(collector.into_changes(stored))
}

struct KeyCollector<'a> {
    log: &'a SnapshotLog,
    followed: &'a HashMap<String, Plan>,
    /// No table is in both `keyed` and `compared`.
    keyed: HashMap<&'a str, TableKeys<'a>>,
    compared: Changes,
    key_bytes: usize,
    log_bytes: usize,
}

impl<'a> KeyCollector<'a> {
    fn new(log: &'a SnapshotLog, followed: &'a HashMap<String, Plan>) -> KeyCollector<'a> {
        KeyCollector {
            log,
            followed,
            keyed: HashMap::new(),
            compared: Changes::new(),
            key_bytes: 0,
            log_bytes: 0,
        }
    }

    /// Returns false once too much log has been read.
    fn read_commit(&mut self, commit: &Commit) -> Result<bool> {
        let mut reader = BodyReader::default();
        for index in 0..commit.parts().max(1) {
            match commit.parts() {
                0 => self.read_part(&mut reader, commit.body())?,
                _ => self.read_part(&mut reader, &self.log.part(commit.version(), index)?)?,
            }
            if self.log_bytes > MAX_LOG_BYTES {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn read_part(&mut self, reader: &mut BodyReader, part: &[u8]) -> Result<()> {
        self.log_bytes += part.len();
        let mut decoder = Decoder(part);
        let (mut before, mut after) = (Vec::new(), Vec::new());
        while let Some(entry) = reader.next(&mut decoder)? {
            match entry {
                Logged::Row(row) => {
                    let table = &reader.table(row.table).name;
                    let Some(plan) = self.followed.get(table) else { continue };
                    row.values(&mut before, &mut after)?;
                    for (image, values) in [(row.before, &before), (row.after, &after)] {
                        if image.is_some() && !self.compared.contains_key(table) {
                            self.add_row(plan, values)?;
                        }
                    }
                }
                Logged::Schema(step) => {
                    for table in step.tables() {
                        self.compare(table, Cause::Altered);
                    }
                }
                Logged::Sequence { .. } | Logged::Setting { .. } | Logged::Request { .. } => {}
            }
        }
        Ok(())
    }

    fn add_row(&mut self, plan: &'a Plan, values: &[ValueRef<'_>]) -> Result<()> {
        let table = match self.keyed.entry(&plan.table) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(TableKeys::new(plan, &self.log.logged_columns(&plan.table)?))
            }
        };
        match table.add(values)? {
            Some(bytes) => self.key_bytes += bytes,
            None => self.compare(&plan.table, Cause::NoKey),
        }
        if self.key_bytes > MAX_SESSION_KEY_BYTES {
            let largest = self.keyed.iter().max_by_key(|(_, table)| table.bytes);
            let name = *largest.expect("some table has the keys").0;
            self.compare(name, Cause::TooManyKeys);
        }
        Ok(())
    }

    fn compare(&mut self, table: &str, cause: Cause) {
        if self.followed.contains_key(table) {
            self.key_bytes -= self.keyed.remove(table).map_or(0, |keys| keys.bytes);
            self.compared.insert(table.to_owned(), Change::Compare(cause));
        }
    }

    fn into_changes(self, by_table: &mut StoredKeys) -> Changes {
        let mut changes = self.compared;
        for (name, TableKeys { keys, stored, .. }) in self.keyed {
            by_table.extend(stored.map(|keys| (name.to_owned(), keys)));
            let change = Change::Keys(ChangedKeys { keys, ..ChangedKeys::default() });
            let earlier = changes.insert(name.to_owned(), change);
            assert!(earlier.is_none(), "{name} is both compared and followed by keys");
        }
        changes
    }
}

struct TableKeys<'a> {
    /// Where the key's columns are in a logged row; empty if the log lacks one of them.
    places: Vec<usize>,
    renderer: SqliteRenderer<'a>,
    keys: BTreeSet<Key>,
    /// `None` unless the key's times lose digits.
    stored: Option<Vec<Vec<Value>>>,
    bytes: usize,
}

impl<'a> TableKeys<'a> {
    fn new(plan: &'a Plan, logged: &[String]) -> TableKeys<'a> {
        let places =
            plan.columns.iter().map(|column| logged.iter().position(|name| *name == column.name));
        TableKeys {
            places: places.collect::<Option<_>>().unwrap_or_default(),
            renderer: SqliteRenderer::new(plan),
            keys: BTreeSet::new(),
            stored: plan.truncated_key().next().map(|_| Vec::new()),
            bytes: 0,
        }
    }

    /// Adds a row's key, and returns the additional memory. Returns `None` if the row has no usable key.
    fn add(&mut self, values: &[ValueRef<'_>]) -> Result<Option<usize>> {
        let is_missing = |place: &usize| matches!(values.get(*place), None | Some(ValueRef::Null));
        if self.places.is_empty() || self.places.iter().any(is_missing) {
            return Ok(None);
        }
        let (key, _) = self.renderer.render(|column| Ok(values[self.places[column]]))?;
        let mut bytes = if self.keys.insert(key.to_vec()) { key.len() + KEY_OVERHEAD } else { 0 };
        if let Some(stored) = self.stored.as_mut().filter(|_| bytes > 0) {
            stored.push(self.places.iter().map(|place| values[*place].to_owned()).collect());
            bytes *= 2;
        }
        self.bytes += bytes;
        Ok(Some(bytes))
    }
}
