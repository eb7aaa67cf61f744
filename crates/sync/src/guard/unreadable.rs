//! Finds the table and the row that a server refuses to send, as when a byte is not UTF-8. Its error names neither.

use syncline_base::error::{Error, Result};

use crate::compare::total;
use crate::contention::is_unreadable;
use crate::display::show_key;
use crate::endpoint::{Endpoint, Engine, Plan, Range};
use crate::pair::Selection;
use crate::sides::{Side, Sides};

/// Reads the tables one by one. Returns an error that carries the first unreadable table, and names its row.
pub(crate) fn locate(
    sides: &mut Sides<'_>,
    selection: &Selection,
    is_known: impl Fn(&str) -> bool,
) -> Result<Option<Error>> {
    sides.both(|end, _| end.end())?;
    let (found, _) = selection.pair_leniently(sides.a, sides.b)?;
    for side in [Side::A, Side::B] {
        let end = sides.get(side);
        for pair in found.pairs.iter().filter(|pair| !is_known(pair.name())) {
            if end.engine() != Engine::Sqlite
                && let Some(cause) = failure(end, pair.plan_of(side), &Range::ALL)?
            {
                return Ok(Some(
                    describe(end, side, pair.plan_of(side), &cause).with_table(pair.name()),
                ));
            }
        }
    }
    Ok(None)
}

pub(crate) fn describe(end: &mut dyn Endpoint, side: Side, plan: &Plan, cause: &Error) -> Error {
    // The key itself may be the unreadable value.
    let row = match first_unreadable_key(end, plan) {
        Ok(Some(key)) => format!("the row with the key {key}"),
        Ok(None) | Err(_) => "a row".to_owned(),
    };
    let what = format!("{row} of {} cannot be read from {side:?}: {}", plan.table, cause.message());
    Error::invalid(cause.code(), what)
        .hint(format!("correct that value in {side:?}, or leave its column out with --columns"))
}

fn failure(end: &mut dyn Endpoint, plan: &Plan, range: &Range) -> Result<Option<Error>> {
    end.begin()?;
    let read = total(end, plan, range);
    end.end()?;
    match read {
        Err(error) if is_unreadable(&error) => Ok(Some(error)),
        read => read.map(|_| None),
    }
}

/// Doubles a range of rows until it fails, and then halves it.
fn first_unreadable_key(end: &mut dyn Endpoint, plan: &Plan) -> Result<Option<String>> {
    let (mut after, mut rows, mut has_failed) = (None, 1, false);
    while !plan.is_multiset() {
        let upto = end.nth_key(&plan.only_key(), after.as_ref(), rows)?;
        let range = Range { after: after.clone(), upto: upto.clone() };
        match (failure(end, plan, &range)?, upto) {
            (Some(_), key) if rows == 1 => return Ok(key.as_deref().map(show_key)),
            (Some(_), _) => (rows, has_failed) = (rows / 2, true),
            (None, None) => break,
            (None, upto) => (after, rows) = (upto, if has_failed { rows } else { rows * 2 }),
        }
    }
    Ok(None)
}
