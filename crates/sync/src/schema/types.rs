//! Chooses the types of new columns that depend on A's values or on A's application.

use std::collections::HashMap;
use std::net::IpAddr;

use syncline_base::change::quoted;
use syncline_base::error::Result;

use crate::endpoint::canon::form;
use crate::endpoint::ddl::{django, is_text_in_sqlite, parent_of, quoted_name};
use crate::endpoint::exact::is_whole;
use crate::endpoint::texts::each_text;
use crate::endpoint::{Column, Endpoint, Engine, Plan, Table, Type};
use crate::pair::Pair;
use crate::sides::Sides;

/// Changes the descriptions of A's tables for their copies. Returns notes for the user.
pub(super) fn adapt(sides: &mut Sides<'_>, tables: &mut [Table]) -> Result<Vec<String>> {
    let (from, to) = (sides.a.engine(), sides.b.engine());
    if to == Engine::Sqlite && from != to {
        for table in tables.iter_mut() {
            let wide = table.columns.iter_mut().filter(|it| is_text_in_sqlite(it));
            for column in wide {
                narrow(sides.a, &table.name, column)?;
            }
        }
    }
    if to == Engine::Sqlite && from == to {
        // A column without a type converts no value, whatever it holds today.
        let columns = tables.iter_mut().flat_map(|table| &mut table.columns);
        columns.filter(|it| it.declared.is_empty()).for_each(|it| it.kind = Type::Stored);
    }
    // The tables that sites share are not the application's own.
    let known = if sides.b.site().is_none() { sides.a.tables()? } else { Vec::new() };
    if known.iter().all(|table| table.name != django::MIGRATIONS) {
        return Ok(Vec::new());
    }
    if sides.a.needs_old_forms() || sides.b.needs_old_forms() {
        let note = "a gateway or node of 0.5.0 does not know Django's types; upgrade it before --create, or let Django migrate B";
        return Ok(Vec::from_iter((from != to).then(|| note.to_owned())));
    }
    let mut notes = convert_chars(sides, &known, tables)?;
    notes.extend(django::adapt(tables, from, to));
    Ok(notes)
}

/// Gives Django's `char(32)` and `char(39)` the types that it uses in B, if A's values are of those types.
fn convert_chars(
    sides: &mut Sides<'_>,
    known: &[Table],
    tables: &mut [Table],
) -> Result<Vec<String>> {
    let (from, to) = (sides.a.engine(), sides.b.engine());
    let (mut converted, mut kept, mut verdicts) = (Vec::new(), Vec::new(), HashMap::new());
    for table in tables.iter_mut().filter(|_| from != Engine::Postgres) {
        for column in table.columns.iter_mut().filter(|it| it.declared.starts_with("char(")) {
            let mut typed = column.clone();
            (typed.kind, typed.declared) = match column.size {
                Some(32) => (Type::Uuid, String::new()),
                Some(39) if to == Engine::Postgres => (column.kind, "inet".into()),
                _ => continue,
            };
            // MySQL and MariaDB are one engine here, but only MariaDB has a type for UUIDs.
            let has_type = |end: &dyn Endpoint| -> Result<bool> {
                Ok(!end.add_column_statement(&table.name, &typed)?.contains("CHAR(32)"))
            };
            if !has_type(sides.b)? || from == to && has_type(sides.a)? {
                continue;
            }
            let (parent, key) =
                referred(known, &table.name, &column.name).unwrap_or((&table.name, column));
            let name = (parent.to_owned(), key.name.clone());
            let is_meant = match verdicts.get(&name) {
                Some(verdict) => *verdict,
                None => has_values_of(typed.kind, sides.a, parent, key)?,
            };
            verdicts.insert(name, is_meant);
            let names = if is_meant { &mut converted } else { &mut kept };
            names.push(format!("{}.{}", table.name, column.name));
            if is_meant {
                *column = typed;
            }
        }
    }
    let notes = [
        (converted, "taken for Django's UUIDField or GenericIPAddressField, and converted"),
        (kept, "left as text, since A's values do not look like UUIDs or IP addresses"),
    ];
    let notes = notes.into_iter().filter(|(names, _)| !names.is_empty());
    Ok(notes.map(|(names, what)| format!("{what}: {}", names.join(", "))).collect())
}

/// The column at the end of a chain of foreign keys. All columns of the chain need the same type.
fn referred<'t>(known: &'t [Table], table: &str, column: &str) -> Option<(&'t str, &'t Column)> {
    let table = known.iter().find(|it| it.name == table)?;
    let chain = std::iter::successors(Some((table, table.column(column)?)), |(table, column)| {
        let key = table.foreign_keys.iter().find(|key| key.columns == [&*column.name])?;
        let parent = parent_of(key, known, &[])?;
        Some((parent, parent.column(key.parent_columns.first().or(parent.key.first())?)?))
    });
    chain.take(known.len() + 1).last().map(|(table, column)| (&*table.name, column))
}

/// Whether the values are UUIDs, or else IP addresses. An MD5 sum has a UUID's version and variant in one case of eight,
/// while an application may have a few UUIDs without them.
fn has_values_of(kind: Type, a: &mut dyn Endpoint, table: &str, column: &Column) -> Result<bool> {
    let (mut fits, mut lead) = (true, 0_i64);
    let plan = Plan::of_column(table, column, Type::Text { padded: false }, None);
    let is_readable = each_text(a, plan, |text| match (kind, form::uuid_bytes(text)) {
        (Type::Uuid, Some(id)) if matches!((id[6] >> 4, id[8] >> 6), (1..=8, 2)) => lead += 1,
        (Type::Uuid, Some(id)) => lead -= i64::from(id[..8] != [0; 8]) * 2,
        (Type::Uuid, None) => fits = false,
        _ => fits &= text.parse::<IpAddr>().is_ok(),
    })?;
    Ok(is_readable && fits && lead >= 0)
}

/// Makes a wide decimal one of SQLite's numbers, if those can store all its values.
fn narrow(a: &mut dyn Endpoint, table: &str, column: &mut Column) -> Result<()> {
    // Any other value has at most 15 digits.
    let name = quoted_name(&column.name, a.engine());
    let is_long = format!("abs({name}) >= 1000000000 OR {name} <> round({name}, 6)");
    let plan = Plan::of_column(table, column, Type::Decimal { exact: true }, Some(is_long));
    let mut fits = true;
    let is_readable = each_text(a, plan, |digits| {
        fits &= digits.parse::<i64>().is_ok() || !is_whole(column) && form::is_double(digits);
    })?;
    if is_readable && fits && is_whole(column) {
        column.kind = Type::Integer;
    } else if is_readable && fits {
        column.kind = Type::Decimal { exact: false };
        column.declared = match column.size.zip(column.scale) {
            Some((size, scale)) => format!("DECIMAL({size},{scale})"),
            None => "NUMERIC".into(),
        };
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
