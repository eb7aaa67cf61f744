//! This node's credentials and trust roots for connections to other nodes.
//!
//! Both follow their files. Ask for them at each request or connection, and keep no copy.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use rustls::ClientConfig;

use super::plain_link::PlainLinks;
use super::trust::{Authorities, Validity};
use crate::codes;
use crate::error::{Error, Result};
use crate::reloading::{self, Reloading, SecretFile, WatchedFiles};

/// A node's own token and the certificate authorities that it trusts; clones share them.
///
/// No token goes to another machine over `http://`, unless the environment has `SYNCLINE__TLS__MODE=external`.
#[derive(Clone)]
pub struct Peers {
    state: Arc<PeersState>,
    plain_links: PlainLinks,
}

struct PeersState {
    first_token: Option<String>,
    /// Set once the token's file has been read again.
    renewed_token: Reloading<Option<&'static str>>,
    ca: Option<PathBuf>,
    /// Loaded on first use, because loading the system's certificates is slow.
    authorities: OnceLock<Reloading<Result<Authorities, String>>>,
}

impl Default for Peers {
    fn default() -> Peers {
        Peers::new(None, None)
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.token().is_some() { "Peers(a token)" } else { "Peers" })
    }
}

impl Peers {
    /// Trusts the certificates in the PEM file `ca`, or else the system's. The file is read again when it changes.
    pub fn new(token: Option<String>, ca: Option<PathBuf>) -> Peers {
        Peers::with_token_file(token, None, ca)
    }

    /// The same, with a token that was read from `file`.
    #[doc(hidden)]
    pub fn with_token_file(
        first_token: Option<String>,
        file: Option<SecretFile>,
        ca: Option<PathBuf>,
    ) -> Peers {
        let mut renewed_token = Reloading::new(None);
        if let Some(file) = file {
            let parse = |text: &str| intern_token(text).map(Some);
            renewed_token = renewed_token.watching_secret("this node's token", file, parse);
        }
        let state = PeersState { first_token, renewed_token, ca, authorities: OnceLock::new() };
        Peers { state: Arc::new(state), plain_links: PlainLinks::from_environment() }
    }

    /// Replaces what the environment says about plain links.
    #[doc(hidden)]
    pub fn with_plain_links(self, plain_links: PlainLinks) -> Peers {
        Peers { plain_links, ..self }
    }

    #[doc(hidden)]
    pub fn plain_links(&self) -> PlainLinks {
        self.plain_links
    }

    /// The node's own token, as it is now.
    #[doc(hidden)]
    pub fn token(&self) -> Option<&str> {
        let renewed = *self.state.renewed_token.get();
        renewed.or(self.state.first_token.as_deref())
    }

    /// The TLS configuration for a new connection to another node.
    #[doc(hidden)]
    pub fn tls(&self) -> Result<Arc<ClientConfig>, String> {
        match &*self.authorities() {
            Ok(authorities) => Ok(authorities.config.clone()),
            Err(why) => Err(why.clone()),
        }
    }

    /// When the certificates of the file `ca` are valid. The first call may read the file.
    #[doc(hidden)]
    pub fn ca_validity(&self) -> Option<Validity> {
        self.state.ca.as_ref()?;
        Some(self.authorities().as_ref().as_ref().ok()?.validity.clone())
    }

    fn authorities(&self) -> Arc<Result<Authorities, String>> {
        let load = || {
            let ca = self.state.ca.clone();
            // This variable replaces the system's certificates.
            let file = ca.clone().or_else(|| std::env::var_os("SSL_CERT_FILE").map(PathBuf::from));
            let files = WatchedFiles::new(file.into_iter().collect());
            let first = Reloading::new(Authorities::load(ca.as_deref()));
            let read = move || reload_authorities(ca.as_deref()).map(Ok);
            first.watching("the list of trusted CA certificates", files, read)
        };
        self.state.authorities.get_or_init(load).get()
    }
}

fn reload_authorities(ca: Option<&Path>) -> Result<Authorities> {
    let unusable = |why: &dyn fmt::Display| {
        let file = ca.unwrap_or(Path::new("the system's store")).display();
        Error::invalid(codes::TLS_FILES, format!("{file} cannot be used: {why}"))
            .hint("tls.ca names a PEM file with the trusted CA certificates")
    };
    if let Some(file) = ca {
        reloading::ensure_regular(file).map_err(|e| unusable(&e))?;
    }
    Authorities::load(ca).map_err(|why| unusable(&why))
}

/// Keeps each renewed token once for the life of the process, because [`Peers::token`] lends it out without a lock.
fn intern_token(token: &str) -> Result<&'static str> {
    static KNOWN: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    if token.contains(char::is_control) {
        return Err(Error::invalid(codes::SECRET_FILE, "the token's file has more than one line")
            .hint("write the token alone"));
    }
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(token) = known.get(token) {
        return Ok(token);
    }
    let token: &'static str = String::from(token).leak();
    known.insert(token);
    Ok(token)
}
