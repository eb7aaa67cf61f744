//! A node's copy as plain values. If the run has stores, a SQLite store on a power-loss disk takes every step too, and
//! must agree after each step and each crash.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use syncline_base::change::{
    BodyWriter, Captured, Chain, Commit, Epoch, Lineage, LineageEntry, Position, Standing, Tag,
    Timestamp, Version,
};
use syncline_protocol::heal::{Rung, Side, next_step};
use syncline_store::sqlite::{SqliteStore, Sync};
use syncline_store::vfs::MemoryDisk;
use syncline_store::{Source, Store};

#[derive(Clone, Default)]
pub struct History {
    pub position: Position,
    pub lineage: Lineage,
    pub log: Vec<Rc<Commit>>,
}

impl History {
    pub fn chain_at(&self, version: Version) -> Option<Chain> {
        match version.0 as usize {
            0 => Some(Chain::default()),
            count => self.log.get(count - 1).map(|commit| commit.chain()),
        }
    }

    pub fn has(&self, write: Position) -> bool {
        self.chain_at(write.version) == Some(write.chain)
    }

    /// This history with one more commit, which counts up `user_version`.
    pub fn extended(&self, at: Timestamp) -> History {
        let Position { version, chain, digest, .. } = self.position;
        let mut body = BodyWriter::default();
        body.setting("user_version", version.0 as i64, version.next().0 as i64);
        let epoch = self.lineage.last().expect("a leader has an epoch");
        let commit = Captured { at, body: body.0.0, digest }.order(epoch, version.next(), chain);
        let mut extended = History { position: commit.position(), ..self.clone() };
        extended.log.push(Rc::new(commit));
        extended
    }

    pub fn next_step(&self, source: &History) -> Rung {
        self.as_side(|mine| source.as_side(|theirs| next_step(mine, theirs).unwrap()))
    }

    fn as_side(&self, decide: impl FnOnce(&mut Side<'_>) -> Rung) -> Rung {
        let standing = &Standing {
            position: self.position,
            lineage: self.lineage.clone(),
            tag: Tag(0),
            at: Timestamp(0),
            verified: Version(0),
            holder: None,
        };
        let oldest = self.log.first().map(|commit| commit.version());
        decide(&mut Side { standing, oldest, chain_at: &mut |version| Ok(self.chain_at(version)) })
    }
}

pub struct Replica {
    pub history: Rc<History>,
    held: Vec<Chain>,
    sqlite: Option<(SqliteStore, Arc<MemoryDisk>)>,
}

fn open(disk: MemoryDisk) -> (SqliteStore, Arc<MemoryDisk>) {
    let disk = Arc::new(disk);
    (SqliteStore::open(disk.clone(), Path::new("/main.db"), Sync::Full, 1 << 20).unwrap(), disk)
}

impl Replica {
    pub fn new(has_store: bool) -> Replica {
        let sqlite = has_store.then(|| open(MemoryDisk::power_loss()));
        Replica { history: Rc::default(), held: Vec::new(), sqlite }
    }

    /// What is left after a power loss. This replica can no longer be written to.
    pub fn after_power_loss(&self, seed: u64) -> Replica {
        let sqlite = self.sqlite.as_ref().map(|(_, disk)| open(disk.crash(seed)));
        let mut left = Replica { history: self.history.clone(), held: self.held.clone(), sqlite };
        left.check_store();
        left
    }

    /// Takes the lineage of `source`, and at most `most` of its next commits.
    pub fn apply(&mut self, source: &History, most: usize) {
        let history = Rc::make_mut(&mut self.history);
        let commits = source.log[history.log.len()..].iter().take(most);
        history.log.extend(commits.clone().cloned());
        history.lineage.clone_from(&source.lineage);
        self.finish(|store| {
            let commits: Vec<_> = commits.map(|commit| Commit::clone(commit)).collect();
            store.release_held_when_applied();
            store.apply(&source.lineage, &commits, &mut |_, _| unreachable!()).unwrap()
        });
    }

    pub fn rewind(&mut self, to: Version) {
        let History { log, lineage, .. } = Rc::make_mut(&mut self.history);
        self.held.extend(log.drain(to.0 as usize..).map(|commit| commit.chain()));
        lineage.0.truncate(lineage.0.partition_point(|entry| entry.first <= to).max(1));
        self.finish(|store| store.rewind(to, "undone", Timestamp(0)).unwrap());
        self.check_store();
    }

    pub fn begin_epoch(&mut self, epoch: Epoch, tag: Tag) {
        let History { position, lineage, .. } = Rc::make_mut(&mut self.history);
        assert!(
            lineage.last().is_none_or(|last| last.epoch < epoch),
            "the copy knows a later epoch"
        );
        lineage.begin(LineageEntry { epoch, tag, first: position.version.next() });
        self.finish(|store| store.begin_epoch(Epoch(epoch.0 - 1), tag).unwrap());
    }

    /// Derives the position, and lets the store take the same step.
    fn finish(&mut self, step: impl FnOnce(&mut SqliteStore) -> Position) {
        let History { position, lineage, log } = Rc::make_mut(&mut self.history);
        *position = log.last().map(|commit| commit.position()).unwrap_or_default();
        position.epoch = lineage.at(position.version.next()).map_or(Epoch(0), |entry| entry.epoch);
        if let Some((store, _)) = &mut self.sqlite {
            assert_eq!((step(store), store.lineage()), (*position, &*lineage));
        }
    }

    /// The store has the same history, and holds every commit that it has undone and not applied again.
    pub fn check_store(&mut self) {
        let Some((store, _)) = &mut self.sqlite else { return };
        let History { position, lineage, log } = &*self.history;
        assert_eq!((store.position(), store.lineage()), (*position, lineage));
        let stored = store.after(Version(0), usize::MAX).unwrap();
        assert!(stored.iter().eq(log.iter().map(Rc::as_ref)), "the logs differ");
        let held = store.held().unwrap().into_iter().map(|held| held.commit);
        assert!(
            held.clone().all(|held| !stored.contains(&held)),
            "a commit that came back is still held"
        );
        let kept: Vec<_> = held.chain(stored).map(|commit| commit.chain()).collect();
        assert!(
            self.held.iter().all(|undone| kept.contains(undone)),
            "an undone commit is not held"
        );
    }
}
