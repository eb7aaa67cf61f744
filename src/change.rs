//! Values, positions in a database's history, and the commits between them.
//!
//! # Example: list the rows that were changed after a position
//!
//! ```
//! use syncline::change::{BodyReader, Change, Decoder, Position};
//! use syncline::engine::Database;
//!
//! /// Returns the position to continue from.
//! fn print_changes(database: &Database, mut position: Position) -> syncline::error::Result<Position> {
//!     for commit in database.changes_after(position, 1 << 20)? {
//!         let mut reader = BodyReader::default();
//!         database.commit_body(&commit, &mut |part| {
//!             let mut decoder = Decoder(part);
//!             while let Some(change) = reader.next(&mut decoder)? {
//!                 if let Change::Row(row) = change {
//!                     let (mut before, mut after) = (Vec::new(), Vec::new());
//!                     row.values(&mut before, &mut after)?;
//!                     println!("{:?} in {}: {before:?} to {after:?}", row.op, reader.table(row.table).name);
//!                 }
//!             }
//!             Ok(())
//!         })?;
//!         position = commit.position();
//!     }
//!     Ok(position)
//! }
//! ```

pub use syncline_base::change::{
    Chain, Change, DeclaredTable, Digest, Epoch, Header, Image, Object, ObjectKind, Op, Position,
    RequestId, RowChange, SchemaStep, Timestamp, Value, ValueRef, Version,
};

use crate::error::Result;

/// The changes of one transaction, and their place in the database's history.
#[derive(Debug, Clone, PartialEq)]
pub struct Commit(pub(crate) syncline_base::change::Commit);

impl Commit {
    /// Its metadata, such as its time.
    pub fn header(&self) -> &Header {
        self.0.header()
    }

    /// Its number in the history.
    pub fn version(&self) -> Version {
        self.0.version()
    }

    /// The position of a copy that has just applied it.
    pub fn position(&self) -> Position {
        self.0.position()
    }

    /// The number of parts in which a large body is stored. 0 if [`body`](Self::body) is complete.
    pub fn parts(&self) -> u32 {
        self.0.parts()
    }

    /// Its encoded changes, or nothing if they are stored in parts.
    /// [`Database::commit_body`](crate::engine::Database::commit_body) works in both cases.
    pub fn body(&self) -> &[u8] {
        self.0.body()
    }
}

/// The bytes of a commit's body, or of one of its parts, that have not been read yet.
#[derive(Debug, Clone, Copy)]
pub struct Decoder<'a>(pub &'a [u8]);

/// Reads the changes of one commit. Use the same reader for all parts of its body.
#[derive(Debug, Default, Clone)]
pub struct BodyReader(syncline_base::change::BodyReader);

impl BodyReader {
    /// The next change, or `None` at the end of the decoder's bytes.
    pub fn next<'a>(&mut self, decoder: &mut Decoder<'a>) -> Result<Option<Change<'a>>> {
        let mut rest = syncline_base::change::Decoder(decoder.0);
        let change = self.0.next(&mut rest);
        decoder.0 = rest.0;
        change
    }

    /// The table of the row change that was read last. Panics unless `index` is its [`RowChange::table`].
    pub fn table(&self, index: usize) -> &DeclaredTable {
        self.0.table(index)
    }
}
