//! The commits that a consumer took from the queue, as a [`Source`] that ends with the last of them.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::shipment::SourceHead;
use crate::change::{Chain, Commit, DatabaseDigest, Lineage, Position, Timestamp, Version};
use crate::error::{Error, Result};
use crate::ship::transfer::io_failed;
use crate::store::{Holder, SnapshotItem, Source, Standing};

/// The parts of the commit that comes next, in a file without a name.
struct PartSpool {
    chain: Chain,
    file: File,
    length: u64,
    places: HashMap<u32, (u64, usize)>,
}

#[derive(Default)]
pub(crate) struct Delivery {
    /// Of the last message that fitted.
    pub head: SourceHead,
    from: Position,
    /// Where the copy stands once it has applied this.
    pub(super) to: Position,
    pub(super) commits: Vec<Commit>,
    /// When the source stood at `to`, as far as is known.
    pub complete_at: Timestamp,
    spool: Option<PartSpool>,
}

impl Delivery {
    pub(super) fn begin(&mut self, position: Position, lineage: Lineage) {
        self.spool.take_if(|_| position.version != self.from.version);
        (self.from, self.to, self.head.lineage, self.complete_at) =
            (position, position, lineage, Timestamp(0));
        self.commits.clear();
    }

    pub fn has_commits(&self) -> bool {
        self.to.version > self.from.version
    }

    pub(super) fn extend(&mut self, head: SourceHead, commits: impl Iterator<Item = Commit>) {
        self.commits.extend(commits);
        if let Some(last) = self.commits.last() {
            (self.to, self.complete_at) = (last.position(), last.header().at);
        }
        self.to.epoch =
            head.lineage.at(self.to.version.next()).map_or(self.to.epoch, |entry| entry.epoch);
        if self.to.version == head.position.version {
            self.complete_at = head.at;
        }
        self.head = head;
    }

    pub(super) fn spool_part(
        &mut self,
        directory: &Path,
        chain: Chain,
        index: u32,
        body: &[u8],
    ) -> Result<()> {
        let spool = match self.spool.take().filter(|spool| spool.chain == chain) {
            Some(spool) => spool,
            None => PartSpool {
                chain,
                file: tempfile::tempfile_in(directory).map_err(io_failed)?,
                length: 0,
                places: HashMap::new(),
            },
        };
        let spool = self.spool.insert(spool);
        if !spool.places.contains_key(&index) {
            spool.file.write_all_at(body, spool.length).map_err(io_failed)?;
            spool.places.insert(index, (spool.length, body.len()));
            spool.length += body.len() as u64;
        }
        Ok(())
    }

    pub(super) fn has_parts_of(&self, commit: &Commit) -> bool {
        let spool = self.spool.as_ref().filter(|spool| spool.chain == commit.chain());
        (0..commit.parts())
            .all(|index| spool.is_some_and(|spool| spool.places.contains_key(&index)))
    }
}

fn not_in_queue() -> Error {
    Error::retry("QUEUE_GAP", "the queue does not have what this copy needs")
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
        (version == self.from.version)
            .then(|| std::mem::take(&mut self.commits))
            .ok_or_else(not_in_queue)
    }

    fn part(&mut self, _: Version, index: u32) -> Result<Vec<u8>> {
        let spool = self.spool.as_ref().ok_or_else(not_in_queue)?;
        let (start, length) = *spool.places.get(&index).ok_or_else(not_in_queue)?;
        let mut body = vec![0; length];
        spool.file.read_exact_at(&mut body, start).map(|()| body).map_err(io_failed)
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        Ok([self.from, self.to].iter().find(|end| end.version == version).map(|end| end.chain))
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
