//! Detects drift: a schema that another program has changed, so that it is not the one that the commits give.
//!
//! | changed | found by | when |
//! | --- | --- | --- |
//! | anything, while the store is open | the schema cookie, then the cached schema | every group, under the write lock |
//! | tables or columns, while it is closed | the position's digest, which covers them | opening |
//! | anything else, while it is closed | the schema steps of a [complete log](super::logged) | `verify` |
//! | the same, in a copy of a server | the schema that the server records | a writer's start or promotion |
//!
//! The cached schema always follows the file, so the capture never reads a row with an outdated shape.
//!
//! Left out: the third case with an incomplete log. Nothing else in the file records indexes, triggers or views.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use syncline_base::change::{Object, ObjectKind, SchemaStep, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::logged::LoggedSchema;
use crate::ledger::Ledger;
use crate::sqlite::meta::state;
use crate::sqlite::text::has_prefix;
use crate::sqlite::{Drift, SqliteStore, in_snapshot};

/// The objects of `these` that `those` lack, or define differently.
pub(crate) fn only_in<'a>(these: &'a [Object], those: &[Object]) -> Vec<&'a Object> {
    let those: HashSet<&Object> = those.iter().collect();
    these.iter().filter(|object| !those.contains(object)).collect()
}

/// Stands for a table whose committed definition is lost, in the step that drops it.
pub(crate) fn unknown_table(name: &str) -> Object {
    let sql = format!("CREATE TABLE {} (_syncline_unknown)", quoted(name));
    Object { kind: ObjectKind::Table, name: name.to_owned(), table: name.to_owned(), sql }
}

/// One line for each object that differs.
pub(super) fn findings(committed: &[Object], found: &[Object]) -> Vec<String> {
    let names = |objects: Vec<&Object>| -> BTreeSet<String> {
        objects.iter().map(|it| format!("{} {}", it.kind.as_str(), it.name)).collect()
    };
    let missing = names(only_in(committed, found));
    let extra = names(only_in(found, committed));
    let line = |name: &String| match (missing.contains(name), extra.contains(name)) {
        (true, true) => format!("{name}: altered outside Syncline"),
        (true, false) => format!("{name}: dropped outside Syncline"),
        (false, _) => format!("{name}: created outside Syncline"),
    };
    missing.union(&extra).map(line).collect()
}

fn write_refused(drift: &Drift) -> Error {
    let message = format!("this write cannot be replicated: {}", drift.findings.join("; "));
    Error::diverged(codes::SOURCE_DAMAGED, message)
        .hint("nothing was written; run `syncline verify` at the writer, and follow its hint")
}

impl SqliteStore {
    /// How the schema differed from the committed one at the last check.
    pub fn drift_findings(&self) -> &[String] {
        self.drift.as_ref().map_or(&[], |drift| &drift.findings)
    }

    pub fn drift_blocks_writes(&self) -> bool {
        self.drift.as_ref().is_some_and(|drift| drift.blocks_writes)
    }

    /// Checks for drift between groups.
    pub fn check_drift(&mut self, logged: Option<LoggedSchema>) -> Result<()> {
        in_snapshot(self.db, || {
            // Another writer's commits are no drift. The fence reports them.
            if self.has_group() || state::position(self.db)?.position != self.position {
                return Ok(());
            }
            self.compare_schema()?;
            // A commit may have changed the schema since the log was read.
            if let Some(logged) = logged.filter(|it| self.objects().eq(&it.found)) {
                self.set_committed_schema(Some(logged.committed));
            }
            Ok(())
        })
    }

    /// Checks for drift at the start of a group. Usually this reads one integer of the file's header.
    pub(crate) fn check_schema_cookie(&mut self) -> Result<()> {
        let mut cookie = None;
        self.statements.schema_cookie.rows(&[], |row| {
            cookie = Some(row.i64(0));
            Ok(())
        })?;
        if cookie != self.checked_cookie {
            self.compare_schema()?;
            self.checked_cookie = cookie;
        }
        Ok(())
    }

    fn compare_schema(&mut self) -> Result<()> {
        if self.drift.is_none() && super::entries(self.db)? == self.schema.entries {
            return Ok(());
        }
        self.load_schema(self.committed_schema())
    }

    pub(crate) fn committed_schema(&self) -> Option<Vec<Object>> {
        match &self.drift {
            Some(drift) => drift.committed.clone(),
            None => Some(self.objects().cloned().collect()),
        }
    }

    /// Reads the schema and the digests from the file, and notes how they differ from what was committed.
    pub(crate) fn load_schema(&mut self, committed: Option<Vec<Object>>) -> Result<()> {
        let schema = self.schema.load_again(self.db)?;
        self.ledger = Ledger::new(state::digests(self.db, &schema)?);
        self.schema = schema;
        self.schema_changed();
        self.sequences = None;
        self.set_committed_schema(committed);
        Ok(())
    }

    fn set_committed_schema(&mut self, committed: Option<Vec<Object>>) {
        let found: Vec<Object> = self.objects().cloned().collect();
        let tables_differ = self.ledger.total() != self.position.digest;
        let expected = committed.as_deref().unwrap_or(&found);
        let lacks_unique_index =
            only_in(expected, &found).iter().any(|it| has_prefix(&it.sql, "CREATE UNIQUE"));
        let mut differing = only_in(expected, &found).into_iter().chain(only_in(&found, expected));
        let triggers_differ = differing.any(|it| it.kind == ObjectKind::Trigger);
        let mut findings = findings(expected, &found);
        let committed = committed.filter(|_| !findings.is_empty());
        if tables_differ && findings.is_empty() {
            findings.push("a table was created, altered or dropped outside Syncline".to_owned());
        }
        let blocks_writes = tables_differ || lacks_unique_index || triggers_differ;
        // Before the first epoch there is no history to differ from.
        let has_drifted = !findings.is_empty() && !self.lineage.0.is_empty();
        self.drift = has_drifted.then_some(Drift { committed, found, blocks_writes, findings });
    }

    /// Fails if copies with the committed schema might be unable to apply the open unit.
    pub fn ensure_unit_is_replicable(&self) -> Result<()> {
        let Some(drift) = &self.drift else { return Ok(()) };
        let is_adoption = self.group.as_ref().is_some_and(|group| group.adopts_schema);
        let is_harmless = !drift.blocks_writes && self.objects().eq(&drift.found);
        if is_adoption || is_harmless || !self.unit_moved() {
            return Ok(());
        }
        Err(write_refused(drift))
    }

    /// Fails if `sql` is a write that changed nothing, perhaps only because of another program's trigger.
    /// A unit with changes is refused when it commits.
    pub fn ensure_write_was_not_skipped(&mut self, sql: &Arc<str>) -> Result<()> {
        let Some(drift) = self.drift.as_ref().filter(|drift| drift.blocks_writes) else {
            return Ok(());
        };
        if self.unit_moved() || self.client.prepared(sql)?.readonly {
            return Ok(());
        }
        Err(write_refused(drift))
    }

    /// This copy's object with the kind and the name of `object`.
    pub(crate) fn namesake(&self, object: &Object) -> Option<&Object> {
        self.objects().find(|it| it.kind == object.kind && it.name == object.name)
    }

    /// Whether the step creates an object that this copy has, or drops one that it lacks.
    pub(crate) fn contradicts(&self, step: &SchemaStep) -> bool {
        match step {
            SchemaStep::Create(object) => self.namesake(object).is_some(),
            SchemaStep::Drop(object) => self.namesake(object).is_none(),
            SchemaStep::Alter { .. } => false,
        }
    }
}
