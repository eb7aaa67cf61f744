//! Which certificates are trusted, and until when.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use x509_cert::Certificate;
use x509_cert::der::Decode;

/// The authorities that a client trusts.
pub(super) struct Authorities {
    pub config: Arc<ClientConfig>,
    /// When the first and the last of them expire; none for the system's.
    pub expires: Option<RangeInclusive<SystemTime>>,
}

impl Authorities {
    /// The certificates in a PEM file, or else the system's. Fails if there are none.
    pub fn load(file: Option<&Path>) -> Result<Authorities, String> {
        let (roots, expires) = roots(file)?;
        Ok(Authorities { config: Arc::new(trusting(roots)?), expires })
    }
}

/// The certificates in a PEM file and the range of their expiries, or else the system's. Fails if there are none.
pub(super) fn roots(
    file: Option<&Path>,
) -> Result<(RootCertStore, Option<RangeInclusive<SystemTime>>), String> {
    let mut roots = RootCertStore::empty();
    let mut expires = None;
    match file {
        None => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Some(file) => {
            let certificates = CertificateDer::pem_file_iter(file)
                .and_then(Iterator::collect::<Result<Vec<_>, _>>)
                .map_err(|e| format!("{}: {e}", file.display()))?;
            expires = expiries(&certificates);
            for certificate in certificates {
                roots.add(certificate).map_err(|e| e.to_string())?;
            }
        }
    }
    match file {
        _ if !roots.is_empty() => Ok((roots, expires)),
        Some(file) => Err(format!("no certificate is trusted: {} has none", file.display())),
        None => Err("no certificate is trusted".into()),
    }
}

/// When the first of these expires. One that cannot be parsed is skipped: TLS decides what is usable.
pub(crate) fn first_expiry(certificates: &[CertificateDer<'_>]) -> Option<SystemTime> {
    expiries(certificates).map(|all| *all.start())
}

fn expiries(certificates: &[CertificateDer<'_>]) -> Option<RangeInclusive<SystemTime>> {
    let parsed = certificates.iter().filter_map(|der| Certificate::from_der(der).ok());
    let times = parsed.map(|it| it.tbs_certificate.validity.not_after.to_system_time());
    Some(times.clone().min()?..=times.max()?)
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
