//! Refuses a sync whose A and B are swapped, which would overwrite the original with its older copy.
//!
//! A copy records its [sources](crate::record::sources). After a person has turned a sync around, each side records the
//! other, and A cannot be written. So a confirmation stores a *turn* in B that is above the one in A, and the direction
//! with the higher turn may run.
//!
//! Left out: a first sync that used another state file, or another address before a restart of its source, or whose state
//! A's user may not read.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::endpoint::{Endpoint, Plan};
use crate::memory::SyncMemory;
use crate::options::SyncOptions;
use crate::record::keep::{StateStore, parse};
use crate::record::sources::{Source, Sources};
use crate::sides::Sides;

/// Fails if one of the selected tables of A is a copy of B's, and has not been cut over to.
pub(crate) fn refuse(
    sides: &mut Sides<'_>,
    options: &SyncOptions,
    memory: &mut SyncMemory,
) -> Result<()> {
    if sides.b.site().is_none() {
        memory.identities = sides.a.identities()?;
    }
    let file = options.state_file.as_deref();
    let opposite = StateStore::open((sides.b.address(), sides.a.address()), file, true)?;
    let mut of_a = Sources::new(Source::of(sides.b.address()), &[]);
    match of_a.read(sides.a, &opposite).and_then(|()| of_a.read_sites(sides.a)) {
        Err(error) if error.kind() == Kind::Forbidden => return Ok(()),
        read => read?,
    }
    if !of_a.entries.is_empty() {
        of_a.identities = sides.b.identities()?;
    }
    let copied = Vec::from_iter(of_a.synced_tables());
    if copied.is_empty() || opposite.is_finished(sides.a)? {
        return Ok(());
    }
    let (found, mismatches) = options.selection.pair_leniently(sides.a, sides.b)?;
    let mut store = StateStore::for_sync(sides, options)?;
    let mut of_b = Sources::for_sync(sides, &memory.identities);
    of_b.read(sides.b, &store)?;
    let opposite_turn = turn(&opposite, sides.a)?;
    let has_turn = turn(&store, sides.b)? >= opposite_turn;
    let established = Vec::from_iter(of_b.synced_tables().filter(|_| has_turn));

    // Only rows that B has can be lost. A table without a pair counts as having some.
    let is_swapped = |a: &str, b: &str| copied.contains(&a) && !established.contains(&b);
    let mut at_risk =
        mismatches.iter().find(|it| is_swapped(&it.name, &it.b.name)).map(|it| &*it.name);
    let mut is_restore = found.only_a.iter().any(|table| copied.contains(&&*table.name));
    for pair in found.pairs.iter().filter(|pair| is_swapped(pair.name(), &pair.b.name)) {
        match sides.b.nth_key(pair.plan_b(), None, 1)? {
            Some(_) => at_risk = at_risk.or(Some(pair.name())),
            None => is_restore = true,
        }
    }
    // A command that always has --yes confirms nothing, so only a single run counts.
    let is_confirmed = options.yes && !options.pause_tables;
    let new_turn = match at_risk {
        Some(_) if is_confirmed => opposite_turn + 1,
        Some(table) => return Err(swapped(sides, table)),
        // Filling an empty original from its copy leaves the direction as it was.
        None if is_restore && established.is_empty() => opposite_turn - 1,
        None => return Ok(()),
    };
    if options.dry_run {
        return Ok(());
    }
    let entry = (turn_name(&store), Some(new_turn.to_string()));
    store.write(sides.b, &Plan::without_table(), &[entry])
}

fn turn_name(store: &StateStore) -> String {
    format!("{}/turn", store.prefix)
}

fn turn(store: &StateStore, target: &mut dyn Endpoint) -> Result<i64> {
    store.entries(target, &turn_name(store))?.first().map_or(Ok(0), |(_, text)| parse(text))
}

fn swapped(Sides { a, b }: &Sides<'_>, table: &str) -> Error {
    let what = format!(
        "A and B seem to be swapped: {table} in {} is a copy of that in {}",
        a.address(),
        b.address()
    );
    Error::invalid(codes::SYNC_REVERSED, what).hint(
        "name the original first; only if the copy is to overwrite the original, stop the other sync, and run this \
         one once with --yes, and without --follow or --log",
    )
}
