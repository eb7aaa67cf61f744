//! Messages: what a client says, and the frame around what it is told.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::api::hrana::json::Json;
use crate::api::hrana::request::{Request, Text, Verb, from_json};
use crate::buffers::Buffers;
use crate::error::{Error, Result};

/// A version of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    Hrana1,
    Hrana2,
    Hrana3,
}

impl Version {
    /// All of them, the newest first.
    pub const ALL: [Version; 3] = [Version::Hrana3, Version::Hrana2, Version::Hrana1];

    /// Its name as a subprotocol.
    pub fn name(self) -> &'static str {
        match self {
            Version::Hrana1 => "hrana1",
            Version::Hrana2 => "hrana2",
            Version::Hrana3 => "hrana3",
        }
    }

    /// Refuses what only a later one has.
    pub fn has(self, verb: Verb) -> Result<()> {
        let since = match verb {
            Verb::Sequence | Verb::Describe | Verb::StoreSql | Verb::CloseSql => Version::Hrana2,
            Verb::GetAutocommit | Verb::OpenCursor | Verb::FetchCursor | Verb::CloseCursor => {
                Version::Hrana3
            }
            _ => Version::Hrana1,
        };
        if self >= since { Ok(()) } else { Err(self.lacks("this request", since)) }
    }

    /// Refuses a second greeting where there is none.
    pub fn has_second_hello(self) -> Result<()> {
        match self {
            Version::Hrana1 => Err(self.lacks("a second hello", Version::Hrana2)),
            _ => Ok(()),
        }
    }

    fn lacks(self, what: &str, since: Version) -> Error {
        let (own, since) = (self.name(), since.name());
        Error::invalid("VERSION_TOO_OLD", format!("{own}, which was agreed on, has not {what}"))
            .hint(format!("offer {since} in Sec-WebSocket-Protocol"))
    }
}

/// What a client says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    /// Who it is.
    Hello,
    /// What it wants.
    Request,
}

/// A message of a client.
#[derive(Deserialize)]
pub(super) struct Said<'a> {
    /// Which.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// Of `hello`.
    #[serde(borrow, default)]
    pub jwt: Option<Text<'a>>,
    /// Of `request`.
    #[serde(default)]
    pub request_id: i32,
    #[serde(borrow, default)]
    request: Option<&'a RawValue>,
}

impl<'a> Said<'a> {
    /// Reads a message.
    pub fn parse(text: &'a str) -> Result<Said<'a>> {
        let said: Said<'a> = from_json(text.as_bytes())?;
        match said.kind == Kind::Request && said.request.is_none() {
            false => Ok(said),
            true => Err(Error::invalid("JSON_INVALID", "a request without `request`")),
        }
    }

    /// The request as it came.
    pub fn raw(&self) -> &'a str {
        self.request.map_or("{}", RawValue::get)
    }

    /// The request, taken apart.
    pub fn request(&self) -> Result<Request<'a>> {
        from_json(self.raw().as_bytes())
    }
}

/// An answer to the request `id`, up to its response, which may have `limit` bytes.
pub(super) fn response_ok(id: i32, limit: usize, buffers: &Buffers) -> Json {
    let mut json = Json::limited(usize::MAX, buffers);
    json.raw(r#"{"type":"response_ok","request_id":"#).put(&id).raw(r#","response":"#);
    json.limit = limit.saturating_add(json.bytes.len());
    json
}

/// What went wrong with the request `id`.
pub(super) fn response_error(id: i32, error: &Error) -> Bytes {
    let mut json = Json::default();
    json.raw(r#"{"type":"response_error","request_id":"#).put(&id);
    json.raw(r#","error":"#).error(error).raw("}");
    json.bytes.into()
}

/// The same with an error that another node wrote.
pub(super) fn response_error_raw(id: i32, error: &str) -> Bytes {
    format!(r#"{{"type":"response_error","request_id":{id},"error":{error}}}"#).into()
}

/// The answer to a `hello`.
pub(super) fn hello(greeted: &Result<()>) -> Bytes {
    let mut json = Json::default();
    match greeted {
        Ok(()) => json.raw(r#"{"type":"hello_ok"}"#),
        Err(error) => json.raw(r#"{"type":"hello_error","error":"#).error(error).raw("}"),
    };
    json.bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_has_what_those_before_it_have() {
        use Version::*;
        let lacks = |version: Version, verb| version.has(verb).is_err();
        for version in Version::ALL {
            assert!(!lacks(version, Verb::Batch) && !lacks(version, Verb::CloseStream));
            assert_eq!(lacks(version, Verb::Sequence), version == Hrana1);
            assert_eq!(lacks(version, Verb::StoreSql), version == Hrana1);
            assert_eq!(lacks(version, Verb::OpenCursor), version != Hrana3);
            assert_eq!(lacks(version, Verb::GetAutocommit), version != Hrana3);
        }
    }

    #[test]
    fn what_is_no_message_is_refused() {
        for text in ["", "[]", "{}", r#"{"type":"hullo"}"#, r#"{"type":"request","request_id":1}"#]
        {
            assert_eq!(Said::parse(text).err().map(|e| e.code()), Some("JSON_INVALID"), "{text}");
        }
        let said = Said::parse(r#"{"type":"hello","jwt":null,"client":"x"}"#).unwrap();
        assert!(said.kind == Kind::Hello && said.jwt.is_none());
    }
}
