//! Makes an agreement as exact as B can store values, and puts numeric keys into numeric order.
//!
//! Rows are written in the form in which they are compared. So whatever that form drops, B loses: 10.50 would arrive as
//! 10.5. The pair's slot changes with its types, which restarts the table's comparison.

use super::agree::{Agreement, Sided};
use super::{Column, Engine, Type};

pub(crate) fn refine(agreement: &mut Agreement, a: Sided<'_>, b: Sided<'_>) {
    let (key, version) = (agreement.a.key, agreement.a.version);
    let columns = agreement.a.columns.iter_mut().zip(&mut agreement.b.columns);
    for (at, (of_a, of_b)) in columns.enumerate().filter(|(at, _)| Some(*at) != version) {
        let own = a.1.column(&of_a.name).expect("the plan has A's columns");
        let copy = b.1.column(&of_b.name).expect("the plan has B's columns");
        of_a.agreed = exact_type(of_a.agreed, (a.0, own), (b.0, copy), at < key);
        of_b.agreed = of_a.agreed;
    }
}

fn exact_type(agreed: Type, a: (Engine, &Column), b: (Engine, &Column), is_key: bool) -> Type {
    let ((from, own), (to, copy)) = (a, b);
    let is_verbatim =
        [from, to] == [Engine::Postgres; 2] && own.declared == copy.declared && !is_key;
    let are_numbers =
        [own, copy].iter().all(|it| matches!(it.kind, Type::Integer | Type::Decimal { .. }));
    match agreed {
        Type::Json | Type::Real { .. } if is_verbatim => Type::Stored,
        Type::Text { padded: true } if is_verbatim && own.size.is_none() => Type::Stored,
        Type::Json => {
            Type::Document { keeps_scale: to != Engine::Mysql || copy.declared != "json" }
        }
        // SQLite finds a key only by its spelling.
        Type::Decimal { .. } | Type::Fixed { .. }
            if prints_scale(a) && keeps_any_scale(b) && !(is_key && to == Engine::Sqlite) =>
        {
            Type::Number { keeps_scale: true }
        }
        // A column that refers to a key must have the key's type.
        Type::Decimal { .. } if are_numbers && (is_key || is_whole(own)) => {
            Type::Number { keeps_scale: false }
        }
        _ => agreed,
    }
}

fn is_whole(column: &Column) -> bool {
    column.kind == Type::Integer || column.size.is_some() && column.scale.unwrap_or(0) == 0
}

/// Whether the column's values can end with zeros after the point.
fn prints_scale((engine, column): (Engine, &Column)) -> bool {
    let is_fraction = matches!(column.kind, Type::Decimal { .. }) && !is_whole(column);
    is_fraction && (engine != Engine::Sqlite || keeps_any_scale((engine, column)))
}

fn keeps_any_scale((engine, column): (Engine, &Column)) -> bool {
    match engine {
        Engine::Postgres => matches!(column.kind, Type::Decimal { .. }) && column.size.is_none(),
        Engine::Sqlite => column.declared.eq_ignore_ascii_case("TEXT DECIMAL"),
        Engine::Mysql => false,
    }
}
