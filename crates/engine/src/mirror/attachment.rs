//! One working copy, from when it is known to equal the copy until its command stops.
//!
//! ```text
//! bytes are read ─► is the WAL index as before the last round? ─ no ─► a new round ─┐
//!                      │ yes                                                        │
//!                      └─► that round's position is acknowledged ◄──────────────────┘
//!                             └─► this node still has the authority ─► the bytes may go
//! ```
//!
//! # Invariants
//!
//! - The file is read only while the copy has had no commit from elsewhere, and has undone none. A new epoch of the same
//!   leader ends no attachment.
//! - An attachment that has ended takes no round, and lets nothing pass. The next one judges the file again.
//! - A further file commits a round only after a later round of the first file is acknowledged.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{timer, wait};
use syncline_store::sqlite::SqliteStore;
use syncline_store::sqlite::watch::{FileIdentity, IndexMark, RoundReport};
use tokio::sync::watch;

use super::state::{Command, MirrorState, options_of};
use crate::database::Database;
use crate::options::Role;
use crate::state::lock;
use crate::state::task::closing;

/// A failed attempt to pass is repeated after this long.
const RETRY: Duration = Duration::from_millis(20);
/// An attempt takes no longer, so that it notices the end of the attachment.
const ATTEMPT: Duration = Duration::from_secs(1);

/// What the first round may find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FirstRound {
    /// The [guard](super::guard) decides, as without a published port.
    Judged,
    /// Any difference refuses the file.
    Equal,
    /// The file was written from the copy at this position, or an operator has chosen it then.
    Written(Position),
}

#[derive(Clone)]
struct Mirrored {
    /// The end of the last round.
    position: Position,
    /// While it is current, the file has no later commit.
    mark: Option<Arc<IndexMark>>,
}

pub(crate) struct Attachment {
    pub database: Database,
    /// The file that was chosen. Only later rounds have evidence of a replacement.
    file: Option<FileIdentity>,
    mirrored: Mutex<Mirrored>,
    /// The highest version of a round that is known to be acknowledged.
    acknowledged: AtomicU64,
    /// The application's first file, unless this is that one.
    pub main: OnceLock<Arc<Attachment>>,
    ended: watch::Sender<Option<Arc<Error>>>,
}

impl Attachment {
    pub(super) fn new(database: &Database, first: FirstRound) -> Attachment {
        let position = match first {
            FirstRound::Written(position) => position,
            FirstRound::Judged | FirstRound::Equal => database.position(),
        };
        Attachment {
            database: database.clone(),
            file: FileIdentity::at(&options_of(database.shared()).source).ok(),
            mirrored: Mutex::new(Mirrored { position, mark: None }),
            acknowledged: AtomicU64::new(0),
            main: OnceLock::new(),
            ended: watch::Sender::default(),
        }
    }

    fn state(&self) -> &MirrorState {
        MirrorState::of(self.database.shared())
    }

    /// The first cause counts.
    pub(super) fn end(&self, cause: Error) {
        self.ended
            .send_if_modified(|ended| ended.is_none() && ended.replace(cause.into()).is_none());
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.borrow().is_some()
    }

    pub async fn ended(&self) -> Error {
        let mut ended = self.ended.subscribe();
        let cause = ended.wait_for(Option::is_some).await.expect("this has the sender");
        cause.as_ref().expect("it has ended").duplicate()
    }

    /// Fails once this attachment has ended, and ends it if the copy has left the file's history.
    pub fn ensure_valid(&self) -> Result<()> {
        // The lock keeps a round from beginning between the looks at both positions.
        if !self.is_continued(lock(&self.mirrored).position) {
            let message = "the copy has commits that did not come from this node's file";
            self.end(Error::retry(codes::EPOCH_CHANGED, message));
        }
        self.ended.borrow().as_ref().map_or(Ok(()), |cause| Err(cause.duplicate()))
    }

    /// Whether each commit after `last` is of the same epoch, and so this node's own, or only opens an epoch.
    fn is_continued(&self, last: Position) -> bool {
        let shared = self.database.shared();
        let head = shared.position();
        // Outside a cluster, a leader begins its epochs itself, and never comes back once it has stepped down.
        if !shared.membership.is_managed() {
            return shared.role() == Role::Writer;
        }
        if head.epoch == last.epoch {
            return true;
        }
        let lineage = lock(&shared.lineage);
        let opened =
            lineage.0.iter().filter(|it| it.first > last.version && it.first <= head.version);
        lineage.has(last) && last.version.0 + opened.count() as u64 == head.version.0
    }

    /// Call it on the writer's thread before each round, so that the round's commit is of the epoch of the last position.
    pub(super) fn begin_round(&self, head: Position) -> Result<()> {
        self.ensure_valid()?;
        lock(&self.mirrored).position = head;
        Ok(())
    }

    /// Call it on the writer's thread after each round, before that thread can commit anything else.
    pub(super) fn note_round(&self, position: Position) {
        *lock(&self.mirrored) = Mirrored { position, mark: None };
    }

    /// `mark` is from before the last round, or from before a look that has found no news.
    pub(super) fn note_caught_up(&self, mark: Option<IndexMark>) {
        lock(&self.mirrored).mark = mark.map(Arc::new);
    }

    /// Judges a round that has been written to `copy`, but not committed. Blocks on the first file.
    pub(super) fn check(
        &self,
        first: Option<FirstRound>,
        report: &RoundReport,
        copy: &mut SqliteStore,
    ) -> Result<()> {
        let source = &options_of(self.database.shared()).source;
        let file = source.display();
        let is_replaced = match first {
            Some(_) => FileIdentity::at(source).ok() != self.file,
            None => report.evidence.is_some(),
        };
        if is_replaced {
            let message = format!("{file} was replaced while the application ran");
            return Err(Error::diverged(codes::SOURCE_REPLACED, message).hint(
                "that is undone; to go back to earlier rows, use `syncline restore --into`",
            ));
        }
        let has_changes = copy.has_round_changed_anything()?;
        if first == Some(FirstRound::Equal) && has_changes {
            return Err(Error::diverged(codes::RESTORED, format!("{file} differs from the copy")));
        }
        let inexact = report.inexact_schema();
        if !inexact.is_empty() && !self.state().published.allows_inexact() {
            let objects: Vec<_> =
                inexact.iter().map(|(name, why)| format!("{name}: {why}")).collect();
            let message = format!(
                "the schema of {file} could not be written back after a failover: {}",
                objects.join("; ")
            );
            return Err(Error::diverged(codes::RESTORE_INEXACT, message)
                .hint("change that schema, or add --allow-inexact; then restart `syncline run`"));
        }
        match self.main.get() {
            Some(main) if has_changes => self.wait_for_main(main),
            _ => Ok(()),
        }
    }

    /// The writer's thread must be free for a change of role.
    fn wait_for_main(&self, main: &Attachment) -> Result<()> {
        let mut passed = std::pin::pin!(main.pass());
        while !self.has_ended() && !*self.database.shared().membership.changing_role.borrow() {
            if let Some(passed) = wait(RETRY, &mut passed) {
                return passed;
            }
        }
        Err(closing())
    }

    /// The position that has every commit of the application so far, if that is known without a round.
    fn current_position(&self) -> Option<Position> {
        let Mirrored { position, mark } = lock(&self.mirrored).clone();
        mark?.is_current().then_some(position)
    }

    /// Whether [`pass`](Self::pass) would succeed at once.
    pub fn is_clear(&self) -> bool {
        let acknowledged = Version(self.acknowledged.load(Ordering::Acquire));
        let has_authority = || match self.database.uplink() {
            Some(uplink) => uplink.has(acknowledged),
            None => self.database.is_known_current(),
        };
        self.current_position().is_some_and(|it| it.version <= acknowledged)
            && has_authority()
            && self.ensure_valid().is_ok()
    }

    /// Resolves once every commit that the application has made before the call survives the loss of this machine, and
    /// no other node can have answered for a later one. Fails only if the attachment ends.
    pub async fn pass(&self) -> Result<()> {
        let position = loop {
            if let Some(position) = self.current_position() {
                break position;
            }
            if self.state().ask(Command::CatchUp).await.is_ok() {
                break lock(&self.mirrored).position;
            }
            self.ensure_valid()?;
            timer(RETRY).await;
        };
        while self.confirm(position).await.is_err() {
            self.ensure_valid()?;
            timer(RETRY).await;
        }
        // The authority may be that of a later epoch, so this comes last.
        self.ensure_valid()?;
        let (shared, version) = (self.database.shared(), position.version.0);
        shared.acknowledged.fetch_max(version, Ordering::AcqRel);
        self.state().published.answered.fetch_max(version, Ordering::AcqRel);
        self.acknowledged.fetch_max(version, Ordering::AcqRel);
        Ok(())
    }

    async fn confirm(&self, position: Position) -> Result<()> {
        if !self.database.shared().membership.is_managed() {
            return self.database.wait_until_stored(position.version, ATTEMPT).await;
        }
        self.database.wait_until_final(position, ATTEMPT).await?;
        self.database.confirm_current_leader(ATTEMPT).await
    }
}
