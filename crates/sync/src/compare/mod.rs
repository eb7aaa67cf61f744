//! Finding the rows that differ: digests of ranges, narrowed only where they differ.
//!
//! ```text
//! bits 64   |=================================|      one digest for each side: equal, or go on
//! bits 14   |====|===x==|=====|=x=|======|====|
//! bits 11             |=|x|=|  |==|x|
//! …
//! rows                   3:changed  17:only in A
//! ```
//!
//! Both sides work at the same time. Parts are narrowed in groups, depth first, so that what is remembered stays
//! bounded if everything differs. A part that one side has no rows in needs no narrowing: it is read.

pub(crate) mod key_collisions;
pub(crate) mod questions;
pub(crate) mod read_only;
pub(crate) mod row_store;
pub(crate) mod work;

use std::collections::HashMap;

use syncline_base::change::Digest;
use syncline_base::error::Result;

use crate::endpoint::chunk::{self, Chunk, Difference, Part};
use crate::endpoint::sort::OUT_OF_ORDER;
use crate::endpoint::{Endpoint, Key, Plan, Range, Row};

use crate::pair::Pair;
use crate::sides::{Side, Sides};

/// This many rows are compared one by one, without further levels.
const FEW_ROWS: u64 = 256;
/// Parts narrowed at a time.
const GROUP: usize = 2_048;
/// About the most digests that one side is asked for at a time.
const MAX_CHUNKS: u64 = 1 << 16;
/// Rows per callback.
const ROWS: usize = 10_000;

/// What a table, or a range of it, holds on both sides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// How many rows A and B have.
    pub rows: [u64; 2],
    /// The digests of their rows.
    pub digests: [Digest; 2],
}

impl Totals {
    /// Whether both hold the same rows.
    pub fn equal(&self) -> bool {
        self.rows[Side::A] == self.rows[Side::B] && self.digests[Side::A] == self.digests[Side::B]
    }
}

/// Something that differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Found {
    /// These rows, in no order.
    Rows(Vec<(Key, Difference)>),
    /// A range that is empty in B, and A's row count in it.
    OnlyInA(Range, u64),
}

type Chunked = Vec<Vec<Chunk>>;

fn digest(end: &mut dyn Endpoint, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Chunked> {
    match end.digest(plan, ranges, bits) {
        // The endpoint has learned that it must sort.
        Err(error) if error.code() == OUT_OF_ORDER => end.digest(plan, ranges, bits),
        chunks => chunks,
    }
}

/// How many rows one side has in a range, and their digest.
pub(crate) fn total(end: &mut dyn Endpoint, plan: &Plan, range: &Range) -> Result<(u64, Digest)> {
    let chunks = digest(end, plan, std::slice::from_ref(range), 64)?;
    let sum = |sum: (u64, Digest), chunk: &Chunk| (sum.0 + chunk.rows, sum.1 + chunk.digest);
    Ok(chunks.iter().flatten().fold((0, Digest::default()), sum))
}

/// Keys per lookup.
pub(crate) const LOOKED_UP: usize = 1_000;

/// Rows by their keys.
pub(crate) type Rows = HashMap<Key, Row>;

/// Looks up rows by key. Pass at most [`LOOKED_UP`] keys, unless the rows are in memory anyway.
pub(crate) fn rows_of(end: &mut dyn Endpoint, plan: &Plan, keys: &[Key]) -> Result<Rows> {
    let mut rows = Rows::new();
    end.rows(plan, keys, &mut |key, row| {
        rows.insert(key.to_vec(), row.to_vec());
        Ok(())
    })?;
    Ok(rows)
}

/// Those rows with these keys that each side has.
pub(crate) fn rows_of_both(
    sides: &mut Sides<'_>,
    pair: &Pair,
    keys: &[Key],
) -> Result<(Rows, Rows)> {
    sides.both(|end, side| rows_of(end, pair.plan_of(side), keys))
}

/// What both sides hold in a range.
pub(crate) fn totals(sides: &mut Sides<'_>, pair: &Pair, range: &Range) -> Result<Totals> {
    let (a, b) = sides.both(|end, side| {
        total(end, pair.plan_of(side), range).map_err(|error| side.name_in(error))
    })?;
    Ok(Totals { rows: [a.0, b.0], digests: [a.1, b.1] })
}

/// Compares a range of a table; hands over what differs as it is found.
pub(crate) fn compare(
    sides: &mut Sides<'_>,
    pair: &Pair,
    range: &Range,
    found: &mut dyn FnMut(Found) -> Result<()>,
) -> Result<Totals> {
    let totals = totals(sides, pair, range)?;
    find_differences(sides, pair, range, totals, found)?;
    Ok(totals)
}

/// Like [`compare`], for a range whose totals are known.
pub(crate) fn find_differences(
    sides: &mut Sides<'_>,
    pair: &Pair,
    range: &Range,
    totals: Totals,
    found: &mut dyn FnMut(Found) -> Result<()>,
) -> Result<()> {
    if totals.equal() {
        return Ok(());
    }
    let whole = vec![Part { range: range.clone(), rows: totals.rows }];
    let most = totals.rows[Side::A].max(totals.rows[Side::B]);
    narrow(sides, pair, whole, most.checked_ilog2().unwrap_or(0), found)
}

/// The level at which to split parts that were found at `bits`.
///
/// While few parts differ, a level costs mostly its round trip, so the steps are wide. With many parts it costs mostly
/// bytes, and narrow steps need the fewest digests.
fn next_bits(parts: &[Part], bits: u32) -> u32 {
    let rows: u64 = parts.iter().map(|part| part.rows[Side::A].max(part.rows[Side::B])).sum();
    match parts.len() {
        _ if rows <= FEW_ROWS => 0,
        0..=4 => bits.saturating_sub(5),
        5..=32 => bits.saturating_sub(3),
        _ => bits.saturating_sub(2),
    }
}

fn narrow(
    sides: &mut Sides<'_>,
    pair: &Pair,
    parts: Vec<Part>,
    bits: u32,
    found: &mut dyn FnMut(Found) -> Result<()>,
) -> Result<()> {
    let two_sided = hand_over_one_sided(sides, pair, parts, found)?;
    let bits = next_bits(&two_sided, bits);
    let mut parts = Vec::new();
    for part in two_sided {
        if expected_chunks(&part, bits) > MAX_CHUNKS {
            let pieces = cut(sides, pair, part, bits)?;
            parts.extend(hand_over_one_sided(sides, pair, pieces, found)?);
        } else {
            parts.push(part);
        }
    }
    while !parts.is_empty() {
        let group: Vec<Range> =
            parts.drain(..group_size(&parts, bits)).map(|part| part.range).collect();
        let (a, b) = sides.both(|end, side| {
            digest(end, pair.plan_of(side), &group, bits).map_err(|error| side.name_in(error))
        })?;
        let chunks = a.iter().zip(&b);
        if bits == 0 {
            let rows: Vec<_> = chunks.flat_map(|(a, b)| chunk::differing_rows(a, b)).collect();
            found(Found::Rows(rows))?;
            continue;
        }
        let narrower = group.iter().zip(chunks);
        let narrower = narrower.flat_map(|(range, (a, b))| chunk::differing(range, a, b)).collect();
        narrow(sides, pair, narrower, bits, found)?;
    }
    Ok(())
}

fn expected_chunks(part: &Part, bits: u32) -> u64 {
    part.rows[Side::A].max(part.rows[Side::B]) >> bits
}

/// How many of the first parts are narrowed together.
fn group_size(parts: &[Part], bits: u32) -> usize {
    let mut chunks = 0;
    let fitting = parts.iter().take(GROUP).take_while(|part| {
        chunks += expected_chunks(part, bits);
        chunks <= MAX_CHUNKS
    });
    fitting.count().max(1)
}

/// Cuts a part at the boundaries of its larger side. Sides with few keys in common share no boundary, so narrowing
/// alone would leave the part whole until all of its keys are in memory.
fn cut(sides: &mut Sides<'_>, pair: &Pair, part: Part, bits: u32) -> Result<Vec<Part>> {
    let mut chunks_of = |side: Side, ranges: &[Range], bits: u32| {
        digest(sides.get(side), pair.plan_of(side), ranges, bits)
            .map_err(|error| side.name_in(error))
    };
    let larger = if part.rows[Side::B] > part.rows[Side::A] { Side::B } else { Side::A };
    let mut after = part.range.after.clone();
    let mut pieces = Vec::new();
    for chunk in chunks_of(larger, &[part.range], bits + (MAX_CHUNKS / 4).ilog2())?.concat() {
        let range = Range { after, upto: chunk.end.clone() };
        pieces.push(Part { range, rows: [chunk.rows; 2] });
        after = chunk.end;
    }
    let ranges: Vec<Range> = pieces.iter().map(|piece| piece.range.clone()).collect();
    for (piece, chunks) in pieces.iter_mut().zip(chunks_of(larger.other(), &ranges, 64)?) {
        piece.rows[larger.other()] = chunks.iter().map(|chunk| chunk.rows).sum();
    }
    // Each one-sided piece costs a read, which can be a scan of the table, so neighbours are joined.
    pieces.dedup_by(|next, piece| {
        let joins = piece.rows[larger.other()] + next.rows[larger.other()] == 0;
        if joins {
            piece.range.upto = next.range.upto.take();
            piece.rows[larger] += next.rows[larger];
        }
        joins
    });
    Ok(pieces)
}

/// Hands over the parts that need no narrowing, and returns the others.
fn hand_over_one_sided(
    sides: &mut Sides<'_>,
    pair: &Pair,
    parts: Vec<Part>,
    found: &mut dyn FnMut(Found) -> Result<()>,
) -> Result<Vec<Part>> {
    let (one_sided, two_sided): (Vec<Part>, Vec<Part>) =
        parts.into_iter().partition(|part| part.rows.contains(&0));
    for part in one_sided {
        hand_over(sides, pair, part, found)?;
    }
    Ok(two_sided)
}

/// A part that only one side has rows in. What A has is read when it is written; of what B has, the keys are
/// needed now, because B will change.
fn hand_over(
    sides: &mut Sides<'_>,
    pair: &Pair,
    part: Part,
    found: &mut dyn FnMut(Found) -> Result<()>,
) -> Result<()> {
    if part.rows[Side::A] > 0 {
        return found(Found::OnlyInA(part.range, part.rows[Side::A]));
    }
    let mut keys = Vec::new();
    let plan = pair.plan_b();
    let plan = if plan.is_multiset() { plan.clone() } else { plan.only_key() };
    sides.b.read(&plan, &[part.range], &mut |key, _| {
        keys.push((key.to_vec(), Difference::OnlyInB));
        match keys.len() >= ROWS {
            true => found(Found::Rows(std::mem::take(&mut keys))),
            false => Ok(()),
        }
    })?;
    found(Found::Rows(keys))
}
