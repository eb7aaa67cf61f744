//! Reading under a rate limit.
//!
//! The server sends the result of a COPY at full speed until the socket buffers are full, and those hold megabytes. With a
//! cursor, the server sends only the rows that were asked for.

use syncline_base::error::Result;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use super::session::SyncSession;
use super::tuples::TupleFields;

/// The size of the rows is unknown at first, so fetches start small.
const FIRST_ROWS: usize = 8;
const MAX_GROWTH: usize = 8;
const MAX_FETCH_BYTES: u64 = 4 << 20;

type RowSink<'a> = dyn FnMut(TupleFields<'_>) -> Result<()> + 'a;

/// Passes the rows of a query to `each`, in fetches of about half a second's worth. A transaction must be open.
pub(super) fn read(
    session: &mut SyncSession,
    select: &str,
    bytes_per_second: u64,
    each: &mut RowSink<'_>,
) -> Result<()> {
    let fetch_bytes = (bytes_per_second / 2).min(MAX_FETCH_BYTES) as usize;
    let read = fetch_all(session, select, fetch_bytes, each);
    let closed = session.batch("CLOSE _syncline_paced");
    read.and(closed)
}

fn fetch_all(
    session: &mut SyncSession,
    select: &str,
    fetch_bytes: usize,
    each: &mut RowSink<'_>,
) -> Result<()> {
    session.rows(&format!("DECLARE _syncline_paced NO SCROLL CURSOR FOR ({select})"))?;
    let mut wanted = FIRST_ROWS;
    loop {
        let (rows, bytes) = session.fetch(&format!("FETCH {wanted} FROM _syncline_paced"))?;
        for row in &rows {
            each(TupleFields(&in_copy_format(row)))?;
        }
        if rows.len() < wanted {
            return Ok(());
        }
        wanted = (fetch_bytes / bytes.div_ceil(wanted)).clamp(1, wanted * MAX_GROWTH);
    }
}

pub(super) fn in_copy_format(row: &Row) -> Vec<u8> {
    let mut fields = Vec::with_capacity(row.raw_size_bytes());
    for column in 0..row.len() {
        match row.get(column) {
            Some(Binary(bytes)) => {
                fields.extend((bytes.len() as i32).to_be_bytes());
                fields.extend_from_slice(bytes);
            }
            None => fields.extend((-1_i32).to_be_bytes()),
        }
    }
    fields
}

/// A value of any type, as the server sent it.
struct Binary<'a>(&'a [u8]);

impl<'a> FromSql<'a> for Binary<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        Ok(Binary(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}
