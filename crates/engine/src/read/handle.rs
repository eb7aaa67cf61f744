//! Library reads: on the caller's thread, by a connection of the caller's own.

use std::sync::Arc;

use syncline_base::change::{Position, Value};
use syncline_base::error::Result;
use syncline_store::sqlite::{ReadConnection, Row};

use super::position;
use crate::state::Shared;

/// A read connection for one thread; make one with [`Database::reader`](crate::Database::reader).
///
/// When the copy is rebuilt underneath, the next read goes to the new one by itself.
pub struct ReadHandle {
    shared: Arc<Shared>,
    generation: u64,
    reader: ReadConnection,
}

impl ReadHandle {
    pub(crate) fn new(shared: Arc<Shared>) -> Result<ReadHandle> {
        let (generation, reader) = shared.serving.open(ReadConnection::open)?;
        Ok(ReadHandle { shared, generation, reader })
    }

    fn current(&mut self) -> Result<&mut ReadConnection> {
        if self.shared.serving.file()?.generation != self.generation {
            (self.generation, self.reader) = self.shared.serving.open(ReadConnection::open)?;
        }
        Ok(&mut self.reader)
    }

    /// Runs a query and hands over each row.
    ///
    /// Statements are prepared once and kept. A statement that writes fails with `SQLITE_READONLY`.
    pub fn query(
        &mut self,
        sql: &str,
        arguments: &[Value],
        each: impl FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<()> {
        let reader = self.current()?;
        if !position::is_mentioned_in(sql) {
            return reader.query(sql, arguments, each);
        }
        position::pin_snapshot(reader)?;
        let ran = reader.query(sql, arguments, each);
        reader.unpin_snapshot();
        ran
    }

    /// The first row, as `read` takes it; none if there is none.
    pub fn query_row<T>(
        &mut self,
        sql: &str,
        arguments: &[Value],
        mut read: impl FnMut(&Row<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let mut found = None;
        self.query(sql, arguments, |row| {
            if found.is_none() {
                found = Some(read(row)?);
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Where the snapshot stands that the next read sees.
    pub fn position(&mut self) -> Result<Position> {
        self.current()?.position()
    }
}
