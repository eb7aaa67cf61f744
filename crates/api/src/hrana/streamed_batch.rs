//! A local batch whose results are streamed while it runs.
//!
//! The caller gets a small result whole, and a larger one chunk by chunk.

use std::pin::Pin;

use bytes::Bytes;
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_engine::{Database, Outcome, Program, RequestOptions};
use tokio::sync::mpsc;

use super::lines::CursorSink;
use super::stream::{StreamHolder, StreamLocation};
use crate::node::Node;

/// A running batch, which returns its stream's holder.
pub(super) type Running<H> = Pin<Box<dyn Future<Output = (H, Result<Outcome>)> + Send>>;

pub(super) enum BatchStart<H> {
    /// The chunks that were already produced, and the outcome.
    Finished(H, Vec<Bytes>, Result<Outcome>),
    /// The first chunk and the receiver of the others. Dropping the receiver stops the batch.
    Streaming(Bytes, mpsc::Receiver<Bytes>, Running<H>),
    /// Nothing has run.
    NeedsWriter(H),
}

/// Begins `program` on the stream that `holder` holds, which is here.
pub(super) async fn begin<H: StreamHolder>(
    node: &Node,
    database: &Database,
    holder: H,
    program: Program,
    options: RequestOptions,
) -> BatchStart<H> {
    let limit = database.options().limits.response_bytes;
    let (pipe, mut chunks) = CursorSink::new(program.steps.len(), limit, &node.limits.buffers);
    let mut running: Running<H> = Box::pin(run(holder, program, options, pipe));
    tokio::select! {
        biased;
        (holder, ran) = &mut running => match ran {
            Err(error) if error.code() == codes::NOT_WRITER => BatchStart::NeedsWriter(holder),
            ran => {
                let early = std::iter::from_fn(|| chunks.try_recv().ok()).collect();
                BatchStart::Finished(holder, early, ran)
            }
        },
        Some(first) = chunks.recv() => BatchStart::Streaming(first, chunks, running),
    }
}

async fn run<H: StreamHolder>(
    mut holder: H,
    program: Program,
    options: RequestOptions,
    mut pipe: CursorSink,
) -> (H, Result<Outcome>) {
    let StreamLocation::Local(session) = &mut holder.stream().place else {
        unreachable!("a stream at the writer is forwarded as a whole")
    };
    pipe.set_plain_values(session.takes_infinities());
    let ran = session.run_into(program, &options, Some(Box::new(pipe))).await;
    (holder, ran)
}
