//! The response of `GET /v1/export`: a database file in zstd, behind notes on the progress of building it.
//!
//! A note is a skippable frame of zstd with JSON in it, so `zstd -d` unpacks the whole response. Notes also keep the
//! connection from falling silent while a large copy is built.

use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::wire_error::WireError;

use super::archive::compress;
use super::origin::Progress;
use super::scratch::scratch_failed;

const SKIPPABLE: [u8; 4] = 0x184D_2A50_u32.to_le_bytes();
const LARGEST_NOTE: u64 = 64 << 10;
const LEVEL: i32 = 1;
const CHUNK: usize = 256 << 10;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Note {
    Copying {
        rows: u64,
        of: u64,
    },
    /// The file follows.
    Sending {
        bytes: u64,
        /// At a replica: how old its copy may have been when the request arrived.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stale_ms: Option<u64>,
    },
    Failed(WireError),
}

impl Note {
    pub fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("it is plain data");
        [&SKIPPABLE[..], &(json.len() as u32).to_le_bytes(), &json].concat()
    }
}

/// The end of the response: the last note, and the file.
pub fn packed_file(path: &Path, stale: Option<Duration>) -> io::Result<impl Read> {
    let file = File::open(path)?;
    let stale_ms = stale.and_then(|it| it.as_millis().try_into().ok());
    let note = Note::Sending { bytes: file.metadata()?.len(), stale_ms }.encode();
    Ok(Cursor::new(note).chain(compress(file, LEVEL)?))
}

/// Writes the file of a response to `path`. Returns the age that a replica has stated.
pub(super) fn receive(
    mut response: impl Read,
    path: &Path,
    progress: Progress<'_>,
) -> Result<Option<Duration>> {
    let (bytes, stale_ms) = loop {
        match read_note(&mut response).map_err(broke_off)? {
            Note::Copying { rows, of } => progress("rows copied at the node", rows, of)?,
            Note::Sending { bytes, stale_ms } => break (bytes, stale_ms),
            Note::Failed(error) => return Err(error.into_error()),
        }
    };
    let content = zstd::Decoder::new(response).map_err(broke_off)?;
    let written = unpack(content, path, &broke_off, &mut |done, _| progress("bytes", done, bytes))?;
    if written != bytes {
        return Err(broke_off(io::ErrorKind::UnexpectedEof.into()));
    }
    Ok(stale_ms.map(Duration::from_millis))
}

/// Writes `content` to a new file, and returns its length. `read_failed` keeps its errors apart from the file's.
/// `progress` gets the bytes written, and the size that the database's header states.
pub(super) fn unpack(
    mut content: impl Read,
    path: &Path,
    read_failed: &dyn Fn(io::Error) -> Error,
    progress: &mut dyn FnMut(u64, u64) -> Result<()>,
) -> Result<u64> {
    let mut file = File::create_new(path).map_err(scratch_failed)?;
    let mut buffer = vec![0; CHUNK];
    let (mut written, mut size) = (0, 0);
    loop {
        let length = content.read(&mut buffer).map_err(read_failed)?;
        if length == 0 {
            return Ok(written);
        }
        file.write_all(&buffer[..length]).map_err(scratch_failed)?;
        if written == 0 {
            size = stated_size(&buffer[..length]);
        }
        written += length as u64;
        progress(written, size)?;
    }
}

/// The page size times the page count of a SQLite header, or zero.
fn stated_size(start: &[u8]) -> u64 {
    let Some(&[high, low, .., a, b, c, d]) = start.get(16..32) else { return 0 };
    // A page size of 65,536 is stored as 1.
    let page_size = u64::from(high) << 8 | u64::from(low) << 16;
    page_size * u64::from(u32::from_be_bytes([a, b, c, d]))
}

fn read_note(response: &mut impl Read) -> io::Result<Note> {
    let mut head = [0; 8];
    response.read_exact(&mut head)?;
    let Some(length) = head.strip_prefix(&SKIPPABLE) else {
        return Err(io::Error::other("it was not written by a node"));
    };
    let length = u32::from_le_bytes(length.try_into().expect("four bytes are left"));
    let mut json = Vec::new();
    response.take(LARGEST_NOTE.min(length.into())).read_to_end(&mut json)?;
    Ok(serde_json::from_slice(&json)?)
}

fn broke_off(error: io::Error) -> Error {
    Error::unavailable(codes::EXPORT_FAILED, format!("the export did not arrive whole: {error}"))
        .hint("try again; the node's log may say more")
}
