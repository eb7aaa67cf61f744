//! Whether the keys that an undone commit uses still name the rows that it saw.
//!
//! ```text
//! undone history   fork ── Ann gets key 1 ── a payment refers to key 1
//! this history     fork ── Bob gets key 1
//! ```
//!
//! No image of the payment shows that it would reach Bob, but the log does. So the last commit that gave a key to a row
//! must lie before the fork, or repeat an earlier commit of the undone history. Where the log has a gap, a row that the
//! commit changes is recognized by its before-image, and a row that it only refers to is unverified.
//!
//! The log also shows newer rows that refer to a key which the commit gives up, and changes that have left a row as it was.
//!
//! References that no foreign key declares are for `key_values`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use syncline_base::change::layout::{Layout, ROWID, is_system_table};
use syncline_base::change::{
    BodyReader, Chain, Change, Commit, Decoder, Image, Lineage, Tag, Value, ValueRef, Version,
};
use syncline_base::error::Result;
use syncline_protocol::merge::hazard::{Hazard, HazardKind};
use syncline_protocol::merge::key_use::{KeyUse, Layouts, key_hash};
use syncline_protocol::merge::message::{
    Operation, TableHeader, TransactionId, WriterBatch, WriterTransaction,
};
use syncline_store::Source;

use super::key_values::{KeyChanges, ValueHistory};
use super::outline::Outline;

/// The rows of a larger commit are not decoded, because they would need several times its size in memory.
pub(crate) const MAX_EXAMINED_BYTES: usize = 64 << 20;

/// Bytes of the log that are read at a time.
const BATCH_BYTES: usize = 1 << 20;

/// A commit's body in the form of a transaction that lost in a merge, with the rows of the `wanted` user tables.
///
/// An image has no column names, so it gets those that its table has now, as far as they reach.
pub(crate) fn read_changes(
    body: &[u8],
    layouts: &mut Layouts<'_>,
    wanted: impl Fn(&str) -> bool,
) -> Result<WriterBatch> {
    let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut tables: Vec<TableHeader> = Vec::new();
    let mut operations = Vec::new();
    while let Some(change) = reader.next(&mut decoder)? {
        match change {
            Change::Row(row) => {
                let declared = reader.table(row.table);
                if !wanted(&declared.name) || is_system_table(&declared.name) {
                    continue;
                }
                row.values(&mut before, &mut after)?;
                let stored = before.len().max(after.len());
                let width = stored + usize::from(declared.by_rowid);
                let is_same =
                    |it: &TableHeader| it.name == declared.name && it.columns.len() == width;
                let table = tables.iter().position(is_same).unwrap_or(tables.len());
                if table == tables.len() {
                    let layout = layouts(&declared.name)?;
                    let columns = column_names(layout.as_deref(), declared.by_rowid, stored);
                    let name = declared.name.clone();
                    tables.push(TableHeader { name, columns, ..TableHeader::default() });
                }
                operations.push(Operation::Row {
                    table,
                    before: row.before.map(|image| owned(image, &before)),
                    after: row.after.map(|image| owned(image, &after)),
                });
            }
            Change::Schema(step) => operations.push(Operation::Schema(step.into())),
            Change::Setting { name, before, after } => {
                operations.push(Operation::Setting { name, before, after });
            }
            Change::Sequence { .. } | Change::Request { .. } => {}
        }
    }
    let transaction = WriterTransaction::new(TransactionId::UNSEEN, 0, operations);
    Ok(WriterBatch { tables, transactions: vec![transaction], ..WriterBatch::default() })
}

fn owned(image: Image<'_>, values: &[ValueRef<'_>]) -> Vec<Value> {
    let values = values.iter().map(|value| ValueRef::to_owned(*value));
    image.rowid.map(Value::Integer).into_iter().chain(values).collect()
}

fn column_names(layout: Option<&Layout>, has_rowid: bool, stored: usize) -> Vec<String> {
    let known = layout.map_or(&[][..], |it| &it.columns[usize::from(it.has_rowid)..]);
    let name = |i: usize| known.get(i).cloned().unwrap_or_else(|| format!("column{}", i + 1));
    has_rowid.then(|| ROWID.to_owned()).into_iter().chain((0..stored).map(name)).collect()
}

/// None if the body is larger than `max_bytes`.
pub(super) fn body_of(
    log: &mut dyn Source,
    commit: &Commit,
    max_bytes: usize,
) -> Result<Option<Vec<u8>>> {
    let mut body = if commit.parts() == 0 { commit.body().to_vec() } else { Vec::new() };
    for index in 0..commit.parts() {
        if body.len() <= max_bytes {
            body.extend(log.part(commit.version(), index)?);
        }
    }
    Ok(Some(body).filter(|body| body.len() <= max_bytes))
}

/// The key of a row that was there before a commit.
pub(crate) struct UsedKey {
    pub hash: u64,
    table: String,
    usage: Usage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Usage {
    Refers,
    Updates,
    /// The commit deletes the row, or changes this key of it.
    Frees,
    /// It also gives the key to another row.
    Passes,
}

pub(crate) fn used_keys(keys: &KeyUse<'_>) -> Vec<UsedKey> {
    let is_freed = |key: &[u8]| keys.frees.contains(&key_hash(key));
    let mut used = Vec::new();
    for key in &keys.needs {
        let usage = match (is_freed(key), keys.gives.contains_key(key)) {
            (true, true) => Usage::Passes,
            (true, false) => Usage::Frees,
            (false, _) if keys.updates.contains_key(key) => Usage::Updates,
            // A child may come before its parent.
            (false, true) => continue,
            (false, false) => Usage::Refers,
        };
        let identity = Decoder(key).text().expect("a key begins with its identity's name");
        let table = identity.split('\0').next().unwrap_or_default().to_owned();
        used.push(UsedKey { hash: key_hash(key), table, usage });
    }
    used
}

/// A commit of this history.
#[derive(Clone, Copy)]
struct Origin {
    version: Version,
    /// The version of the undone commit whose work it repeats.
    repeats: Option<Version>,
}

impl Origin {
    /// Whether the undone commit at `version` cannot have seen its work.
    fn is_unseen(self, fork: Version, version: Version) -> bool {
        self.version > fork && self.repeats.is_none_or(|repeated| repeated > version)
    }
}

/// What a stretch of the log has done to some keys.
#[derive(Default)]
pub(crate) struct KeyHistory {
    layouts: HashMap<String, Arc<Layout>>,
    /// The last commit that gave each watched key to a row.
    givers: HashMap<u64, Option<Origin>>,
    /// For each watched key, the last commit other than a decision that updated its row, and that began to refer to it.
    updaters: HashMap<u64, Version>,
    referrers: HashMap<u64, Version>,
    /// The last commit that dropped or renamed each table, or dropped one of its columns. Names are in lower case.
    rebuilders: HashMap<String, Origin>,
    /// The undone commits that were replayed.
    replayed: HashSet<Chain>,
    /// Set it before the log is read.
    pub values: ValueHistory,
    lineage: Lineage,
    /// Every commit after `start`, up to `end`, has been read.
    start: Version,
    end: Version,
}

impl KeyHistory {
    /// `tables` names all tables.
    pub fn watching<'a>(
        keys: impl IntoIterator<Item = &'a UsedKey>,
        tables: &[String],
        layouts: &mut Layouts<'_>,
    ) -> Result<KeyHistory> {
        let mut history = KeyHistory::default();
        let mut parents = HashSet::new();
        for key in keys {
            history.givers.insert(key.hash, None);
            if let Some(layout) = layouts(&key.table)? {
                if layout.is_parent && matches!(key.usage, Usage::Frees | Usage::Passes) {
                    parents.insert(&key.table);
                }
                history.layouts.insert(key.table.clone(), layout);
            }
        }
        for table in tables.iter().filter(|it| !parents.is_empty() && !is_system_table(it)) {
            let is_child =
                |it: &Arc<Layout>| it.references.iter().any(|it| parents.contains(&it.table));
            history.layouts.extend(layouts(table)?.filter(is_child).map(|it| (table.clone(), it)));
        }
        Ok(history)
    }

    /// Reads the log from the commit after `after` to its end. It learns nothing if that takes more than `max_bytes`.
    pub fn read(&mut self, log: &mut dyn Source, after: Version, max_bytes: usize) -> Result<()> {
        let standing = log.standing()?;
        let head = standing.position.version;
        (self.lineage, self.start, self.end) = (standing.lineage, after, after);
        let mut bytes = 0;
        let is_watching = !self.givers.is_empty() || !self.values.layouts.is_empty();
        while self.end < head && bytes <= max_bytes && is_watching {
            let commits = log.after(self.end, BATCH_BYTES)?;
            if commits.is_empty() {
                break;
            }
            for commit in &commits {
                if commit.version() != self.end.next() {
                    self.skip_to(Version(commit.version().0 - 1));
                }
                match body_of(log, commit, MAX_EXAMINED_BYTES)? {
                    Some(body) => {
                        bytes += commit.frame().len().max(body.len());
                        self.add(commit.version(), &body)?;
                    }
                    None => self.skip_to(commit.version()),
                }
            }
        }
        if self.end != head {
            self.forget();
        }
        Ok(())
    }

    /// Leaves a gap. Any key may have passed on in it, but a key that had passed on before has not come back.
    fn skip_to(&mut self, version: Version) {
        (self.start, self.end) = (version, version);
        for giver in self.givers.values_mut() {
            giver.take_if(|origin| origin.repeats.is_some());
        }
    }

    /// From now on, nothing is known about the time since any fork.
    pub fn forget(&mut self) {
        self.skip_to(Version(u64::MAX));
    }

    fn add(&mut self, version: Version, body: &[u8]) -> Result<()> {
        self.end = version;
        let outline = Outline::of(body)?;
        self.replayed.extend(outline.link().map(|link| link.chain));
        let origin = Origin { version, repeats: outline.link().and(outline.held_version()) };
        let renamed = outline.renames.iter().flat_map(|(old, new)| [old, new]);
        for table in outline.dropped.iter().chain(renamed) {
            self.rebuilders.insert(table.clone(), origin);
        }

        if outline.link().is_none() && !self.values.layouts.is_empty() {
            let all = &self.values.layouts;
            let layouts: &mut Layouts<'_> = &mut |table| Ok(all.get(table).cloned());
            let changes = KeyChanges::of(&read_changes(body, layouts, |_| true)?, layouts)?;
            self.values.add(version, changes);
        }

        let known = &self.layouts;
        let layouts: &mut Layouts<'_> = &mut |table| Ok(known.get(table).cloned());
        let batch = read_changes(body, layouts, |table| known.contains_key(table))?;
        let keys = KeyUse::under(layouts, &batch.tables, &batch.transactions[0].operations)?;
        for hash in keys.gives.keys().map(|key| key_hash(key)) {
            if let Some(giver) = self.givers.get_mut(&hash) {
                let is_repeated = outline.decision.as_ref().is_some_and(|it| it.repeats(hash));
                let repeats = outline.held_version().filter(|_| is_repeated);
                *giver = Some(Origin { version, repeats });
            }
        }
        if outline.decision.is_none() {
            for key in used_keys(&keys).iter().filter(|key| self.givers.contains_key(&key.hash)) {
                match key.usage {
                    Usage::Refers => _ = self.referrers.insert(key.hash, version),
                    Usage::Updates => _ = self.updaters.insert(key.hash, version),
                    Usage::Frees | Usage::Passes => {}
                }
            }
        }
        Ok(())
    }

    /// Adds a replay that came after the log was read. `keys` are those that it gives to rows.
    pub fn add_replay(&mut self, chain: Chain, version: Version, keys: &[u64]) {
        // A repeated replay writes nothing.
        if !self.replayed.insert(chain) {
            return;
        }
        for key in keys {
            if let Some(giver) = self.givers.get_mut(key) {
                *giver = Some(Origin { version: Version(u64::MAX), repeats: Some(version) });
            }
        }
    }

    pub fn has_replayed(&self, chain: Chain) -> bool {
        self.replayed.contains(&chain)
    }

    /// The last version that was read, if no commit since `fork` is missing.
    pub fn end_since(&self, fork: Version) -> Option<Version> {
        (self.start <= fork).then_some(self.end)
    }

    pub fn tag_at(&self, version: Version) -> Tag {
        self.lineage.at(version).map(|epoch| epoch.tag).unwrap_or_default()
    }

    /// For the undone commit at `version`, which has seen this history up to `fork`.
    pub fn hazards(&self, used: &[UsedKey], fork: Version, version: Version) -> BTreeSet<Hazard> {
        let mut hazards = BTreeSet::new();
        for key @ UsedKey { hash, table, usage } in used {
            hazards.extend(self.hazard_to_newer_writes(key, fork));
            let is_changed = *usage != Usage::Refers;
            let giver = self.givers[hash].filter(|origin| origin.version > fork);
            let rebuilder = self.rebuilders.get(&table.to_ascii_lowercase());
            let is_unsure =
                self.start > fork || rebuilder.is_some_and(|it| it.is_unseen(fork, version));
            let verb = if is_changed { "changes" } else { "refers to" };
            if giver.is_some_and(|origin| origin.is_unseen(fork, version)) {
                let message =
                    format!("the transaction {verb} another row of {table} than its writer saw");
                hazards.insert(Hazard::new(HazardKind::OtherRow, message));
            } else if giver.is_none() && is_unsure && !is_changed {
                let message = format!(
                    "the transaction {verb} a row of {table} that may not be the one its writer saw"
                );
                hazards.insert(Hazard::new(HazardKind::Unverified, message));
            }
        }
        hazards
    }

    fn hazard_to_newer_writes(&self, key: &UsedKey, fork: Version) -> Option<Hazard> {
        let is_newer = |commits: &HashMap<u64, Version>| commits.get(&key.hash) > Some(&fork);
        let is_rebuilt = |table: &String| {
            let rebuilder = self.rebuilders.get(&table.to_ascii_lowercase());
            rebuilder.is_some_and(|it| it.version > fork && it.repeats.is_none())
        };
        let is_parent = self.layouts.get(&key.table).is_some_and(|it| it.is_parent);
        let (kind, verb, state) = match key.usage {
            Usage::Frees | Usage::Passes if is_newer(&self.referrers) => {
                (HazardKind::OtherRow, "deletes or replaces", "newer rows refer to")
            }
            // The log has a child's earlier rows under its former name.
            Usage::Passes if is_parent && self.layouts.keys().any(is_rebuilt) => {
                (HazardKind::Unverified, "replaces", "newer rows may refer to")
            }
            Usage::Passes if is_parent && self.start > fork => {
                (HazardKind::PassesKey, "replaces", "newer rows may refer to")
            }
            Usage::Updates if is_newer(&self.updaters) => {
                (HazardKind::Overwrites, "updates", "has changed since")
            }
            Usage::Frees | Usage::Passes if is_newer(&self.updaters) => {
                (HazardKind::DeletesChanged, "deletes", "has changed since")
            }
            Usage::Refers | Usage::Updates | Usage::Frees | Usage::Passes => return None,
        };
        Some(Hazard::new(
            kind,
            format!("the transaction {verb} a row of {} that {state}", key.table),
        ))
    }
}
