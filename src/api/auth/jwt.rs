//! Signed tokens (JWT, RFC 7519): an identity provider states a caller's name and scopes, so the node needs no list
//! of callers.
//!
//! ```text
//! {"alg":"EdDSA","typ":"JWT"} . {"sub":"web","scopes":"main:read,write","exp":1790000000} . signature
//! ```
//!
//! | claim | |
//! | --- | --- |
//! | `sub` | the name, of at most 200 bytes; streams and sessions stay bound to it |
//! | `scopes` | as the file of tokens has them |
//! | `exp` | needed: good until then, in seconds since 1970, and at most for a year (366 days) |
//! | `nbf` | good from then on, if it is there; a minute of another clock is forgiven |
//! | `aud` | for whom the token is: one name or a list. Needed where an audience is configured, else not looked at |
//!
//! One algorithm and one key are configured, and the token's header must name that algorithm. A token never chooses
//! how it is checked, which rules out `none` and the use of a public key as an HMAC secret.
//!
//! `ring` verifies the signature, as it does for TLS. A JWT library would add a second cryptography stack for one
//! call.
//!
//! Left out: JWKS and several keys at once; `iss`, which a dedicated key replaces; revocation, so tokens should
//! expire soon.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::{hmac, signature};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;

use super::grants::Grants;
use super::principal::{Identity, Principal};
use crate::change::Timestamp;
use crate::error::{Error, Result};

const MAX_TOKEN_BYTES: usize = 8 << 10;
const MIN_SECRET_BYTES: usize = 32;
/// Names appear in logs, and streams keep them.
const MAX_NAME_BYTES: usize = 200;
/// In microseconds. Tokens cannot be revoked, so a wrong `exp` must not last for ever.
const MAX_LIFETIME: u64 = 366 * 24 * 3600 * 1_000_000;
/// How far another clock may be ahead, in microseconds.
const SKEW: u64 = 60_000_000;

/// The algorithms of which one is configured.
const ALGORITHMS: [&str; 4] = ["EdDSA", "ES256", "RS256", "HS256"];

/// Checks signed tokens with one key.
pub struct Jwt {
    algorithm: &'static str,
    key: JwtKey,
    audience: Option<String>,
}

enum JwtKey {
    Public(signature::UnparsedPublicKey<Vec<u8>>),
    Secret(hmac::Key),
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Jwt({})", self.algorithm)
    }
}

#[derive(Deserialize)]
struct Head {
    alg: String,
    /// Critical extensions; none is supported.
    crit: Option<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
struct Claims {
    sub: String,
    scopes: String,
    exp: Date,
    #[serde(default)]
    nbf: Date,
    #[serde(default)]
    aud: Audience,
}

/// Seconds since 1970, with or without a fraction; kept as microseconds.
#[derive(Default, Deserialize)]
#[serde(try_from = "serde_json::Number")]
struct Date(u64);

impl TryFrom<serde_json::Number> for Date {
    type Error = &'static str;

    fn try_from(seconds: serde_json::Number) -> Result<Date, &'static str> {
        match (seconds.as_u64(), seconds.as_f64()) {
            (Some(whole), _) => Ok(Date(whole.saturating_mul(1_000_000))),
            (None, Some(seconds)) if seconds >= 0.0 => Ok(Date((seconds * 1e6) as u64)),
            _ => Err("a date before 1970"),
        }
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audience {
    One(String),
    Several(Vec<String>),
}

impl Default for Audience {
    fn default() -> Self {
        Audience::Several(Vec::new())
    }
}

impl Audience {
    fn has(&self, name: &str) -> bool {
        match self {
            Audience::One(one) => one == name,
            Audience::Several(all) => all.iter().any(|one| one == name),
        }
    }
}

impl Jwt {
    /// With the one algorithm, and its key: a public key in PEM, or the secret of `HS256`.
    pub fn new(algorithm: &str, key: &str) -> Result<Jwt> {
        let known = ALGORITHMS.into_iter().find(|known| *known == algorithm);
        let algorithm =
            known.ok_or_else(|| unusable("auth.jwt_algorithm is none of those that are known"))?;
        let key = match algorithm {
            "HS256" => JwtKey::Secret(secret(key)?),
            _ => JwtKey::Public(public(algorithm, key)?),
        };
        Ok(Jwt { algorithm, key, audience: None })
    }

    /// Accepts only tokens that are for `audience`, if there is one.
    pub fn audience(mut self, audience: Option<String>) -> Jwt {
        self.audience = audience;
        self
    }

    /// Verifies a token and returns its subject.
    pub(crate) fn subject(&self, token: &str, now: Timestamp) -> Result<Principal, &'static str> {
        let (signed, signature) = token.rsplit_once('.').ok_or("this is no signed token")?;
        let (head, claims) = signed.split_once('.').ok_or("this is no signed token")?;
        if token.len() > MAX_TOKEN_BYTES {
            return Err("this token is too long");
        }
        let head: Head = part(head).ok_or("this is no signed token")?;
        if head.alg != self.algorithm || head.crit.is_some() {
            return Err("this token is signed in another way than the one that is accepted");
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| "this is no signed token")?;
        if !self.key.verifies(signed.as_bytes(), &signature) {
            return Err("this token's signature is not of the key that is known here");
        }
        let claims: Claims =
            part(claims).ok_or("this token lacks one of the claims sub, scopes, exp")?;
        if self.audience.as_ref().is_some_and(|ours| !claims.aud.has(ours)) {
            return Err("this token is for another audience than auth.jwt_audience");
        }
        claims.holder(now)
    }
}

impl Claims {
    fn holder(self, now: Timestamp) -> Result<Principal, &'static str> {
        if Timestamp(self.exp.0) <= now {
            return Err("this token has expired");
        }
        if self.exp.0 > now.0.saturating_add(MAX_LIFETIME) {
            return Err("this token would be good for more than a year");
        }
        if self.sub.trim().is_empty() || self.sub.len() > MAX_NAME_BYTES {
            return Err("this token's `sub` is empty, or longer than 200 bytes");
        }
        if self.nbf.0.saturating_sub(SKEW) > now.0 {
            return Err("this token is not good yet");
        }
        let grants = Grants::parse(&self.scopes)?;
        Ok(Principal::new(&self.sub, Identity::Subject(self.sub.clone()), grants))
    }
}

impl JwtKey {
    fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            JwtKey::Public(key) => key.verify(message, signature).is_ok(),
            JwtKey::Secret(key) => hmac::verify(key, message, signature).is_ok(),
        }
    }
}

fn part<T: serde::de::DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

fn unusable(what: &str) -> Error {
    Error::invalid("JWT_KEY", what).hint(
        "auth.jwt_key_file names a public key in PEM (`openssl pkey -in KEY -pubout`), or with HS256 a secret of at \
         least 32 bytes; auth.jwt_algorithm is EdDSA, ES256, RS256 or HS256",
    )
}

fn secret(key: &str) -> Result<hmac::Key> {
    if key.contains("-----BEGIN") {
        return Err(unusable("auth.jwt_key is a key in PEM, and HS256 takes a secret"));
    }
    if key.len() < MIN_SECRET_BYTES {
        return Err(unusable("auth.jwt_key is too short a secret"));
    }
    Ok(hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()))
}

fn public(algorithm: &str, key: &str) -> Result<signature::UnparsedPublicKey<Vec<u8>>> {
    let pem = SubjectPublicKeyInfoDer::from_pem_slice(key.as_bytes());
    let der = pem.map_err(|_| unusable("auth.jwt_key is no public key in PEM"))?;
    let (kind, bits) = parts(&der).ok_or_else(|| unusable("auth.jwt_key cannot be read"))?;
    let (is, verifies): (&[u8], &'static dyn signature::VerificationAlgorithm) = match algorithm {
        "EdDSA" => (ED25519, &signature::ED25519),
        "ES256" => (P256, &signature::ECDSA_P256_SHA256_FIXED),
        _ => (RSA, &signature::RSA_PKCS1_2048_8192_SHA256),
    };
    if kind != is {
        return Err(unusable(
            "auth.jwt_key is a key for another algorithm than auth.jwt_algorithm",
        ));
    }
    Ok(signature::UnparsedPublicKey::new(verifies, bits.to_vec()))
}

/// Algorithm identifiers in DER: id-Ed25519; id-ecPublicKey with prime256v1; rsaEncryption.
const ED25519: &[u8] = b"\x06\x03\x2b\x65\x70";
const P256: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";

/// Splits a public key into algorithm and bits: SEQUENCE { SEQUENCE { algorithm }, BIT STRING } (RFC 5280).
fn parts(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (both, []) = field(0x30, der)? else { return None };
    let (kind, rest) = field(0x30, both)?;
    let (bits, []) = field(0x03, rest)? else { return None };
    Some((kind, bits.strip_prefix(&[0])?))
}

/// The content of a field of DER, and what stands behind it.
fn field(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, rest) = der.split_first_chunk::<2>()?;
    let [found, short] = *head;
    let (length, rest) = match short {
        ..=0x7f => (usize::from(short), rest),
        0x81 => (usize::from(*rest.first()?), &rest[1..]),
        0x82 => (usize::from(u16::from_be_bytes(*rest.first_chunk()?)), &rest[2..]),
        _ => return None,
    };
    (found == tag).then_some(())?;
    rest.split_at_checked(length)
}

#[cfg(test)]
mod tests;
