//! Splits row events into the stored bytes of their columns.
//!
//! A table map gives the columns' types, but not their names, signs or character sets. An image has a bitmap of its
//! NULLs and then its values, without delimiters. So one column of an unknown type makes the whole event unreadable.

use std::io::Read;

use super::super::value::bits;
use super::input::Input;
use super::scalar::decimal_size;

/// The server splits events at 8 KiB, so only a huge row exceeds this size. Its table is compared.
pub(super) const MAX_EVENT_BYTES: usize = 40 << 20;
const MAX_COLUMNS: usize = 8192;

/// How a column's bytes are interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Integer,
    Float,
    Double,
    Decimal {
        whole: u8,
        scale: u8,
    },
    Bit,
    Year,
    Date,
    Time,
    Datetime,
    Timestamp,
    Enum,
    Set,
    /// A CHAR or BINARY of this many bytes, logged without its padding.
    Padded(usize),
    Bytes,
    Json,
    /// The value can only be skipped.
    Opaque,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Size {
    Fixed(usize),
    /// The value follows its length, which has this many bytes.
    Prefixed(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LoggedColumn {
    pub(super) encoding: Encoding,
    size: Size,
}

impl LoggedColumn {
    /// `code` is one of the server's `MYSQL_TYPE_*` numbers.
    fn decode(code: u8, metadata: &mut Input<'_>) -> Option<LoggedColumn> {
        use Size::{Fixed, Prefixed};
        let string = |max_bytes: usize| Prefixed(if max_bytes > 255 { 2 } else { 1 });
        let (encoding, size) = match code {
            1 => (Encoding::Integer, Fixed(1)),
            2 => (Encoding::Integer, Fixed(2)),
            9 => (Encoding::Integer, Fixed(3)),
            3 => (Encoding::Integer, Fixed(4)),
            8 => (Encoding::Integer, Fixed(8)),
            4 => (Encoding::Float, Fixed(metadata.length(1)?)),
            5 => (Encoding::Double, Fixed(metadata.length(1)?)),
            13 => (Encoding::Year, Fixed(1)),
            10 | 14 => (Encoding::Date, Fixed(3)),
            // TIMESTAMP, TIME and DATETIME in the formats before MySQL 5.6.
            7 => (Encoding::Opaque, Fixed(4)),
            11 => (Encoding::Opaque, Fixed(3)),
            12 => (Encoding::Opaque, Fixed(8)),
            15 => (Encoding::Bytes, string(metadata.length(2)?)),
            16 => (Encoding::Bit, Fixed(metadata.length(1)?.div_ceil(8) + metadata.length(1)?)),
            17 => (Encoding::Timestamp, Fixed(4 + metadata.length(1)?.div_ceil(2))),
            18 => (Encoding::Datetime, Fixed(5 + metadata.length(1)?.div_ceil(2))),
            19 => (Encoding::Time, Fixed(3 + metadata.length(1)?.div_ceil(2))),
            // The hidden array of a multi-valued index. Its VARCHAR elements have one more byte of metadata.
            20 => {
                let element = metadata.byte().filter(|element| *element != code)?;
                LoggedColumn::decode(element, metadata)?;
                metadata.bytes(usize::from(element == 15))?;
                (Encoding::Opaque, Prefixed(4))
            }
            // MariaDB's compressed VARCHAR.
            141 => (Encoding::Opaque, string(metadata.length(2)?)),
            // MariaDB's compressed BLOB, VECTOR and GEOMETRY.
            140 | 242 | 255 => (Encoding::Opaque, Prefixed(metadata.length(1)?)),
            245 => (Encoding::Json, Prefixed(metadata.length(1)?)),
            246 => {
                let precision = metadata.byte()?;
                let scale = metadata.byte()?;
                let whole = precision.checked_sub(scale)?;
                (Encoding::Decimal { whole, scale }, Fixed(decimal_size(whole, scale)))
            }
            252 => (Encoding::Bytes, Prefixed(metadata.length(1)?)),
            254 => match (metadata.length(1)?, metadata.length(1)?) {
                (247, size) => (Encoding::Enum, Fixed(size)),
                (248, size) => (Encoding::Set, Fixed(size)),
                // Two inverted bits of the real type extend the length.
                (real, low) if real | 0x30 == 254 => {
                    let size = (!real & 0x30) << 4 | low;
                    (Encoding::Padded(size), string(size))
                }
                _ => return None,
            },
            _ => return None,
        };
        Some(LoggedColumn { encoding, size })
    }
}

/// Gives a table a number for the row events of one statement.
#[derive(Debug)]
pub(crate) struct TableMap<'a> {
    pub id: u64,
    pub database: &'a str,
    pub table: &'a str,
    description: &'a [u8],
}

impl<'a> TableMap<'a> {
    pub(super) fn decode(body: &'a [u8]) -> Option<TableMap<'a>> {
        let mut input = Input(body);
        let id = input.integer(6)?;
        input.bytes(2)?; // flags
        let mut name = || {
            let name = input.prefixed(1)?;
            input.byte()?;
            std::str::from_utf8(name).ok()
        };
        let database = name()?;
        let table = name()?;
        Some(TableMap { id, database, table, description: input.0 })
    }

    pub fn columns(&self) -> Option<Vec<LoggedColumn>> {
        let mut input = Input(self.description);
        let codes = input.packed_bytes().filter(|codes| codes.len() <= MAX_COLUMNS)?;
        let mut metadata = Input(input.packed_bytes()?);
        let columns: Option<Vec<_>> =
            codes.iter().map(|code| LoggedColumn::decode(*code, &mut metadata)).collect();
        columns.filter(|_| metadata.0.is_empty())
    }
}

/// What distinguishes the kinds of row events. An insert and a delete look alike: each has one image for a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowsFormat {
    is_update: bool,
    is_delete: bool,
    has_extra_data: bool,
    has_partial_json: bool,
    is_compressed: bool,
}

impl RowsFormat {
    /// Insert, update and delete are 23 to 25 in version 1, and 30 to 32 in version 2. MariaDB's compressed events
    /// follow from 166 on in the same order, and 39 is MySQL's update with partial JSON.
    pub fn of(kind: u8) -> Option<RowsFormat> {
        matches!(kind, 23..=25 | 30..=32 | 39 | 166..=171).then_some(RowsFormat {
            is_update: matches!(kind, 24 | 31 | 39 | 167 | 170),
            is_delete: matches!(kind, 25 | 32 | 168 | 171),
            has_extra_data: matches!(kind, 30..=39 | 169..),
            has_partial_json: kind == 39,
            is_compressed: kind >= 166,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cell<'a> {
    /// A minimal image omits this column.
    Absent,
    Null,
    Stored(&'a [u8]),
}

/// Takes a row's image, and for an update also the image afterwards.
type ImageSink<'a> = dyn FnMut(&[Cell<'_>], Option<&[Cell<'_>]>) -> Option<()> + 'a;

#[derive(Debug)]
pub(crate) struct Rows<'a> {
    pub table_id: u64,
    /// The table maps are not needed after this event.
    pub ends_statement: bool,
    format: RowsFormat,
    data: &'a [u8],
}

impl<'a> Rows<'a> {
    pub(super) fn decode(format: RowsFormat, body: &'a [u8]) -> Option<Rows<'a>> {
        let mut input = Input(body);
        let table_id = input.integer(6)?;
        let ends_statement = input.integer(2)? & 1 != 0;
        if format.has_extra_data {
            let length = input.length(2)?.checked_sub(2)?;
            input.bytes(length)?;
        }
        Some(Rows { table_id, ends_statement, format, data: input.0 })
    }

    pub fn is_delete(&self) -> bool {
        self.format.is_delete
    }

    pub(super) fn is_insert(&self) -> bool {
        !self.format.is_update && !self.format.is_delete
    }

    /// Makes the images unreadable, because some are missing.
    pub(super) fn truncated(self) -> Rows<'a> {
        Rows { data: &[], ..self }
    }

    pub(super) fn images(&self, columns: &[LoggedColumn], sink: &mut ImageSink<'_>) -> Option<()> {
        let mut input = Input(self.data);
        let count = input.packed().filter(|count| *count == columns.len())?;
        let inflated;
        let mut before = Image::new(&mut input, count)?;
        let mut after =
            if self.format.is_update { Some(Image::new(&mut input, count)?) } else { None };
        // A minimal insert of nothing but defaults has no bytes at all.
        if before.present.is_empty() {
            return None;
        }
        if self.format.is_compressed {
            inflated = inflate(input.0)?;
            input = Input(&inflated);
        }
        let documents = columns.iter().filter(|column| column.encoding == Encoding::Json).count();
        while !input.0.is_empty() {
            before.read(&mut input, columns)?;
            if let Some(after) = &mut after {
                if self.format.has_partial_json
                    && input.packed().filter(|options| *options <= 1)? == 1
                {
                    input.bytes(documents.div_ceil(8))?;
                }
                after.read(&mut input, columns)?;
            }
            sink(&before.cells, after.as_ref().map(|after| &after.cells[..]))?;
        }
        Some(())
    }
}

struct Image<'a> {
    /// The columns that the event includes.
    present: Vec<usize>,
    cells: Vec<Cell<'a>>,
}

impl<'a> Image<'a> {
    fn new(input: &mut Input<'_>, count: usize) -> Option<Image<'a>> {
        let bitmap = input.bytes(count.div_ceil(8))?;
        let present = (0..count).filter(|column| is_set(bitmap, *column)).collect();
        Some(Image { present, cells: vec![Cell::Absent; count] })
    }

    fn read(&mut self, input: &mut Input<'a>, columns: &[LoggedColumn]) -> Option<()> {
        let nulls = input.bytes(self.present.len().div_ceil(8))?;
        for (i, &column) in self.present.iter().enumerate() {
            self.cells[column] = match columns[column].size {
                _ if is_set(nulls, i) => Cell::Null,
                Size::Fixed(size) => Cell::Stored(input.bytes(size)?),
                Size::Prefixed(width) => Cell::Stored(input.prefixed(width)?),
            };
        }
        Some(())
    }
}

fn is_set(bitmap: &[u8], bit: usize) -> bool {
    bitmap[bit / 8] >> (bit % 8) & 1 == 1
}

/// Unpacks MariaDB's compression: the width of the length, the length, and a zlib stream.
pub(super) fn inflate(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut input = Input(compressed);
    let width = input.byte()? & 7;
    let length = bits(input.bytes(width.into())?);
    if length > MAX_EVENT_BYTES as u64 {
        return None;
    }
    let mut bytes = Vec::new();
    flate2::bufread::ZlibDecoder::new(input.0).take(length + 1).read_to_end(&mut bytes).ok()?;
    (bytes.len() as u64 == length).then_some(bytes)
}
