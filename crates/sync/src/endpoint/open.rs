//! Opening an endpoint by its address.

use std::path::Path;

use rusqlite::Connection;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{Address, proxy};

use super::Endpoint;
use super::http::watch::NodeWatch;
use super::http::{Credentials, HttpEndpoint};
use super::site::{Site, SiteView};
use super::sqlite::{Access, SqliteEndpoint};
use super::watch::{Watch, WatchOptions};

/// Opens `sqlite:PATH`, a bare path, `postgres://…`, `mysql://…` or `http(s)://…`.
pub fn open(address: &str, access: Access) -> Result<Box<dyn Endpoint>> {
    if let Some(path) = file_of(address) {
        // For an empty name, SQLite would open a temporary database, and delete it at the end.
        if path_of(address) == Some("") && access == Access::Write {
            return Err(Error::invalid(codes::ARGUMENT_INVALID, "the database's address is empty")
                .hint("name a SQLite file or a server's URL; if a variable should give it, check that the variable is set"));
        }
        return Ok(Box::new(SqliteEndpoint::open(Path::new(path), access)?));
    }
    match scheme_of(address) {
        #[cfg(feature = "postgres")]
        "postgres" => Ok(Box::new(super::postgres::PostgresEndpoint::open(address, access)?)),
        #[cfg(not(feature = "postgres"))]
        "postgres" => Err(left_out("postgres")),
        #[cfg(feature = "mysql")]
        "mysql" => Ok(Box::new(super::mysql::MysqlEndpoint::open(address, access)?)),
        #[cfg(not(feature = "mysql"))]
        "mysql" => Err(left_out("mysql")),
        // The token comes from the environment, never from an argument.
        "http" | "https" => Ok(Box::new(remote(address, access, None)?)),
        other => Err(unknown(other)),
    }
}

/// The scheme, in one spelling for each kind of server.
fn scheme_of(address: &str) -> &str {
    let Some((scheme, _)) = address.split_once(':') else { return "" };
    let url = Address::new(address);
    match scheme {
        _ if url.is_postgres() || scheme == "postgresql" => "postgres",
        _ if url.is_mysql() || scheme == "mariadb" => "mysql",
        other => other,
    }
}

/// The SQLite file that an address names. `None` for a server.
pub(crate) fn file_of(address: &str) -> Option<&str> {
    match address.split_once(':') {
        Some(("sqlite", path)) => Some(path.trim_start_matches("//")),
        _ if matches!(scheme_of(address), "postgres" | "mysql" | "http" | "https") => None,
        _ => Some(address).filter(|it| !Address::new(it).is_url()),
    }
}

/// The same as a path. SQLite itself reads `file:PATH?OPTIONS` as a URI of a local file.
pub fn path_of(address: &str) -> Option<&str> {
    let file = file_of(address)?;
    Some(file.strip_prefix("file:").map_or(file, |uri| Address::new(uri).base))
}

/// Opens one site's rows of a central database, directly or through its gateway.
pub fn open_site(address: &str, access: Access, site: &Site) -> Result<Box<dyn Endpoint>> {
    match address.split_once(':') {
        Some(("http" | "https", _)) => Ok(Box::new(remote(address, access, Some(site))?)),
        _ => Ok(Box::new(SiteView::owning(open(address, access)?, site))),
    }
}

/// Opens B: the whole database, or one site's rows.
pub(crate) fn open_target(
    address: &str,
    access: Access,
    site: Option<&Site>,
) -> Result<Box<dyn Endpoint>> {
    match site {
        Some(site) => open_site(address, access, site),
        None => open(address, access),
    }
}

/// Opens A together with its log: PostgreSQL, MySQL, MariaDB or a node.
pub(crate) fn open_watch(address: &str, options: &WatchOptions) -> Result<Box<dyn Watch>> {
    let unavailable = |message| Error::invalid(codes::LOG_UNAVAILABLE, message);
    match scheme_of(address) {
        scheme if !options.ignored_statements.is_empty() && scheme != "mysql" => {
            Err(unavailable("only MySQL and MariaDB log statements")
                .hint("leave out --ignore-statements"))
        }
        #[cfg(feature = "postgres")]
        "postgres" => super::postgres::watch::open(address, options),
        #[cfg(not(feature = "postgres"))]
        "postgres" => Err(left_out("postgres")),
        _ if options.slot.is_some() || options.publication.is_some() => {
            Err(unavailable("only PostgreSQL has slots and publications")
                .hint("leave out --slot and --publication"))
        }
        #[cfg(feature = "mysql")]
        "mysql" => super::mysql::watch::open(address, options),
        #[cfg(not(feature = "mysql"))]
        "mysql" => Err(left_out("mysql")),
        "http" | "https" => Ok(Box::new(NodeWatch::open(remote(address, Access::Read, None)?)?)),
        other if other != "sqlite" && Address::new(address).is_url() => Err(unknown(other)),
        _ => Err(unavailable("A is a SQLite file, which has no log to follow").hint(
            "poll the file with --follow instead of --log, or mirror it with a node and use that node as A",
        )),
    }
}

/// Drops a replication slot of PostgreSQL. Returns false if there is no such slot.
pub fn drop_slot(address: &str, slot: &str) -> Result<bool> {
    match scheme_of(address) {
        #[cfg(feature = "postgres")]
        "postgres" => super::postgres::watch::drop_slot(address, slot),
        #[cfg(not(feature = "postgres"))]
        "postgres" => Err(left_out("postgres")),
        _ => Err(Error::invalid(codes::ARGUMENT_INVALID, "only PostgreSQL has replication slots")
            .hint(format!("give the postgres:// URL of the database that has the slot {slot}"))),
    }
}

fn remote(address: &str, access: Access, site: Option<&Site>) -> Result<HttpEndpoint> {
    let (address, proxy) = proxy::detach(address);
    let credentials = Credentials::for_urls(&[address])?;
    let url = match credentials.ca() {
        Some(ca) => format!("{address}?ca={}", ca.display()),
        None => address.to_owned(),
    };
    let url = proxy.map(|proxy| proxy.attach(&url)).unwrap_or(url);
    HttpEndpoint::open_site(&url, access, &credentials.login, site)
}

/// An empty stand-in for a SQLite file that does not exist yet. `None` for any other address.
pub(crate) fn none_yet(address: &str) -> Option<Box<dyn Endpoint>> {
    let path = address.strip_prefix("sqlite:").unwrap_or(address);
    if Address::new(path).is_url() || Path::new(path).exists() {
        return None;
    }
    let memory = Connection::open_in_memory().ok()?;
    Some(Box::new(SqliteEndpoint::over(memory, format!("sqlite:{path}")).ok()?))
}

fn unknown(scheme: &str) -> Error {
    Error::invalid(
        codes::ENDPOINT_UNKNOWN,
        format!("{scheme}:// is not a supported kind of database"),
    )
    .hint(
        "write sqlite:PATH, a path, postgres://…, mysql://… or http(s)://… of a gateway or a node",
    )
}

#[cfg(any(not(feature = "postgres"), not(feature = "mysql")))]
fn left_out(feature: &str) -> Error {
    Error::invalid(codes::ENDPOINT_UNKNOWN, format!("this program was built without {feature}"))
        .hint(format!("build it with --features {feature}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_hashed_spelling() {
        for (address, file) in [
            ("me:pw@host?.db", Some("me:pw@host?.db")),
            ("host=h dbname=d", Some("host=h dbname=d")),
            ("sqlite:///a://b", Some("/a://b")),
            ("sqlite:/a@b://c", Some("/a@b://c")),
            ("file:a.db?mode=ro", Some("file:a.db?mode=ro")),
            ("/a://b", None),
            ("POSTGRES://h/d", None),
        ] {
            assert_eq!(file_of(address), file);
        }
    }
}
