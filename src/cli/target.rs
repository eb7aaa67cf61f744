//! Which database a command acts on.
//!
//! The user names it in the node's URL, with `--database`, or in an argument of the command. All of these go through
//! [`one_database`], which refuses two different names: preferring either could change the wrong database.

use std::time::Duration;

use clap::Args;

use super::exit::Failure;
use crate::api::check_name;
use crate::client::{Client, Endpoint};
use crate::codes;
use crate::endpoint::http::Credentials;
use crate::error::Error;
use crate::net::http::Target;

/// The help of `--database`.
pub const DATABASE_HELP: &str = "The database. You can also append /NAME to the URL";

/// The help of a node's URL.
pub const URL_HELP: &str =
    "The node: http(s)://HOST:PORT[/DATABASE]. If it needs a token, set SYNCLINE_TOKEN";

/// A node, and the database to which its client sends requests.
#[derive(Debug, Args)]
pub struct TargetArgs {
    #[arg(env = "SYNCLINE_URL", help = URL_HELP)]
    pub url: String,
    #[arg(long, value_name = "DB", help = DATABASE_HELP)]
    pub(super) database: Option<String>,
}

impl TargetArgs {
    pub(super) fn endpoint(&self) -> Result<Endpoint, Failure> {
        let mut endpoint = Endpoint::parse(&self.url)?;
        endpoint.database = for_path(endpoint.database.as_deref(), self.database.as_deref())?;
        Ok(endpoint)
    }

    /// A client whose endpoint names the chosen database.
    pub fn client(&self, timeout: Duration) -> Result<Client, Failure> {
        client(self.endpoint()?, timeout)
    }
}

/// The database that either spelling names. Fails if they name different ones.
pub fn one_database<'a>(
    first: Option<&'a str>,
    second: Option<&'a str>,
) -> Result<Option<&'a str>, Error> {
    match (first, second) {
        (Some(first), Some(second)) if first != second => {
            let message = format!("the command names two databases, {first:?} and {second:?}");
            let hint = "remove one of the two names; a URL, also in SYNCLINE_URL, may end in /NAME";
            Err(Error::invalid(codes::ARGUMENT_INVALID, message).hint(hint))
        }
        _ => Ok(first.or(second)),
    }
}

/// Like [`one_database`], for a name that becomes part of a URL, where a `/` or `?` would address something else.
fn for_path(in_url: Option<&str>, option: Option<&str>) -> Result<Option<String>, Error> {
    if let Some(name) = option {
        check_name(name)?;
    }
    Ok(one_database(in_url, option)?.map(str::to_owned))
}

/// Parses comma-separated URLs of nodes. All endpoints name the same database.
pub fn endpoints(urls: &str, option: Option<&str>) -> Result<Vec<Endpoint>, Failure> {
    let parsed = urls.split(',').map(|url| Endpoint::parse(url.trim()));
    let mut endpoints: Vec<Endpoint> = parsed.collect::<Result<_, _>>()?;
    let mut in_urls = None;
    for endpoint in &endpoints {
        in_urls = one_database(in_urls, endpoint.database.as_deref())?;
    }
    let database = for_path(in_urls, option)?;
    for endpoint in &mut endpoints {
        endpoint.database.clone_from(&database);
    }
    Ok(endpoints)
}

/// The two sides of `diff` or `sync`, with `--database` applied to each side that is a node.
pub fn sides(a: &str, b: &str, option: Option<&str>) -> Result<(String, String), Error> {
    if option.is_some() && !is_node(a) && !is_node(b) {
        let message = "--database selects a database of a node, but neither A nor B is a node";
        return Err(Error::invalid(codes::ARGUMENT_INVALID, message).hint("leave --database out"));
    }
    Ok((side(a, option)?, side(b, option)?))
}

fn side(url: &str, option: Option<&str>) -> Result<String, Error> {
    let Some(name) = option.filter(|_| is_node(url)) else { return Ok(url.to_owned()) };
    // Opening the side reports a malformed URL.
    let Ok(target) = Target::read(url) else { return Ok(url.to_owned()) };
    for_path(target.path.strip_prefix('/'), option)?;
    let query = url.find('?').map_or("", |at| &url[at..]);
    Ok(format!("{}/{name}{query}", target.origin()))
}

/// Whether this is an HTTP address, as opposed to a file or another kind of server.
pub fn is_node(url: &str) -> bool {
    let Some((scheme, _)) = url.split_once("://") else { return false };
    ["http", "https"].iter().any(|it| it.eq_ignore_ascii_case(scheme))
}

/// A client with the token and the CA certificates of the environment.
pub fn client(endpoint: Endpoint, timeout: Duration) -> Result<Client, Failure> {
    let credentials = Credentials::for_urls(&[&endpoint.base])?;
    let admin = credentials.admin_of(&endpoint.base);
    let client = Client::trusting(endpoint, timeout, credentials.ca())?;
    Ok(client.with_admin(admin).with_token(credentials.login.token))
}
