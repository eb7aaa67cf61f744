//! Agreement: which columns of two tables are compared, and as what.
//!
//! Two values are equal if either column would give back what the other one has. So the agreed type is one in which
//! both can be written whole, and never one that cuts: of `timestamp(6)` and `datetime` it is the former, and a
//! fraction of a second is a difference, which the narrower column cannot take.
//!
//! ```text
//!             SQLite            PostgreSQL          MySQL              agreed
//!             INTEGER           bigint              bigint             integer
//!             TEXT              timestamptz         timestamp(6)       timestamptz
//!             DATE              timestamp           datetime(3)        timestamp
//!             NUMERIC(30,10)    numeric(30,10)                         decimal, doubles with 10 digits behind the point
//!             TEXT              numeric             decimal(10,2)      text: 1.10 is not 1.1
//!             JSON              json                MariaDB's json     text, as it was written
//!             JSON              jsonb               MySQL's json       a document
//! ```
//!
//! What a column holds decides, not its name: SQLite keeps timestamps in a DATE, doubles in a DECIMAL, and the text of
//! a document. `docs/reference/sync.md` has the table for users.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::table::{Column, OldForm, Table, Type, is_meant, paired_names};
use super::{Engine, Plan, PlannedColumn};

/// The user's options for one table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wishes {
    /// Only these columns (and the key); none: all that both have.
    pub columns: Option<Vec<String>>,
    /// Only rows for which this SQL condition holds, on both sides.
    pub filter: Option<String>,
    /// The column that says how new a row is.
    pub version: Option<String>,
}

/// Two plans that belong together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agreement {
    /// How to read A.
    pub a: Plan,
    /// How to read B.
    pub b: Plan,
    /// Columns that only A has.
    pub only_a: Vec<String>,
    /// Columns that only B has.
    pub only_b: Vec<String>,
}

/// One side of a comparison.
pub type Sided<'a> = (Engine, &'a Table);

/// Agrees on how to compare two tables. Columns are paired by name, and then by names that differ in case only.
pub fn agree(a: Sided<'_>, b: Sided<'_>, wishes: &Wishes) -> Result<Agreement> {
    let Paired { mut pairs, mut only_a, mut only_b } = paired(a.1, b.1);
    let key = common_key(a.1, b.1, &pairs);
    if wishes.columns.is_some() {
        // Unselected columns do not count as missing.
        only_a.retain(|name| wanted(wishes, a.1, name));
        only_b.retain(|name| wanted(wishes, b.1, name));
    }
    let place = |name: &str| key.iter().position(|k| k == name);
    pairs.retain(|(column, _)| place(&column.name).is_some() || wanted(wishes, a.1, &column.name));
    if let Some(missing) = unknown_column(a.1, wishes) {
        return Err(no_such_column(a.1, &missing));
    }
    pairs.sort_by_key(|(column, _)| place(&column.name).unwrap_or(usize::MAX));
    let same_engine = a.0 == b.0;
    let mut plans = [a, b].map(|(_, table)| Plan {
        table: table.name.clone(),
        columns: Vec::with_capacity(pairs.len()),
        key: key.len(),
        version: None,
        filter: wishes.filter.clone(),
        site: None,
    });
    for (x, y) in &pairs {
        let agreed = match same_engine && a.0 == Engine::Sqlite {
            true => Type::Stored,
            false => agree_sides((a.0, x), (b.0, y)).ok_or_else(|| incomparable(a.1, x, y))?,
        };
        // A `cidr` always has its netmask, as an `inet` has only in its old form.
        let keeps_old_form =
            y.old_form == Some(OldForm::Verbatim) || x.declared == "cidr" || y.declared == "cidr";
        for (plan, column) in plans.iter_mut().zip([x, y]) {
            let (name, declared) = (column.name.clone(), column.declared.clone());
            let is_printed = column.old_form.is_some() && !keeps_old_form;
            plan.columns.push(PlannedColumn { name, declared, agreed, is_printed });
        }
    }
    let [mut a_plan, mut b_plan] = plans;
    if let Some(version) = &wishes.version {
        let names: Vec<&str> = a_plan.columns.iter().map(|column| &*column.name).collect();
        let place = names.iter().position(|name| is_meant(version, name, &names));
        let place = place.ok_or_else(|| no_such_column(a.1, version))?;
        let (agreed, (x, y)) = (a_plan.columns[place].agreed, pairs[place]);
        if !is_ordered(agreed, [x.kind, y.kind]) {
            return Err(unfit_version(a.1, version, agreed));
        }
        (a_plan.version, b_plan.version) = (Some(place), Some(place));
    }
    Ok(Agreement { a: a_plan, b: b_plan, only_a, only_b })
}

/// Columns that belong together, and the names of the others.
struct Paired<'t> {
    pairs: Vec<(&'t Column, &'t Column)>,
    only_a: Vec<String>,
    only_b: Vec<String>,
}

fn paired<'t>(a: &'t Table, b: &'t Table) -> Paired<'t> {
    let own = |table: &'t Table| table.columns.iter().filter(|column| !column.generated);
    let (of_a, of_b): (Vec<_>, Vec<_>) = (own(a).collect(), own(b).collect());
    let names = |columns: &[&'t Column]| columns.iter().map(|c| &*c.name).collect::<Vec<&str>>();
    let places = paired_names(&names(&of_a), &names(&of_b));
    let (mut pairs, mut only_a) = (Vec::new(), Vec::new());
    for (column, place) in of_a.iter().zip(&places) {
        match place {
            Some(place) => pairs.push((*column, of_b[*place])),
            None => only_a.push(column.name.clone()),
        }
    }
    let only_b = (0..of_b.len()).filter(|place| !places.contains(&Some(*place)));
    let only_b = only_b.map(|place| of_b[place].name.clone()).collect();
    Paired { pairs, only_a, only_b }
}

/// The key that both can tell rows by, as A calls its columns: a key of both, or else a wider key of B.
fn common_key(a: &Table, b: &Table, pairs: &[(&Column, &Column)]) -> Vec<String> {
    let keys = |table: &Table| {
        let mut keys = vec![table.key.clone()];
        let not_null = |name: &String| table.column(name).is_some_and(|column| column.not_null);
        keys.extend(table.unique.iter().filter(|key| key.iter().all(not_null)).cloned());
        keys.retain(|key| !key.is_empty());
        keys
    };
    let same = |x: &[String], y: &[String]| {
        let in_y =
            |n: &String| pairs.iter().any(|(of_a, of_b)| of_a.name == *n && y.contains(&of_b.name));
        x.len() == y.len() && x.iter().all(in_y)
    };
    let of_b = keys(b);
    let common = keys(a).into_iter().find(|key| of_b.iter().any(|other| same(key, other)));
    common.or_else(|| of_b.iter().find_map(|key| wider_key(a, key, pairs))).unwrap_or_default()
}

/// A key of B as A calls its columns, if it contains A's key and therefore identifies A's rows too.
fn wider_key(a: &Table, of_b: &[String], pairs: &[(&Column, &Column)]) -> Option<Vec<String>> {
    let in_a = |name: &String| {
        let (column, _) = pairs.iter().find(|(_, column)| column.name == *name)?;
        (column.not_null || a.key.contains(&column.name)).then(|| column.name.clone())
    };
    let key = of_b.iter().map(in_a).collect::<Option<Vec<_>>>()?;
    (!a.key.is_empty() && a.key.iter().all(|name| key.contains(name))).then_some(key)
}

fn wanted(wishes: &Wishes, table: &Table, name: &str) -> bool {
    let names: Vec<&str> = table.columns.iter().map(|column| &*column.name).collect();
    let is_it = |wish: &String| is_meant(wish, name, &names);
    wishes.columns.as_ref().is_none_or(|columns| columns.iter().any(is_it))
        || wishes.version.as_ref().is_some_and(is_it)
}

fn unknown_column(table: &Table, wishes: &Wishes) -> Option<String> {
    let mut names = wishes.columns.iter().flatten();
    names.find(|name| table.column(name).is_none()).cloned()
}

fn no_such_column(table: &Table, column: &str) -> Error {
    Error::invalid(
        codes::NO_SUCH_COLUMN,
        format!("{} has no column {column} on both sides", table.name),
    )
    .hint("name a column that both have, and that is not generated")
}

/// Whether canonical bytes are in the order of the values: those of numbers as text are not.
fn is_ordered(agreed: Type, kinds: [Type; 2]) -> bool {
    let is_number = |kind: Type| matches!(kind, Type::Decimal { .. } | Type::Real { .. });
    match agreed {
        Type::Decimal { .. } | Type::Fixed { .. } | Type::Boolean | Type::Json => false,
        Type::Text { .. } => !kinds.into_iter().any(is_number),
        _ => true,
    }
}

/// Versions are compared by their canonical bytes.
fn unfit_version(table: &Table, column: &str, agreed: Type) -> Error {
    let what = format!("{}.{column} cannot be the version: it is compared as {agreed}", table.name);
    Error::invalid(codes::VERSION_UNFIT, what)
        .hint("name an integer, timestamp or rowversion column; without one, all rows are compared")
}

fn incomparable(table: &Table, a: &Column, b: &Column) -> Error {
    let what = format!(
        "{}.{} is {} in A and {} in B, which cannot be compared",
        table.name, a.name, a.declared, b.declared
    );
    Error::invalid(codes::COLUMNS_DIFFER, what)
        .hint("change one of the two, or leave the column out with --columns")
}

/// A column with its engine.
type Owned<'a> = (Engine, &'a Column);

/// What a pair of columns is compared as; none if nothing would make sense.
fn agree_sides(a: Owned<'_>, b: Owned<'_>) -> Option<Type> {
    let agreed = agree_kinds(held(a), held(b))?;
    let has_doubles = |(engine, column): Owned<'_>| {
        engine == Engine::Sqlite || column.kind == (Type::Real { single: false })
    };
    let scale = [a, b].into_iter().filter_map(|(_, column)| declared_scale(column)).max();
    Some(match (agreed, scale) {
        (Type::Decimal { .. }, Some(scale @ 1..)) if has_doubles(a) || has_doubles(b) => {
            Type::Fixed { scale }
        }
        _ => agreed,
    })
}

/// What a column holds. Documents are texts where the engine keeps them as they were written.
fn held((engine, column): Owned<'_>) -> Type {
    let is_kept = match engine {
        Engine::Sqlite => true,
        // Of the documents, only a domain over `json` has an old form.
        Engine::Postgres => column.declared == "json" || column.old_form.is_some(),
        // MariaDB's is a LONGTEXT, with a collation; MySQL's is a type of its own.
        Engine::Mysql => column.declared.contains(" COLLATE "),
    };
    match column.kind {
        Type::Json if is_kept => Type::Text { padded: false },
        kind => kind,
    }
}

/// The digits after the decimal point of a column that says how many its decimals have.
fn declared_scale(column: &Column) -> Option<u32> {
    let is_decimal = matches!(column.kind, Type::Decimal { .. });
    column.size.filter(|_| is_decimal).map(|_| column.scale.unwrap_or(0))
}

fn agree_kinds(a: Type, b: Type) -> Option<Type> {
    agree_type(a, b).or_else(|| agree_type(b, a))
}

fn agree_type(a: Type, b: Type) -> Option<Type> {
    use Type::*;
    Some(match (a, b) {
        (Stored, other) => other,
        (Text { padded: x }, Text { padded: y }) => Text { padded: x || y },
        (Real { single: x }, Real { single: y }) => Real { single: x || y },
        (Timestamp { digits: x }, Timestamp { digits: y }) => Timestamp { digits: x.max(y) },
        (Timestamptz { digits: x }, Timestamptz { digits: y } | Timestamp { digits: y }) => {
            Timestamptz { digits: x.max(y) }
        }
        (Time { digits: x }, Time { digits: y }) => Time { digits: x.max(y) },
        (Decimal { .. }, Real { single: true }) => b,
        (Integer | Boolean | Decimal { .. }, Decimal { .. })
        | (Decimal { .. }, Real { single: false }) => Decimal { exact: true },
        (a, b) if a == b => a,
        // A text has digits that the number has not: 1.10 and 1.1 are two versions.
        (Text { .. }, Stored | Decimal { .. } | Real { .. }) => a,
        (Text { .. }, other) => other,
        (Integer, Boolean) => Boolean,
        (Integer, Real { .. }) => b,
        (Bytes, Uuid) => Uuid,
        (Bytes, Boolean) => Boolean,
        (Bytes, Json) => Json,
        (Date, Timestamp { .. } | Timestamptz { .. }) => b,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const KINDS: &[Type] = &[
        Type::Stored,
        Type::Integer,
        Type::Decimal { exact: true },
        Type::Real { single: false },
        Type::Real { single: true },
        Type::Text { padded: false },
        Type::Text { padded: true },
        Type::Bytes,
        Type::Boolean,
        Type::Timestamp { digits: 6 },
        Type::Timestamp { digits: 0 },
        Type::Timestamptz { digits: 6 },
        Type::Date,
        Type::Time { digits: 6 },
        Type::Uuid,
        Type::Json,
    ];

    #[test]
    fn agreement_does_not_depend_on_who_is_a() {
        let of = agree_kinds;
        for x in KINDS {
            assert_eq!(of(*x, *x), Some(*x), "{x}");
            for y in KINDS {
                assert_eq!(of(*x, *y), of(*y, *x), "{x} and {y}");
            }
        }
    }

    fn column(declared: &str, kind: Type, size: Option<u32>, scale: Option<u32>) -> Column {
        let (name, declared) = ("v".into(), declared.into());
        let (not_null, generated, folds_case) = (false, false, false);
        Column {
            name,
            declared,
            kind,
            not_null,
            generated,
            folds_case,
            size,
            scale,
            old_form: None,
        }
    }

    #[test]
    fn what_columns_hold_decides() {
        use Engine::*;
        let (decimal, real) = (Type::Decimal { exact: true }, Type::Real { single: false });
        let price = column("numeric(10,2)", decimal, Some(10), Some(2));
        let double = column("double", real, None, None);
        for (engine, other, agreed) in [
            (Sqlite, &double, Type::Fixed { scale: 2 }),
            (Mysql, &double, Type::Fixed { scale: 2 }),
            (Mysql, &column("decimal(10,4)", decimal, Some(10), Some(4)), decimal),
            (Mysql, &column("bigint unsigned", decimal, Some(20), Some(0)), decimal),
        ] {
            assert_eq!(agree_sides((Postgres, &price), (engine, other)), Some(agreed), "{other:?}");
        }
        let document = |declared| column(declared, Type::Json, None, None);
        let (json, jsonb) = (document("json"), document("jsonb"));
        let in_maria = document("json COLLATE utf8mb4_bin");
        let text = Some(Type::Text { padded: false });
        assert_eq!(agree_sides((Postgres, &json), (Postgres, &json)), text);
        assert_eq!(agree_sides((Postgres, &json), (Mysql, &in_maria)), text);
        assert_eq!(agree_sides((Sqlite, &document("JSON")), (Postgres, &json)), text);
        for (engine, other) in [(Postgres, &jsonb), (Sqlite, &jsonb), (Mysql, &json)] {
            assert_eq!(agree_sides((Postgres, &jsonb), (engine, other)), Some(Type::Json));
        }
    }
}
