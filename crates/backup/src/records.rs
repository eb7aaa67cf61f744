//! A sequence of byte strings, each behind its length as a big-endian `u32`.

use std::io::{self, ErrorKind, Read, Write};

pub(super) fn write_record(output: &mut impl Write, record: &[u8]) -> io::Result<()> {
    let length = u32::try_from(record.len()).expect("a large commit lies in parts");
    output.write_all(&length.to_be_bytes())?;
    output.write_all(record)
}

/// None at the end. Memory grows with the bytes that arrive, not with the stated length.
pub(super) fn read_record(input: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 4];
    if input.read(&mut length[..1])? == 0 {
        return Ok(None);
    }
    input.read_exact(&mut length[1..])?;
    let length = u32::from_be_bytes(length) as usize;
    let mut record = Vec::with_capacity(length.min(1 << 16));
    if input.take(length as u64).read_to_end(&mut record)? < length {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(record))
}
