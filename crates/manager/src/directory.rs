//! The register's values, parsed, as far as this node has applied the log.
//!
//! | key | value |
//! | --- | --- |
//! | `NAME` | the record of a database of the configuration |
//! | `NAME@ID` | the record of a placed database |
//! | `/name/NAME` | the key that has the name. It is swapped together with a record that takes the name, so only one does |
//! | `/restore` | the plan of a restore, which `placed::restoring` reads |
//! | `/cluster` | [`ClusterSettings`] |
//! | `/settings/NODE` | the [`Settings`] with which that node has last started |
//!
//! A register begins with only the first and the last kind. `/cluster` is written before any other: see `Manager::ensure_settings`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use syncline_base::change::Timestamp;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement, is_key, keys_of};

use crate::change_log::ChangeLog;
use crate::raft::Register;
use syncline_base::lock;

pub(crate) const SETTINGS_KEY: &str = "/cluster";
pub(super) const NODE_SETTINGS_PREFIX: &str = "/settings/";

/// Values by their keys in the configuration.
pub type Settings = BTreeMap<String, String>;

/// By node.
pub type NodeSettings = BTreeMap<String, Arc<Settings>>;

pub fn name_key(name: &str) -> String {
    format!("/name/{name}")
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterSettings {
    /// The `cluster` of every placement; none before the first.
    pub id: Option<u64>,
    /// The nodes that are to have no placed copies.
    pub drained: BTreeSet<String>,
    /// The nodes that should lead the databases that prefer none themselves.
    pub prefer: Vec<String>,
}

/// The record of a placed database.
#[derive(Clone)]
pub struct PlacedRecord {
    pub revision: u64,
    pub record: Arc<EpochRecord>,
}

impl PlacedRecord {
    pub fn placement(&self) -> &Placement {
        self.record.placement.as_ref().expect("only records with a placement are listed")
    }
}

/// The latest `tokens_since` of each name that has one; clones share them. Scopes are also checked while the directory is
/// locked, so these have a lock of their own. They are as current as any record that has been looked up.
#[derive(Clone, Default)]
pub struct ReusedNames(Arc<Mutex<HashMap<String, Timestamp>>>);

impl ReusedNames {
    pub fn tokens_since(&self, name: &str) -> Option<Timestamp> {
        lock(&self.0).get(name).copied()
    }
}

#[derive(Default)]
pub struct Directory {
    /// The revision of the register's changes that this reflects.
    seen: Option<u64>,
    /// By key, with the dropped ones.
    pub placed: BTreeMap<String, PlacedRecord>,
    /// The keys of those that are not dropped, by name.
    live: HashMap<String, String>,
    pub reused_names: ReusedNames,
    /// Those of `placed`.
    pub changes: ChangeLog,
    /// With its revision.
    pub settings: Option<(u64, ClusterSettings)>,
    /// Also those of removed nodes.
    pub node_settings: NodeSettings,
}

impl Directory {
    pub fn named(&self, name: &str) -> Option<(&String, &PlacedRecord)> {
        self.placed.get_key_value(self.live.get(name)?)
    }

    pub fn live_count(&self) -> usize {
        self.live.len()
    }

    pub fn live(&self) -> impl Iterator<Item = (&String, &PlacedRecord)> {
        self.placed.iter().filter(|(_, placed)| !placed.placement().is_dropped())
    }

    /// Those that can still be brought back.
    pub fn dropped(&self) -> impl Iterator<Item = &PlacedRecord> {
        self.placed.values().filter(|it| matches!(it.placement().existence, Existence::Dropped(_)))
    }

    pub fn settings(&self) -> ClusterSettings {
        self.settings.as_ref().map(|(_, settings)| settings.clone()).unwrap_or_default()
    }

    pub(super) fn refresh(&mut self, register: &Register) {
        match self.seen.and_then(|seen| register.changes.since(seen)) {
            Some(changed) => changed.for_each(|key| self.read(register, key)),
            None => register.keys().for_each(|key| self.read(register, key)),
        }
        self.seen = Some(register.changes.revision());
    }

    /// A value that cannot be read is left out, so its copies are neither served nor deleted.
    fn read(&mut self, register: &Register, key: &String) {
        let Some((revision, text)) = register.get(key) else { return };
        if key == SETTINGS_KEY {
            self.settings = serde_json::from_str(text).ok().map(|settings| (revision, settings));
        }
        if let Some(node) = key.strip_prefix(NODE_SETTINGS_PREFIX)
            && let Ok(settings) = serde_json::from_str(text)
        {
            self.node_settings.insert(node.into(), Arc::new(settings));
        }
        if !is_key(key) || self.placed.get(key).is_some_and(|known| known.revision == revision) {
            return;
        }
        let Ok(record) = serde_json::from_str::<EpochRecord>(text) else { return };
        let Some(placement) = record.placement.as_ref().filter(|it| it.key() == *key) else {
            return;
        };
        if !placement.is_dropped() {
            self.live.insert(placement.name.clone(), key.clone());
        } else if self.live.get(&placement.name) == Some(key) {
            self.live.remove(&placement.name);
        }
        let name = placement.name.clone();
        self.placed.insert(key.clone(), PlacedRecord { revision, record: Arc::new(record) });
        self.changes.note(key);
        self.note_reuse(name);
    }

    fn note_reuse(&self, name: String) {
        let namesakes = self.placed.range(keys_of(&name)).map(|(_, it)| it.placement());
        let since = namesakes.filter(|it| !it.is_abandoned).filter_map(|it| it.tokens_since).max();
        let mut reused = lock(&self.reused_names.0);
        match since {
            Some(since) => reused.insert(name, since),
            None => reused.remove(&name),
        };
    }
}
