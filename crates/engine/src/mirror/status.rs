//! What a mirror says of its source.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_store::sqlite::is_exact_in_file;
use syncline_store::sqlite::watch::ScanCause;

use super::published::ApplicationStatus;
use super::state::MirrorState;
use crate::database::Database;
use crate::database::verdict::{Finding, Grade, Verdict, without_hint};
use crate::options::Role;
use crate::state::health::State;
use crate::state::{Shared, lock};

/// A copy may be so much further behind than `every`, before that is a finding.
const LAG_TOLERANCE: Duration = Duration::from_secs(10);

/// Sixteen times the size at which SQLite checkpoints by default.
const LARGE_WAL: u64 = 64 << 20;

/// A mirror, as its node sees it. The counters begin with the process.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorStatus {
    /// The application's file.
    pub source: String,
    /// Whether this node has it open. It closes the file soon after the application does.
    pub is_open: bool,
    /// Why this node cannot take a file lease, and so cannot tell when the application has closed the file. While this
    /// is set, the node keeps the file open, and it leaves `-wal` and `-shm` behind when it stops.
    pub lease_error: Option<String>,
    /// The time since the copy was last known to equal the source; none before the first round.
    pub lag_ms: Option<u64>,
    /// The snapshots of the source that were read. One without a difference makes no commit.
    pub rounds: u64,
    /// The rounds that rebuilt the copy from scratch.
    pub fills: u64,
    /// The rounds that read every page, by cause: `start`, `reopen`, `wal-lost`, `recount`, `retry`.
    pub scans: BTreeMap<String, u64>,
    /// The bytes of the pages that were read.
    pub read_bytes: u64,
    /// The time that rounds have held a snapshot.
    pub busy_ms: u64,
    /// The size of the source's WAL.
    pub wal_bytes: u64,
    /// What the copies do not have exactly as the source has it.
    pub inexact: Vec<InexactObject>,
    /// The tables that `mirror.exclude` leaves out.
    pub excluded: Vec<String>,
    /// The tables whose large rows are updated often, which makes the log and the backup grow quickly.
    pub large_values: Vec<LargeValues>,
}

/// A table whose large rows are stored whole at each update, however little of them has changed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LargeValues {
    /// Its name in the source.
    pub table: String,
    /// The updates of rows of at least 64 KiB, since the mirror last compared the whole table.
    pub updates: u64,
    /// The sum of those rows' new sizes.
    pub bytes: u64,
}

/// A table, index, view or trigger that is not mirrored exactly.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct InexactObject {
    /// Its name in the source.
    pub name: String,
    /// What the copies have instead, and why.
    pub reason: String,
}

impl Database {
    /// None unless this is the first file of an application behind a published port.
    pub fn application_status(&self) -> Option<ApplicationStatus> {
        let shared = self.shared();
        self.options().replication.mirror.as_ref()?;
        let status = lock(&MirrorState::of(shared).published.view).as_ref()?.status.clone();
        let node = match self.role() {
            Role::Writer => Some(self.options().node.clone()),
            Role::Reader => {
                let cluster = &shared.membership.state().cluster;
                cluster
                    .complete
                    .as_ref()
                    .filter(|_| !cluster.misses_leader)
                    .map(|it| it.leader.name.clone())
            }
        };
        Some(ApplicationStatus { node, ..status })
    }

    /// None unless this node mirrors a source now. Never waits for storage.
    pub fn mirror_status(&self) -> Option<MirrorStatus> {
        let state = MirrorState::if_leading(self.shared())?;
        let options = self.options().replication.mirror.as_ref()?;
        let view = lock(&state.view);
        let scans_of =
            |cause: &str| (cause.to_owned(), view.scans.get(cause).copied().unwrap_or(0));
        let inexact =
            view.inexact.iter().cloned().map(|(name, reason)| InexactObject { name, reason });
        let lag = state.freshness.age(self.shared().now());
        let large_values = view.large_values.iter().map(|(table, counted)| LargeValues {
            table: table.clone(),
            updates: counted.updates,
            bytes: counted.bytes,
        });
        Some(MirrorStatus {
            source: options.source.display().to_string(),
            is_open: view.is_open,
            lease_error: view.lease_error.clone(),
            lag_ms: view.has_read_source.then_some(lag.as_millis() as u64),
            rounds: view.rounds,
            fills: view.fills,
            scans: ScanCause::ALL.map(ScanCause::as_str).map(scans_of).into(),
            read_bytes: state.progress.read_bytes.load(Ordering::Relaxed),
            busy_ms: view.busy.as_millis() as u64,
            wal_bytes: view.wal_bytes,
            inexact: inexact.collect(),
            excluded: view.excluded.clone(),
            large_values: large_values.collect(),
        })
    }
}

/// What happened, if the command of `run` has replaced its file by one that lacks most rows.
pub(crate) fn lost_rows(shared: &Shared) -> Option<String> {
    let (what, hint) = lock(&MirrorState::if_leading(shared)?.view).lost_rows.clone()?;
    Some(format!("{what}; {hint}"))
}

/// Why the last round failed, if this node mirrors a source now.
pub(crate) fn failure_code(shared: &Shared) -> Option<&'static str> {
    let view = lock(&MirrorState::if_leading(shared)?.view);
    Some(view.problem.as_ref()?.code())
}

pub(super) fn judge(shared: &Shared, verdict: &mut Verdict) {
    let Some(state) = MirrorState::if_leading(shared) else { return };
    let every = shared.options.replication.mirror.as_ref().map_or(Duration::ZERO, |it| it.every);
    let has_copy = shared.ensure_mirror_is_loaded().is_ok();
    let lag = state.freshness.age(shared.now());
    let view = lock(&state.view);

    if let Some(problem) = &view.problem {
        let state = match problem.code() {
            codes::RESTORED => State::Restored,
            codes::SOURCE_DAMAGED => State::SourceDamaged,
            codes::DISK_FULL => State::DiskFull,
            _ if has_copy => State::Stale,
            _ => State::Loading,
        };
        verdict.needs_decision |= state == State::Restored;
        let grade = if has_copy { Grade::ReadOnly } else { Grade::Unavailable };
        let finding = Finding::new(state.as_str(), without_hint(problem), problem.hint_text());
        verdict.insert(
            finding.or_hint("fix that cause; the mirror then resumes by itself").graded(grade),
        );
    } else if !view.has_read_source {
        let read = (state.progress.read_bytes.load(Ordering::Relaxed) - view.read_earlier) >> 20;
        let what = format!("reading the whole source: {read} MiB so far");
        let hint = "wait until it has been read";
        match has_copy {
            true => verdict.add(State::Stale.as_str(), Grade::Degraded, what, hint),
            false => verdict.add(State::Loading.as_str(), Grade::Unavailable, what, hint),
        }
    } else if lag > every.saturating_add(LAG_TOLERANCE) {
        let what = format!("the copy is {} s behind its source", lag.as_secs());
        let hint =
            "this is normal after a large migration or a VACUUM; otherwise check this node's disk";
        verdict.add(State::Stale.as_str(), Grade::Degraded, what, hint);
    }

    if !view.differences.is_empty() {
        let what = format!(
            "a full comparison found that the source differs from the copy: {}",
            view.differences.join("; ")
        );
        let hint = "the source changed without a commit, so run PRAGMA integrity_check on it. The copies are \
                    updated to match the source";
        verdict.add("source-differs", Grade::Degraded, what, hint);
    }
    let inexact = view.inexact.iter().filter(|(_, reason)| !is_exact_in_file(reason));
    let inexact: Vec<&str> = inexact.map(|(name, _)| name.as_str()).collect();
    if !inexact.is_empty() && state.published.is_on() && !state.published.allows_inexact() {
        let what = format!("after a failover, the file would differ in: {}", inexact.join(", "));
        let hint = "`syncline verify` says how; add --allow-inexact if that does not matter";
        verdict.add("inexact", Grade::Degraded, what, hint);
    }
    if view.lacks_tables {
        let hint =
            "check that your application uses the path of --mirror; another file is not backed up";
        verdict.add(
            "no-tables",
            Grade::Degraded,
            "the application's file has no table".to_owned(),
            hint,
        );
    }
    if let Some((what, hint)) = &view.lost_rows {
        verdict.add("rows-vanished", Grade::Degraded, what.clone(), hint);
    }
    if view.wal_backlog >= LARGE_WAL {
        let what = format!(
            "{} MiB of the source's WAL have not been checkpointed",
            view.wal_backlog >> 20
        );
        let hint = "the application must run the checkpoints: remove wal_autocheckpoint = 0 from its settings, \
                    and end its long read transactions";
        verdict.add("wal-grows", Grade::Degraded, what, hint);
    }
}
