//! Tokens as others sign them, and what must not come in.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use x509_cert::der::Decode;
use x509_cert::der::asn1::UintRef;

use super::*;
use crate::auth::grants::Scopes;

const NOW: Timestamp = Timestamp(1_700_000_000_000_000);
const SECRET: &str = "a secret that is long enough, and 32 bytes";
const GOOD: &str = r#"{"sub":"web","scopes":"main:read,write","exp":1700000060}"#;

fn encode(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(text)
}

fn hashed(head: &str, claims: &str, secret: &[u8]) -> String {
    let signed = format!("{}.{}", encode(head), encode(claims));
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    format!("{signed}.{signature}")
}

fn hs256(claims: &str) -> Result<Principal, &'static str> {
    let token = hashed(r#"{"alg":"HS256"}"#, claims, SECRET.as_bytes());
    Jwt::new("HS256", SECRET).unwrap().subject(&token, NOW)
}

#[test]
fn claims_say_who_and_what_and_until_when() {
    let web = hs256(GOOD).unwrap();
    assert_eq!(web.name(), "web");
    assert!(web.on("main").has(Scopes::WRITE) && !web.on("orders").has(Scopes::ALL));
    let same = hs256(r#"{"sub":"web","scopes":"*:read","exp":1700000090}"#).unwrap();
    assert_eq!(web, same, "the same caller, with another token");
    assert_ne!(web, hs256(r#"{"sub":"other","scopes":"*:read","exp":1700000090}"#).unwrap());
}

#[test]
fn the_scopes_can_bind_a_token_to_a_site() {
    let north =
        hs256(r#"{"sub":"n","scopes":"*:write;site(site=north)","exp":1700000060}"#).unwrap();
    assert_eq!(north.site().unwrap().value, "north");
    assert!(north.site_scopes().has(Scopes::WRITE) && !north.on("main").has(Scopes::ALL));
}

#[test]
fn what_lacks_a_claim_or_is_not_of_now_does_not_come_in() {
    let refused = [
        (r#"{"sub":"web","scopes":"main:read"}"#, "lacks"),
        (r#"{"sub":"web","scopes":"main:read","exp":"1700000060"}"#, "lacks"),
        (r#"{"sub":"web","scopes":"main:read","exp":1699999999.9}"#, "expired"),
        (
            r#"{"sub":"web","scopes":"main:read","exp":1700000060,"nbf":1700000060.1}"#,
            "not valid yet",
        ),
        (r#"{"sub":"web","scopes":"main:read","exp":1e300}"#, "more than a year"),
        (r#"{"sub":"web","scopes":"main:read","exp":-1}"#, "lacks"),
        (r#"{"sub":"web","scopes":"main:read","exp":1700000060,"exp":9900000000}"#, "lacks"),
        (r#"{"scopes":"main:read","exp":1700000060}"#, "lacks"),
        (r#"{"sub":"web","exp":1700000060}"#, "lacks"),
        (r#"{"sub":"web","scopes":"main:read","exp":1700000000}"#, "expired"),
        (r#"{"sub":"web","scopes":"main:read","exp":0}"#, "expired"),
        (
            r#"{"sub":"web","scopes":"main:read","exp":1700000999,"nbf":1700000061}"#,
            "not valid yet",
        ),
        (r#"{"sub":"web","scopes":"everything","exp":1700000060}"#, "DATABASE:SCOPE"),
        (r#"{"sub":"","scopes":"main:read","exp":1700000060}"#, "`sub` is empty"),
        (r#"{"sub":" ","scopes":"main:read","exp":1700000060}"#, "`sub` is empty"),
        (r#"{"sub":"web","scopes":"main:read","exp":1731622401}"#, "more than a year"),
        (r#"{"sub":"web","scopes":"main:read","exp":18446744073709551615}"#, "more than a year"),
    ];
    let long = format!(r#"{{"sub":"{}","scopes":"main:read","exp":1700000060}}"#, "x".repeat(201));
    assert!(hs256(&long).unwrap_err().contains("200 bytes"));
    for (claims, why) in refused {
        let said = hs256(claims).unwrap_err();
        assert!(said.contains(why), "{claims}: {said}");
    }
    assert!(hs256(r#"{"sub":"w","scopes":"a:read","exp":1700000999,"nbf":1700000060}"#).is_ok());
}

#[test]
fn dates_may_have_fractions() {
    let good = r#"{"sub":"w","scopes":"a:read","exp":1700000000.5,"nbf":1699999999.25}"#;
    assert!(hs256(good).is_ok());
}

#[test]
fn a_token_for_others_does_not_come_in() {
    let jwt = Jwt::new("HS256", SECRET).unwrap().audience(Some("orders".into()));
    let with = |aud: &str| {
        let claims = format!(r#"{{"sub":"w","scopes":"a:read","exp":1700000060{aud}}}"#);
        assert_eq!(hs256(&claims).is_ok(), aud.is_empty(), "no audience is configured: {aud}");
        let token = hashed(r#"{"alg":"HS256"}"#, &claims, SECRET.as_bytes());
        jwt.subject(&token, NOW).is_ok()
    };
    assert!(with(r#","aud":"orders""#) && with(r#","aud":["web","orders"]"#));
    assert!(!with(r#","aud":"web""#) && !with(r#","aud":["web"]"#) && !with(""));
}

#[test]
fn a_token_does_not_choose_how_it_is_checked() {
    let jwt = Jwt::new("HS256", SECRET).unwrap();
    for head in [
        r#"{"alg":"none"}"#,
        r#"{"alg":"None"}"#,
        r#"{"alg":"HS384"}"#,
        r#"{"alg":"RS256"}"#,
        r#"{"alg":"hs256"}"#,
        r#"{}"#,
        r#"{"alg":"HS256","crit":["exp"]}"#,
        r#"{"alg":"HS256","alg":"none"}"#,
    ] {
        assert!(jwt.subject(&hashed(head, GOOD, SECRET.as_bytes()), NOW).is_err(), "{head}");
        let unsigned = format!("{}.{}.", encode(head), encode(GOOD));
        assert!(jwt.subject(&unsigned, NOW).is_err(), "{head}");
    }
    let good = hashed(r#"{"alg":"HS256"}"#, GOOD, SECRET.as_bytes());
    assert!(jwt.subject(&good, NOW).is_ok());
    let other = Jwt::new("HS256", "another secret that is long enough").unwrap();
    assert!(other.subject(&good, NOW).is_err());
    let forged = good.replace(&encode(GOOD), &encode(&GOOD.replace("main", "*")));
    for wrong in [
        &forged,
        &format!("{good}A"),
        &good[..good.len() - 1],
        "",
        ".",
        "..",
        "a.b.c",
        &"a".repeat(9000),
    ] {
        assert!(jwt.subject(wrong, NOW).is_err(), "{wrong}");
    }
}

fn lacks_openssl() -> bool {
    let is_missing = Command::new("openssl").arg("version").output().is_err();
    if is_missing {
        eprintln!("skipped: openssl is not installed");
    }
    is_missing
}

fn openssl(directory: &Path, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut command = Command::new("openssl");
    command.args(arguments).current_dir(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::null()).spawn().expect("openssl is installed");
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{arguments:?}");
    output.stdout
}

/// A private key in `NAME.pem`, and its public one in PEM.
fn pair(directory: &Path, name: &str, kind: &[&str]) -> String {
    let file = format!("{name}.pem");
    openssl(directory, &[&["genpkey", "-out", &file], kind].concat(), b"");
    String::from_utf8(openssl(directory, &["pkey", "-in", &file, "-pubout"], b"")).unwrap()
}

const KINDS: [(&str, &[&str]); 3] = [
    ("EdDSA", &["-algorithm", "ed25519"]),
    ("ES256", &["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]),
    ("RS256", &["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"]),
];

fn signed(directory: &Path, algorithm: &str, key: &str, claims: &str) -> String {
    let signed = format!("{}.{}", encode(&format!(r#"{{"alg":"{algorithm}"}}"#)), encode(claims));
    std::fs::write(directory.join("message"), &signed).unwrap();
    let key = format!("{key}.pem");
    let signature = match algorithm {
        "EdDSA" => openssl(
            directory,
            &["pkeyutl", "-sign", "-inkey", &key, "-rawin", "-in", "message"],
            b"",
        ),
        "ES256" => fixed(&openssl(directory, &["dgst", "-sha256", "-sign", &key, "message"], b"")),
        _ => openssl(directory, &["dgst", "-sha256", "-sign", &key, "message"], b""),
    };
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// The two numbers of a signature in DER, each in 32 bytes.
fn fixed(der: &[u8]) -> Vec<u8> {
    let numbers = Vec::<UintRef<'_>>::from_der(der).unwrap();
    let padded = |bytes: &[u8]| [vec![0; 32 - bytes.len()], bytes.to_vec()].concat();
    numbers.iter().flat_map(|number| padded(number.as_bytes())).collect()
}

#[test]
fn an_old_and_a_new_key_overlap() {
    if lacks_openssl() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let (algorithm, kind) = KINDS[1];
    let [old, new, _] = ["old", "new", "stranger"].map(|name| pair(at, name, kind));
    let jwt = Jwt::new(algorithm, &(old.clone() + &new)).unwrap();
    let is_accepted = |key| jwt.subject(&signed(at, algorithm, key, GOOD), NOW).is_ok();
    assert_eq!(["old", "new", "stranger"].map(is_accepted), [true, true, false]);
    let other_curve =
        pair(at, "other", &["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384"]);
    assert_eq!(Jwt::new(algorithm, &(old + &other_curve)).unwrap_err().code(), "JWT_KEY");

    let two_lines =
        "the first line of a secret of two lines\nand the second line of that same secret";
    let jwt = Jwt::new("HS256", &format!("{SECRET}\r\n\r\n---\r\n{two_lines}")).unwrap();
    let is_accepted =
        |key: &str| jwt.subject(&hashed(r#"{"alg":"HS256"}"#, GOOD, key.as_bytes()), NOW).is_ok();
    assert!(is_accepted(SECRET) && is_accepted(two_lines));
    assert!(!two_lines.lines().any(is_accepted));
    assert!(Jwt::new("HS256", &format!("{SECRET}\n---\nshort")).is_err());
}

/// Signed by another program, and each key only for its own algorithm.
#[test]
fn what_openssl_signed_comes_in_and_no_key_is_taken_for_another() {
    if lacks_openssl() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    for (algorithm, kind) in KINDS {
        let public = pair(at, algorithm, kind);
        pair(at, "stranger", kind);
        let jwt = Jwt::new(algorithm, &public).unwrap();
        let good = signed(at, algorithm, algorithm, GOOD);
        assert_eq!(jwt.subject(&good, NOW).unwrap().name(), "web", "{algorithm}");
        assert!(jwt.subject(&signed(at, algorithm, "stranger", GOOD), NOW).is_err(), "{algorithm}");
        let later = Timestamp(NOW.0 + 60_000_000);
        assert_eq!(jwt.subject(&good, later), Err("this token has expired"));
        // The public key is public: it must not be taken for the secret of a hash.
        let confused = hashed(r#"{"alg":"HS256"}"#, GOOD, public.as_bytes());
        assert!(jwt.subject(&confused, NOW).is_err(), "{algorithm}");
        for (other, _) in KINDS.into_iter().filter(|(other, _)| *other != algorithm) {
            assert_eq!(
                Jwt::new(other, &public).unwrap_err().code(),
                "JWT_KEY",
                "{algorithm} for {other}"
            );
        }
        assert_eq!(
            Jwt::new("HS256", &public).unwrap_err().code(),
            "JWT_KEY",
            "{algorithm} for HS256"
        );
    }
}

#[test]
fn what_is_no_key_is_refused_and_not_repeated() {
    let broken = "-----BEGIN PUBLIC KEY-----\nMCow\n-----END PUBLIC KEY-----\n";
    for (algorithm, key) in
        [("EdDSA", "secret-x"), ("EdDSA", broken), ("HS256", "secret-x"), ("none", SECRET)]
    {
        let error = Jwt::new(algorithm, key).unwrap_err();
        assert!(!format!("{error:?}").contains("secret-x"), "{error:?}");
    }
}
