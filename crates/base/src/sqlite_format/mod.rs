//! Decodes the pages of a SQLite file: <https://www.sqlite.org/fileformat2.html>.
//!
//! ```text
//!              interior page: (child, rowid), (child, rowid), …, last child
//!               │ rowids up to the first one    │ rowids behind the last one
//!              leaf: (rowid, record), …        leaf
//!                            └ a long record goes on in a chain of overflow pages
//! ```
//!
//! A table WITHOUT ROWID is stored like an index: its cells have no rowids, and its interior pages hold records too.
//!
//! No length or offset is trusted. Left out: reading pages, the free list, and pointer maps.
//!
//! [`wal`] and [`sql`] read SQLite's other formats: the write-ahead log, and the text of statements.

mod bytes;
mod page;
mod record;
pub mod sql;
pub mod wal;

pub use bytes::{damaged, u32_at};
pub use page::{Cell, FileCounters, FileHeader, MAX_DEPTH, TreeKind, TreePage};
pub use record::{Field, split, text};
