//! Finds a moment in a backup, and builds the database of that moment.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::catalog::Catalog;
use super::export::unpack;
use super::history::{Range, Stored};
use super::name::SnapshotName;
use super::origin::Progress;
use super::scratch::scratch_failed;
use crate::change::layout::is_system_table;
use crate::change::{
    BodyReader, Chain, Change, Commit, Decoder, Lineage, Op, Position, SchemaStep, Timestamp,
    Version,
};
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::store::sqlite::SqliteStore;
use crate::store::{Parts, Store};

/// Bytes of commits that are applied in one transaction.
const BATCH: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Moment {
    Newest,
    /// The longest prefix of the history in which no commit is later.
    At(Timestamp),
    /// A version, with its chain if the operator has given a whole position.
    Version(Version, Option<Chain>),
}

impl Catalog {
    /// The version of a moment. It never settles for an earlier one because objects are missing.
    pub fn find(&mut self, moment: Moment) -> Result<Version> {
        match moment {
            Moment::Newest => self.find_time(Timestamp(u64::MAX)),
            Moment::At(time) => self.find_time(time),
            Moment::Version(version, chain) => self.find_position(version, chain),
        }
    }

    fn find_time(&mut self, time: Timestamp) -> Result<Version> {
        let ranges = self.history.ranges.clone();
        let first = ranges[0].first();
        if first.at > time {
            let message = format!("{} begins at {}, after {time}", self.archive.place, first.at);
            return Err(Error::invalid(codes::MOMENT_UNAVAILABLE, message)
                .hint("`syncline backup list` shows what can be restored"));
        }
        let mut end = first.version;
        for range in ranges.iter().take_while(|range| range.first().at <= time) {
            if let Some(later) = self.first_later(range, time)? {
                return Ok(Version(later.0 - 1));
            }
            end = range.last();
        }
        // The missing commits may be earlier than that time, too.
        match self.history.gaps.iter().find(|gap| gap.after == end) {
            Some(gap) => Err(self.gap_error(gap)),
            None => Ok(end),
        }
    }

    fn first_later(&mut self, range: &Range, time: Timestamp) -> Result<Option<Version>> {
        let mut later = None;
        for span in range.spans.iter().filter(|span| span.segment.name.latest > time) {
            self.each_commit(span.after, span.last, &mut |commit, _| {
                later = (commit.header().at > time).then_some(commit.version());
                Ok(later.is_none())
            })?;
            if later.is_some() {
                break;
            }
        }
        Ok(later)
    }

    fn find_position(&mut self, version: Version, chain: Option<Chain>) -> Result<Version> {
        let mut undone = self.history.undone.iter();
        let was_undone = undone.any(|it| (it.first..=it.last).contains(&version));
        let stands = match (self.range_of(version).map(drop), chain) {
            (Ok(()), None) => true,
            (Ok(()), Some(chain)) => self.chain_at(version)? == chain,
            (Err(_), _) if was_undone => false,
            (Err(error), _) => return Err(error),
        };
        if stands {
            return Ok(version);
        }
        let why =
            if was_undone { "was undone by a failover" } else { "belongs to a different history" };
        Err(Error::invalid(codes::MOMENT_UNAVAILABLE, format!("that commit {version} {why}"))
            .hint("`syncline backup list` shows what can be restored, and what was undone"))
    }

    /// Builds a version in a new file, and recounts its rows against the digest that its commit states.
    pub fn build(
        &mut self,
        version: Version,
        path: &Path,
        progress: Progress<'_>,
    ) -> Result<SqliteStore> {
        let base = *self.range_of(version)?.base_of(version);
        let mut store = self.fetch_snapshot(&base, path, progress)?;
        self.advance(&mut store, version, progress)?;
        progress("recounting", 0, 0)?;
        // Applying has checked the rows that the commits touch, so a difference lies in the snapshot.
        store.prove().map_err(|error| self.blame(&base.name, error))?;
        Ok(store)
    }

    /// Downloads a snapshot, without recounting it.
    pub(super) fn fetch_snapshot(
        &self,
        snapshot: &Stored<SnapshotName>,
        path: &Path,
        progress: Progress<'_>,
    ) -> Result<SqliteStore> {
        let name = snapshot.name.to_string();
        let read_failed = |error| self.archive.read_failed(&name, error);
        let content = self.archive.get(&name)?;
        unpack(content, path, &read_failed, &mut |done| {
            progress("bytes of the snapshot", done, 0)
        })?;
        let store = SqliteStore::open_scratch(path).map_err(|it| self.blame(&snapshot.name, it))?;
        let Position { version, chain, .. } = store.position();
        if (version, chain) != (snapshot.name.version, snapshot.name.chain) {
            return Err(self.archive.damaged(&name, "it is not the snapshot that its name says"));
        }
        Ok(store)
    }

    pub(super) fn blame(&self, snapshot: &SnapshotName, error: Error) -> Error {
        match error.kind() {
            Kind::Corrupt => self.archive.damaged(&snapshot.to_string(), error.message()),
            _ => error,
        }
    }

    /// Applies the commits up to `version`. Each must continue the chain, and give its digest.
    pub(super) fn advance(
        &mut self,
        store: &mut SqliteStore,
        version: Version,
        progress: Progress<'_>,
    ) -> Result<()> {
        let from = store.position().version;
        let lineage = self.lineage.clone();
        let mut batch = Vec::new();
        let mut bytes = 0;
        self.each_commit(from, version, &mut |commit, parts| {
            batch.push(commit.clone());
            bytes += commit.frame().len();
            // A commit's parts can be read only now.
            if commit.parts() > 0 || bytes >= BATCH || commit.version() == version {
                apply(store, &lineage, &batch, parts)?;
                progress("commits", commit.version().0 - from.0, version.0 - from.0)?;
                batch.clear();
                bytes = 0;
            }
            Ok(true)
        })
    }

    /// The commits around a version, so many on each side.
    pub fn around(&mut self, version: Version, count: u64) -> Result<Vec<CommitSummary>> {
        let range = self.range_of(version)?;
        let after = Version(version.0.saturating_sub(count)).max(range.first().version);
        let last = Version(version.0.saturating_add(count)).min(range.last());
        let mut summaries = Vec::new();
        self.each_commit(after, last, &mut |commit, parts| {
            summaries.push(CommitSummary::of(commit, parts)?);
            Ok(true)
        })?;
        Ok(summaries)
    }
}

fn apply(
    store: &mut SqliteStore,
    lineage: &Lineage,
    commits: &[Commit],
    parts: Parts<'_>,
) -> Result<()> {
    store.apply(lineage, commits, parts)?;
    // The next batch reuses the pages of the log.
    store.drop_log()
}

/// What a commit did, for a person who looks for the right moment.
#[derive(Debug, Clone)]
pub(crate) struct CommitSummary {
    pub position: Position,
    pub at: Timestamp,
    /// Such as `DROP TABLE orders`.
    pub steps: Vec<String>,
    /// Inserted, updated and deleted rows, by table.
    pub rows: BTreeMap<String, [u64; 3]>,
}

impl CommitSummary {
    pub fn of(commit: &Commit, parts: Parts<'_>) -> Result<CommitSummary> {
        let mut summary = CommitSummary {
            position: commit.position(),
            at: commit.header().at,
            steps: Vec::new(),
            rows: BTreeMap::new(),
        };
        let mut reader = BodyReader::default();
        let mut is_switch = summary.add(&mut reader, commit.body())?;
        for index in 0..commit.parts() {
            is_switch |= summary.add(&mut reader, &parts(commit, index)?)?;
        }
        // Its steps would look like dropped tables.
        if is_switch {
            summary.steps = vec!["switch to format 2".into()];
            summary.rows.clear();
        }
        Ok(summary)
    }

    /// Returns whether the body begins the switch to format 2.
    fn add(&mut self, reader: &mut BodyReader, body: &[u8]) -> Result<bool> {
        let mut decoder = Decoder(body);
        let mut is_switch = false;
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) if !is_system_table(&reader.table(row.table).name) => {
                    let counts = self.rows.entry(reader.table(row.table).name.clone()).or_default();
                    match row.op {
                        Op::Insert => counts[0] += 1,
                        Op::Update => counts[1] += 1,
                        Op::Delete => counts[2] += 1,
                    }
                }
                Change::Schema(step) => {
                    is_switch |= step.begins_format_2();
                    self.steps.extend(step_in_words(&step));
                }
                _ => {}
            }
        }
        Ok(is_switch)
    }
}

pub(super) fn step_in_words(step: &SchemaStep) -> Option<String> {
    let (verb, object) = match step {
        SchemaStep::Create(object) => ("CREATE", object),
        SchemaStep::Drop(object) => ("DROP", object),
        SchemaStep::Alter { objects, .. } => ("ALTER", &objects.first()?.0),
    };
    let kind = object.kind.as_str().to_ascii_uppercase();
    (!is_system_table(&object.table)).then(|| format!("{verb} {kind} {}", object.name))
}

/// Fails if `target` is taken, or if a journal lies beside it that SQLite would apply to the new file.
pub(crate) fn ensure_free(target: &Path) -> Result<()> {
    for suffix in ["", "-wal", "-journal"] {
        let mut path = target.as_os_str().to_owned();
        path.push(suffix);
        if Path::new(&path).symlink_metadata().is_ok() {
            return Err(Error::invalid(codes::FILE_EXISTS, format!("{} exists", path.display()))
                .hint("choose another name; Syncline overwrites no file"));
        }
    }
    Ok(())
}

/// Drops Syncline's tables, and gives the file its name, whole or not at all. It must lie on the target's file system.
pub(crate) fn publish(store: SqliteStore, target: &Path) -> Result<()> {
    let built = store.into_plain_file()?;
    ensure_free(target)?;
    let link = || {
        std::fs::set_permissions(&built, std::fs::Permissions::from_mode(0o600))?;
        File::open(&built)?.sync_all()?;
        tempfile::TempPath::try_from_path(&built)?.persist_noclobber(target)?;
        File::open(folder_of(target))?.sync_all()
    };
    link().map_err(scratch_failed)
}

pub(crate) fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
