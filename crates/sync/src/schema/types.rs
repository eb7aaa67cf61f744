//! Chooses the types of new columns that depend on A's values or on A's application.

use syncline_base::change::{Value, quoted};
use syncline_base::error::{Kind, Result};

use crate::endpoint::canon::form;
use crate::endpoint::ddl::{django, is_text_in_sqlite, quoted_name};
use crate::endpoint::exact::is_whole;
use crate::endpoint::{Column, Endpoint, Engine, Plan, Range, Table, Type};
use crate::pair::Pair;
use crate::sides::Sides;

/// Changes the descriptions of A's tables for their copies. Returns a note for the user, if there is one.
pub(super) fn adapt(sides: &mut Sides<'_>, tables: &mut [Table]) -> Result<Option<String>> {
    let (from, to) = (sides.a.engine(), sides.b.engine());
    if to == Engine::Sqlite && from != to {
        for table in tables.iter_mut() {
            let wide = table.columns.iter_mut().filter(|it| is_text_in_sqlite(it));
            for column in wide {
                narrow(sides.a, &table.name, column)?;
            }
        }
    }
    // The tables that sites share are not the application's own.
    let is_django = sides.b.site().is_none()
        && sides.a.tables()?.iter().any(|table| table.name == django::MIGRATIONS);
    Ok(if is_django { django::adapt(tables, from, to) } else { None })
}

/// Makes a wide decimal one of SQLite's numbers, if those can store all its values.
fn narrow(a: &mut dyn Endpoint, table: &str, column: &mut Column) -> Result<()> {
    // Any other value has at most 15 digits.
    let name = quoted_name(&column.name, a.engine());
    let is_long = format!("abs({name}) >= 1000000000 OR {name} <> round({name}, 6)");
    let plan = Plan::of_column(table, column, Type::Decimal { exact: true }, is_long);
    let mut fits = true;
    let read = a.read(&plan, &[Range::ALL], &mut |_, row| {
        if let [Value::Text(digits)] = &plan.values(row)?[..] {
            fits &= digits.parse::<i64>().is_ok() || !is_whole(column) && form::is_double(digits);
        }
        Ok(())
    });
    match read {
        // With --columns, the user may lack the right to read this one.
        Err(error) if error.kind() == Kind::Forbidden => {}
        Err(error) => return Err(error),
        Ok(()) if !fits => {}
        Ok(()) if is_whole(column) => column.kind = Type::Integer,
        Ok(()) => {
            column.kind = Type::Decimal { exact: false };
            column.declared = match column.size.zip(column.scale) {
                Some((size, scale)) => format!("DECIMAL({size},{scale})"),
                None => "NUMERIC".into(),
            };
        }
    }
    Ok(())
}

/// A warning if `--create`, now or earlier, has made text of a server's numbers.
pub(super) fn text_warning(pair: &Pair, sides: &Sides<'_>) -> Option<String> {
    let columns = pair.plan_b().columns.iter().filter(|it| it.declared == "TEXT DECIMAL");
    let names = Vec::from_iter(columns.map(|it| &*it.name));
    let first = quoted(names.first().filter(|_| sides.a.engine() != Engine::Sqlite)?);
    let change = match sides.b.site() {
        Some(_) => "rebuild B's table with the type NUMERIC",
        None => "drop B's table and sync with --create again",
    };
    Some(format!(
        "{}: B stores the numbers of {} as text, so comparisons, ORDER BY and max put 9.5 above 100; \
         query CAST({first} AS NUMERIC), or, if all values are 64-bit integers or have at most 15 digits, {change}",
        pair.name(),
        names.join(", ")
    ))
}
