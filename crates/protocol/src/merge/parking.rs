//! The rows of a dropped table, kept in chunks for as long as the drop may be undone.
//!
//! They are rows of [`UNDO`] with negative keys, so a table of any size is dropped or rewritten in little memory.

use serde::{Deserialize, Serialize};
use syncline_base::change::Value;
use syncline_base::change::layout::Layout;
use syncline_base::error::Result;

use super::message::TableHeader;
use super::state::{self, UNDO, broken};
use super::tables::{Tables, Values, each_row};

const CHUNK_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ParkedRows {
    pub header: TableHeader,
    chunks: Vec<i64>,
}

impl ParkedRows {
    /// Copies the table's rows, and shows each to `visit`. The table keeps them.
    pub fn park(
        tables: &mut dyn Tables,
        layout: &Layout,
        mut visit: impl FnMut(&[Value]),
    ) -> Result<ParkedRows> {
        let first = lowest_key(tables)?.unwrap_or(0) - 1;
        let mut chunks = Vec::new();
        let mut write = |tables: &mut dyn Tables, chunk: Vec<u8>| {
            let key = first - chunks.len() as i64;
            chunks.push(key);
            state::replace(tables, (UNDO, Value::Integer(key)), None, Some(chunk))
        };
        let mut chunk = Vec::new();
        each_row(tables, layout, |tables, row| {
            visit(&row);
            chunk.extend(state::encode(&row));
            if chunk.len() < CHUNK_BYTES {
                return Ok(());
            }
            write(tables, std::mem::take(&mut chunk))
        })?;
        if !chunk.is_empty() {
            write(tables, chunk)?;
        }
        Ok(ParkedRows { header: TableHeader::of(layout), chunks })
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn each_row(
        &self,
        tables: &mut dyn Tables,
        mut visit: impl FnMut(&mut dyn Tables, Values) -> Result<()>,
    ) -> Result<()> {
        for key in &self.chunks {
            let chunk = state::read(tables, UNDO, *key as u64)?;
            let chunk = chunk.ok_or_else(|| broken("the rows of a dropped table are missing"))?;
            let mut rest = &chunk[..];
            while !rest.is_empty() {
                let row;
                (row, rest) = postcard::take_from_bytes(rest).map_err(broken)?;
                visit(tables, row)?;
            }
        }
        Ok(())
    }

    /// Puts the rows back into their table, which is empty and has its former columns.
    pub fn restore(&self, tables: &mut dyn Tables) -> Result<()> {
        self.each_row(tables, |tables, row| tables.put_back(&self.header.name, None, Some(&row)))?;
        self.chunks.iter().try_for_each(|key| state::delete(tables, UNDO, *key as u64))
    }
}

fn lowest_key(tables: &mut dyn Tables) -> Result<Option<i64>> {
    Ok(match tables.scan(UNDO, None, 1)?.pop().as_deref() {
        Some([Value::Integer(key), _]) if *key < 0 => Some(*key),
        _ => None,
    })
}

/// Deletes all parked rows. No drop may be left to undo.
pub(super) fn discard_parked(tables: &mut dyn Tables) -> Result<()> {
    while let Some(key) = lowest_key(tables)? {
        state::delete(tables, UNDO, key as u64)?;
    }
    Ok(())
}
