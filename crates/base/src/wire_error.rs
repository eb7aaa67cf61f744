//! An error on its way to another process: a gateway's client, or a node that passed an operation on.
//!
//! Left out: refusals of replication calls. The caller reports those as `PEER_REFUSED` and retries, because the other
//! node's kind says what *that* node must do: its failed disk must not stop this one.

use std::collections::HashSet;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use crate::codes;
use crate::error::{Error, Kind};

/// A serialized error. The order of the fields is part of the format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WireError {
    kind: String,
    pub code: String,
    pub message: String,
    pub hint: String,
}

const KINDS: [Kind; 10] = [
    Kind::Invalid,
    Kind::Retry,
    Kind::Conflict,
    Kind::Behind,
    Kind::Diverged,
    Kind::Corrupt,
    Kind::Unavailable,
    Kind::Unknown,
    Kind::Forbidden,
    Kind::Storage,
];

impl From<&Error> for WireError {
    fn from(error: &Error) -> WireError {
        WireError {
            kind: format!("{:?}", error.kind()),
            code: error.code().to_owned(),
            message: error.message().to_owned(),
            hint: error.hint_text().to_owned(),
        }
    }
}

impl WireError {
    /// `None` for a kind that this version does not know.
    pub fn kind(&self) -> Option<Kind> {
        KINDS.into_iter().find(|kind| format!("{kind:?}") == self.kind)
    }

    /// The error as the sender had it, without its source and SQLite's extended code.
    pub fn into_error(self) -> Error {
        let kind = self.kind().unwrap_or(Kind::Unknown);
        Error::new(kind, known_code(&self.code), self.message).hint(self.hint)
    }
}

/// Interns the peer's error code for the life of the process. There are few of them.
pub fn known_code(code: &str) -> &'static str {
    static KNOWN: Mutex<Option<HashSet<&'static str>>> = Mutex::new(None);
    let mut known = KNOWN.lock().expect("no panic while held");
    let known = known.get_or_insert_default();
    if let Some(code) = known.get(code) {
        return code;
    }
    let plain = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
    if known.len() >= 500 || code.len() > 60 || !code.bytes().all(plain) {
        return codes::GATEWAY_REFUSED;
    }
    let code: &'static str = Box::leak(code.to_owned().into_boxed_str());
    known.insert(code);
    code
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_arrive_as_they_were() {
        for kind in KINDS {
            let error = Error::new(kind, "ROW_REFUSED", "a sentence").hint("a hint");
            let json = serde_json::to_string(&WireError::from(&error)).unwrap();
            let again = serde_json::from_str::<WireError>(&json).unwrap().into_error();
            assert_eq!((again.kind(), again.code()), (kind, "ROW_REFUSED"));
            assert_eq!((again.message(), again.hint_text()), ("a sentence", "a hint"));
        }
        assert_eq!(known_code("no code <b>"), "GATEWAY_REFUSED");
    }

    #[test]
    fn the_released_encodings_stay() {
        let error = WireError::from(&Error::retry("STALE", "m").hint("h"));
        assert_eq!(postcard::to_vec(&error).unwrap(), b"\x05Retry\x05STALE\x01m\x01h");
    }
}
