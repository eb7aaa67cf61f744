//! Opens a replication connection: the startup message, and the same password methods as the driver has.

use bytes::{Buf, BytesMut};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{self, SCRAM_SHA_256, SCRAM_SHA_256_PLUS};
use postgres_protocol::message::frontend;
use sha2::{Digest, Sha256, Sha384, Sha512};
use syncline_base::error::Result;
use syncline_base::net::postgres::PostgresPlace;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc5912;

use super::connection::{Connection, login_refused, unexpected};
use super::server::{INSTANCE, Server, other_server};

const ACCEPTED: u32 = 0;
const CLEARTEXT: u32 = 3;
const MD5: u32 = 5;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

/// These follow the settings that all our sessions have, and so override them.
const OWN_SETTINGS: [(&str, &str); 3] = [
    ("replication", "database"),
    // No conversion, because `test_decoding` would not do one.
    ("client_encoding", "SQL_ASCII"),
    // A new slot keeps WAL while it waits for open transactions, and does not notice that its client has died.
    ("lock_timeout", "30min"),
];

/// Connects to the server that the watch's other sessions have reached.
pub(super) fn connect(place: &PostgresPlace, server: &Server) -> Result<Connection> {
    let mut failure = other_server();
    for candidate in Connection::candidates(place) {
        match candidate.and_then(|connection| log_in(connection, place.config(), server)) {
            Ok(connection) => return Ok(connection),
            Err(error) => failure = error,
        }
    }
    Err(place.not_reached(failure))
}

fn log_in(mut connection: Connection, config: &Config, server: &Server) -> Result<Connection> {
    let user = config.get_user().unwrap_or(&server.user);
    let timeout = server.stall_timeout.as_millis().to_string();
    let mut parameters = vec![("user", user), ("wal_sender_timeout", timeout.as_str())];
    // The plugins must print keys as the endpoint's session does.
    parameters.push(("search_path", &server.search_path));
    for (name, value) in server.settings().all().chain(OWN_SETTINGS) {
        parameters.push((name, value));
    }
    parameters.extend(config.get_dbname().map(|name| ("database", name)));
    parameters.extend(config.get_options().map(|options| ("options", options)));
    parameters.extend(config.get_application_name().map(|name| ("application_name", name)));
    connection.send(|out| frontend::startup_message(parameters, out))?;
    authenticate(&mut connection, config, user)?;
    connection.receive(b'Z')?;
    if connection.value(&format!("SELECT {INSTANCE}"))? != server.instance {
        return Err(other_server());
    }
    Ok(connection)
}

fn authenticate(connection: &mut Connection, config: &Config, user: &str) -> Result<()> {
    let (method, data) = next_request(connection)?;
    if method != SASL {
        allow_unbound(config)?;
    }
    if method == ACCEPTED {
        return Ok(());
    }
    let password = config.get_password().ok_or_else(|| login_refused("a password is required"))?;
    match method {
        CLEARTEXT => connection.send(|out| frontend::password_message(password, out))?,
        MD5 => {
            let salt = data.first_chunk().ok_or_else(unexpected)?;
            let hash = md5_hash(user.as_bytes(), password, *salt);
            connection.send(|out| frontend::password_message(hash.as_bytes(), out))?;
        }
        SASL => scram(connection, config, password, &data)?,
        _ => return Err(login_refused("the server's authentication method is not supported")),
    }
    expect_request(connection, ACCEPTED).map(drop)
}

fn scram(
    connection: &mut Connection,
    config: &Config,
    password: &[u8],
    offer: &[u8],
) -> Result<()> {
    let can_bind = offer.split(|byte| *byte == 0).any(|name| name == SCRAM_SHA_256_PLUS.as_bytes());
    let may_bind = config.get_channel_binding() != ChannelBinding::Disable;
    let hash = connection.certificate.as_deref().filter(|_| may_bind).and_then(certificate_hash);
    let (mechanism, binding) = match hash {
        Some(hash) if can_bind => {
            (SCRAM_SHA_256_PLUS, sasl::ChannelBinding::tls_server_end_point(hash))
        }
        Some(_) => (SCRAM_SHA_256, sasl::ChannelBinding::unrequested()),
        None => (SCRAM_SHA_256, sasl::ChannelBinding::unsupported()),
    };
    if mechanism != SCRAM_SHA_256_PLUS {
        allow_unbound(config)?;
    }
    let failed = |error: std::io::Error| login_refused(format!("SCRAM failed: {error}"));
    let mut scram = sasl::ScramSha256::new(password, binding);
    connection.send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out))?;
    scram.update(&expect_request(connection, SASL_CONTINUE)?).map_err(failed)?;
    connection.send(|out| frontend::sasl_response(scram.message(), out))?;
    scram.finish(&expect_request(connection, SASL_FINAL)?).map_err(failed)
}

fn allow_unbound(config: &Config) -> Result<()> {
    if config.get_channel_binding() == ChannelBinding::Require {
        return Err(login_refused("the server did not use channel binding"));
    }
    Ok(())
}

/// The binding `tls-server-end-point` of RFC 5929.
fn certificate_hash(der: &[u8]) -> Option<Vec<u8>> {
    Some(match Certificate::from_der(der).ok()?.signature_algorithm().oid {
        rfc5912::SHA_1_WITH_RSA_ENCRYPTION
        | rfc5912::SHA_256_WITH_RSA_ENCRYPTION
        | rfc5912::ECDSA_WITH_SHA_256 => Sha256::digest(der).to_vec(),
        rfc5912::SHA_384_WITH_RSA_ENCRYPTION | rfc5912::ECDSA_WITH_SHA_384 => {
            Sha384::digest(der).to_vec()
        }
        rfc5912::SHA_512_WITH_RSA_ENCRYPTION => Sha512::digest(der).to_vec(),
        _ => return None,
    })
}

fn next_request(connection: &mut Connection) -> Result<(u32, BytesMut)> {
    let mut body = connection.receive(b'R')?;
    let request = body.try_get_u32().map_err(|_| unexpected())?;
    Ok((request, body))
}

fn expect_request(connection: &mut Connection, expected: u32) -> Result<BytesMut> {
    let (request, data) = next_request(connection)?;
    if request == expected { Ok(data) } else { Err(unexpected()) }
}
