//! Reads the protocol's integers and strings. Every call returns `None` instead of reading beyond the end.

/// The bytes that have not been read yet.
pub(super) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(head)
    }

    pub fn byte(&mut self) -> Option<u8> {
        Some(self.bytes(1)?[0])
    }

    /// A little-endian integer of at most eight bytes.
    pub fn integer(&mut self, width: usize) -> Option<u64> {
        let mut bytes = [0; 8];
        bytes.get_mut(..width)?.copy_from_slice(self.bytes(width)?);
        Some(u64::from_le_bytes(bytes))
    }

    pub fn length(&mut self, width: usize) -> Option<usize> {
        self.integer(width)?.try_into().ok()
    }

    /// The protocol's length-encoded integer.
    pub fn packed(&mut self) -> Option<usize> {
        match self.byte()? {
            small @ ..=250 => Some(small.into()),
            252 => self.length(2),
            253 => self.length(3),
            254 => self.length(8),
            251 | 255 => None,
        }
    }

    /// An integer of MySQL's serialization library. The low one-bits of its first byte count the further bytes.
    pub fn varint(&mut self) -> Option<u64> {
        let width = self.0.first()?.trailing_ones() as usize + 1;
        if width > 8 {
            self.byte()?;
            return self.integer(8);
        }
        Some(self.integer(width)? >> width)
    }

    /// A string after its length, which takes `width` bytes.
    pub fn prefixed(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.length(width)?;
        self.bytes(length)
    }

    /// A string after its length-encoded length.
    pub fn packed_bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.packed()?;
        self.bytes(length)
    }

    /// A string that ends with a zero byte.
    pub fn terminated(&mut self) -> Option<&'a [u8]> {
        let length = self.0.iter().position(|byte| *byte == 0)?;
        Some(&self.bytes(length + 1)?[..length])
    }
}
