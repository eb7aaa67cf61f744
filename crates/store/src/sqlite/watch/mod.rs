//! The source's side of a mirror: turns what an application writes to its SQLite file into rows.
//!
//! **The WAL says where to look. A snapshot says what is there.**
//!
//! ```text
//! wal ──► pages that may have changed ──► walk ──► rows to put, keys that have gone ──► round ──► the copy
//!                                        ▲    ▲
//!                                 snapshot    page_map (the snapshot before)
//! ```
//!
//! The pages may be too many, never too few. If the WAL cannot tell, a *scan* hashes every page. Without a map, every
//! row is compared with the copy. So a lost WAL, downtime and a failed round cost time, and never rows.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`source_watch`] | what lasts from one round to the next |
//! | [`file`](mod@file), [`checks`] | opens and closes the file without harming its owner |
//! | [`journal`] | turns WAL mode on, before a mirror starts |
//! | [`openers`] | finds out whether another process has the file open |
//! | [`pin`], [`removal`] | connects again without resetting `-shm`; reopens without a scan |
//! | [`origin`], [`evidence`] | which version a file came from; what has happened to it outside SQLite |
//! | [`wal`], [`page_set`] | reads the WAL's frame headers, without a lock |
//! | [`index_mark`] | shows other threads that nothing was committed since a round |
//! | [`snapshot`], [`decoder`] | reads pages; makes rows of records |
//! | [`page_map`], [`walk`] | remembers pages and cells; finds the rows that differ |
//! | [`round`] | writes those rows to the copy |
//! | [`recorder`] | notes the file's settings, its statistics and inexact values in the copy |
//! | [`recount`] | the dumb twin: reads every row by SQL |
//! | [`index_checks`], [`index`], [`index_value`] | finds indexes that the copies build differently |
//! | [`schema_pages`], [`tree_reader`] | notices every change of the schema; reads a whole b-tree |
//! | [`large_values`] | counts large rows that are stored again |
//!
//! Left out: the source's transactions. A round sees their net effect. Ordinary indexes are never read, so damage in
//! one goes unnoticed, and does not reach the copies.

mod checks;
mod decoder;
mod evidence;
mod failure;
mod file;
mod index;
mod index_checks;
mod index_mark;
mod index_value;
pub mod journal;
mod large_values;
mod odd_values;
mod openers;
mod origin;
mod page_map;
mod page_set;
mod pin;
mod recorder;
mod recount;
mod removal;
mod round;
mod schema_pages;
mod snapshot;
mod source_watch;
#[cfg(test)]
mod tests;
mod tree_reader;
mod wal;
mod walk;

pub use checks::SourceStamp;
pub use evidence::{Evidence, sample_of};
pub use failure::RoundError;
pub use index_mark::IndexMark;
pub use large_values::LargeUpdates;
pub use openers::{Openers, is_open_elsewhere};
pub use origin::{FileIdentity, FileOrigin};
pub use round::{RoundOptions, RowLoss};
pub use snapshot::Progress;
pub use source_watch::{RoundReport, ScanCause, SourceWatch};
pub use wal::WalMark;
