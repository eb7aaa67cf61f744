//! This node's credentials and trust roots for connections to other nodes.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use rustls::ClientConfig;

use super::trust;

/// A node's own token and the certificate authorities that it trusts; clones share them.
#[derive(Clone, Default)]
pub struct Peers(Arc<PeersState>);

#[derive(Default)]
struct PeersState {
    token: Option<String>,
    ca: Option<PathBuf>,
    /// Built on first use, because loading the system's certificates is slow.
    tls: OnceLock<Result<Arc<ClientConfig>, String>>,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.token.is_some() { "Peers(a token)" } else { "Peers" })
    }
}

impl Peers {
    /// Trusts the certificates in the PEM file `ca`, or else the system's.
    pub fn new(token: Option<String>, ca: Option<PathBuf>) -> Peers {
        Peers(Arc::new(PeersState { token, ca, tls: OnceLock::new() }))
    }

    /// The node's own token.
    pub fn token(&self) -> Option<&str> {
        self.0.token.as_deref()
    }

    /// The TLS configuration for connections to other nodes.
    pub fn tls(&self) -> Result<Arc<ClientConfig>, String> {
        let make = || trust::client(self.0.ca.as_deref()).map(Arc::new);
        self.0.tls.get_or_init(make).clone()
    }
}
