//! Checks a round's tables against the record of [sources](crate::record::sources), and updates that record.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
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

/// Reads the entries, warns of other sources, and marks the tables whose writes must be checked.
pub(crate) fn load(
    sides: &mut Sides<'_>,
    jobs: &mut [TableJob<'_>],
    writing: &mut WriteContext<'_>,
) -> Result<Sources> {
    let own = match sides.b.site() {
        Some(_) => Source::of_site(),
        None => Source::of(sides.a.address()),
    };
    let mut sources = Sources { own, ..Sources::default() };
    sources.read(sides.b, &writing.keep)?;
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
    Ok(sources)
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
    let sources = &writing.sources;
    let mut state = Vec::new();
    for job in jobs {
        let own = sources.own_entry(job.pair);
        if !sources.entries.contains(&own) {
            let replaced = sources.others(job.pair).filter(|other| other.covers_same_rows(&own));
            state.extend(replaced.map(|other| (other.name(), None)));
            state.push((own.name(), Some(as_text(&own)?)));
        }
    }
    for entry in &sources.missing {
        state.push((entry.name(), Some(as_text(entry)?)));
    }
    if state.is_empty() {
        return Ok(());
    }
    match writing.keep.write(b, jobs[0].pair.plan_b(), &state) {
        // A sync without version columns and held rows needs no state, so its user may lack the privilege.
        Err(error)
            if error.kind() == Kind::Forbidden || error.code() == codes::ENDPOINT_READ_ONLY =>
        {
            (writing.events)(Event::Note(&format!(
                "this source cannot be recorded in B, so a second source would not be detected: {}",
                error.message()
            )));
            Ok(())
        }
        written => written,
    }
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
