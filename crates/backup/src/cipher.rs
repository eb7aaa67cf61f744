//! Authenticated encryption of an object, in chunks, so that one of any size needs little memory.
//!
//! ```text
//! "SYNCSEAL" │ format u8 │ key id 8 │ salt 32 │ chunk … │ last chunk
//! ```
//!
//! This is the STREAM construction over ChaCha20-Poly1305. Each object has a key of its own, derived by HKDF-SHA256 from
//! the operator's key, the salt and the object's name, so an object cannot pass for another. A chunk's nonce is its
//! number and whether it is the last, so chunks cannot be reordered or cut off. Only the last chunk is not full.

use std::io::{self, Cursor, Read};
use std::path::Path;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::{hkdf, hmac};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

pub(super) const MAGIC: &[u8; 9] = b"SYNCSEAL\x01";
const CHUNK: usize = 64 << 10;
const TAG: usize = 16;
const ID: usize = 8;
const SALT: usize = 32;
const SHORTEST_KEY: usize = 32;

/// Fails if `file` cannot be read, or holds no usable key.
pub fn check_key_file(file: &Path) -> Result<()> {
    Key::read(file).map(drop)
}

#[derive(Clone)]
pub(super) struct Key(Vec<u8>);

impl Key {
    /// White space around the key does not count, since editors and secret stores add it.
    pub fn read(file: &Path) -> Result<Key> {
        let invalid = |why: String| {
            Error::invalid(codes::BACKUP_KEY, format!("the key file {} {why}", file.display()))
                .hint("`openssl rand -hex 32` makes a key; keep a copy of it apart from the backup")
        };
        let bytes = std::fs::read(file).map_err(|it| invalid(format!("cannot be read: {it}")))?;
        let key = bytes.trim_ascii();
        if key.len() < SHORTEST_KEY {
            return Err(invalid(format!("has fewer than {SHORTEST_KEY} bytes")));
        }
        Ok(Key(key.to_vec()))
    }

    /// Tells a wrong key from a damaged object.
    fn id(&self) -> [u8; ID] {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), b"syncline key id");
        tag.as_ref()[..ID].try_into().expect("a tag is longer")
    }

    fn for_object(&self, salt: &[u8], name: &str) -> LessSafeKey {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0);
        let info = [name.as_bytes()];
        let key = secret.expand(&info, &CHACHA20_POLY1305).expect("one key is short enough");
        LessSafeKey::new(UnboundKey::from(key))
    }

    pub fn seal<R: Read>(&self, name: &str, plain: R) -> Chunks<R> {
        let mut salt = [0; SALT];
        getrandom::fill(&mut salt).expect("the system has random numbers");
        let header = [&MAGIC[..], &self.id(), &salt].concat();
        Chunks::new(self.for_object(&salt, name), Direction::Seal, plain, header)
    }

    /// `sealed` is what follows the magic. None if another key has sealed it.
    pub fn open<R: Read>(&self, name: &str, mut sealed: R) -> io::Result<Option<Chunks<R>>> {
        let mut header = [0; ID + SALT];
        sealed.read_exact(&mut header)?;
        let (id, salt) = header.split_at(ID);
        if id != self.id() {
            return Ok(None);
        }
        Ok(Some(Chunks::new(self.for_object(salt, name), Direction::Open, sealed, Vec::new())))
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Seal,
    Open,
}

/// Reads the encrypted or decrypted form of its input.
pub(super) struct Chunks<R> {
    key: LessSafeKey,
    direction: Direction,
    input: R,
    /// None after the last chunk.
    next_number: Option<u64>,
    output: Cursor<Vec<u8>>,
}

impl<R: Read> Chunks<R> {
    fn new(key: LessSafeKey, direction: Direction, input: R, header: Vec<u8>) -> Chunks<R> {
        Chunks { key, direction, input, next_number: Some(0), output: Cursor::new(header) }
    }

    fn next_chunk(&mut self, number: u64) -> io::Result<Vec<u8>> {
        let full = match self.direction {
            Direction::Seal => CHUNK,
            Direction::Open => CHUNK + TAG,
        };
        let mut chunk = Vec::new();
        (&mut self.input).take(full as u64).read_to_end(&mut chunk)?;
        let is_last = chunk.len() < full;

        let mut nonce = [0; 12];
        nonce[3..11].copy_from_slice(&number.to_be_bytes());
        nonce[11] = is_last.into();
        let nonce = Nonce::assume_unique_for_key(nonce);
        match self.direction {
            Direction::Seal => (self.key)
                .seal_in_place_append_tag(nonce, Aad::empty(), &mut chunk)
                .expect("a chunk is short enough"),
            Direction::Open => {
                let plain = self.key.open_in_place(nonce, Aad::empty(), &mut chunk);
                let length = plain.map_err(|_| io::Error::other("it fails authentication"))?.len();
                chunk.truncate(length);
            }
        }
        self.next_number = (!is_last).then_some(number + 1);
        Ok(chunk)
    }
}

impl<R: Read> Read for Chunks<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.output.position() == self.output.get_ref().len() as u64
            && let Some(number) = self.next_number
        {
            self.output = Cursor::new(self.next_chunk(number)?);
        }
        self.output.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened(key: &Key, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let mut plain = Vec::new();
        key.open(name, sealed.strip_prefix(MAGIC)?).ok()??.read_to_end(&mut plain).ok()?;
        Some(plain)
    }

    #[test]
    fn only_the_whole_object_opens_under_its_own_name_and_key() {
        let key = Key(vec![7; 32]);
        for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK] {
            let plain: Vec<u8> = (0..length).map(|n| n as u8).collect();
            let mut sealed = Vec::new();
            key.seal("a", &plain[..]).read_to_end(&mut sealed).unwrap();
            assert_eq!(opened(&key, "a", &sealed), Some(plain));
            assert_eq!(opened(&key, "b", &sealed), None);
            assert_eq!(opened(&Key(vec![8; 32]), "a", &sealed), None);

            let header = MAGIC.len() + ID + SALT;
            for place in [header - 1, header, header + CHUNK + TAG, sealed.len() - 1] {
                let Some(cut) = sealed.get(..place).filter(|_| place < sealed.len()) else {
                    continue;
                };
                assert_eq!(opened(&key, "a", cut), None, "{length} bytes, cut at {place}");
                let mut flipped = sealed.clone();
                flipped[place] ^= 1;
                assert_eq!(opened(&key, "a", &flipped), None, "{length} bytes, byte {place}");
            }
        }
    }
}
