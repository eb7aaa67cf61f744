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

/// What is known of two databases as a whole.
#[derive(Clone, Copy)]
pub(crate) struct Conventions {
    /// A side is a gateway or node of 0.5.0, which knows neither [`Type::ANY_DIGITS`] nor Python's spelling.
    pub has_old_forms: bool,
    pub is_django: bool,
}

/// Adds spellings to the types that `refine` has chosen. Each value that could arrive without them keeps its canonical
/// form, so the pair keeps its slot.
pub(crate) fn add_spellings(
    agreement: &mut Agreement,
    a: Sided<'_>,
    b: Sided<'_>,
    conventions: Conventions,
) {
    let key = agreement.a.key;
    for (at, (of_a, of_b)) in
        agreement.a.columns.iter_mut().zip(&mut agreement.b.columns).enumerate()
    {
        let own = a.1.column(&of_a.name).expect("the plan has A's columns");
        let copy = b.1.column(&of_b.name).expect("the plan has B's columns");
        let sides = [(a.0, own), (b.0, copy)];
        // Two columns of text keep every digit. Only SQLite's timestamps are checked for keys that would collide.
        let has_one_text = holds_text(sides[0]) != holds_text(sides[1]);
        let is_checked =
            [a.0, b.0].contains(&Engine::Sqlite) && !matches!(of_a.agreed, Type::Time { .. });
        match &mut of_a.agreed {
            Type::Timestamp { digits } | Type::Timestamptz { digits } | Type::Time { digits }
                if has_one_text && !conventions.has_old_forms && (at >= key || is_checked) =>
            {
                *digits = Type::ANY_DIGITS;
            }
            Type::Document { is_python, .. } => {
                *is_python = conventions.is_django && !conventions.has_old_forms
            }
            // MySQL returns a CHAR without padding. PostgreSQL can use a varchar's index only if padding counts.
            Type::Text { padded }
                if [a.0, b.0] == [Engine::Mysql, Engine::Postgres]
                    && copy.kind == (Type::Text { padded: false }) =>
            {
                *padded = false;
            }
            _ => {}
        }
        of_b.agreed = of_a.agreed;
    }
}

/// Whether the column stores a time as the application has spelled it.
pub(crate) fn holds_text((engine, column): (Engine, &Column)) -> bool {
    engine == Engine::Sqlite || matches!(column.kind, Type::Text { .. })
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
            let keeps_scale = to != Engine::Mysql || copy.declared != "json";
            Type::Document { keeps_scale, is_python: false }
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

pub(crate) fn is_whole(column: &Column) -> bool {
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
