//! Reads the next rows after a key: see [`Endpoint::read_next`](super::Endpoint::read_next).

use syncline_base::error::Result;

use super::sort::check_ascending;
use super::{Key, Plan, Sink};

/// Takes the rows of a query with `LIMIT n`, whose condition may also let through rows before the page. Returns the
/// page's end, or `None` if the query has found only such rows.
pub(super) fn limited(
    plan: &Plan,
    (after, n): (Option<&Key>, usize),
    query: impl FnOnce(&mut Sink<'_>) -> Result<()>,
    sink: &mut Sink<'_>,
) -> Result<Option<Option<Key>>> {
    let (mut last, mut rows) = (None, 0);
    query(&mut |key, row| {
        check_ascending(plan, &mut last, key)?;
        rows += 1;
        if after.is_none_or(|after| key > after.as_slice()) { sink(key, row) } else { Ok(()) }
    })?;
    Ok(if rows < n { Some(None) } else { (last.as_ref() > after).then_some(last) })
}
