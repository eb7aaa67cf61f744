//! Which certificates are trusted.

use std::path::Path;
use std::sync::Arc;

use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

/// The certificates in a PEM file, or else the system's. Fails if there are none.
pub(crate) fn roots(file: Option<&Path>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    match file {
        None => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Some(file) => {
            let unreadable = |e| format!("{}: {e}", file.display());
            for certificate in CertificateDer::pem_file_iter(file).map_err(unreadable)? {
                let certificate = certificate.map_err(unreadable)?;
                roots.add(certificate).map_err(|e| e.to_string())?;
            }
        }
    }
    if roots.is_empty() { Err("no certificate is trusted".into()) } else { Ok(roots) }
}

pub(crate) fn client(ca: Option<&Path>) -> Result<ClientConfig, String> {
    trusting(roots(ca)?)
}

/// A TLS configuration that trusts no certificate, for a client that will not use TLS.
pub fn nobody() -> ClientConfig {
    trusting(RootCertStore::empty()).expect("ring speaks the default versions")
}

fn trusting(roots: RootCertStore) -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions();
    let builder = builder.map_err(|e| e.to_string())?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}
