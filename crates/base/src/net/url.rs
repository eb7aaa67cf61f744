//! What the URLs of all kinds of servers have in common.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;

/// `%2F` and its like, decoded; or what is wrong with it.
pub fn decoded(text: &str) -> Result<String, &'static str> {
    // The library would pass a broken escape on as it is, into a password or a path.
    for escape in text.split('%').skip(1) {
        let digits = escape.as_bytes().get(..2);
        if !digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            return Err("a % is not followed by two digits");
        }
    }
    let decoded = percent_decode_str(text).decode_utf8().map_err(|_| "a parameter is not UTF-8")?;
    Ok(decoded.into_owned())
}

/// Whether the name is among these, which are separated by spaces.
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(super) fn is_listed(names: &str, name: &str) -> bool {
    names.split(' ').any(|listed| listed == name)
}

/// Names a parameter of `query` that is refused, unless the name may be a part of the password.
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(super) fn refusal(name: &str, query: &str) -> String {
    match query.contains('@') {
        true => "it has an unknown parameter, or a ? in a password that is not written %3F".into(),
        false => format!("the parameter {name:?} is not supported, or not with this value"),
    }
}

/// Whether the host is localhost or a loopback address.
pub(super) fn is_here(host: &str) -> bool {
    let bare = host.trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || bare.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_escape_is_refused() {
        assert_eq!(decoded("a%2Fb+%c3%a9%25").unwrap(), "a/b+é%");
        for text in ["%", "a%2", "%zz", "%%20", "%é", "%ff"] {
            assert!(decoded(text).is_err(), "{text}");
        }
    }
}
