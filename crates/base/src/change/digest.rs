//! Digests: a 128-bit sum over rows, so that a copy can prove that it equals its source.
//!
//! ```text
//! row       hash128(key ‖ v1 ‖ … ‖ vn)                     trailing NULLs dropped
//! table     Σ row                                           mod 2^128
//! database  Σ hash128(text name ‖ fingerprint ‖ table)      mod 2^128
//! ```
//!
//! `key` is the rowid of a table that has no usable key, and nothing otherwise. A sum does not depend
//! on the order of the rows, and a commit keeps it up to date by taking away the rows before and
//! adding the rows after. A sum, never XOR: two equal terms must not cancel, or a copy that holds a row
//! three times would pass for one that holds it once. `docs/internals/formats.md` draws the bytes.
//!
//! Trailing NULLs are dropped so that ADD COLUMN without a default, which rewrites no row, changes no
//! row's hash either; only the fingerprint, hence the database's digest, moves.
//!
//! # What is left out
//!
//! XXH3-128 with seed 0 finds accidents; it does not stop an adversary. The number of rows is kept
//! beside a digest and is no part of it. Views, triggers and indexes are in the chain only. Where a
//! digest differs, it does not say which row: comparing ranges does.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};

use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use super::layout::is_system_table;
use super::value::real_bits;
use super::{Fingerprint, ValueRef};

/// A sum of row hashes, modulo 2^128.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize)]
pub struct Digest(pub u128);

impl Digest {
    /// The canonical 16 bytes: big-endian.
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// From 16 stored bytes.
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Digest(u128::from_be_bytes(bytes))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({self})")
    }
}

impl Add for Digest {
    type Output = Digest;
    fn add(self, other: Digest) -> Digest {
        Digest(self.0.wrapping_add(other.0))
    }
}

impl Sub for Digest {
    type Output = Digest;
    fn sub(self, other: Digest) -> Digest {
        Digest(self.0.wrapping_sub(other.0))
    }
}

impl AddAssign for Digest {
    fn add_assign(&mut self, other: Digest) {
        *self = *self + other;
    }
}

impl SubAssign for Digest {
    fn sub_assign(&mut self, other: Digest) {
        *self = *self - other;
    }
}

/// The buffer capacity that a hasher retains between rows. Longer values bypass the buffer.
const KEPT: usize = 1 << 20;

/// Hashes one row: push the key (if the table is keyed by rowid) and the values, then finish.
///
/// The buffer is kept between rows, so that hashing allocates nothing; one that a huge row needed is
/// given back.
#[derive(Default)]
pub struct RowHasher {
    /// The state after the row's last long value. The buffer holds what follows that value.
    head: Option<Box<Xxh3Default>>,
    buffer: Vec<u8>,
    /// Length of the buffer after the last value that was not NULL.
    significant: usize,
}

impl fmt::Debug for RowHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowHasher").finish_non_exhaustive()
    }
}

impl RowHasher {
    /// Begins a row; `rowid` is the key of a table that has no usable one.
    pub fn start(&mut self, rowid: Option<i64>) {
        self.head = None;
        self.buffer.clear();
        self.buffer.shrink_to(KEPT);
        if let Some(rowid) = rowid {
            encode(&mut self.buffer, ValueRef::Integer(rowid));
        }
        self.significant = self.buffer.len();
    }

    /// Adds the next value in declared order, generated columns left out.
    pub fn push(&mut self, value: ValueRef<'_>) {
        let bytes = encode_prefix(&mut self.buffer, value);
        if bytes.len() > KEPT {
            return self.push_long(bytes);
        }
        // Even an empty copy calls the C library, and most values are numbers.
        if !bytes.is_empty() {
            self.buffer.extend_from_slice(bytes);
        }
        if !value.is_null() {
            self.significant = self.buffer.len();
        }
    }

    #[cold]
    fn push_long(&mut self, bytes: &[u8]) {
        let head = self.head.get_or_insert_default();
        head.update(&self.buffer);
        head.update(bytes);
        self.buffer.clear();
        self.significant = 0;
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// The row's hash.
    pub fn finish(&mut self) -> Digest {
        let tail = &self.buffer[..self.significant];
        let Some(head) = &self.head else { return Digest(xxh3_128(tail)) };
        let mut whole = head.clone();
        whole.update(tail);
        Digest(whole.digest128())
    }
}

/// The hash encoding of a value: tag, then big-endian bytes; text and blob with a u64 length.
pub(crate) fn encode(buffer: &mut Vec<u8>, value: ValueRef<'_>) {
    let bytes = encode_prefix(buffer, value);
    buffer.extend_from_slice(bytes);
}

/// Encodes a value except for the bytes of a text or a blob, which it returns.
#[inline]
fn encode_prefix<'v>(buffer: &mut Vec<u8>, value: ValueRef<'v>) -> &'v [u8] {
    let (tag, number, bytes): (u8, u64, &[u8]) = match value {
        ValueRef::Null => {
            buffer.push(0);
            return &[];
        }
        ValueRef::Integer(i) => (1, i.cast_unsigned(), &[]),
        ValueRef::Real(r) => (2, real_bits(r), &[]),
        ValueRef::Text(t) => (3, t.len() as u64, t.as_bytes()),
        ValueRef::Blob(b) => (4, b.len() as u64, b),
    };
    let mut prefix = [tag; 9];
    prefix[1..].copy_from_slice(&number.to_be_bytes());
    buffer.extend_from_slice(&prefix);
    bytes
}

/// What is known of one table's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableDigest {
    /// Hash of the table's columns.
    pub fingerprint: Fingerprint,
    /// How many rows.
    pub rows: u64,
    /// The sum of their hashes.
    pub digest: Digest,
}

impl TableDigest {
    /// A table without rows.
    pub fn empty(fingerprint: Fingerprint) -> Self {
        TableDigest { fingerprint, rows: 0, digest: Digest::default() }
    }

    /// The table's term in the database's digest.
    pub fn term(&self, name: &str) -> Digest {
        let mut buffer = Vec::with_capacity(name.len() + 41);
        encode(&mut buffer, ValueRef::Text(name));
        buffer.extend_from_slice(&self.fingerprint.0.to_be_bytes());
        buffer.extend_from_slice(&self.digest.to_bytes());
        Digest(xxh3_128(&buffer))
    }
}

/// The digests of all tables, with their sum kept up to date.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DatabaseDigest {
    tables: BTreeMap<String, TableDigest>,
    /// Invariant: the sum of `term(name)` over `tables`.
    total: Digest,
}

impl DatabaseDigest {
    /// The database's digest.
    pub fn total(&self) -> Digest {
        self.total
    }

    /// The same without Syncline's own tables, in which many writers differ.
    pub fn user_total(&self) -> Digest {
        let tables = self.tables().filter(|(name, _)| !is_system_table(name));
        tables.fold(Digest::default(), |sum, (name, table)| sum + table.term(name))
    }

    /// Every table, by name.
    pub fn tables(&self) -> impl Iterator<Item = (&str, &TableDigest)> {
        self.tables.iter().map(|(name, table)| (name.as_str(), table))
    }

    /// One table.
    pub fn get(&self, name: &str) -> Option<&TableDigest> {
        self.tables.get(name)
    }

    /// Puts a table in, or replaces it.
    pub fn set(&mut self, name: &str, table: TableDigest) {
        if let Some(old) = self.tables.get_mut(name) {
            self.total -= old.term(name);
            *old = table;
        } else {
            self.tables.insert(name.to_owned(), table);
        }
        self.total += table.term(name);
    }

    /// Takes a table out.
    pub fn remove(&mut self, name: &str) -> Option<TableDigest> {
        let old = self.tables.remove(name)?;
        self.total -= old.term(name);
        Some(old)
    }
}

impl FromIterator<(String, TableDigest)> for DatabaseDigest {
    fn from_iter<I: IntoIterator<Item = (String, TableDigest)>>(tables: I) -> Self {
        let mut all = DatabaseDigest::default();
        for (name, table) in tables {
            all.set(&name, table);
        }
        all
    }
}
