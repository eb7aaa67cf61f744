//! The commits that a consumer took from the queue, as a [`Source`] that ends with the last of them.
//!
//! The copy catches up from it as from a node, with the same checks. But its log begins at the copy's position, and it
//! has no snapshot and no digests. So it can only extend the copy: anything else fails with `QUEUE_GAP`.
//!
//! A large commit comes as parts, and then as a commit that names them. The parts may take several deliveries, so they
//! wait in a file until the copy moves.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use syncline_base::change::{
    Chain, Commit, DatabaseDigest, Holder, Lineage, Position, Standing, Timestamp, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::{SnapshotItem, Source};
use syncline_transport::shipment::SourceHead;
use syncline_transport::snapshot::io_failed;

/// The parts of the commit that comes next, in a file without a name.
struct PartSpool {
    /// That of the commit. Two histories may each have a commit of this version.
    chain: Chain,
    file: File,
    length: u64,
    /// By the part's index.
    extents: HashMap<u32, Extent>,
}

/// Where a part lies in the spool's file.
#[derive(Clone, Copy)]
struct Extent {
    start: u64,
    length: usize,
}

impl PartSpool {
    fn create(directory: &Path, chain: Chain) -> Result<PartSpool> {
        let file = tempfile::tempfile_in(directory).map_err(io_failed)?;
        Ok(PartSpool { chain, file, length: 0, extents: HashMap::new() })
    }

    /// Ignores a part that it has already.
    fn append(&mut self, index: u32, body: &[u8]) -> Result<()> {
        if self.extents.contains_key(&index) {
            return Ok(());
        }
        self.file.write_all_at(body, self.length).map_err(io_failed)?;
        self.extents.insert(index, Extent { start: self.length, length: body.len() });
        self.length += body.len() as u64;
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct Delivery {
    /// Of the last message that fitted.
    pub head: SourceHead,
    /// Where the copy stands.
    from: Position,
    /// Where the copy stands once it has applied this.
    pub(super) to: Position,
    pub(super) commits: Vec<Commit>,
    /// When the source stood at `to`, as far as is known.
    pub complete_at: Timestamp,
    spool: Option<PartSpool>,
}

impl Delivery {
    /// Starts an empty delivery for a copy at `position`.
    pub(super) fn begin(&mut self, position: Position, lineage: Lineage) {
        // The spooled parts are those of the commit after the old position.
        if position.version != self.from.version {
            self.spool = None;
        }
        self.from = position;
        self.to = position;
        self.head.lineage = lineage;
        self.complete_at = Timestamp(0);
        self.commits.clear();
    }

    pub fn has_commits(&self) -> bool {
        self.to.version > self.from.version
    }

    /// Adds the new commits of a message that continues [`to`](Self::to). A heartbeat has none.
    pub(super) fn extend(&mut self, head: SourceHead, commits: impl Iterator<Item = Commit>) {
        self.commits.extend(commits);
        if let Some(last) = self.commits.last() {
            self.to = last.position();
            self.complete_at = last.header().at;
        }
        // An epoch may have begun without a commit. The copy enters the one that its next commit will have.
        if let Some(entry) = head.lineage.at(self.to.version.next()) {
            self.to.epoch = entry.epoch;
        }
        // The source had nothing newer, so the copy is as fresh as the message, however old the last commit is.
        if self.to.version == head.position.version {
            self.complete_at = head.at;
        }
        self.head = head;
    }

    /// Keeps a part of the copy's next commit, whose chain hash is `chain`. Drops the parts of any other commit.
    pub(super) fn spool_part(
        &mut self,
        directory: &Path,
        chain: Chain,
        index: u32,
        body: &[u8],
    ) -> Result<()> {
        assert!(!self.has_commits(), "a commit in this delivery may still need the spool");
        let same_commit = self.spool.take().filter(|spool| spool.chain == chain);
        let spool = match same_commit {
            Some(spool) => spool,
            None => PartSpool::create(directory, chain)?,
        };
        self.spool.insert(spool).append(index, body)
    }

    /// True for a commit without parts.
    pub(super) fn has_parts_of(&self, commit: &Commit) -> bool {
        match &self.spool {
            Some(spool) if spool.chain == commit.chain() => {
                (0..commit.parts()).all(|index| spool.extents.contains_key(&index))
            }
            _ => commit.parts() == 0,
        }
    }
}

fn not_in_queue() -> Error {
    Error::retry(codes::QUEUE_GAP, "the queue does not have what this copy needs")
        .hint("this node asks the nodes in `follow` for it")
}

impl Source for Delivery {
    fn standing(&mut self) -> Result<Standing> {
        let SourceHead { lineage, verified, leader, .. } = self.head.clone();
        let holder = leader.map(|leader| Holder {
            node: leader.name,
            advertise: leader.url,
            ..Holder::default()
        });
        let tag = lineage.last().map(|entry| entry.tag).unwrap_or_default();
        Ok(Standing { position: self.to, tag, at: self.complete_at, verified, holder, lineage })
    }

    fn after(&mut self, version: Version, _bytes: usize) -> Result<Vec<Commit>> {
        if version != self.from.version {
            return Err(not_in_queue());
        }
        Ok(std::mem::take(&mut self.commits))
    }

    fn part(&mut self, _: Version, index: u32) -> Result<Vec<u8>> {
        let spool = self.spool.as_ref().ok_or_else(not_in_queue)?;
        let extent = spool.extents.get(&index).ok_or_else(not_in_queue)?;
        let mut body = vec![0; extent.length];
        spool.file.read_exact_at(&mut body, extent.start).map_err(io_failed)?;
        Ok(body)
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        for end in [self.from, self.to] {
            if end.version == version {
                return Ok(Some(end.chain));
            }
        }
        Ok(None)
    }

    fn oldest(&mut self) -> Result<Option<Version>> {
        Ok(Some(self.from.version.next()))
    }

    fn digests(&mut self) -> Result<DatabaseDigest> {
        Err(not_in_queue())
    }

    fn snapshot(&mut self, _: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>) -> Result<Standing> {
        Err(not_in_queue())
    }
}
