//! Up to which version every copy and backup has the commits, as far as this node can tell.
//!
//! No failover undoes those commits, and no node will ask for them. A leader works that version out, and each answer
//! to a fetch passes it on. A queue's destinations do not hear it, so each goes by the acknowledged position.

use std::sync::atomic::Ordering;

use syncline_base::change::Version;

use super::{Shared, lock};
use crate::options::Role;

impl Shared {
    pub(crate) fn common_version(&self) -> Version {
        let mut common = self.durable();
        self.each_holder(|_, version| common = common.min(version));
        common
    }

    /// Visits all that may still need commits, each with the last version that it is known to have.
    pub(crate) fn each_holder(&self, mut visit: impl FnMut(&str, Version)) {
        let is_writer = self.role() == Role::Writer;
        if is_writer {
            visit("the backup", self.backed_up_to(self.position().version));
            visit("this node's disk", self.durable());
            if !self.have_copies_reported() {
                visit("copies that have yet to report", Version(0));
            }
        } else if self.membership.has_own_disk() {
            visit("the leader", Version(self.source.common.load(Ordering::Relaxed)));
        }
        self.each_reader(visit);
    }

    /// Visits those of them that read this node's log.
    pub(crate) fn each_reader(&self, mut visit: impl FnMut(&str, Version)) {
        let (is_writer, now) = (self.role() == Role::Writer, self.now());
        let state = self.membership.state();
        let (lineage, registry) = (lock(&self.lineage), lock(&self.readers));
        // A listed follower may be promoted, however long it is silent. This node then has to undo what that lacks.
        let listed = if is_writer { &state.file.record.roster.followers[..] } else { &[] };
        for name in listed.iter().map(|it| &it.contact.name).filter(|it| !registry.knows(it)) {
            visit(name, Version(0));
        }
        // One that the log no longer reaches counts too: it is loading a copy, and then needs the commits since.
        for reader in registry.iter() {
            let is_listed = listed.iter().any(|it| it.contact.name == reader.node);
            if is_listed || now.since(reader.seen) < self.options.reader_expiry {
                let is_of_this_history = lineage.has(reader.position);
                visit(
                    &reader.node,
                    if is_of_this_history { reader.position.version } else { Version(0) },
                );
            }
        }
    }
}
