//! The change feed and the snapshot: every acknowledged commit as JSON, from any position on.
//!
//! ```text
//! GET /v1/databases/{db}/changes?after=POSITION&follow=true&tables=a,b
//! {"position":"7.1042.…","at":"2026-11-22T08:15:30.000042Z","changes":[
//!   {"table":"t","op":"update","key":{"id":1},"before":{"id":1,"a":null},"after":{"id":1,"a":"x"}},
//!   {"table":"t","op":"schema","kind":"index","name":"i","sql":"CREATE INDEX i ON t(a)"}]}
//! {"position":"7.1042.…"}                                              a heartbeat, every 10 s
//! ```
//!
//! One object a line, or as server-sent events (by `Accept`), whose id is the position: a browser that
//! connects again goes on where it was. Without `after` it begins with the next commit; without
//! `follow` it ends at the position the database had when it was asked.
//!
//! | value | JSON |
//! | --- | --- |
//! | null, text | null, a string |
//! | integer | a number; beyond ±(2^53 − 1), where many parsers round, `{"integer":"9007199254740993"}` |
//! | real | a number with a point or an exponent; `{"real":"Infinity"}` |
//! | blob | `{"base64":"…"}`, without padding |
//!
//! `key` holds the columns of the primary key, or `rowid` where there is no usable one; `new_key` too
//! if the update changed it. Columns have the names they had at that commit ([`schema`]).
//!
//! The first commits are fetched before the response begins, so that a position that is not of this
//! history is an HTTP status (409 `DIVERGED`, 410 `COMPACTED`). What goes wrong later is a last line
//! `{"error":{…}}`, also that the caller's token was taken back meanwhile.
//!
//! # What a subscriber costs
//!
//! ```text
//! turn ──▶ reads, writes one piece ──▶ gives its thread back ──▶ the client takes the piece ──▶ next turn
//! ```
//!
//! Nothing is read ahead: a stalled client holds one chunk of about 64 KiB and no thread, and delays no other client.
//! So a large commit is read again for each of its chunks. A change is never split: one larger than a chunk holds a
//! share of the node's buffers until it is sent, and without that share the feed ends with `BUFFERS_FULL`.
//!
//! # What is left out
//!
//! What replication keeps beside rows and schema (`sqlite_sequence`, `user_version`, clients' write
//! ids); the binary encoding, which followers without a shared backing database will read.

mod changes;
mod encode;
mod filter;
mod placed;
mod schema;
mod snapshot;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use syncline_base::error::Result;
use tokio::sync::{Semaphore, watch};

use super::http::connection::ServerStage;
use super::http::handler::blocking;
use filter::TableFilter;

pub(super) use changes::changes;
pub(super) use encode::value as put_value;
pub(super) use snapshot::snapshot;

const CHUNK_BYTES: usize = 64 << 10;
const CONCURRENT_READS: usize = 4;

/// Limits concurrent reads for change feeds. No permit is held while waiting for a client, so waits are short.
pub(super) struct FeedPermits(Arc<Semaphore>);

impl Default for FeedPermits {
    fn default() -> Self {
        FeedPermits(Arc::new(Semaphore::new(CONCURRENT_READS)))
    }
}

impl FeedPermits {
    /// Runs `work` under a permit. It may block only on storage.
    async fn take<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = self.0.clone().acquire_owned().await.expect("it is never closed");
        blocking(move || {
            let _turn = permit;
            work()
        })
        .await
    }
}

/// The chunks as a body, until they end or the server does.
fn body(
    chunks: impl Stream<Item = Bytes> + Send + 'static,
    mut stage: watch::Receiver<ServerStage>,
) -> BoxStream<'static, Bytes> {
    let drains = async move { drop(stage.wait_for(|stage| *stage != ServerStage::Serving).await) };
    chunks.take_until(drains).boxed()
}
