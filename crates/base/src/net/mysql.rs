//! The address and TLS requirements of a MySQL or MariaDB server.
//!
//! | `sslmode` | encrypted | certificate and name checked |
//! | --- | --- | --- |
//! | not given, this machine | no | |
//! | not given, another machine | yes | yes |
//! | `disable` | no | |
//! | `no-verify` | yes | no |
//! | `require` | yes | yes, but on this machine |
//! | `verify-ca` | yes | the certificate, against `sslrootcert` alone |
//! | `verify-full` | yes | yes |
//!
//! The words are those of PostgreSQL's URLs. `sslrootcert` names a file of certificates to trust besides those
//! that the driver brings. MySQL's own words, such as `ssl-mode=VERIFY_CA&ssl-ca=FILE`, mean the same.
//! Since 11.4, MariaDB makes a new certificate in memory at each start, which only `no-verify` can accept.
//!
//! `MYSQL_PWD` supplies a password that the URL lacks.
//!
//! Left out: Unix sockets, and TLS that is used only if the server offers it.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::FutureExt;
use mysql_async::{ClientIdentity, Conn, Opts, OptsBuilder, ServerError, SslOpts, UrlError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use super::verification::{Verification, client_config, config_trusting};
use super::{Address, present_certificate, run_blocking, url};
use crate::codes;
use crate::error::{Error, Result};

const LIMIT: Duration = Duration::from_secs(10);
/// Idle time before a TCP keepalive probe.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The largest packet that the driver takes. The server's own limit concerns what it is sent: rows may be larger.
const PACKET: usize = 1 << 30;
/// The server's error for a wrong user or password. A locked account has other codes.
const ACCESS_DENIED: u16 = 1045;

/// The driver skips the check of the name by looking for this word in the error's text. Today that text has the expected
/// name in place of the word, so we expect the word as the name. If the driver changes, `verify-ca` fails safely.
const ANY_NAME: &str = "NotValidForName";
/// The settings of ORMs and other drivers for their pools, caches and sessions, in lower case and without `-` or `_`.
const IGNORED: &str = "charset characterencoding encoding collation useunicode parsetime loc timezone servertimezone \
    serverversion connectionlimit pooltimeout sockettimeout statementcachesize pool poolsize reconnect autoreconnect \
    multistatements interpolateparams allowpublickeyretrieval rewritebatchedstatements cacheprepstmts \
    zerodatetimebehavior readtimeout writetimeout";

/// A database on a server.
#[derive(Clone)]
pub struct MysqlPlace {
    options: Opts,
    /// The files of the client's certificate and of its key.
    identity: Option<(PathBuf, PathBuf)>,
    limit: Duration,
}

#[derive(Default)]
struct UrlParameters {
    mode: Option<String>,
    roots: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    connect_timeout: Option<Duration>,
}

impl UrlParameters {
    fn read(query: &str) -> Result<UrlParameters> {
        let mut read = UrlParameters::default();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let refused = || invalid_url(url::refusal(name, query));
            let path =
                || url::decoded(value).map(|path| Some(PathBuf::from(path))).map_err(invalid_url);
            match (&*name.to_ascii_lowercase().replace(['-', '_'], ""), value) {
                ("sslmode", _) => read.mode = Some(value.to_ascii_lowercase().replace('_', "-")),
                ("ssl" | "tls" | "usessl", "true") => _ = read.mode.get_or_insert("require".into()),
                ("ssl" | "tls" | "usessl", "false") => {
                    _ = read.mode.get_or_insert("disable".into())
                }
                ("sslrootcert" | "sslca", _) => read.roots = path()?,
                ("sslcert", _) => read.certificate = path()?,
                ("sslkey", _) => read.key = path()?,
                ("connecttimeout", _) => {
                    // Connector/J's `connectTimeout` counts milliseconds.
                    let unit = if name == "connectTimeout" {
                        Duration::from_millis
                    } else {
                        Duration::from_secs
                    };
                    let count = value.parse::<u32>().map_err(|_| refused())?;
                    read.connect_timeout = (count > 0).then(|| unit(count.into()));
                }
                ("tls", "skip-verify") | ("sslaccept", "accept_invalid_certs") => {
                    _ = read.mode.get_or_insert("no-verify".into())
                }
                ("sslaccept", "strict") => {}
                (other, _) if url::is_listed(IGNORED, other) => {}
                _ => return Err(refused()),
            }
        }
        Ok(read)
    }
}

impl fmt::Debug for MysqlPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MysqlPlace({self})")
    }
}

impl fmt::Display for MysqlPlace {
    /// Host and database; never user or password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, port) = (self.options.ip_or_hostname(), self.options.tcp_port());
        write!(f, "{host}:{port}/{}", self.options.db_name().unwrap_or_default())
    }
}

fn invalid_url(what: impl fmt::Display) -> Error {
    Error::invalid(codes::MYSQL_URL_INVALID, format!("the MySQL URL cannot be read: {what}")).hint(
        "it reads mysql://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=verify-full&sslrootcert=FILE",
    )
}

impl MysqlPlace {
    /// Reads a URL.
    pub fn read(url: &str) -> Result<MysqlPlace> {
        let address = Address::new(url);
        if !address.is_mysql() {
            return Err(invalid_url("it must begin with mysql:// or mariadb://"));
        }
        if address.login.is_some_and(|login| login.contains('@')) {
            return Err(invalid_url("an @ in a user's name or password is written %40"));
        }
        let UrlParameters { mode, roots, certificate, key, connect_timeout } =
            UrlParameters::read(address.query)?;
        if certificate.is_some() != key.is_some() {
            return Err(invalid_url("sslcert and sslkey must be given together"));
        }
        let identity = certificate.zip(key);
        let for_parser = format!("mysql://{}", Address::new(address.base).rest);
        let options = Opts::from_url(&for_parser).map_err(|error| match error {
            // The parser's other errors may contain a part of the password.
            UrlError::Invalid => invalid_url("it must name a host and a database"),
            _ => invalid_url("a part of it is not understood"),
        })?;
        if options.db_name().is_none_or(str::is_empty) || options.ip_or_hostname().is_empty() {
            return Err(invalid_url("it must name a host and a database"));
        }
        let for_driver = identity
            .clone()
            .map(|(certificate, key)| ClientIdentity::new(certificate.into(), key.into()));
        let tls = encryption(mode.as_deref(), url::is_here(options.ip_or_hostname()), roots)?
            .map(|tls| tls.with_client_identity(for_driver));
        let password =
            options.pass().map(str::to_owned).or_else(|| std::env::var("MYSQL_PWD").ok());
        let options = OptsBuilder::from_opts(options)
            .pass(password)
            .ssl_opts(tls)
            .prefer_socket(false)
            .client_found_rows(true)
            .max_allowed_packet(Some(PACKET))
            .tcp_keepalive(Some(KEEP_ALIVE));
        Ok(MysqlPlace {
            options: options.into(),
            identity,
            limit: connect_timeout.unwrap_or(LIMIT),
        })
    }

    pub fn limit(&self) -> Duration {
        self.limit
    }

    pub fn options(&self) -> &Opts {
        &self.options
    }

    /// The driver's TLS rules, for a connection that does not use the driver. `None` means no encryption.
    pub fn tls_config(&self) -> std::io::Result<Option<ClientConfig>> {
        let Some(tls) = self.options.ssl_opts() else { return Ok(None) };
        let mut config = server_checks(tls)?;
        if let Some((certificate, key)) = &self.identity {
            present_certificate(&mut config, certificate, key).map_err(std::io::Error::other)?;
        }
        Ok(Some(config))
    }

    /// Logs in, and retries once if the server rejects the password.
    ///
    /// MariaDB's `ed25519` sends 32 random bytes to sign, and `mysql_common` 0.37 strips the last one if it is zero. So
    /// the server rejects one correct login in 256, with the same error as for a wrong password. The driver reveals
    /// neither the plugin nor the server's version after a failure. A second retry would let one mistyped password
    /// lock an account that allows three failures.
    pub async fn connect(&self) -> mysql_async::Result<Conn> {
        let has_password = self.options.pass().is_some_and(|password| !password.is_empty());
        match self.log_in().await {
            Err(mysql_async::Error::Server(error))
                if error.code == ACCESS_DENIED && has_password =>
            {
                self.log_in().await
            }
            result => result,
        }
    }

    /// With MariaDB's `parsec`, the driver panics if it has stripped a zero byte, or if there is no password. A panic
    /// counts as a rejected login, so that the first case is retried and the second is reported.
    async fn log_in(&self) -> mysql_async::Result<Conn> {
        let login = AssertUnwindSafe(Conn::new(self.options.clone())).catch_unwind();
        login.await.unwrap_or_else(|_| {
            Err(mysql_async::Error::Server(ServerError {
                code: ACCESS_DENIED,
                message: "the client could not answer the server's password challenge".into(),
                state: "28000".into(),
            }))
        })
    }
}

fn server_checks(tls: &SslOpts) -> std::io::Result<ClientConfig> {
    if tls.accept_invalid_certs() {
        return client_config(Verification::Nothing, None, None).map_err(std::io::Error::other);
    }
    let mut roots = RootCertStore::empty();
    if !tls.disable_built_in_roots() {
        roots.roots = webpki_roots::TLS_SERVER_ROOTS.to_vec();
    }
    for file in tls.root_certs() {
        let bytes = run_blocking(file.read())?;
        // The file is either PEM or DER.
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&bytes).flatten());
        roots.add_parsable_certificates([CertificateDer::from(&*bytes)]);
    }
    let check =
        if tls.skip_domain_validation() { Verification::Certificate } else { Verification::Name };
    config_trusting(check, Some(roots)).map_err(std::io::Error::other)
}

fn encryption(mode: Option<&str>, here: bool, roots: Option<PathBuf>) -> Result<Option<SslOpts>> {
    let has_roots = roots.is_some();
    let checked = SslOpts::default().with_root_certs(roots.into_iter().map(Into::into).collect());
    Ok(match mode {
        None | Some("prefer" | "preferred") if here => None,
        Some("disable" | "disabled") => None,
        Some("no-verify") if has_roots => {
            return Err(invalid_url("sslmode=no-verify would ignore sslrootcert"));
        }
        Some("no-verify") => Some(checked.with_danger_accept_invalid_certs(true)),
        Some("require" | "required") if here => {
            Some(checked.with_danger_accept_invalid_certs(true))
        }
        None
        | Some(
            "prefer" | "preferred" | "require" | "required" | "verify-full" | "verify-identity",
        ) => Some(checked),
        // Without the name, any certificate of a public CA would pass.
        Some("verify-ca") if !has_roots => {
            return Err(invalid_url(
                "sslmode=verify-ca needs sslrootcert, such as the ca.pem in the server's data directory",
            ));
        }
        Some("verify-ca") => Some(
            checked
                .with_disable_built_in_roots(true)
                .with_danger_skip_domain_validation(true)
                .with_danger_tls_hostname_override(Some(ANY_NAME)),
        ),
        Some(other) => {
            let known = "disable, no-verify, require, verify-ca and verify-full";
            return Err(invalid_url(format_args!("sslmode may be {known}, not {other:?}")));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    /// Sends a packet, and returns the client's reply.
    async fn exchange(client: &mut TcpStream, sequence: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
        let body = parts.concat();
        client.write_all(&[body.len() as u8, 0, 0, sequence]).await.ok()?;
        client.write_all(&body).await.ok()?;
        let length = client.read_u32_le().await.ok()? & 0xff_ffff;
        let mut reply = vec![0; length as usize];
        client.read_exact(&mut reply).await.ok()?;
        Some(reply)
    }

    /// Acts as a server that asks one client for a `parsec` login. Returns whether the client signed the nonce.
    async fn challenge(listener: &TcpListener, nonce: [u8; 32]) -> bool {
        let client = &mut listener.accept().await.unwrap().0;
        let greeting: [&[u8]; 4] = [
            b"\x0a11.8.0-MariaDB\0\x01\0\0\0abcdefgh\0", // version, connection id, start of a nonce
            b"\x08\x82\x2d\x02\0\x08\0\x15", // capabilities, collation, status, length of that nonce
            &[0; 10],
            b"ijklmnopqrst\0mysql_native_password\0",
        ];
        exchange(client, 0, &greeting).await.unwrap();
        exchange(client, 2, &[b"\xfeparsec\0", &nonce]).await.unwrap();
        let salt = [7; 18];
        exchange(client, 4, &[b"\x01P\0", &salt]).await.is_some_and(|reply| reply.len() == 96)
    }

    #[tokio::test]
    async fn a_parsec_nonce_that_ends_with_zero_is_retried() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("mysql://me:secret@{}/x", listener.local_addr().unwrap());
        let place = MysqlPlace::read(&url).unwrap();
        let server =
            async { [challenge(&listener, [0; 32]).await, challenge(&listener, [1; 32]).await] };
        let (_, signed) = tokio::join!(place.connect(), tokio::time::timeout(9 * LIMIT, server));
        assert_eq!(signed.unwrap(), [false, true]);
    }

    #[test]
    fn a_server_elsewhere_must_prove_who_it_is() {
        for (url, encrypted, checked) in [
            ("mysql://u@db.example/x", true, true),
            ("mariadb://u@db.example/x?sslmode=require", true, true),
            ("mysql://u@db.example/x?sslmode=disable", false, false),
            ("mysql2://u@db.example/x?sslmode=no-verify", true, false),
            ("mysql+pymysql://u@db.example/x?tls=skip-verify", true, false),
            ("mysql://u@127.0.0.1/x", false, false),
            ("mysql://u@[::1]/x?sslmode=verify-full", true, true),
            ("mysql://u@localhost/x?sslmode=require", true, false),
        ] {
            let place = MysqlPlace::read(url).unwrap();
            let tls = place.options.ssl_opts();
            assert_eq!(tls.is_some(), encrypted, "{url}");
            assert_eq!(tls.is_some_and(|tls| !tls.accept_invalid_certs()), checked, "{url}");
        }
    }

    #[test]
    fn nothing_shows_the_password() {
        let place = MysqlPlace::read("mariadb://me:hunter2@db.example:99/x").unwrap();
        assert_eq!(format!("{place} {place:?}"), "db.example:99/x MysqlPlace(db.example:99/x)");
        for url in [
            "mysql://me:hunter2@h/x?nonsense=hunter2",
            "mysql://me:hunter2@h:port/x",
            "mysql://me:hunter2@h/x?sslmode=allow",
            "mysql://me:hunter2@h",
            "mysql://me:hunter2@h@h/x",
            "mysql:///x",
            "postgres://me:hunter2@h/x",
        ] {
            let error = MysqlPlace::read(url).unwrap_err();
            assert_eq!(error.code(), "MYSQL_URL_INVALID", "{url}");
            assert!(!format!("{error:?}").contains("hunter2"), "{url}: {error:?}");
        }
    }

    /// Its hash identifies a sync's state and its source.
    #[test]
    fn a_place_keeps_its_hashed_spelling() {
        for (text, spelling) in [
            ("mysql://u:p%40%2F:@h/d", "h:3306/d"),
            ("mariadb://u@H.example:7/a%20b?sslmode=disable", "H.example:7/a b"),
            ("mysql://u@[::1]:7/d", "[::1]:7/d"),
        ] {
            assert_eq!(MysqlPlace::read(text).unwrap().to_string(), spelling);
        }
    }
}
