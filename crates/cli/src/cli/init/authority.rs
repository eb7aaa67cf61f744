//! The folder's certificate authority.
//!
//! All keys are ECDSA P-256, because Chromium refuses Ed25519. Certificates have the key identifiers and key usages
//! that OpenSSL's strict mode, the default of Python 3.13, asks for.
//!
//! Left out: name constraints. Every node and client would need a new `ca.pem` before `init --add` could name another
//! host. So the authority belongs in no browser and in no system's store.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use syncline_base::change::hex;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::cluster_folder::{
    CA_CERTIFICATE, CA_KEY, ClusterFolder, NodeName, unusable,
};
use x509_cert::Certificate;
use x509_cert::der::Decode;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const AUTHORITY_DAYS: u32 = 3650;

pub(crate) struct Authority {
    key: KeyPair,
    /// The contents of `ca.pem`.
    pub pem: String,
    expires: SystemTime,
}

impl Authority {
    pub fn create(now: SystemTime) -> Result<Authority> {
        let key = new_key()?;
        let expires = now + DAY * AUTHORITY_DAYS;
        let mut params = authority_params(&key);
        set_serial_and_validity(&mut params, now, expires)?;
        let pem = params.self_signed(&key).map_err(failed)?.pem();
        Ok(Authority { key, pem, expires })
    }

    pub fn load(folder: &ClusterFolder) -> Result<Authority> {
        let key = read_key(folder, CA_KEY.as_ref())?;
        let pem = folder.read(CA_CERTIFICATE)?;
        let Some(expires) = expiry_of_own_certificate(&pem, &key) else {
            let why = format!("it lacks the certificate that `syncline init` made for {CA_KEY}");
            return Err(unusable(&folder.path.join(CA_CERTIFICATE), why));
        };
        Ok(Authority { key, pem, expires })
    }

    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// A server's certificate for `hosts`, in PEM.
    pub fn certify(
        &self,
        node: &NodeName,
        key: &KeyPair,
        hosts: Vec<String>,
        validity: Validity,
    ) -> Result<String> {
        if validity.expires > self.expires {
            let message = "the CA certificate expires before the certificates would";
            return Err(Error::invalid(codes::INIT_CERTIFICATE, message)
                .hint("give fewer --days, or replace the certificate authority; see `syncline help INIT_CERTIFICATE`"));
        }
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        params.distinguished_name = common_name(node.as_str());
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        set_serial_and_validity(&mut params, validity.now, validity.expires)?;
        let issuer = Issuer::new(authority_params(&self.key), &self.key);
        Ok(params.signed_by(key, &issuer).map_err(failed)?.pem())
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Validity {
    pub now: SystemTime,
    pub expires: SystemTime,
}

pub(crate) fn new_key() -> Result<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)
}

pub(crate) fn read_key(folder: &ClusterFolder, file: &std::path::Path) -> Result<KeyPair> {
    // The library's error may quote a line of the key.
    KeyPair::from_pem(&folder.read(file)?)
        .map_err(|_| unusable(&folder.path.join(file), "it is not a supported private key in PEM"))
}

/// The name follows from the key, so that a client can trust the authorities of several clusters.
fn authority_name(key: &KeyPair) -> String {
    format!("Syncline authority {}", hex::text(&Sha256::digest(key.public_key_raw())[..6]))
}

fn authority_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(&authority_name(key));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn common_name(text: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, text);
    name
}

fn set_serial_and_validity(
    params: &mut CertificateParams,
    now: SystemTime,
    expires: SystemTime,
) -> Result<()> {
    // The library would derive it from the key, which a renewal keeps. Firefox refuses a serial number that repeats.
    let mut serial = [0; 16];
    getrandom::fill(&mut serial).map_err(failed)?;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    // The clock of a node or a client may be behind this machine's.
    params.not_before = (now - DAY).into();
    params.not_after = expires.into();
    Ok(())
}

/// `pem` may hold further authorities while one replaces another.
fn expiry_of_own_certificate(pem: &str, key: &KeyPair) -> Option<SystemTime> {
    let subject = format!("CN={}", authority_name(key));
    let all = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten();
    let mut parsed = all.filter_map(|der| Certificate::from_der(&der).ok());
    let own = parsed.find(|it| it.tbs_certificate().subject().to_string() == subject)?;
    Some(own.tbs_certificate().validity().not_after.to_system_time())
}

fn failed(why: impl std::fmt::Display) -> Error {
    Error::invalid(codes::INIT_CERTIFICATE, format!("a certificate cannot be made: {why}"))
        .hint("check the host names in nodes.toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_certificate_outlives_its_authority() {
        let now = SystemTime::now();
        let authority = Authority::create(now - DAY * (AUTHORITY_DAYS - 10)).unwrap();
        let node = NodeName::try_from("a".to_owned()).unwrap();
        let certify = |days| {
            let validity = Validity { now, expires: now + DAY * days };
            authority.certify(&node, &new_key().unwrap(), vec!["a".into()], validity)
        };
        certify(9).unwrap();
        assert_eq!(certify(11).unwrap_err().code(), "INIT_CERTIFICATE");
    }
}
