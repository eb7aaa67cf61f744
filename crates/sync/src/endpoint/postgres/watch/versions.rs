//! The catalog versions that B's tables were copied from, and what a difference costs.
//!
//! Before a round writes to an altered table, the witness blanks that table's entry in the checkpoint. The floor fills
//! the entry in again. So a round that is half written causes a comparison, even if a new partition is gone by then.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::catalog::{PartStorage, TablePart};
use super::identity::TableIdentity;
use super::tables::FollowedTables;
use super::visibility::Visibility;
use crate::endpoint::watch::{Cause, Checkpoint, CheckpointUpdate};

const ENTRY_PREFIX: &str = "table:";
const IDENTITY_PREFIX: &str = "identity:";
/// The blank entry of a table that has only lost rows.
const TRUNCATED: &str = "truncated";

enum Copied {
    /// The versions of the table's parts.
    From(BTreeSet<i64>),
    InDoubt(Cause),
}

pub(super) enum Alteration {
    Compare(Cause),
    /// Partitions were only added, so their own keys are enough.
    Added(Vec<TablePart>),
    Unfollowed,
}

pub(super) type Alterations = Vec<(String, Alteration)>;

#[derive(Default)]
pub(super) struct CopiedVersions {
    tables: BTreeMap<String, Copied>,
    /// The transactions that were writing to a table when its DDL was noticed.
    ///
    /// Renaming a schema or an enum's label and changing a publication do not wait for writers. The log shows their
    /// earlier changes under the old names, or not at all, so the table is compared again when one of them ends.
    straddling: BTreeMap<String, Vec<u32>>,
    /// What each table was in the last confirmed round.
    identities: BTreeMap<String, TableIdentity>,
    /// The tables whose unconfirmed or straddled alteration is a truncation.
    truncated: BTreeSet<String>,
}

impl CopiedVersions {
    pub fn restore(saved: &Checkpoint) -> CopiedVersions {
        let tables = saved.iter().filter_map(|(entry, text)| {
            let versions =
                text.split(' ').map(|version| version.parse().ok()).collect::<Option<_>>();
            let copied = versions.map_or(Copied::InDoubt(Cause::Altered), Copied::From);
            Some((entry.strip_prefix(ENTRY_PREFIX)?.to_owned(), copied))
        });
        let identities = saved.iter().filter_map(|(entry, text)| {
            Some((entry.strip_prefix(IDENTITY_PREFIX)?.to_owned(), TableIdentity::parse(text)?))
        });
        let truncated = saved.iter().filter(|(_, text)| *text == TRUNCATED);
        CopiedVersions {
            tables: tables.collect(),
            straddling: BTreeMap::new(),
            identities: identities.collect(),
            truncated: truncated
                .filter_map(|(entry, _)| Some(entry.strip_prefix(ENTRY_PREFIX)?.to_owned()))
                .collect(),
        }
    }

    pub fn doubt_all(&mut self, cause: Cause) {
        for copied in self.tables.values_mut() {
            *copied = Copied::InDoubt(cause);
        }
    }

    /// Whether an altered table is still the same one, and the application has truncated it or dropped a partition.
    pub fn has_only_lost_rows(
        &self,
        table: &str,
        parts: &[TablePart],
        logs_truncate: bool,
    ) -> bool {
        self.identities.get(table).is_some_and(|old| {
            old.is_kept_by(parts)
                && (logs_truncate || old.has_more_than(parts) || self.truncated.contains(table))
        })
    }

    /// Takes the open writers by oid, which were listed after the catalog was read.
    pub fn note_writers(&mut self, followed: &FollowedTables, writers: &HashMap<u32, Vec<u32>>) {
        for (name, table) in followed {
            let may_straddle = match self.alteration(name, &table.parts) {
                Some(Alteration::Compare(_)) => true,
                // A partition that is published by itself may have been written before.
                Some(Alteration::Added(_)) => !table.parts[0].is_published,
                Some(Alteration::Unfollowed) | None => false,
            };
            if may_straddle {
                let ids = table.parts.iter().filter_map(|part| writers.get(&part.oid)).flatten();
                self.straddling.insert(name.clone(), ids.copied().collect());
            }
        }
    }

    pub fn alterations(&self, followed: &FollowedTables, snapshot: &Visibility) -> Alterations {
        let mut alterations = Alterations::new();
        for (name, table) in followed {
            let has_ended = self.straddling(name).any(|xid| snapshot.sees(xid));
            let alteration = match self.alteration(name, &table.parts) {
                None | Some(Alteration::Added(_)) if has_ended => {
                    Some(Alteration::Compare(Cause::Altered))
                }
                alteration => alteration,
            };
            alterations.extend(alteration.map(|alteration| (name.clone(), alteration)));
        }
        let unfollowed = self.tables.keys().filter(|name| !followed.contains_key(*name));
        alterations.extend(unfollowed.map(|name| (name.clone(), Alteration::Unfollowed)));
        alterations
    }

    fn alteration(&self, table: &str, parts: &[TablePart]) -> Option<Alteration> {
        let versions = match self.tables.get(table) {
            None => return Some(Alteration::Compare(Cause::FirstLoad)),
            Some(Copied::InDoubt(cause)) => return Some(Alteration::Compare(*cause)),
            Some(Copied::From(versions)) => versions,
        };
        let added = parts.iter().filter(|part| !versions.contains(&part.version));
        if parts.len() - added.clone().count() != versions.len() {
            return Some(Alteration::Compare(Cause::Altered));
        }
        let leaves = added.filter(|part| part.storage != PartStorage::Partitioned);
        (parts.len() > versions.len()).then(|| Alteration::Added(leaves.cloned().collect()))
    }

    fn straddling(&self, table: &str) -> impl Iterator<Item = u32> {
        self.straddling.get(table).into_iter().flatten().copied()
    }

    /// Returns the round's entries, and doubts the altered tables until [`Self::confirm`].
    pub fn before_writing(
        &mut self,
        alterations: &Alterations,
        truncated: &BTreeSet<String>,
        followed: &FollowedTables,
        snapshot: &Visibility,
    ) -> CheckpointUpdate {
        let mut update = CheckpointUpdate::default();
        for (name, identity) in self.new_identities(alterations, followed) {
            update
                .floor
                .push((format!("{IDENTITY_PREFIX}{name}"), identity.map(|it| it.to_string())));
        }
        for (name, alteration) in alterations {
            let cause = match alteration {
                Alteration::Compare(cause) => *cause,
                Alteration::Added(_) | Alteration::Unfollowed => Cause::Altered,
            };
            self.tables.insert(name.clone(), Copied::InDoubt(cause));
            let entry = format!("{ENTRY_PREFIX}{name}");
            let table = followed.get(name);
            let blank = if truncated.contains(name) {
                self.truncated.insert(name.clone());
                TRUNCATED
            } else {
                self.truncated.remove(name);
                ""
            };
            update.witness.push((entry.clone(), table.map(|_| blank.to_owned())));
            // A restart forgets the straddling transactions, so the entry stays blank until they have ended.
            if let Some(table) =
                table.filter(|_| self.straddling(name).all(|xid| snapshot.sees(xid)))
            {
                let versions: Vec<_> =
                    table.parts.iter().map(|it| it.version.to_string()).collect();
                update.floor.push((entry, Some(versions.join(" "))));
            }
        }
        update
    }

    /// The identities that a round changes. `None` removes one.
    fn new_identities(
        &self,
        alterations: &Alterations,
        followed: &FollowedTables,
    ) -> Vec<(String, Option<TableIdentity>)> {
        let unknown = followed.keys().filter(|name| !self.identities.contains_key(*name));
        let names: BTreeSet<&String> =
            alterations.iter().map(|(name, _)| name).chain(unknown).collect();
        let identity = |name: &String| {
            (name.clone(), followed.get(name).map(|table| TableIdentity::of(&table.parts)))
        };
        names.into_iter().map(identity).collect()
    }

    pub fn confirm(
        &mut self,
        alterations: Alterations,
        followed: &FollowedTables,
        snapshot: &Visibility,
    ) {
        for (name, identity) in self.new_identities(&alterations, followed) {
            match identity {
                Some(identity) => self.identities.insert(name, identity),
                None => self.identities.remove(&name),
            };
        }
        for (name, _) in alterations {
            if let Some(table) = followed.get(&name) {
                let versions = table.parts.iter().map(|part| part.version).collect();
                self.tables.insert(name, Copied::From(versions));
            } else {
                self.tables.remove(&name);
            }
        }
        self.straddling.retain(|_, ids| {
            ids.retain(|xid| !snapshot.sees(*xid));
            !ids.is_empty()
        });
        self.truncated.retain(|name| self.straddling.contains_key(name));
    }
}
