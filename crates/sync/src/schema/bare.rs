//! Loads new tables without their unique keys and foreign keys, and adds those afterwards, which is about twice as fast.
//!
//! ```text
//!   create the tables whole ─▶ record the constraints ─▶ drop them ─▶ load ─▶ remove violating rows ─▶ add them
//! ```
//!
//! So B has accepted each constraint before the first row, and a constraint is recorded before it goes. Any later sync
//! into these tables completes the work, with or without `--create`. A removed row is written again by the next
//! comparison, which holds it if B then refuses it.
//!
//! Left out: SQLite, which cannot drop such constraints; B behind a gateway, which runs no statements of its clients; and
//! `--state`, whose file other syncs would not see.

use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, test_hooks};
use xxhash_rust::xxh3::xxh3_128;

use crate::compare::questions::count;
use crate::compare::{LOOKED_UP, rows_of};
use crate::display::show_key;
use crate::endpoint::ddl::{Constraint, ConstraintKind};
use crate::endpoint::{Batch, Endpoint, Engine, Key, Plan, Range, reached_end, stop_reading};
use crate::event::Event;
use crate::give_way::until_sorted;
use crate::job::context::WriteContext;
use crate::options::SyncOptions;
use crate::pair::Pair;
use crate::record::keep::as_text;
use crate::record::keep::{StateStore, parse};
use crate::sides::Sides;

/// The entries are not below a sync's own prefix, because the constraint is missing for every sync and `diff`.
const PREFIX: &str = "constraint/";
/// Smaller tables load in less time than the statements take.
const MIN_ROWS: u64 = 10_000;
/// The violating rows that are removed in one transaction.
const MAX_REMOVED: usize = 10_000;

/// Stores, before rows of the table with this index are removed, that the table must be compared.
pub(crate) type BeforeRemoval<'f> =
    dyn FnMut(&mut dyn Endpoint, usize, &mut WriteContext<'_>) -> Result<()> + 'f;

struct PendingConstraint {
    /// The table's index among the pairs.
    at: usize,
    constraint: Constraint,
}

/// The recorded constraints of some tables.
#[derive(Default)]
pub(crate) struct Pending {
    entries: Vec<String>,
    due: Vec<PendingConstraint>,
    /// Those that A no longer has.
    obsolete: Vec<Constraint>,
}

impl Pending {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

fn may_be_bare(b: &dyn Endpoint) -> bool {
    b.engine() != Engine::Sqlite && b.site().is_none()
}

/// Takes the constraints off tables that were just created, if one of them is large. Returns whether it did.
pub(crate) fn strip(
    sides: &mut Sides<'_>,
    created: &[&Pair],
    options: &SyncOptions,
) -> Result<bool> {
    if !may_be_bare(sides.b)
        || !sides.b.sends_every_row()
        || !options.selection.filters.is_empty()
        || options.state_file.is_some()
    {
        return Ok(false);
    }
    let mut constrained =
        created.iter().filter(|pair| !pair.b.unique.is_empty() || !pair.b.foreign_keys.is_empty());
    if !constrained.any(|pair| is_large(sides.a, pair)) {
        return Ok(false);
    }
    let tables = sides.b.detailed(created.iter().map(|pair| pair.b.clone()).collect())?;
    let mut constraints: Vec<Constraint> = tables.iter().flat_map(Constraint::all_of).collect();
    constraints.sort_by_key(|constraint| constraint.kind != ConstraintKind::Foreign);
    let entry = |constraint: &Constraint| {
        let text = as_text(constraint)?;
        Ok((format!("{PREFIX}{:032x}", xxh3_128(text.as_bytes())), Some(text)))
    };
    let entries = constraints.iter().map(entry).collect::<Result<Vec<_>>>()?;
    StateStore::placeholder().write(sides.b, &Plan::without_table(), &entries)?;
    for constraint in &constraints {
        match sides.b.create(&[constraint.drop_statement(sides.b.engine())]) {
            // Something else needs the constraint, such as MySQL's AUTO_INCREMENT.
            Err(error) if matches!(error.kind(), Kind::Invalid | Kind::Behind) => {}
            dropped => dropped?,
        }
    }
    Ok(true)
}

/// An estimate may be missing or out of date. The round reports a table that cannot be read.
fn is_large(a: &mut dyn Endpoint, pair: &Pair) -> bool {
    test_hooks::loads_bare()
        || pair.a.rows >= Some(MIN_ROWS)
        || count(a, pair.plan_a()).is_ok_and(|rows| rows >= MIN_ROWS)
}

pub(crate) fn pending(sides: &mut Sides<'_>, pairs: &[Pair]) -> Result<Pending> {
    let mut pending = Pending::default();
    let lacks_keys = |Pair { a, b, .. }: &Pair| {
        a.unique.len() > b.unique.len() || a.foreign_keys.len() > b.foreign_keys.len()
    };
    // A gateway is spared the round trip.
    if !may_be_bare(sides.b) || !sides.b.sends_every_row() && !pairs.iter().any(lacks_keys) {
        return Ok(pending);
    }
    let entries = match StateStore::placeholder().entries(sides.b, PREFIX) {
        // Such a user has recorded nothing either.
        Err(error) if error.kind() == Kind::Forbidden => Vec::new(),
        entries => entries?,
    };
    if entries.is_empty() {
        return Ok(pending);
    }
    let in_b = sides.b.tables()?;
    let mut in_a = None;
    for (entry, text) in entries {
        let recorded: Constraint = parse(&text)?;
        let has_table = |name: &str| in_b.iter().any(|table| table.name == name);
        let at = pairs.iter().position(|pair| pair.b.name == recorded.table);
        if at.is_none() && has_table(&recorded.table) {
            continue;
        }
        pending.entries.push(entry);
        if let Some(at) = at.filter(|at| {
            recorded.has_columns_in(&pairs[*at].a) && recorded.parent().is_none_or(has_table)
        }) {
            pending.due.push(PendingConstraint { at, constraint: recorded });
            continue;
        }
        // A table or a column may have been renamed on both sides.
        let in_a = match &mut in_a {
            Some(tables) => tables,
            None => {
                in_a.insert(sides.a.detailed(pairs.iter().map(|pair| pair.a.clone()).collect())?)
            }
        };
        let renamed = in_a
            .iter()
            .enumerate()
            .filter(|(other, _)| at.is_none_or(|at| at == *other))
            .find_map(|(at, table)| {
                let found =
                    Constraint::all_of(table).into_iter().find(|it| it.name == recorded.name)?;
                Some(PendingConstraint { at, constraint: found.on_table(&pairs[at].b.name) })
            });
        match renamed {
            Some(renamed) => pending.due.push(renamed),
            None => pending.obsolete.push(recorded),
        }
    }
    pending.due.retain(|it| {
        !in_b.iter().any(|table| table.name == it.constraint.table && it.constraint.is_in(table))
    });
    Ok(pending)
}

/// The recorded constraints that B's tables lack, as `table.name`.
pub(crate) fn missing(sides: &mut Sides<'_>, pairs: &[Pair]) -> Result<Vec<String>> {
    let due = pending(sides, pairs)?.due;
    Ok(due.iter().map(|it| format!("{}.{}", it.constraint.table, it.constraint.name)).collect())
}

/// Adds the constraints to tables that are loaded.
pub(crate) fn constrain(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    pending: Pending,
    writing: &mut WriteContext<'_>,
    before_removal: &mut BeforeRemoval<'_>,
) -> Result<()> {
    if pending.is_empty() {
        return Ok(());
    }
    if let Some(PendingConstraint { constraint, .. }) =
        pending.due.first().filter(|_| !sides.b.sends_every_row())
    {
        let what = format!(
            "an interrupted load has left {} without its constraint {}",
            constraint.table, constraint.name
        );
        return Err(Error::invalid(codes::NOT_HERE, what)
            .hint("run the sync once with B's own URL instead of the gateway's"));
    }
    for constraint in &pending.obsolete {
        let statement = constraint.add_statement(sides.b.engine());
        let note = format!(
            "{}: not carried over, because A's table has changed during the load: {statement}",
            constraint.table
        );
        (writing.events)(Event::Note(&note));
    }
    let (foreign, unique): (Vec<_>, Vec<_>) =
        pending.due.iter().partition(|it| it.constraint.kind == ConstraintKind::Foreign);
    let mut builder = Builder { sides, pairs, writing, before_removal };
    for constraint in unique {
        match builder.add(constraint) {
            Err(error) if error.code() == codes::VALUE_TAKEN => {
                while builder.remove_violating(constraint)? {}
                builder.add(constraint)?;
            }
            added => added?,
        }
    }
    builder.add_foreign_keys(&foreign)?;
    let done: Vec<_> = pending.entries.into_iter().map(|entry| (entry, None)).collect();
    StateStore::placeholder().write(sides.b, &Plan::without_table(), &done)
}

struct Builder<'b, 's, 'w, 'f> {
    sides: &'b mut Sides<'s>,
    pairs: &'b [Pair],
    writing: &'b mut WriteContext<'w>,
    before_removal: &'b mut BeforeRemoval<'f>,
}

impl Builder<'_, '_, '_, '_> {
    fn add_foreign_keys(&mut self, keys: &[&PendingConstraint]) -> Result<()> {
        // PostgreSQL checks the rows, and adds all keys or none.
        let statements: Vec<String> =
            keys.iter().map(|it| it.constraint.add_statement(Engine::Postgres)).collect();
        if keys.is_empty()
            || self.sides.b.engine() == Engine::Postgres && self.sides.b.create(&statements).is_ok()
        {
            return Ok(());
        }
        // A removed row can leave orphans in any table, and an existing foreign key would refuse that. MySQL also adds a
        // foreign key without checking the rows.
        let mut has_removed = true;
        while std::mem::take(&mut has_removed) {
            for key in keys {
                has_removed |= self.remove_violating(key)?;
            }
        }
        keys.iter().try_for_each(|key| self.add(key))
    }

    fn add(&mut self, PendingConstraint { constraint, .. }: &PendingConstraint) -> Result<()> {
        self.writing.check_stop()?;
        let statement = constraint.add_statement(self.sides.b.engine());
        self.sides.b.create(std::slice::from_ref(&statement)).map_err(|error| match error.kind() {
            Kind::Invalid => {
                let what = format!("{} is loaded, but B refuses its constraint {}: {}", constraint.table, constraint.name, error.message());
                Error::invalid(error.code(), what).hint(format!("remove the cause in B, and run the same command again; the statement is {statement}"))
            }
            _ => error,
        })
    }

    /// Removes some rows that violate the constraint. Returns whether there were any.
    fn remove_violating(
        &mut self,
        PendingConstraint { at, constraint, .. }: &PendingConstraint,
    ) -> Result<bool> {
        self.writing.check_stop()?;
        let pair = &self.pairs[*at];
        let plan = Plan {
            filter: Some(constraint.violation(self.sides.b.engine())),
            ..pair.plan_b().clone()
        };
        let mut keys = until_sorted(|| first_keys(self.sides.b, &plan))?;
        if keys.is_empty() {
            return Ok(false);
        }
        for keys in keys.chunks(LOOKED_UP) {
            let in_a = rows_of(self.sides.a, pair.plan_a(), keys)?;
            if let Some(key) = keys.iter().find(|key| !in_a.contains_key(*key)) {
                let what = format!(
                    "B's row {} of {} violates {}, and is not in A",
                    show_key(key),
                    pair.name(),
                    constraint.name
                );
                return Err(Error::retry(codes::ENDPOINT_CONFLICT, what)
                    .hint("if another program has written that row, correct or delete it in B"));
            }
        }
        (self.before_removal)(self.sides.b, *at, self.writing)?;
        // Equal rows without a key must go in descending order.
        keys.reverse();
        self.sides.b.apply(&Batch {
            plan: pair.plan_b(),
            puts: &[],
            deletes: &keys,
            state: &[],
        })?;
        let note = format!(
            "{}: {} loaded rows violate {}, and are written again after it is added",
            pair.name(),
            keys.len(),
            constraint.name
        );
        (self.writing.events)(Event::Note(&note));
        Ok(true)
    }
}

fn first_keys(b: &mut dyn Endpoint, plan: &Plan) -> Result<Vec<Key>> {
    let mut keys = Vec::new();
    reached_end(b.read(plan, &[Range::ALL], &mut |key, _| {
        keys.push(key.to_vec());
        if keys.len() < MAX_REMOVED { Ok(()) } else { Err(stop_reading()) }
    }))?;
    Ok(keys)
}
