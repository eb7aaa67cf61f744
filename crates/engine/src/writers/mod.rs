//! The threads of one of many writers. They wait for the queue, and send the writer's thread short tasks.
//!
//! ```text
//! clients ─► log ─► outbox ─► collector ─► publisher ─► stream ─► subscriber ─► round ─► tables
//!                                                                     └─► reload, if another writer stays ahead
//! ```
//!
//! Each writer commits on its own disk. The stream, a shared log in the queue, then gives all writers' transactions
//! one order. Every writer merges them in that order by the rules of `merge`, so all reach the same rows.
//!
//! # Invariants
//!
//! - Only the writer's thread touches the merger and the tables. These threads send it tasks.
//! - A writer's transaction is confirmed when the writer reads it back from the stream, not when the queue accepts it.
//!   Until then it stays in the outbox, so any message may be lost or repeated.
//! - The place in the stream is stored in the same commit as the rows that were merged up to it.
//! - A beat follows all of its writer's earlier batches, and the writer's later transactions have later times.
//!
//! The threads also run at a follower of a writer, where they publish and merge nothing until it is promoted.
//!
//! # Files
//!
//! | file | subject |
//! | --- | --- |
//! | `collector`, `publisher`, `subscriber` | the three threads |
//! | `merging` | the tasks that they send the writer's thread |
//! | `state`, `preset` | what the threads share; what this preset changes in the common code |
//! | `confirmation`, `conflicts`, `merged_held` | what became of a write |
//! | `reload`, `streams` | a writer that the stream has left behind; writers that read another stream |
//! | `status` | what a writer reports of itself and the others |

mod collector;
pub(super) mod confirmation;
pub(super) mod conflicts;
mod merged_held;
pub(super) mod merging;
mod preset;
mod publisher;
mod reload;
pub(super) mod state;
pub(super) mod status;
mod streams;
mod subscriber;

use std::sync::Arc;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;
use syncline_transport::queue::Broker;

use super::database::Database;
use super::options::Role;
use super::state::lock;
use collector::Collector;
pub(super) use preset::ManyWriters;
use publisher::StreamPublisher;
pub(super) use reload::adopt_peer_state;
use subscriber::Subscriber;

fn needs_stream() -> Error {
    Error::invalid(
        codes::WRITERS_NEED_STREAM,
        "many writers need disks of their own, and a queue that gives all of them one order",
    )
    .hint("use a node, NATS or Kafka; SQS orders each receiver's queue by itself")
}

pub(super) fn start(database: &Database) -> Result<()> {
    let broker: Arc<dyn Broker> = match &database.options().replication.queue {
        Some(broker) if broker.has_offsets() && database.shared().membership.has_own_disk() => {
            broker.clone()
        }
        _ => return Err(needs_stream()),
    };
    // An empty merge loads the merger, so that an unusable state fails the start.
    if database.role() == Role::Writer {
        run_blocking(database.write_queue()?.task(|leader| leader.merging(|_, _| Ok(()))).get())?;
    }
    let mut publisher = StreamPublisher::new(database, broker.clone());
    let mut collector = Collector::new(publisher.unpublished.clone());
    let mut subscriber = Subscriber::new(database, broker, collector.sent.clone());
    lock(&database.shared().queue).problem = Some("connecting to the queue".into());
    database.repeat("syncline-collect", move |database| collector.turn(database))?;
    database.repeat("syncline-publish", move |database| publisher.turn(database))?;
    database.repeat("syncline-merge", move |database| subscriber.turn(database))
}
