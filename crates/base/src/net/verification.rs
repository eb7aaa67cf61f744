//! TLS for clients that choose how much of the server's certificate they check.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

use super::trust;

/// What is checked of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "postgres"),
    allow(dead_code, reason = "only PostgreSQL has every choice")
)]
pub enum Verification {
    /// Nothing: it is on this machine, or the user has asked for that.
    Nothing,
    Certificate,
    /// Its certificate, and that it is for this name.
    Name,
}

/// Trusts the certificates in `file`, or else the system's. It also trusts those in `also`, if that file can be read.
pub fn client_config(
    check: Verification,
    file: Option<&Path>,
    also: Option<&Path>,
) -> Result<ClientConfig, String> {
    if check == Verification::Nothing {
        return config_trusting(check, None);
    }
    let roots = match (trust::roots(file), also.and_then(|also| trust::roots(Some(also)).ok())) {
        (Ok((mut roots, _)), Some((more, _))) => {
            roots.extend(more.roots);
            roots
        }
        (Err(_), Some((more, _))) => more,
        (roots, None) => roots?.0,
    };
    config_trusting(check, Some(roots))
}

/// Without `roots`, nothing is checked.
pub(super) fn config_trusting(
    check: Verification,
    roots: Option<RootCertStore>,
) -> Result<ClientConfig, String> {
    assert_eq!(roots.is_none(), check == Verification::Nothing, "a check needs roots");
    let provider = Arc::new(super::crypto_provider());
    let builder =
        |roots| WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let inner =
        roots.map(|roots| builder(roots).build()).transpose().map_err(|why| why.to_string())?;
    let verifier = Verifier { inner, check, provider: provider.clone() };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|why| why.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(config)
}

/// Checks what is asked for, and always that the server has the certificate's key.
#[derive(Debug)]
struct Verifier {
    inner: Option<Arc<WebPkiServerVerifier>>,
    check: Verification,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(inner) = &self.inner else { return Ok(ServerCertVerified::assertion()) };
        let verified =
            inner.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        // The name is checked last, so a name mismatch means that all other checks passed.
        match verified {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.check == Verification::Certificate => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
