//! The tables of a revert, and the digest that proves their state.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::change::layout::is_system_table;
use crate::change::{Digest, Object, ObjectKind};
use crate::codes;
use crate::error::{Error, Result};
use crate::store::sqlite::{SqliteStore, is_virtual_sql, text};

/// Tables and views, each with its indexes and triggers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TableSelection {
    /// Also `user_version` and `application_id`.
    All,
    /// In lower case.
    Only(BTreeSet<String>),
}

/// What a difference leads from, and to.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RevertPlan {
    pub selection: TableSelection,
    pub before: Digest,
    pub after: Digest,
}

impl TableSelection {
    /// No names select all. A virtual table brings the tables in which it keeps its rows.
    pub fn of(names: &[String], now: &SqliteStore, then: &SqliteStore) -> Result<TableSelection> {
        if names.is_empty() {
            return Ok(TableSelection::All);
        }
        let mut selected: BTreeSet<String> =
            names.iter().map(|it| it.to_ascii_lowercase()).collect();
        let mut known = then.objects().filter(|it| !is_system_table(&it.name)).collect::<Vec<_>>();
        known.retain(|object| matches!(object.kind, ObjectKind::Table | ObjectKind::View));
        for name in names {
            // Selecting a table that came later would drop it, which a mistaken moment must not do.
            if !known.iter().any(|object| object.name.eq_ignore_ascii_case(name)) {
                let message = format!("there was no table {name:?} at that point in time");
                return Err(Error::invalid(codes::RESTORE_REFUSED, message).hint(
                    "choose an earlier time: `syncline backup list --schema` shows when tables \
                        were created and dropped",
                ));
            }
        }
        // A full-text index over a table would no longer fit its rows.
        let is_over_selected = |object: &&&Object| {
            let names_selected =
                |word: &&str| selected.contains(&word.trim_matches('\'').to_ascii_lowercase());
            let words = text::names(&object.sql, usize::MAX);
            let content =
                words.windows(3).filter(|it| it[0].eq_ignore_ascii_case("content") && it[1] == "=");
            is_virtual_sql(object) && content.map(|it| &it[2]).any(names_selected)
        };
        let indexes: Vec<String> =
            known.iter().filter(is_over_selected).map(|it| it.name.to_ascii_lowercase()).collect();
        selected.extend(indexes);
        for store in [now, then] {
            for shadow in store.shadow_tables()? {
                let owner = shadow.rsplit_once('_').map_or("", |(owner, _)| owner);
                if selected.contains(owner) {
                    selected.insert(shadow);
                }
            }
        }
        Ok(TableSelection::Only(selected))
    }

    pub(super) fn has(&self, table: &str) -> bool {
        match self {
            _ if is_system_table(table) => false,
            TableSelection::All => true,
            TableSelection::Only(names) => names.contains(&table.to_ascii_lowercase()),
        }
    }
}

impl SqliteStore {
    /// In lower case.
    fn shadow_tables(&self) -> Result<Vec<String>> {
        let sql = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'shadow'";
        self.db.query_all(sql, &[], |row| Ok(row.text(0)?.to_ascii_lowercase()))
    }

    /// The sum over the selected tables' digests, and over the text of each selected object.
    pub(super) fn selection_digest(&mut self, selection: &TableSelection) -> Digest {
        self.capture.flush_digests(&mut self.ledger);
        let mut sum = Digest::default();
        for (name, table) in self.ledger.digest().tables().filter(|(name, _)| selection.has(name)) {
            sum += table.term(name);
        }
        for Object { sql, .. } in self.objects().filter(|object| selection.has(&object.table)) {
            sum += Digest(xxh3_128(sql.as_bytes()));
        }
        sum
    }
}
