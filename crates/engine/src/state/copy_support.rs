//! Whether all copies of a database support a capability, as far as their leader can tell.

use std::time::Duration;

use syncline_base::change::capability::{Capability, release_too_old};
use syncline_base::error::Error;

use super::leadership::FOLLOWER_SILENCE;
use super::{Shared, lock};

/// No roster lists readers, or followers in memory. Readers that run have reported so long after a writer's start.
const READERS_REPORT_WITHIN: Duration = Duration::from_secs(10);

impl Shared {
    /// Whether every reader and follower has shown the capability. The destinations of a queue need not report, so the
    /// answer does not cover them.
    pub(crate) fn all_copies_support(&self, capability: Capability) -> bool {
        let has_own_disk = self.membership.has_own_disk();
        // Readers cannot report to a writer without an address.
        if !has_own_disk && self.options.advertise.is_empty() {
            return false;
        }
        self.have_copies_reported() && self.known_copies_support(capability)
    }

    /// The same for the copies that have reported, and the followers that the roster lists.
    pub(crate) fn known_copies_support(&self, capability: Capability) -> bool {
        let state = self.membership.state();
        let registry = lock(&self.readers);
        let followers = &state.file.record.roster.followers;
        registry.all_support(capability, followers.iter().map(|it| it.contact.name.as_str()))
    }

    /// Whether this writer has listened for long enough to know of every copy that runs.
    pub(super) fn have_copies_reported(&self) -> bool {
        let is_first_epoch = lock(&self.lineage).0.len() <= 1;
        let report_within =
            if self.membership.has_own_disk() { FOLLOWER_SILENCE } else { READERS_REPORT_WITHIN };
        is_first_epoch || lock(&self.readers).listened_for() >= report_within
    }

    /// The refusal of a reader or follower that is too old. It is logged too, because the copy asks in vain for as long as
    /// it runs.
    pub(crate) fn refuse_older_copy(&self, who: &str) -> Error {
        let error = release_too_old(who);
        if lock(&self.readers).note_refusal(who) {
            tracing::warn!(database = %self.options.name, "refused a copy: {error}");
        }
        error
    }
}
