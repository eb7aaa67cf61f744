//! Limits the rows that a program's statements return.
//!
//! The limits apply to the whole response. Rows stay in memory until the response is written, so large results also
//! hold a share of the node's [`Buffers`].

use syncline_base::buffers::{Buffers, Share};
use syncline_base::change::Value;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::statement::ResultColumn;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct QuotaUsage {
    rows: usize,
    /// The estimated size of the response.
    bytes: usize,
    memory: usize,
}

#[derive(Debug)]
pub struct ResultQuota {
    rows: usize,
    bytes: usize,
    /// Whether the response has a form for infinite numbers.
    pub takes_infinities: bool,
    pub(super) taken: QuotaUsage,
    share: Share,
}

impl ResultQuota {
    pub fn new(rows: usize, bytes: usize, buffers: &Buffers) -> ResultQuota {
        ResultQuota {
            rows,
            bytes,
            takes_infinities: false,
            taken: QuotaUsage::default(),
            share: buffers.share(),
        }
    }

    /// Accounts for one more row.
    ///
    /// # Errors
    ///
    /// `RESPONSE_TOO_LARGE` if it is one too many, `BUFFERS_FULL` if the node has no memory for it.
    pub(crate) fn take(&mut self, row: &[Value]) -> Result<()> {
        let taken = &mut self.taken;
        taken.rows += 1;
        taken.bytes += row.iter().map(in_answer).sum::<usize>();
        taken.memory += size_of::<Vec<Value>>() + row.iter().map(in_memory).sum::<usize>();
        if taken.bytes > self.bytes || taken.rows > self.rows {
            return Err(too_much());
        }
        self.share.cover(taken.memory)
    }

    /// Fails with `RESPONSE_TOO_LARGE` if values of so many bytes can never fit.
    pub(crate) fn ensure_fits(&self, bytes: usize) -> Result<()> {
        if bytes > self.bytes { Err(too_much()) } else { Ok(()) }
    }

    /// Accounts for the column names, which can be arbitrarily long.
    ///
    /// # Errors
    ///
    /// As [`take`](Self::take).
    pub(crate) fn take_columns(&mut self, columns: &[ResultColumn]) -> Result<()> {
        let names = columns.iter().map(|column| size_of::<ResultColumn>() + column.name.len());
        let bytes: usize = names.sum();
        self.taken.bytes += bytes;
        self.taken.memory += bytes;
        if self.taken.bytes > self.bytes {
            return Err(too_much());
        }
        self.share.cover(self.taken.memory)
    }

    /// The memory reservation, which must live as long as the rows.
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

pub(super) fn in_memory(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::Text(text) => text.len(),
            Value::Blob(blob) => blob.len(),
            _ => 0,
        }
}

fn too_much() -> Error {
    Error::invalid(codes::RESPONSE_TOO_LARGE, "the result is too large for one response")
        .hint("add a LIMIT and page by key, or raise limits.response; `syncline shell --format csv` prints any number of rows")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_count_by_number_bytes_and_memory() {
        let row = |bytes: usize| vec![Value::Text("x".repeat(bytes))];
        let buffers = Buffers::new(1 << 20);
        let mut room = ResultQuota::new(3, 2 << 20, &buffers);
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
        let mut room = ResultQuota::new(100, 2000, &Buffers::default());
        room.take_columns(&[column(900), column(900)]).unwrap();
        assert_eq!(room.take_columns(&[column(900)]).unwrap_err().code(), "RESPONSE_TOO_LARGE");

        let mut room = ResultQuota::new(100, 1000, &Buffers::default());
        room.take(&row(900)).unwrap();
        assert_eq!(room.take(&row(100)).unwrap_err().code(), "RESPONSE_TOO_LARGE");
    }
}
