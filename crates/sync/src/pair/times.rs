//! Looks for the times that a server's column cannot take as they are stored.
//!
//! A canonical row no longer shows what its times have lost, so each column costs a question of its own. The conditions
//! call no functions, which a gateway with a list of tables would refuse.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Instant;

use syncline_base::change::{Value, quoted};
use syncline_base::error::{Kind, Result};

use super::Pair;
use crate::endpoint::ddl::quoted_name;
use crate::endpoint::texts::each_text;
use crate::endpoint::{Column, Endpoint, Engine, Plan, Type, canon, exact};
use crate::event::{Event, Events};
use crate::sides::Sides;

/// A fraction of a second with a digit beyond the sixth.
const TOO_FINE: &str = ":[0-9]{2}[.][0-9]{6}0*[1-9]";
/// The pause before a process checks a table again, as a multiple of the check's duration.
const PAUSE_PER_CHECK: u32 = 1_000;

/// What a round has read of a table.
#[derive(Clone, Copy)]
pub(crate) enum Seen<'k> {
    BothSides,
    /// Changes of A, from this version on if they have one.
    Changes(Option<&'k [u8]>),
}

#[derive(Default)]
pub(crate) struct TimeChecks {
    /// The columns whose times lose digits, as `table.column`.
    truncated: BTreeSet<String>,
    paused_until: HashMap<String, Instant>,
    /// The tables that were searched for times that are numbers.
    explained: HashSet<String>,
}

impl TimeChecks {
    pub fn truncated(&self) -> Vec<String> {
        self.truncated.iter().cloned().collect()
    }

    pub fn end_pauses(&mut self) {
        self.paused_until.clear();
    }

    /// Looks for further columns that lose digits, and names them in a note.
    pub fn check(
        &mut self,
        sides: &mut Sides<'_>,
        pair: &Pair,
        seen: Seen<'_>,
        events: &mut Events<'_>,
    ) -> Result<()> {
        let began = Instant::now();
        if self.paused_until.get(pair.name()).is_some_and(|until| began < *until) {
            return Ok(());
        }
        let mut found = Vec::new();
        for (own, copy) in times(pair) {
            let name = format!("{}.{}", pair.name(), own.name);
            let is_too_fine = match (exact::holds_text((sides.a.engine(), own)), seen) {
                _ if self.truncated.contains(&name) => false,
                (true, Seen::BothSides) => has_finer_times(sides.a, pair.plan_a(), own, None)?,
                (true, Seen::Changes(since)) => {
                    has_finer_times(sides.a, pair.plan_a(), own, since)?
                }
                (false, Seen::BothSides) if sides.b.site().is_none() => {
                    has_finer_times(sides.b, pair.plan_b(), copy, None)?
                }
                // Our own writes have no such digits.
                (false, _) => false,
            };
            found.extend(is_too_fine.then_some(name));
        }
        if !found.is_empty() {
            let names = found.join(", ");
            events(Event::Note(&format!(
                "digits of a second beyond the sixth are dropped in {names}"
            )));
        }
        self.truncated.extend(found);
        self.paused_until.insert(pair.name().to_owned(), began + began.elapsed() * PAUSE_PER_CHECK);
        Ok(())
    }

    /// Names the times that are numbers, once, in a table whose rows B refuses.
    pub fn explain(
        &mut self,
        a: &mut dyn Endpoint,
        pair: &Pair,
        events: &mut Events<'_>,
    ) -> Result<()> {
        if a.engine() == Engine::Sqlite && self.explained.insert(pair.name().to_owned()) {
            for (own, _) in times(pair) {
                unix_time_note(a, pair.name(), own)?.inspect(|it| events(Event::Note(it)));
            }
        }
        Ok(())
    }
}

/// The columns of A and B whose times may lose digits.
fn times(pair: &Pair) -> impl Iterator<Item = (&Column, &Column)> {
    let columns = pair.plan_a().columns.iter().zip(&pair.plan_b().columns);
    columns
        .filter(|(of_a, _)| of_a.agreed.truncates())
        .filter_map(|(of_a, of_b)| pair.a.column(&of_a.name).zip(pair.b.column(&of_b.name)))
}

fn has_finer_times(
    end: &mut dyn Endpoint,
    plan: &Plan,
    column: &Column,
    since: Option<&[u8]>,
) -> Result<bool> {
    let name = quoted_name(&column.name, end.engine());
    let filter = Some(match end.engine() {
        Engine::Postgres => format!("{name} SIMILAR TO '%{TOO_FINE}%'"),
        Engine::Mysql | Engine::Sqlite => {
            format!("{name} LIKE '%:__._______%' AND {name} REGEXP '{TOO_FINE}'")
        }
    });
    let texts = Plan::of_column(&plan.table, column, Type::Text { padded: false }, filter.clone());
    let mut is_found = false;
    let asked = match since.filter(|_| plan.version.is_some()) {
        None => highest(end, &texts).map(|time| is_found = time.is_some()),
        since => end.since(&Plan { filter, ..plan.clone() }, since, false, &mut |_, _| {
            is_found = true;
            Ok(())
        }),
    };
    match asked {
        // Such a gateway also refuses MySQL's quoted names.
        Err(error) if error.kind() == Kind::Forbidden => {
            each_text(end, texts, |time| is_found |= canon::has_finer_digits(time))?;
        }
        // The table may be gone, which must not stop the other tables.
        Err(error) if error.kind() == Kind::Invalid => {}
        asked => asked?,
    }
    Ok(is_found)
}

/// The statement that converts a column's numbers, whose size suggests their unit.
fn unix_time_note(a: &mut dyn Endpoint, table: &str, column: &Column) -> Result<Option<String>> {
    let name = quoted(&column.name);
    // Numbers sort before all texts.
    let numbers = Plan::of_column(table, column, Type::Stored, Some(format!("{name} < ''")));
    let latest = match highest(a, &numbers) {
        Ok(Some(Value::Integer(number))) => number as f64,
        Ok(Some(Value::Real(number))) => number,
        Err(error) if !matches!(error.kind(), Kind::Invalid | Kind::Forbidden) => {
            return Err(error);
        }
        _ => return Ok(None),
    };
    let (unit, time) = match latest {
        1e6..1e7 => ("Julian days", name.clone()),
        ..1e11 => ("seconds since 1970", format!("{name}, 'unixepoch'")),
        ..1e14 => ("milliseconds since 1970", format!("{name} / 1000.0, 'unixepoch'")),
        _ => return Ok(None),
    };
    Ok(Some(format!(
        "{table}.{} has numbers, which are no times to B; if they are {unit}, run this in A, or in a copy if \
         your application still reads them: UPDATE {} SET {name} = strftime('%Y-%m-%d %H:%M:%f', {time}) WHERE typeof({name}) IN ('integer', 'real')",
        column.name,
        quoted(table)
    )))
}

fn highest(end: &mut dyn Endpoint, plan: &Plan) -> Result<Option<Value>> {
    let newest = end.newest(&Plan { version: Some(0), ..plan.clone() })?;
    newest.map_or(Ok(None), |key| Ok(canon::decode_key(&key)?.pop()))
}
