//! Decodes the frames of a write-ahead log: <https://www.sqlite.org/walformat.html>.

use std::io;

use super::bytes::u32_at;

pub const WAL_HEADER_BYTES: usize = 32;
pub const FRAME_HEADER_BYTES: usize = 24;
const FRAMES_PER_READ: usize = 64;

pub struct Frame<'a> {
    pub page_number: u32,
    /// The size of the database, if the frame ends a commit.
    pub database_pages: Option<u64>,
    pub page: &'a [u8],
}

/// Whether a frame since the WAL's last restart matches. Returns `None` if the WAL has no valid header.
///
/// `read` takes an offset and a length, and returns fewer bytes only at the end of the WAL.
pub fn any_frame(
    read: impl Fn(u64, usize) -> io::Result<Vec<u8>>,
    mut matches: impl FnMut(&Frame) -> bool,
) -> io::Result<Option<bool>> {
    let number_at = |bytes: &[u8], at| u32_at(bytes, at).unwrap_or(0);
    let header = read(0, WAL_HEADER_BYTES)?;
    let page_size = number_at(&header, 8) as usize;
    if header.len() < WAL_HEADER_BYTES || !(512..=65_536).contains(&page_size) {
        return Ok(None);
    }
    let frame_bytes = FRAME_HEADER_BYTES + page_size;
    let mut offset = WAL_HEADER_BYTES as u64;
    loop {
        let frames = read(offset, FRAMES_PER_READ * frame_bytes)?;
        for bytes in frames.chunks_exact(frame_bytes) {
            // Old versions of SQLite write some frames without salts.
            let is_current = bytes[8..16] == header[16..24] || bytes[8..16] == [0; 8];
            let frame = Frame {
                page_number: number_at(bytes, 0),
                database_pages: Some(u64::from(number_at(bytes, 4))).filter(|pages| *pages > 0),
                page: &bytes[FRAME_HEADER_BYTES..],
            };
            if is_current && matches(&frame) {
                return Ok(Some(true));
            }
        }
        if frames.len() < FRAMES_PER_READ * frame_bytes {
            return Ok(Some(false));
        }
        offset += frames.len() as u64;
    }
}
