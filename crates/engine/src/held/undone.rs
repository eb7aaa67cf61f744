//! How undone commits depend on each other, and what their replay would do wrong.
//!
//! A commit *builds on* the earlier commit of its undone history that inserted a row which it uses. While that one is held,
//! its rows show this. When it is discarded or resolved, its dependents get a note in their reasons. What the present
//! history has done to a key is for `write::key_history` to tell.
//!
//! A commit that merely *mentions* such a row, by a value without a foreign key, needs force in the same cases. But it is
//! neither grouped nor discarded with that row's commit, because the value may be a coincidence.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use syncline_base::change::{Chain, Header, Standing, Tag, Value, Version};
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::backlog::{self, Listed};
use syncline_protocol::merge::hazard::{Consent, Hazard, HazardKind};
use syncline_protocol::merge::key_use::{KeyUse, Layouts, key_hash};
use syncline_protocol::merge::message::WriterBatch;
use syncline_protocol::merge::stamps::identity_key;
use syncline_store::Source;
use syncline_store::sqlite::{HeldCommit, RowLookup, SqliteStore};

use super::list::{ListedEntry, is_too_large, tables_of, undone_changes};
use super::rows::each_row;
use crate::database::Database;
use crate::database::held::{Held, MENTION_NOTE, ORPHAN_NOTE, describe, unknown};
use crate::write::key_history::{KeyHistory, UsedKey, used_keys};
use crate::write::key_values::{KeyChanges, KeyValue, Mention, ValueHistory};
use crate::write::outline::{Decision, decision_key};
use crate::write::replay::{Recheck, hazard_refusal};

/// An undone commit without its values. Keys are hashed.
pub(super) struct UndoneEntry {
    pub listed: Listed,
    pub chain: Chain,
    /// Its steps change the layouts under which the other entries were read.
    pub has_steps: bool,
    pub is_pending: bool,
    held: Held,
    header: Header,
    /// The last version of the present history that it has seen.
    fork: Version,
    is_too_large: bool,
    tables: BTreeSet<String>,
    alters: BTreeSet<String>,
    uses: Vec<UsedKey>,
    gives: Vec<u64>,
    takes: BTreeSet<u64>,
    frees: BTreeSet<u64>,
    /// By id.
    causes: BTreeMap<i64, Cause>,
    mentions: BTreeSet<Mention>,
    key_values: Vec<KeyValue>,
    /// Like `causes`, for the rows that it mentions.
    mentioned: BTreeMap<i64, Cause>,
    /// The tables in which a replay may renumber a row of this commit that it or a later one mentions.
    mentioned_rowids: BTreeSet<String>,
}

/// A held commit that has inserted rows which a later one uses.
struct Cause {
    chain: Chain,
    keys: Vec<u64>,
}

impl UndoneEntry {
    /// [`arrange`] fills in how it relates to the others.
    fn read(held: &HeldCommit, bodies: &[Vec<u8>], layouts: &mut Layouts<'_>) -> Result<Self> {
        let batch = undone_changes(bodies, layouts)?;
        let keys = KeyUse::under(layouts, &batch.tables, &batch.transactions[0].operations)?;
        Ok(UndoneEntry {
            listed: Listed { id: held.id, builds_on: Vec::new(), group: held.id },
            chain: held.commit.chain(),
            has_steps: has_steps(&batch) || is_too_large(bodies),
            is_pending: held.is_pending(),
            held: describe(held, bodies, 0)?,
            header: *held.commit.header(),
            fork: Version::default(),
            is_too_large: is_too_large(bodies),
            tables: tables_of(&batch),
            alters: keys.alters.iter().map(|table| table.to_string()).collect(),
            uses: used_keys(&keys),
            gives: keys.gives.keys().map(|key| key_hash(key)).collect(),
            takes: keys.takes,
            frees: keys.frees,
            causes: BTreeMap::new(),
            mentions: Mention::all_in(&batch, has_steps(&batch), layouts)?,
            key_values: KeyChanges::of(&batch, layouts)?.gives,
            mentioned: BTreeMap::new(),
            mentioned_rowids: BTreeSet::new(),
        })
    }

    /// What its keys could reach that it has not seen.
    pub fn key_hazards(&self, history: &KeyHistory) -> BTreeSet<Hazard> {
        // Another replay writes nothing.
        if history.has_replayed(self.chain) {
            return BTreeSet::new();
        }
        let mut hazards = history.hazards(&self.uses, self.fork, self.header.version);
        for (id, _) in self.causes.iter().filter(|(_, cause)| !history.has_replayed(cause.chain)) {
            let message = format!("the transaction builds on {id}, which is still held");
            hazards.insert(Hazard::new(HazardKind::BuildsOnHeld, message));
        }
        if self.held.reason.contains(ORPHAN_NOTE) {
            let message = "the transaction builds on a commit that was discarded or resolved";
            hazards.insert(Hazard::new(HazardKind::BuildsOnDecided, message.into()));
        }
        if self.is_too_large {
            let message = "the transaction is too large for its rows to be identified";
            hazards.insert(Hazard::new(HazardKind::Unverified, message.into()));
        }
        let may_refer = |message| Hazard::new(HazardKind::MayRefer, message);
        hazards.extend(self.doubts_about_values(history).into_iter().map(may_refer));
        hazards
    }

    /// Why a value without a foreign key may reach another row than its writer meant.
    fn doubts_about_values(&self, history: &KeyHistory) -> BTreeSet<String> {
        let mut rows = BTreeSet::new();
        for (id, cause) in &self.mentioned {
            if !history.has_replayed(cause.chain) && !self.causes.contains_key(id) {
                rows.insert(format!("a row that {id} inserts, which is still held"));
            }
        }
        if self.held.reason.contains(MENTION_NOTE) {
            rows.insert("a row that was discarded or resolved".into());
        }
        for table in self.mentions.iter().flat_map(|it| history.values.reused_in(*it, self.fork)) {
            rows.insert(format!("another row of {table} than its writer saw"));
        }
        let mut doubts: BTreeSet<_> = rows
            .iter()
            .map(|row| format!("a value of the transaction may refer to {row}"))
            .collect();
        for table in &self.mentioned_rowids {
            if history.values.has_numbered(table, self.fork)
                || history.end_since(self.fork).is_none()
            {
                doubts.insert(format!(
                    "a row of {table} may get another rowid, while a held value may refer to its former one"
                ));
            }
        }
        doubts
    }

    /// Fails if this node knows of a hazard that forbids the replay. Otherwise, returns what the leader must still check.
    pub fn check(&self, history: &KeyHistory, consent: Consent) -> Result<Recheck> {
        let mut checked = history.end_since(self.fork);
        for hazard in self.key_hazards(history) {
            if hazard.kind == HazardKind::Unverified && !self.is_too_large {
                // The leader's log may reach further back.
                checked = None;
            } else if !hazard.kind.is_accepted(consent) {
                return Err(hazard_refusal(&hazard));
            }
        }
        // Its steps may add foreign keys, which only the leader sees, once it has applied them.
        let may_use_more = self.has_steps && !self.is_too_large;
        let after = checked.filter(|_| !may_use_more).unwrap_or(self.fork);
        let after = (may_use_more || !self.uses.is_empty()).then(|| (after, history.tag_at(after)));
        Ok(Recheck { after, consent, preview: None })
    }

    /// The same where no leader will check, as in a dry run.
    pub fn obstacle(&self, history: &KeyHistory, consent: Consent) -> Option<Error> {
        let hazards = self.key_hazards(history);
        hazards.iter().find(|hazard| !hazard.kind.is_accepted(consent)).map(hazard_refusal)
    }

    pub fn add_replay_to(&self, history: &mut KeyHistory) {
        history.add_replay(self.chain, self.header.version, &self.gives);
    }
}

fn has_steps(batch: &WriterBatch) -> bool {
    batch.operations().any(|operation| operation.step().is_some())
}

/// Where the history of a commit left that of `standing`, as far as their epochs tell.
fn fork_by_epochs(header: &Header, standing: &Standing) -> Version {
    let epochs = &standing.lineage.0;
    let first_unseen = match epochs.iter().position(|epoch| epoch.tag == header.tag) {
        Some(own) => epochs.get(own + 1),
        None => epochs.iter().find(|epoch| epoch.epoch >= header.epoch),
    };
    let first_unseen = first_unseen.map_or(standing.position.version.next(), |epoch| epoch.first);
    Version(first_unseen.min(header.version).0.saturating_sub(1))
}

/// The last entry of one undone history that did each thing, by its place in the list.
#[derive(Default)]
struct Branch {
    givers: HashMap<u64, usize>,
    freers: HashMap<u64, usize>,
    alterers: HashMap<String, usize>,
    /// By the key's value, and then by its hash.
    key_values: HashMap<u64, HashMap<u64, (usize, KeyValue)>>,
}

/// Puts the entries in the order in which they were written, and finds what each builds on.
fn arrange(entries: &mut [UndoneEntry], standing: &Standing) {
    entries.sort_by_key(|entry| (entry.header.epoch, entry.header.version));
    let mut forks_by_tag: HashMap<Tag, Version> = HashMap::new();
    let mut forks_by_chain: HashMap<Chain, Version> = HashMap::new();
    let mut branches: BTreeMap<Version, Branch> = BTreeMap::new();
    for index in 0..entries.len() {
        let (earlier, rest) = entries.split_at_mut(index);
        let entry = &mut rest[0];
        let known =
            forks_by_tag.get(&entry.header.tag).or(forks_by_chain.get(&entry.header.previous));
        entry.fork = known.copied().unwrap_or_else(|| fork_by_epochs(&entry.header, standing));
        forks_by_tag.insert(entry.header.tag, entry.fork);
        forks_by_chain.insert(entry.chain, entry.fork);
        branches.entry(entry.fork).or_default().add(entry, earlier);
    }
}

impl Branch {
    /// `entry` follows the `earlier` ones in the list.
    fn add(&mut self, entry: &mut UndoneEntry, earlier: &mut [UndoneEntry]) {
        self.add_mentions(entry, earlier);
        let mut needed = BTreeSet::new();
        for key in &entry.uses {
            let Some(giver) = self.givers.get(&key.hash) else { continue };
            let UndoneEntry { listed, chain, .. } = &earlier[*giver];
            let cause = Cause { chain: *chain, keys: Vec::new() };
            entry.causes.entry(listed.id).or_insert(cause).keys.push(key.hash);
            needed.insert(*giver);
        }
        needed.extend(entry.takes.iter().filter_map(|key| self.freers.remove(key)));
        needed.extend(entry.tables.iter().filter_map(|table| self.alterers.get(table).copied()));
        entry.listed.builds_on = needed.iter().map(|it| earlier[*it].listed.id).collect();
        if let Some(first) = needed.first() {
            entry.listed.group = earlier[*first].listed.group;
        }

        let index = earlier.len();
        self.givers.extend(entry.gives.iter().map(|key| (*key, index)));
        self.freers.extend(entry.frees.iter().map(|key| (*key, index)));
        self.alterers.extend(entry.alters.iter().map(|table| (table.clone(), index)));
    }

    fn add_mentions(&mut self, entry: &mut UndoneEntry, earlier: &mut [UndoneEntry]) {
        for key in std::mem::take(&mut entry.key_values) {
            self.key_values.entry(key.value).or_default().insert(key.hash, (earlier.len(), key));
        }
        for mention in &entry.mentions {
            let keys = self.key_values.get(&mention.value).into_iter().flat_map(HashMap::values);
            for (giver, key) in keys.filter(|(_, key)| mention.may_name(key)) {
                let renumbered = key.is_renumbered().then(|| key.layout.name.clone());
                let Some(giver) = earlier.get_mut(*giver) else {
                    // The row is the entry's own.
                    entry.mentioned_rowids.extend(renumbered);
                    continue;
                };
                giver.mentioned_rowids.extend(renumbered);
                let cause = Cause { chain: giver.chain, keys: Vec::new() };
                entry.mentioned.entry(giver.listed.id).or_insert(cause).keys.push(key.hash);
            }
        }
    }
}

/// How the rows that `batch` changes differ from its before-images. The leader replays no such commit.
pub(super) fn row_hazards(
    lookup: &mut RowLookup<'_>,
    batch: &WriterBatch,
) -> Result<BTreeSet<Hazard>> {
    let mut hazards = BTreeSet::new();
    // Its rows belong to tables that its own steps have changed.
    if has_steps(batch) {
        return Ok(hazards);
    }
    let mut written = HashSet::new();
    each_row(lookup, batch, |row| {
        let table = &row.header.name;
        let Some(layout) = row.layout.as_ref().filter(|it| it.columns == row.header.columns) else {
            let message = format!("the table {table} is gone, or has other columns now");
            hazards.insert(Hazard::new(HazardKind::Rewritten, message));
            return Ok(());
        };
        let key = |values: &[Value]| identity_key(&layout.identities[0], values);
        // A later change of a row starts from the commit's own values.
        let seen = row.old.filter(|old| !written.contains(&key(old)));
        written.extend(row.old.into_iter().chain(row.new).map(key));
        // A replay renumbers the rows of a table that has a key of its own.
        let first = usize::from(layout.has_rowid_beside_key());
        if seen
            .is_none_or(|seen| row.current.as_ref().is_some_and(|it| it[first..] == seen[first..]))
        {
            return Ok(());
        }
        let (kind, verb, state) = match (row.current.is_some(), row.new.is_some()) {
            (true, true) => (HazardKind::Overwrites, "updates", "has changed since"),
            (true, false) => (HazardKind::DeletesChanged, "deletes", "has changed since"),
            (false, true) => (HazardKind::Revives, "updates", "does not exist"),
            (false, false) => (HazardKind::Miscounts, "deletes", "does not exist"),
        };
        let message = format!("the transaction {verb} a row of {table} that {state}");
        hazards.insert(Hazard::new(kind, message));
        Ok(())
    })?;
    Ok(hazards)
}

impl Database {
    /// The `wanted` entries in order, and what this node's log says about their keys. They are read under the schema of
    /// `copy`, if there is one. Blocks on storage.
    pub(super) fn examine_undone(
        &self,
        copy: Option<&SqliteStore>,
        wanted: impl Fn(&UndoneEntry) -> bool,
    ) -> Result<(Vec<UndoneEntry>, KeyHistory)> {
        let mut snapshot = self.shared().serving.snapshot()?;
        let standing = snapshot.standing()?;
        let read = |lookup: &mut RowLookup<'_>| {
            let mut entries = self.read_undone(lookup, &standing)?;
            entries.retain(&wanted);
            let keys = entries.iter().flat_map(|entry| &entry.uses);
            let tables = lookup.table_names();
            let layouts: &mut Layouts<'_> = &mut |table| lookup.layout(table);
            let mut history = KeyHistory::watching(keys, &tables, layouts)?;
            let mentions = entries.iter().flat_map(|entry| &entry.mentions);
            history.values = ValueHistory::watching(mentions, &tables, layouts)?;
            Ok((entries, history))
        };
        let (entries, mut history) = match copy {
            Some(copy) => copy.with_lookup(read)?,
            None => snapshot.with_lookup(read)?,
        };
        if let Some(fork) = entries.iter().map(|entry| entry.fork).min() {
            history.read(&mut snapshot, fork, usize::MAX)?;
        }
        Ok((entries, history))
    }

    /// Blocks on storage.
    pub(super) fn examine_one_undone(&self, id: i64) -> Result<(UndoneEntry, KeyHistory)> {
        let (mut entries, history) = self.examine_undone(None, |entry| entry.listed.id == id)?;
        Ok((entries.pop().ok_or_else(|| unknown(id))?, history))
    }

    fn read_undone(
        &self,
        lookup: &mut RowLookup<'_>,
        standing: &Standing,
    ) -> Result<Vec<UndoneEntry>> {
        let mut entries = self.map_held_commits(|held, bodies| {
            UndoneEntry::read(held, bodies, &mut |table| lookup.layout(table))
        })?;
        arrange(&mut entries, standing);
        Ok(entries)
    }

    fn all_undone(&self) -> Result<Vec<UndoneEntry>> {
        let mut snapshot = self.shared().serving.snapshot()?;
        let standing = snapshot.standing()?;
        snapshot.with_lookup(|lookup| self.read_undone(lookup, &standing))
    }

    /// Blocks on storage.
    pub(super) fn list_undone(&self) -> Result<Vec<ListedEntry>> {
        let list = |UndoneEntry { held, tables, listed, .. }| {
            let Listed { group, builds_on, .. } = listed;
            ListedEntry { held, writer: None, tables, group, builds_on }
        };
        Ok(self.all_undone()?.into_iter().map(list).collect())
    }

    /// Blocks on storage.
    pub(super) fn undone_hazards(&self, id: i64) -> Result<BTreeSet<Hazard>> {
        let (entry, history) = self.examine_one_undone(id)?;
        let mut hazards = entry.key_hazards(&history);
        hazards.extend(self.changed_rows(&self.held_changes(id)?.batch)?);
        Ok(hazards)
    }

    /// The [`row_hazards`] in this node's copy. Blocks on storage.
    pub(super) fn changed_rows(&self, batch: &WriterBatch) -> Result<BTreeSet<Hazard>> {
        self.with_reader(|reader| reader.with_lookup(|lookup| row_hazards(lookup, batch)))
    }

    /// Deletes an entry. What uses one of its rows is marked first, unless a decision has put that row back. Blocks on
    /// storage.
    pub(super) fn close_undone(&self, id: i64) -> Result<()> {
        let (held, bodies) = self.held_one(id)?;
        let key = decision_key(&bodies.concat(), &held.commit);
        let response = self.with_reader(|reader| reader.response_to(&key))?;
        let decision = response.as_deref().and_then(Decision::decode);
        if !matches!(decision, Some(Decision::Replay(_))) {
            let is_back = |key: &u64| decision.as_ref().is_some_and(|it| it.repeats(*key));
            self.mark_users(&self.all_undone()?, |cause, key| cause == id && !is_back(&key))?;
        }
        self.discard_held_commit(id)
    }

    /// Adds a note to the entries that use or mention a key which `is_lost` with an entry. Blocks on storage.
    fn mark_users(
        &self,
        entries: &[UndoneEntry],
        is_lost: impl Fn(i64, u64) -> bool,
    ) -> Result<()> {
        let lacks = |causes: &BTreeMap<i64, Cause>| {
            causes.iter().any(|(id, cause)| cause.keys.iter().any(|key| is_lost(*id, *key)))
        };
        let (mut orphans, mut mentioning) = (Vec::new(), Vec::new());
        for entry in entries.iter().filter(|entry| !entry.held.reason.contains(ORPHAN_NOTE)) {
            if lacks(&entry.causes) {
                orphans.push(entry.listed.id);
            } else if lacks(&entry.mentioned) && !entry.held.reason.contains(MENTION_NOTE) {
                mentioning.push(entry.listed.id);
            }
        }
        self.amend_reasons(orphans, ORPHAN_NOTE)?;
        self.amend_reasons(mentioning, MENTION_NOTE)
    }

    /// Returns the dependents. Blocks on storage.
    pub(super) fn discard_undone_with_dependents(&self, id: i64) -> Result<Vec<i64>> {
        let entries = self.all_undone()?;
        let listed: Vec<_> = entries.iter().map(|entry| entry.listed.clone()).collect();
        let dependents = backlog::dependents(&listed, id);
        let discarded: HashSet<_> = dependents.iter().chain([&id]).collect();
        self.mark_users(&entries, |cause, _| discarded.contains(&cause))?;
        // Last first, so that an interruption leaves no entry without its cause.
        for entry in dependents.iter().rev().chain([&id]) {
            self.discard_held_commit(*entry)?;
        }
        Ok(dependents)
    }
}
