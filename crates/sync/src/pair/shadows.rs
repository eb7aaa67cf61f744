//! Lets `diff` compare the virtual tables of two SQLite databases by their shadow tables, which needs no module.
//!
//! Equal shadow tables prove equal rows. The reverse does not hold: an index's layout depends on the order of its writes.
//!
//! Left out: `sync`. A shadow table that is written batch by batch is corrupt in between.

use syncline_base::error::Result;

use super::{Catalogues, Pairs, Selection};
use crate::endpoint::{Engine, SkippedKind, Table, VirtualTable};
use crate::sides::Sides;

/// Like [`Selection::pair_strictly`], with shadow tables in place of their virtual tables.
pub(crate) fn pair(sides: &mut Sides<'_>, selection: &Selection) -> Result<Pairs> {
    let mut catalogues = Catalogues::read(sides.a, sides.b, selection)?;
    let mut selection = selection.clone();
    if catalogues.engines == (Engine::Sqlite, Engine::Sqlite)
        && sides.b.site().is_none()
        && catalogues.not_compared.iter().any(|it| it.kind == SkippedKind::VirtualTable)
    {
        let described = [sides.a.virtual_tables()?, sides.b.virtual_tables()?];
        replace_virtual_tables(&mut catalogues, &mut selection, &described);
    }
    selection.pair_strictly(catalogues)
}

fn replace_virtual_tables(
    catalogues: &mut Catalogues,
    selection: &mut Selection,
    described: &[Vec<VirtualTable>; 2],
) {
    for mut skipped in std::mem::take(&mut catalogues.not_compared) {
        let is_it = |name: &String| name.eq_ignore_ascii_case(&skipped.name);
        if skipped.kind != SkippedKind::VirtualTable || selection.exclude.iter().any(is_it) {
            catalogues.not_compared.push(skipped);
            continue;
        }
        let is_also_a_table = catalogues.tables.iter().flatten().any(|table| is_it(&table.name));
        match described.each_ref().map(|side| side.iter().find(|table| is_it(&table.name))) {
            [Some(a), Some(b)] if a.definition == b.definition => {
                if a.shadows.is_empty() && b.shadows.is_empty() {
                    // The module shows rows that are stored elsewhere.
                    skipped.kind = SkippedKind::View;
                    catalogues.not_compared.push(skipped);
                } else {
                    add_shadows(catalogues, selection, [a, b]);
                }
            }
            [Some(_), None] | [None, Some(_)]
                if skipped.sides != [true, true] && !is_also_a_table =>
            {
                let side = usize::from(skipped.sides[1]);
                catalogues.tables[side].push(without_columns(skipped.name));
            }
            // The definitions differ, or one side has something else of that name.
            _ => catalogues.not_compared.push(skipped),
        }
    }
}

fn add_shadows(catalogues: &mut Catalogues, selection: &mut Selection, sides: [&VirtualTable; 2]) {
    let named = selection.tables.extract_if(.., |name| name.eq_ignore_ascii_case(&sides[0].name));
    let is_named = named.count() > 0;
    for (tables, side) in catalogues.tables.iter_mut().zip(sides) {
        if is_named {
            selection.tables.extend(side.shadows.iter().map(|shadow| shadow.name.clone()));
        }
        tables.extend(side.shadows.iter().cloned());
        // The shadow tables of an unknown module are listed already.
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        tables.dedup_by(|a, b| a.name == b.name);
    }
}

/// Stands for a virtual table that the other side lacks, and is therefore never read.
fn without_columns(name: String) -> Table {
    Table {
        name,
        columns: Vec::new(),
        key: Vec::new(),
        unique: Vec::new(),
        foreign_keys: Vec::new(),
        triggers: Vec::new(),
        rows: None,
        bytes: None,
        made_by: Vec::new(),
        details: None,
    }
}
