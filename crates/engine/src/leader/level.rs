//! Changes the acknowledge level of a leader outside a cluster, while it runs.
//!
//! The level is stored in the member file, and outranks the configuration until it is taken back or another node leads.
//! It takes effect as a changed configuration does at a restart: in a new epoch, whose roster tells the followers.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::needed_of;

use super::own_disk_leader::OwnDiskLeader;
use super::transitions::{ensure_not_managed, try_lock_role, while_clients_wait};
use crate::database::Database;
use crate::options::Role;
use crate::state::Shared;

impl Database {
    /// With none, this node's configuration counts again. Returns the level that is in force. Blocks on storage.
    pub fn set_level(&self, level: Option<Level>) -> Result<Level> {
        let shared = self.shared();
        let _role = try_lock_role(self)?;
        ensure_may_set(shared, level)?;
        let next = level.unwrap_or(shared.options.acknowledge);

        // A write must not be synced for one level, and acknowledged for another.
        while_clients_wait(shared, || {
            self.finish_admitted_writes();
            let begin = self.write_queue()?.task(move |leader| {
                // The next roster vouches only for what is durable when it is made.
                leader.flush()?;
                store(leader.shared(), Some(next))?;
                OwnDiskLeader::of(leader).begin_next_epoch()
            });
            begin.wait()
        })?;
        // Only now, or a promoted follower would inherit the level that is being taken back.
        store(shared, level)?;
        tracing::info!(database = %shared.options.name, level = %next, "the acknowledge level was set");
        Ok(next)
    }
}

fn store(shared: &Shared, level: Option<Level>) -> Result<()> {
    shared.membership.change(&shared.options, |state| {
        state.file.set_level = level.map(|level| level.to_string());
        Ok(())
    })
}

fn ensure_may_set(shared: &Shared, level: Option<Level>) -> Result<()> {
    ensure_not_managed(shared)?;
    let unavailable = |message: &str, hint: &str| {
        Err(Error::invalid(codes::ACKNOWLEDGE_UNAVAILABLE, message).hint(hint))
    };
    if !shared.membership.has_own_disk() {
        return unavailable(
            "under the preset readers, only the configuration sets the level",
            "change `acknowledge` there, and restart the writer",
        );
    }
    if shared.role() != Role::Writer {
        return Err(Error::invalid(codes::NOT_WRITER, "only the leader changes the level")
            .hint("give the leader's admin address"));
    }
    let followers = shared.membership.state().file.record.roster.followers.len();
    match level {
        None | Some(Level::Memory | Level::Disk) => Ok(()),
        Some(_) if shared.write_rules.has_source() => unavailable(
            "a mirror is asynchronous: the application does not wait for followers",
            "write memory or disk",
        ),
        Some(Level::Quorum) => unavailable("quorum needs a cluster", "write followers(N) or all"),
        // Among many writers, `all` means their shared log.
        Some(Level::All) if shared.write_rules.has_shared_log() => Ok(()),
        Some(level) if needed_of(level, followers) <= followers => Ok(()),
        Some(level) => {
            let message =
                format!("{level} needs more followers than the {followers} that have joined");
            Err(Error::invalid(codes::TOO_FEW_MEMBERS, message)
                .hint("start another follower first"))
        }
    }
}
