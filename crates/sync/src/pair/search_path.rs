//! Keeps PostgreSQL's `search_path` from pairing the wrong tables.
//!
//! A table of the first schema goes by its bare name. If the first schemas of A and B differ, `t` may thus pair A's `app.t`
//! with B's `public.t`. That is a move, unless one side also has the table in the other's first schema.

use std::collections::HashSet;

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};

use super::{Selection, names};
use crate::endpoint::{Endpoint, Engine, Table};

/// Asks for the first schemas, which costs round trips, only if the names of the tables give a reason.
pub(super) fn check(
    a: &mut dyn Endpoint,
    b: &mut dyn Endpoint,
    [of_a, of_b]: &[Vec<Table>; 2],
    selection: &Selection,
) -> Result<()> {
    let (of_a, of_b) = (names(of_a), names(of_b));
    if a.url_names_schema()
        && of_a.iter().all(|name| name.contains('.'))
        && a.identities()?.iter().any(|it| it.has_first_schema(""))
    {
        let what =
            format!("{}: the schema does not exist, or the user may not use it", a.address());
        return Err(Error::invalid(codes::ARGUMENT_INVALID, what)
            .hint("correct the schema in the URL, with its letter case, or GRANT USAGE ON it"));
    }
    if (a.engine(), b.engine()) != (Engine::Postgres, Engine::Postgres) || b.url_names_schema() {
        return Ok(());
    }

    let is_selected = |name: &&str| !name.contains('.') && selection.takes(name, &of_a);
    let bare: HashSet<&str> = of_a.iter().copied().filter(is_selected).collect();
    let of_a = if a.url_names_schema() { &[] } else { &of_a[..] };
    let refuse_twins = |names: &[&str], other: &mut dyn Endpoint, side: &str| {
        let kept = names.iter().filter(|name| !selection.exclude.iter().any(|it| it == *name));
        let parts = kept.filter_map(|name| name.split_once('.'));
        let mut twins = parts.filter(|(_, table)| bare.contains(table)).peekable();
        let identities = if twins.peek().is_some() { other.identities()? } else { Vec::new() };
        match twins.find(|(schema, _)| identities.iter().any(|it| it.has_first_schema(schema))) {
            Some((schema, table)) => Err(ambiguous(side, schema, table)),
            None => Ok(()),
        }
    };
    refuse_twins(&of_b, a, "B")?;
    refuse_twins(of_a, b, "A")
}

fn ambiguous(side: &str, schema: &str, table: &str) -> Error {
    let what = format!(
        "A and B have different search_path settings: {table} means {schema}.{table} on one side, but another table in \
         {side}, which has {schema}.{table} too"
    );
    let exclude =
        quoting::command("--exclude {}", &[&quoting::list([format!("{schema}.{table}")])]);
    Error::invalid(codes::ARGUMENT_INVALID, what).hint(format!(
        "name each side's first schema with ?schema=NAME in its URL; if the tables are paired as you want, add {exclude}"
    ))
}
