//! Keeps another source, such as a staging database, from replacing the rows of B.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::deletes::Changes;
use crate::compare::{Found, compare};
use crate::endpoint::Range;
use crate::endpoint::chunk::Difference;
use crate::job::context::WriteContext;
use crate::limit::{Case, replaced_table};
use crate::pair::Pair;
use crate::record::now;
use crate::sides::Sides;

/// Fails if these changes, the first from another source, would replace B's rows. The rows of B have been counted.
pub(crate) fn refuse_replacement(tables: &[Changes<'_>], writing: &WriteContext<'_>) -> Result<()> {
    let source = |table: &Changes<'_>| writing.sources.predecessor(table.pair);
    if tables.iter().all(|table| source(table).is_none()) {
        return Ok(());
    }
    let case = |table: &Changes<'_>| match source(table) {
        Some(_) => table.case(writing),
        None => Case { deletes: 0, updates: 0, ..table.case(writing) },
    };
    let cases: Vec<Case<'_>> = tables.iter().map(case).collect();
    let Some(at) = replaced_table(&cases, now()) else { return Ok(()) };
    let Case { rows, deletes, updates, .. } = cases[at];
    let what = format!(
        "B has the rows of another source, {}, and {} of {rows} rows of {} would be deleted or overwritten; \
         no row was written",
        source(&tables[at]).expect("only such tables have changes"),
        deletes + updates,
        tables[at].pair.name()
    );
    Err(Error::diverged(codes::TOO_MANY_DELETES, what).hint(
        "check that A is the right database; if it is to replace that source, run the sync once with --yes",
    ))
}

/// The same for `--log`, which would write its first slices before it knows all changes. So this compares the tables first.
pub(crate) fn check_new_source<'p>(
    sides: &mut Sides<'_>,
    pairs: impl Iterator<Item = &'p Pair>,
    writing: &WriteContext<'_>,
) -> Result<()> {
    if writing.options.yes {
        return Ok(());
    }
    let mut tables = Vec::new();
    for pair in pairs.filter(|pair| writing.sources.predecessor(pair).is_some()) {
        let mut changes = Changes::none(pair);
        sides.both(|end, _| end.begin())?;
        let totals = compare(sides, pair, &Range::ALL, &mut |found| {
            let Found::Rows(rows) = found else { return Ok(()) };
            for (_, difference) in rows {
                changes.deletes += u64::from(difference == Difference::OnlyInB);
                changes.updates += u64::from(difference == Difference::Changed);
            }
            writing.check_stop()
        });
        sides.both(|end, _| end.end())?;
        let [in_a, in_b] = totals?.rows.map(Some);
        tables.push(Changes { rows_in_a: in_a, rows_in_b: in_b, ..changes });
    }
    refuse_replacement(&tables, writing)
}
