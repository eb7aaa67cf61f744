//! Outbound HTTP proxies: which one applies to a server, and how to get through it.
//!
//! An `https` server is reached through a CONNECT tunnel, so TLS runs from end to end. A request to an `http` server goes to
//! the proxy with its whole URL, because proxies commonly allow tunnels only to TLS ports.
//!
//! A sync reopens its databases from their addresses in several places. So the proxy travels in the address, as a last
//! parameter that [`Proxy::attach`] adds and [`detach`] removes.
//!
//! Left out: SOCKS, TLS to the proxy itself, logins other than Basic, and PAC files.

use std::fmt;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{HeaderValue, PROXY_AUTHORIZATION};
use hyper::{Request, StatusCode};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::Address;
use super::http::{Lost, Target};
use super::url::decoded;
use crate::change::hex;

/// [`super::redact`] hides the value of a parameter with this name.
const PARAMETER: &str = "proxy_secret=";
const MAX_HEAD_BYTES: usize = 32 << 10;
const ANSWERED: &str = "the proxy answered";

/// A proxy. It is displayed without its login.
#[derive(Clone)]
pub struct Proxy {
    /// As the user wrote it, with the login.
    url: String,
    target: Target,
    /// The value of `Proxy-Authorization`.
    authorization: Option<String>,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin())
    }
}

impl Proxy {
    /// Parses `[http://][USER[:PASSWORD]@]HOST[:PORT]`. An error quotes nothing of the URL.
    pub fn parse(url: &str) -> Result<Proxy, &'static str> {
        // A proxy has no parameters, so a `?` belongs to the password.
        let escaped = url.replace('?', "%3F");
        let address = Address::new(&escaped);
        if address.scheme.is_some_and(|scheme| !scheme.eq_ignore_ascii_case("http")) {
            return Err("only http:// proxies are supported");
        }
        let server = address.hosts;
        let target = Target::read(&format!("http://{server}"))?;
        let has_valid_port = split_port(server).1.is_none_or(|port| port.parse::<u16>().is_ok());
        if !has_valid_port || server.contains('#') || address.path.contains(|c| c != '/') {
            return Err("only a port may follow the host");
        }
        let authorization = address.login.map(|_| basic_authorization(&address)).transpose()?;
        Ok(Proxy { url: url.to_owned(), target, authorization })
    }

    /// `http://HOST:PORT`
    pub(super) fn origin(&self) -> String {
        self.target.origin()
    }

    /// The address of a server that is reached through this proxy.
    pub fn attach(&self, address: &str) -> String {
        let separator = if address.contains('?') { '&' } else { '?' };
        format!("{address}{separator}{PARAMETER}{}", hex::text(self.url.as_bytes()))
    }

    /// Turns a request for an `http` server into a request to this proxy.
    pub(super) fn address_request<B>(&self, request: &mut Request<B>, server: &Target) {
        let url = format!("{}{}", server.origin(), request.uri());
        *request.uri_mut() = url.parse().expect("both parts were parsed before");
        if let Some(authorization) = &self.authorization {
            let mut value = HeaderValue::try_from(authorization).expect("Base64 is valid");
            value.set_sensitive(true);
            request.headers_mut().insert(PROXY_AUTHORIZATION, value);
        }
    }

    /// Asks for a tunnel to `HOST:PORT` on a new connection to this proxy.
    pub(super) async fn open_tunnel(
        &self,
        socket: &mut (impl AsyncRead + AsyncWrite + Unpin),
        authority: &str,
    ) -> Result<(), Lost> {
        let mut request = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n");
        if let Some(authorization) = &self.authorization {
            request += &format!("Proxy-Authorization: {authorization}\r\n");
        }
        request += "\r\n";
        let closed = |_| Lost::Unreachable("the proxy closed the connection".into());
        socket.write_all(request.as_bytes()).await.map_err(closed)?;
        // Byte by byte, because what follows the head belongs to TLS.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n")
            && !head.ends_with(b"\n\n")
            && head.len() < MAX_HEAD_BYTES
        {
            head.push(socket.read_u8().await.map_err(closed)?);
        }
        let status = head.strip_prefix(b"HTTP/").and_then(|line| {
            StatusCode::from_bytes(line.split(u8::is_ascii_whitespace).nth(1)?).ok()
        });
        match status {
            Some(status) if status.is_success() => Ok(()),
            Some(status) => Err(refusal(status)),
            None => Err(Lost::Unreachable("the proxy's answer is not HTTP".into())),
        }
    }
}

fn basic_authorization(address: &Address<'_>) -> Result<String, &'static str> {
    let login = format!("{}:{}", decoded(address.user)?, decoded(address.password)?);
    Ok(format!("Basic {}", STANDARD.encode(login)))
}

/// Undoes [`Proxy::attach`].
pub fn detach(address: &str) -> (&str, Option<Proxy>) {
    let attached = address.rsplit_once(PARAMETER).and_then(|(before, value)| {
        let url = String::from_utf8(hex::bytes(value)?).ok()?;
        Some((before.strip_suffix(['?', '&'])?, Some(Proxy::parse(&url).ok()?)))
    });
    attached.unwrap_or((address, None))
}

/// Leaves out the proxy's own words, which may quote the login.
pub fn refusal(status: StatusCode) -> Lost {
    Lost::Unreachable(format!("{ANSWERED} {status}"))
}

/// The status of a [`refusal`].
pub fn refusal_status(lost: &Lost) -> Option<StatusCode> {
    let Lost::Unreachable(why) = lost else { return None };
    why.strip_prefix(ANSWERED)?.split_whitespace().next()?.parse().ok()
}

/// The name and value of the variable that gives the proxy for a server, by curl's rules.
pub fn from_variables(
    server: &Target,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<(String, String)> {
    let read = |name: &str| {
        let value = variable(name)?.trim().to_owned();
        (!value.is_empty()).then(|| (name.to_owned(), value))
    };
    let in_either_case = |name: &str| read(name).or_else(|| read(&name.to_ascii_uppercase()));
    let (_, exceptions) = in_either_case("no_proxy").unwrap_or_default();
    if exceptions.split([',', ' ']).any(|entry| is_exception(entry, server)) {
        return None;
    }
    // A web server sets HTTP_PROXY from a request's header, so that name is not trusted.
    let own = if server.is_secure { in_either_case("https_proxy") } else { read("http_proxy") };
    own.or_else(|| in_either_case("all_proxy"))
}

/// Whether an entry of `no_proxy` covers the server: `*`, a domain, an address or a network, with or without a port.
fn is_exception(entry: &str, server: &Target) -> bool {
    let (pattern, port) = split_port(entry);
    if pattern.is_empty() || port.is_some_and(|port| port.parse() != Ok(server.port)) {
        return false;
    }
    if pattern == "*" {
        return true;
    }
    if let Ok(address) = server.host.parse() {
        return is_in_network(address, pattern).unwrap_or(false);
    }
    let domain = pattern.trim_start_matches('*').trim_matches('.').to_ascii_lowercase();
    let host = server.host.trim_end_matches('.').to_ascii_lowercase();
    host.strip_suffix(&domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// An IPv6 address has a port only after brackets.
fn split_port(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains([':', '[']) => {
            (host, Some(port))
        }
        _ => (text, None),
    }
}

/// `network` is `ADDRESS[/BITS]`. `None` if it is malformed, or of the other IP version.
fn is_in_network(address: IpAddr, network: &str) -> Option<bool> {
    let (base, bits) = match network.split_once('/') {
        Some((base, bits)) => (base, Some(bits.parse().ok()?)),
        None => (network, None),
    };
    let (common_bits, width) = match (address, base.trim_matches(['[', ']']).parse().ok()?) {
        (IpAddr::V4(a), IpAddr::V4(b)) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 128),
        _ => return None,
    };
    Some(common_bits >= bits.unwrap_or(width))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_needs_few_escapes() {
        let login = |url| {
            let header = Proxy::parse(url).unwrap().authorization.unwrap();
            String::from_utf8(STANDARD.decode(&header["Basic ".len()..]).unwrap()).unwrap()
        };
        for (text, spelling) in [("HTTP://u:p@/:?#%25@h:1//", "u:p@/:?#%"), ("u@[::1]:1", "u:")] {
            assert_eq!(login(text), spelling);
        }
    }
}
