//! The headers that a proxy must not pass on as they came.

use std::net::IpAddr;

use hyper::header::{CONNECTION, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING, UPGRADE};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

fn connection_options(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(CONNECTION).into_iter().filter_map(|it| it.to_str().ok());
    values.flat_map(|it| it.split(',')).map(str::trim)
}

pub(super) fn asks_for_upgrade(headers: &HeaderMap) -> bool {
    headers.contains_key(UPGRADE)
        && connection_options(headers).any(|it| it.eq_ignore_ascii_case("upgrade"))
}

/// Removes the headers that describe one connection. The body keeps its framing, which hyper writes anew.
pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap, keeps_upgrade: bool) {
    let named: Vec<HeaderName> =
        connection_options(headers).filter_map(|it| it.parse().ok()).collect();
    let is_kept = |name: &HeaderName| {
        (keeps_upgrade && name == UPGRADE)
            || name == TRANSFER_ENCODING
            || ["host", "content-length"].contains(&name.as_str())
    };
    for name in named.iter().filter(|name| !is_kept(name)) {
        headers.remove(name);
    }
    for name in ["connection", "keep-alive", "proxy-connection"] {
        headers.remove(name);
    }
    if keeps_upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    } else {
        headers.remove(UPGRADE);
    }
}

/// Rack, WSGI and PHP read `X_Real_IP` as `X-Real-IP`.
fn names_a_client(name: &HeaderName) -> bool {
    let name = name.as_str();
    if !name.starts_with(['x', 'f', 'c']) {
        return false;
    }
    let name = name.replace('_', "-");
    name.starts_with("x-forwarded-") || ["forwarded", "x-real-ip", "client-ip"].contains(&&*name)
}

/// Applications believe what 127.0.0.1 says about a client, so only a declared proxy may say it.
pub(super) fn name_client(headers: &mut HeaderMap, peer: IpAddr, is_proxy: bool) {
    if !is_proxy {
        let claims: Vec<HeaderName> =
            headers.keys().filter(|it| names_a_client(it)).cloned().collect();
        for name in claims {
            headers.remove(name);
        }
    }
    let mut chain = Vec::new();
    for earlier in headers.get_all(FORWARDED_FOR) {
        chain.extend(earlier.as_bytes().iter().chain(b", "));
    }
    chain.extend(peer.to_string().as_bytes());
    headers
        .insert(FORWARDED_FOR, HeaderValue::try_from(chain).expect("its parts are header values"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        lines
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
            .collect()
    }

    #[test]
    fn only_a_declared_proxy_names_a_client() {
        let claims = [
            "x-forwarded-for",
            "x-forwarded-proto",
            "x_forwarded_host",
            "forwarded",
            "x-real-ip",
            "client_ip",
        ];
        let mut sent = headers(&claims.map(|name| (name, "192.0.2.1")));
        sent.insert("cookie", HeaderValue::from_static("a=b"));
        let peer = "198.51.100.7".parse().unwrap();

        let mut of_client = sent.clone();
        name_client(&mut of_client, peer, false);
        assert_eq!(of_client, headers(&[("cookie", "a=b"), ("x-forwarded-for", "198.51.100.7")]));

        name_client(&mut sent, peer, true);
        assert_eq!(sent["x-forwarded-for"], "192.0.2.1, 198.51.100.7");
        assert_eq!(sent.len(), claims.len() + 1);
    }

    #[test]
    fn a_client_cannot_have_the_framing_removed() {
        let kept = [("host", "shop"), ("content-length", "3")];
        let mut sent = headers(&kept);
        sent.extend(headers(&[
            ("connection", "Host, Content-Length, x-hop"),
            ("x-hop", "1"),
            ("upgrade", "h2c"),
        ]));
        assert!(!asks_for_upgrade(&sent));
        remove_hop_by_hop(&mut sent, false);
        assert_eq!(sent, headers(&kept));
    }
}
