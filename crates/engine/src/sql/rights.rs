//! What a caller's SQL may do, and how the caller learns what it did.
//!
//! A statement is authorized when it is prepared, by what SQLite says it will touch. A read-only caller never reaches
//! the writer: all of its SQL runs on connections that cannot write.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::Prepared;

/// Who runs SQL in a session.
///
/// The thread that runs the SQL notifies it before answering, so an audit record is written even if the client has
/// gone.
pub trait Caller: std::fmt::Debug + Send + Sync {
    /// Bytes that identify this caller, and stay the same across its requests.
    fn identity(&self) -> Vec<u8>;
    /// Some of its SQL has done what needs [`Rights::Schema`].
    fn changed_schema(&self);
    /// Some of its SQL was refused for want of rights.
    fn denied(&self);
}

/// What a caller's SQL may do; each includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Rights {
    /// Read.
    Read,
    /// Change rows.
    Write,
    /// Change the schema.
    #[default]
    Schema,
}

impl Rights {
    /// Refuses a statement that does more.
    pub(crate) fn allow(self, prepared: &Prepared) -> Result<()> {
        let needed = match (prepared.changes_schema(), prepared.readonly) {
            (true, _) => Rights::Schema,
            (false, false) => Rights::Write,
            (false, true) => Rights::Read,
        };
        if needed <= self { Ok(()) } else { Err(needed.missing()) }
    }

    /// The error for a caller that lacks these rights.
    pub(crate) fn missing(self) -> Error {
        self.needed_for(match self {
            Rights::Read => "this reads",
            Rights::Write => "this writes",
            Rights::Schema => "this changes the schema",
        })
    }

    pub(crate) fn needed_for(self, what: &str) -> Error {
        let scope = match self {
            Rights::Read => "read",
            Rights::Write => "write",
            Rights::Schema => "ddl",
        };
        Error::new(Kind::Forbidden, codes::AUTH_SCOPE, format!("{what}, and needs the scope {scope}"))
            .hint("use a token that has it; `syncline token create NAME --scope DATABASE:SCOPE` makes one")
    }
}
