//! The messages between nodes with disks of their own. Each request gets one response.
//!
//! ```text
//! protocol u8 │ compressed u8 │ checksum u64 │ payload: postcard, perhaps in zstd
//! ```

use std::fmt::Display;
use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use syncline_base::change::capability::{Capabilities, release_too_old};
use syncline_base::change::member::{Acknowledged, Contact, Lossless, MemberId, NodeView, Promise};
use syncline_base::change::{Chain, Epoch, Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::http::{NOT_HTTP, TRY_HTTPS};
use syncline_base::net::plain_link;
use syncline_store::frames::may_compress_well;
use xxhash_rust::xxh3::xxh3_64;

use super::added_field::if_sent;
use super::snapshot::pages::BlockRequest;

const PROTOCOL: u8 = 1;
const HEADER: usize = 10;
/// Compressing a smaller payload costs more time than it saves.
const COMPRESS_FROM: usize = 1024;
pub const LARGEST_REQUEST: usize = 64 << 20;
/// One part of a commit may hold two images of the largest row.
pub const LARGEST_RESPONSE: usize = 1 << 30;
/// A message of a queue may inflate to so many bytes, and beyond them to so many times its length.
const FREE_INFLATION: usize = 16 << 20;
const MOST_INFLATION: usize = 256;
/// A node holds a request for no longer than this.
pub const HEARTBEAT: Duration = Duration::from_millis(500);
/// … or this, over a cluster's channel, which has a beat of its own.
pub const IDLE_FETCH: Duration = Duration::from_secs(60);

/// A leader's beat. Its number starts anew in each epoch.
pub type Beat = (Epoch, u64);

/// What a follower says that it supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerSupport {
    #[serde(deserialize_with = "if_sent")]
    is_copy: Option<bool>,
    #[serde(deserialize_with = "if_sent")]
    announced: Option<Capabilities>,
}

impl FollowerSupport {
    pub const OWN: Self = Self { is_copy: Some(true), announced: Some(Capabilities::OWN) };
    /// A forwarder promises nothing, because it passes commits on to copies of unknown versions.
    pub const FORWARDER: Self = Self { is_copy: Some(false), announced: None };

    pub fn capabilities(self) -> Capabilities {
        self.announced.unwrap_or_default()
    }

    /// Whether a node may serve the sender.
    pub fn is_supported(self) -> bool {
        self == Self::FORWARDER || self.capabilities().is_supported()
    }
}

/// How a request arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Carrier {
    /// On a connection of its own.
    Link,
    /// From another node of this cluster, on the connection that all their databases share.
    Channel,
}

/// Each variant names the type of its response.
#[derive(Serialize, Deserialize)]
pub enum PeerRequest {
    /// `NodeView`.
    Hello,
    /// `NodeView`, stated after the promise is synced.
    Seal(Promise),
    /// [`FetchResponse`]. Confirms the view's position and the beat, and asks for the commits that follow.
    Fetch {
        view: NodeView,
        beat: Beat,
        wait: bool,
        /// Whether the follower can apply commits.
        #[serde(deserialize_with = "if_sent")]
        is_able: Option<bool>,
        support: FollowerSupport,
        /// Whether the follower delays any `Seal` for half a second after it received that beat.
        #[serde(deserialize_with = "if_sent")]
        promises: Option<bool>,
    },
    /// [`Beat`]. Only confirms: for a follower that gets its commits from another follower, or is busy with one.
    Confirm {
        view: NodeView,
        beat: Beat,
        #[serde(deserialize_with = "if_sent")]
        is_able: Option<bool>,
        support: FollowerSupport,
    },
    /// Reads the log, and fails if the node has left this epoch.
    Log(Epoch, LogRequest),
    /// `Bytes`: one call of [`snapshot`](crate::snapshot).
    Transfer(Bytes),
    /// `Option<(u64, Bytes)>`. Delivers the response to one request of a [`tunnel`](super::tunnel), and collects the next.
    Push(Option<(u64, Result<Bytes, String>)>),
    /// `PreVoteReply`: step 1 of a granted epoch.
    PreVote,
    /// `Option<Block>`.
    Pages(BlockRequest),
    /// `Vec<String>`: the addresses that the node vouches for.
    Introduce {
        /// The sender's address.
        url: String,
        /// Its signature with the sender's token.
        proof: Bytes,
    },
    /// [`AcknowledgedResponse`], held until the follower's position is acknowledged, for about a heartbeat at most.
    Acknowledged(Position),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct AcknowledgedResponse {
    pub acknowledged: Acknowledged,
    /// A cluster's leader vouches that this has every write that was acknowledged before the request.
    pub is_latest: bool,
    /// Followers are still applying commits, so asking again has a point.
    pub are_followers_at_work: bool,
}

#[derive(Serialize, Deserialize)]
pub enum LogRequest {
    /// `Bytes`: frames.
    After(Version),
    /// `Bytes`.
    Part(Version, u32),
    /// `Option<Chain>`.
    ChainAt(Version),
}

/// Where a source stands, and what it has for one follower.
#[derive(Default, Serialize, Deserialize)]
pub struct FetchResponse {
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
    /// How long the source held the request before it read all this.
    #[serde(deserialize_with = "if_sent")]
    pub held: Option<Duration>,
    /// Whether the leader can acknowledge no writes.
    #[serde(deserialize_with = "if_sent")]
    pub is_read_only: Option<bool>,
    /// Whether the leader of the view's roster acknowledges alone when its followers are away.
    #[serde(deserialize_with = "if_sent")]
    pub may_degrade: Option<bool>,
    /// Those of the leader, if the source knows them.
    #[serde(deserialize_with = "if_sent")]
    pub settings: Option<LeaderSettings>,
    /// Lets a copy of a cluster's database tell which of its undone commits were never acknowledged.
    #[serde(deserialize_with = "if_sent")]
    pub lossless: Option<Lossless>,
    /// The locations of the `backup --follow` processes that the leader has registered.
    #[serde(deserialize_with = "if_sent")]
    pub followed_backups: Option<Vec<String>>,
    /// None from a source that does not answer [`PeerRequest::Acknowledged`] either.
    #[serde(deserialize_with = "if_sent")]
    pub acknowledged: Option<Acknowledged>,
    /// Every copy and backup that the source knows of has the commits up to here.
    #[serde(deserialize_with = "if_sent")]
    pub common: Option<Version>,
}

/// The settings of a database that decide what a leader's writes do. Followers store them as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderSettings {
    pub foreign_keys: bool,
    pub has_concurrent_transactions: bool,
    pub max_size: Option<u64>,
}

impl FetchResponse {
    /// Refuses the source at `url` if it is too old. A source announces no capabilities, but from release 0.5.0 on it
    /// always sends `may_degrade`.
    pub fn ensure_supported(&self, url: &str) -> Result<()> {
        if self.may_degrade.is_none() {
            return Err(release_too_old(url));
        }
        Ok(())
    }
}

pub fn encode(message: &impl Serialize) -> Bytes {
    compress(serialize(message))
}

/// The most bytes that a reader of a queue inflates from a message of this length.
pub fn inflation_limit(length: usize) -> usize {
    LARGEST_RESPONSE.min(FREE_INFLATION + MOST_INFLATION * length)
}

/// Encodes a message that keeps to [`inflation_limit`], also with the `inner` bytes that its own parts inflate to.
///
/// A large message that compresses too well is followed by random bytes. Readers ignore what follows a message.
pub fn encode_for_queue(message: &impl Serialize, inner: usize) -> Bytes {
    let mut plain = serialize(message);
    let length = plain.len();
    let inflated = length.max(inner);
    if inflated > FREE_INFLATION {
        plain.resize(length + inflated / MOST_INFLATION, 0);
        getrandom::fill(&mut plain[length..]).expect("the system has random numbers");
    }
    compress(plain)
}

fn compress(plain: Vec<u8>) -> Bytes {
    let packed = (plain.len() >= HEADER + COMPRESS_FROM && may_compress_well(&plain))
        .then(|| zstd::bulk::compress(&plain[HEADER..], 1).ok());
    match packed.flatten() {
        Some(packed) => with_header([&plain[..HEADER], &packed].concat(), true),
        None => with_header(plain, false),
    }
}

pub fn encode_uncompressed(message: &impl Serialize) -> Bytes {
    with_header(serialize(message), false)
}

/// Leaves room for the header.
fn serialize(message: &impl Serialize) -> Vec<u8> {
    postcard::serialize_with_flavor(message, vec![0; HEADER]).expect("a message is plain data")
}

fn with_header(mut frame: Vec<u8>, is_compressed: bool) -> Bytes {
    let checksum = xxh3_64(&frame[HEADER..]).to_be_bytes();
    (frame[0], frame[1]) = (PROTOCOL, is_compressed.into());
    frame[2..HEADER].copy_from_slice(&checksum);
    frame.into()
}

/// Reads a message whose payload has at most `most` bytes, also when it is decompressed.
pub fn decode<T: DeserializeOwned>(frame: &[u8], most: usize) -> Result<T> {
    let invalid = |why: &str| {
        Error::invalid(
            codes::PEER_MESSAGE_INVALID,
            format!("a message of another node cannot be read: {why}"),
        )
        .hint("check that the address is that of a Syncline node of the same version")
    };
    let Some(([PROTOCOL, compressed, checksum @ ..], payload)) =
        frame.split_first_chunk::<HEADER>()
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

pub(crate) fn unreachable(url: &str, why: impl Display) -> Error {
    let message = format!("{url} cannot be reached: {why}");
    // In the first cases the other node may well be leading, so a promotion would be bad advice.
    let hint = if message.contains(plain_link::REFUSED) {
        plain_link::HINT
    } else if message.contains("invalid peer certificate") {
        "set tls.ca to the CA that signed that node's certificate, such as the ca.pem of `syncline init`; also check \
         the certificate's names and dates"
    } else if message.contains(NOT_HTTP) {
        TRY_HTTPS
    } else if message.contains("InvalidContentType") {
        "the node may not use TLS: try http://"
    } else {
        "check that the node runs at this address; if the leader is gone, `syncline promote` a follower"
    };
    Error::unavailable(codes::PEER_UNREACHABLE, message).hint(hint)
}

pub fn refused(url: &str, why: impl Display) -> Error {
    Error::unavailable(codes::PEER_REFUSED, format!("{url} refused the request: {why}"))
        .hint("`syncline status` at that node says more")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tls_problem_is_no_reason_to_promote() {
        for (why, word) in [
            ("invalid peer certificate: UnknownIssuer", "tls.ca"),
            (plain_link::REFUSED, "tls.mode"),
            (NOT_HTTP, "https://"),
            ("received corrupt message of type InvalidContentType", "http://"),
        ] {
            let error = unreachable("a", why);
            assert!(error.hint_text().contains(word) && !error.hint_text().contains("promote"));
        }
    }

    #[test]
    fn followers_before_release_0_5_are_recognized() {
        let read = |sent: Bytes| decode::<FollowerSupport>(&sent, 100).unwrap();
        for older in [encode(&()), encode(&Some(true)), encode(&(Some(true), Some(0x3f_u64)))] {
            assert!(!read(older).is_supported());
        }
        assert!(read(encode(&(Some(true), Some(0x3ff_u64)))).is_supported());
        assert!(read(encode(&(Some(false), None::<u64>))).is_supported(), "a forwarder");
        assert_eq!(read(encode(&FollowerSupport::OWN)), FollowerSupport::OWN);
    }

    #[test]
    fn a_field_at_the_end_is_optional_for_both_sides() {
        #[derive(Serialize, Deserialize)]
        enum Released {
            Hello,
            Seal,
            Fetch { view: Box<NodeView>, beat: Beat, wait: bool },
        }
        let old = Released::Fetch { view: Box::default(), beat: Beat::default(), wait: true };
        let read = decode(&encode(&old), 1000).unwrap();
        assert!(matches!(
            read,
            PeerRequest::Fetch { wait: true, is_able: None, support, promises: None, .. } if !support.is_supported()
        ));

        let view = NodeView::default();
        let new = encode(&PeerRequest::Fetch {
            view,
            beat: Beat::default(),
            wait: true,
            is_able: Some(false),
            support: FollowerSupport::OWN,
            promises: Some(true),
        });
        assert!(matches!(decode(&new, 1000).unwrap(), Released::Fetch { wait: true, .. }));
        assert!(matches!(
            decode(&new, 1000).unwrap(),
            PeerRequest::Fetch { is_able: Some(false), .. }
        ));
    }

    #[test]
    fn a_queue_takes_large_messages_of_nodes_but_no_small_one_that_inflates() {
        let zeros = Bytes::from(vec![0; 2 * FREE_INFLATION]);
        let bomb = encode(&zeros);
        assert!(decode::<Bytes>(&bomb, inflation_limit(bomb.len())).is_err());
        let padded = encode_for_queue(&zeros, 0);
        assert!(padded.len() < zeros.len() / 200);
        assert!(decode::<Bytes>(&padded, inflation_limit(padded.len())).unwrap() == zeros);
        assert!(inflation_limit(encode_for_queue(&(), 100 << 20).len()) >= 100 << 20);
    }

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
