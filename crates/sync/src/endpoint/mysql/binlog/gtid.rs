//! MySQL's global transaction ids, with the tags of 8.3 and later.

use std::collections::BTreeMap;
use std::fmt;

use uuid::Uuid;

use super::input::Input;

const MAX_TAG_BYTES: usize = 32;

/// The server that first committed a transaction, and the transaction's tag, which is usually empty.
type Origin = (Uuid, String);

/// A set of ids. The inclusive ranges of an origin ascend, do not touch, and are at least one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GtidSet(BTreeMap<Origin, Vec<(u64, u64)>>);

impl GtidSet {
    /// Parses `UUID:1-5:7:tag:1-2,UUID:3`.
    pub fn parse(text: &str) -> Option<GtidSet> {
        let mut set = GtidSet::default();
        for server in text.split(',').map(str::trim).filter(|server| !server.is_empty()) {
            let mut parts = server.split(':');
            let mut origin = (Uuid::try_parse(parts.next()?).ok()?, String::new());
            for part in parts {
                if part.starts_with(|c: char| c.is_ascii_digit()) {
                    let (low, high) = part.split_once('-').unwrap_or((part, part));
                    set.extend(&GtidSet::range(
                        origin.clone(),
                        low.parse().ok()?,
                        high.parse().ok()?,
                    )?);
                } else {
                    origin.1 = part.to_owned();
                }
            }
        }
        Some(set)
    }

    fn range(origin: Origin, low: u64, high: u64) -> Option<GtidSet> {
        let is_valid = 0 < low && low <= high && high < u64::MAX && origin.1.len() <= MAX_TAG_BYTES;
        is_valid.then(|| GtidSet(BTreeMap::from([(origin, vec![(low, high)])])))
    }

    pub fn contains(&self, other: &GtidSet) -> bool {
        other.0.iter().all(|(origin, ranges)| {
            let own = self.0.get(origin).map_or(&[][..], Vec::as_slice);
            ranges.iter().all(|range| own.iter().any(|own| own.0 <= range.0 && range.1 <= own.1))
        })
    }

    pub fn extend(&mut self, other: &GtidSet) {
        for (origin, ranges) in &other.0 {
            let own = self.0.entry(origin.clone()).or_default();
            own.extend(ranges);
            own.sort_unstable();
            own.dedup_by(|next, kept| {
                let touches = next.0 <= kept.1 + 1;
                if touches {
                    kept.1 = kept.1.max(next.1);
                }
                touches
            });
        }
    }

    pub fn remove(&mut self, other: &GtidSet) {
        for (origin, ranges) in &other.0 {
            let Some(own) = self.0.get_mut(origin) else { continue };
            for (low, high) in ranges {
                let around =
                    |own: &(u64, u64)| [(own.0, own.1.min(low - 1)), (own.0.max(high + 1), own.1)];
                *own = own.iter().flat_map(around).filter(|(low, high)| low <= high).collect();
            }
        }
        self.0.retain(|_, ranges| !ranges.is_empty());
    }

    /// The highest id of one origin, preferably of this server.
    pub fn last(&self, server: &str) -> Option<GtidSet> {
        let (origin, ranges) =
            self.0.iter().min_by_key(|(origin, _)| origin.0.to_string() != server)?;
        let (_, high) = *ranges.last()?;
        GtidSet::range(origin.clone(), high, high)
    }

    /// The set as `COM_BINLOG_DUMP_GTID` takes it.
    pub(super) fn encode(&self) -> Vec<u8> {
        let has_tags = self.0.keys().any(|(_, tag)| !tag.is_empty());
        let count = self.0.len() as u64;
        let header = if has_tags { 1 << 56 | count << 8 | 1 } else { count };
        let mut bytes = header.to_le_bytes().to_vec();
        for ((server, tag), ranges) in &self.0 {
            bytes.extend(server.as_bytes());
            if has_tags {
                bytes.push((tag.len() as u8) << 1);
                bytes.extend(tag.as_bytes());
            }
            bytes.extend((ranges.len() as u64).to_le_bytes());
            for (low, high) in ranges {
                bytes.extend(low.to_le_bytes());
                bytes.extend((high + 1).to_le_bytes());
            }
        }
        bytes
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, ((server, tag), ranges)) in self.0.iter().enumerate() {
            write!(f, "{}{server}", if i == 0 { "" } else { "," })?;
            if !tag.is_empty() {
                write!(f, ":{tag}")?;
            }
            for (low, high) in ranges {
                write!(f, ":{low}-{high}")?;
            }
        }
        Ok(())
    }
}

/// Decodes a GTID event: the id, and the microsecond of the original commit, which replicas keep.
pub(super) fn decode(body: &[u8]) -> Option<(GtidSet, u64)> {
    const ORIGINAL_FOLLOWS: u64 = 1 << 55;
    let mut input = Input(body);
    input.byte()?; // flags
    let server = Uuid::from_slice(input.bytes(16)?).ok()?;
    let number = input.integer(8)?;
    input.bytes(17)?; // logical clock
    let mut committed_at = input.integer(7)?;
    if committed_at & ORIGINAL_FOLLOWS != 0 {
        committed_at = input.integer(7)?;
    }
    Some((GtidSet::range((server, String::new()), number, number)?, committed_at))
}

/// Decodes a tagged GTID event, in which each field follows its number.
pub(super) fn decode_tagged(body: &[u8]) -> Option<(GtidSet, u64)> {
    let mut input = Input(body);
    for _ in ["version", "size", "last required field"] {
        input.varint()?;
    }
    let mut server = [0; 16];
    let mut tag = "";
    let mut number = None;
    let mut committed_at = None;
    loop {
        match input.varint()? {
            1 => {
                for byte in &mut server {
                    *byte = input.varint()?.try_into().ok()?;
                }
            }
            2 => number = Some(input.varint()? >> 1), // without the sign bit
            3 => {
                let length = input.varint()?.try_into().ok()?;
                tag = std::str::from_utf8(input.bytes(length)?).ok()?;
            }
            // The original commit follows the immediate one if they differ.
            6 | 7 => committed_at = Some(input.varint()?),
            // Flags and the logical clock.
            0 | 4 | 5 => {
                input.varint()?;
            }
            8.. => break,
        }
    }
    let origin = (Uuid::from_bytes(server), tag.to_owned());
    Some((GtidSet::range(origin, number?, number?)?, committed_at?))
}
