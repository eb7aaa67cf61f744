//! Opens a database in its role, and changes that role while the process runs.
//!
//! It passes each of these requests to the preset that the database runs under: `readers`, `leader`, `cluster`,
//! `relay`, `writers` or `mirror`.

use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_base::net::run_blocking;
use syncline_protocol::heal::recount::VerifyReport;
use syncline_transport::channel::Channels;

use super::database::preset::{Election, Preset, WriteOrder};
use super::database::verify::VerifyMode;
use super::database::{Database, Keep, WriterRole};
use super::follow::follower::no_copy;
use super::follow::thread::FollowerThread;
use super::local_only::stop::finish_before_close;
use super::options::{DatabaseOptions, Role, Ship};
use super::relay;
use super::replica::files::{ensure_number_not_lost, io_failed};
use super::replica::{Replica, copy_file, explain_corrupt_copy, replace_copy_hint};
use super::state::corruption::FileCheck;
use super::state::health::State;
use super::state::lock;
use super::state::task::closing;
use super::state::write_rules::OneWriter;
use super::{backup, leader, mirror, readers, writers};
use crate::state::registry::Registry;

fn preset_of(options: &DatabaseOptions, election: &'static dyn Election) -> Preset {
    let replication = &options.replication;
    let follows_queue = replication.queue.is_some() && replication.ship == Ship::Queue;
    let order: &'static dyn WriteOrder = match (&replication.writers, &replication.mirror) {
        (Some(_), _) => &writers::ManyWriters,
        (None, Some(_)) => &mirror::BySource,
        (None, None) => &OneWriter,
    };
    Preset {
        election,
        order,
        upstream: if follows_queue { relay::follow_queue } else { leader::follow_node },
    }
}

/// Whether a database with these options admits such commits. A test checks the manual's table against this.
pub fn admits(options: &DatabaseOptions, kind: super::state::commit_kind::CommitKind) -> bool {
    preset_of(options, &leader::ByHand).order.new_rules().admit(kind).is_ok()
}

impl Database {
    /// Opens a database; blocks while a copy in memory is loaded.
    ///
    /// Fails with `HOLDER_ALIVE` if another writer holds it, naming that one.
    pub fn open(options: DatabaseOptions) -> Result<Database> {
        Database::open_among(options, None, &leader::ByHand)
    }

    /// With `channels`, the database opens as a member of a cluster.
    pub(super) fn open_among(
        options: DatabaseOptions,
        channels: Option<Channels>,
        election: &'static dyn Election,
    ) -> Result<Database> {
        let database = Database::open_directory(&options, channels, election)?;
        let shared = database.shared();
        mirror::ensure_not_taken_from_run(shared).inspect_err(|_| database.close())?;
        backup::recover_at_start(&database).inspect_err(|_| database.close())?;
        let started = match options.role {
            _ if shared.membership.is_managed() => leader::open_as_member(&database),
            _ if shared.membership.has_own_disk() => leader::open(&database),
            Role::Writer => readers::open_writer(shared).and_then(|writer| {
                database.lead(writer);
                leader::accept_followers(&database)
            }),
            Role::Reader => {
                database.follow(None).and_then(|()| readers::warn_if_last_writer(shared))
            }
        };
        started.and_then(|()| database.start_threads()).inspect_err(|_| database.close())?;
        Ok(database)
    }

    /// Locks and tidies the data directory. The database has no open copy and no threads yet.
    pub(super) fn open_directory(
        options: &DatabaseOptions,
        channels: Option<Channels>,
        election: &'static dyn Election,
    ) -> Result<Database> {
        let created = options.disk.create_dir_all(&options.data_dir);
        created.map_err(io_failed("the data directory cannot be made"))?;
        readers::check_file_system(options)?;
        mirror::check_options(options)?;
        let database = Database::lock(options, channels, preset_of(options, election))?
            .ok_or_else(|| readers::data_dir_in_use(options))?;
        let shared = database.shared();
        if shared.membership.is_managed() && shared.write_rules.has_source() {
            mirror::published(&database).turn_on();
        }
        ensure_number_not_lost(options).inspect_err(|_| database.close())?;
        copy_file::prepare(options).inspect_err(|_| database.close())?;
        if options.replication.returns_to_readers
            && leader::may_return_to_readers(shared).inspect_err(|_| database.close())?
        {
            let returned =
                readers::forget_mark(options).and_then(|()| leader::return_to_readers(shared));
            returned.inspect_err(|_| database.close())?;
        }
        relay::load_hints(shared).inspect_err(|_| database.close())?;
        backup::remove_leftovers(options);
        Ok(database)
    }

    fn start_threads(&self) -> Result<()> {
        mirror::wait_for_first_round(self)?;
        self.start_services()
    }

    /// Starts the threads that outlast a change of role.
    pub(super) fn start_services(&self) -> Result<()> {
        mirror::watch_former_source(self)?;
        leader::start_threads(self)?;
        if let Some(options) = &self.options().backup {
            backup::start(self, options)?;
        }
        if self.options().replication.writers.is_some() {
            return writers::start(self).map(|()| backup::guard_empty_writer(self));
        }
        self.options()
            .replication
            .queue
            .as_ref()
            .map_or(Ok(()), |broker| relay::start(self, broker))
    }

    /// Answers the accepted writes, flushes, releases the lease, and closes. Blocks on storage.
    ///
    /// A leader first completes its backup, and publishes its last commits unless its queue fails. If that takes more
    /// than 10 seconds, it logs what is missing as an error.
    pub fn close(&self) {
        finish_before_close(self);
        self.close_threads_and_files();
    }

    /// Makes this reader the writer, in a new epoch. Blocks on storage.
    ///
    /// It catches up first. `accept_loss` takes the epoch from a writer that seems alive, which loses the commits that
    /// this writer has acknowledged from memory only.
    ///
    /// A follower takes over from its leader without loss. If the leader does not answer, every listed follower must, or
    /// the call fails with `LOSS_POSSIBLE` unless `accept_loss` is set.
    pub fn promote(&self, accept_loss: bool) -> Result<Position> {
        self.promote_with_caveats(accept_loss).map(|(position, _)| position)
    }

    /// Also returns a sentence for each reason why acknowledged writes may be lost that does not refuse a promotion.
    pub fn promote_with_caveats(&self, accept_loss: bool) -> Result<(Position, Vec<String>)> {
        let _one_change_at_a_time = lock(&self.0.directory_lock);
        let mut caveats = Vec::new();
        if self.role() == Role::Reader && self.shared().membership.has_own_disk() {
            caveats = leader::promote(self, accept_loss)?;
        } else if self.role() == Role::Reader {
            backup::ensure_reader_may_lead(self)?;
            let undone = match self.last_undone() {
                // Unreadable held entries must not block a forced promotion.
                Err(_) if accept_loss => None,
                undone => undone?,
            };
            // Once the epoch is taken, this node's own address is the writer's: it must not report to itself.
            lock(&self.0.follower).as_mut().ok_or_else(no_copy)?.listeners.clear();
            let promoted =
                self.with_follower(move |follower| readers::promote(follower, undone, accept_loss));
            let (writer, losses) = promoted.inspect_err(|_| self.listen())?;
            caveats = losses;
            lock(&self.0.follower).take();
            self.lead(writer);
            self.shared().set_health(State::Ok, "");
        } else if !self.shared().membership.has_own_disk()
            && matches!(self.shared().state(), State::Restored | State::Fenced)
        {
            // This node has the role, but takes no writes. The error says why.
            self.confirm()?.wait()?;
        }
        self.log_caveats(&caveats);
        Ok((self.position(), caveats))
    }

    pub(super) fn log_caveats(&self, caveats: &[String]) {
        for caveat in caveats {
            tracing::warn!(database = %self.options().name, "acknowledged writes may be lost: {caveat}");
        }
    }

    /// The last commit that this reader has undone and still holds.
    fn last_undone(&self) -> Result<Option<Position>> {
        let held = match self.held_headers() {
            // This reader has no copy.
            Err(error) if error.code() == codes::NOT_READY => self.headers_in_held_store()?,
            held => held?,
        };
        let undone = held.iter().filter(|(_, held)| held.reason.starts_with("undone"));
        Ok(undone.map(|(_, held)| held.commit.position()).max_by_key(|it| (it.epoch, it.version)))
    }

    /// Makes this writer a reader, and releases its lease so that another node can be promoted at once. Reads go on
    /// meanwhile. Blocks on storage.
    ///
    /// Open transactions are rolled back. If the acknowledged commits cannot be made durable, the call fails and the
    /// node stays the writer.
    pub fn demote(&self) -> Result<Position> {
        let _one_change_at_a_time = lock(&self.0.directory_lock);
        if self.role() == Role::Reader {
            return Ok(self.position());
        }
        self.confirm()?.wait()?;
        if self.shared().membership.has_own_disk() {
            run_blocking(self.catch_up_for_handover())?;
            return leader::step_down(self).map(|()| self.position());
        }
        self.stop_confirming();
        let (shared, writer) = (self.shared(), lock(&self.0.writer).take());
        let leader = writer.and_then(WriterRole::close).ok_or_else(closing)?;
        shared.was_fresh(Duration::ZERO);
        shared.set_role(Role::Reader);
        shared.membership.stop_relying_on_followers();
        *lock(&shared.readers) = Registry::default();
        // What this node undid as the writer must not look like a restore to its successor.
        lock(&shared.undone).take();
        let following =
            leader.into_replica().into_following().and_then(|replica| self.follow(replica));
        following.inspect_err(|error| shared.storage_failed(error))?;
        tracing::info!(database = %shared.options.name, position = %self.position(), "demoted to reader");
        Ok(self.position())
    }

    /// Decides a restore, or between two histories that were promoted separately. Blocks on storage.
    pub fn resolve(&self, keep: Keep) -> Result<Position> {
        if keep == Keep::Source {
            return mirror::keep_source(self).map(|()| self.position());
        }
        let _one_change_at_a_time = lock(&self.0.directory_lock);
        if keep == Keep::Peer
            && self.role() == Role::Writer
            && let Some(resolved) = writers::adopt_peer_state(self)
        {
            return resolved.map(|()| self.position());
        }
        if self.shared().membership.has_own_disk() {
            return leader::resolve(self, keep).map(|()| self.position());
        }
        let position = readers::resolve(self, keep)?;
        leader::open_roster(self.shared(), None)?;
        Ok(position)
    }

    /// Checks the file's pages and indexes, and recounts every stored row. Blocks on storage, long.
    pub fn verify(&self, mode: VerifyMode) -> Result<VerifyReport> {
        self.shared().verifying.measure(|| self.verify_file_and_rows(mode))
    }

    fn verify_file_and_rows(&self, mode: VerifyMode) -> Result<VerifyReport> {
        if mode == VerifyMode::Adopt {
            self.ensure_may_adopt()?;
        }
        let explain = |error| explain_corrupt_copy(self.shared(), error);
        syncline_base::progress::report("checking pages and indexes", 0, 0);
        let FileCheck { corruption, unchecked: mut findings } = self.check_file()?;
        syncline_base::progress::report("checking rows", 0, 0);
        if let Some(corruption) = corruption {
            findings.push(format!("rebuilt the copy after this finding: {}", corruption.message()));
            let rebuilt = match (mode, self.role()) {
                (VerifyMode::Repair, Role::Reader) => Some(self.mend_copy(mode).map_err(explain)),
                (VerifyMode::Repair, Role::Writer) => mirror::rebuild(self),
                _ => None,
            };
            rebuilt.unwrap_or_else(|| Err(corruption.hint(self.corruption_hint())))?;
        }
        let verified = mirror::verify(self, mode).unwrap_or_else(|| readers::verify(self, mode));
        let mut report = verified.map_err(explain)?;
        report.findings.extend(findings);
        Ok(report)
    }

    fn corruption_hint(&self) -> String {
        let shared = self.shared();
        let hint = if self.role() == Role::Reader || shared.write_rules.has_source() {
            "`syncline verify --repair` at this node rebuilds its copy"
        } else if let Some(hint) = replace_copy_hint(shared) {
            return hint;
        } else if shared.membership.is_managed() {
            "the cluster replaces this copy from a sound one; if this node goes on leading, stop it until another node leads"
        } else if shared.membership.has_own_disk() {
            "promote a follower that passes `syncline verify`, and then run `syncline verify --repair` at this node. \
             If the promotion fails, stop this node while you repeat it. \
             Without such a follower, see `syncline help SQLITE_CORRUPT`"
        } else {
            "if the message names an index, delete any duplicates in its table, run REINDEX with its name, and verify again. \
             Otherwise see `syncline help SQLITE_CORRUPT`"
        };
        hint.to_owned()
    }

    fn follow(&self, replica: Option<Replica>) -> Result<()> {
        let follower = FollowerThread::start(readers::new_follower(self.shared(), replica)?)?;
        *lock(&self.0.follower) = Some(follower);
        self.listen();
        Ok(())
    }

    fn listen(&self) {
        if let Some(follower) = lock(&self.0.follower).as_mut() {
            readers::listen(self.shared(), follower);
        }
    }
}
