//! TLS at the door, from a certificate and its key in files.
//!
//! The files are looked at every half second, and read again when one is another: new connections get the new
//! certificate, open ones keep theirs. A pair that does not fit (one was written, the other not yet) leaves
//! everything as it was, and says so in the log.
//!
//! Left out: certificates of clients. Who comes in is told by tokens.

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::api::watched_files::{self, Watched};
use crate::error::{Error, Result};

/// Ends TLS for connections; clones share what they know.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    files: Watched,
    config: RwLock<Arc<ServerConfig>>,
}

impl Tls {
    /// With the certificate chain and the key in these PEM files.
    pub fn from_files(chain: &Path, key: &Path) -> Result<Tls> {
        let files = Watched::new(vec![chain.to_owned(), key.to_owned()]);
        let config = RwLock::new(config(chain, key)?);
        Ok(Tls(Arc::new(Inner { files, config })))
    }

    /// For one connection.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.0.config.read().unwrap_or_else(PoisonError::into_inner).clone().into()
    }

    /// Reads the files again, if one is another than before.
    pub(crate) fn refresh(&self) {
        self.0.files.refresh(|| self.read_again()).iter().for_each(told);
    }

    /// Reads the files again.
    pub fn reload(&self) {
        told(&self.read_again());
    }

    fn read_again(&self) -> Result<()> {
        let [chain, key] = &self.0.files.paths[..] else { unreachable!("there are two") };
        let config = config(chain, key)?;
        *self.0.config.write().unwrap_or_else(PoisonError::into_inner) = config;
        Ok(())
    }
}

fn told(read: &Result<()>) {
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
            .map_err(|e| unusable(file, &e).hint(watched_files::next_step(&e, HOW)))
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

const HOW: &str = "tls.cert names the certificate chain and tls.key its private key, both in PEM";

fn unusable(file: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::invalid("TLS_FILES", format!("{} cannot be used: {why}", file.display())).hint(HOW)
}
