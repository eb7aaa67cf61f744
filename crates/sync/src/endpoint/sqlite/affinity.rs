//! Whether the affinities of a key's columns fit the types that both sides have agreed on.

use syncline_base::change::affinity::Affinity;

use crate::endpoint::{Plan, Type};

/// Whether SQL compares the columns of the key as their agreed types compare: it finds a range then, and the
/// index gives its order. A text that counts as an integer is still compared as text there.
pub(super) fn compares_as_agreed(plan: &Plan) -> bool {
    plan.columns[..plan.key].iter().all(|column| {
        matches!(
            (column.agreed, Affinity::of(&column.declared)),
            (Type::Stored, _)
                | (Type::Integer | Type::Number { .. }, Affinity::Integer)
                | (Type::Text { padded: false }, Affinity::Text)
                | (Type::Real { single: false }, Affinity::Real)
                | (Type::Bytes, Affinity::Blob)
        )
    })
}
