//! Makes the copy's open unit equal to one snapshot of the source.
//!
//! ```text
//! tables ─► rows are put ─► rows are deleted ─► deferred rows are inserted ─► counters ─► indexes, views, triggers
//! ```
//!
//! A row is deferred if another still has one of its UNIQUE values, as after a swap. The last step needs no snapshot.

use std::collections::HashMap;
use std::sync::Arc;

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{DatabaseDigest, ObjectKind, SchemaStep};
use syncline_base::error::Result;
use syncline_base::sqlite_format::{FileHeader, damaged};

use super::decoder::{RowDecoder, encoded};
use super::failure::RoundError;
use super::page_map::{Aside, PageMap, TreeId};
use super::page_set::PageSet;
use super::recorder::Recorder;
use super::snapshot::SourceConnection;
use super::walk::{Tree, Trees, Walk};
use crate::Encoding;
use crate::sqlite::SqliteStore;
use crate::sqlite::mirror::migrate::Renames;
use crate::sqlite::mirror::plan::Plan;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::SETTINGS;

#[derive(Debug, Clone, Copy, Default)]
pub struct RoundOptions {
    /// The copy is an empty one that is being filled.
    pub fills: bool,
    /// A recount gets the round's snapshot afterwards.
    pub recounts: bool,
}

/// How many of the copy's rows a round deletes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowLoss {
    pub deleted: u64,
    pub before: u64,
}

pub(super) fn encoding_of(header: &FileHeader) -> Encoding {
    match header.encoding {
        2 => Encoding::Utf16Le,
        3 => Encoding::Utf16Be,
        _ => Encoding::Utf8,
    }
}

/// What is known of the snapshot that the copy equals. It is void after a round that the copy has not committed.
pub(super) struct Baseline {
    pub header: FileHeader,
    pub plan: Plan,
    pub trees: Trees,
    pub recorder: Recorder,
    map: PageMap,
    last_tree: TreeId,
    dropped_roots: PageSet,
    /// The copy does not have the plan's schema yet.
    is_plan_new: bool,
    /// `user_version` and `application_id`, once the copy has them.
    settings: Option<[i32; 2]>,
    /// Of the last round.
    renames: Renames,
}

impl Baseline {
    pub fn new(header: FileHeader, plan: Plan) -> Result<Baseline> {
        Ok(Baseline {
            header,
            plan,
            trees: Trees::new(),
            recorder: Recorder::default(),
            map: PageMap::new()?,
            last_tree: 0,
            dropped_roots: PageSet::default(),
            is_plan_new: true,
            settings: None,
            renames: Renames::new(),
        })
    }

    pub fn set_plan(&mut self, plan: Plan) {
        self.plan = plan;
        self.is_plan_new = true;
    }

    pub fn inexact_schema(&self) -> Vec<(String, String)> {
        let omitted = self.plan.omissions.iter().filter(|it| it.is_inexact());
        omitted.map(|it| (it.object.name.clone(), it.reason.clone())).collect()
    }

    /// Makes the next round compare every row of the tables that `is_forgotten` picks.
    pub fn forget_trees(&mut self, is_forgotten: impl Fn(&Tree) -> bool) {
        for root in
            self.trees.values().filter(|it| is_forgotten(it)).filter_map(|it| it.mapped_root)
        {
            self.dropped_roots.insert(root);
        }
        self.trees.retain(|_, tree| !is_forgotten(tree));
        self.is_plan_new = true;
    }

    /// A table with another definition is another tree, because its records may mean something else.
    fn match_trees(&mut self, source: Db) -> Result<()> {
        let mut roots = HashMap::new();
        let mut shapes = HashMap::new();
        for (entry, shape) in &self.plan.tables {
            shapes.insert(entry.object.clone(), shape.clone());
            roots.insert(entry.object.clone(), u32::try_from(entry.root).map_err(|_| damaged())?);
        }
        self.forget_trees(|tree| shapes.get(&tree.definition) != Some(&tree.decoder.shape));
        for tree in self.trees.values_mut() {
            let root = roots.remove(&tree.definition).expect("the others are forgotten");
            tree.root = root;
        }
        for (entry, shape) in &self.plan.tables {
            let Some((definition, root)) = roots.remove_entry(&entry.object) else { continue };
            let decoder = Arc::new(RowDecoder::new(source, shape, encoding_of(&self.header))?);
            self.last_tree += 1;
            self.trees.insert(
                self.last_tree,
                Tree {
                    definition,
                    decoder,
                    root,
                    mapped_root: None,
                    odd_values: Default::default(),
                    large_updates: Default::default(),
                },
            );
        }
        Ok(())
    }

    /// All steps that need the snapshot. `written` are the pages in which it may differ; none means all.
    pub fn copy_rows(
        &mut self,
        snapshot: &mut SourceConnection,
        written: Option<PageSet>,
        copy: &mut SqliteStore,
    ) -> Result<(), RoundError> {
        self.renames.clear();
        if self.is_plan_new {
            self.match_trees(snapshot.db)?;
            self.renames = copy.migrate_tables(&self.plan).map_err(RoundError::of_copy)?;
        }

        let known_pages = written.as_ref().filter(|_| !self.is_plan_new);
        self.recorder.record_noted_tables(snapshot.db, &self.plan, known_pages, copy)?;

        let dropped_roots = std::mem::take(&mut self.dropped_roots);
        let mut walk =
            Walk::new(snapshot, self.header.usable, &mut self.map, &mut self.trees, dropped_roots);
        walk.find_dirty(written)?;
        for id in walk.changed_trees() {
            put_rows(&mut walk, id, copy)?;
        }
        walk.forget_orphans()?;

        self.map.drain(Aside::GoneKeys, |id, key| {
            let table = &self.trees[&id].definition.name;
            copy.delete_mirrored(table, key).map_err(RoundError::of_copy)
        })?;
        self.map.drain(Aside::DeferredRows, |id, row| {
            let table = &self.trees[&id].definition.name;
            copy.insert_mirrored(table, row)
                .map_err(|error| RoundError::of_object(ObjectKind::Table, table, error))
        })?;

        self.recorder.record_values(&self.trees, copy).map_err(RoundError::of_copy)?;
        let mut sequences = snapshot.sequences()?;
        sequences.entries.retain(|(table, _)| !self.plan.excludes(table));
        self.recorder.record_sequence_order(snapshot.db, &sequences, copy)?;
        copy.mirror_sequences(&sequences).map_err(RoundError::of_copy)
    }

    /// The steps after [`copy_rows`](Self::copy_rows).
    pub fn complete(&mut self, copy: &mut SqliteStore) -> Result<(), RoundError> {
        if std::mem::take(&mut self.is_plan_new) {
            for object in copy.missing_objects(&self.plan) {
                let created = copy.mirror_step(&SchemaStep::Create(object.clone()));
                created.map_err(|error| RoundError::of_object(object.kind, &object.name, error))?;
            }
            copy.migrate_index_findings().map_err(RoundError::of_copy)?;
        }
        let settings = [self.header.user_version, self.header.application_id];
        if self.settings.replace(settings) != Some(settings) {
            for (name, value) in SETTINGS.into_iter().zip(settings) {
                copy.replace_setting(name, value.into()).map_err(RoundError::of_copy)?;
            }
        }
        Ok(())
    }

    /// What the last round has deleted: as many rows as each table has shrunk by. Given the `old` copy, also the rows
    /// whose primary keys have gone. A rebuilt table, and rows that a VACUUM has renumbered, are no loss.
    pub fn loss(
        &self,
        before: &DatabaseDigest,
        old: Option<Db>,
        copy: &mut SqliteStore,
    ) -> Result<RowLoss> {
        let after = copy.present_digests().clone();
        let mut loss = RowLoss::default();
        for (name, was) in before.tables() {
            if is_system_table(name) || self.plan.excludes(name) {
                continue;
            }
            let new_name = self.renames.get(name).map_or(name, String::as_str);
            let is = after.get(new_name);
            let mut deleted = was.rows.saturating_sub(is.map_or(0, |it| it.rows));
            if let Some(old) = old.filter(|_| is.is_some_and(|is| is.digest != was.digest)) {
                deleted = deleted.max(copy.count_missing_keys(new_name, old, name)?);
            }
            loss.deleted += deleted;
            loss.before += was.rows;
        }
        Ok(loss)
    }
}

fn put_rows(walk: &mut Walk<'_>, id: TreeId, copy: &mut SqliteStore) -> Result<(), RoundError> {
    let table = walk.trees[&id].definition.name.clone();
    let was_mapped = walk.trees[&id].mapped_root.is_some();
    let rows_before = copy.row_count(&table);
    let refused = |error| RoundError::of_object(ObjectKind::Table, &table, error);
    let mut rows_met = 0;
    let mut large_updates = walk.trees[&id].large_updates;
    let walked = walk.walk(id, &mut |row| {
        if rows_before == 0 {
            return copy.insert_mirrored(&table, row).map(|()| false).map_err(refused);
        }
        let put = copy.put_mirrored(&table, row).map_err(refused)?;
        rows_met += u64::from(put.was_there);
        if put.is_update {
            large_updates.count(row);
        }
        Ok(put.is_deferred)
    });
    walked.map_err(|error| error.in_table(&table))?;
    walk.trees.get_mut(&id).expect("it was walked").large_updates = large_updates;

    // Without a map, the former keys are those of the copy. They matter only if the walk has not met them all.
    if !was_mapped && rows_met < rows_before {
        walk.map.note_all_present(walk.trees[&id].root)?;
        let noted = copy.each_mirrored_key(&table, |key| {
            walk.map.note_former(id, &encoded(key.iter().copied()))
        });
        noted.map_err(RoundError::of_copy)?;
    }
    Ok(())
}
