//! Sorts the parameters of a URL: those of libpq, and those that ORMs and other drivers add.
//!
//! A parameter is ignored only if that cannot change where we connect, or how safely. Any other is refused by its name.

use std::path::PathBuf;

use crate::net::url;

/// The driver knows these by libpq's names.
const OF_DRIVER: &str = "user password dbname host hostaddr port options application_name connect_timeout \
    tcp_user_timeout keepalives keepalives_idle keepalives_interval keepalives_retries target_session_attrs \
    channel_binding load_balance_hosts sslnegotiation";
/// Libpq's settings for features that we do not use, and the settings of ORMs for their pools, caches and sessions.
const IGNORED: &str = "client_encoding fallback_application_name krbsrvname gsslib gssdelegation sslcompression sslsni \
    min_protocol_version max_protocol_version \
    pgbouncer connection_limit pool_timeout socket_timeout statement_cache_size prepared_statement_cache_size \
    max_connection_lifetime max_idle_connection_lifetime pool pool_size checkout_timeout reaping_frequency \
    prepared_statements advisory_locks encoding charset serverversion timezone supa uselibpqcompat conn_max_age \
    pool_max_conns pool_min_conns pool_max_conn_lifetime pool_max_conn_idle_time default_query_exec_mode \
    binary_parameters preparethreshold rewritebatchedinserts tcpkeepalive statement_timeout";

#[derive(Default)]
pub(super) struct UrlParameters<'u> {
    pub mode: Option<&'u str>,
    pub roots: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub password_file: Option<PathBuf>,
    pub schema: Option<String>,
    /// As `name=value`, still encoded.
    pub for_driver: Vec<String>,
}

impl<'u> UrlParameters<'u> {
    pub fn read(query: &'u str) -> Result<UrlParameters<'u>, String> {
        let mut read = UrlParameters::default();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            if !read.take(&url::decoded(name)?.to_ascii_lowercase(), value)? {
                return Err(url::refusal(name, query));
            }
        }
        Ok(read)
    }

    /// Whether the URL says which kind of server it wants.
    pub fn chooses_server(&self) -> bool {
        self.for_driver.iter().any(|parameter| parameter.starts_with("target_session_attrs="))
    }

    /// Returns false if the parameter is refused.
    fn take(&mut self, name: &str, value: &'u str) -> Result<bool, &'static str> {
        let path = || url::decoded(value).map(|path| Some(PathBuf::from(path)));
        let mut pass_on = |name: &str, value: &str| self.for_driver.push(format!("{name}={value}"));
        match (name, value) {
            ("sslmode", _) => self.mode = Some(value),
            ("ssl", "true" | "1" | "require") | ("requiressl", "1") => {
                self.mode = self.mode.or(Some("require"))
            }
            ("ssl", "false" | "0") => self.mode = self.mode.or(Some("disable")),
            ("sslrootcert", "system") => self.roots = None,
            ("sslrootcert", _) => self.roots = path()?,
            ("sslcert", _) => self.certificate = path()?,
            ("sslkey", _) => self.key = path()?,
            ("passfile", _) => self.password_file = path()?,
            ("schema" | "currentschema" | "search_path", _) => {
                let schema = url::decoded(value)?;
                if schema.is_empty() || schema.contains(',') {
                    return Err(
                        "schema names one schema; for several, write options=-csearch_path%3DONE,OTHER",
                    );
                }
                self.schema = Some(schema);
            }
            ("applicationname", _) => pass_on("application_name", value),
            ("keepalives_count", _) => pass_on("keepalives_retries", value),
            ("target_session_attrs", "primary") => pass_on(name, "read-write"),
            ("target_session_attrs", "standby") => pass_on(name, "read-only"),
            ("target_session_attrs", "prefer-standby") => pass_on(name, "any"),
            // These ask for no more than we do anyway.
            ("gssencmode", "disable" | "prefer")
            | ("sslaccept", "strict")
            | ("sslcertmode", "allow")
            | ("requiressl", "0")
            | ("ssl_min_protocol_version", "TLSv1" | "TLSv1.1" | "TLSv1.2")
            | ("ssl_max_protocol_version", "TLSv1.3") => {}
            _ if url::is_listed(OF_DRIVER, name) => pass_on(name, value),
            _ => return Ok(url::is_listed(IGNORED, name)),
        }
        Ok(true)
    }
}
