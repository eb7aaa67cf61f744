//! A session at a gateway: sends calls and decodes the responses.

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use hyper::header::HeaderValue;
use serde::de::DeserializeOwned;
use syncline_base::change::capability::release_too_old;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::Address;
use syncline_base::net::http::{Line, Target};
use syncline_base::net::plain_link::PlainLinks;
use syncline_base::net::proxy::{self, Proxy};

use super::failure::{lost_error, missing, parsed};
use super::login::Login;
use super::transport::{Frames, Transport};
use crate::endpoint::site::Site;
use crate::endpoint::sqlite::Access;
use crate::endpoint::wire::{self, Call, FrameWriter, Hello, Kind as Piece, PROTOCOL, Welcome};
use crate::endpoint::{Engine, Key, Sink, Traffic};

const MAX_UNCLOSED: usize = 64;
/// How a gateway before 0.4.0 refuses our protocol. A later one that refuses it has other words, which reach the user.
const OLD_REFUSAL: &str = "this gateway speaks another protocol";

/// A session that this process could not end because of an outage. It may hold a snapshot, so the next session at the same
/// address ends it.
struct UnclosedSession {
    address: String,
    path: String,
}

fn unclosed() -> MutexGuard<'static, Vec<UnclosedSession>> {
    static UNCLOSED: Mutex<Vec<UnclosedSession>> = Mutex::new(Vec::new());
    UNCLOSED.lock().expect("no panic while held")
}

pub(super) struct RemoteSession {
    /// The gateway's, as it may be shown.
    pub address: String,
    gateway_path: String,
    /// Empty until the session has begun.
    session_path: String,
    write: bool,
    site: Option<Site>,
    pub knows_printed_forms: bool,
    transport: Transport,
    /// It holds a snapshot there, which is gone with it.
    pub has_snapshot: bool,
}

type CallBody = [(Piece, Vec<u8>)];

impl RemoteSession {
    /// Begins one, and says which engine is behind it.
    pub fn open(
        url: &str,
        access: Access,
        login: &Login,
        site: Option<&Site>,
    ) -> Result<(RemoteSession, Engine)> {
        let (url, proxy) = proxy::detach(url);
        let target = Target::read(url).map_err(|why| {
            Error::invalid(codes::URL_INVALID, format!("this is not the address of a gateway: {why}"))
                .hint("write http://HOST:PORT or https://HOST[:PORT], and ?ca=FILE for certificates of your own")
        })?;
        let gateway_path = path(&target)?;
        let address = identity(url);
        let authorization = authorization(&target, proxy.as_ref(), login)?;
        let line = Line::new(target).map_err(|lost| lost_error(&address, lost))?.with_proxy(proxy);
        let mut session = RemoteSession {
            transport: Transport::new(address.clone(), authorization, line),
            address,
            gateway_path,
            session_path: String::new(),
            write: access == Access::Write,
            site: site.cloned(),
            knows_printed_forms: false,
            has_snapshot: false,
        };
        session.close_earlier_sessions();
        let engine = session.begin()?;
        Ok((session, engine))
    }

    pub fn traffic(&self) -> Traffic {
        self.transport.traffic()
    }

    pub fn limit_rate(&self, bytes_per_second: Option<u64>) {
        self.transport.limit_rate(bytes_per_second);
    }

    pub fn rate_limit(&self) -> Option<u64> {
        self.transport.rate_limit()
    }

    /// Begins a session, unless the gateway runs a release before 0.5.0.
    fn begin(&mut self) -> Result<Engine> {
        let hello = Hello { protocol: PROTOCOL, write: self.write, site: self.site.clone() };
        let mut body = Vec::new();
        FrameWriter::default().put_json(&mut body, &hello)?;
        let mut welcome = None;
        let answered = self.transport.hello(&self.gateway_path, body.into(), &mut |frame| {
            welcome = Some(parsed::<Welcome>(&frame)?);
            Ok(())
        });
        if answered.as_ref().is_err_and(|error| error.message() == OLD_REFUSAL) {
            return Err(release_too_old(&self.address));
        }
        answered?;
        let welcome = welcome.ok_or_else(|| missing("a session"))?;
        if welcome.protocol != PROTOCOL {
            return Err(Error::invalid(
                codes::GATEWAY_VERSION,
                "the gateway speaks another protocol",
            )
            .hint("upgrade the gateway or its client, whichever is older"));
        }
        let path = format!("{}/{}", self.gateway_path, welcome.session);
        if !welcome.knows_exact_types {
            self.close(path);
            return Err(release_too_old(&self.address));
        }
        self.knows_printed_forms = welcome.knows_printed_forms;
        self.session_path = path;
        Ok(welcome.engine)
    }

    pub fn value<T: DeserializeOwned>(&mut self, call: &Call, parts: &CallBody) -> Result<T> {
        let mut value = None;
        self.call(call, parts, &mut |frame| {
            value = Some(parsed(&frame)?);
            Ok(())
        })?;
        value.ok_or_else(|| missing("an answer"))
    }

    pub fn key(&mut self, call: &Call, parts: &CallBody) -> Result<Option<Key>> {
        let mut keys = Vec::new();
        self.call(call, parts, &mut |frame| {
            keys = wire::decode_keys(&frame.payload)?;
            Ok(())
        })?;
        Ok(keys.pop())
    }

    pub fn rows(&mut self, call: &Call, parts: &CallBody, sink: &mut Sink<'_>) -> Result<()> {
        self.call(call, parts, &mut |frame| wire::decode_rows(&frame.payload, &mut *sink))
    }

    pub fn call(&mut self, call: &Call, parts: &CallBody, then: &mut Frames<'_>) -> Result<()> {
        let (mut writer, mut body) = (FrameWriter::default(), Vec::new());
        writer.put_json(&mut body, call)?;
        for (kind, payload) in parts {
            writer.put(&mut body, *kind, payload)?;
        }
        self.send(call, body.into(), then)
    }

    /// Like [`Self::call`], with the frames of the call and its parts already encoded.
    pub fn send(&mut self, call: &Call, body: Bytes, then: &mut Frames<'_>) -> Result<()> {
        let expired = match self.exchange(body.clone(), call.writes(), then) {
            Err(error) if error.code() == codes::SESSION_EXPIRED => error,
            done => return done,
        };
        let may_repeat = match self.site {
            // Another sync of the site may have written newer rows since this write was prepared.
            Some(_) => !call.writes(),
            None => !std::mem::take(&mut self.has_snapshot),
        };
        if !may_repeat {
            return Err(expired);
        }
        // A gateway that was downgraded meanwhile would misread the call.
        let knew_printed_forms = self.knows_printed_forms;
        self.begin()?;
        if knew_printed_forms && !self.knows_printed_forms {
            return Err(expired);
        }
        self.exchange(body, call.writes(), then)
    }

    fn exchange(&mut self, body: Bytes, writes: bool, then: &mut Frames<'_>) -> Result<()> {
        self.transport.exchange(&self.session_path, body, writes, then)
    }

    fn close_earlier_sessions(&mut self) {
        let earlier: Vec<_> =
            unclosed().extract_if(.., |session| session.address == self.address).collect();
        for session in earlier {
            self.close(session.path);
        }
    }

    fn close(&mut self, path: String) {
        if !self.transport.delete(&path) {
            let mut unclosed = unclosed();
            if unclosed.len() == MAX_UNCLOSED {
                unclosed.remove(0);
            }
            unclosed.push(UnclosedSession { address: self.address.clone(), path });
        }
    }
}

impl Drop for RemoteSession {
    fn drop(&mut self) {
        if !self.session_path.is_empty() {
            self.close(self.session_path.clone());
        }
    }
}

/// The spelling whose hash identifies a sync's state and its source.
fn identity(url: &str) -> String {
    Address::new(url).base.trim_end_matches('/').replacen("/v1/databases/", "/", 1)
}

/// Where its gateway is: the path names a node's database, or nothing.
fn path(target: &Target) -> Result<String> {
    let segments: Vec<&str> = target.path.split('/').skip(1).collect();
    match segments[..] {
        [] => Ok("/v1/gateway".into()),
        [database] | ["v1", "databases", database] if !database.is_empty() => {
            Ok(format!("/v1/databases/{database}/gateway"))
        }
        _ => {
            let what =
                format!("{} is not the path of a gateway or of a node's database", target.path);
            Err(Error::invalid(codes::URL_INVALID, what).hint(
                "write http(s)://HOST:PORT for a gateway, http(s)://HOST:PORT/DB for a node's database",
            ))
        }
    }
}

fn authorization(
    target: &Target,
    proxy: Option<&Proxy>,
    login: &Login,
) -> Result<Option<HeaderValue>> {
    let Some(token) = &login.token else { return Ok(None) };
    if let Some(proxy) = proxy.filter(|_| !target.is_secure) {
        let what = format!("the token would be sent through the proxy {proxy} unencrypted");
        return Err(Error::new(Kind::Forbidden, codes::ENDPOINT_LOGIN, what)
            .hint("write https://, or reach the gateway without --proxy"));
    }
    PlainLinks::from_environment().check(&target.origin())?;
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
        Error::invalid(codes::ENDPOINT_LOGIN, "the token contains invalid characters")
            .hint("SYNCLINE_TOKEN is the token alone, without quotes or lines")
    })?;
    value.set_sensitive(true);
    Ok(Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_keeps_its_hashed_spelling() {
        for (text, spelling) in [
            ("http://H.example/", "http://H.example"),
            ("https://[::1]:443/d//?ca=/a@b", "https://[::1]:443/d"),
            ("http://h:1/v1/databases/d", "http://h:1/d"),
        ] {
            assert_eq!(identity(text), spelling);
        }
    }
}
