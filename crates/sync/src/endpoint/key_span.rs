//! Finds integer keys that are nearly consecutive. A server reads their range several times faster than it looks them up.

use syncline_base::change::Value;

use super::{Key, Plan, Type, canon};

/// Fewer keys gain nothing.
const MIN_KEYS: usize = 100;
/// A span has at most one unwanted key for this many wanted ones.
const KEYS_PER_GAP: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeySpan {
    pub first: i64,
    pub last: i64,
    /// Whether the span includes unwanted keys.
    pub has_gaps: bool,
}

impl KeySpan {
    /// The span of these distinct keys, if they nearly fill it.
    pub fn of<'k>(
        plan: &Plan,
        keys: impl ExactSizeIterator<Item = &'k Key> + Clone,
    ) -> Option<KeySpan> {
        let count = keys.len() as u64;
        if keys.len() < MIN_KEYS
            || plan.key != 1
            || !matches!(plan.columns[0].agreed, Type::Integer | Type::Number { .. })
        {
            return None;
        }
        let first = integer(keys.clone().min()?)?;
        let last = integer(keys.max()?)?;
        let gaps = last.abs_diff(first).checked_sub(count - 1)?;
        (gaps <= count / KEYS_PER_GAP).then_some(KeySpan { first, last, has_gaps: gaps > 0 })
    }
}

fn integer(key: &[u8]) -> Option<i64> {
    match canon::decode_key(key).ok()?[..] {
        [Value::Integer(number)] => Some(number),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::PlannedColumn;
    use syncline_base::change::ValueRef;

    fn span(numbers: impl Iterator<Item = i64>) -> Option<(i64, i64, bool)> {
        let id = PlannedColumn {
            name: "id".into(),
            declared: "int".into(),
            agreed: Type::Integer,
            is_printed: false,
        };
        let plan = Plan { columns: vec![id], key: 1, ..Plan::without_table() };
        let keys: Vec<Key> = numbers.map(|n| canon::encode_key([ValueRef::Integer(n)])).collect();
        KeySpan::of(&plan, keys.iter()).map(|span| (span.first, span.last, span.has_gaps))
    }

    #[test]
    fn only_keys_that_nearly_fill_their_range_have_a_span() {
        assert_eq!(span((-50..=300).rev()), Some((-50, 300, false)));
        assert_eq!(span((0..200).filter(|n| *n != 7)), Some((0, 199, true)));
        assert_eq!(span((0..400).step_by(2)), None);
        assert_eq!(span((0..200).chain([i64::MIN, i64::MAX])), None);
    }
}
