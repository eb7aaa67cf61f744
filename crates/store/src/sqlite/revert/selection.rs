//! The tables of a revert, and the digest that proves their state.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syncline_base::change::layout::{MIRROR_SCHEMA_TABLE, is_system_table};
use syncline_base::change::{Digest, Object, ObjectKind};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};
use xxhash_rust::xxh3::xxh3_128;

use super::indexes::IndexSources;
use crate::sqlite::{SqliteStore, is_virtual_sql};

/// Tables and views, each with its indexes and triggers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableSelection {
    /// Also `user_version` and `application_id`.
    All,
    /// In lower case.
    Only(BTreeSet<String>),
    /// See [`with_notes`](Self::with_notes).
    AllWithNotes,
}

/// What a difference leads from, and to.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RevertPlan {
    pub(crate) selection: TableSelection,
    pub(crate) before: Digest,
    pub(crate) after: Digest,
}

impl RevertPlan {
    pub fn is_for_mirror(&self) -> bool {
        self.selection.has(MIRROR_SCHEMA_TABLE)
    }
}

impl TableSelection {
    /// No names select all. A table brings the virtual tables that index it. A shadow table stands for its whole
    /// virtual table, which a partial restore would corrupt.
    pub fn of(names: &[String], now: &SqliteStore, then: &SqliteStore) -> Result<TableSelection> {
        if names.is_empty() {
            return Ok(TableSelection::All);
        }
        // Selecting a table that came later would drop it, which a mistaken moment must not do.
        if let Some(name) = names.iter().find(|name| !then.has_table_or_view(name)) {
            return Err(no_such_table(name));
        }
        let mut named: BTreeSet<String> = names.iter().map(|it| it.to_ascii_lowercase()).collect();
        for shadow in then.shadow_tables()? {
            if named.remove(&shadow) {
                named.insert(owner_of(&shadow).to_owned());
            }
        }
        let mut selected = named.clone();
        let schema: Vec<&Object> = now.objects().chain(then.objects()).collect();
        for index in then.virtual_tables().filter(|index| !named.contains(index)) {
            let sources = IndexSources::of(&index, &schema);
            if sources.tables.is_disjoint(&named) {
                continue;
            }
            // Neither the old index nor the present one would fit both tables.
            for other in sources.tables.difference(&named) {
                if rows_differ(other, now, then)? && rows_differ(&index, now, then)? {
                    return Err(shared_index(&index, other, names));
                }
            }
            selected.extend(sources.views.into_iter().filter(|view| then.has_table_or_view(view)));
            selected.insert(index);
        }
        let selection = with_shadow_tables(selected, now, then)?;
        selection.ensure_names_are_free(now, then)?;
        Ok(selection)
    }

    /// A table that was renamed has taken its indexes and triggers along, under their old names.
    fn ensure_names_are_free(&self, now: &SqliteStore, then: &SqliteStore) -> Result<()> {
        // Triggers have a namespace of their own.
        let key = |it: &Object| (it.kind == ObjectKind::Trigger, it.name.to_ascii_lowercase());
        let needed: BTreeSet<_> =
            then.objects().filter(|it| self.has(&it.table)).map(key).collect();
        let taken = now.objects().find(|it| !self.has(&it.table) && needed.contains(&key(it)));
        let Some(Object { name, table, .. }) = taken else { return Ok(()) };
        let message = format!("the restore needs the name {name}, which now belongs to {table}");
        Err(Error::invalid(codes::RESTORE_REFUSED, message).hint(format!(
            "nothing was restored; if {table} was renamed, rename it back first, or use --as to restore the rows under another name"
        )))
    }

    /// The virtual tables that have changed, are not selected, and may index a selected table: those that were created
    /// later, and those that the application fills.
    pub fn indexes_left_out(&self, now: &SqliteStore, then: &SqliteStore) -> Result<Vec<String>> {
        let schema: Vec<&Object> = now.objects().chain(then.objects()).collect();
        let indexes: BTreeSet<String> = now.virtual_tables().chain(then.virtual_tables()).collect();
        let mut left_out = Vec::new();
        for index in indexes.into_iter().filter(|index| !self.has(index)) {
            let sources = IndexSources::of(&index, &schema).tables;
            let may_belong = sources.is_empty() || sources.iter().any(|table| self.has(table));
            if may_belong && rows_differ(&index, now, then)? {
                left_out.push(index);
            }
        }
        Ok(left_out)
    }

    /// Pairs of a selected virtual table and a table that it indexes, where both have changed but the latter is not
    /// selected.
    pub fn sources_left_out(
        &self,
        now: &SqliteStore,
        then: &SqliteStore,
    ) -> Result<Vec<(String, String)>> {
        let schema: Vec<&Object> = now.objects().chain(then.objects()).collect();
        let mut left_out = Vec::new();
        for index in then.virtual_tables().filter(|index| self.has(index)) {
            for table in IndexSources::of(&index, &schema).tables {
                if !self.has(&table)
                    && rows_differ(&table, now, then)?
                    && rows_differ(&index, now, then)?
                {
                    left_out.push((index.clone(), table));
                }
            }
        }
        Ok(left_out)
    }

    /// Adds what a live mirror records about its source. See [`SqliteStore::adapt_notes`].
    pub fn with_notes(self) -> TableSelection {
        let TableSelection::Only(mut names) = self else { return TableSelection::AllWithNotes };
        names.insert(MIRROR_SCHEMA_TABLE.to_owned());
        TableSelection::Only(names)
    }

    pub(crate) fn is_whole(&self) -> bool {
        !matches!(self, TableSelection::Only(_))
    }

    pub(crate) fn has(&self, table: &str) -> bool {
        match self {
            _ if is_system_table(table) && table != MIRROR_SCHEMA_TABLE => false,
            TableSelection::All => table != MIRROR_SCHEMA_TABLE,
            TableSelection::AllWithNotes => true,
            TableSelection::Only(names) => names.contains(&table.to_ascii_lowercase()),
        }
    }
}

/// A virtual table brings the tables in which it keeps its rows.
fn with_shadow_tables(
    mut selected: BTreeSet<String>,
    now: &SqliteStore,
    then: &SqliteStore,
) -> Result<TableSelection> {
    for store in [now, then] {
        for shadow in store.shadow_tables()? {
            if selected.contains(owner_of(&shadow)) {
                selected.insert(shadow);
            }
        }
    }
    Ok(TableSelection::Only(selected))
}

fn owner_of(shadow: &str) -> &str {
    shadow.rsplit_once('_').map_or("", |(owner, _)| owner)
}

fn rows_differ(table: &str, now: &SqliteStore, then: &SqliteStore) -> Result<bool> {
    let selection = with_shadow_tables([table.to_owned()].into(), now, then)?;
    Ok(now.rows_digest(&selection) != then.rows_digest(&selection))
}

pub(super) fn no_such_table(name: &str) -> Error {
    let message = format!("there was no table {name:?} at that point in time");
    Error::invalid(codes::RESTORE_REFUSED, message).hint(
        "choose an earlier time: `syncline backup list --schema` shows when tables were created and dropped",
    )
}

fn shared_index(index: &str, other: &str, names: &[String]) -> Error {
    let message = format!("the index {index} also covers {other}, which has changed since then");
    let tables = quoting::list(names.iter().map(String::as_str).chain([index]));
    let option = quoting::command("--tables {}", &[&tables]);
    Error::new(Kind::Conflict, codes::RESTORE_REFUSED, message).hint(format!(
        "nothing was restored; restore that table too, or use {option} and rebuild the index"
    ))
}

impl SqliteStore {
    pub(crate) fn has_table_or_view(&self, name: &str) -> bool {
        self.objects().any(|object| {
            matches!(object.kind, ObjectKind::Table | ObjectKind::View)
                && object.name.eq_ignore_ascii_case(name)
                && !is_system_table(&object.name)
        })
    }

    /// In lower case.
    fn virtual_tables(&self) -> impl Iterator<Item = String> {
        self.objects().filter(|it| is_virtual_sql(it)).map(|it| it.name.to_ascii_lowercase())
    }

    /// In lower case.
    fn shadow_tables(&self) -> Result<Vec<String>> {
        let sql = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'shadow'";
        self.db.query_all(sql, &[], |row| Ok(row.text(0)?.to_ascii_lowercase()))
    }

    fn rows_digest(&self, selection: &TableSelection) -> Digest {
        let mut sum = Digest::default();
        for (name, table) in self.ledger.digest().tables().filter(|(name, _)| selection.has(name)) {
            sum += table.term(name);
        }
        sum
    }

    /// The sum over the selected tables' digests, and over the text of each selected object.
    pub(super) fn selection_digest(&mut self, selection: &TableSelection) -> Digest {
        self.capture.flush_digests(&mut self.ledger);
        let mut sum = self.rows_digest(selection);
        for Object { sql, .. } in self.objects().filter(|object| selection.has(&object.table)) {
            sum += Digest(xxh3_128(sql.as_bytes()));
        }
        sum
    }
}
