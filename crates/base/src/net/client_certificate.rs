//! TLS with a certificate of the client's own.

use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::trust::pem_problem;

/// Makes `config` present the chain in the PEM file `cert`, whose private key is in `key`.
pub fn present_certificate(
    config: &mut ClientConfig,
    cert: &Path,
    key: &Path,
) -> Result<(), String> {
    let chain: Vec<_> = CertificateDer::pem_file_iter(cert)
        .and_then(Iterator::collect)
        .map_err(|error| format!("{}: {}", cert.display(), pem_problem(error)))?;
    let private_key = PrivateKeyDer::from_pem_file(key)
        .map_err(|error| format!("{} has no private key: {}", key.display(), pem_problem(error)))?;
    let certified = CertifiedKey::from_der(chain, private_key, &super::crypto_provider())
        .map_err(|error| format!("{} with {}: {error}", cert.display(), key.display()))?;
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
    Ok(())
}
