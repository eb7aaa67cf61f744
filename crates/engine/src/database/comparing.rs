//! This node's copy as a side of `diff` and `sync`.
//!
//! A connection of its own reads the copy that serves. Requests carry the comparing client's names and conditions, so
//! they may see what a client's SQL may see, and none of Syncline's own tables. The file is not mapped into memory:
//! truncating a mapped file would kill the process.
//!
//! A snapshot is a read like any other: where reads are `latest` by default, it has every acknowledged write and no other.
//! One that follows the log is acknowledged under every preset, like a snapshot of the change feed.
//!
//! Left out: writing. A row that came in here would be in no commit, and no reader would hear of it.

use rusqlite::Connection;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;
use syncline_store::sqlite::open_for_others;

use super::Database;
use super::latest::Fate;

impl Database {
    /// Opens the copy that serves reads now. Blocks on storage. Restrict the connection with `only_reads` before
    /// it runs anything of a client's.
    pub fn connection_for_comparing(&self) -> Result<Connection> {
        self.shared().ensure_source_is_loaded()?;
        let (_, connection) = self.shared().serving.open(open_for_others)?;
        Ok(connection)
    }

    /// Whether a read that asks for nothing is `latest`.
    pub fn reads_latest(&self) -> bool {
        self.options().reads_latest && self.preset().election.has_quorum()
    }

    /// Calls `begin`, which takes a new snapshot and returns its position, until that is acknowledged. If this node
    /// [reads `latest`](Self::reads_latest), the snapshot also has every acknowledged write. Blocks as long as a write would.
    pub fn begin_acknowledged(&self, mut begin: impl FnMut() -> Result<Position>) -> Result<()> {
        let unconfirmed = |error: Error| {
            match error.code() {
            codes::LEADER_UNCONFIRMED => error.hint(
                "try again, or at another node; to look at this node's copy, however old, use the file that \
                 `syncline export URL/DATABASE --to FILE` writes",
            ),
            _ => error,
        }
        };
        let generation = self.generation();
        loop {
            if self.reads_latest() && !self.is_known_current() {
                run_blocking(self.become_current(None, false)).map_err(unconfirmed)?;
            }
            // The caller's connection stays on the copy that it has opened.
            if self.generation() != generation {
                return Err(Error::unavailable(
                    codes::NOT_READY,
                    "this node has replaced its copy",
                )
                .hint("try again"));
            }
            let fate = run_blocking(self.wait_for_fate(begin()?, None)).map_err(unconfirmed)?;
            if fate == Fate::Acknowledged {
                return Ok(());
            }
        }
    }

    /// Which copy serves reads: another number whenever another one takes its place.
    pub fn generation(&self) -> u64 {
        self.shared().serving.file().map_or(0, |place| place.generation)
    }
}
