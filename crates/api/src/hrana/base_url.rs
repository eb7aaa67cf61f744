//! Where a client must send the rest of its stream.
//!
//! A client that came by another name than the advertised one (through a load balancer, say) might reach another node
//! next time, so it is told this node's address. Clients obey, and take their token along. So the address is withheld
//! if it may be less safe than the way that the client came.

use hyper::header::{FORWARDED, HOST, HeaderMap};
use hyper::http::request::Parts;
use syncline_base::net::Address;
use syncline_engine::Database;

use crate::auth::guard::{is_loopback, without_port};
use crate::http::headers;
use crate::node::Node;

pub(super) fn base_url(node: &Node, database: &Database, head: &Parts) -> Option<String> {
    let base = match head.headers.contains_key(headers::RELAYED) {
        true => head.headers.get(headers::RELAYED_BASE)?.to_str().ok()?,
        false => own_base(node, &head.headers)?,
    };
    // The slash makes clients that join paths by the rules of URLs keep the database's name.
    Some(format!("{base}/{}/", database.options().name))
}

/// This node's address, if the client must be told it.
pub(crate) fn own_base<'a>(node: &'a Node, request: &HeaderMap) -> Option<&'a str> {
    should_redirect(&node.advertise, node.behind_proxy, request).then_some(&node.advertise)
}

fn should_redirect(advertise: &str, behind_proxy: bool, request: &HeaderMap) -> bool {
    let Address { scheme: Some(scheme), rest: ours, .. } = Address::new(advertise) else {
        return false;
    };
    let Some(theirs) = request.get(HOST).and_then(|host| host.to_str().ok()) else { return false };
    if ours.eq_ignore_ascii_case(theirs) || is_loopback(without_port(theirs)) {
        return false;
    }
    // Another node passes this answer on, and its client stays there.
    if request.contains_key(headers::FORWARDED) {
        return false;
    }
    // The client would connect to its own machine.
    if behind_proxy && is_loopback(without_port(ours)) {
        return false;
    }
    if scheme == "https" {
        return true;
    }
    match proxied_over_tls(request) {
        Some(over_tls) => !over_tls,
        // A balancer that passes TCP on, such as a Service of Kubernetes, adds no header but keeps the port.
        None if behind_proxy => port(theirs).is_some() && port(theirs) == port(ours),
        None => true,
    }
}

/// Whether a proxy on the way was reached over TLS; `None` if no proxy says.
fn proxied_over_tls(request: &HeaderMap) -> Option<bool> {
    let parts = |name: &str| -> Vec<String> {
        let values = request.get_all(name).iter().filter_map(|value| value.to_str().ok());
        let parts = values.flat_map(|value| value.split([',', ';']));
        parts.map(|part| part.trim().to_ascii_lowercase()).collect()
    };
    let mut schemes = parts("x-forwarded-proto");
    for pair in parts(FORWARDED.as_str()) {
        schemes.extend(pair.strip_prefix("proto=").map(|it| it.trim_matches('"').to_owned()));
    }
    (!schemes.is_empty()).then(|| schemes.iter().any(|scheme| scheme != "http"))
}

fn port(host: &str) -> Option<&str> {
    host[without_port(host).len()..].strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_is_sent_from_tls_into_the_clear_or_to_its_own_machine() {
        let plain = "http://a.internal:8080";
        let proto = |scheme| Some(("x-forwarded-proto", scheme));
        for (advertise, behind_proxy, host, header, is_sent) in [
            (plain, false, "db.example", None, true),
            (plain, false, "db.example", proto("https"), false),
            (plain, false, "db.example", proto("HTTPS, http"), false),
            (plain, false, "db.example", Some(("forwarded", "for=x;proto=\"https\"")), false),
            (plain, false, "db.example", Some(("syncline-forwarded", "b")), false),
            (plain, true, "db.example", None, false),
            (plain, true, "db.example:8443", None, false),
            (plain, true, "db.example", proto("http"), true),
            (plain, true, "service:8080", None, true),
            (plain, true, "service:8080", proto("https"), false),
            ("http://a.internal", true, "db.example", None, false),
            ("http://127.0.0.1:8080", true, "db.example:8080", proto("http"), false),
            ("https://[::1]:8080", true, "db.example", None, false),
            ("https://a.example", true, "db.example", proto("https"), true),
            ("https://a.example", true, "a.example", proto("https"), false),
        ] {
            let mut request = HeaderMap::new();
            for (name, value) in header.into_iter().chain([("host", host)]) {
                request.insert(name, value.parse().unwrap());
            }
            let sent = should_redirect(advertise, behind_proxy, &request);
            assert_eq!(sent, is_sent, "{advertise} {behind_proxy} {request:?}");
        }
    }
}
