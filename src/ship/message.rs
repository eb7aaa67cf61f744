//! The messages between nodes with disks of their own. Each request gets one response.
//!
//! ```text
//! protocol u8 │ compressed u8 │ checksum u64 │ payload: postcard, perhaps in zstd
//! ```

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::change::member::{Contact, MemberId, NodeView, Promise};
use crate::change::{Chain, Epoch, Version};
use crate::error::{Error, Result};

const PROTOCOL: u8 = 1;
/// Compressing a smaller payload costs more time than it saves.
const COMPRESS_FROM: usize = 1024;
pub(crate) const LARGEST_REQUEST: usize = 64 << 20;
/// One part of a commit may hold two images of the largest row.
pub(crate) const LARGEST_RESPONSE: usize = 1 << 30;
/// A node holds a request for no longer than this.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(500);

/// A leader's beat. Its number starts anew in each epoch.
pub(crate) type Beat = (Epoch, u64);

/// Each variant names the type of its response.
#[derive(Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// `NodeView`.
    Hello,
    /// `NodeView`, stated after the promise is synced.
    Seal(Promise),
    /// [`Stand`]. Confirms the view's position and the beat, and asks for the commits that follow.
    Fetch { view: NodeView, beat: Beat, wait: bool },
    /// [`Beat`]. Only confirms: for a follower that gets its commits from another follower.
    Confirm { view: NodeView, beat: Beat },
    /// Reads the log, and fails if the node has left this epoch.
    Log(Epoch, LogRequest),
    /// `Bytes`: one call of [`transfer`](super::transfer).
    Transfer(Bytes),
    /// `Option<(u64, Bytes)>`. Delivers the response to one request of a [`tunnel`](super::tunnel), and collects the next.
    Push(Option<(u64, Result<Bytes, String>)>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum LogRequest {
    /// `Bytes`: frames.
    After(Version),
    /// `Bytes`.
    Part(Version, u32),
    /// `Option<Chain>`.
    ChainAt(Version),
}

/// Where a source stands, and what it has for one follower.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Stand {
    pub view: NodeView,
    /// The source's chain at the follower's version.
    pub chain: Option<Chain>,
    /// The log has at least the commits from here on.
    pub oldest: Option<Version>,
    pub verified: Version,
    /// The commits after the follower's position, as the log stores them.
    pub frames: Bytes,
    pub beat: Beat,
    /// Where writes go.
    pub leader: Option<Contact>,
    /// The nodes from the leader to this source; empty if it is cut off. A follower that finds itself here is in a loop.
    pub route: Vec<MemberId>,
    pub stale: Duration,
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    let plain = postcard::to_stdvec(message).expect("a message is plain data");
    let packed =
        (plain.len() >= COMPRESS_FROM).then(|| zstd::bulk::compress(&plain, 1).ok()).flatten();
    let payload = packed.as_ref().unwrap_or(&plain);
    [&[PROTOCOL, packed.is_some().into()][..], &xxh3_64(payload).to_be_bytes(), payload]
        .concat()
        .into()
}

/// Reads a message whose payload has at most `most` bytes, also when it is decompressed.
pub(crate) fn decode<T: DeserializeOwned>(frame: &[u8], most: usize) -> Result<T> {
    let invalid = |why: &str| {
        Error::invalid(
            "PEER_MESSAGE_INVALID",
            format!("a message of another node cannot be read: {why}"),
        )
        .hint("check that the address is that of a Syncline node of the same version")
    };
    let Some(([PROTOCOL, compressed, checksum @ ..], payload)) = frame.split_first_chunk::<10>()
    else {
        return Err(invalid("its protocol is unknown"));
    };
    if xxh3_64(payload).to_be_bytes() != *checksum {
        return Err(invalid("its checksum does not match"));
    }
    let mut unpacked = Vec::new();
    if *compressed != 0 {
        let read = zstd::Decoder::with_buffer(payload)
            .and_then(|plain| plain.take(most as u64 + 1).read_to_end(&mut unpacked));
        read.map_err(|error| invalid(&error.to_string()))?;
    }
    let plain = if *compressed != 0 { &unpacked } else { payload };
    if plain.len() > most {
        return Err(invalid("it is too large"));
    }
    postcard::from_bytes(plain).map_err(|error| invalid(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_or_oversized_message_is_refused() {
        for size in [10, 100_000] {
            let message = Bytes::from(vec![7; size]);
            let frame = encode(&message);
            assert!(frame.len() < 100, "a large message is compressed");
            assert_eq!(decode::<Bytes>(&frame, size + 3).unwrap(), message);
            assert!(decode::<Bytes>(&frame, size).is_err());
            for at in 0..frame.len() {
                let mut damaged = frame.to_vec();
                damaged[at] ^= 1;
                assert!(decode::<Bytes>(&damaged, 2 * size).is_err(), "byte {at}");
                assert!(decode::<Bytes>(&frame[..at], 2 * size).is_err(), "cut at {at}");
            }
        }
    }
}
