//! Brings the copy's schema to a [`Plan`], by steps in the open unit.
//!
//! ```text
//! drop what has changed or gone ─► alter tables ─► create tables ─► (the rows) ─► create all other objects
//! ```
//!
//! Indexes come after the rows, because a new UNIQUE index need not hold for the old ones.

use std::collections::{HashMap, HashSet, VecDeque};

use syncline_base::change::layout::{MIRROR_SCHEMA_TABLE, is_system_table};
use syncline_base::change::{Object, ObjectKind, SchemaStep, ValueRef};
use syncline_base::error::{Kind, Result};

use super::alteration::{self, Alteration, Definition};
use super::notes::{IS_OMISSION, NoteKind};
use super::plan::Plan;
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::schema::{self, has_rows};
use crate::sqlite::{Db, SqliteStore};

/// The new name of each table that has one, by its old name.
pub(crate) type Renames = HashMap<String, String>;

impl SqliteStore {
    /// Afterwards the copy has the plan's tables, and no object that the plan lacks.
    pub(crate) fn migrate_tables(&mut self, plan: &Plan) -> Result<Renames> {
        let wanted: HashSet<&Object> = plan.objects().collect();
        let is_outdated =
            |object: &Object| !wanted.contains(object) && !is_system_table(&object.table);
        self.drop_where(|object| is_outdated(object) && !has_rows(object))?;

        let mut renames = Renames::new();
        let outdated: Vec<Object> = self.objects().filter(|it| is_outdated(it)).cloned().collect();
        for was in outdated {
            if let Some(is) = self.successor(&was, plan) {
                renames.insert(was.name.clone(), is.name.clone());
                self.alter_if_possible(&was, is, plan)?;
            }
        }
        self.drop_where(is_outdated)?;
        let misplaced = self.misplaced_triggers(plan);
        self.drop_where(|object| misplaced.contains(object))?;
        for table in self.missing_objects(plan).into_iter().filter(has_rows) {
            self.mirror_step(&SchemaStep::Create(table))?;
        }
        self.record_omissions(plan)?;
        self.set_notes(NoteKind::Form, &[plan.form.note()])?;
        for (kind, notes) in plan.notes() {
            self.set_notes(kind, notes)?;
        }
        Ok(renames)
    }

    /// The order of a table's triggers decides in which order they fire, and a new trigger comes last. So only those can
    /// stay that are the first of their table in the plan, too.
    fn misplaced_triggers(&self, plan: &Plan) -> HashSet<Object> {
        let is_trigger = |object: &&Object| object.kind == ObjectKind::Trigger;
        let mut wanted: HashMap<String, VecDeque<&Object>> = HashMap::new();
        for trigger in plan.objects().filter(is_trigger) {
            wanted.entry(trigger.table.to_ascii_lowercase()).or_default().push_back(trigger);
        }
        let mut misplaced = HashSet::new();
        for trigger in self.objects().filter(is_trigger) {
            let rest = wanted.entry(trigger.table.to_ascii_lowercase()).or_default();
            if rest.front() == Some(&trigger) {
                rest.pop_front();
            } else {
                misplaced.insert(trigger.clone());
            }
        }
        misplaced
    }

    pub(crate) fn missing_objects(&self, plan: &Plan) -> Vec<Object> {
        let present: HashSet<_> = self.objects().map(|it| (it.kind, &it.name)).collect();
        plan.objects().filter(|it| !present.contains(&(it.kind, &it.name))).cloned().collect()
    }

    /// Whether `other` has the same objects, `user_version` and `application_id`.
    pub fn has_schema_of(&self, other: Db) -> Result<bool> {
        let entries = schema::entries(other)?;
        let others: HashSet<&Object> = entries.iter().map(|entry| &entry.object).collect();
        let own: HashSet<&Object> = self.objects().collect();
        Ok(own == others && schema::settings(self.db)? == schema::settings(other)?)
    }

    pub(crate) fn mirror_step(&mut self, step: &SchemaStep) -> Result<()> {
        self.unit().schema_changed = true;
        let mode = self.capture.mode;
        let applied = self.apply_step(step);
        self.capture.mode = mode;
        applied?;
        if mode == CaptureMode::Record {
            self.capture.record_step(step);
            self.capture.spool.entry_ended()?;
        }
        Ok(())
    }

    fn drop_where(&mut self, is_dropped: impl Fn(&Object) -> bool) -> Result<()> {
        let mut dropped: Vec<Object> =
            self.objects().filter(|it| is_dropped(it)).cloned().collect();
        // A trigger goes before its view, which would take it along.
        dropped.sort_by_key(|object| std::cmp::Reverse(object.kind));
        for object in dropped {
            self.mirror_step(&SchemaStep::Drop(object))?;
        }
        Ok(())
    }

    /// The plan's table of the same name, or else a new one with the same columns.
    fn successor<'p>(&self, table: &Object, plan: &'p Plan) -> Option<&'p Object> {
        let tables = || plan.objects().filter(|it| has_rows(it) && !is_system_table(&it.name));
        let columns = &self.schema.shapes[&table.name].columns;
        let is_renamed = |other: &&Object| {
            plan.schema.shapes[&other.name].columns == *columns
                && self.objects().all(|known| !known.name.eq_ignore_ascii_case(&other.name))
        };
        let namesake = tables().find(|other| other.name.eq_ignore_ascii_case(&table.name));
        namesake.or_else(|| tables().find(is_renamed))
    }

    fn alter_if_possible(&mut self, was: &Object, is: &Object, plan: &Plan) -> Result<()> {
        let old = Definition { db: self.db, shape: &self.schema.shapes[&was.name] };
        let new = Definition { db: plan.db, shape: &plan.schema.shapes[&is.name] };
        let Some(alteration) = alteration::between(old, new)? else { return Ok(()) };
        let dropped_column = match alteration {
            Alteration::DropsColumn(name) => Some(name),
            Alteration::KeepsRecords => None,
        };
        let step = SchemaStep::Alter { objects: vec![(was.clone(), is.clone())], dropped_column };

        // SQLite refuses DROP COLUMN while any view or trigger is broken, as one with an unknown function is.
        let point = self.begin_nested()?;
        match self.mirror_step(&step) {
            Ok(()) => self.end_nested(&point, true),
            Err(error) if matches!(error.kind(), Kind::Invalid | Kind::Diverged) => {
                self.end_nested(&point, false)
            }
            Err(error) => Err(error),
        }
    }

    fn record_omissions(&mut self, plan: &Plan) -> Result<()> {
        let sql = format!("SELECT type, name FROM main.{MIRROR_SCHEMA_TABLE} WHERE {IS_OMISSION}");
        let mut outdated = self
            .db
            .query_all(&sql, &[], |row| Ok([row.text(0)?, row.text(1)?].map(str::to_owned)))?;
        for omission in &plan.omissions {
            let Object { kind, name, table, sql } = &omission.object;
            outdated.retain(|key| *key != [kind.as_str(), name]);
            let row = [kind.as_str(), name, table, sql, &omission.reason].map(ValueRef::Text);
            self.put_mirrored(MIRROR_SCHEMA_TABLE, &row)?;
        }
        for [kind, name] in &outdated {
            self.delete_mirrored(
                MIRROR_SCHEMA_TABLE,
                &[ValueRef::Text(kind), ValueRef::Text(name)],
            )?;
        }
        Ok(())
    }
}
