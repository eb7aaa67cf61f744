//! The URL of a broker: `SCHEME://[USER[:PASSWORD]@]HOST[,HOST…][/PREFIX][?NAME=VALUE&…]`.

use std::collections::BTreeMap;
use std::fmt;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{Address, decoded};

const DEFAULT_PREFIX: &str = "syncline";

#[derive(Clone)]
pub(super) struct BrokerAddress {
    scheme: String,
    pub user: Option<String>,
    pub password: Option<String>,
    pub hosts: Vec<String>,
    /// The first word of each topic's name.
    pub prefix: String,
    parameters: BTreeMap<String, String>,
}

pub(super) fn invalid(why: impl fmt::Display) -> Error {
    Error::invalid(codes::QUEUE_URL_INVALID, format!("this is not the address of a queue: {why}"))
        .hint("write http(s)://NODE, nats://HOST:4222, kafka://HOST:9092 or sqs://REGION/PREFIX")
}

pub(super) fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '-' || c == '_'
}

fn decode(text: &str) -> Result<String> {
    decoded(text).map_err(invalid)
}

/// A name that is not `known` is refused: a mistyped `tls` must not give a connection without it.
fn parse_parameters(query: &str, known: &[&str]) -> Result<BTreeMap<String, String>> {
    let mut parameters = BTreeMap::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let Some((name, value)) = pair.split_once('=').filter(|(name, _)| known.contains(name))
        else {
            return Err(invalid(format_args!("its parameters are {}", known.join(", "))));
        };
        if name == "tls" && value.parse::<bool>().is_err() {
            return Err(invalid("tls is true or false"));
        }
        parameters.insert(name.to_owned(), decode(value)?);
    }
    if parameters.contains_key("key") && !parameters.contains_key("cert") {
        return Err(invalid("key=FILE needs cert=FILE"));
    }
    Ok(parameters)
}

impl BrokerAddress {
    /// Errors repeat no part of the URL, which may hold a password anywhere.
    pub fn parse(url: &str, known: &[&str]) -> Result<BrokerAddress> {
        let Address { scheme, user, password, hosts, path, query, .. } = Address::new(url);
        let scheme = scheme.ok_or_else(|| invalid("it has no scheme"))?;
        let hosts: Vec<String> = hosts.split(',').map(str::to_owned).collect();
        let mut prefix = path.trim_end_matches('/');
        if prefix.is_empty() {
            prefix = DEFAULT_PREFIX;
        }
        if hosts.iter().any(String::is_empty) || !prefix.chars().all(is_plain) {
            return Err(invalid(
                "it needs a host, and its path may have only letters, digits, `_` and `-`",
            ));
        }

        let parameters = parse_parameters(query, known)?;

        // A login of one word is the user, on either side of the colon.
        let mut words = [user, password].into_iter().filter(|word| !word.is_empty());
        let user = words.next().map(decode).transpose()?;
        let password = words.next().map(decode).transpose()?;
        Ok(BrokerAddress {
            scheme: scheme.into(),
            user,
            password,
            hosts,
            prefix: prefix.into(),
            parameters,
        })
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    /// The TLS configuration, if a parameter asks for TLS. Its files are read at each call.
    #[cfg(any(feature = "kafka", feature = "nats"))]
    pub fn tls(&self) -> Result<Option<rustls::ClientConfig>, String> {
        let ca = self.parameter("ca");
        let cert = self.parameter("cert");
        if ca.is_none() && cert.is_none() && self.parameter("tls") != Some("true") {
            return Ok(None);
        }
        let trusting = syncline_base::net::Peers::new(None, ca.map(Into::into)).tls()?;
        let mut config = (*trusting).clone();
        if let Some(cert) = cert {
            let key = self.parameter("key").unwrap_or(cert);
            syncline_base::net::present_certificate(&mut config, cert.as_ref(), key.as_ref())?;
        }
        Ok(Some(config))
    }
}

impl fmt::Display for BrokerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.scheme, self.hosts.join(","), self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        let address =
            BrokerAddress::parse("nats://me:s%40/:t@a:1,b:2/eu/?tls=true", &["tls"]).unwrap();
        assert_eq!(
            (address.user.as_deref(), address.password.as_deref()),
            (Some("me"), Some("s@/:t"))
        );
        assert_eq!(address.to_string(), "nats://a:1,b:2/eu");
        assert_eq!(address.parameter("tls"), Some("true"));
        for url in [
            "nats://",
            "nats://a/secret.x",
            "nats://a?secret=1",
            "nats://a?tls=secret",
            "nats://me:secret?@a",
        ] {
            let error = BrokerAddress::parse(url, &["tls"]).err().expect(url);
            assert!(!error.to_string().contains("secret"), "{error}");
        }
    }

    /// The last word begins the names of streams, topics and queues.
    #[test]
    fn a_broker_keeps_its_spelling() {
        for (text, spelling) in [
            ("nats://token@h", "nats://h/syncline"),
            ("kafka://u:p@/:#%25@[::1]:1,B:2/Eu_1//", "kafka://[::1]:1,B:2/Eu_1"),
            ("sqs://eu-west-1/?endpoint=http://h:1/a@b", "sqs://eu-west-1/syncline"),
        ] {
            assert_eq!(BrokerAddress::parse(text, &["endpoint"]).unwrap().to_string(), spelling);
        }
    }
}
