//! The parameters in a URL's query.

use std::borrow::Cow;

use hyper::Uri;
use percent_encoding::percent_decode_str;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

/// The value of `key` in the query, decoded; the first if there are several.
pub(crate) fn query<'a>(uri: &'a Uri, key: &str) -> Option<Cow<'a, str>> {
    let pairs = uri.query()?.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.into_iter().find(|(name, _)| *name == key).map(|(_, value)| decode(value))
}

/// A segment of a path, in which `+` is no space.
pub(crate) fn segment(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Undoes percent-encoding, and leaves invalid escapes as they are.
fn decode(text: &str) -> Cow<'_, str> {
    if !text.contains(['%', '+']) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(segment(&text.replace('+', " ")))
}

/// A boolean parameter; false if it is absent.
pub(crate) fn flag(uri: &Uri, key: &str) -> Result<bool> {
    match query(uri, key).as_deref() {
        None | Some("false" | "0" | "no") => Ok(false),
        Some("" | "true" | "1" | "yes") => Ok(true),
        Some(other) => Err(Error::invalid(codes::QUERY_INVALID, format!("{key} is not {other:?}"))
            .hint(format!("write {key}=true or {key}=false"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_decoded() {
        let uri: Uri = "/x?a=1&tables=a%2Cb%20c+d&bad=%zz%4&a=2&flag".parse().unwrap();
        assert_eq!(query(&uri, "tables").unwrap(), "a,b c d");
        assert_eq!(query(&uri, "a").unwrap(), "1");
        assert_eq!(query(&uri, "bad").unwrap(), "%zz%4");
        assert_eq!(query(&uri, "none"), None);
        assert!(flag(&uri, "flag").unwrap() && flag(&uri, "a").unwrap());
        assert!(!flag(&uri, "none").unwrap());
        assert_eq!(flag(&uri, "bad").unwrap_err().code(), "QUERY_INVALID");
    }
}
