//! What a start, `verify` and `resolve` do at a mirror. All of them wait for its thread.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::background::Background;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::{run_blocking, wait};
use syncline_protocol::heal::recount::VerifyReport;
use syncline_store::sqlite::watch::{FileOrigin, Openers};

use super::attachment::{Attachment, FirstRound};
use super::published::{Published, PublishedRecord};
use super::state::{Command, MirrorState, options_of};
use super::thread::{self, Writer};
use crate::database::Database;
use crate::database::verify::VerifyMode;
use crate::options::{DatabaseOptions, Role};
use crate::state::commit_kind::CommitKind;
use crate::state::task::closing;
use crate::state::{Shared, lock};

/// A small file is loaded before the first client arrives.
const FIRST_ROUND: Duration = Duration::from_secs(2);

/// Runs before any file is opened. The node would write its own tables into a source that is also its copy.
pub(crate) fn check_options(options: &DatabaseOptions) -> Result<()> {
    let replication = &options.replication;
    let Some(mirror) = &replication.mirror else { return Ok(()) };
    if !replication.own_disk || replication.writers.is_some() {
        let message =
            "a mirror must be the only leader of its database, and keep its copy on its own disk";
        return Err(Error::invalid(codes::CONFIG_CONFLICT, message).hint("use the preset `mirror`"));
    }
    let identity = |path| options.disk.identity(path).ok().flatten();
    let source = identity(&mirror.source);
    for own in options.backing.file().into_iter().chain(options.copy_file.as_deref()) {
        if own == mirror.source || (source.is_some() && identity(own) == source) {
            let message =
                format!("{} would be both the source and this node's copy", own.display());
            return Err(Error::invalid(codes::CONFIG_CONFLICT, message)
                .hint("give the node a data directory of its own, and keep copy_file apart from the source"));
        }
    }
    Ok(())
}

/// `serve` takes the configuration of a `run` for that of a mirror of its own. It would promote a cluster's member, and
/// trust a working copy.
pub(crate) fn ensure_not_taken_from_run(shared: &Shared) -> Result<()> {
    if !shared.write_rules.has_source() || shared.options.role != Role::Writer {
        return Ok(());
    }
    if shared.membership.state().file.record.roster.granted.is_none() {
        return PublishedRecord::ensure_stopped_cleanly(
            &shared.options,
            &options_of(shared).source,
        );
    }
    let message = format!("this node's copy of {} belongs to a cluster", shared.options.name);
    Err(Error::invalid(codes::CLUSTER_MANAGED, message)
        .hint("start this node with `syncline run -c FILE --publish PORT:APP_PORT -- COMMAND`"))
}

/// The database must have a source.
pub(crate) fn published(database: &Database) -> &Published {
    &MirrorState::of(database.shared()).published
}

type Attached = (Arc<Attachment>, Background);

/// Starts to read a working copy. No process may have written to the file since it was chosen.
pub(crate) fn attach(database: &Database, first: FirstRound) -> Result<Arc<Attachment>> {
    let state = MirrorState::of(database.shared());
    assert!(state.is_detached(), "one thread reads the file");
    state.published.claim()?;
    let attachment = Arc::new(Attachment::new(database, first));
    let thread = thread::start(
        database.shared().clone(),
        Writer::OfAnyEpoch(attachment.clone()),
        Some(first),
    )?;
    let attached: Attached = (attachment.clone(), thread);
    *lock(&state.attached) = Some(Box::new(attached));
    Ok(attachment)
}

pub(crate) fn attachment(database: &Database) -> Option<Arc<Attachment>> {
    let attached = lock(&MirrorState::of(database.shared()).attached);
    Some(attached.as_ref()?.downcast_ref::<Attached>()?.0.clone())
}

/// Closes the working copy, if there is one, without another round. Blocks on storage.
pub(crate) fn detach(database: &Database) {
    let Some(attachment) = attachment(database) else { return };
    attachment.end(closing());
    let thread = lock(&MirrorState::of(database.shared()).attached).take();
    drop(thread);
}

/// Fails if the source cannot be mirrored. But a node that has a copy starts all the same, since that may be the last one.
pub(crate) fn wait_for_first_round(database: &Database) -> Result<()> {
    let shared = database.shared();
    let Some(state) = MirrorState::if_leading(shared) else { return Ok(()) };
    // The file was just written from this copy, so clients need not wait for the comparison.
    let export = FileOrigin::of_export(&options_of(shared).source);
    if export.is_some_and(|export| export.position.chain == shared.position().chain) {
        return Ok(());
    }
    match wait(FIRST_ROUND, state.ask(Command::CatchUp)) {
        Some(Err(error)) if error.kind() == Kind::Invalid && shared.own_view().is_empty() => {
            Err(error)
        }
        _ => Ok(()),
    }
}

impl Database {
    /// Waits until the mirror has accepted its source and has all its commits, however long that takes.
    pub(crate) async fn read_source(&self, keep_source: bool) -> Result<()> {
        self.ask_mirror(if keep_source { Command::KeepSource } else { Command::CatchUp }).await
    }

    /// The last round, however long it takes. It also finds the indexes that a restore would get wrong.
    pub(crate) async fn finish_source(&self) -> Result<()> {
        self.ask_mirror(Command::Finish).await
    }

    /// Whether an application has the source open now. `None` if the mirror cannot tell.
    pub async fn is_source_in_use(&self) -> Result<Option<bool>> {
        self.ask_mirror(Command::Probe).await?;
        let openers = lock(&MirrorState::of(self.shared()).view).openers;
        Ok(match openers.unwrap_or(Openers::Unknown) {
            Openers::OnlyUs => Some(false),
            Openers::Others => Some(true),
            Openers::Unknown => None,
        })
    }

    async fn ask_mirror(&self, command: Command) -> Result<()> {
        if self.shared().write_rules.has_source() && MirrorState::of(self.shared()).is_detached() {
            return Ok(());
        }
        let Some(state) = MirrorState::if_leading(self.shared()) else {
            let message = "this node is not the mirror, so no copy gets the file's commits";
            return Err(Error::retry(codes::NOT_WRITER, message)
                .hint("run the application at the node that leads, or promote this node"));
        };
        state.ask(command).await.map(drop)
    }
}

/// Accepts a file that has stopped the mirror.
pub(crate) fn keep_source(database: &Database) -> Result<()> {
    let has_stopped = |state: &&MirrorState| {
        lock(&state.view).problem.as_ref().is_some_and(|error| error.code() == codes::RESTORED)
    };
    let Some(state) = MirrorState::if_leading(database.shared()).filter(has_stopped) else {
        return Err(Error::invalid(
            codes::NOTHING_TO_RESOLVE,
            "no mirror at this node is waiting for a decision",
        )
        .hint("`syncline status` shows the state of each database"));
    };
    run_blocking(state.ask(Command::KeepSource)).map(drop)
}

/// Builds a new copy from the source. None unless this node mirrors a source now.
pub(crate) fn rebuild(database: &Database) -> Option<Result<()>> {
    let state = MirrorState::if_leading(database.shared())?;
    Some(fill(database, state))
}

fn fill(database: &Database, state: &MirrorState) -> Result<()> {
    database.shared().write_rules.admit(CommitKind::Repair)?;
    if database.shared().membership.is_managed() {
        let message = "in a cluster, a copy is repaired from another member, and not from the application's file";
        return Err(Error::invalid(codes::CLUSTER_MANAGED, message)
            .hint("promote a member that passes `syncline verify`, and repeat the command here"));
    }
    run_blocking(state.ask(Command::Fill)).map(drop)
}

/// Recounts the source and the copy. None unless this node mirrors a source now.
pub(crate) fn verify(database: &Database, mode: VerifyMode) -> Option<Result<VerifyReport>> {
    let state = MirrorState::if_leading(database.shared())?;
    Some(verify_and_mend(database, state, mode))
}

fn verify_and_mend(
    database: &Database,
    state: &MirrorState,
    mode: VerifyMode,
) -> Result<VerifyReport> {
    let mut report = recount_both(database, state)?;
    if !report.equal && mode == VerifyMode::Repair {
        fill(database, state)?;
        report = VerifyReport { findings: report.findings, ..recount_both(database, state)? };
    }
    for (name, reason) in &lock(&state.view).inexact {
        report.equal = false;
        report.findings.push(format!("{name} is not mirrored exactly: {reason}"));
    }
    Ok(report)
}

fn recount_both(database: &Database, state: &MirrorState) -> Result<VerifyReport> {
    let differences = run_blocking(state.ask(Command::Recount))?;
    // The next round stores what the recount has found in the indexes.
    run_blocking(state.ask(Command::CatchUp))?;
    let mut report = VerifyReport::of(database.with_reader(|reader| reader.recount())?);
    database.shared().record_recount(report.difference());
    report.add(database.with_replica(|replica| replica.check_drift(None))?);
    database.shared().damage.forget_earlier();
    report.add(differences);
    Ok(report)
}
