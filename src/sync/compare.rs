//! Compares the tables of two endpoints by the digests of key ranges. This is the library's interface to
//! `find::compare`.

use super::find::compare as narrowing;
pub use super::find::compare::{Found, LOOKED_UP, Rows, Totals, rows_of, total};
use super::pair::Pair;
pub use super::sides::Ends;
use super::sides::Sides;
use crate::endpoint::{Endpoint, Key, Range};
use crate::error::Result;

/// Runs the same on both sides at once. A is side 0, and B is side 1.
pub fn both<T: Send>(
    ends: &mut Ends<'_>,
    mut on: impl FnMut(&mut dyn Endpoint, usize) -> Result<T> + Clone + Send,
) -> Result<(T, T)> {
    Sides::of(ends).both(move |end, side| on(end, side as usize))
}

/// Those rows with these keys that each side has.
pub fn rows_of_both(ends: &mut Ends<'_>, pair: &Pair, keys: &[Key]) -> Result<(Rows, Rows)> {
    narrowing::rows_of_both(&mut Sides::of(ends), pair, keys)
}

/// What both sides hold in a range.
pub fn totals(ends: &mut Ends<'_>, pair: &Pair, range: &Range) -> Result<Totals> {
    narrowing::totals(&mut Sides::of(ends), pair, range)
}

/// Compares a range of a table; hands over what differs as it is found.
pub fn compare(
    ends: &mut Ends<'_>,
    pair: &Pair,
    range: &Range,
    found: &mut dyn FnMut(Found) -> Result<()>,
) -> Result<Totals> {
    narrowing::compare(&mut Sides::of(ends), pair, range, found)
}
