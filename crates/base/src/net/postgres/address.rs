//! The addresses of a URL's hosts.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::net::lookup_host;
use tokio_postgres::Config;
use tokio_postgres::config::Host;

use super::place::PostgresPlace;

/// Where one server listens.
pub enum ServerAddress {
    /// The server's certificate must be valid for `name`.
    Tcp {
        name: String,
        address: SocketAddr,
    },
    Unix {
        folder: PathBuf,
        port: u16,
    },
}

impl ServerAddress {
    /// Returns the addresses of the URL's host with this index.
    pub async fn resolve(place: &PostgresPlace, index: usize) -> io::Result<Vec<ServerAddress>> {
        let config = place.config();
        let hosts = config.get_hosts();
        if ![0, 1, hosts.len()].contains(&config.get_ports().len()) {
            return Err(io::Error::other("the URL must have one port, or one for each host"));
        }
        if ![0, hosts.len()].contains(&config.get_hostaddrs().len()) {
            return Err(io::Error::other("the URL must have one hostaddr for each host, or none"));
        }
        let port = place.port(index);
        let tcp = |name: &str, address| ServerAddress::Tcp { name: name.to_owned(), address };
        Ok(match (&hosts[index], config.get_hostaddrs().get(index)) {
            (Host::Tcp(name), None) => {
                let addresses = lookup_host((name.as_str(), port)).await?;
                addresses.map(|address| tcp(name, address)).collect()
            }
            (Host::Tcp(name), Some(ip)) => vec![tcp(name, SocketAddr::new(*ip, port))],
            (Host::Unix(_), Some(ip)) => vec![tcp("", SocketAddr::new(*ip, port))],
            (Host::Unix(folder), None) => {
                vec![ServerAddress::Unix { folder: folder.clone(), port }]
            }
        })
    }

    /// Returns the settings of `original` with this address as the only host.
    pub(super) fn config(&self, original: &Config) -> Config {
        let mut config = without_hosts(original);
        match self {
            ServerAddress::Tcp { name, address } => {
                config.host(name).hostaddr(address.ip()).port(address.port())
            }
            ServerAddress::Unix { folder, port } => config.host_path(folder).port(*port),
        };
        config
    }
}

/// The Unix socket of the server that has this socket folder and port.
pub fn socket_path(folder: &Path, port: u16) -> PathBuf {
    folder.join(format!(".s.PGSQL.{port}"))
}

/// The driver cannot remove a host from a `Config`, so this copies every other setting.
fn without_hosts(original: &Config) -> Config {
    let mut config = Config::new();
    config
        .ssl_mode(original.get_ssl_mode())
        .ssl_negotiation(original.get_ssl_negotiation())
        .channel_binding(original.get_channel_binding())
        .target_session_attrs(original.get_target_session_attrs())
        .load_balance_hosts(original.get_load_balance_hosts())
        .keepalives(original.get_keepalives())
        .keepalives_idle(original.get_keepalives_idle());
    original.get_user().map(|user| config.user(user));
    original.get_password().map(|password| config.password(password));
    original.get_dbname().map(|name| config.dbname(name));
    original.get_options().map(|options| config.options(options));
    original.get_application_name().map(|name| config.application_name(name));
    original.get_connect_timeout().map(|limit| config.connect_timeout(*limit));
    original.get_tcp_user_timeout().map(|limit| config.tcp_user_timeout(*limit));
    original.get_keepalives_interval().map(|interval| config.keepalives_interval(interval));
    original.get_keepalives_retries().map(|retries| config.keepalives_retries(retries));
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_keeps_every_setting_of_the_url() {
        let read = |hosts: &str, ips: &str| {
            let url = format!(
                "postgres://me:secret@{hosts}/shop?{ips}&options=-cwork_mem%3D1MB&sslmode=require\
                 &sslnegotiation=direct&channel_binding=require&target_session_attrs=read-write\
                 &load_balance_hosts=random"
            );
            PostgresPlace::read(&url).unwrap()
        };
        let both = read("a.invalid:1,b.invalid:2", "hostaddr=127.0.0.1,127.0.0.2");
        let second = read("b.invalid:2", "hostaddr=127.0.0.2");
        let addresses = ServerAddress::resolve(&both, 1).await.unwrap();
        assert_eq!(&addresses[0].config(both.config()), second.config());
    }

    #[tokio::test]
    async fn ports_and_addresses_must_match_the_hosts() {
        for (parameter, expected) in [("port=2", "port"), ("hostaddr=::1,::1", "hostaddr")] {
            let place = PostgresPlace::read(&format!("postgres://127.0.0.1:1/x?{parameter}"));
            let error = ServerAddress::resolve(&place.unwrap(), 0).await.err().unwrap();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
