//! Tells the user how much there is to compare.

use super::{Pair, Pairs};
use crate::endpoint::Engine;
use crate::event::{Event, Events};
use crate::sides::Sides;

/// Reports the size of the comparison, and warns if every row must cross the network.
pub(crate) fn estimate(sides: &Sides<'_>, pairs: &Pairs, events: &mut Events<'_>) {
    events(size(pairs));
    for (side, end) in [("A", &*sides.a), ("B", &*sides.b)] {
        if end.engine() != Engine::Sqlite && end.sends_every_row() && !is_loopback(end.address()) {
            events(Event::Note(&format!(
                "{side} sends every row over the network to be compared; `syncline gateway` beside it sends digests"
            )));
        }
    }
}

pub(crate) fn is_loopback(address: &str) -> bool {
    ["127.0.0.1", "localhost", "[::1]"].iter().any(|host| address.contains(host))
}

pub(crate) fn estimated_rows(pair: &Pair) -> u64 {
    pair.a.rows.unwrap_or(0).max(pair.b.rows.unwrap_or(0))
}

fn size(pairs: &Pairs) -> Event<'static> {
    let bytes = |pair: &Pair| pair.a.bytes.max(pair.b.bytes);
    let known = pairs.pairs.iter().any(|pair| bytes(pair).is_some());
    Event::Estimate {
        tables: pairs.pairs.len(),
        rows: pairs.pairs.iter().map(estimated_rows).sum(),
        bytes: known.then(|| pairs.pairs.iter().filter_map(bytes).sum()),
    }
}
