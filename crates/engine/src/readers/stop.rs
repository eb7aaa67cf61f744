//! What a stopping writer does with acknowledged commits that its backing database does not have.
//!
//! It leaves a synced copy that has them in its data directory. The next start compares that copy with the backing
//! database, and holds what is missing there ([`unused_copy`](super::unused_copy)). The commits cannot be held at once,
//! because a flush that has failed may still have taken effect.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::Sync;

use super::backed_leader::BackedLeader;
use super::condition::OwnCopy;
use super::file::set_aside_path;
use crate::replica::files::remove_database;
use crate::state::health::State;

impl BackedLeader {
    /// Call it after a flush. It may be repeated.
    pub fn save_own_commits(&mut self) -> Result<()> {
        let has_unflushed = self.condition.has_unflushed();
        match self.shared.state() {
            // They were held when the writer noticed its successor.
            State::Fenced => Ok(()),
            // The first attempt may have failed.
            State::Restored => self.rescue(),
            State::Failed if has_unflushed => self.rescue(),
            State::Failed => Ok(()),
            State::Ok
            | State::Loading
            | State::Healing
            | State::Stale
            | State::DiskFull
            | State::SourceDamaged => {
                if has_unflushed {
                    return self.save_unflushed();
                }
                self.remove_saved_copy();
                Ok(())
            }
        }
    }

    fn save_unflushed(&mut self) -> Result<()> {
        if !self.replica.is_in_data_dir() {
            return self.save_own_copy();
        }
        self.replica.store.set_sync(Sync::Full)?;
        self.replica.sync()
    }

    /// A later flush has succeeded.
    fn remove_saved_copy(&mut self) {
        if matches!(self.own_copy, OwnCopy::Saved(_)) {
            let options = &self.shared.options;
            remove_database(options.disk.as_ref(), &set_aside_path(options));
            self.own_copy = OwnCopy::InUse;
        }
    }

    /// Makes the process exit as after a failure of its storage.
    pub fn stop_for_loss(&self, cause: &Error) {
        let message = format!(
            "{}: acknowledged commits up to {} may be lost: the backing database lacks some, and they could not be \
             saved in the data directory: {}",
            self.shared.options.name,
            self.replica.store.position(),
            cause.message()
        );
        let error = Error::storage(codes::CLOSE_FAILED, message)
            .hint("repair the storage, start the node again, and repeat the writes that are neither there nor held");
        self.shared.stop(5, error.to_string());
    }
}
