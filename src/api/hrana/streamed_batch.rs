//! A batch that runs here, and whose results leave while it runs.
//!
//! Whoever begins one gets a small answer as a whole; of a longer one the first piece, and the rest as it comes.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::lines::Pipe;
use super::stream::{Holder, Place};
use crate::api::node::Node;
use crate::engine::{Database, Outcome, Program, RequestOptions};
use crate::error::Result;

/// A batch on its way, with what holds its stream.
pub(super) type Running<H> = Pin<Box<dyn Future<Output = (H, Result<Outcome>)> + Send>>;

/// How a batch begins.
pub(super) enum Begun<H> {
    /// It is over; before its outcome come the lines that left already.
    Over(H, Vec<Bytes>, Result<Outcome>),
    /// It runs: its first lines, and where the others come out. It ends when nobody takes them.
    Runs(Bytes, mpsc::Receiver<Bytes>, Running<H>),
    /// It belongs to the writer: nothing of it has run.
    Elsewhere(H),
}

/// Begins `program` on the stream that `holder` holds, which is here.
pub(super) async fn begin<H: Holder>(
    node: &Node,
    database: &Database,
    holder: H,
    program: Program,
    options: RequestOptions,
) -> Begun<H> {
    let limit = database.options().limits.response_bytes;
    let (pipe, mut pieces) = Pipe::new(program.steps.len(), limit, &node.limits.buffers);
    let mut running: Running<H> = Box::pin(run(holder, program, options, pipe));
    tokio::select! {
        biased;
        (holder, ran) = &mut running => match ran {
            Err(error) if error.code() == "NOT_WRITER" => Begun::Elsewhere(holder),
            ran => {
                let early = std::iter::from_fn(|| pieces.try_recv().ok()).collect();
                Begun::Over(holder, early, ran)
            }
        },
        Some(first) = pieces.recv() => Begun::Runs(first, pieces, running),
    }
}

async fn run<H: Holder>(
    mut holder: H,
    program: Program,
    options: RequestOptions,
    pipe: Pipe,
) -> (H, Result<Outcome>) {
    let Place::Here(session) = &mut holder.stream().place else {
        unreachable!("a stream at the writer is forwarded as a whole")
    };
    let ran = session.run_into(program, &options, Some(Box::new(pipe))).await;
    (holder, ran)
}
