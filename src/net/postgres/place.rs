//! The server's address and TLS requirements.
//!
//! | `sslmode` | encrypted | certificate checked | name checked |
//! | --- | --- | --- | --- |
//! | not given, this machine | no | | |
//! | not given, another machine | yes | yes | yes |
//! | `disable` | no | | |
//! | `prefer` | if the server can | yes | yes |
//! | `require`, `verify-full` | yes | yes | yes |
//! | `verify-ca` | yes | yes | no |
//!
//! For a local server (Unix socket, localhost, loopback) `prefer` and `require` verify nothing, since no network lies
//! between. `sslrootcert` names a file of certificates to trust instead of the system's. This is stricter than libpq,
//! where `require` encrypts without authenticating the server.
//!
//! Left out: client certificates, service files, and `sslmode=allow`.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::tls::untrusted;
use crate::codes;
use crate::error::{Error, Result};
use crate::net::url;
use crate::net::verification::{Verification, client_config};
use crate::reloading::{self, Reloading, SecretFile};

/// The default timeout.
const LIMIT: Duration = Duration::from_secs(10);

/// A database on a PostgreSQL server, and how long to wait for it.
#[derive(Clone)]
pub struct PostgresPlace {
    config: Config,
    check: Verification,
    roots: Option<PathBuf>,
    limit: Duration,
    /// Set once the URL's file has been read again.
    renewed: Reloading<Option<PostgresPlace>>,
}

impl fmt::Debug for PostgresPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgresPlace({self})")
    }
}

impl fmt::Display for PostgresPlace {
    /// Hosts and database; never user or password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, host) in self.config.get_hosts().iter().enumerate() {
            let comma = if i > 0 { "," } else { "" };
            let port = self.port(i);
            match host {
                Host::Tcp(name) => write!(f, "{comma}{name}:{port}")?,
                #[cfg(unix)]
                Host::Unix(path) => write!(f, "{comma}{}", path.display())?,
            }
        }
        write!(f, "/{}", self.config.get_dbname().unwrap_or(""))
    }
}

fn invalid_url(what: impl fmt::Display) -> Error {
    Error::invalid(
        codes::POSTGRES_URL_INVALID,
        format!("the PostgreSQL URL cannot be read: {what}"),
    )
    .hint("it reads postgres://USER@HOST:PORT/DATABASE?sslmode=verify-full&sslrootcert=FILE")
}

impl PostgresPlace {
    /// Reads a URL.
    pub fn read(url: &str) -> Result<PostgresPlace> {
        let Some((base, parameters)) = split(url) else {
            return Err(invalid_url("it must begin with postgres://"));
        };
        let (mut mode, mut roots, mut rest) = (None, None, Vec::new());
        for parameter in parameters.split('&').filter(|p| !p.is_empty()) {
            match parameter.split_once('=') {
                Some(("sslmode", value)) => mode = Some(value),
                Some(("sslrootcert", value)) => {
                    roots = Some(PathBuf::from(url::decoded(value).map_err(invalid_url)?))
                }
                _ => rest.push(parameter),
            }
        }
        let mark = if rest.is_empty() { "" } else { "?" };
        // The parser's error may contain a part of the password.
        let config = format!("{base}{mark}{}", rest.join("&")).parse::<Config>();
        let mut config = config.map_err(|_| invalid_url("a part of it is not understood"))?;
        if config.get_hosts().is_empty() || config.get_dbname().is_none() {
            return Err(invalid_url("it must name a host and a database"));
        }
        let is_split = |host: &Host| matches!(host, Host::Tcp(name) if name.contains('@'));
        // After `me:p@ss/word@host/db`, errors would name `ss` as the host.
        let has_second_host = base.splitn(3, '@').nth(2).is_some_and(|rest| rest.contains('/'));
        if has_second_host || config.get_hosts().iter().any(is_split) {
            return Err(invalid_url("an @ in a user's name or password is written %40"));
        }
        let (ssl, check) = encryption(mode, config.get_hosts().iter().all(is_here))?;
        config.ssl_mode(ssl);
        if config.get_application_name().is_none() {
            config.application_name("syncline");
        }
        let renewed = Reloading::new(None);
        Ok(PostgresPlace { config, check, roots, limit: LIMIT, renewed }.within(LIMIT))
    }

    /// Follows the file from which the URL was read, if there is one: later connections use its login and TLS settings.
    pub(crate) fn url_file(mut self, file: Option<SecretFile>) -> PostgresPlace {
        let Some(file) = file else { return self };
        let database = self.to_string();
        // These may select another schema.
        let options = self.config.get_options().map(str::to_owned);
        let parse = move |url: &str| {
            let next = PostgresPlace::read(url)?;
            if next.to_string() != database || next.config.get_options() != options.as_deref() {
                return Err(reloading::names_another_database());
            }
            Ok(Some(next))
        };
        self.renewed = self.renewed.watching_secret("the backing database's URL", file, parse);
        self
    }

    /// The place with the newest login.
    pub(super) fn current(&self) -> PostgresPlace {
        match &*self.renewed.get() {
            Some(renewed) => renewed.clone().within(self.limit),
            None => self.clone(),
        }
    }

    /// Nothing waits longer than `limit`, neither here nor in the server's sessions: a takeover may count on
    /// it.
    pub fn within(mut self, limit: Duration) -> PostgresPlace {
        let limit = limit.max(Duration::from_millis(100));
        self.limit = limit;
        keep_alive(&mut self.config, limit);
        self
    }

    /// With the password from elsewhere: a file, or the environment.
    pub fn with_password(mut self, password: &str) -> PostgresPlace {
        self.config.password(password);
        self
    }

    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }

    /// The port of the URL's host with this index.
    pub(super) fn port(&self, index: usize) -> u16 {
        let ports = self.config.get_ports();
        *ports.get(index).or(ports.first()).unwrap_or(&5432)
    }

    /// The URL's parameters.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// The TLS settings for a connection that the driver does not make.
    pub(crate) fn tls_config(&self) -> Result<rustls::ClientConfig> {
        client_config(self.check, self.roots.as_deref()).map_err(untrusted)
    }

    /// The same settings, for the driver.
    pub(super) fn connector(&self) -> Result<MakeRustlsConnect> {
        self.tls_config().map(MakeRustlsConnect::new)
    }

    /// Prefixes a connection error with the address.
    pub(crate) fn not_reached(&self, error: Error) -> Error {
        let message = format!("{self}: {}", error.message());
        Error::new(error.kind(), error.code(), message).hint(error.hint_text()).source(error)
    }
}

fn split(url: &str) -> Option<(&str, &str)> {
    let known = ["postgres://", "postgresql://"].iter().any(|scheme| url.starts_with(scheme));
    known.then(|| url.split_once('?').unwrap_or((url, "")))
}

/// Whether the host is local.
fn is_here(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => url::is_here(name),
        #[cfg(unix)]
        Host::Unix(_) => true,
    }
}

fn encryption(mode: Option<&str>, here: bool) -> Result<(SslMode, Verification)> {
    let check = if here { Verification::Nothing } else { Verification::Name };
    Ok(match mode {
        None if here => (SslMode::Disable, check),
        None => (SslMode::Require, check),
        Some("disable") => (SslMode::Disable, check),
        Some("prefer") => (SslMode::Prefer, check),
        Some("require") => (SslMode::Require, check),
        Some("verify-ca") => (SslMode::Require, Verification::Certificate),
        Some("verify-full") => (SslMode::Require, Verification::Name),
        Some(other) => {
            let known = "disable, prefer, require, verify-ca and verify-full";
            return Err(invalid_url(format_args!("sslmode may be {known}, not {other:?}")));
        }
    })
}

/// Detects a dead peer within the limit.
fn keep_alive(config: &mut Config, limit: Duration) {
    config.connect_timeout(limit).tcp_user_timeout(limit).keepalives(true);
    let second = Duration::from_secs(1);
    config.keepalives_idle(limit.max(second)).keepalives_interval((limit / 4).max(second));
    config.keepalives_retries(3);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str) -> Result<PostgresPlace> {
        PostgresPlace::read(url)
    }

    #[test]
    fn a_server_elsewhere_must_prove_who_it_is() {
        for (url, ssl, check) in [
            ("postgres://u@db.example/x", SslMode::Require, Verification::Name),
            ("postgres://u@db.example/x?sslmode=prefer", SslMode::Prefer, Verification::Name),
            ("postgres://u@db.example/x?sslmode=require", SslMode::Require, Verification::Name),
            (
                "postgres://u@db.example/x?sslmode=verify-ca",
                SslMode::Require,
                Verification::Certificate,
            ),
            ("postgres://u@db.example/x?sslmode=disable", SslMode::Disable, Verification::Name),
            ("postgres://u@127.0.0.1/x", SslMode::Disable, Verification::Nothing),
            ("postgres://u@localhost/x?sslmode=require", SslMode::Require, Verification::Nothing),
            ("postgres://u@[::1]/x?sslmode=verify-full", SslMode::Require, Verification::Name),
            ("postgres://u@localhost,db.example/x", SslMode::Require, Verification::Name),
            ("postgresql://u@%2Frun%2Fpostgresql/x", SslMode::Disable, Verification::Nothing),
        ] {
            let place = read(url).unwrap();
            assert_eq!((place.config.get_ssl_mode(), place.check), (ssl, check), "{url}");
        }
        let place = read("postgres://h.example/x?sslrootcert=%2Fetc%2Fa%20b.pem").unwrap();
        assert_eq!(place.roots, Some(PathBuf::from("/etc/a b.pem")));
    }

    #[test]
    fn nothing_shows_the_password() {
        let place = read("postgres://me:hunter2@db.example:99/x").unwrap();
        assert_eq!(format!("{place} {place:?}"), "db.example:99/x PostgresPlace(db.example:99/x)");
        let place = place.with_password("hunter2");
        assert!(!format!("{place:?}").contains("hunter2"));
        for url in [
            "postgres://me:hunter2@h/x?nonsense=1",
            "postgres://me:hunter2@h:port/x",
            "postgres://me:hunter2@h/x?sslmode=allow",
            "postgres://me:hunter2@h",
            "mysql://me:hunter2@h/x",
            "host=h password=hunter2 dbname=x",
        ] {
            let error = read(url).unwrap_err();
            assert_eq!(error.code(), "POSTGRES_URL_INVALID");
            assert!(!format!("{error:?}").contains("hunter2"), "{url}: {error:?}");
        }
        assert!(read("postgres://me:p@ss@db.example/x").is_err(), "an @ splits the password");
    }
}
