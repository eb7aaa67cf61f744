//! Moves A's counters to B, so that B does not give out the id of a deleted row again.
//!
//! A counter of B takes over from a counter of A if both fill the same column, or if both are sequences of the same name.
//! No counter moves back, and none is created. A counter that only fills tables outside the sync is left alone.

use std::collections::HashMap;

use serde::Serialize;
use syncline_base::codes;
use syncline_base::error::{Kind, Result};

use crate::contention::is_contention;
use crate::endpoint::ddl::table_name;
use crate::endpoint::{Counter, Endpoint, Engine};
use crate::event::Event;
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::sides::Sides;

/// A counter of B after the cut-over.
#[derive(Debug, Serialize)]
pub struct MovedCounter {
    pub name: String,
    pub next: i128,
}

#[derive(Default)]
pub(crate) struct CounterMoves {
    /// A's counters that have a successor.
    sources: Vec<Counter>,
    /// B's counters, each with the value that it must reach.
    targets: Vec<Counter>,
    pub warnings: Vec<String>,
    /// Why B might hand out a number that A has used.
    pub problems: Vec<String>,
}

/// B's name for each synced table of A.
type TableNames<'a> = HashMap<&'a str, &'a str>;

fn table_names(pairs: &[Pair]) -> TableNames<'_> {
    pairs.iter().map(|pair| (pair.a.name.as_str(), pair.b.name.as_str())).collect()
}

impl CounterMoves {
    pub fn new(in_a: &[Counter], in_b: &[Counter], pairs: &[Pair]) -> CounterMoves {
        let tables = table_names(pairs);
        let mut moves = CounterMoves::default();
        for source in in_a.iter().filter(|counter| is_in_scope(counter, &tables)) {
            let successors = successors(source, in_b, &tables);
            if successors.is_empty() {
                moves.warnings.push(without_successor(source));
                continue;
            }
            moves.sources.push(source.clone());
            for successor in successors {
                moves.add(source, successor);
            }
        }
        moves
    }

    pub fn for_site(in_a: &[Counter], pairs: &[Pair]) -> CounterMoves {
        let tables = table_names(pairs);
        let mut moves = CounterMoves::default();
        if in_a.iter().any(|counter| is_in_scope(counter, &tables)) {
            moves
                .warnings
                .push("no counter was moved, because all sites share B's counters".into());
        }
        moves
    }

    fn add(&mut self, source: &Counter, successor: &Counter) {
        let name = &successor.name;
        let Some(wanted) = source.next else {
            return self.problems.push(missing_right("A", "SELECT", &source.name));
        };
        let Some(current) = successor.next else {
            return self.problems.push(missing_right("B", "SELECT, UPDATE", name));
        };
        if source.step.signum() != successor.step.signum() {
            return self.problems.push(format!("{name} counts in opposite directions in A and B; alter B's sequence, or remove the counter from B's column"));
        }
        let next = match source.step == successor.step {
            true => wanted,
            false => first_in_series(current, successor.step, wanted),
        };
        match self.targets.iter_mut().find(|target| target.name == *name) {
            Some(target) if target.has_reached(next) => {}
            Some(target) => target.next = Some(next),
            None => self.targets.push(Counter { next: Some(next), ..successor.clone() }),
        }
    }

    /// Advances B's counters and reads them back. A counter that stays behind becomes a problem.
    pub fn apply(&mut self, b: &mut dyn Endpoint) -> Result<Vec<MovedCounter>> {
        let mut moved = Vec::new();
        if self.targets.is_empty() {
            return Ok(moved);
        }
        b.advance_counters(&self.targets)?;
        let in_b = b.counters()?;
        for Counter { name, next, .. } in &self.targets {
            let wanted = next.expect("every target has a value");
            let reached = in_b.iter().find(|it| it.name == *name && it.has_reached(wanted));
            match reached.and_then(|counter| counter.next) {
                Some(next) => moved.push(MovedCounter { name: name.clone(), next }),
                None => self.problems.push(format!(
                    "the counter {name} in B cannot be set to {wanted}; check its range, and that the user may UPDATE it"
                )),
            }
        }
        Ok(moved)
    }

    /// A moved counter that has changed in A since. Taking a number leaves no row in the log.
    pub fn used_since(&self, now: &[Counter]) -> Option<&str> {
        self.sources.iter().find(|source| !now.contains(source)).map(|source| source.name.as_str())
    }
}

/// The counters that fill synced columns of A. Call it before the snapshot, so that the rows have most of their numbers.
pub(crate) fn read(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    writing: &mut WriteContext<'_>,
) -> Result<Vec<Counter>> {
    // All sites share B's counters.
    if writing.options.dry_run || sides.b.site().is_some() {
        return Ok(Vec::new());
    }
    let tables = table_names(pairs);
    let mut counters = unless_refused(sides.a.counters(), writing)?;
    counters.retain(|counter| !counter.columns.is_empty() && is_in_scope(counter, &tables));
    Ok(counters)
}

/// After the writes: advances those of B's counters that are behind the ones that were [`read`].
pub(crate) fn catch_up(
    b: &mut dyn Endpoint,
    in_a: Vec<Counter>,
    pairs: &[Pair],
    writing: &mut WriteContext<'_>,
) -> Result<()> {
    if in_a.is_empty() || in_a == writing.memory.counters {
        return Ok(());
    }
    let mut advance = || {
        let (in_b, tables) = (b.counters()?, table_names(pairs));
        let mut moves = CounterMoves::default();
        for source in &in_a {
            successors(source, &in_b, &tables).iter().for_each(|it| moves.add(source, it));
        }
        let is_reached = |target: &Counter| {
            let next = target.next.expect("every target has a value");
            in_b.iter().any(|it| it.name == target.name && it.has_reached(next))
        };
        moves.targets.retain(|target| !is_reached(target));
        moves.apply(b)?;
        Ok(moves.problems)
    };
    match advance() {
        // The next round tries again.
        Err(error) if is_contention(&error) && writing.options.pause_tables => return Ok(()),
        problems => unless_refused(problems, writing)?.iter().for_each(|it| warn(it, writing)),
    }
    writing.memory.counters = in_a;
    Ok(())
}

/// The rows are worth having even if the user may not read or move the counters.
fn unless_refused<T: Default>(result: Result<T>, writing: &mut WriteContext<'_>) -> Result<T> {
    match result {
        Err(error) if error.code() == codes::NOT_HERE => Ok(T::default()),
        Err(error) if matches!(error.kind(), Kind::Forbidden | Kind::Invalid) => {
            warn(error.message(), writing);
            Ok(T::default())
        }
        result => result,
    }
}

fn warn(problem: &str, writing: &mut WriteContext<'_>) {
    let note = format!("warning: B may give out the id of a deleted row again: {problem}");
    (writing.events)(Event::Note(&note));
}

fn is_in_scope(counter: &Counter, tables: &TableNames<'_>) -> bool {
    counter.columns.is_empty()
        || counter.columns.iter().any(|(table, _)| tables.contains_key(table.as_str()))
}

fn successors<'b>(
    source: &Counter,
    in_b: &'b [Counter],
    tables: &TableNames<'_>,
) -> Vec<&'b Counter> {
    let columns: Vec<(&str, &String)> = source
        .columns
        .iter()
        .filter_map(|(table, column)| Some((*tables.get(table.as_str())?, column)))
        .collect();
    let is_filled = |(table, column): &(String, String)| {
        columns.iter().any(|own| own.0 == table && own.1.eq_ignore_ascii_case(column))
    };
    let takes_over = |counter: &&Counter| {
        let is_namesake = source.is_sequence && counter.is_sequence && source.name == counter.name;
        is_namesake || counter.columns.iter().any(is_filled)
    };
    in_b.iter().filter(takes_over).collect()
}

/// The first number from `wanted` on that is a whole number of steps from `current`. B may use only odd numbers, say.
fn first_in_series(current: i128, step: i64, wanted: i128) -> i128 {
    let direction = i128::from(step.signum());
    wanted + direction * ((current - wanted) * direction).rem_euclid(i128::from(step))
}

fn without_successor(source: &Counter) -> String {
    let what = match source.columns.first() {
        Some((table, column)) => format!("counter for {table}.{column}"),
        None => format!("sequence {}", source.name),
    };
    let start = source.next.map_or("A's next value".to_owned(), |next| next.to_string());
    format!("B has no {what}; if your application needs one, create it to start at {start}")
}

/// Only PostgreSQL lists a counter that the user may not read.
fn missing_right(side: &str, rights: &str, sequence: &str) -> String {
    let sequence = table_name(sequence, Engine::Postgres);
    format!("in {side}, run GRANT {rights} ON SEQUENCE {sequence} TO the user in the URL")
}
