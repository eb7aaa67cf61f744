//! What the URLs of all kinds of servers have in common.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;

use super::redact::redact_values;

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

/// Parameters that are shown. Any other may hold a password or a token.
const SHOWN: [&str; 2] = ["sslmode", "sslrootcert"];

/// Redacts passwords and tokens from every part of a URL.
pub fn discreet(url: &str) -> String {
    let (url, _) = super::proxy::detach(url);
    let (place, parameters) = url.split_once('?').unwrap_or((url, ""));
    // The text may be a connection string of another form.
    let place = redact_values(place);
    let (scheme, place) = place.split_at(place.find("//").map_or(0, |at| at + 2));
    // A ? in a password that is not written %3F.
    if let Some((before, _)) = parameters.split_once('@')
        && !(place.contains('@') && before.contains('='))
    {
        return format!("{scheme}(hidden)");
    }
    let place = match place.rsplit_once('@') {
        Some((user, host)) => format!("{}@{host}", discreet_user(scheme, user)),
        None => place.to_owned(),
    };
    let is_shown = |p: &str| p.split_once('=').is_some_and(|(name, _)| SHOWN.contains(&name));
    let parameters = parameters.split('&').filter(|p| !p.is_empty());
    let parameters: Vec<_> = parameters.map(|p| if is_shown(p) { p } else { "(hidden)" }).collect();
    let mark = if parameters.is_empty() { "" } else { "?" };
    format!("{scheme}{place}{mark}{}", parameters.join("&"))
}

/// Users of PostgreSQL have names; elsewhere a token may stand in their place.
fn discreet_user(scheme: &str, user: &str) -> String {
    match (scheme, user.split_once(':')) {
        ("postgres://" | "postgresql://", None) => user.to_owned(),
        ("postgres://" | "postgresql://", Some((name, _))) => format!("{name}:(hidden)"),
        _ => "(hidden)".to_owned(),
    }
}

/// Whether the host is localhost or a loopback address.
pub(super) fn is_here(host: &str) -> bool {
    let bare = host.trim_matches(['[', ']']);
    host == "localhost" || bare.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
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

    #[test]
    fn nothing_secret_is_left_of_a_url() {
        for (url, shown) in [
            ("http://h:1/db", "http://h:1/db"),
            ("http://u:pw@h:1", "http://(hidden)@h:1"),
            ("libsql://u:p@w@h", "libsql://(hidden)@h"),
            ("http://h:1/?authToken=pw", "http://h:1/?(hidden)"),
            ("http://u:pw@h?x=pw@z", "http://(hidden)@h?(hidden)"),
            ("h:1", "h:1"),
            ("u:pw@h:1", "(hidden)@h:1"),
            ("http://u:p?w@h", "http://(hidden)"),
            ("postgres://u@h/d?sslmode=require", "postgres://u@h/d?sslmode=require"),
            ("postgres://u:p@w@h/d", "postgres://u:(hidden)@h/d"),
            ("postgres://h/d?password=pw", "postgres://h/d?(hidden)"),
            (
                "postgres://u@h/d?sslrootcert=a.pem&p%61ssword=pw&sslpassword=pw",
                "postgres://u@h/d?sslrootcert=a.pem&(hidden)&(hidden)",
            ),
        ] {
            assert_eq!(discreet(url), shown);
        }
    }
}
