//! TLS termination, with a certificate and key from files.
//!
//! The files are checked every half second and reloaded when one changes. Open connections keep their certificate. A
//! mismatched pair (only one file is written yet) is logged, and the previous one stays in use.
//!
//! Left out: client certificates. Tokens authenticate clients.

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::api::watched_files::{self, WatchedFiles};
use crate::error::{Error, Result};

/// Terminates TLS; clones share the certificate.
#[derive(Clone)]
pub struct Tls(Arc<TlsState>);

struct TlsState {
    files: WatchedFiles,
    config: RwLock<Arc<ServerConfig>>,
}

impl Tls {
    /// With the certificate chain and the key in these PEM files.
    pub fn from_files(chain: &Path, key: &Path) -> Result<Tls> {
        let files = WatchedFiles::new(vec![chain.to_owned(), key.to_owned()]);
        let config = RwLock::new(config(chain, key)?);
        Ok(Tls(Arc::new(TlsState { files, config })))
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.0.config.read().unwrap_or_else(PoisonError::into_inner).clone().into()
    }

    /// Reloads the files if one changed.
    pub(crate) fn refresh(&self) {
        self.0.files.refresh(|| self.read_again()).iter().for_each(log_reload);
    }

    /// Reads the files again.
    pub fn reload(&self) {
        log_reload(&self.read_again());
    }

    fn read_again(&self) -> Result<()> {
        let [chain, key] = &self.0.files.paths[..] else { unreachable!("there are two") };
        let config = config(chain, key)?;
        *self.0.config.write().unwrap_or_else(PoisonError::into_inner) = config;
        Ok(())
    }
}

fn log_reload(read: &Result<()>) {
    match read {
        Ok(()) => tracing::info!("the certificate was read again"),
        Err(error) => {
            tracing::error!(%error, "the certificate cannot be used: the one before stays");
        }
    }
}

fn config(chain: &Path, key: &Path) -> Result<Arc<ServerConfig>> {
    let read = |file: &Path| {
        watched_files::read(file)
            .map_err(|e| unusable(file, &e).hint(watched_files::next_step(&e, HINT)))
    };
    let chain_of = CertificateDer::pem_slice_iter(&read(chain)?).collect::<Result<Vec<_>, _>>();
    let certificates = chain_of.map_err(|e| unusable(chain, &e))?;
    let private = PrivateKeyDer::from_pem_slice(&read(key)?).map_err(|e| unusable(key, &e))?;
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| unusable(chain, &e))?
        .with_no_client_auth()
        .with_single_cert(certificates, private)
        .map_err(|e| unusable(chain, &e))?;
    Ok(Arc::new(config))
}

const HINT: &str = "tls.cert names the certificate chain and tls.key its private key, both in PEM";

fn unusable(file: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::invalid("TLS_FILES", format!("{} cannot be used: {why}", file.display())).hint(HINT)
}
