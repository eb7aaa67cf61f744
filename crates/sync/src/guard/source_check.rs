//! Checks a round's tables against the record of [sources](crate::record::sources), and updates that record.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::finding::Finding;

use crate::endpoint::{Endpoint, Table};

use super::pause::paused_table;
use crate::event::Event;
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::record::keep::as_text;
use crate::record::sources::{Source, Sources};
use crate::sides::Sides;

const UNRECORDED: &str =
    "this source cannot be recorded in B, so a second source would not be detected";

/// Reads the entries, warns of other sources, and marks the tables whose writes must be checked.
pub(crate) fn load(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    only_b: &[Table],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    let mut sources = Sources::for_sync(sides, &writing.memory.identities);
    sources.read(sides.b, &writing.keep)?;
    if !jobs.is_empty() {
        sources.find_missing(only_b);
    }
    for job in jobs {
        let is_new = !sources.entries.contains(&sources.own_entry(job.pair));
        let plan = job.pair.plan_b();
        // A new source checks too, because another one may start during its first load.
        job.links.checks_hidden_rows = plan.filter.is_some()
            && sides.b.site().is_none()
            && !plan.is_multiset()
            && (is_new || sources.rival(job.pair).is_some());
        if let Some(other) = sources.others(job.pair).next() {
            (writing.events)(Event::Note(&second_source(job.pair, &other.source)));
        } else if job.links.checks_hidden_rows && writing.keep.is_file() {
            (writing.events)(Event::Note(&format!(
                "{}: with --state, B does not record this source, so another source could overwrite its rows \
                     despite --where; use --site if there are several",
                job.pair.name()
            )));
        }
    }
    writing.sources = sources;
    Ok(())
}

/// Those of B's own tables that this source used to have.
pub(crate) fn vanished(sources: &Sources, only_b: &[Table]) -> Vec<Finding> {
    let was_synced = |table: &&Table| {
        sources.entries.iter().any(|entry| entry.table == table.name && entry.source == sources.own)
    };
    let pause = |table: &Table| {
        let what = format!("A no longer has the table {}; its rows stay in B", table.name);
        let cause = Error::invalid(codes::MISSING_TABLE, what)
            .hint("if the table was dropped on purpose, drop it in B too unless other sources use it, or leave it out with --exclude; for a site, `syncline sites --acknowledge` at the centre accepts it");
        paused_table(&table.name, &cause)
    };
    only_b.iter().filter(was_synced).map(pause).collect()
}

/// Saves this source's new and changed entries. B is not contacted if there are none.
pub(crate) fn record(
    b: &mut dyn Endpoint,
    jobs: &[TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    // Several syncs to different databases may share a state file.
    let may_replace = writing.options.selection.columns.is_empty() && !writing.keep.is_file();
    let mut entries = Vec::new();
    for TableJob { pair, .. } in jobs {
        let replaces = may_replace && pair.agreement.only_b.is_empty();
        entries.extend(writing.sources.takeover(pair, replaces)?);
    }
    writing.save_if_allowed(b, &entries, UNRECORDED)
}

/// Records that a person has confirmed the changes, although A lacks some tables.
pub(crate) fn accept_missing(b: &mut dyn Endpoint, writing: &mut WriteContext<'_>) -> Result<()> {
    let mut entries = Vec::new();
    for entry in std::mem::take(&mut writing.sources.missing) {
        b.end()?;
        entries.push((entry.name(), Some(as_text(&entry)?)));
    }
    writing.save_if_allowed(b, &entries, UNRECORDED)
}

fn second_source(pair: &Pair, other: &Source) -> String {
    let effect = match pair.plan_b().filter {
        Some(_) => "overwrites or deletes that source's rows if they match --where",
        None => "overwrites or deletes that source's rows",
    };
    format!(
        "warning: {} was also synced from another source, {other} (ID {}). This sync {effect}; \
         use --site to keep the sources apart",
        pair.name(),
        other.id
    )
}
