//! Finds the views, triggers and foreign keys that restoring only some tables would break.
//!
//! SQLite resolves their names only when it compiles a statement that uses them. So this module compiles a read of each
//! view and every kind of write to each table, before and after the restore. It runs none of them.
//!
//! Left out: failures that depend on the rows, such as a trigger that violates a restored constraint.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::ffi::{
    SQLITE_DBCONFIG_DQS_DML, SQLITE_DBCONFIG_ENABLE_FKEY, SQLITE_DBCONFIG_ENABLE_TRIGGER,
};
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Object, ObjectKind, ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::sqlite_format::sql::tokens;

use super::selection::TableSelection;
use crate::sqlite::{SqliteStore, is_virtual_sql};

const WRITES: [&str; 3] = ["INSERT", "UPDATE", "DELETE"];
/// The most failures that an error names.
const MAX_NAMED: usize = 10;

/// One kind of statement on one table or view.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Probe {
    /// In lower case.
    pub table: String,
    verb: &'static str,
    /// Whether an unknown `"name"` counts as a string, as it does for clients. That would hide a lost column.
    allows_quoted_strings: bool,
}

/// Each probe, with SQLite's message if it does not compile.
type Outcomes = BTreeMap<Probe, Option<String>>;

impl SqliteStore {
    /// The statements that compile.
    pub(super) fn working_probes(&self, selection: &TableSelection) -> Result<BTreeSet<Probe>> {
        let outcomes = self.probe_schema(selection)?.into_iter();
        Ok(outcomes.filter(|(_, failure)| failure.is_none()).map(|(probe, _)| probe).collect())
    }

    /// Fails if one of the statements that `worked` no longer compiles.
    pub(super) fn ensure_still_working(
        &self,
        selection: &TableSelection,
        worked: &BTreeSet<Probe>,
    ) -> Result<()> {
        // One cause often breaks several statements on a table.
        let mut broken = BTreeMap::new();
        for (probe, failure) in self.probe_schema(selection)? {
            if let Some(why) = failure.filter(|_| worked.contains(&probe)) {
                let uses: &mut BTreeSet<_> = broken.entry((probe.table.clone(), why)).or_default();
                uses.insert(self.probe_in_words(&probe));
            }
        }
        if broken.is_empty() {
            return Ok(());
        }
        let unnamed = broken.len().saturating_sub(MAX_NAMED);
        let mut named = Vec::new();
        for ((_, why), uses) in broken.into_iter().take(MAX_NAMED) {
            named.push(format!("{} ({why})", Vec::from_iter(uses).join(", ")));
        }
        if unnamed > 0 {
            named.push(format!("and {unnamed} more"));
        }
        let message = format!("the restore would break {}", named.join("; "));
        Err(Error::new(Kind::Conflict, codes::RESTORE_REFUSED, message).hint(
            "nothing was restored; add the other tables and views to --tables if they existed then, undo the later \
             schema change first, or use --as to restore the rows under another name",
        ))
    }

    fn probe_in_words(&self, Probe { table, verb, .. }: &Probe) -> String {
        if !WRITES.contains(verb) {
            return format!("the view {table}");
        }
        match self.triggers_fired_by(verb, table).as_slice() {
            [] => format!("{verb} on {table}"),
            triggers => format!("{verb} on {table} with trigger {}", triggers.join(" and ")),
        }
    }

    fn triggers_fired_by(&self, verb: &str, table: &str) -> Vec<&str> {
        let fires = |trigger: &&Object| {
            let event = tokens(&trigger.sql).find(|word| WRITES.iter().any(|it| word.is(it)));
            event.is_some_and(|event| event.is(verb))
        };
        self.objects()
            .filter(|it| it.kind == ObjectKind::Trigger && it.table.eq_ignore_ascii_case(table))
            .filter(fires)
            .map(|trigger| trigger.name.as_str())
            .collect()
    }

    fn probe_schema(&self, selection: &TableSelection) -> Result<Outcomes> {
        // A whole database gets exactly the schema that it had.
        if selection.is_whole() {
            return Ok(Outcomes::new());
        }
        let settings =
            [SQLITE_DBCONFIG_ENABLE_TRIGGER, SQLITE_DBCONFIG_ENABLE_FKEY, SQLITE_DBCONFIG_DQS_DML]
                .map(|option| (option, self.db.is_configured(option)));
        let outcomes = self.compile_probes();
        for (option, was_on) in settings {
            self.db.configure(option, was_on)?;
        }
        outcomes
    }

    /// The caller restores the connection's settings.
    fn compile_probes(&self) -> Result<Outcomes> {
        self.db.configure(SQLITE_DBCONFIG_ENABLE_TRIGGER, true)?;
        self.db.configure(SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
        let mut outcomes = Outcomes::new();
        for allows_quoted_strings in [true, false] {
            self.db.configure(SQLITE_DBCONFIG_DQS_DML, allows_quoted_strings)?;
            for object in self.objects().filter(|it| !is_system_table(&it.table)) {
                for verb in self.verbs_for(object) {
                    let failure = schema_failure(self.compile_probe(verb, &object.name))?;
                    let table = object.name.to_ascii_lowercase();
                    outcomes.insert(Probe { table, verb, allows_quoted_strings }, failure);
                }
            }
        }
        Ok(outcomes)
    }

    fn verbs_for(&self, object: &Object) -> Vec<&'static str> {
        match object.kind {
            ObjectKind::Table if !is_virtual_sql(object) => WRITES.to_vec(),
            ObjectKind::View => {
                let is_handled =
                    |verb: &&str| !self.triggers_fired_by(verb, &object.name).is_empty();
                WRITES.into_iter().filter(is_handled).chain(["SELECT"]).collect()
            }
            _ => Vec::new(),
        }
    }

    fn compile_probe(&self, verb: &str, name: &str) -> Result<()> {
        let table = format!("main.{}", quoted(name));
        let sql = match verb {
            "INSERT" => format!("INSERT INTO {table} DEFAULT VALUES"),
            "DELETE" => format!("DELETE FROM {table}"),
            "UPDATE" => {
                // Setting every column reaches each `UPDATE OF` trigger and each foreign key.
                let columns = "SELECT name FROM pragma_table_info(?1, 'main')";
                let assignments = self.db.query_all(columns, &[ValueRef::Text(name)], |row| {
                    Ok(format!("{} = NULL", quoted(row.text(0)?)))
                })?;
                format!("UPDATE {table} SET {}", assignments.join(", "))
            }
            _ => format!("SELECT * FROM {table}"),
        };
        self.db.prepare(&sql).map(drop)
    }
}

/// SQLite's message if the schema made a statement fail. Other errors, such as those of the disk, stay errors.
pub(super) fn schema_failure(result: Result<()>) -> Result<Option<String>> {
    match result {
        Err(error) if error.code() == codes::SQLITE_ERROR => Ok(Some(error.message().to_owned())),
        result => result.map(|()| None),
    }
}
