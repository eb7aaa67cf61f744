//! Finds syncs whose writes come back to A. There, an older snapshot would overwrite the application's newer commits.
//!
//! Left out: loops through a third database or through replication, such as a standby of B as A.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::Selection;
use crate::sides::Sides;

/// Fails if B is A under another address.
pub(crate) fn refuse_alias(Sides { a, b }: &mut Sides<'_>, selection: &Selection) -> Result<()> {
    if a.engine() != b.engine() {
        return Ok(());
    }
    let of_a = a.identities()?;
    let of_b = b.identities()?;
    if of_a.iter().any(|identity| of_b.contains(identity)) {
        let what = format!("{} and {} lead to the same database", a.address(), b.address());
        return Err(Error::invalid(codes::SAME_ENDPOINT, what).hint("name two different databases"));
    }
    if !of_a.iter().any(|one| of_b.iter().any(|other| one.database == other.database)) {
        return Ok(());
    }
    // A and B are two schemas of one database, and both see the tables of a third schema.
    let (found, _) = selection.pair_leniently(*a, *b)?;
    match found.pairs.iter().find(|pair| pair.a.name.contains('.') && pair.a.name == pair.b.name) {
        Some(pair) => {
            let what = format!("{} is the same table in A and B", pair.name());
            Err(Error::invalid(codes::SAME_ENDPOINT, what)
                .hint("name the tables of A's own schema with --tables"))
        }
        None => Ok(()),
    }
}
