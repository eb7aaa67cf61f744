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
//! | `scopes` | as the file of tokens has them, including a binding to a site |
//! | `exp` | needed: good until then, in seconds since 1970, and at most for a year (366 days) |
//! | `nbf` | good from then on, if it is there; a minute of another clock is forgiven |
//! | `iat` | when it was issued. Needed only for a scope on a name that an earlier tenant has had |
//! | `aud` | for whom the token is: one name or a list. It must name the configured audience; without one, it must be absent |
//!
//! One algorithm is configured, and the token's header must name it. A token never chooses how it is checked, which
//! rules out `none` and the use of a public key as an HMAC secret. Each configured key is tried, so that an old and a
//! new one can overlap.
//!
//! `spki` parses public keys, and `ring` verifies signatures, as it does for TLS. `jsonwebtoken` has no backend for
//! `ring`, and would add a second cryptography stack.
//!
//! Left out: JWKS and `kid`; `iss`, which a dedicated key replaces; revocation, so tokens should expire soon.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::{hmac, signature};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::reloading::{Observer, Reloading, SecretFile};
use x509_cert::der::oid::db::{rfc5912, rfc8410};
use x509_cert::spki::SubjectPublicKeyInfoRef;

use super::grants::Grants;
use super::principal::{Identity, Principal};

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

/// Checks signed tokens.
pub struct Jwt {
    algorithm: &'static str,
    keys: Reloading<Vec<JwtKey>>,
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
    iat: Option<Date>,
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
    /// A token that names audiences is for those only (RFC 7519, 4.1.3), so not for a node that has none.
    fn check(&self, ours: Option<&String>) -> Result<(), &'static str> {
        let named = match self {
            Audience::One(one) => std::slice::from_ref(one),
            Audience::Several(all) => all.as_slice(),
        };
        match ours {
            Some(ours) if !named.contains(ours) => {
                Err("this token is for another audience than auth.jwt_audience")
            }
            None if !named.is_empty() => {
                Err("this token names an audience, and auth.jwt_audience is not set")
            }
            _ => Ok(()),
        }
    }
}

impl Jwt {
    /// With the one algorithm, and its keys: public keys in PEM, or secrets of `HS256` with a line `---` between them.
    pub fn new(algorithm: &str, key: &str) -> Result<Jwt> {
        let known = ALGORITHMS.into_iter().find(|known| *known == algorithm);
        let algorithm =
            known.ok_or_else(|| unusable("auth.jwt_algorithm is not a supported algorithm"))?;
        Ok(Jwt { algorithm, keys: Reloading::new(keys(algorithm, key)?), audience: None })
    }

    /// Follows the file from which the keys were read, if there is one.
    #[doc(hidden)]
    pub fn key_file(mut self, file: Option<SecretFile>) -> Jwt {
        let algorithm = self.algorithm;
        if let Some(file) = file {
            let parse = move |text: &str| keys(algorithm, text);
            self.keys = self.keys.watching_secret("the key for signed tokens", file, parse);
        }
        self
    }

    pub(super) fn observe(&self, observer: Observer) {
        self.keys.observe(observer);
    }

    /// Accepts only tokens that are for `audience`. Without one, a token must name none.
    pub fn audience(mut self, audience: Option<String>) -> Jwt {
        self.audience = audience;
        self
    }

    /// Verifies a token and returns its subject.
    pub(crate) fn subject(&self, token: &str, now: Timestamp) -> Result<Principal, &'static str> {
        let (signed, signature) = token.rsplit_once('.').ok_or("this is not a signed token")?;
        let (head, claims) = signed.split_once('.').ok_or("this is not a signed token")?;
        if token.len() > MAX_TOKEN_BYTES {
            return Err("this token is too long");
        }
        let head: Head = part(head).ok_or("this is not a signed token")?;
        if head.alg != self.algorithm || head.crit.is_some() {
            return Err("this token's algorithm is not auth.jwt_algorithm");
        }
        let signature =
            URL_SAFE_NO_PAD.decode(signature).map_err(|_| "this is not a signed token")?;
        if !self.keys.get().iter().any(|key| key.verifies(signed.as_bytes(), &signature)) {
            return Err("this token's signature does not match a configured key");
        }
        let claims: Claims =
            part(claims).ok_or("this token lacks one of the claims sub, scopes, exp")?;
        claims.aud.check(self.audience.as_ref())?;
        claims.holder(now)
    }
}

impl Claims {
    fn holder(self, now: Timestamp) -> Result<Principal, &'static str> {
        if Timestamp(self.exp.0) <= now {
            return Err("this token has expired");
        }
        if self.exp.0 > now.0.saturating_add(MAX_LIFETIME) {
            return Err("this token would be valid for more than a year");
        }
        if self.sub.trim().is_empty() || self.sub.len() > MAX_NAME_BYTES {
            return Err("this token's `sub` is empty, or longer than 200 bytes");
        }
        if self.nbf.0.saturating_sub(SKEW) > now.0 {
            return Err("this token is not valid yet");
        }
        let grants = Grants::parse(&self.scopes)?;
        let holder = Principal::new(&self.sub, Identity::Subject(self.sub.clone()), grants);
        Ok(holder.issued_at(self.iat.map(|date| Timestamp(date.0))))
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
    Error::invalid(codes::JWT_KEY, what).hint(
        "auth.jwt_key_file names a public key in PEM (`openssl pkey -in KEY -pubout`), or with HS256 a secret of at \
         least 32 bytes; auth.jwt_algorithm is EdDSA, ES256, RS256 or HS256",
    )
}

fn keys(algorithm: &str, text: &str) -> Result<Vec<JwtKey>> {
    if algorithm == "HS256" {
        return secrets(text).iter().map(|it| secret(it)).collect();
    }
    let no_pem = || unusable("auth.jwt_key is not a public key in PEM");
    let mut keys = Vec::new();
    for der in SubjectPublicKeyInfoDer::pem_slice_iter(text.as_bytes()) {
        keys.push(public(algorithm, &der.map_err(|_| no_pem())?)?);
    }
    if keys.is_empty() { Err(no_pem()) } else { Ok(keys) }
}

/// Splits at lines `---`. A line break alone is no separator: `openssl rand -base64 64` writes one.
fn secrets(text: &str) -> Vec<String> {
    let lines: Vec<_> = text.split_inclusive('\n').collect();
    let parts: Vec<_> = lines.split(|line| line.trim() == "---").collect();
    if parts.len() == 1 {
        return vec![text.to_owned()];
    }
    parts.iter().map(|part| part.concat().trim().to_owned()).collect()
}

fn secret(key: &str) -> Result<JwtKey> {
    if key.contains("-----BEGIN") {
        return Err(unusable("auth.jwt_key is a key in PEM, and HS256 takes a secret"));
    }
    if key.len() < MIN_SECRET_BYTES {
        return Err(unusable("auth.jwt_key is too short a secret"));
    }
    Ok(JwtKey::Secret(hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes())))
}

fn public(algorithm: &str, der: &[u8]) -> Result<JwtKey> {
    let unreadable = || unusable("auth.jwt_key cannot be read");
    let key = SubjectPublicKeyInfoRef::try_from(der).map_err(|_| unreadable())?;
    let bits = key.subject_public_key.as_bytes().ok_or_else(unreadable)?;
    let is_p256 = key.algorithm.parameters_oid() == Ok(rfc5912::SECP_256_R_1);
    let verifier: &'static dyn signature::VerificationAlgorithm =
        match (algorithm, key.algorithm.oid) {
            ("EdDSA", rfc8410::ID_ED_25519) => &signature::ED25519,
            ("ES256", rfc5912::ID_EC_PUBLIC_KEY) if is_p256 => &signature::ECDSA_P256_SHA256_FIXED,
            ("RS256", rfc5912::RSA_ENCRYPTION) => &signature::RSA_PKCS1_2048_8192_SHA256,
            _ => {
                let what = "auth.jwt_key is a key for another algorithm than auth.jwt_algorithm";
                return Err(unusable(what));
            }
        };
    Ok(JwtKey::Public(signature::UnparsedPublicKey::new(verifier, bits.to_vec())))
}

#[cfg(test)]
mod tests;
