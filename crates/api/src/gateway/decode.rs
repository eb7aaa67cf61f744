//! Decodes the frames of a request.

use syncline_base::buffers::Share;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_sync::endpoint::wire::{Frame, FrameReader, Kind as FrameKind};

pub(super) fn malformed() -> Error {
    Error::invalid(codes::REQUEST_INVALID, "the body is not what a gateway takes")
        .hint("upgrade the gateway or its client, whichever is older")
}

/// All frames of a body. They can grow a thousandfold, so `share` covers each before it is decompressed.
pub(super) fn frames(bytes: &[u8], share: &mut Share) -> Result<Vec<Frame>> {
    let mut reader = FrameReader::default();
    reader.push(bytes);
    let mut frames = Vec::new();
    let mut total = 0;
    loop {
        total += reader.next_size();
        share.cover(total)?;
        let Some(frame) = reader.take().map_err(damaged)? else { break };
        frames.push(frame);
    }
    if reader.is_within_a_frame() { Err(malformed()) } else { Ok(frames) }
}

/// It was damaged on its way here: the client may send it again.
pub(super) fn damaged(error: Error) -> Error {
    Error::retry(codes::GATEWAY_GARBLED, error.message()).hint(error.hint_text())
}

pub(super) fn parsed<T: serde::de::DeserializeOwned>(frame: &Frame) -> Option<T> {
    serde_json::from_slice(&frame.payload).ok().filter(|_| frame.kind == FrameKind::Json)
}
