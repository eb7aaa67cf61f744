//! Readers' reports to their writer.
//!
//! Whatever a reader has was once in the backing database. If the writer's history lacks it, another writer has taken
//! over or the database was restored.

use std::sync::atomic::Ordering;

use syncline_base::change::capability::Capabilities;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_protocol::heal::restore::is_in_history;
use syncline_store::Source;
use syncline_transport::readers::{Report, report_signature};

use super::backed_leader::BackedLeader;
use crate::database::Database;
use crate::state::health::State;
use crate::state::task::TaskResult;
use crate::state::{Shared, lock};
use crate::write::leader::Leader;

impl Database {
    /// Registers a reader's position, for `status` and for the log's retention.
    ///
    /// A reader with commits that this writer's history lacks proves a restore, unless a resolved restore or a power
    /// loss explains them.
    pub fn register_reader(&self, node: &str, position: Position) {
        let report = Report { position, ..Report::default() };
        self.check_report(node, &report);
        self.record_report(node, &report, Capabilities::OWN);
    }

    /// Takes a report that another node has sent, if it is signed for this database (else `READER_UNPROVED`). The future
    /// tells whether the report made this writer stop.
    ///
    /// Unless the sender is known to be a node, only a report with a proof can stop the writer.
    pub fn receive_report(
        &self,
        node: &str,
        report: &Report,
        announced: Capabilities,
        is_from_node: bool,
    ) -> Result<impl Future<Output = bool> + Send + use<>> {
        // A reader that has no copy yet has nothing to sign with, and nothing to tell.
        let empty = report.position.version == Version(0) && report.undone.is_none();
        let mut checks = Vec::new();
        if !(empty && report.signature.is_none()) {
            let lineage = lock(&self.shared().lineage).clone();
            report_signature::check(&lineage, node, report)?;
            if !announced.is_supported() {
                return Err(self.shared().refuse_older_copy(&format!("the reader {node}")));
            }
            let directory = &self.shared().directory;
            if is_from_node || report_signature::is_proved(&lineage, directory, node, report) {
                checks = self.check_report(node, report);
            }
            self.record_report(node, report, announced);
        }
        Ok(async move {
            let mut stopped = false;
            for check in checks {
                stopped |= check.get().await.is_err_and(|error| error.code() == codes::RESTORED);
            }
            stopped
        })
    }

    /// The address will get this node's token, so only a caller with a node's authority may name it.
    pub fn set_reader_address(&self, node: &str, address: String) {
        lock(&self.shared().readers).set_address(node, address);
    }

    /// A reader that was on this history stays on it, so only a new one is checked, or one that is ahead. What a reader
    /// has undone is evidence too: it may have followed the restore already.
    fn check_report(&self, node: &str, report: &Report) -> Vec<TaskResult<()>> {
        let is_ahead = report.position.version > self.position().version;
        let is_news = is_ahead || !lock(&self.shared().readers).knows(node);
        let seen = report.undone.into_iter().chain(is_news.then_some(report.position));
        seen.filter_map(|seen| self.check_position(node, seen)).collect()
    }

    fn record_report(&self, node: &str, report: &Report, announced: Capabilities) {
        let shared = self.shared();
        let head = self.position().version;
        let expiry = shared.options.reader_expiry;
        let mut readers = lock(&shared.readers);
        readers.record(node, report, head, shared.now(), expiry);
        readers.set_capabilities(node, announced);
    }

    /// The writer's thread decides, because a reader can see a commit a moment before the writer publishes it.
    fn check_position(&self, node: &str, seen: Position) -> Option<TaskResult<()>> {
        let queue = self.write_queue().ok().filter(|_| is_evidence(self.shared(), seen))?;
        let node = node.to_owned();
        Some(queue.task(move |leader| BackedLeader::of(leader).check_reader(&node, seen)))
    }
}

fn is_evidence(shared: &Shared, seen: Position) -> bool {
    !shared.membership.has_own_disk() && seen.epoch.0 >= shared.intact_since.load(Ordering::Relaxed)
}

impl BackedLeader {
    fn check_reader(&mut self, node: &str, reader: Position) -> Result<()> {
        self.ensure_recovered()?;
        let counts = self.shared.state() == State::Ok && is_evidence(&self.shared, reader);
        if !counts || self.has_in_history(reader)? {
            return Ok(());
        }
        self.confirm()?;
        let mine = self.replica.store.position();
        Err(self.restored_without(
            reader,
            &format!("the reader {node:?} had already seen {reader}, this writer is at {mine}"),
        ))
    }

    pub fn has_in_history(&mut self, seen: Position) -> Result<bool> {
        let store = &mut self.replica.store;
        let (head, chain) = (store.position().version, store.chain_at(seen.version)?);
        Ok(seen.version == Version(0) || is_in_history(seen, head, store.lineage(), chain))
    }
}
