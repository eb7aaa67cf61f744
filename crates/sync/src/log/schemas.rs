//! Finds where B's schema differs from A's. Rounds copy rows, so a later constraint or default never reaches B by itself.

use syncline_base::error::{Kind, Result};

use crate::contention::is_contention;
use crate::endpoint::ddl::{Effect, SchemaDifference, schema_differences};
use crate::endpoint::{Endpoint, Table};
use crate::event::{Event, Events};
use crate::pair::Pair;
use crate::sides::Sides;

/// A table that is locked, dropped or unreadable must not stop the rounds. The next description tries again.
pub(super) fn warn(sides: &mut Sides<'_>, pairs: &[Pair], events: &mut Events<'_>) -> Result<()> {
    let differences = match compare(sides, pairs) {
        Err(error)
            if is_contention(&error) || matches!(error.kind(), Kind::Invalid | Kind::Forbidden) =>
        {
            return Ok(());
        }
        differences => differences?,
    };
    for difference in differences.iter().filter(|it| it.effect != Effect::Omission) {
        events(Event::Note(&format!("schema: {difference}")));
    }
    Ok(())
}

/// A site's tables differ on purpose, and are not compared.
pub(super) fn compare(sides: &mut Sides<'_>, pairs: &[Pair]) -> Result<Vec<SchemaDifference>> {
    if sides.b.site().is_some() {
        return Ok(Vec::new());
    }
    let in_a = with_definitions(sides.a, pairs.iter().map(|pair| &pair.a))?;
    let in_b = with_definitions(sides.b, pairs.iter().map(|pair| &pair.b))?;
    let copy_of = |name: &str| in_b.iter().find(|table| table.name.eq_ignore_ascii_case(name));
    Ok(in_a.iter().zip(&in_b).flat_map(|(a, b)| schema_differences(a, b, &copy_of)).collect())
}

pub(super) fn with_definitions<'t>(
    endpoint: &mut dyn Endpoint,
    tables: impl Iterator<Item = &'t Table> + Clone,
) -> Result<Vec<Table>> {
    // Without columns, the endpoint does not scan the rows for their narrowest types.
    let bare = tables.clone().map(|table| Table { columns: Vec::new(), ..table.clone() });
    let detailed = endpoint.detailed(bare.collect())?.into_iter().zip(tables);
    Ok(detailed
        .map(|(detailed, table)| Table { columns: table.columns.clone(), ..detailed })
        .collect())
}
