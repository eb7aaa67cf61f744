//! The mirror's thread: looks at the source at each tick, and decides when a round or a recount runs.
//!
//! After a round it pauses for as long as that held its snapshot, so that the application's checkpoints can finish. It
//! reads the WAL's frame headers all the time, also while the writer's thread runs a round or waits for its disk.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::background::{Background, StopSignal};
use syncline_base::backoff::Backoff;
use syncline_base::change::Version;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, test_hooks};
use syncline_store::Source;
use syncline_store::sqlite::watch::journal::turn_wal_on;
use syncline_store::sqlite::watch::{RoundOptions, ScanCause, SourceStamp, SourceWatch, WalMark};

use super::attachment::{Attachment, FirstRound};
use super::form;
use super::guard::trusts_command;
use super::linger::Linger;
use super::provenance::wal_mark_file;
use super::round::{Round, RoundSummary, wait_for_backup};
use super::state::{Command, MirrorState, Request, options_of};
use crate::options::MirrorOptions;
use crate::state::backup_view::Host;
use crate::state::freshness::age_of;
use crate::state::health::State;
use crate::state::task::{closing, no_thread};
use crate::state::{Shared, lock};
use crate::write::write_queue::WriteQueue;

/// The source is looked at as often as `every` says, within these bounds.
const SHORTEST_TICK: Duration = Duration::from_millis(1);
const LONGEST_TICK: Duration = Duration::from_millis(10);

const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A node that stops or hands over waits so long for its last round.
const LAST_ROUND: Duration = Duration::from_secs(2);

/// An application often closes its file right after a commit, and must not meet a round then. So a mirror that has let
/// go of the file begins a round only this fraction of `every` after a quiet look.
const CLOSE_DELAY_DIVISOR: u32 = 10;

/// Saving the mark of the WAL syncs a file, so not every round does it.
const SAVE_MARK_EVERY: Duration = Duration::from_millis(200);

/// A command that has created no table by then probably uses another file.
const TIME_FOR_TABLES: Duration = Duration::from_secs(60);

/// The pause after a recount, and after a failed round, is at least so many times as long as they took.
const RECOUNT_PAUSES: u32 = 49;
const FAILURE_PAUSES: u32 = 4;

/// The thread that runs the rounds.
pub(super) enum Writer {
    /// The mirror ends with it.
    OfEpoch(WriteQueue),
    /// The mirror of a working copy outlasts a new epoch of the same leader.
    OfAnyEpoch(Arc<Attachment>),
}

impl Writer {
    fn queue(&self) -> Result<WriteQueue> {
        match self {
            Writer::OfEpoch(queue) => Ok(queue.clone()),
            Writer::OfAnyEpoch(attachment) => attachment.database.write_queue(),
        }
    }

    fn attachment(&self) -> Option<&Arc<Attachment>> {
        match self {
            Writer::OfEpoch(_) => None,
            Writer::OfAnyEpoch(attachment) => Some(attachment),
        }
    }
}

/// Only a working copy has a `first` round.
pub(super) fn start(
    shared: Arc<Shared>,
    writer: Writer,
    first: Option<FirstRound>,
) -> Result<Background> {
    let state = MirrorState::of(&shared);
    state.progress.is_interrupted.store(false, Ordering::Relaxed);
    let last_commit = shared.serving.snapshot()?.standing()?.at;
    state.freshness.observe(age_of(last_commit, shared.now()), shared.now());
    forget_earlier_source(state);
    *lock(&state.requests) = Some(Vec::new());

    let work = move |stop: StopSignal| {
        *lock(&MirrorState::of(&shared).thread) = Some(std::thread::current());
        shared.stop_on_panic("mirror", || Mirror::new(&shared, writer, first, stop).run());
        lock(&MirrorState::of(&shared).requests).take();
    };
    Background::spawn("syncline-mirror", work).map_err(no_thread)
}

/// After a failback, what this node knew about its file says nothing about the file that is there now.
fn forget_earlier_source(state: &MirrorState) {
    let mut view = lock(&state.view);
    view.is_open = false;
    view.has_read_source = false;
    view.read_earlier = state.progress.read_bytes.load(Ordering::Relaxed);
    view.problem = None;
    view.differences.clear();
}

fn time_for_tables() -> Duration {
    if test_hooks::expects_tables() { Duration::ZERO } else { TIME_FOR_TABLES }
}

/// The last round has failed.
struct Failure {
    error: Error,
    source: SourceStamp,
    retry_at: Instant,
}

struct RunningRecount {
    /// The version that its snapshot has become.
    version: Version,
    began: Instant,
    requests: Vec<Request>,
}

struct Mirror<'a> {
    shared: &'a Shared,
    state: &'a MirrorState,
    options: &'a MirrorOptions,
    writer: Writer,
    first: Option<FirstRound>,
    stop: StopSignal,
    /// The writer's thread has it during a round.
    watch: Arc<Mutex<SourceWatch>>,
    requests: Vec<Request>,
    round_due: Instant,
    /// When the source last had no news.
    quiet_at: Instant,
    recount_due: Instant,
    recount: Option<RunningRecount>,
    failure: Option<Failure>,
    backoff: Backoff,
    linger: Linger,
    /// When the command of `run` was first seen running.
    command_began: Option<Instant>,
    /// The end of the WAL in the last round.
    wal_mark: Option<WalMark>,
    saved_mark: Option<(WalMark, Instant)>,
}

impl<'a> Mirror<'a> {
    fn new(
        shared: &'a Shared,
        writer: Writer,
        first: Option<FirstRound>,
        stop: StopSignal,
    ) -> Mirror<'a> {
        let state = MirrorState::of(shared);
        let options = options_of(shared);
        let mut watch = SourceWatch::new(&options.source, &options.exclude, state.progress.clone());
        if lock(&shared.backup).host.is_run() && first.is_none() {
            watch.follow_closes();
        }
        // After a failover, the application needs the processor.
        let until_recount =
            if first.is_some() { shared.options.full_every } else { Duration::ZERO };
        Mirror {
            shared,
            state,
            options,
            writer,
            first,
            stop,
            watch: Arc::new(Mutex::new(watch)),
            requests: Vec::new(),
            round_due: Instant::now(),
            quiet_at: Instant::now(),
            recount_due: Instant::now() + until_recount,
            recount: None,
            failure: None,
            backoff: Backoff::new(2 * LONGEST_TICK, LONGEST_PAUSE),
            linger: Linger::new(options.linger, Instant::now()),
            command_began: None,
            wal_mark: None,
            saved_mark: None,
        }
    }

    fn run(mut self) {
        loop {
            let is_last = self.stop.is_set();
            self.turn();
            if is_last {
                return self.finish();
            }
            // A wait inside the turn may have consumed the wakeup for a request or for the stop.
            let is_asked = lock(&self.state.requests).as_ref().is_some_and(|it| !it.is_empty());
            if !is_asked && !self.stop.is_set() {
                std::thread::park_timeout(self.until_next_turn());
            }
        }
    }

    fn finish(&self) {
        lock(&self.watch).close();
        *lock(&self.state.former_source) = Some(SourceStamp::at(&self.options.source));
        // Without this record, the next start is like one after a crash.
        if let Err(error) = lock(&self.state.guard).finish(self.shared, &self.options.source) {
            tracing::warn!(database = %self.shared.options.name, "{error}");
        }
    }

    fn until_next_turn(&self) -> Duration {
        let tick = self.options.every.clamp(SHORTEST_TICK, LONGEST_TICK);
        match self.round_due.checked_duration_since(Instant::now()) {
            Some(pause) => pause.min(tick),
            // An application that has just written is likely to write again.
            None if self.round_due.elapsed() < LONGEST_TICK => SHORTEST_TICK,
            None => tick,
        }
    }

    fn turn(&mut self) {
        // The requests come before the look at the source, which therefore shows all that their callers have committed.
        self.requests.append(lock(&self.state.requests).as_mut().expect("this thread runs"));
        let began = Instant::now();
        if let Err(error) = self.work(began) {
            self.fail(error, began);
        }
        self.publish();
        self.watch_for_tables();
        self.save_mark_if_due();
        let has_ended = self.writer.attachment().is_some_and(|it| it.has_ended());
        for request in std::mem::take(&mut self.requests) {
            match &self.failure {
                Some(failure) => drop(request.reply.send(Err(failure.error.duplicate()))),
                None if has_ended => drop(request.reply.send(Err(closing()))),
                // An older recount is still running.
                None if request.command == Command::Recount => self.requests.push(request),
                None => drop(request.reply.send(Ok(Vec::new()))),
            }
        }
    }

    fn work(&mut self, now: Instant) -> Result<()> {
        self.conclude_recount()?;
        self.catch_up(now)?;
        // This takes a round of its own, so that the rows are safe if it is interrupted.
        let is_finishing = self.is_asked(Command::Finish) && self.failure.is_none();
        if is_finishing && lock(&self.watch).demand_index_check() {
            self.catch_up(Instant::now())?;
        }
        if self.is_asked(Command::Probe) {
            let openers = lock(&self.watch).openers();
            lock(&self.state.view).openers = Some(openers);
        }
        if self.writer.attachment().is_some() {
            return Ok(());
        }
        if self.linger_time().is_none() {
            lock(&self.watch).let_go();
        } else if self.host().is_run() && lock(&self.watch).has_lingered(Duration::ZERO) {
            self.linger.note_close();
        }
        Ok(())
    }

    fn is_asked(&self, command: Command) -> bool {
        self.requests.iter().any(|request| request.command == command)
    }

    fn catch_up(&mut self, now: Instant) -> Result<()> {
        if !self.may_try(now) {
            return Ok(());
        }
        form::convert_if_due(self.shared, &mut lock(&self.watch));
        let attachment = self.writer.attachment().cloned();
        let mark = attachment.as_ref().and_then(|_| lock(&self.watch).index_mark());
        let has_news = lock(&self.watch).has_news() || self.failure.is_some();
        let is_recount_due = now >= self.recount_due || self.is_asked(Command::Recount);
        let options = RoundOptions {
            fills: self.is_asked(Command::Fill),
            recounts: is_recount_due && self.recount.is_none() && !self.stop.is_set(),
        };
        let is_awaited = self.requests.iter().any(|it| it.command != Command::Recount);
        let linger = self.linger_time();
        let may_be_closing =
            linger.is_none() && now < self.quiet_at + self.options.every / CLOSE_DELAY_DIVISOR;
        let is_round_due =
            (now >= self.round_due && !may_be_closing) || is_awaited || self.stop.is_set();
        let is_leaving =
            attachment.is_none() && lock(&self.watch).has_lingered(linger.unwrap_or_default());

        if options.fills || options.recounts || (has_news && (is_round_due || is_leaving)) {
            let round = self.run_round(options)?;
            self.record_round(&round);
            if options.recounts {
                let requests =
                    self.requests.extract_if(.., |it| it.command == Command::Recount).collect();
                self.recount = Some(RunningRecount {
                    version: round.version,
                    began: Instant::now(),
                    requests,
                });
            }
            if round.was_fill {
                wait_for_backup(self.shared);
            }
        } else if !has_news {
            self.quiet_at = now;
            self.state.freshness.observe(now.elapsed(), self.shared.now());
            if is_leaving {
                lock(&self.watch).close_unless_in_use();
            }
        } else {
            return Ok(());
        }
        if let Some(attachment) = attachment {
            attachment.note_caught_up(mark);
        }
        Ok(())
    }

    fn host(&self) -> Host {
        lock(&self.shared.backup).host
    }

    /// None if the mirror is connected only during rounds.
    fn linger_time(&self) -> Option<Duration> {
        match self.writer {
            Writer::OfEpoch(_) => self.linger.time(self.host(), Instant::now()),
            Writer::OfAnyEpoch(_) => Some(Duration::MAX),
        }
    }

    fn may_try(&self, now: Instant) -> bool {
        if self.writer.attachment().is_some_and(|it| it.has_ended()) {
            return false;
        }
        let Some(failure) = &self.failure else { return true };
        let source = || SourceStamp::at(&self.options.source);
        let is_due = now >= failure.retry_at || !self.requests.is_empty();
        match failure.error.code() {
            // The same bytes would fail in the same way.
            codes::RESTORED | codes::SOURCE_DAMAGED => {
                let is_asked =
                    self.is_asked(Command::KeepSource) || self.is_asked(Command::Recount);
                is_asked || (is_due && source() != failure.source)
            }
            _ => is_due,
        }
    }

    fn run_round(&mut self, options: RoundOptions) -> Result<RoundSummary> {
        let queue = self.writer.queue()?;
        let is_command_running = self.host() == Host::Command;
        lock(&self.watch).trusts_index = is_command_running;
        let opened = lock(&self.watch).open();
        let tail = match opened {
            Err(error) if error.code() == codes::SOURCE_NOT_WAL && trusts_command(self.shared) => {
                tracing::info!(database = %self.shared.options.name, "turning WAL mode on again");
                turn_wal_on(&self.options.source)?;
                lock(&self.watch).open()?
            }
            opened => opened?,
        };
        lock(&self.state.view).is_open = true;
        let round = Round {
            options,
            // The attachment judges these first rounds itself.
            keeps_source: self.is_asked(Command::KeepSource)
                || matches!(self.first, Some(FirstRound::Equal | FirstRound::Written(_))),
            disconnects: self.linger_time().is_none(),
            attachment: self.writer.attachment().cloned(),
            first: self.first,
        };

        let watch = self.watch.clone();
        let (reply, answer) = channel();
        queue.task(move |leader| {
            let summary = round.run(leader, &mut lock(&watch));
            reply.send(summary).map_err(|_| closing())
        });
        let began = Instant::now();
        loop {
            match answer.recv_timeout(LONGEST_TICK) {
                Ok(summary) => return summary,
                Err(RecvTimeoutError::Disconnected) => return Err(closing()),
                Err(RecvTimeoutError::Timeout) => {}
            }
            if let Some(tail) = tail.upgrade() {
                lock(&tail).poll();
            }
            if self.stop.is_set() && began.elapsed() >= LAST_ROUND {
                self.state.progress.is_interrupted.store(true, Ordering::Relaxed);
            }
        }
    }

    fn record_round(&mut self, round: &RoundSummary) {
        let database = &self.shared.options.name;
        let pause = round.held_snapshot.min(LONGEST_PAUSE);
        self.round_due = round.began + self.options.every.max(round.held_snapshot + pause);
        self.state.freshness.observe(round.began.elapsed(), self.shared.now());
        self.backoff.reset();
        self.first = None;
        self.wal_mark.clone_from(&round.wal);
        let scan_time = (round.scan == Some(ScanCause::Reopen)).then_some(round.held_snapshot);
        self.linger.note_round(scan_time, Instant::now());
        // Otherwise a commit could wait for both intervals.
        let backup = self.shared.options.backup.as_ref();
        if backup.is_some_and(|it| it.every <= self.options.every)
            && self.writer.attachment().is_none()
        {
            lock(&self.shared.backup).wake_thread();
        }
        if self.failure.take().is_some() {
            tracing::info!(%database, "the mirror has resumed");
            // After a full disk, no commit may come that would say so.
            self.shared.set_health(State::Ok, "");
        }

        let watch = lock(&self.watch);
        let mut inexact = watch.inexact_objects();
        inexact.extend(form::unconverted_tables(self.shared, &watch));
        let mut view = lock(&self.state.view);
        view.has_read_source = true;
        view.rounds += 1;
        view.fills += u64::from(round.was_fill);
        view.busy += round.held_snapshot;
        if let Some(cause) = round.scan {
            *view.scans.entry(cause.as_str()).or_default() += 1;
        }
        for (object, reason) in &inexact {
            if view.inexact.iter().all(|(known, _)| known != object) {
                tracing::warn!(%database, object, reason, "not mirrored exactly");
            }
        }
        view.inexact = inexact;
        view.excluded = watch.excluded_tables();
        view.large_values = watch.large_updates();
    }

    fn conclude_recount(&mut self) -> Result<()> {
        let finished = lock(&self.watch).finished_recount();
        if lock(&self.watch).is_recounting() {
            return Ok(());
        }
        let Some(mut recount) = self.recount.take() else { return Ok(()) };
        let Some(Ok(differences)) = finished else {
            // It has failed, or its file was closed. The requests get that error, or the next recount.
            self.requests.append(&mut recount.requests);
            return finished.transpose().map(drop);
        };

        let mut pause = recount.began.elapsed() * RECOUNT_PAUSES;
        if differences.is_empty() {
            let version = recount.version;
            self.writer
                .queue()?
                .task(move |leader| leader.replica().set_verified(version))
                .wait()?;
        } else {
            tracing::warn!(database = %self.shared.options.name, ?differences, "the source differs from its copy");
            self.shared.count_mismatch();
        }
        // Only a new difference is counted again soon, to show that it is mended.
        let former =
            std::mem::replace(&mut lock(&self.state.view).differences, differences.clone());
        if differences.is_empty() || !former.is_empty() {
            pause = pause.max(self.shared.options.full_every);
        }
        self.recount_due = Instant::now() + pause;
        for request in recount.requests {
            let _ = request.reply.send(Ok(differences.clone()));
        }
        Ok(())
    }

    /// The file stays closed until the next try, so that an operator can replace it.
    fn fail(&mut self, error: Error, began: Instant) {
        if let Some(attachment) = self.writer.attachment() {
            // Between two epochs, the working copy stays open.
            let is_between_epochs = matches!(
                error.code(),
                codes::CLOSING | codes::NOT_WRITER | codes::LEADER_UNCONFIRMED
            );
            if !is_between_epochs {
                attachment.end(error.duplicate());
            }
            let source = lock(&self.watch).opened_as;
            self.failure = Some(Failure { error, source, retry_at: Instant::now() + LONGEST_TICK });
            return;
        }
        lock(&self.watch).close();
        let source = lock(&self.watch).opened_as;
        let is_new = self.failure.as_ref().is_none_or(|known| known.error.code() != error.code());
        let fails_start = self.host() == Host::StartingCommand;
        if is_new && !fails_start && error.code() != codes::CLOSING {
            tracing::warn!(database = %self.shared.options.name, "{error}");
        }
        let pause = self.backoff.next_pause().max(began.elapsed() * FAILURE_PAUSES);
        self.failure = Some(Failure { error, source, retry_at: Instant::now() + pause });
    }

    /// Lets the next start of `run` notice that a power loss has taken commits from the WAL.
    fn save_mark_if_due(&mut self) {
        let Some(mark) = &self.wal_mark else { return };
        let is_due = self
            .saved_mark
            .as_ref()
            .is_none_or(|(saved, at)| saved != mark && at.elapsed() >= SAVE_MARK_EVERY);
        if is_due && self.host().is_run() && self.writer.attachment().is_none() {
            // An older mark only detects fewer losses.
            let _ = wal_mark_file(&self.shared.options).save(mark);
            self.saved_mark = Some((mark.clone(), Instant::now()));
        }
    }

    fn watch_for_tables(&mut self) {
        if self.host() != Host::Command {
            return;
        }
        let is_overdue =
            self.command_began.get_or_insert_with(Instant::now).elapsed() >= time_for_tables();
        let lacks_tables = is_overdue && lock(&self.watch).has_tables() == Some(false);
        if !std::mem::replace(&mut lock(&self.state.view).lacks_tables, lacks_tables)
            && lacks_tables
        {
            let file = self.options.source.display();
            tracing::warn!(database = %self.shared.options.name, "{file} still has no table; check that your application uses this path");
        }
    }

    fn publish(&self) {
        let watch = lock(&self.watch);
        let (wal_bytes, wal_backlog) = watch.wal_sizes();
        let mut view = lock(&self.state.view);
        view.is_open = watch.is_open();
        view.lease_error = watch.lease_error();
        view.wal_bytes = wal_bytes;
        view.wal_backlog = wal_backlog;
        view.problem = self.failure.as_ref().map(|failure| failure.error.duplicate());
    }
}
