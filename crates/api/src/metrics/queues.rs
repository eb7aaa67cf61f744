//! The series of databases that have a queue.

use std::fmt::Write;

use syncline_engine::{DestinationStatus, QueueStatus, Status, WritersStatus};

use super::followers::head;
use super::table::escaped;

pub(super) fn render(text: &mut String, databases: &[&Status]) {
    let queues =
        || databases.iter().filter_map(|status| Some((&status.name, status.queue.as_ref()?)));
    let mut of_queue = |name, value: fn(&QueueStatus) -> Option<u64>| {
        head(text, name);
        for (database, value) in queues().filter_map(|(name, queue)| Some((name, value(queue)?))) {
            let _ = writeln!(text, "{name}{{database=\"{database}\"}} {value}");
        }
    };
    of_queue("syncline_queue_up", |it| Some(it.problem.is_none().into()));
    of_queue("syncline_queue_unpublished_commits", |it| {
        Some(it.unpublished.map_or(0, |lag| lag.commits))
    });
    of_queue("syncline_queue_unread_records", |it| (!it.unread_unknown).then_some(it.unread));
    of_queue("syncline_queue_rereads", |it| Some(it.rereads));
    of_queue("syncline_queue_resends", |it| Some(it.resends));
    let mut of_writer = |name, value: fn(&WritersStatus) -> u64| {
        head(text, name);
        for (database, writers) in
            databases.iter().filter_map(|status| Some((&status.name, status.writers.as_ref()?)))
        {
            let _ = writeln!(text, "{name}{{database=\"{database}\"}} {}", value(writers));
        }
    };
    of_writer("syncline_merged_transactions", |it| it.merged);
    of_writer("syncline_unconfirmed_transactions", |it| it.unconfirmed);
    of_writer("syncline_conflicts", |it| it.conflicts);
    of_writer("syncline_writers_differing", |it| {
        it.others.iter().filter(|other| other.state == "differs").count() as u64
    });
    of_writer("syncline_writers_expired", |it| {
        it.others.iter().filter(|other| other.state == "expired").count() as u64
    });
    let mut of_destination = |name, value: fn(&DestinationStatus) -> f64| {
        head(text, name);
        for (database, it) in queues()
            .flat_map(|(database, queue)| queue.destinations.iter().map(move |it| (database, it)))
        {
            let _ = writeln!(
                text,
                "{name}{{database=\"{database}\",destination=\"{}\"}} {}",
                escaped(&it.node),
                value(it)
            );
        }
    };
    of_destination("syncline_destination_lag_commits", |it| it.lag.commits as f64);
    of_destination("syncline_destination_lag_seconds", |it| {
        it.lag.ms.unwrap_or(it.silent_ms) as f64 / 1000.0
    });
}
