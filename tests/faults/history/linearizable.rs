//! Checks that the history of one register is linearizable: Wing and Gong's search, with Lowe's memo of visited states.
//!
//! A history of several keys is linearizable if that of each key is. The register starts at 0.

use std::collections::HashSet;

/// The end of a write whose outcome is unknown. It may take effect at any later time, or never.
pub const UNKNOWN: u64 = u64::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Access {
    Write(u64),
    Read(u64),
}

#[derive(Debug, Clone, Copy)]
pub struct Operation {
    pub start: u64,
    pub end: u64,
    pub access: Access,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Linearizable,
    /// No valid order gets past the operation that starts at this time.
    ViolatedNear(u64),
    /// The search ran out of its budget. This is no pass.
    Inconclusive,
}

/// The operations before `next` have taken effect, except the `skipped` ones.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Prefix {
    next: usize,
    skipped: Vec<usize>,
    value: u64,
}

impl Prefix {
    /// The prefixes that are one operation longer. `history` is sorted by start.
    fn extensions(&self, history: &[Operation]) -> Vec<Prefix> {
        let (mut longer, mut first_end) = (Vec::new(), UNKNOWN);
        for i in self.skipped.iter().copied().chain(self.next..history.len()) {
            if history[i].start > first_end {
                break;
            }
            first_end = first_end.min(history[i].end);
            let value = match history[i].access {
                Access::Read(value) if value != self.value => continue,
                Access::Read(value) | Access::Write(value) => value,
            };
            let skipped = self.skipped.iter().copied().filter(|&other| other != i);
            let skipped = skipped.chain(self.next..i).collect();
            longer.push(Prefix { next: self.next.max(i + 1), skipped, value });
        }
        longer
    }
}

/// Visits at most `budget` states.
pub fn check(mut history: Vec<Operation>, budget: usize) -> Verdict {
    // An unknown write that no read saw can always come last, and would only double the search.
    let all: HashSet<_> = history.iter().map(|operation| operation.access).collect();
    history.retain(|operation| match operation.access {
        Access::Write(value) if operation.end == UNKNOWN => all.contains(&Access::Read(value)),
        _ => true,
    });
    history.sort_by_key(|operation| operation.start);
    let (mut stack, mut visited, mut furthest) = (vec![Prefix::default()], HashSet::new(), 0);
    while let Some(prefix) = stack.pop() {
        furthest = furthest.max(prefix.next - prefix.skipped.len());
        if furthest == history.len() {
            return Verdict::Linearizable;
        }
        if visited.len() > budget {
            return Verdict::Inconclusive;
        }
        let longer = prefix.extensions(&history).into_iter().rev();
        stack.extend(longer.filter(|prefix| visited.insert(prefix.clone())));
    }
    Verdict::ViolatedNear(history[furthest].start)
}

mod tests {
    use super::Access::{Read, Write};
    use super::*;

    fn verdict(history: &[(u64, u64, Access)]) -> Verdict {
        let operation = |&(start, end, access)| Operation { start, end, access };
        check(history.iter().map(operation).collect(), 100)
    }

    #[test]
    fn concurrent_and_unknown_writes_take_effect_in_any_order() {
        for history in [
            [(1, 4, Write(1)), (2, 3, Write(2)), (5, 6, Read(1))],
            [(1, 4, Write(1)), (2, 3, Write(2)), (5, 6, Read(2))],
            [(1, UNKNOWN, Write(1)), (2, 3, Read(0)), (5, 6, Read(1))],
            [(1, UNKNOWN, Write(1)), (2, 3, Read(0)), (5, 6, Read(0))],
        ] {
            assert_eq!(verdict(&history), Verdict::Linearizable, "{history:?}");
        }
    }

    #[test]
    fn bad_histories_are_rejected() {
        for (what, history) in [
            ("a stale read", [(1, 2, Write(1)), (3, 4, Write(2)), (5, 6, Read(1))]),
            ("new, then old", [(1, 9, Write(1)), (2, 3, Read(1)), (5, 6, Read(0))]),
            ("seen, then undone", [(1, UNKNOWN, Write(1)), (2, 3, Read(1)), (5, 6, Read(0))]),
            ("read before written", [(1, 2, Read(0)), (5, 6, Read(1)), (7, 8, Write(1))]),
        ] {
            assert_eq!(verdict(&history), Verdict::ViolatedNear(5), "{what}");
        }
    }

    #[test]
    fn a_search_beyond_the_budget_is_inconclusive() {
        let writes = (1..20).map(|value| (1, 2, Write(value)));
        let history: Vec<_> = writes.chain([(3, 4, Read(0))]).collect();
        assert_eq!(verdict(&history), Verdict::Inconclusive);
    }
}
