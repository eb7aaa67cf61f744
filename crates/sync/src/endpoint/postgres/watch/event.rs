//! The messages of both output plugins, in one form.

use std::borrow::Cow;

/// The prefix of the logical messages that we write.
pub(super) const MARKER_PREFIX: &str = "syncline";

/// A table or partition as the log names it, in the server's encoding.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct LoggedName(Vec<u8>);

impl LoggedName {
    pub fn new(schema: &[u8], table: &[u8]) -> LoggedName {
        LoggedName([schema, table].join(&0))
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum LogEvent<'a> {
    /// Has the low 32 bits of the transaction's id.
    Begin(u32),
    Commit,
    Marker(&'a [u8]),
    Row(LoggedName, RowChange<'a>),
    Truncate(Vec<LoggedName>),
    /// A message that changes no rows.
    Other,
}

#[derive(Debug, PartialEq)]
pub(super) enum RowChange<'a> {
    Insert(Tuple<'a>),
    /// Without `old`, the replica identity has not changed.
    Update {
        old: Option<Tuple<'a>>,
        new: Tuple<'a>,
    },
    Delete(Tuple<'a>),
}

/// Columns by name. A tuple ends before the first column that is cut off or malformed.
pub(super) type Tuple<'a> = Vec<(Cow<'a, [u8]>, Field<'a>)>;

#[derive(Debug, PartialEq)]
pub(super) enum Field<'a> {
    Null,
    /// A value in TOAST storage that the update did not touch.
    Unchanged,
    Text(Cow<'a, [u8]>),
}
