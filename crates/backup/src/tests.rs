//! Backups of a store in this process, into a place that fails on purpose.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use syncline_base::change::member::{EPOCHS_PER_TERM, term_of};
use syncline_base::change::{Clock, Epoch, Position, Tag, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{Disk, NativeDisk};
use syncline_store::sqlite::{ReadConnection, SqliteStore, Sync};
use syncline_store::{Source, Store, frames};
use syncline_test_kit::random::Random;
use syncline_test_kit::tier::{scenario_size, sized};
use syncline_transport::message::{decode, encode};

use super::objects::{Listed, Objects};
use super::origin::{DatabaseId, LeaderInfo, LogSlice, Origin, Progress, ReadRequest};
use super::records::read_record;
use super::restore::Moment;
use super::{Archive, BackupJob, Catalog, Place, Scratch, Shipper, verify};

const SECOND: u64 = 1_000_000;
const FOREVER: Duration = Duration::from_secs(1 << 30);

/// A leader whose clock the test sets.
struct Leader {
    store: Mutex<SqliteStore>,
    now: Mutex<Timestamp>,
    /// What each version of its present history was, and when. The first is version 0.
    truth: Mutex<Vec<(Position, Timestamp)>>,
    is_deposed: AtomicBool,
    folder: tempfile::TempDir,
}

impl Leader {
    fn new(tag: u64) -> Arc<Leader> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("main.db");
        let mut store =
            SqliteStore::open(Arc::new(NativeDisk), &path, Sync::Off, u64::MAX).unwrap();
        store.follow().unwrap();
        let position = store.begin_epoch(Epoch(0), Tag(tag)).unwrap();
        let leader = Leader {
            store: Mutex::new(store),
            now: Mutex::new(Timestamp(1000 * SECOND)),
            truth: Mutex::new(vec![(position, Timestamp(0))]),
            is_deposed: AtomicBool::new(false),
            folder,
        };
        leader.write(1, "NULL");
        Arc::new(leader)
    }

    /// Moves the clock, and commits a row.
    fn write(&self, seconds: i64, value: &str) {
        let id = self.store.lock().unwrap().position().version.0 % 5;
        self.commit(seconds, &format!("REPLACE INTO t VALUES ({id}, {value})"));
    }

    /// Commits a small change to each value.
    fn edit(&self) {
        self.commit(1, "UPDATE t SET v = CAST(randomblob(9) || ifnull(v, '') AS BLOB)");
    }

    fn commit(&self, seconds: i64, sql: &str) {
        let at = Timestamp(self.now().0.saturating_add_signed(seconds * SECOND as i64));
        *self.now.lock().unwrap() = at;
        let mut store = self.store.lock().unwrap();
        store.begin().unwrap();
        store.begin_unit(false).unwrap();
        store.ensure_table("t", "id INTEGER PRIMARY KEY, v").unwrap();
        store.end_plain_writes().unwrap();
        store.db().execute_batch(sql).unwrap();
        store.commit_unit(at, None).unwrap();
        self.truth.lock().unwrap().push((store.commit().unwrap(), at));
    }

    /// A new epoch that lacks the last commits.
    fn fail_over(&self, lost: u64) {
        let mut store = self.store.lock().unwrap();
        let Position { epoch, version, .. } = store.position();
        let kept = version.0.saturating_sub(lost).max(1);
        store.rewind(Version(kept), "undone", Timestamp(0)).unwrap();
        let floor = Epoch((term_of(epoch) + 1) * EPOCHS_PER_TERM - 1);
        store.begin_epoch(floor, Tag(77 + epoch.0)).unwrap();
        self.truth.lock().unwrap().truncate(kept as usize + 1);
    }

    fn truth(&self) -> Vec<(Position, Timestamp)> {
        self.truth.lock().unwrap().clone()
    }
}

impl Clock for Leader {
    fn now(&self) -> Timestamp {
        *self.now.lock().unwrap()
    }
}

impl Origin for Leader {
    fn read(&self, request: &ReadRequest) -> Result<LogSlice> {
        let mut store = self.store.lock().unwrap();
        let lineage = store.lineage().clone();
        let after = request.after.unwrap_or(Version(u64::MAX >> 2));
        let chain = store.chain_at(after)?;
        let wants_commits = request.wants_commits && chain.is_some();
        let commits = if wants_commits { store.after(after, 300)? } else { Vec::new() };
        Ok(LogSlice {
            database: DatabaseId::of(&lineage, "").unwrap(),
            lineage,
            head: store.position(),
            chain,
            frames: frames::write(&commits).into(),
            may_patch: Some(true),
        })
    }

    fn part(&self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.store.lock().unwrap().part(version, index)
    }

    fn leader(&self) -> Result<LeaderInfo> {
        Ok(LeaderInfo { may_lose_commits: true, ..LeaderInfo::default() })
    }

    fn ensure_still_leads(&self) -> Result<()> {
        if self.is_deposed.load(Ordering::Relaxed) {
            return Err(Error::retry(codes::NOT_WRITER, "on purpose"));
        }
        Ok(())
    }

    fn snapshot(&self, file: &Path, progress: Progress<'_>) -> Result<()> {
        let disk: Arc<dyn Disk> = Arc::new(NativeDisk);
        let mut reader = ReadConnection::open(&disk, &self.folder.path().join("main.db"))?;
        reader.db.execute_batch("BEGIN")?;
        reader.copy_to(file, &mut |_, _| Ok(()))?;
        progress("rows", 0, 0)
    }
}

/// Objects in memory. A request that fails may have had its effect, as when a process is killed.
struct FaultyPlace(Mutex<PlaceState>);

struct PlaceState {
    objects: BTreeMap<String, Vec<u8>>,
    modified: BTreeMap<String, Timestamp>,
    clock: Option<Arc<Leader>>,
    requests: u64,
    failing_percent: usize,
    random: Random,
}

impl FaultyPlace {
    fn new(seed: u64) -> Arc<FaultyPlace> {
        let random = Random::new(seed);
        let state = PlaceState {
            objects: BTreeMap::new(),
            modified: BTreeMap::new(),
            clock: None,
            requests: 0,
            failing_percent: 0,
            random,
        };
        Arc::new(FaultyPlace(Mutex::new(state)))
    }

    fn state(&self) -> std::sync::MutexGuard<'_, PlaceState> {
        self.0.lock().unwrap()
    }

    fn request<T>(&self, effect: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T) -> Result<T> {
        let state = &mut *self.state();
        state.requests += 1;
        if !state.random.percent(state.failing_percent) {
            return Ok(effect(&mut state.objects));
        }
        if state.random.percent(50) {
            effect(&mut state.objects);
        }
        Err(Error::unavailable(codes::BACKUP_UNAVAILABLE, "on purpose"))
    }
}

impl Objects for FaultyPlace {
    fn folders(&self) -> Result<std::collections::BTreeSet<String>> {
        unreachable!("it holds one database")
    }

    /// It gives every name twice.
    fn list(&self, prefix: &str) -> Result<Vec<Listed>> {
        let objects = self.request(|objects| objects.clone())?;
        let state = self.state();
        let listed = |(name, bytes): (&String, &Vec<u8>)| Listed {
            name: name.clone(),
            bytes: bytes.len() as u64,
            modified: state.modified[name],
        };
        let twice = objects.iter().rev().chain(objects.iter());
        Ok(twice.filter(|(name, _)| name.starts_with(prefix)).map(listed).collect())
    }

    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>> {
        self.request(|objects| Some(Box::new(Cursor::new(objects.get(name)?.clone())) as _))
    }

    fn put(&self, name: &str, content: &mut dyn Read, _: u64) -> Result<()> {
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes).unwrap();
        let mut state = self.state();
        if !state.objects.contains_key(name) {
            let now = state.clock.as_ref().expect("a job has set it").now();
            state.modified.insert(name.into(), now);
        }
        drop(state);
        self.request(|objects| _ = objects.entry(name.into()).or_insert(bytes))
    }

    fn overwrite(&self, _: &str, _: &[u8]) -> Result<bool> {
        unreachable!("only `run` takes a lease")
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.request(|objects| _ = objects.remove(name))
    }
}

fn job(leader: &Arc<Leader>, place: &Arc<FaultyPlace>, keep_for: Duration) -> BackupJob {
    let mut archive = Archive::open(&Place::Folder("place".into()), None).unwrap();
    archive.objects = place.clone();
    place.state().clock.get_or_insert_with(|| leader.clone());
    let scratch = leader.folder.path().to_owned();
    BackupJob {
        restores_at_each_start: false,
        lease: None,
        origin: leader.clone(),
        archive,
        keep_for: Some(keep_for),
        scratch,
        clock: leader.clone(),
    }
}

fn catch_up(shipper: &mut Shipper) -> Result<()> {
    let mut step =
        || shipper.step(&mut |_, _, _| Ok(())).inspect(|_| shipper.wait_for_maintenance());
    for _ in 0..1000 {
        if !step()? {
            return Ok(());
        }
    }
    panic!("the shipper never catches up");
}

fn back_up(job: &BackupJob) -> Result<Version> {
    Shipper::once(job.clone(), &mut |_, _, _| Ok(())).map(|tip| tip.version)
}

/// The version, chain and digest that a moment restores to.
fn restored(job: &BackupJob, moment: Moment) -> Result<Position> {
    let mut catalog = Catalog::load(job.archive.clone())?;
    let version = catalog.find(moment)?;
    let scratch = Scratch::below(&job.scratch)?;
    let store = catalog.build(version, &scratch.file("moment.db"), &mut |_, _, _| Ok(()))?;
    Ok(Position { epoch: Epoch(0), ..store.position() })
}

fn without_epoch(position: Position) -> Position {
    Position { epoch: Epoch(0), ..position }
}

fn problems(job: &BackupJob) -> Result<Vec<Error>> {
    let mut catalog = Catalog::load(job.archive.clone())?;
    Ok(verify(&mut catalog, &job.scratch, &mut |_, _, _| Ok(()))?.problems)
}

/// Two shippers at once, restarts, failovers, a clock that goes back, and a place that fails a fifth of its requests.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_kept_moment_survives_faults_merges_and_expiry() {
    let keep_for = Duration::from_secs(40);
    for seed in 0..sized(2, 10, 200) {
        let mut random = Random::new(seed);
        let leader = Leader::new(1);
        let place = FaultyPlace::new(seed);
        let job = job(&leader, &place, keep_for);
        back_up(&job).unwrap();
        let mut shippers = [(); 2].map(|()| Shipper::continuous(job.clone()));
        let mut latest = leader.now();
        for turn in 0..240 {
            place.state().failing_percent = 20;
            let shipper = &mut shippers[random.below(2usize)];
            match random.below(20) {
                0 => leader.fail_over(random.below(3)),
                1 => *shipper = Shipper::continuous(job.clone()),
                2 => drop(back_up(&job)),
                3 => leader.write(-3, "random()"),
                4..=8 => drop(catch_up(shipper)),
                9 => leader.write(1, "randomblob(20000)"),
                10..=12 => leader.edit(),
                _ => leader.write(1, "random()"),
            }
            shipper.wait_for_maintenance();
            latest = latest.max(leader.now());
            if turn % 40 < 39 {
                continue;
            }

            place.state().failing_percent = 0;
            catch_up(shipper).unwrap();
            let truth = leader.truth();
            assert_eq!(shipper.report().stored.unwrap().chain, truth[truth.len() - 1].0.chain);
            // Under faults, maintenance seldom gets as far as a snapshot.
            back_up(&job).unwrap();
            assert_eq!(problems(&job).unwrap().len(), 0, "seed {seed}");
            // The dumb twin of `--at`, over the whole time that is to be kept.
            let oldest = (latest.0 - keep_for.as_micros() as u64).max(truth[1].1.0);
            for time in [oldest, oldest + random.below(40 * SECOND), latest.0].map(Timestamp) {
                let (expected, _) = truth.iter().take_while(|(_, at)| *at <= time).last().unwrap();
                let found = restored(&job, Moment::At(time));
                assert_eq!(found.ok(), Some(without_epoch(*expected)), "seed {seed}, turn {turn}");
            }
        }
        let catalog = Catalog::load(job.archive).unwrap();
        // The clock also goes back, so some histories are too short for a second snapshot to grow old.
        let lasted = leader.now().since(leader.truth()[1].1);
        let has_expired = catalog.history.ranges[0].first().version > Version(1);
        assert!(
            has_expired || lasted < keep_for * 5 / 4,
            "seed {seed}: nothing has expired in {lasted:?}"
        );
    }
}

#[test]
fn old_snapshots_of_a_quiet_database_expire() {
    let leader = Leader::new(1);
    let job = job(&leader, &FaultyPlace::new(0), Duration::from_secs(40));
    for _ in 0..30 {
        leader.write(6, "1");
        back_up(&job).unwrap();
    }
    let snapshots = Catalog::load(job.archive).unwrap().listing.snapshots.len();
    assert!(snapshots <= 6, "{snapshots}");
}

/// Four segments of two commits each, behind a snapshot.
fn small_backup() -> (Arc<Leader>, Arc<FaultyPlace>, BackupJob, Shipper) {
    let leader = Leader::new(1);
    let place = FaultyPlace::new(0);
    let job = job(&leader, &place, FOREVER);
    let mut shipper = Shipper::continuous(job.clone());
    catch_up(&mut shipper).unwrap();
    for _ in 0..4 {
        leader.write(1, "random()");
        leader.write(1, "random()");
        catch_up(&mut shipper).unwrap();
    }
    (leader, place, job, shipper)
}

#[test]
fn a_flipped_byte_is_named_and_never_restored() {
    let (leader, place, job, _) = small_backup();
    let newest = without_epoch(leader.truth()[9].0);
    let objects = place.state().objects.clone();
    let mut noticed = 0;
    for (name, bytes) in &objects {
        for at in (0..bytes.len()).step_by((bytes.len() / scenario_size(4, 20, 100)).max(1)) {
            place.state().objects.get_mut(name).unwrap()[at] ^= 0x10;
            match restored(&job, Moment::Newest) {
                Ok(position) => assert_eq!(position, newest),
                Err(error) => {
                    assert!(error.message().contains(name), "byte {at} of {name}: {error}");
                    assert!(problems(&job).unwrap()[0].message().contains(name));
                    noticed += 1;
                }
            }
            place.state().objects = objects.clone();
        }
    }
    assert!(noticed >= 15, "{noticed}");
}

#[test]
fn a_lost_segment_is_no_reason_to_restore_an_earlier_moment_and_the_log_replaces_it() {
    let (leader, place, job, _) = small_backup();
    let names: Vec<String> = place.state().objects.keys().cloned().collect();
    place.state().objects.remove(&names[2]);
    let error = restored(&job, Moment::Newest).unwrap_err();
    assert_eq!(error.code(), "BACKUP_MISSING");
    assert!(error.message().contains(&names[3]) && error.hint_text().contains("--position 3"));
    assert_eq!(problems(&job).unwrap().len(), 1);
    let before_it = restored(&job, Moment::Version(Version(3), None));
    assert_eq!(before_it.unwrap(), without_epoch(leader.truth()[3].0));

    back_up(&job).unwrap();
    assert_eq!(restored(&job, Moment::Newest).unwrap(), without_epoch(leader.truth()[9].0));
    assert_eq!(place.state().objects.len(), 3, "a note, a snapshot, and a merged segment");
}

#[test]
fn a_commit_that_a_failover_undid_is_listed_and_never_restored() {
    let (leader, _place, job, mut shipper) = small_backup();
    let undone = leader.truth()[9].0;
    leader.fail_over(3);
    catch_up(&mut shipper).unwrap();
    assert_eq!(restored(&job, Moment::Newest).unwrap().version, Version(6));

    (0..3).for_each(|_| leader.write(1, "random()"));
    catch_up(&mut shipper).unwrap();
    assert_eq!(restored(&job, Moment::Newest).unwrap(), without_epoch(leader.truth()[9].0));
    let error = restored(&job, Moment::Version(undone.version, Some(undone.chain))).unwrap_err();
    assert!(error.message().contains("undone"), "{error}");
    let catalog = Catalog::load(job.archive).unwrap();
    let listed = catalog.history.undone[0];
    assert_eq!((listed.epoch, listed.first, listed.last), (Epoch(1), Version(7), Version(9)));
    assert_eq!(catalog.listing.snapshots.len(), 1, "a failover needs no snapshot");
}

#[test]
fn a_restore_follows_a_merge_that_overtakes_it() {
    let (leader, _place, job, _) = small_backup();
    let mut catalog = Catalog::load(job.archive.clone()).unwrap();
    back_up(&job).unwrap();
    let scratch = Scratch::below(&job.scratch).unwrap();
    let store = catalog.build(Version(9), &scratch.file("a.db"), &mut |_, _, _| Ok(())).unwrap();
    assert_eq!(store.position(), leader.truth()[9].0);
}

#[test]
fn an_idle_database_makes_no_request_and_a_busy_one_one_a_step() {
    let (leader, place, _job, mut shipper) = small_backup();
    shipper.review_every = FOREVER;
    let before = place.state().requests;
    (0..10).for_each(|_| catch_up(&mut shipper).unwrap());
    assert_eq!(place.state().requests, before);
    leader.write(1, "random()");
    catch_up(&mut shipper).unwrap();
    assert_eq!(place.state().requests, before + 1);

    shipper.review_every = Duration::ZERO;
    (0..10).for_each(|_| catch_up(&mut shipper).unwrap());
    assert_eq!(place.state().requests, before + 2, "the notes are listed once after an upload");
}

#[test]
fn a_commit_in_parts_is_stored_merged_and_restored() {
    let (leader, _place, job, mut shipper) = small_backup();
    leader.write(1, "zeroblob(1500000)");
    leader.write(1, "1");
    assert!(leader.store.lock().unwrap().after(Version(9), 1).unwrap()[0].parts() > 0);
    catch_up(&mut shipper).unwrap();
    back_up(&job).unwrap();
    assert_eq!(restored(&job, Moment::Newest).unwrap(), without_epoch(leader.truth()[11].0));
}

/// A segment with a large value, and one with a patch for it.
fn patched_backup(bytes: usize) -> (Arc<Leader>, Arc<FaultyPlace>, BackupJob, Shipper) {
    let (leader, place, job, mut shipper) = small_backup();
    leader.write(1, &format!("randomblob({bytes})"));
    catch_up(&mut shipper).unwrap();
    leader.edit();
    catch_up(&mut shipper).unwrap();
    (leader, place, job, shipper)
}

#[test]
fn only_a_segment_with_a_patch_is_in_format_2_also_after_a_merge() {
    let (leader, _place, job, _) = patched_backup(20_000);
    let formats = || -> Vec<u64> {
        let segments = job.archive.contents().unwrap().listing.segments.into_iter();
        let header = |name: String| read_record(&mut job.archive.get(&name).unwrap()).unwrap();
        let headers = segments.map(|it| header(it.name.to_string()).unwrap());
        let format = |header: serde_json::Value| header["format"].as_u64().unwrap();
        headers.map(|it| format(serde_json::from_slice(&it).unwrap())).collect()
    };
    assert_eq!(formats(), [1, 1, 1, 1, 1, 1, 2]);
    back_up(&job).unwrap();
    assert_eq!(formats(), [2]);
    assert_eq!(restored(&job, Moment::Newest).unwrap(), without_epoch(leader.truth()[11].0));
}

/// The object's own checksum comes only at its end, when the patch has been used.
#[test]
fn a_damaged_patch_is_never_restored() {
    let (leader, place, job, _) = patched_backup(20_000);
    let name = job.archive.contents().unwrap().listing.segments.pop().unwrap().name.to_string();
    let plain = zstd::decode_all(&place.state().objects[&name][..]).unwrap();
    for at in (plain.len() / 2..plain.len()).step_by(scenario_size(23, 3, 1)) {
        let mut damaged = plain.clone();
        damaged[at] ^= 0x10;
        place.state().objects.insert(name.clone(), zstd::encode_all(&damaged[..], 1).unwrap());
        if let Ok(position) = restored(&job, Moment::Newest) {
            assert_eq!(position, without_epoch(leader.truth()[11].0), "byte {at}");
        }
    }
}

/// Patches are small, but a restore has to work through each value that they change.
#[test]
fn many_patches_call_for_a_snapshot() {
    let (leader, _place, job, mut shipper) = patched_backup(500_000);
    let mut snapshots_after = |edits| {
        (0..edits).for_each(|_| leader.edit());
        catch_up(&mut shipper).unwrap();
        back_up(&job).unwrap();
        job.archive.contents().unwrap().listing.snapshots.len()
    };
    assert_eq!([5, 35, 5].map(&mut snapshots_after), [1, 2, 2]);
}

#[test]
fn a_leader_of_release_0_5_allows_no_patches() {
    let slice = Leader::new(1).read(&ReadRequest::default()).unwrap();
    let LogSlice { database, lineage, head, chain, frames, .. } = &slice;
    let may_patch = |sent: &[u8]| decode::<LogSlice>(sent, 1 << 20).unwrap().may_patch;
    assert_eq!(may_patch(&encode(&(database, lineage, head, chain, frames))), None);
    assert_eq!(may_patch(&encode(&slice)), Some(true));
}

#[test]
fn where_the_log_does_not_reach_a_new_snapshot_begins_a_new_range() {
    let (leader, _place, job, mut shipper) = small_backup();
    (0..3).for_each(|_| leader.write(1, "random()"));
    leader.store.lock().unwrap().drop_log().unwrap();
    catch_up(&mut shipper).unwrap();
    let truth = leader.truth();
    assert_eq!(restored(&job, Moment::Newest).unwrap(), without_epoch(truth[12].0));
    assert_eq!(restored(&job, Moment::At(truth[8].1)).unwrap(), without_epoch(truth[8].0));
    assert_eq!(restored(&job, Moment::At(truth[11].1)).unwrap_err().code(), "BACKUP_MISSING");
}

/// On a busy node, every periodic snapshot of a large database failed, and so nothing ever expired.
#[test]
fn a_snapshot_that_outlasts_the_log_counts_if_the_backup_has_its_commit() {
    for (is_shipped, is_undone) in [(true, false), (false, false), (true, true)] {
        let (leader, _place, job, mut shipper) = small_backup();
        let mut catalog = Catalog::load(job.archive.clone()).unwrap();
        let database = catalog.history.ranges[0].first().database;
        leader.write(1, "random()");
        let taken = job.take_snapshot(database, Some(&mut catalog), &mut |_, _, _| {
            if is_undone {
                leader.fail_over(1);
            }
            for _ in 0..3 {
                leader.write(1, "random()");
            }
            if is_shipped {
                catch_up(&mut shipper)?;
            }
            leader.store.lock().unwrap().drop_log()
        });
        if !is_shipped || is_undone {
            assert_eq!(taken.err().unwrap().code(), "BACKUP_INTERRUPTED");
            continue;
        }
        taken.unwrap().store(&job.archive).unwrap();
        assert!(problems(&job).unwrap().is_empty());
        assert_eq!(restored(&job, Moment::Newest).unwrap(), without_epoch(leader.truth()[13].0));
    }
}

/// The old leader's last upload arrives after its successor has begun.
#[test]
fn only_a_leader_that_is_not_deposed_claims_its_late_commits() {
    let place = FaultyPlace::new(0);
    let [old, new] = [1, 1].map(Leader::new);
    let [old_job, new_job] = [&old, &new].map(|leader| job(leader, &place, FOREVER));
    let mut shipper = Shipper::continuous(old_job).every(FOREVER);
    catch_up(&mut shipper).unwrap();
    new.fail_over(0);
    new.write(1, "'new'");
    back_up(&new_job).unwrap();

    old.is_deposed.store(true, Ordering::Relaxed);
    old.write(1, "'late'");
    catch_up(&mut shipper).unwrap();
    assert_eq!(restored(&new_job, Moment::Newest).unwrap(), without_epoch(new.truth()[2].0));

    old.is_deposed.store(false, Ordering::Relaxed);
    assert_eq!(shipper.finish(&mut |_, _, _| Ok(())).unwrap_err().code(), "BACKUP_SUPERSEDED");
    assert_eq!(restored(&new_job, Moment::Newest).unwrap_err().code(), "BACKUP_BRANCHED");
}

#[test]
fn a_place_refuses_another_database_and_an_older_history() {
    let (leader, place, own, _) = small_backup();
    leader.fail_over(0);
    back_up(&own).unwrap();
    let before = place.state().objects.clone();
    for (tag, code) in [(2, "BACKUP_FOREIGN"), (1, "BACKUP_SUPERSEDED")] {
        assert_eq!(back_up(&job(&Leader::new(tag), &place, FOREVER)).unwrap_err().code(), code);
    }
    assert!(place.state().objects == before);
}
