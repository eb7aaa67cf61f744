//! Every download is compared with its dumb twin: reading the source directly.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use syncline_base::change::Standing;
use syncline_base::change::*;
use syncline_base::error::{Error, Result};
use syncline_base::pacing::Pace;
use syncline_store::answers::StoredResponse;
use syncline_store::{Encoding, SnapshotItem, Source};
use syncline_test_kit::tier::is_long;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::server::MAX_SESSIONS;
use super::{Download, TransferServer, download, format};

fn draw(seed: u64, n: u64) -> u64 {
    xxh3_64_with_seed(&n.to_le_bytes(), seed)
}

/// A database with every kind of item, or an empty one if `rows` is 0.
#[derive(Clone, Copy, Default)]
struct Generated {
    rows: u64,
    /// Scattered updates, inserts and deletes, placed by `seed`.
    changes: u64,
    seed: u64,
    blob: usize,
    damaged: bool,
}

fn rows(rows: u64) -> Generated {
    Generated { rows, ..Generated::default() }
}

impl Source for Generated {
    fn encoding(&mut self) -> Result<Encoding> {
        Ok([Encoding::Utf8, Encoding::Utf16Le, Encoding::Utf16Be][self.seed as usize % 3])
    }
    fn standing(&mut self) -> Result<Standing> {
        let (epoch, version, tag) = (Epoch(2), Version(9 + self.changes), Tag(u64::MAX));
        let position = Position { epoch, version, chain: Chain(3), digest: Digest(4) };
        let lineage = Lineage(vec![LineageEntry { epoch, tag, first: Version(5) }]);
        Ok(Standing {
            position,
            tag,
            at: Timestamp(6),
            verified: Version(7),
            holder: None,
            lineage,
        })
    }
    fn digests(&mut self) -> Result<DatabaseDigest> {
        let table = TableDigest { fingerprint: Fingerprint(1), rows: self.rows, digest: Digest(2) };
        Ok((self.rows > 0).then(|| ("t".to_owned(), table)).into_iter().collect())
    }
    fn after(&mut self, _: Version, _: usize) -> Result<Vec<Commit>> {
        unreachable!()
    }
    fn part(&mut self, _: Version, _: u32) -> Result<Vec<u8>> {
        unreachable!()
    }
    fn chain_at(&mut self, _: Version) -> Result<Option<Chain>> {
        unreachable!()
    }
    fn oldest(&mut self) -> Result<Option<Version>> {
        unreachable!()
    }
    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing> {
        use ValueRef::*;
        if self.rows == 0 {
            return self.standing();
        }
        let object = |kind, name: &str| Object {
            kind,
            name: name.into(),
            table: "t".into(),
            sql: "é".into(),
        };
        each(SnapshotItem::Object(&object(ObjectKind::Table, "t")))?;
        let stride = (self.rows / self.changes.max(1)).max(1);
        for n in 0..self.rows {
            let is_changed = self.changes > 0 && draw(self.seed, n / stride) % stride == n % stride;
            let ids = if is_changed { [&[][..], &[0], &[0, 1]][(n % 3) as usize] } else { &[0] };
            for id in ids.iter().map(|id| 2 * n + id) {
                let value = draw(u64::from(is_changed && ids.len() == 1), id);
                let mail = format!("{value:016x}@example.org");
                let (id, real) = (Integer(id as i64), Real(value as f64));
                let values =
                    &[id, Text(&mail), Text(&mail[..10]), real, Integer(value as i64 >> 40)];
                each(SnapshotItem::Row { table: "t", rowid: None, values })?;
            }
        }
        if self.damaged {
            return Err(Error::corrupt("SQLITE_CORRUPT", "a page is damaged"));
        }
        each(SnapshotItem::Object(&object(ObjectKind::Table, "u")))?;
        let values = &[Blob(&vec![7; self.blob]), Null];
        each(SnapshotItem::Row { table: "u", rowid: Some(i64::MIN), values })?;
        for kind in [ObjectKind::Index, ObjectKind::View, ObjectKind::Trigger] {
            each(SnapshotItem::Object(&object(kind, "other")))?;
        }
        each(SnapshotItem::Sequence("t", 8))?;
        each(SnapshotItem::Setting("user_version", -1))?;
        self.standing()
    }
    fn answers(
        &mut self,
        version: Version,
        each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        (0..self.rows.min(3)).try_for_each(|sequence| {
            let id = &RequestId { client: "client".into(), sequence };
            each(StoredResponse { id, version, at: Timestamp(5), response: b"done" })
        })
    }
}

fn fold(hash: &mut u64, item: impl std::fmt::Debug) -> Result<()> {
    *hash = xxh3_64_with_seed(format!("{item:?}").as_bytes(), *hash);
    Ok(())
}

struct Nodes {
    server: TransferServer,
    dir: tempfile::TempDir,
    spool: PathBuf,
}

impl Nodes {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Nodes { server: TransferServer::default(), spool: dir.path().join("spool"), dir }
    }

    fn answer(&self, source: Generated, request: &[u8]) -> Result<Vec<u8>> {
        self.server.answer(request, self.dir.path(), Pace::Full, &|| Ok(Box::new(source)))
    }

    fn download(
        &self,
        mut local: Option<Generated>,
        mut call: impl FnMut(Vec<u8>) -> Result<Vec<u8>>,
    ) -> Result<Download> {
        let mut progress = |done, total| assert!(total == 0 || done <= total);
        download(&mut call, local.as_mut().map(|local| local as _), &self.spool, &mut progress)
    }

    /// Downloads and compares. Returns the uncompressed bytes of both directions.
    fn check(&self, mut source: Generated, local: Option<Generated>) -> (usize, Download) {
        let (mut bytes, mut calls, began) = (0, 0, Instant::now());
        let call = |request: Vec<u8>| {
            let response = self.answer(source, &request)?;
            assert!(request.len() <= 1 << 20 && response.len() <= (4 << 20) + 10);
            bytes += request.len() + response.len();
            calls += 1;
            Ok(response)
        };
        let mut got = self.download(local, call).unwrap();
        println!("seed {}: {bytes} bytes, {calls} calls, {:?}", source.seed, began.elapsed());
        let (mut ours, mut theirs) = (0, 0);
        let standing = source.snapshot(&mut |item| fold(&mut theirs, item)).unwrap();
        source.answers(standing.position.version, &mut |item| fold(&mut theirs, item)).unwrap();
        assert_eq!(got.snapshot(&mut |item| fold(&mut ours, item)).unwrap(), standing);
        got.answers(Default::default(), &mut |item| fold(&mut ours, item)).unwrap();
        assert_eq!(ours, theirs);
        assert_eq!(got.digests().unwrap(), source.digests().unwrap());
        assert_eq!(got.encoding().unwrap(), source.encoding().unwrap());
        (bytes, got)
    }
}

#[test]
fn any_local_copy_gives_the_same_snapshot() {
    let damaged = Generated { damaged: true, ..rows(300) };
    for source in [rows(0), rows(1), Generated { changes: 30, ..rows(300) }] {
        for local in [None, Some(rows(0)), Some(rows(5)), Some(rows(900)), Some(damaged)] {
            let nodes = Nodes::new();
            nodes.check(source, local).1.discard();
            assert_eq!(fs::read_dir(nodes.dir.path()).unwrap().count(), 0);
            assert_eq!(nodes.server.open_files(), 0);
        }
    }
}

#[test]
fn a_row_may_be_larger_than_a_response() {
    let (nodes, source) = (Nodes::new(), Generated { blob: 4_300_000, ..rows(1) });
    let mut got = nodes.download(None, |request| nodes.answer(source, &request)).unwrap();
    let (blob, mut found) = (vec![7; source.blob], false);
    let mut each = |item: SnapshotItem<'_>| {
        found |=
            matches!(item, SnapshotItem::Row { values: [ValueRef::Blob(b), _], .. } if *b == blob);
        Ok(())
    };
    got.snapshot(&mut each).unwrap();
    assert!(found);
}

#[test]
fn cost_follows_the_difference() {
    for (changes, limit) in [(0, 1_000), (10, 13_000)] {
        let (bytes, got) =
            Nodes::new().check(Generated { changes, ..rows(10_000) }, Some(rows(10_000)));
        assert!(bytes < limit && got.reused_local);
    }
}

/// The link breaks after every 20 kB, more often than the server has slots. Another node sends the rest.
#[test]
fn a_broken_download_resumes_against_a_newer_snapshot() {
    let mut nodes = Nodes::new();
    for _ in 0..8 {
        let mut is_cut = false;
        let failed = nodes.download(None, |request| {
            if is_cut {
                return Err(Error::unavailable("PEER_UNREACHABLE", "the link broke"));
            }
            let mut response = nodes.answer(rows(3_000), &request)?;
            response.truncate(20_000);
            is_cut = response.len() == 20_000;
            Ok(response)
        });
        assert_eq!(failed.err().unwrap().message(), "the link broke");
    }
    nodes.server = TransferServer::default();
    let (bytes, got) = nodes.check(Generated { changes: 3, ..rows(3_000) }, None);
    assert!(bytes < 45_000 && !got.reused_local);
}

#[test]
fn a_torn_spool_is_reused_up_to_the_damage() {
    for seed in 0..24 {
        let (nodes, source) = (Nodes::new(), Generated { changes: 40, seed, ..rows(500) });
        let local = (seed % 2 == 0).then_some(rows(400));
        let (whole, _) = nodes.check(source, local);
        let mut spool = fs::read(&nodes.spool).unwrap();
        let at = if seed < 3 { 3 } else { draw(seed, 0) as usize % spool.len() };
        match seed % 3 {
            0 => spool.truncate(at),
            1 => spool[at..].fill(0),
            _ => spool[at..].iter_mut().take(70).for_each(|byte| *byte ^= 0xd5),
        }
        fs::write(&nodes.spool, spool).unwrap();
        assert!(nodes.check(source, local).0 < whole - at + 3_000);
    }
}

#[test]
fn malformed_messages_do_not_panic() {
    for seed in 0..600 {
        let (nodes, mut count) = (Nodes::new(), 0);
        let mut damage = |mut message: Vec<u8>| {
            if count == draw(seed, 0) % 10 && !message.is_empty() {
                let at = draw(seed, 1) as usize % message.len();
                match seed % 3 {
                    0 => message.truncate(at),
                    1 => message[at] = draw(seed, 2) as u8,
                    _ => drop(message.splice(at..at, [0xff; 8])),
                }
            }
            count += 1;
            message
        };
        let call = |request| nodes.answer(rows(30), &damage(request)).map(&mut damage);
        let read = nodes.download((seed % 2 == 0).then_some(rows(20)), call).and_then(|mut got| {
            got.snapshot(&mut |_| Ok(()))?;
            got.answers(Default::default(), &mut |_| Ok(()))
        });
        assert!(
            read.err().is_none_or(|error| error.code().starts_with("TRANSFER_")),
            "seed {seed}"
        );
    }
}

#[test]
fn a_damaged_source_fails_the_download() {
    let (nodes, source) = (Nodes::new(), Generated { damaged: true, ..rows(9) });
    let error = nodes.download(None, |request| nodes.answer(source, &request)).err().unwrap();
    assert!(error.message().contains("SQLITE_CORRUPT"));
}

#[test]
fn sessions_are_bounded_and_expire() {
    let open = |nodes: &Nodes, id: usize| {
        nodes.answer(rows(1), &format::request(format::OPEN, &[0, id as u64, 0], []))
    };
    let nodes = Nodes::new();
    assert!((0..MAX_SESSIONS).all(|id| open(&nodes, id).is_ok()));
    assert_eq!(open(&nodes, MAX_SESSIONS).unwrap_err().code(), "SNAPSHOTS_BUSY");

    let (mut nodes, began) = (Nodes::new(), Instant::now());
    nodes.server.idle_timeout = Some(Duration::from_millis(10));
    let status = [vec![format::STATUS], open(&nodes, 0).unwrap()].concat();
    while nodes.server.open_files() > 0 {
        assert!(began.elapsed() < Duration::from_secs(30));
        std::thread::yield_now();
    }
    assert_eq!(nodes.answer(rows(1), &status).unwrap_err().code(), "TRANSFER_EXPIRED");
}

#[test]
fn a_hundred_differences_in_a_million_rows_cost_under_128_kib() {
    if !is_long() {
        return;
    }
    let local = rows(1_000_000);
    assert!(Nodes::new().check(Generated { changes: 100, ..local }, Some(local)).0 < 128 << 10);
    let (full, _) = Nodes::new().check(local, None);
    // Only the larger side drops its lowest level.
    assert!(Nodes::new().check(rows(3_000_000), Some(local)).0 < full * 21 / 10);
}
