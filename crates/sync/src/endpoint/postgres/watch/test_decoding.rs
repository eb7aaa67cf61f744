//! Decodes the text of the plugin `test_decoding`.
//!
//! ```text
//! BEGIN 731
//! table public."My table": UPDATE: old-key: id[integer]:1 new-tuple: id[integer]:2 tags[text[]]:'{it''s}'
//! table public.a, public.b: TRUNCATE: cascade
//! message: transactional: 1 prefix: syncline, sz: 4 content:5f3a
//! COMMIT 731
//! ```
//!
//! Names, types and values can contain any of the separators, so the text is read strictly from left to right.

use std::borrow::Cow;

use super::event::{Field, LogEvent, LoggedName, MARKER_PREFIX, RowChange, Tuple};

/// Returns `None` for a message that is not understood.
pub(super) fn decode(mut message: &[u8], is_cut: bool) -> Option<LogEvent<'_>> {
    if is_cut {
        // The beginning of a value must not pass for the whole value.
        message = &message[..message.iter().rposition(|byte| *byte == b' ')?];
    }
    let mut text = Scanner(message);
    if text.skip("table ") {
        text.change()
    } else if text.skip("BEGIN ") {
        str::from_utf8(text.0).ok()?.parse().ok().map(LogEvent::Begin)
    } else if text.skip("COMMIT ") {
        Some(LogEvent::Commit)
    } else if text.skip("message: ") {
        Some(text.marker().map_or(LogEvent::Other, LogEvent::Marker))
    } else {
        None
    }
}

/// The text that is still to be read.
#[derive(Clone, Copy)]
struct Scanner<'a>(&'a [u8]);

impl<'a> Scanner<'a> {
    fn marker(&mut self) -> Option<&'a [u8]> {
        self.require("transactional: 1 prefix: ")?;
        self.require(MARKER_PREFIX)?;
        self.require(", sz: ")?;
        self.until(b" ");
        self.require(" content:")?;
        Some(self.0)
    }

    fn change(&mut self) -> Option<LogEvent<'a>> {
        let table = self.table()?;
        let change = if self.skip(": INSERT:") {
            RowChange::Insert(self.tuple())
        } else if self.skip(": DELETE:") {
            RowChange::Delete(self.tuple())
        } else if self.skip(": UPDATE: old-key:") {
            let old = Some(self.tuple());
            let new = if self.skip(" new-tuple:") { self.tuple() } else { Tuple::new() };
            RowChange::Update { old, new }
        } else if self.skip(": UPDATE:") {
            RowChange::Update { old: None, new: self.tuple() }
        } else {
            return self.truncate(table);
        };
        Some(LogEvent::Row(table, change))
    }

    fn truncate(&mut self, first: LoggedName) -> Option<LogEvent<'a>> {
        let mut tables = vec![first];
        while self.skip(", ") {
            tables.push(self.table()?);
        }
        self.skip(": TRUNCATE:").then_some(LogEvent::Truncate(tables))
    }

    fn table(&mut self) -> Option<LoggedName> {
        let schema = self.identifier()?;
        self.require(".")?;
        Some(LoggedName::new(&schema, &self.identifier()?))
    }

    fn tuple(&mut self) -> Tuple<'a> {
        let mut tuple = Tuple::new();
        let mut ahead = *self;
        while let Some(column) = ahead.column() {
            tuple.push(column);
            *self = ahead;
        }
        tuple
    }

    fn column(&mut self) -> Option<(Cow<'a, [u8]>, Field<'a>)> {
        self.require(" ")?;
        let name = self.identifier()?;
        self.skip_type()?;
        if self.skip("'") || self.skip("B'") {
            return Some((name, Field::Text(self.quoted(b'\'')?)));
        }
        let field = match self.until(b" ") {
            b"" => return None,
            b"null" => Field::Null,
            b"unchanged-toast-datum" => Field::Unchanged,
            bare => Field::Text(bare.into()),
        };
        Some((name, field))
    }

    fn skip_type(&mut self) -> Option<()> {
        self.require("[")?;
        loop {
            self.until(b"\":");
            if !self.skip("\"") {
                return self.require(":");
            }
            self.quoted(b'"')?;
        }
    }

    fn identifier(&mut self) -> Option<Cow<'a, [u8]>> {
        if self.skip("\"") { self.quoted(b'"') } else { Some(self.until(b".,:[ ").into()) }
    }

    /// Reads past the closing quote. A doubled quote stands for one.
    fn quoted(&mut self, quote: u8) -> Option<Cow<'a, [u8]>> {
        let mut text = Cow::Borrowed(self.until(&[quote]));
        while let Some(rest) = self.0.strip_prefix(&[quote, quote]) {
            self.0 = rest;
            text.to_mut().push(quote);
            text.to_mut().extend_from_slice(self.until(&[quote]));
        }
        self.0 = self.0.strip_prefix(&[quote])?;
        Some(text)
    }

    fn until<const N: usize>(&mut self, ends: &[u8; N]) -> &'a [u8] {
        let length = self.0.iter().position(|byte| ends.contains(byte)).unwrap_or(self.0.len());
        let (taken, rest) = self.0.split_at(length);
        self.0 = rest;
        taken
    }

    fn require(&mut self, prefix: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(prefix.as_bytes())?;
        Some(())
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.require(prefix).is_some()
    }
}
