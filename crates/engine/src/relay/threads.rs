//! The threads of a database whose commits travel through a queue. Each works only in the role that needs it.
//!
//! A leader forwards its log and collects reports; a destination publishes them. `DATA_DIR/NAME.queue` keeps a leader's
//! destinations and a destination's place in the queue. Both are hints: losing the file costs only time.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use syncline_base::change::{Position, Timestamp, Version};
use syncline_base::error::Result;
use syncline_base::net::{run_blocking, wait};
use syncline_store::Source;
use syncline_store::sqlite::in_snapshot;
use syncline_transport::message::{HEARTBEAT, encode};
use syncline_transport::queue::{Bookmark, Broker, Publisher, TopicKind};
use syncline_transport::readers::Report;
use syncline_transport::shipment::DestinationReport;

use super::forwarder::{LogForwarder, ReportReader};
use super::origin::{LogOrigin, LogSlice};
use crate::database::{Database, DatabaseInner};
use crate::options::{DatabaseOptions, Role, Ship};
use crate::state::file::{Format, IfDamaged, StateFile};
use crate::state::task::closing;
use crate::state::{Shared, lock};

const RETRY: Duration = Duration::from_millis(100);
const REPORT_EVERY: Duration = Duration::from_secs(1);
const SAVE_EVERY: Duration = Duration::from_secs(5);

/// The bookmark, the destinations, and the published position with its queue, which releases up to 0.4.0 leave out.
type Hints = (Option<Bookmark>, Vec<DestinationReport>, (Option<Position>, String));

fn hints_file(options: &DatabaseOptions) -> StateFile<'_, Hints> {
    let format = Format::<Hints> {
        encode: |hints| postcard::to_vec(hints).expect("hints are plain data"),
        decode: |bytes| {
            let ((bookmark, destinations), rest) = postcard::take_from_bytes(bytes)?;
            Ok((bookmark, destinations, postcard::from_bytes(rest).unwrap_or_default()))
        },
    };
    StateFile::of(options, "queue", format, IfDamaged::Ignore)
}

pub(crate) fn load_hints(shared: &Shared) -> Result<()> {
    if shared.options.replication.queue.is_none() {
        return Ok(());
    }
    let (bookmark, destinations, (published, queue)) =
        hints_file(&shared.options).load()?.unwrap_or_default();
    lock(&shared.queue).bookmark = bookmark;
    lock(&shared.queue).published_earlier = published.filter(|_| queue == queue_name(shared));
    destinations.into_iter().for_each(|report| register(shared, report));
    Ok(())
}

pub(crate) fn save_hints(shared: &Shared) {
    // Two threads save, and the later state must win.
    let _saving = lock(&shared.saving_hints);
    let (view, options) = (lock(&shared.queue).clone(), &shared.options);
    let published = (view.last_published(), queue_name(shared));
    let hints = (view.bookmark, view.destinations.into_values().collect(), published);
    if let Err(error) = hints_file(options).save(&hints) {
        tracing::warn!(database = %options.name, %error, "could not save the position in the queue");
    }
}

/// Without its credentials.
fn queue_name(shared: &Shared) -> String {
    shared.options.replication.queue.as_ref().map(ToString::to_string).unwrap_or_default()
}

/// Keeps the log for a destination, as for any reader.
fn register(shared: &Shared, report: DestinationReport) {
    let (mut readers, head) = (lock(&shared.readers), shared.position().version);
    let applied = Report { position: report.position, ..Report::default() };
    readers.record(&report.node, &applied, head, report.at, shared.options.reader_expiry);
    let mut view = lock(&shared.queue);
    view.resend_from = report.asks_resend.then_some(report.position).or(view.resend_from);
    view.destinations.insert(report.node.clone(), report);
    view.destinations.retain(|node, _| readers.knows(node));
}

pub(crate) fn start(database: &Database, broker: &Arc<dyn Broker>) -> Result<()> {
    let (options, origin) = (database.options(), Box::new(OwnLog(Arc::downgrade(&database.0))));
    let mut forwarder = LogForwarder::new(
        origin,
        broker.clone(),
        options.topic(TopicKind::Commits),
        options.heartbeat(),
    );
    database
        .repeat("syncline-forward", move |database| forward(database.shared(), &mut forwarder))?;

    let mut reader =
        ReportReader::new(broker.clone(), options.topic(TopicKind::Reports), options.heartbeat());
    let publisher = Publisher::new(broker.clone(), options.topic(TopicKind::Reports));
    let mut reporter = Reporter { publisher, last: None };
    let (mut saved_at, mut saved_count) = (Instant::now(), 0);
    database.repeat("syncline-reports", move |database| {
        let (shared, count) =
            (database.shared(), lock(&database.shared().queue).destinations.len());
        if saved_at.elapsed() >= SAVE_EVERY || count != saved_count {
            (saved_at, saved_count) = (Instant::now(), count);
            save_hints(shared);
        }
        if shared.role() == Role::Writer {
            collect_reports(shared, &mut reader)
        } else {
            reporter.turn(shared)
        }
    })
}

fn forward(shared: &Shared, forwarder: &mut LogForwarder) -> Duration {
    if shared.role() != Role::Writer {
        return RETRY;
    }
    let asked = lock(&shared.queue).resend_from.take();
    asked.into_iter().for_each(|position| forwarder.resend_from(position));
    let (forwarded, mut view) = (forwarder.step(), lock(&shared.queue));
    view.record(&forwarded, forwarder.publisher.warnings());
    view.published = forwarder.published;
    if forwarded.is_ok() { Duration::ZERO } else { RETRY }
}

fn collect_reports(shared: &Shared, reader: &mut ReportReader) -> Duration {
    for report in
        reader.read().unwrap_or_default().into_iter().filter(|it| it.node != shared.options.node)
    {
        register(shared, DestinationReport { at: shared.now(), ..report });
    }
    RETRY
}

struct Reporter {
    publisher: Publisher,
    /// The last report that the queue took, without its time, and when it was made.
    last: Option<(DestinationReport, Instant)>,
}

impl Reporter {
    fn turn(&mut self, shared: &Shared) -> Duration {
        if shared.options.replication.ship != Ship::Queue || shared.serving.file().is_err() {
            return REPORT_EVERY;
        }
        let now = Instant::now();
        let view = lock(&shared.queue).clone();
        let report = DestinationReport {
            node: shared.options.node.clone(),
            url: shared.options.advertise.clone(),
            position: shared.position(),
            unread: view.unread.unwrap_or(0),
            asks_resend: view.asks_resend,
            at: Timestamp(0),
        };
        let repeat_after = shared.options.heartbeat().report_every();
        let is_known = |(last, at): &(_, Instant)| *last == report && now - *at < repeat_after;
        if report.asks_resend || !self.last.as_ref().is_some_and(is_known) {
            let message = encode(&DestinationReport { at: shared.now(), ..report.clone() });
            // The connection logs a failure, and the next report replaces this one.
            let published = run_blocking(self.publisher.publish(&message));
            self.last = published.ok().map(|()| (report, now));
        }
        REPORT_EVERY
    }
}

impl Database {
    /// Forgets a destination, so that the log is no longer kept for it. It is listed again if it still reports.
    /// False if this node does not lead, or knows none of that name. Blocks on storage.
    pub fn remove_destination(&self, name: &str) -> bool {
        let shared = self.shared();
        let roster = shared.own_view().record.roster;
        let is_follower = roster.followers.iter().any(|it| it.contact.name == name);
        if self.role() != Role::Writer || is_follower {
            return false;
        }
        // Behind `syncline forward`, a destination is known only as a reader.
        let was_reader = lock(&shared.readers).forget(name);
        let was_destination = lock(&shared.queue).destinations.remove(name).is_some();
        shared.membership.state().refusals.record(name, false);
        if was_destination {
            save_hints(shared);
        }
        was_reader || was_destination
    }
}

struct OwnLog(Weak<DatabaseInner>);

impl OwnLog {
    fn database(&self) -> Result<Database> {
        self.0.upgrade().map(Database).ok_or_else(closing)
    }
}

impl LogOrigin for OwnLog {
    fn read(&mut self, after: Position) -> Result<LogSlice> {
        let database = self.database()?;
        wait(HEARTBEAT, database.watch().wait_for(|head| head.chain != after.chain));
        let shared = database.shared();
        // A leader that may have been replaced must not make its destinations fresh.
        let complete_at =
            Timestamp(shared.now().0.saturating_sub(shared.stale().as_micros() as u64));
        let mut slice = database
            .with_reader(|log| in_snapshot(log.db, || LogSlice::read(log, after, complete_at)))?;
        slice.head.leader = Some(shared.own_view().contact);
        slice.acknowledged = Some(database.acknowledged());
        Ok(slice)
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.database()?.with_reader(|log| log.part(version, index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn the_hints_keep_their_bytes() {
        let options = options();
        let file = hints_file(&options);
        let bytes = b"\x01\x05\x06\x07\x00\x01\x01\x02\x03\x04\x01q";
        let (bookmark, _, (published, queue)) = file.assert_stored_as("main.queue", bytes);
        assert_eq!((published.unwrap().version, queue.as_str()), (Version(2), "q"));
        file.overwrite(&bytes[..5]);
        assert_eq!(file.load().unwrap(), Some((bookmark, Vec::new(), (None, String::new()))));
    }
}
