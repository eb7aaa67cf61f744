//! Finds a moment in a backup, and builds the database of that moment.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{
    BodyReader, Chain, Change, Commit, Decoder, Lineage, Op, Position, SchemaStep, Timestamp,
    Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::disk::sync_directory_of;
use syncline_store::sqlite::watch::FileOrigin;
use syncline_store::sqlite::{Inexact, PlainFile, SqliteStore};
use syncline_store::{Parts, Store};

use super::catalog::Catalog;
use super::export::unpack;
use super::history::{Range, Span, Stored};
use super::moment::{Found, MAX_CLOCK_SKEW, TimeSearch};
use super::name::SnapshotName;
use super::origin::Progress;
use super::patch;
use super::scratch::scratch_failed;

/// Bytes of commits that are applied in one transaction.
const BATCH: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    Newest,
    /// The longest prefix of the history in which no commit is later. `moment` has the exact rule.
    At(Timestamp),
    /// A version, with its chain if the operator has given a whole position.
    Version(Version, Option<Chain>),
}

fn choose_position(message: String, first: Version, second: Version) -> Error {
    Error::invalid(codes::MOMENT_UNAVAILABLE, message).hint(format!(
        "choose `--position {first}` or `--position {second}`; --dry-run shows the commits around each"
    ))
}

impl Catalog {
    /// The version of a moment. It never settles for an earlier one because objects are missing.
    pub fn find(&mut self, moment: Moment) -> Result<Version> {
        match moment {
            Moment::Newest => self.unless_before_gap(self.last_version()),
            Moment::At(time) => self.find_time(time),
            Moment::Version(version, chain) => self.find_position(version, chain),
        }
    }

    /// The time of the backup's last commit, if that commit is what [`find`](Self::find) gave for a time. The database
    /// may then have had further commits by that time.
    pub fn end_before(&self, moment: Moment, version: Version) -> Option<Timestamp> {
        let is_last = matches!(moment, Moment::At(_)) && version == self.last_version();
        self.history.ends_at().filter(|_| is_last)
    }

    pub fn last_version(&self) -> Version {
        self.history.ranges.last().map(Range::last).unwrap_or_default()
    }

    /// The commits that are missing behind `version` may belong to the moment, too.
    fn unless_before_gap(&self, version: Version) -> Result<Version> {
        if self.unreadable.as_ref().is_some_and(|(before, _)| version >= *before) {
            self.ensure_readable()?;
        }
        match self.history.gaps.iter().find(|gap| gap.after == version) {
            Some(gap) => Err(self.gap_error(gap)),
            None => Ok(version),
        }
    }

    fn find_time(&mut self, time: Timestamp) -> Result<Version> {
        let found = self.search_time(self.history.ranges.clone(), time)?;
        if let Some(ranges) = self.history.by_clock_of_commits() {
            let by_commits = self.search_time(ranges, time)?;
            self.ensure_clocks_agree(time, by_commits, found)?;
        }
        self.version_of(found, time)
    }

    fn ensure_clocks_agree(
        &self,
        time: Timestamp,
        by_commits: Found,
        by_store: Found,
    ) -> Result<()> {
        let (first, second) = match (by_commits, by_store) {
            (Found::Version(first), Found::Version(second)) if first != second => (first, second),
            (Found::TooEarly(_), Found::Version(second)) => {
                (self.history.ranges[0].first().version, second)
            }
            _ => return Ok(()),
        };
        let own = match by_commits {
            Found::TooEarly(begin) => format!("a time before version {first} of {begin}"),
            _ => format!("version {first}"),
        };
        let message = format!(
            "the clocks of the database and of {} disagree, so {time} means {own} by the database's clock, and version \
             {second} by the store's",
            self.archive.place
        );
        Err(choose_position(message, first, second))
    }

    fn search_time(&mut self, ranges: Vec<Range>, time: Timestamp) -> Result<Found> {
        let mut search = TimeSearch::new(time);
        for range in ranges {
            search.push(range.first().version, range.first().at, range.snapshots[0].modified);
            for span in &range.spans {
                let Stored { name, modified, .. } = span.segment;
                let is_earlier = name.latest <= time || time.since(modified) >= MAX_CLOCK_SKEW;
                // Reading ends at the next snapshot, unless the names show that the clock went back behind it.
                let base = range.base_of(span.after).time();
                let is_later = time < base && base <= span.segment.time();
                if is_earlier || (is_later && search.has_prefix_ended()) {
                    search.push(span.last, name.latest, modified);
                } else {
                    self.search_span(span, &mut search)?;
                }
            }
        }
        Ok(search.finish())
    }

    fn version_of(&self, found: Found, time: Timestamp) -> Result<Version> {
        match found {
            Found::Version(version) => self.unless_before_gap(version),
            Found::TooEarly(first) => {
                let message = format!("{} begins at {first}, after {time}", self.archive.place);
                Err(Error::invalid(codes::MOMENT_UNAVAILABLE, message)
                    .hint("`syncline backup list` shows what can be restored"))
            }
            Found::Ambiguous((first, first_at), (second, second_at)) => {
                let message = format!(
                    "a clock was wrong, so {time} can mean version {first} of {first_at}, or version \
                     {second} of {second_at}"
                );
                Err(choose_position(message, first, second))
            }
        }
    }

    fn search_span(&mut self, span: &Span, search: &mut TimeSearch) -> Result<()> {
        let read = self.each_commit(span.after, span.last, &mut |commit, _| {
            search.push(commit.version(), commit.header().at, span.segment.modified);
            Ok(true)
        });
        match read {
            // Damage behind a moment must not keep it from being restored.
            Err(error) if is_damage(&error) && search.has_prefix_ended() => Ok(()),
            read => read,
        }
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
        self.build_reporting(version, path, progress, &mut |damage| {
            tracing::warn!("using an earlier snapshot: {}", damage.message());
        })
    }

    /// Like [`build`](Self::build). `skipped` gets the error of each snapshot that an earlier one has to replace.
    pub fn build_reporting(
        &mut self,
        version: Version,
        path: &Path,
        progress: Progress<'_>,
        skipped: &mut dyn FnMut(&Error),
    ) -> Result<SqliteStore> {
        let mut bases = self.range_of(version)?.snapshots.clone();
        bases.retain(|snapshot| snapshot.name.version <= version);
        loop {
            let base = bases.pop().expect("a range begins with a snapshot");
            let error = match self.fetch_snapshot(&base, path, progress) {
                Ok(mut store) => {
                    // An earlier snapshot would need the same segments.
                    self.advance(&mut store, version, progress)?;
                    progress("recounting", 0, 0)?;
                    // Applying has checked the rows that the commits touch, so a difference lies in the snapshot.
                    match store.prove() {
                        Ok(_) => return Ok(store),
                        Err(error) => self.blame(&base.name, error),
                    }
                }
                Err(error) => error,
            };
            if !is_damage(&error) || bases.is_empty() {
                return Err(error);
            }
            skipped(&error);
            remove_with_journals(path)?;
        }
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
        unpack(content, path, &read_failed, &mut |done, size| {
            progress("bytes of the snapshot", done, size)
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
    pub fn advance(
        &mut self,
        store: &mut SqliteStore,
        version: Version,
        progress: Progress<'_>,
    ) -> Result<()> {
        let from = store.position().version;
        let lineage = self.lineage.clone();
        let mut batch = Vec::new();
        let mut bytes = 0;
        self.each_stored_commit(from, version, &mut |commit, parts| {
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

/// The key has opened a segment of the catalog, so an object that rejects it has a damaged header.
pub(super) fn is_damage(error: &Error) -> bool {
    error.kind() == Kind::Corrupt || error.code() == codes::BACKUP_KEY
}

/// A database file, and the journals that SQLite would apply to it.
fn with_journals(file: &Path) -> [PathBuf; 3] {
    ["", "-wal", "-journal"].map(|suffix| {
        let mut path = file.as_os_str().to_owned();
        path.push(suffix);
        path.into()
    })
}

fn remove_with_journals(file: &Path) -> Result<()> {
    for path in with_journals(file).iter().filter(|path| path.exists()) {
        std::fs::remove_file(path).map_err(scratch_failed)?;
    }
    Ok(())
}

fn apply(
    store: &mut SqliteStore,
    lineage: &Lineage,
    commits: &[Commit],
    parts: Parts<'_>,
) -> Result<()> {
    let copy = store.db();
    // Only the last commit has parts.
    let mut reader = BodyReader::default();
    store.apply(lineage, commits, &mut |commit, index| {
        patch::expand(copy, commit.version(), &mut reader, parts(commit, index)?)
    })?;
    // The next batch reuses the pages of the log.
    store.drop_log()
}

/// What a commit did, for a person who looks for the right moment.
#[derive(Debug, Clone)]
pub struct CommitSummary {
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
pub fn ensure_free(target: &Path) -> Result<()> {
    for path in with_journals(target) {
        if path.symlink_metadata().is_ok() {
            return Err(Error::invalid(codes::FILE_EXISTS, format!("{} exists", path.display()))
                .hint("choose another name; Syncline overwrites no file"));
        }
    }
    Ok(())
}

/// Makes a scratch copy the plain file `target`, and returns how that differs from a mirror's source.
pub fn publish(store: SqliteStore, target: &Path) -> Result<Inexact> {
    let plain = store.into_plain_file()?;
    publish_plain(&plain, target)?;
    Ok(plain.inexact)
}

/// Gives the file its name, whole or not at all. It must lie on the target's file system.
pub fn publish_plain(plain: &PlainFile, target: &Path) -> Result<()> {
    let built = &plain.path;
    ensure_free(target)?;
    let sync = || {
        let file = File::open(built)?;
        file.set_permissions(std::fs::Permissions::from_mode(plain.mode))?;
        file.sync_all()
    };
    sync().map_err(scratch_failed)?;
    if let Some(position) = plain.mirrored {
        FileOrigin::record_export(built, target, position)?;
    }
    let link = || {
        tempfile::TempPath::try_from_path(built)?.persist_noclobber(target)?;
        sync_directory_of(target)
    };
    link().map_err(scratch_failed)
}
