//! The server's address and TLS requirements.
//!
//! | `sslmode` | encrypted | certificate checked | name checked |
//! | --- | --- | --- | --- |
//! | not given, this machine | no | | |
//! | not given, another machine | yes | yes | yes |
//! | `disable` | no | | |
//! | `prefer`, `allow` | if the server can | yes | yes |
//! | `require`, `verify-full` | yes | yes | yes |
//! | `verify-ca` | yes | yes | no |
//!
//! For a local server (Unix socket, localhost, loopback) `prefer` and `require` verify nothing, since no network lies
//! between. `sslrootcert` names a file of certificates to trust instead of the system's. This is stricter than libpq,
//! where `require` encrypts without authenticating the server.
//!
//! Libpq's variables supply only the password and the certificates that the URL lacks. They never choose the server, the
//! database, the user or the TLS mode.
//!
//! Left out: service files, and encrypted keys.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::Once;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::parameters::UrlParameters;
use super::password_file;
use super::tls::untrusted;
use crate::codes;
use crate::error::{Error, Result};
use crate::net::verification::{Verification, client_config};
use crate::net::{Address, present_certificate, url};
use crate::reloading::{self, Reloading, SecretFile};

/// The default timeout.
const LIMIT: Duration = Duration::from_secs(10);

/// A database on a PostgreSQL server, and how long to wait for it.
#[derive(Clone)]
pub struct PostgresPlace {
    config: Config,
    check: Verification,
    roots: Option<PathBuf>,
    /// The files of the client's certificate and of its key.
    identity: Option<(PathBuf, PathBuf)>,
    schema: Option<String>,
    limit: Duration,
    /// The URL's `connect_timeout`.
    connect_timeout: Option<Duration>,
    /// How often a session of this place, or of a clone, has found the server silent.
    pub(super) silences: Arc<AtomicU64>,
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
        write!(f, "/{}", self.config.get_dbname().unwrap_or(""))?;
        self.schema.iter().try_for_each(|schema| write!(f, "?schema={schema}"))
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
        let address @ Address { base, query, .. } = Address::new(url);
        if !address.is_postgres() {
            return Err(invalid_url("it must begin with postgres://"));
        }
        let parameters = UrlParameters::read(query).map_err(invalid_url)?;
        let for_parser = format!("postgres://{}", Address::new(base).rest);
        let mut config = driver_config(&for_parser, &parameters.for_driver)?;
        if config.get_hosts().is_empty() || config.get_dbname().is_none() {
            return Err(invalid_url("it must name a host and a database"));
        }
        let is_split = |host: &Host| matches!(host, Host::Tcp(name) if name.contains('@'));
        // After `me:p@ss/word@host/db`, errors would name `ss` as the host.
        let has_second_host = base.splitn(3, '@').nth(2).is_some_and(|rest| rest.contains('/'));
        if has_second_host || config.get_hosts().iter().any(is_split) {
            return Err(invalid_url("an @ in a user's name or password is written %40"));
        }
        // With `hostaddr`, the host is only a name.
        let is_local = config.get_hosts().iter().all(is_here)
            && config.get_hostaddrs().iter().all(|address| address.is_loopback());
        let (ssl, check) = encryption(parameters.mode, is_local)?;
        config.ssl_mode(ssl);
        // Libpq would take the first server that answers, and that may be a standby with outdated rows.
        if config.get_hosts().len() > 1 && !parameters.chooses_server() {
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        }
        if config.get_application_name().is_none() {
            config.application_name("syncline");
        }
        let identity = match (parameters.certificate, parameters.key) {
            (None, None) => None,
            (certificate, key) => {
                let certificate = certificate.or_else(|| variable("PGSSLCERT"));
                let both = certificate.zip(key.or_else(|| variable("PGSSLKEY")));
                Some(both.ok_or_else(|| invalid_url("sslcert and sslkey must be given together"))?)
            }
        };
        let mut place = PostgresPlace {
            connect_timeout: config.get_connect_timeout().copied(),
            config,
            check,
            roots: parameters.roots,
            identity,
            schema: parameters.schema,
            limit: LIMIT,
            silences: Arc::default(),
            renewed: Reloading::new(None),
        };
        if place.config.get_password().is_none()
            && let Some(password) = place.stored_password(parameters.password_file)
        {
            place.config.password(password);
        }
        Ok(place.within(LIMIT))
    }

    /// The password in `PGPASSWORD`, or else the one for the first host in a password file.
    fn stored_password(&self, file: Option<PathBuf>) -> Option<String> {
        if let Some(password) = std::env::var("PGPASSWORD").ok().filter(|it| !it.is_empty()) {
            return Some(password);
        }
        let file = file
            .or_else(|| variable("PGPASSFILE"))
            .or_else(|| Some(variable("HOME")?.join(".pgpass")))?;
        let host = match &self.config.get_hosts()[0] {
            Host::Tcp(name) => name,
            Host::Unix(_) => "localhost",
        };
        let user =
            self.config.get_user().map(str::to_owned).or_else(|| std::env::var("USER").ok())?;
        password_file::look_up(
            &file,
            [host, &self.port(0).to_string(), self.config.get_dbname()?, &user],
        )
    }

    /// Follows the file from which the URL was read, if there is one: later connections use its login and TLS settings.
    #[doc(hidden)]
    pub fn url_file(mut self, file: Option<SecretFile>) -> PostgresPlace {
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

    /// Sets how long we wait for a silent server, and how long the server waits for a silent writer.
    pub fn within(mut self, limit: Duration) -> PostgresPlace {
        let limit = limit.max(Duration::from_millis(100));
        self.limit = limit;
        keep_alive(&mut self.config, limit);
        self.config.connect_timeout(self.connect_timeout.unwrap_or(limit));
        self
    }

    #[doc(hidden)]
    pub fn limit(&self) -> Duration {
        self.limit
    }

    /// The time for the login at one address.
    #[doc(hidden)]
    pub fn connect_limit(&self) -> Duration {
        self.connect_timeout.unwrap_or(self.limit)
    }

    /// The time for all hosts. As in libpq, each host gets the URL's `connect_timeout`.
    pub(super) fn time_to_connect(&self) -> Duration {
        let hosts = self.config.get_hosts().len() as u32;
        self.connect_timeout.map_or(self.limit, |each| each.saturating_mul(hosts))
    }

    /// The schema that takes the place of `search_path`, if the URL names one.
    #[doc(hidden)]
    pub fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// The port of the URL's host with this index.
    pub(super) fn port(&self, index: usize) -> u16 {
        let ports = self.config.get_ports();
        *ports.get(index).or(ports.first()).unwrap_or(&5432)
    }

    /// The URL's parameters.
    #[doc(hidden)]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The TLS settings for a connection that the driver does not make.
    #[doc(hidden)]
    pub fn tls_config(&self) -> Result<rustls::ClientConfig> {
        // A variable that is meant for other programs must not break a URL that works without it.
        let also_trusted = variable("PGSSLROOTCERT").filter(|_| self.roots.is_none());
        let mut config = client_config(self.check, self.roots.as_deref(), also_trusted.as_deref())
            .map_err(untrusted)?;
        if let Some((certificate, key)) = &self.identity {
            present_certificate(&mut config, certificate, key)
                .map_err(|why| invalid_url(format_args!("sslcert or sslkey: {why}")))?;
        } else if let Some((certificate, key)) = variable("PGSSLCERT").zip(variable("PGSSLKEY"))
            && let Err(why) = present_certificate(&mut config, &certificate, &key)
        {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| tracing::warn!("PGSSLCERT and PGSSLKEY are ignored: {why}"));
        }
        Ok(config)
    }

    /// The same settings, for the driver.
    pub(super) fn connector(&self) -> Result<MakeRustlsConnect> {
        self.tls_config().map(MakeRustlsConnect::new)
    }

    /// Prefixes a connection error with the address.
    #[doc(hidden)]
    pub fn not_reached(&self, error: Error) -> Error {
        let message = format!("{self}: {}", error.message());
        Error::new(error.kind(), error.code(), message).hint(error.hint_text()).source(error)
    }
}

/// The path in an environment variable.
fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// The parser's own error may contain a part of the password, so this finds the parameter that it refuses.
fn driver_config(base: &str, parameters: &[String]) -> Result<Config> {
    let mark = if parameters.is_empty() { "" } else { "?" };
    let query = parameters.join("&");
    format!("{base}{mark}{query}").parse().map_err(|_| {
        let refused =
            parameters.iter().find(|it| format!("postgres://?{it}").parse::<Config>().is_err());
        match refused.and_then(|parameter| parameter.split_once('=')) {
            Some((name, _)) => invalid_url(url::refusal(name, &query)),
            None => invalid_url("a part of it is not understood"),
        }
    })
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
        Some("prefer" | "allow") => (SslMode::Prefer, check),
        Some("require") => (SslMode::Require, check),
        Some("verify-ca") => (SslMode::Require, Verification::Certificate),
        Some("verify-full") => (SslMode::Require, Verification::Name),
        Some(other) => {
            let known = "disable, allow, prefer, require, verify-ca and verify-full";
            return Err(invalid_url(format_args!("sslmode may be {known}, not {other:?}")));
        }
    })
}

/// Detects a dead peer of an idle connection. `tcp_user_timeout` would also end a connection whose server is too busy
/// with one statement to read the next.
fn keep_alive(config: &mut Config, limit: Duration) {
    config.keepalives(true);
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
            ("postgres://u@localhost/x?hostaddr=10.0.0.1", SslMode::Require, Verification::Name),
            ("postgresql://u@%2Frun%2Fpostgresql/x", SslMode::Disable, Verification::Nothing),
        ] {
            let place = read(url).unwrap();
            assert_eq!((place.config.get_ssl_mode(), place.check), (ssl, check), "{url}");
        }
        let place = read("postgres://h.example/x?sslrootcert=%2Fetc%2Fa%20b.pem").unwrap();
        assert_eq!(place.roots, Some(PathBuf::from("/etc/a b.pem")));
    }

    #[test]
    fn several_hosts_mean_the_primary_unless_the_url_says_otherwise() {
        for (url, wanted) in [
            ("postgres://a/d", TargetSessionAttrs::Any),
            ("postgres://a,b/d", TargetSessionAttrs::ReadWrite),
            ("postgres://a/d?host=b", TargetSessionAttrs::ReadWrite),
            ("postgres://a,b/d?target_session_attrs=any", TargetSessionAttrs::Any),
            ("postgres://a,b/d?target_session_attrs=standby", TargetSessionAttrs::ReadOnly),
        ] {
            assert_eq!(read(url).unwrap().config.get_target_session_attrs(), wanted, "{url}");
        }
    }

    #[test]
    fn parameters_are_taken_ignored_or_refused_by_name() {
        let pasted = "schema=App&pgbouncer=true&connection_limit=1&connect_timeout=3&keepalives_count=2\
            &client_encoding=utf8&gssencmode=disable&sslrootcert=system&target_session_attrs=primary";
        let place = read(&format!("postgres://u@one.example,two.example/x?{pasted}")).unwrap();
        assert_eq!((place.schema(), place.connect_limit().as_secs()), (Some("App"), 3));
        assert_eq!((place.time_to_connect().as_secs(), place.limit()), (6, LIMIT));
        for refused in [
            "service=db",
            "gssencmode=require",
            "sslcrl=a.pem",
            "sslpassword=hunter2",
            "connect_timeout=x",
        ] {
            let error = read(&format!("postgres://u@db.example/x?{refused}")).unwrap_err();
            let (name, _) = refused.split_once('=').unwrap();
            assert!(
                error.message().contains(name) && !error.message().contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn nothing_shows_the_password() {
        let place = read("postgres://me:hunter2@db.example:99/x").unwrap();
        assert_eq!(format!("{place} {place:?}"), "db.example:99/x PostgresPlace(db.example:99/x)");
        for url in [
            "postgres://me:hunter2@h/x?nonsense=1",
            "postgres://me:hunter2@h:port/x",
            "postgres://me:hunter2@h/x?sslmode=always",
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

    /// Its hash identifies a sync's state, which names its slot, and its source.
    #[test]
    fn a_place_keeps_its_hashed_spelling() {
        for (text, spelling) in [
            ("postgres://u:p%40%2F%3F@h/d", "h:5432/d"),
            ("postgresql://u:p:/#@H.example:6/d?sslmode=disable", "H.example:6/d"),
            ("postgres://u@[::1]:6/d", "::1:6/d"),
            ("postgres://a:1,b/d", "a:1,b:5432/d"),
            ("postgres://u@%2Frun%2Fpg/d", "/run/pg/d"),
            ("postgres:///d?host=/run/pg", "/run/pg/d"),
            ("postgres://h/a%20b?schema=App&password=p%40", "h:5432/a b?schema=App"),
        ] {
            assert_eq!(read(text).unwrap().to_string(), spelling);
        }
    }
}
