//! Rows that other programs changed in the backing database: finding, adopting and repairing them.
//!
//! ```text
//!                      what this copy has      what the server has        writes
//! a copy goes on       what the history says   + what others wrote        go on, but for those rows
//! a copy is filled     what is there           the same                   refused: source-damaged
//!
//! verify --adopt       scratch copy of what is there ─► a commit that says it ─► the server counts: is it so?
//!                      ─► log, digests, position ─► every copy follows, this one too
//! ```
//!
//! A replica that was filled with such rows lacks the old ones, so it must never be written over the server. The writer
//! recounts the server now and then, and resumes if the rows were changed back.
//!
//! Left out: a scratch copy on disk. A node that adopts needs memory for all rows once more.

use syncline_base::background::StopSignal;
use syncline_base::change::{Commit, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::run_blocking;
use syncline_protocol::heal::recount::{OWN_COPY_CHANGED, VerifyReport};
use syncline_store::Source;
use syncline_store::sqlite::ReadConnection;

use super::backed_leader::{BackedLeader, VERIFY_ON_DISK};
use super::condition::Event;
use super::epoch::open_backing_server;
use crate::database::Database;
use crate::database::verify::VerifyMode;
use crate::options::{BackingPlace, Role};
use crate::replica::files::{current_copy, open_synced};
use crate::replica::{Replica, held_store};
use crate::state::Shared;
use crate::state::commit_kind::CommitKind;
use crate::state::health::State;
use crate::state::serving::recount_on;
use crate::write::commit::admit;
use crate::write::leader::Leader;
use crate::write::recounter::{Occasion, Recounter};
use crate::write::unacknowledged::Unacknowledged;

/// Recounts the replica and, at a writer, the backing database. Mends the one that is wrong, as `mode` says.
pub(crate) fn verify(database: &Database, mode: VerifyMode) -> Result<VerifyReport> {
    let (shared, options) = (database.shared(), database.options());
    let on_writer = |work: fn(&mut BackedLeader) -> Result<()>| {
        database.write_queue()?.task(move |leader| work(BackedLeader::of(leader))).wait()
    };
    let findings = if shared.role() == Role::Writer && shared.state() == State::SourceDamaged {
        // The replica only has what the server once had, so the server's rows count.
        let report = recount_backing(shared)?;
        match mode {
            _ if report.equal => on_writer(BackedLeader::reload)?,
            VerifyMode::Report => return Ok(report),
            VerifyMode::Repair => return Err(repair_impossible()),
            VerifyMode::Adopt => database.mend_copy(mode)?,
        }
        report.findings
    } else {
        let Recounts { report, is_copy_right, is_backing_right } = recount_both(database)?;
        match mode {
            VerifyMode::Adopt if report.equal => {
                // The rows may agree only because of an earlier adoption that no follower has confirmed.
                run_blocking(database.confirm_unchanged(report.position))?;
                return Ok(report);
            }
            _ if report.equal || mode == VerifyMode::Report => return Ok(report),
            VerifyMode::Repair if !is_copy_right && writes_to_server(shared) => {
                match (database.mend_copy(mode), is_backing_right) {
                    // The replica's log lacks the old rows, but the server has them.
                    (Err(error), Some(true)) if error.code() == codes::REPAIR_IMPOSSIBLE => {
                        on_writer(BackedLeader::reload)?
                    }
                    (Ok(()), Some(false)) => on_writer(BackedLeader::overwrite_server)?,
                    (repaired, _) => repaired?,
                }
            }
            _ if !is_copy_right => database.mend_copy(mode)?,
            _ if options.backing.file().is_some() => return Err(backing_differs(&report.findings)),
            VerifyMode::Repair => on_writer(BackedLeader::overwrite_server)?,
            _ => database.mend_copy(mode)?,
        }
        report.findings
    };
    // A hand-over may end the recount, but not undo the adoption.
    let recounted = recount_both(database).map_err(|error| {
        if mode != VerifyMode::Adopt || error.code() != codes::CLOSING {
            return error;
        }
        let message = format!("the rows were adopted, but not counted again: {}", error.message());
        Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message)
            .hint("run `syncline verify` at the leader")
    })?;
    Ok(VerifyReport { findings, ..recounted.report })
}

struct Recounts {
    /// The findings in the replica and in the backing database.
    report: VerifyReport,
    is_copy_right: bool,
    /// `None` if the backing database was not recounted.
    is_backing_right: Option<bool>,
}

fn recount_both(database: &Database) -> Result<Recounts> {
    let (shared, options) = (database.shared(), database.options());
    let mut report = database.recount_copy()?;
    let (is_copy_right, served) = (report.equal, shared.serving.file()?);
    let is_itself =
        options.backing.file() == Some(&served.path) && served.disk.vfs() == options.disk.vfs();
    if !is_copy_right && writes_to_server(shared) {
        report.findings.push(OWN_COPY_CHANGED.to_owned());
    }
    let mut is_backing_right = None;
    // An adoption takes the server's rows, so their differences are shown even if the replica is wrong too.
    if (is_copy_right || writes_to_server(shared))
        && !is_itself
        && !shared.membership.has_own_disk()
        && shared.role() == Role::Writer
        // Skipping the backing database during an outage would vouch for rows that nobody has read.
        && !shared.state().has_given_up_backing()
    {
        let VerifyReport { position, equal, findings } =
            recount_backing(shared).map(located_in_backing).inspect_err(|_| {
                // The status must show a wrong replica even while the server is unreachable.
                if !is_copy_right {
                    shared.record_recount(report.difference());
                }
            })?;
        is_backing_right = Some(equal);
        if equal && is_copy_right && options.backing.file().is_none() {
            let queue = database.write_queue()?;
            queue
                .task(move |leader| BackedLeader::of(leader).server_is_verified(position.version))
                .wait()?;
        }
        report.equal &= equal;
        report.findings.extend(findings);
    }
    shared.record_recount(report.difference());
    Ok(Recounts { report, is_copy_right, is_backing_right })
}

fn writes_to_server(shared: &Shared) -> bool {
    shared.role() == Role::Writer
        && !shared.membership.has_own_disk()
        && shared.options.backing.file().is_none()
}

/// Recounts the backing database over a connection of its own.
pub(super) fn recount_backing(shared: &Shared) -> Result<VerifyReport> {
    match &shared.options.backing {
        BackingPlace::File(path) => {
            let file = ReadConnection::open(&shared.options.disk, path)?;
            let mut report = VerifyReport::of(file.recount()?);
            report.add(file.logged_schema()?.map(|it| it.findings()).unwrap_or_default());
            Ok(report)
        }
        BackingPlace::Server(place) => {
            let mut server = open_backing_server(shared, place.as_ref())?;
            server.recount_in_snapshot().map(VerifyReport::of)
        }
    }
}

/// The same for the writer's [`Recounter`]. All rows of a server cross the network, so no write triggers its recount.
pub(super) fn recount_in_background(
    recounter: &Recounter,
    occasion: Occasion,
    stop: &StopSignal,
) -> Result<Option<VerifyReport>> {
    let options = &recounter.shared.options;
    let report = match (&options.backing, occasion) {
        (BackingPlace::File(path), _) => {
            Some(recount_on(ReadConnection::open(&options.disk, path)?, stop)?)
        }
        (BackingPlace::Server(_), Occasion::AfterWrite) => None,
        (BackingPlace::Server(_), Occasion::Periodic) => {
            let prepared = recounter.queue.deferred_task(|leader| {
                Ok(BackedLeader::of(leader).backing.server().and_then(|it| it.background_recount()))
            });
            let Some(recount) = prepared.wait()? else { return Ok(None) };
            recount(&|| !stop.is_set())?.map(VerifyReport::of)
        }
    };
    Ok(report.map(located_in_backing))
}

fn located_in_backing(mut report: VerifyReport) -> VerifyReport {
    for line in &mut report.findings {
        line.insert_str(0, "in the backing database, ");
    }
    report
}

fn backing_differs(findings: &[String]) -> Error {
    let message =
        format!("this copy is right, the backing database is not: {}", findings.join("; "));
    Error::diverged(codes::BACKING_DIFFERS, message).hint(VERIFY_ON_DISK)
}

/// The note that status shows.
fn damage_note(damage: &Error) -> String {
    format!("{}; writes are refused until they are adopted or put back", damage.message())
}

fn repair_impossible() -> Error {
    let message = "the old rows cannot be written back: they were changed before this writer started, so \
        it has no copy of them";
    Error::diverged(codes::REPAIR_IMPOSSIBLE, message).hint(
        "put the rows back in the backing database, or promote a reader that has them and repair there, \
         or accept the current rows with `verify --adopt`",
    )
}

impl BackedLeader {
    /// Notes on the server that its rows agreed: readers that found them wrong look again.
    fn server_is_verified(&mut self, version: Version) -> Result<()> {
        self.ensure_recovered()?;
        self.durable().set_verified(version).map_err(|error| self.explain_fence(error))
    }

    /// Writes everything that this copy has over what a server has.
    fn overwrite_server(&mut self) -> Result<()> {
        admit(&self.replica, CommitKind::Repair)?;
        self.ensure_writable()?;
        self.ensure_recovered()?;
        self.flush()?;
        let Some(server) = self.backing.server() else { return Ok(()) };
        server.replace(&mut self.replica.store).map(drop)
    }

    /// A replica whose rows do not give its digest serves reads, and refuses writes.
    pub fn set_damage(&mut self, damage: Option<&Error>) {
        self.condition.apply(damage.map(damage_note).map_or(Event::Reloaded, Event::FoundDamaged));
        self.reset_health();
    }

    pub fn reset_health(&self) {
        match self.condition.damage() {
            None => self.shared.set_health(State::Ok, ""),
            Some(note) => self.shared.set_health(State::SourceDamaged, note.to_owned()),
        }
    }

    /// Fails if this copy has rows that others changed, and no others.
    pub fn ensure_undamaged(&self) -> Result<()> {
        let Some(note) = self.condition.damage() else { return Ok(()) };
        Err(Error::new(Kind::Diverged, codes::SOURCE_DAMAGED, note.to_owned()).hint(
            "`syncline verify --adopt` takes the rows as they are; or put them back in the backing database, and writing resumes",
        ))
    }

    /// Makes what others wrote on the server a commit, and follows it.
    pub fn adopt_from_server(&mut self) -> Result<Unacknowledged> {
        match self.condition.damage() {
            None => admit(&self.replica, CommitKind::Adopt)?,
            // A damaged writer cannot finish a prepared part before the adoption, so that part must not prevent it.
            Some(_) => self.shared.write_rules.admit(CommitKind::Adopt)?,
        }
        self.ensure_leader()?;
        self.ensure_recovered()?;
        self.flush()?;
        let is_right = self.condition.damage().is_none()
            && self.replica.store.drift_findings().is_empty()
            && self.replica.rows_match_digest()?;
        if let Some(damage) = self.restate_server()? {
            // From here on the server is ahead: this copy must not write before it is there, too.
            match is_right {
                true => self.condition.apply(Event::Doubted),
                false => self.set_damage(Some(&damage)),
            }
        }
        match is_right {
            true => self.catch_up()?,
            false => self.reload()?,
        }
        Ok(Unacknowledged::new(self.replica.store.position(), false))
    }

    /// If the server's rows do not give its digest, logs a commit there that states them, and returns the mismatch.
    fn restate_server(&mut self) -> Result<Option<Error>> {
        let shared = self.shared.clone();
        let Some(server) = self.backing.server() else { return Ok(None) };
        let (Replica { store: mut there, .. }, Some(damage)) =
            Replica::in_memory_as_found(&shared, server)?
        else {
            return Ok(None);
        };
        let Some(commit) = there.restated(shared.now())? else { return Ok(None) };
        let lineage = there.lineage().clone();
        let mut parts = |commit: &Commit, i| there.part(commit.version(), i);
        match server.restate(&lineage, &commit, &mut parts) {
            Err(error) if error.code() == codes::FENCED => return Err(self.fenced()),
            Err(error) if error.kind() == Kind::Unknown => {
                self.recover_commit(commit.position(), error)?
            }
            done => drop(done?),
        }
        tracing::info!(database = %shared.options.name, position = %commit.position(), "adopted rows that others changed");
        Ok(Some(damage))
    }

    /// Fills a copy anew. Fails with `SOURCE_DAMAGED` if the server's rows do not give its digest.
    pub fn reload(&mut self) -> Result<()> {
        self.ensure_leader()?;
        self.ensure_recovered()?;
        self.flush()?;
        // A restored server matches its digests too, but lacks commits that only this replica has.
        self.ensure_not_fenced()?;
        let shared = self.shared.clone();
        let Some(server) = self.backing.server() else { return Ok(()) };
        held_store::take_over(&shared, &mut self.replica.store)?;
        // A writer that started on a damaged server may have been unable to compare its disk copy with that server.
        if let Some((_, path)) = current_copy(&shared.options)?
            && path != self.replica.store.path()
        {
            let mut unused = open_synced(&shared.options, &path)?;
            held_store::hold_all_of(&shared, &mut unused, server)?;
        }
        self.replica = match Replica::rebuild(&shared, server) {
            Err(damage) if damage.code() == codes::SOURCE_DAMAGED => {
                return Err(Error::diverged(codes::SOURCE_DAMAGED, damage.message())
                    .hint(damage.hint_text()));
            }
            copy => copy?,
        };
        self.serve()?;
        self.set_damage(None);
        // Another writer may have taken over during the load.
        self.ensure_not_fenced()
    }
}
