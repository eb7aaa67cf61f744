//! Room for the rows that a program's statements return.
//!
//! An answer has its limits, whatever of it is one statement's. And rows wait, as values, until their answer is
//! written: as long as all steps run, and until somebody takes what came of them. So they hold a share of the
//! node's [`Buffers`] from the row on that makes them large.

use super::statement::ResultColumn;
use crate::buffers::{Buffers, Share};
use crate::change::Value;
use crate::error::{Error, Result};

/// What rows took so far.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Taken {
    rows: usize,
    /// Bytes of an answer, about.
    bytes: usize,
    /// Bytes of memory.
    memory: usize,
}

/// Room for the rows of one program.
#[derive(Debug)]
pub(crate) struct Room {
    rows: usize,
    bytes: usize,
    pub(super) taken: Taken,
    share: Share,
}

impl Room {
    /// For so many rows, and `bytes` of an answer.
    pub fn new(rows: usize, bytes: usize, buffers: &Buffers) -> Room {
        Room { rows, bytes, taken: Taken::default(), share: buffers.share() }
    }

    /// Makes room for another row.
    ///
    /// # Errors
    ///
    /// `RESPONSE_TOO_LARGE` if it is one too many, `BUFFERS_FULL` if the node has no memory for it.
    pub fn take(&mut self, row: &[Value]) -> Result<()> {
        let taken = &mut self.taken;
        taken.rows += 1;
        taken.bytes += row.iter().map(in_answer).sum::<usize>();
        taken.memory += size_of::<Vec<Value>>() + row.iter().map(in_memory).sum::<usize>();
        if taken.bytes > self.bytes || taken.rows > self.rows {
            return Err(too_much());
        }
        self.share.cover(taken.memory)
    }

    /// Makes room for what the columns are called: a statement may name them at any length.
    ///
    /// # Errors
    ///
    /// As [`take`](Self::take).
    pub fn take_columns(&mut self, columns: &[ResultColumn]) -> Result<()> {
        let names = columns.iter().map(|column| size_of::<ResultColumn>() + column.name.len());
        let bytes: usize = names.sum();
        self.taken.bytes += bytes;
        self.taken.memory += bytes;
        if self.taken.bytes > self.bytes {
            return Err(too_much());
        }
        self.share.cover(self.taken.memory)
    }

    /// What the rows hold, to be kept as long as they are.
    pub fn into_share(self) -> Share {
        self.share
    }
}

fn in_answer(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len() + 8,
        Value::Blob(blob) => blob.len() * 4 / 3 + 8,
        _ => 16,
    }
}

fn in_memory(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::Text(text) => text.len(),
            Value::Blob(blob) => blob.len(),
            _ => 0,
        }
}

fn too_much() -> Error {
    Error::invalid("RESPONSE_TOO_LARGE", "the answer would hold too much at once")
        .hint("add a LIMIT and page by key, or raise limits.response; `syncline shell --format csv` prints any number of rows")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_count_by_number_bytes_and_memory() {
        let row = |bytes: usize| vec![Value::Text("x".repeat(bytes))];
        let buffers = Buffers::new(1 << 20);
        let mut room = Room::new(3, 2 << 20, &buffers);
        room.take(&row(10)).unwrap();
        assert_eq!(buffers.free(), Some(1 << 20));
        room.take(&row(600 << 10)).unwrap();
        assert!(buffers.free().unwrap() < 424 << 10);
        let before = room.taken;
        assert_eq!(room.take(&row(600 << 10)).unwrap_err().code(), "BUFFERS_FULL");
        room.taken = before;
        room.take(&row(10)).unwrap();
        assert_eq!(room.take(&row(10)).unwrap_err().code(), "RESPONSE_TOO_LARGE");
        drop(room.into_share());
        assert_eq!(buffers.free(), Some(1 << 20));

        let column = |bytes: usize| ResultColumn { name: "x".repeat(bytes), decltype: None };
        let mut room = Room::new(100, 2000, &Buffers::default());
        room.take_columns(&[column(900), column(900)]).unwrap();
        assert_eq!(room.take_columns(&[column(900)]).unwrap_err().code(), "RESPONSE_TOO_LARGE");

        let mut room = Room::new(100, 1000, &Buffers::default());
        room.take(&row(900)).unwrap();
        assert_eq!(room.take(&row(100)).unwrap_err().code(), "RESPONSE_TOO_LARGE");
    }
}
