//! Which certificates are trusted, and until when.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{self, PemObject};
use rustls::{ClientConfig, RootCertStore};
use x509_cert::Certificate;
use x509_cert::der::Decode;

/// The authorities that a client trusts.
pub(super) struct Authorities {
    pub config: Arc<ClientConfig>,
    /// Empty for the system's.
    pub validity: Validity,
}

impl Authorities {
    /// The certificates in a PEM file, or else the system's. Fails if there are none.
    pub fn load(file: Option<&Path>) -> Result<Authorities, String> {
        let (roots, validity) = roots(file)?;
        Ok(Authorities { config: Arc::new(trusting(roots)?), validity })
    }
}

/// The certificates in a PEM file and their validity, or else the system's. Fails if there are none.
pub(super) fn roots(file: Option<&Path>) -> Result<(RootCertStore, Validity), String> {
    let mut roots = RootCertStore::empty();
    let mut validity = Validity::default();
    match file {
        None => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Some(file) => {
            let certificates = CertificateDer::pem_file_iter(file)
                .and_then(Iterator::collect::<Result<Vec<_>, _>>)
                .map_err(|e| format!("{}: {}", file.display(), pem_problem(e)))?;
            validity = Validity::of(&certificates);
            for certificate in certificates {
                roots.add(certificate).map_err(|e| e.to_string())?;
            }
        }
    }
    match file {
        _ if !roots.is_empty() => Ok((roots, validity)),
        Some(file) => Err(format!("no certificate is trusted: {} has none", file.display())),
        None => Err("no certificate is trusted".into()),
    }
}

/// The period in which each certificate of a file is valid.
#[derive(Clone, Default)]
pub struct Validity(Vec<RangeInclusive<SystemTime>>);

impl Validity {
    /// A certificate that cannot be parsed is skipped: TLS decides what is usable.
    pub fn of(certificates: &[CertificateDer<'_>]) -> Validity {
        let parsed = certificates.iter().filter_map(|der| Certificate::from_der(der).ok());
        let periods = parsed
            .map(|it| *it.tbs_certificate().validity())
            .map(|it| it.not_before.to_system_time()..=it.not_after.to_system_time());
        Validity(periods.collect())
    }

    pub fn first_expiry(&self) -> Option<SystemTime> {
        self.0.iter().map(|period| *period.end()).min()
    }

    pub fn any_expired(&self, now: SystemTime) -> bool {
        self.0.iter().any(|period| *period.end() < now)
    }

    pub fn any_not_yet_valid(&self, now: SystemTime) -> bool {
        self.0.iter().any(|period| now < *period.start())
    }

    pub fn any_valid(&self, now: SystemTime) -> bool {
        self.0.iter().any(|period| period.contains(&now))
    }
}

/// The algorithms of every TLS connection. `ring` also checks signed tokens, so the program needs no second library.
#[expect(deprecated, reason = "ring has no post-quantum key exchange")]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}

pub(super) fn trusting(roots: RootCertStore) -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions();
    let builder = builder.map_err(|e| e.to_string())?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Why a PEM file cannot be read. The library's errors quote a line, which is the whole key if its line ends are lost.
pub fn pem_problem(error: pem::Error) -> String {
    match error {
        pem::Error::Io(_) | pem::Error::NoItemsFound => error.to_string(),
        _ => "it is not valid PEM; check its BEGIN and END lines, and its line ends".into(),
    }
}
