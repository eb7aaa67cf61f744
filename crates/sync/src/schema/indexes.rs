//! Creates plain indexes after the load, which is faster than maintaining them row by row.
//!
//! Each index is recorded before its table or column is created, and the record is removed once the index exists. So the
//! next run completes an interrupted one, and an index that you drop later stays dropped.

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use xxhash_rust::xxh3::xxh3_128;

use crate::endpoint::ddl::SpecialIndex;
use crate::endpoint::table::{Index, is_meant};
use crate::endpoint::{Endpoint, ForeignKey, Plan, Table};

use crate::event::Event;
use crate::job::context::WriteContext;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::record::keep::{StateStore, parse};
use crate::sides::Sides;

/// The entries are not below a sync's own prefix, because a load may resume under another address.
const PREFIX: &str = "index/";

/// An index that B is going to get.
#[derive(Serialize, Deserialize)]
pub(crate) struct PendingIndex {
    table: String,
    index: Index,
    /// With this, `index` has no columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    special: Option<SpecialIndex>,
}

impl PendingIndex {
    /// Removes the plain indexes from a description, so that the table is created without them.
    pub fn take_all(table: &mut Table) -> Vec<PendingIndex> {
        PendingIndex::take_unless(table, &[])
    }

    /// The same, but leaves the indexes that these foreign keys refer to.
    pub fn take_unless(table: &mut Table, keys: &[ForeignKey]) -> Vec<PendingIndex> {
        let is_needed = |index: &Index| {
            let mut keys = keys.iter().filter(|key| key.parent == table.name);
            keys.any(|key| index.column_names().starts_with(&key.parent_columns))
        };
        let indexes = table.details.iter_mut().map(|it| &mut it.indexes);
        indexes
            .flat_map(|indexes| indexes.extract_if(.., |it| !is_needed(it)))
            .map(|index| PendingIndex { table: table.name.clone(), index, special: None })
            .collect()
    }

    /// The same for the other non-unique indexes. A gateway runs no statements of its clients, so it gets none.
    pub fn take_special(table: &mut Table, b: &dyn Endpoint) -> Vec<PendingIndex> {
        if !b.sends_every_row() {
            return Vec::new();
        }
        let indexes = SpecialIndex::take_all(table, b.engine());
        let pending = |special: SpecialIndex| PendingIndex {
            table: table.name.clone(),
            index: Index { name: special.name.clone(), columns: Vec::new() },
            special: Some(special),
        };
        indexes.into_iter().map(pending).collect()
    }

    /// Identifies the index within its table, whatever the index is called.
    pub fn columns_hash(&self) -> u32 {
        let columns =
            serde_json::to_vec(&self.index.columns).expect("names and flags can be serialized");
        xxh3_128(&columns) as u32
    }

    pub fn covers_any(&self, names: &[String]) -> bool {
        self.index.columns.iter().any(|column| names.contains(&column.name))
    }

    fn left_out(&self, b: &dyn Endpoint, reason: &str) -> String {
        let PendingIndex { table, index, special } = self;
        let statement = special.as_ref().map_or_else(
            || index.statement(table, b.engine()),
            |it| it.statement(table, b.engine()),
        );
        format!("{table}: not carried over: an index ({statement}): {reason}")
    }

    fn create(&self, b: &mut dyn Endpoint, table: &Table) -> Result<()> {
        if let Some(special) = &self.special {
            return b.create(&[special.statement(&table.name, b.engine())]);
        }
        let mut index = self.index.clone();
        for part in &mut index.columns {
            let Some(column) = table.column(&part.name) else {
                return Err(Error::invalid(
                    codes::NO_SUCH_COLUMN,
                    format!("B has no column {}", part.name),
                ));
            };
            part.name.clone_from(&column.name);
        }
        match b.add_index(&table.name, &index) {
            // A's name for the index may be taken in B, or be too long.
            Err(error) if error.kind() == Kind::Invalid => {
                b.add_index(&table.name, &Index::with_generated_name(&table.name, index.columns))
            }
            added => added,
        }
    }
}

/// The entry that says that a sync has found nothing left to build. It is read with the sync's other entries, and so
/// spares each round a request to a gateway.
fn all_built(store: &StateStore) -> String {
    format!("{}/indexed", store.prefix)
}

/// Records the indexes for [`build`]. Returns notes for the user.
pub(crate) fn postpone(
    sides: &mut Sides<'_>,
    pending: &[PendingIndex],
    options: &SyncOptions,
) -> Result<Vec<String>> {
    if options.dry_run || pending.is_empty() {
        let announce =
            |it: &PendingIndex| format!("would create the index {} on {}", it.index.name, it.table);
        return Ok(pending.iter().map(announce).collect());
    }
    let entry = |pending: &PendingIndex| {
        let text = serde_json::to_string(pending).expect("names and flags can be serialized");
        (format!("{PREFIX}{:032x}", xxh3_128(text.as_bytes())), Some(text))
    };
    let mut store = StateStore::for_sync(sides, options)?;
    let entries = Vec::from_iter(pending.iter().map(entry).chain([(all_built(&store), None)]));
    store.write(sides.b, &Plan::without_table(), &entries)?;
    Ok(Vec::new())
}

/// Creates the recorded indexes of the tables that this round has loaded. An index that B refuses is named and skipped.
pub(crate) fn build(
    b: &mut dyn Endpoint,
    pairs: &[Pair],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    // Without --create, a gateway is spared the round trip.
    let may_have_any = writing.options.create || b.sends_every_row();
    if !may_have_any || writing.options.dry_run || b.site().is_some() {
        return Ok(());
    }
    let mut entries = writing.keep.entries(b, &writing.keep.index_prefix())?;
    let mark = all_built(&writing.keep);
    if b.sends_every_row() || writing.keep.entries(b, &mark)?.is_empty() {
        entries.extend(writing.keep.entries(b, PREFIX)?);
        if entries.is_empty() && !b.sends_every_row() {
            writing.keep.write(b, &Plan::without_table(), &[(mark, Some(String::new()))])?;
        }
    }
    for (name, text) in entries {
        let pending: PendingIndex = parse(&text)?;
        let names: Vec<&str> = pairs.iter().map(|pair| &*pair.b.name).collect();
        let Some(pair) = pairs.iter().find(|pair| is_meant(&pending.table, &pair.b.name, &names))
        else {
            continue;
        };
        writing.check_stop()?;
        match pending.create(b, &pair.b) {
            Err(error)
                if error.kind() == Kind::Invalid
                    || pending.special.is_some() && error.kind() == Kind::Behind =>
            {
                (writing.events)(Event::Note(&pending.left_out(b, error.message())));
            }
            created => created?,
        }
        writing.keep.write(b, pair.plan_b(), &[(name, None)])?;
    }
    Ok(())
}
