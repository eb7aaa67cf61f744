//! The frames of a response.

use std::sync::Arc;

use syncline_base::error::Result;
use syncline_sync::endpoint::wire::{Fault, FrameWriter, Kind as FrameKind, USUAL};

use super::exchange::Exchange;

/// Collects frames, and passes them to the exchange in chunks.
pub(super) struct Reply {
    frames: FrameWriter,
    bytes: Vec<u8>,
    exchange: Arc<Exchange>,
}

impl Reply {
    pub fn new(exchange: Arc<Exchange>) -> Reply {
        Reply { frames: FrameWriter::default(), bytes: Vec::new(), exchange }
    }

    /// See [`Exchange::stop_waiting_for_client`].
    pub fn stop_waiting_for_client(&self) {
        self.exchange.stop_waiting_for_client();
    }

    pub fn put(&mut self, kind: FrameKind, payload: &[u8]) -> Result<()> {
        self.frames.put(&mut self.bytes, kind, payload)?;
        if self.bytes.len() < USUAL { Ok(()) } else { self.send(false) }
    }

    pub fn json(&mut self, value: &impl serde::Serialize) -> Result<()> {
        self.frames.put_json(&mut self.bytes, value)
    }

    fn send(&mut self, is_last: bool) -> Result<()> {
        self.exchange.append(&std::mem::take(&mut self.bytes), is_last)
    }

    /// Sends the last frame: `End` or `Fault`.
    pub fn finish(mut self, done: Result<()>) {
        let last = match done {
            Ok(()) => self.frames.put(&mut self.bytes, FrameKind::End, b""),
            Err(error) => {
                let fault = serde_json::to_vec(&Fault::from(&error)).expect("it can be written");
                self.frames.put(&mut self.bytes, FrameKind::Fault, &fault)
            }
        };
        // This fails only if the exchange was cancelled.
        let _ = last.and_then(|()| self.send(true));
    }
}
