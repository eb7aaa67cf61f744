use std::io::Cursor;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::{StoreBuilder, Suite, log_id};
use openraft::{Entry, EntryPayload, RaftSnapshotBuilder, SnapshotMeta, StorageError, Vote};
use syncline_base::change::member::MemberId;
use syncline_store::disk::NativeDisk;
use syncline_store::vfs::MemoryDisk;

use super::file::{FileResult, OpenRaftFile, connect, write};
use super::{RaftFile, RaftStorage, RaftTypes, Register, Swap};

const PATH: &str = "/manager.raft";

impl OpenRaftFile {
    pub(super) fn lose_power(&mut self) -> FileResult<()> {
        static SEED: AtomicU64 = AtomicU64::new(0);
        let Some(disk) = &mut self.forgetful else { return Ok(()) };
        let left = Arc::new(disk.crash(SEED.fetch_add(1, Ordering::Relaxed)));
        self.connection = connect(left.as_ref(), Path::new(PATH))?;
        *disk = left;
        Ok(())
    }
}

fn forgetful_file() -> RaftFile {
    let disk = Arc::new(MemoryDisk::power_loss());
    let (file, _) = RaftFile::open(disk.clone(), Path::new(PATH), MemberId(1), |_| Ok(())).unwrap();
    file.0.lock().unwrap().forgetful = Some(disk);
    file
}

struct OnForgetfulDisk;

impl StoreBuilder<RaftTypes, RaftStorage, RaftStorage> for OnForgetfulDisk {
    async fn build(&self) -> Result<((), RaftStorage, RaftStorage), StorageError<u64>> {
        let storage = RaftStorage::load(forgetful_file()).await?;
        Ok(((), storage.clone(), storage))
    }
}

fn swap(revision: u64, value: &str) -> Swap {
    Swap { key: "main".into(), revision, value: value.into(), with: None }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_storage_suite_of_openraft_passes_with_a_power_loss_after_every_call() {
    Suite::test_all(OnForgetfulDisk).unwrap();
}

#[test]
fn one_of_two_swaps_wins_and_may_be_repeated() {
    let mut register = Register::default();
    let swaps = [swap(0, "a"), swap(0, "b"), swap(0, "a"), swap(1, "c"), swap(0, "a")];
    assert_eq!(swaps.map(|swap| register.apply(swap)), [Some(1), None, Some(1), Some(2), None]);
    assert_eq!(register.get("main"), Some((2, "c")));
}

#[tokio::test]
async fn a_restart_begins_with_the_newest_snapshot() {
    let file = forgetful_file();
    let (mut storage, mut builders) = (RaftStorage::load(file.clone()).await.unwrap(), Vec::new());
    for (index, value) in [(0, "a"), (1, "b"), (2, "c")] {
        builders.push(storage.get_snapshot_builder().await);
        let entry = Entry {
            log_id: log_id(1, 1, index),
            payload: EntryPayload::Normal(swap(index, value)),
        };
        storage.apply([entry]).await.unwrap();
    }
    for builder in builders.iter_mut().rev() {
        builder.build_snapshot().await.unwrap();
    }
    let register = RaftStorage::load(file).await.unwrap().register();
    assert_eq!(register.borrow().get("main"), Some((2, "b")));
}

#[tokio::test]
async fn a_crash_between_purging_and_installing_a_snapshot_keeps_the_log() {
    let file = forgetful_file();
    let mut storage = RaftStorage::load(file.clone()).await.unwrap();
    let blank = |index| Entry { log_id: log_id(1, 1, index), payload: EntryPayload::Blank };
    storage.blocking_append([blank(0), blank(1)]).await.unwrap();
    storage.purge(log_id(1, 1, 900)).await.unwrap();
    let state_after_crash = async || {
        let state = RaftStorage::load(file.clone()).await.unwrap().get_log_state().await.unwrap();
        [state.last_purged_log_id, state.last_log_id].map(|id| id.map(|id| id.index))
    };
    assert_eq!(state_after_crash().await, [None, Some(1)]);

    let meta = SnapshotMeta { last_log_id: Some(log_id(1, 1, 900)), ..SnapshotMeta::default() };
    storage.install_snapshot(&meta, Box::new(Cursor::new(b"{}".to_vec()))).await.unwrap();
    assert_eq!(state_after_crash().await, [Some(900), Some(900)]);
}

#[test]
fn a_file_with_a_gap_is_a_new_voter() {
    let dir = tempfile::tempdir().unwrap();
    let open = |id| {
        RaftFile::open(Arc::new(NativeDisk), &dir.path().join("raft"), MemberId(id), |_| Ok(()))
            .unwrap()
    };
    let (file, _) = open(1);
    write(&file.0.lock().unwrap().connection, "purged", &log_id::<u64>(1, 1, 900)).unwrap();
    drop(file);
    assert_eq!(open(2).1, MemberId(2));
}

#[tokio::test]
async fn a_copied_file_is_a_new_voter() {
    let dir = tempfile::tempdir().unwrap();
    let vote_in = async |name: &str, new_id| {
        let (file, id) =
            RaftFile::open(Arc::new(NativeDisk), &dir.path().join(name), MemberId(new_id), |_| {
                Ok(())
            })
            .unwrap();
        let mut storage = RaftStorage::load(file).await.unwrap();
        let had_voted = storage.read_vote().await.unwrap().is_some();
        storage.save_vote(&Vote::new(1, 1)).await.unwrap();
        (id.0, had_voted)
    };
    assert_eq!(vote_in("original", 1).await, (1, false));
    assert_eq!(vote_in("original", 2).await, (1, true));
    std::fs::copy(dir.path().join("original"), dir.path().join("copy")).unwrap();
    assert_eq!(vote_in("copy", 3).await, (3, false));
}
