//! Client messages, and the envelopes of responses.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use syncline_base::buffers::Buffers;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::hrana::json::Json;
use crate::hrana::request::{Request, RequestType, Text, from_json};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HranaVersion {
    Hrana1,
    Hrana2,
    Hrana3,
}

impl HranaVersion {
    /// All of them, the newest first.
    pub const ALL: [HranaVersion; 3] =
        [HranaVersion::Hrana3, HranaVersion::Hrana2, HranaVersion::Hrana1];

    /// Its name as a subprotocol.
    pub fn name(self) -> &'static str {
        match self {
            HranaVersion::Hrana1 => "hrana1",
            HranaVersion::Hrana2 => "hrana2",
            HranaVersion::Hrana3 => "hrana3",
        }
    }

    /// Refuses request types of later versions.
    pub fn has(self, verb: RequestType) -> Result<()> {
        let since = match verb {
            RequestType::Sequence
            | RequestType::Describe
            | RequestType::StoreSql
            | RequestType::CloseSql => HranaVersion::Hrana2,
            RequestType::GetAutocommit
            | RequestType::OpenCursor
            | RequestType::FetchCursor
            | RequestType::CloseCursor => HranaVersion::Hrana3,
            _ => HranaVersion::Hrana1,
        };
        if self >= since { Ok(()) } else { Err(self.lacks("this request", since)) }
    }

    /// Version 1 allows only one `hello`.
    pub fn has_second_hello(self) -> Result<()> {
        match self {
            HranaVersion::Hrana1 => Err(self.lacks("a second hello", HranaVersion::Hrana2)),
            _ => Ok(()),
        }
    }

    fn lacks(self, what: &str, since: HranaVersion) -> Error {
        let (own, since) = (self.name(), since.name());
        Error::invalid(
            codes::VERSION_TOO_OLD,
            format!("the negotiated protocol {own} does not support {what}"),
        )
        .hint(format!("offer {since} in Sec-WebSocket-Protocol"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MessageType {
    Hello,
    Request,
}

#[derive(Deserialize)]
pub(super) struct ClientMessage<'a> {
    #[serde(rename = "type")]
    pub kind: MessageType,
    /// Of `hello`.
    #[serde(borrow, default)]
    pub jwt: Option<Text<'a>>,
    /// Of `request`.
    #[serde(default)]
    pub request_id: i32,
    #[serde(borrow, default)]
    request: Option<&'a RawValue>,
}

impl<'a> ClientMessage<'a> {
    pub fn parse(text: &'a str) -> Result<ClientMessage<'a>> {
        let message: ClientMessage<'a> = from_json(text.as_bytes())?;
        match message.kind == MessageType::Request && message.request.is_none() {
            false => Ok(message),
            true => Err(Error::invalid(codes::JSON_INVALID, "a request without `request`")),
        }
    }

    /// The request as it came.
    pub fn raw(&self) -> &'a str {
        self.request.map_or("{}", RawValue::get)
    }

    pub fn request(&self) -> Result<Request<'a>> {
        from_json(self.raw().as_bytes())
    }
}

/// A response to the request `id`, up to its response, which may have `limit` bytes.
pub(super) fn response_ok(id: i32, limit: usize, buffers: &Buffers) -> Json {
    let mut json = Json::limited(usize::MAX, buffers);
    json.raw(r#"{"type":"response_ok","request_id":"#).put(&id).raw(r#","response":"#);
    json.limit = limit.saturating_add(json.bytes.len());
    json
}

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

/// The response to a `hello`.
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
        use HranaVersion::*;
        let lacks = |version: HranaVersion, verb| version.has(verb).is_err();
        for version in HranaVersion::ALL {
            assert!(
                !lacks(version, RequestType::Batch) && !lacks(version, RequestType::CloseStream)
            );
            assert_eq!(lacks(version, RequestType::Sequence), version == Hrana1);
            assert_eq!(lacks(version, RequestType::StoreSql), version == Hrana1);
            assert_eq!(lacks(version, RequestType::OpenCursor), version != Hrana3);
            assert_eq!(lacks(version, RequestType::GetAutocommit), version != Hrana3);
        }
    }

    #[test]
    fn what_is_no_message_is_refused() {
        for text in ["", "[]", "{}", r#"{"type":"hullo"}"#, r#"{"type":"request","request_id":1}"#]
        {
            assert_eq!(
                ClientMessage::parse(text).err().map(|e| e.code()),
                Some("JSON_INVALID"),
                "{text}"
            );
        }
        let message = ClientMessage::parse(r#"{"type":"hello","jwt":null,"client":"x"}"#).unwrap();
        assert!(message.kind == MessageType::Hello && message.jwt.is_none());
    }
}
