//! Defers the foreign-key actions and checks of DROP TABLE until COMMIT.
//!
//! SQLite deletes a table's rows before it drops the table, which cascades to the child rows. A table rebuild is about
//! to put another table in its place, so inside a transaction Syncline does this instead:
//!
//! ```text
//! DROP TABLE   runs with foreign keys off, and the unit remembers the table's name
//! …            other statements run with foreign keys on
//! COMMIT       decides about the child rows that have no parent now
//! ```
//!
//! If the client has turned foreign keys on itself, their ON DELETE actions run, and no orphan may be left. Otherwise it
//! may expect SQLite's default, so no child row changes. While the parent is missing or empty, a later transaction may
//! finish the rebuild, and the children stay as after a [lone drop](super::lone_drop). Any other orphan fails the COMMIT.
//!
//! SQLite enforces foreign keys by counting violations, and has not counted the orphans of such a drop. Repairing one
//! of them still decrements the counter, which can hide a different violation. So COMMIT checks all foreign keys from
//! and to the tables that the transaction has changed, and then resets the counter. No action applies to an orphan
//! that the client itself may have written: such a row fails the COMMIT.
//!
//! Left out: telling these orphans from older ones, which a session has written with foreign keys off.

use std::collections::BTreeSet;

use syncline_base::change::{ObjectKind, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::group::broken_key;
use super::orphans::{DroppedParent, OrphanQuery};
use super::run::{Draws, StatementFailure};
use super::written_orphans::may_have_written_orphan;
use crate::sqlite::schema::constraints::{ForeignKey, foreign_keys, foreign_keys_at};
use crate::sqlite::schema::cookie;
use crate::sqlite::text::{dropped_table, renamed_table};
use crate::sqlite::{Budget, SqliteStore, Statement};

impl SqliteStore {
    /// Call this before a schema change inside a transaction is prepared. If it returns a table, call
    /// [`end_parent_change`](Self::end_parent_change) after the statement, even if the statement fails.
    pub fn begin_parent_change(
        &mut self,
        sql: &str,
        budget: &Budget<'_>,
    ) -> Result<Option<DroppedParent>> {
        if !self.db.enforces_keys() {
            return Ok(None);
        }
        if let Some((old, new)) = renamed_table(sql) {
            // SQLite rewrites the children's foreign keys, so their orphans now refer to the new name.
            let parent = self.dropped_parent(&old).cloned();
            let is_old = |name: &str| name.eq_ignore_ascii_case(&old);
            let keys = foreign_keys_at(self.db, &self.schema, &old)?;
            if keys.iter().any(|key| is_old(&key.parent_name) && !is_old(&key.child.name)) {
                self.unit().renames.push((old, new.clone()));
            }
            return Ok(parent.map(|parent| DroppedParent {
                name: new,
                before_change: self.capture.mark(),
                ..parent
            }));
        }
        let Some(name) = dropped_table(sql) else { return Ok(None) };
        let was_replaced =
            self.is_former_name_in_use(&name) || self.has_replacement(&name, &self.renamed_parents);
        let changed = self.changed_tables();
        let mut shapes = self.schema.shapes.values();
        let Some(shape) = shapes.find(|shape| shape.name.eq_ignore_ascii_case(&name)) else {
            return Ok(None);
        };
        let keys = foreign_keys_at(self.db, &self.schema, &name)?;
        if !keys.iter().any(|key| key.parent_name.eq_ignore_ascii_case(&name)) {
            return Ok(None);
        }
        let keys = foreign_keys(self.db, &self.schema)?;
        // After the drop, these orphans would look like those that the drop has left.
        let mut follows_violation = false;
        for key in &keys {
            let Some(parent) = key.parent else { continue };
            let may_have_new_keys = parent.name == shape.name && changed.contains(&shape.name);
            if !may_have_new_keys && !changed.contains(&key.child.name) {
                continue;
            }
            let query = OrphanQuery::new(self.db, key, self.dropped_parent(&key.parent_name))?;
            let may_be_excused = parent.name == shape.name || query.action(self.db)?.is_some();
            follows_violation |= may_be_excused && self.has_orphans(&query, budget)?;
        }
        self.enforce_keys(false)?;
        let parent = DroppedParent::of(shape, self.capture.mark());
        Ok(Some(DroppedParent { follows_violation, was_replaced, ..parent }))
    }

    /// Turns foreign keys on again. `changed` is `None` if the statement has failed.
    pub fn end_parent_change(&mut self, changed: Option<DroppedParent>) -> Result<()> {
        // The statement may have meant a TEMP table of that name.
        if let Some(parent) = changed.filter(|it| self.capture.moved_since(&it.before_change)) {
            self.unit().dropped_parents.push(parent);
        }
        self.enforce_keys(true)
    }

    pub fn dropped_parents(&self) -> &[DroppedParent] {
        self.unit.as_ref().map_or(&[], |unit| &unit.dropped_parents)
    }

    fn dropped_parent(&self, name: &str) -> Option<&DroppedParent> {
        self.dropped_parents().iter().rfind(|parent| parent.name.eq_ignore_ascii_case(name))
    }

    /// Whether another table has a name that `table` had earlier in the transaction.
    fn is_former_name_in_use(&self, table: &str) -> bool {
        self.has_replacement(table, self.unit.as_ref().map_or(&[], |unit| &unit.renames))
    }

    /// Whether another table has a name that `table` had before one of `renames`.
    pub(super) fn has_replacement(&self, table: &str, renames: &[(String, String)]) -> bool {
        let mut names = BTreeSet::from([table.to_ascii_lowercase()]);
        for (old, new) in renames.iter().rev() {
            if names.contains(&new.to_ascii_lowercase()) {
                names.insert(old.to_ascii_lowercase());
            }
        }
        names.remove(&table.to_ascii_lowercase());
        !names.is_empty()
            && self.schema.shapes.keys().any(|name| names.contains(&name.to_ascii_lowercase()))
    }

    /// Whether a view, a virtual table or an index has taken the name of the key's parent.
    fn has_unusable_parent(&self, key: &ForeignKey<'_>) -> bool {
        let mut objects = self.schema.entries.iter().map(|entry| &entry.object);
        key.parent.is_none()
            && objects.any(|object| {
                object.kind != ObjectKind::Trigger
                    && object.name.eq_ignore_ascii_case(&key.parent_name)
            })
    }

    /// Runs the deferred actions and checks. After [`StatementFailure::Statement`], the transaction is as it was before.
    ///
    /// Returns the dropped tables whose children are left without a parent.
    pub fn finish_drops(
        &mut self,
        may_cascade: bool,
        mut budget: Budget<'_>,
    ) -> Result<BTreeSet<String>, StatementFailure> {
        use StatementFailure::Unit;
        let mut awaited = BTreeSet::new();
        if !may_cascade {
            awaited = self.awaited_parents(&budget).map_err(StatementFailure::Statement)?;
        }
        let was_deferring = self.db.query_i64("PRAGMA defer_foreign_keys", &[]).map_err(Unit)?;
        let changes = self.context.stream().changes;
        let before = self.begin_nested().map_err(Unit)?;
        let finished = self.run_actions(may_cascade, &awaited, &mut budget).and_then(|()| {
            self.check_changed_tables(&awaited, &budget).map_err(StatementFailure::Statement)
        });
        self.context.stream().changes = changes;
        if self.db.is_autocommit() {
            finished.map_err(|failure| StatementFailure::Transaction(failure.into_error()))?;
            return Ok(awaited);
        }
        // This PRAGMA also resets the counter of violations. A rollback to the savepoint restores the counter.
        let mut reset = Ok(());
        if finished.is_ok() || was_deferring != Some(1) {
            reset = self.db.execute_batch("PRAGMA defer_foreign_keys = OFF");
        }
        self.end_nested(&before, finished.is_ok()).and(reset).map_err(Unit)?;
        finished.map(|()| awaited)
    }

    /// The dropped tables, in lower case, whose orphans stay because a later transaction may bring their parents back.
    fn awaited_parents(&mut self, budget: &Budget<'_>) -> Result<BTreeSet<String>> {
        let mut awaited = BTreeSet::new();
        for key in &foreign_keys(self.db, &self.schema)? {
            let Some(parent) = self.dropped_parent(&key.parent_name).cloned() else { continue };
            if !self.may_await(key, &parent)?
                || !self.has_orphans(&OrphanQuery::new(self.db, key, Some(&parent))?, budget)?
            {
                continue;
            }
            self.deadline.set(budget.time.map(|time| budget.began + time));
            let is_written = may_have_written_orphan(self.db, &mut self.capture, key, &parent);
            self.deadline.set(None);
            if is_written? {
                return Err(orphans_remain(key));
            }
            awaited.insert(parent.name.to_ascii_lowercase());
        }
        Ok(awaited)
    }

    /// Whether the parent of `key` is missing or empty, and a rebuild could still fill its place.
    fn may_await(&self, key: &ForeignKey<'_>, parent: &DroppedParent) -> Result<bool> {
        // If a rebuild has renamed the old table, the children's keys have followed it, and miss the replacement.
        let was_renamed = parent.was_replaced || self.is_former_name_in_use(&parent.name);
        // The merges of many writers cannot allow orphans.
        if was_renamed || self.writer_share.is_some() || self.has_unusable_parent(key) {
            return Ok(false);
        }
        let Some(replacement) = key.parent else { return Ok(true) };
        let any_row = format!("SELECT 1 FROM main.{} LIMIT 1", quoted(&replacement.name));
        Ok(self.db.query_i64(&any_row, &[])?.is_none())
    }

    fn run_actions(
        &mut self,
        may_cascade: bool,
        awaited: &BTreeSet<String>,
        budget: &mut Budget<'_>,
    ) -> Result<(), StatementFailure> {
        let actions =
            self.due_actions(may_cascade, awaited, budget).map_err(StatementFailure::Statement)?;
        if actions.is_empty() {
            return Ok(());
        }
        // The counter must not fail an action, and a later action may remove a violation.
        self.db.execute_batch("PRAGMA defer_foreign_keys = ON").map_err(StatementFailure::Unit)?;
        let placeholders = self.create_placeholders().map_err(StatementFailure::Statement)?;
        for sql in actions {
            // Actions fire the client's triggers, so they run like the client's statements.
            let budget = Budget { began: budget.began, time: budget.time, room: budget.room };
            self.run_with(&Statement::new(sql, []), budget, &mut Draws::default())?;
        }
        self.drop_placeholders(&placeholders).map_err(StatementFailure::Unit)
    }

    /// The statements that apply the ON DELETE actions to the orphans of the dropped tables.
    fn due_actions(
        &mut self,
        may_cascade: bool,
        awaited: &BTreeSet<String>,
        budget: &Budget<'_>,
    ) -> Result<Vec<String>> {
        let mut keys = foreign_keys(self.db, &self.schema)?;
        keys.retain(|key| !awaited.contains(&key.parent_name.to_ascii_lowercase()));
        // Rows that are deleted need no update, which might violate a constraint.
        keys.sort_by_key(|key| key.on_delete != "CASCADE");
        let mut actions = Vec::new();
        for key in &keys {
            let Some(parent) = self.dropped_parent(&key.parent_name).cloned() else { continue };
            let query = OrphanQuery::new(self.db, key, Some(&parent))?;
            if let Some(action) = query.action(self.db)?
                && self.has_orphans(&query, budget)?
            {
                if self.has_unusable_parent(key) {
                    return Err(broken_key().hint(format!(
                        "rows of {} refer to {}, which is no longer an ordinary table; remove that foreign key before COMMIT, or roll back",
                        key.child.name, key.parent_name
                    )));
                }
                if !may_cascade {
                    return Err(drop_refused(&parent.name, &key.child.name));
                }
                self.deadline.set(budget.time.map(|time| budget.began + time));
                let is_written = may_have_written_orphan(self.db, &mut self.capture, key, &parent);
                self.deadline.set(None);
                if is_written? {
                    return Err(orphans_remain(key));
                }
                actions.push(action);
            }
        }
        Ok(actions)
    }

    /// SQLite cannot compile a write to a child whose parent table is missing, nor a trigger that uses that table. So
    /// empty tables take the place of the missing ones while the actions run. They are not logged.
    fn create_placeholders(&mut self) -> Result<BTreeSet<String>> {
        let keys = foreign_keys(self.db, &self.schema)?;
        let mut names = BTreeSet::new();
        for key in keys.iter().filter(|key| key.parent.is_none() && !self.has_unusable_parent(key))
        {
            if let Some(parent) = self.dropped_parent(&key.parent_name)
                && names.insert(parent.name.clone())
            {
                self.db.execute_batch(&parent.placeholder(&keys))?;
            }
        }
        if self.schema.cookie.is_some() {
            self.schema.cookie = cookie(self.db)?;
        }
        Ok(names)
    }

    fn drop_placeholders(&mut self, names: &BTreeSet<String>) -> Result<()> {
        for name in names {
            self.enforce_keys(false)?;
            let dropped = self.db.execute_batch(&format!("DROP TABLE main.{}", quoted(name)));
            self.enforce_keys(true).and(dropped)?;
        }
        // If a trigger has made the capture notice a placeholder, its drop must be logged too.
        self.capture_schema(false, None)
    }

    fn check_changed_tables(
        &mut self,
        awaited: &BTreeSet<String>,
        budget: &Budget<'_>,
    ) -> Result<()> {
        let changed = self.changed_tables();
        let is_changed = |table: &str| changed.iter().any(|name| name.eq_ignore_ascii_case(table));
        for key in &foreign_keys(self.db, &self.schema)? {
            let is_awaited = awaited.contains(&key.parent_name.to_ascii_lowercase());
            if is_awaited || (!is_changed(&key.child.name) && !is_changed(&key.parent_name)) {
                continue;
            }
            let query = OrphanQuery::new(self.db, key, self.dropped_parent(&key.parent_name))?;
            if self.has_orphans(&query, budget)? {
                return Err(orphans_remain(key));
            }
        }
        Ok(())
    }

    fn has_orphans(&self, query: &OrphanQuery<'_>, budget: &Budget<'_>) -> Result<bool> {
        self.deadline.set(budget.time.map(|time| budget.began + time));
        let found = self.db.query_i64(&query.select(), &[]);
        self.deadline.set(None);
        Ok(found?.is_some())
    }
}

fn orphans_remain(key: &ForeignKey<'_>) -> Error {
    broken_key().hint(format!(
        "rows of {} have no parent in {}; correct them before COMMIT, or roll back",
        key.child.name, key.parent_name
    ))
}

pub(super) fn drop_refused(parent: &str, child: &str) -> Error {
    let message = format!("dropping {parent} would delete or change rows of {child}");
    Error::invalid(codes::DROP_REFUSED, message).hint(
        "to keep those rows, rebuild the table with all its rows in one transaction, without renaming it first, or configure foreign_keys = false; \
         to apply the ON DELETE actions, run PRAGMA foreign_keys = ON in the same session first",
    )
}
