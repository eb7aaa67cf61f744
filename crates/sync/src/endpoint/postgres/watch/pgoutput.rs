//! Decodes version 1 of the protocol of the plugin `pgoutput`, with values as text.
//!
//! A `Relation` message names a table and its columns. Later changes refer to that table by its oid.

use std::collections::HashMap;

use bytes::Buf;

use super::event::{Field, LogEvent, LoggedName, MARKER_PREFIX, RowChange, Tuple};

#[derive(Default)]
pub(super) struct Pgoutput {
    tables: HashMap<u32, AnnouncedTable>,
}

struct AnnouncedTable {
    name: LoggedName,
    columns: Vec<Vec<u8>>,
}

impl Pgoutput {
    /// Returns `None` for a message that is not understood.
    pub fn decode<'a>(&'a mut self, message: &'a [u8]) -> Option<LogEvent<'a>> {
        let (&tag, body) = message.split_first()?;
        match tag {
            // The commit's position and time come before the id.
            b'B' => body.get(16..)?.try_get_u32().ok().map(LogEvent::Begin),
            b'C' => Some(LogEvent::Commit),
            b'M' => Some(marker(body).map_or(LogEvent::Other, LogEvent::Marker)),
            b'R' => self.announce(body).map(|()| LogEvent::Other),
            b'I' | b'U' | b'D' => self.change(tag, body),
            b'T' => self.truncate(body),
            // The names of an origin and of a type.
            b'O' | b'Y' => Some(LogEvent::Other),
            _ => None,
        }
    }

    fn announce(&mut self, mut body: &[u8]) -> Option<()> {
        let oid = body.try_get_u32().ok()?;
        // The old columns are wrong even if the new ones cannot be read.
        self.tables.remove(&oid);
        let name = LoggedName::new(terminated(&mut body)?, terminated(&mut body)?);
        let _replica_identity = body.split_off_first()?;
        let mut columns = Vec::new();
        for _ in 0..body.try_get_u16().ok()? {
            let _flags = body.split_off_first()?;
            columns.push(terminated(&mut body)?.to_vec());
            let _type_and_modifier = body.split_off(..8)?;
        }
        self.tables.insert(oid, AnnouncedTable { name, columns });
        Some(())
    }

    fn change<'a>(&'a self, tag: u8, mut body: &'a [u8]) -> Option<LogEvent<'a>> {
        let table = self.tables.get(&body.try_get_u32().ok()?)?;
        let part = *body.split_off_first()?;
        let first = table.tuple(&mut body);
        let change = match (tag, part) {
            (b'I', b'N') => RowChange::Insert(first),
            (b'D', b'K' | b'O') => RowChange::Delete(first),
            (b'U', b'N') => RowChange::Update { old: None, new: first },
            (b'U', b'K' | b'O') => {
                let rest = body.strip_prefix(b"N").filter(|_| first.len() == table.columns.len());
                let new = table.tuple(&mut rest.unwrap_or_default());
                RowChange::Update { old: Some(first), new }
            }
            _ => return None,
        };
        Some(LogEvent::Row(table.name.clone(), change))
    }

    fn truncate(&self, mut body: &[u8]) -> Option<LogEvent<'static>> {
        let count = body.try_get_u32().ok()?;
        let _options = body.split_off_first()?;
        let mut names = Vec::new();
        for _ in 0..count {
            names.push(self.tables.get(&body.try_get_u32().ok()?)?.name.clone());
        }
        Some(LogEvent::Truncate(names))
    }
}

impl AnnouncedTable {
    fn tuple<'a>(&'a self, body: &mut &'a [u8]) -> Tuple<'a> {
        if body.try_get_u16().ok().map(usize::from) != Some(self.columns.len()) {
            return Tuple::new();
        }
        self.columns.iter().map_while(|name| Some((name.as_slice().into(), field(body)?))).collect()
    }
}

fn field<'a>(body: &mut &'a [u8]) -> Option<Field<'a>> {
    match body.split_off_first()? {
        b'n' => Some(Field::Null),
        b'u' => Some(Field::Unchanged),
        b't' => Some(Field::Text(counted(body)?.into())),
        _ => None,
    }
}

fn marker(mut body: &[u8]) -> Option<&[u8]> {
    let is_transactional = *body.split_off_first()? == 1;
    let _position = body.split_off(..8)?;
    let is_ours = terminated(&mut body)? == MARKER_PREFIX.as_bytes();
    counted(&mut body).filter(|_| is_transactional && is_ours)
}

fn counted<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = body.try_get_u32().ok()? as usize;
    body.split_off(..length)
}

fn terminated<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = body.iter().position(|byte| *byte == 0)?;
    body.split_off(..=length)?.get(..length)
}
