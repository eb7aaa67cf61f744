//! Looks for the times that a server's column cannot take as they are stored. Each question scans a table.

use syncline_base::change::{Value, quoted};
use syncline_base::error::{Kind, Result};

use super::Pair;
use crate::endpoint::ddl::quoted_name;
use crate::endpoint::{Column, Endpoint, Engine, Plan, Type, canon, exact};
use crate::event::{Event, Events};
use crate::sides::Sides;

/// A fraction of a second with a digit beyond the sixth.
const TOO_FINE: &str = "':[0-9]{2}[.][0-9]{6}0*[1-9]'";

/// Returns the columns whose times lose digits, as `table.column`. Notes name them, and times that are numbers.
pub(crate) fn check(
    sides: &mut Sides<'_>,
    pairs: &[Pair],
    events: &mut Events<'_>,
) -> Result<Vec<String>> {
    let mut truncated = Vec::new();
    for pair in pairs {
        for (of_a, of_b) in pair.plan_a().columns.iter().zip(&pair.plan_b().columns) {
            if of_a.agreed.digits() != Some(Type::ANY_DIGITS) {
                continue;
            }
            let own = pair.a.column(&of_a.name).expect("the plan has A's columns");
            let copy = pair.b.column(&of_b.name).expect("the plan has B's columns");
            if sides.a.engine() == Engine::Sqlite {
                unix_time_note(sides.a, pair.name(), own)?.inspect(|it| events(Event::Note(it)));
            }
            let is_too_fine = match exact::holds_text((sides.a.engine(), own)) {
                true => has_finer_times(sides.a, pair.name(), own)?,
                false => sides.b.site().is_none() && has_finer_times(sides.b, &pair.b.name, copy)?,
            };
            if is_too_fine {
                truncated.push(format!("{}.{}", pair.name(), own.name));
            }
        }
    }
    if !truncated.is_empty() {
        let names = truncated.join(", ");
        events(Event::Note(&format!("digits of a second beyond the sixth are dropped in {names}")));
    }
    Ok(truncated)
}

fn has_finer_times(end: &mut dyn Endpoint, table: &str, column: &Column) -> Result<bool> {
    let name = quoted_name(&column.name, end.engine());
    let condition = match end.engine() {
        Engine::Postgres => format!("{name}::text ~ {TOO_FINE}"),
        Engine::Mysql => format!("{name} REGEXP {TOO_FINE}"),
        Engine::Sqlite => {
            format!("typeof({name}) = 'text' AND length({name}) > 15 AND {name} REGEXP {TOO_FINE}")
        }
    };
    let plan = Plan::of_column(table, column, Type::Text { padded: false }, condition);
    Ok(highest(end, plan)?.is_some())
}

/// The statement that converts a column's numbers, whose size suggests their unit.
fn unix_time_note(a: &mut dyn Endpoint, table: &str, column: &Column) -> Result<Option<String>> {
    let name = quoted(&column.name);
    let is_number = format!("typeof({name}) IN ('integer', 'real')");
    let latest = match highest(a, Plan::of_column(table, column, Type::Stored, is_number.clone()))?
    {
        Some(Value::Integer(number)) => number as f64,
        Some(Value::Real(number)) => number,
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
         your application still reads them: UPDATE {} SET {name} = strftime('%Y-%m-%d %H:%M:%f', {time}) WHERE {is_number}",
        column.name,
        quoted(table)
    )))
}

/// `None` also if the endpoint refuses the question, which must not stop the rows.
fn highest(end: &mut dyn Endpoint, plan: Plan) -> Result<Option<Value>> {
    match end.newest(&Plan { version: Some(0), ..plan }) {
        Ok(Some(key)) => Ok(canon::decode_key(&key)?.pop()),
        Err(error) if !matches!(error.kind(), Kind::Invalid | Kind::Forbidden) => Err(error),
        _ => Ok(None),
    }
}
