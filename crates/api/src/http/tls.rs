//! TLS termination, with a certificate and key from files.
//!
//! The files are checked every half second and reloaded when one changes. Open connections keep their certificate. A
//! mismatched pair (only one file is written yet) is logged, and the previous one stays in use.
//!
//! Left out: client certificates. Tokens authenticate clients.

use std::path::Path;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{Validity, crypto_provider, pem_problem};
use syncline_base::reloading::{self, Reloading, WatchedFiles};
use tokio_rustls::TlsAcceptor;

/// Terminates TLS; clones share the certificate.
#[derive(Clone)]
pub struct Tls(Reloading<ServerCertificate>);

struct ServerCertificate {
    config: Arc<ServerConfig>,
    validity: Validity,
}

impl Tls {
    /// With the certificate chain and the key in these PEM files.
    pub fn from_files(chain: &Path, key: &Path) -> Result<Tls> {
        let chain = chain.to_owned();
        let key = key.to_owned();
        let files = WatchedFiles::new(vec![chain.clone(), key.clone()]);
        let read = move || load(&chain, &key);
        Ok(Tls(Reloading::new(read()?).watching("the certificate", files, read)))
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.0.get().config.clone().into()
    }

    /// When the certificates of the chain in use are valid.
    pub(crate) fn validity(&self) -> Validity {
        self.0.get().validity.clone()
    }
}

fn load(chain: &Path, key: &Path) -> Result<ServerCertificate> {
    let read = |file: &Path| {
        reloading::read(file).map_err(|e| unusable(file, &e).hint(reloading::next_step(&e, HINT)))
    };
    let chain_of = CertificateDer::pem_slice_iter(&read(chain)?).collect::<Result<Vec<_>, _>>();
    let certificates = chain_of.map_err(|e| unusable(chain, &pem_problem(e)))?;
    let validity = Validity::of(&certificates);
    let private =
        PrivateKeyDer::from_pem_slice(&read(key)?).map_err(|e| unusable(key, &pem_problem(e)))?;
    let config = ServerConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| unusable(chain, &e))?
        .with_no_client_auth()
        .with_single_cert(certificates, private)
        .map_err(|e| unusable(chain, &e))?;
    Ok(ServerCertificate { config: Arc::new(config), validity })
}

const HINT: &str = "tls.cert names the certificate chain and tls.key its private key, both in PEM";

fn unusable(file: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::invalid(codes::TLS_FILES, format!("{} cannot be used: {why}", file.display())).hint(HINT)
}
