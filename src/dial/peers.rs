//! What this node shows other nodes, and whom it believes.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use rustls::ClientConfig;

use super::trust;

/// A node's own token, and who may have signed the certificates of others; clones share it.
#[derive(Clone, Default)]
pub struct Peers(Arc<PeersState>);

#[derive(Default)]
struct PeersState {
    token: Option<String>,
    ca: Option<PathBuf>,
    /// Made when it is first needed: reading the system's certificates takes its time.
    tls: OnceLock<Result<Arc<ClientConfig>, String>>,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.token.is_some() { "Peers(a token)" } else { "Peers" })
    }
}

impl Peers {
    /// Shows `token`, and believes whom the PEM file `ca` names; without it, whom the system does.
    pub fn new(token: Option<String>, ca: Option<PathBuf>) -> Peers {
        Peers(Arc::new(PeersState { token, ca, tls: OnceLock::new() }))
    }

    /// The node's own token.
    pub fn token(&self) -> Option<&str> {
        self.0.token.as_deref()
    }

    /// How TLS is spoken to another node; in words why it cannot be.
    pub fn tls(&self) -> Result<Arc<ClientConfig>, String> {
        let make = || trust::client(self.0.ca.as_deref()).map(Arc::new);
        self.0.tls.get_or_init(make).clone()
    }
}
