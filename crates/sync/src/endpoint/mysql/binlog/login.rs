//! Logs in with the same methods and TLS rules as the driver. The driver's library does the cryptography.

use mysql_async::DriverError;
use mysql_async::consts::CapabilityFlags;
use mysql_common::packets::AuthPlugin;
use syncline_base::net::mysql::MysqlPlace;

use super::input::Input;
use super::packets::{OK, Packets, unexpected};

const MORE_DATA: u8 = 1;
const SWITCH_METHOD: u8 = 0xfe;
const REQUEST_PUBLIC_KEY: u8 = 2;
const PASSWORD_CACHED: u8 = 3;
const PASSWORD_NEEDED: u8 = 4;
const UTF8MB4: u8 = 45;
const NONCE_BYTES: usize = 20;
const MAX_PACKET_BYTES: u32 = 1 << 30;

pub(super) fn log_in(place: &MysqlPlace) -> mysql_async::Result<Packets> {
    let options = place.options();
    let host = options.ip_or_hostname().trim_matches(['[', ']']);
    let mut packets = Packets::connect(host, options.tcp_port(), place.limit())?;
    let mut challenge = Challenge::from_greeting(&packets.receive()?).ok_or_else(unexpected)?;

    let tls = place.tls_config()?;
    let is_encrypted = tls.is_some();
    let header = response_header(is_encrypted);
    if let Some(config) = tls {
        packets.send(&header)?;
        packets.encrypt(config, host)?;
    }

    let user = options.user().unwrap_or_default().as_bytes();
    let password = options.pass().unwrap_or_default();
    let proof = challenge.proof(password);
    let method = challenge.method.as_bytes();
    packets.send(&[&header[..], user, &[0, proof.len() as u8], &proof, method, &[0]].concat())?;

    let mut reply = packets.receive()?;
    if let [SWITCH_METHOD, request @ ..] = &reply[..] {
        challenge = Challenge::from_switch(request, &mut packets)?;
        packets.send(&challenge.proof(password))?;
        reply = packets.receive()?;
    }
    if let [MORE_DATA, status @ (PASSWORD_CACHED | PASSWORD_NEEDED)] = reply[..]
        && challenge.method == AuthPlugin::CachingSha2Password
    {
        if status == PASSWORD_NEEDED {
            challenge.send_password(&mut packets, password, is_encrypted)?;
        }
        reply = packets.receive()?;
    }
    if reply[0] != OK {
        return Err(unexpected().into());
    }
    Ok(packets)
}

fn response_header(is_encrypted: bool) -> Vec<u8> {
    let mut flags = CapabilityFlags::CLIENT_LONG_PASSWORD
        | CapabilityFlags::CLIENT_PROTOCOL_41
        | CapabilityFlags::CLIENT_SECURE_CONNECTION
        | CapabilityFlags::CLIENT_PLUGIN_AUTH;
    flags.set(CapabilityFlags::CLIENT_SSL, is_encrypted);
    [&flags.bits().to_le_bytes()[..], &MAX_PACKET_BYTES.to_le_bytes(), &[UTF8MB4], &[0; 23]]
        .concat()
}

struct Challenge {
    method: AuthPlugin<'static>,
    nonce: Vec<u8>,
}

impl Challenge {
    fn from_greeting(greeting: &[u8]) -> Option<Challenge> {
        let mut input = Input(greeting);
        input.terminated()?; // versions of the protocol and the server
        input.bytes(4)?; // connection id
        let mut nonce = input.bytes(8)?.to_vec();
        input.bytes(19)?; // capabilities, collation and status
        nonce.extend(input.bytes(NONCE_BYTES - 8)?);
        input.terminated()?;
        let method = match AuthPlugin::from_bytes(input.0) {
            AuthPlugin::CachingSha2Password => AuthPlugin::CachingSha2Password,
            _ => AuthPlugin::MysqlNativePassword,
        };
        Some(Challenge { method, nonce })
    }

    /// Refuses the methods that would reveal the password.
    fn from_switch(request: &[u8], packets: &mut Packets) -> mysql_async::Result<Challenge> {
        let mut input = Input(request);
        let name = input.terminated().ok_or_else(unexpected)?;
        let mut method = AuthPlugin::from_bytes(name).into_owned();
        let mut nonce = input.0.to_vec();
        match method {
            AuthPlugin::MysqlNativePassword | AuthPlugin::CachingSha2Password => {
                nonce.resize(NONCE_BYTES, 0)
            }
            AuthPlugin::Ed25519 => {}
            AuthPlugin::MariadbParsec { .. } => {
                packets.send(&[])?;
                let reply = packets.receive()?;
                let salt = reply.strip_prefix(&[MORE_DATA]).unwrap_or(&reply);
                method.read_add_data(salt).ok_or_else(unexpected)?;
            }
            AuthPlugin::MysqlOldPassword
            | AuthPlugin::MysqlClearPassword
            | AuthPlugin::Other(_) => {
                let name = String::from_utf8_lossy(name).into_owned();
                return Err(DriverError::UnknownAuthPlugin { name }.into());
            }
        }
        Ok(Challenge { method, nonce })
    }

    fn proof(&self, password: &str) -> Vec<u8> {
        self.method.gen_data(Some(password), &self.nonce).map_or(Vec::new(), |proof| proof.to_vec())
    }

    /// Sends the password itself, protected by TLS or else by the server's RSA key.
    fn send_password(
        &self,
        packets: &mut Packets,
        password: &str,
        is_encrypted: bool,
    ) -> mysql_async::Result<()> {
        let mut secret = [password.as_bytes(), &[0]].concat();
        if !is_encrypted {
            packets.send(&[REQUEST_PUBLIC_KEY])?;
            let key = packets.receive()?;
            for (byte, mask) in secret.iter_mut().zip(self.nonce.iter().cycle()) {
                *byte ^= mask;
            }
            // The library panics on a malformed key.
            let encrypted =
                std::panic::catch_unwind(|| mysql_common::crypto::encrypt(&secret, &key[1..]));
            secret = encrypted.map_err(|_| unexpected())?;
        }
        Ok(packets.send(&secret)?)
    }
}
