//! Which database a command acts on.
//!
//! The user names it in the node's URL, with `--database`, or in an argument of the command. The option or the
//! argument overrides the URL, which often comes from `SYNCLINE_URL`.

use std::sync::Once;
use std::time::Duration;

use clap::Args;
use syncline_api::check_name;
use syncline_api::client::{Client, Endpoint};
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::net::Address;
use syncline_base::net::cluster_folder::ClusterFolder;
use syncline_base::net::http::Target;
use syncline_sync::endpoint::http::Credentials;

use super::exit::Failure;
use super::local_node::{self, Port};
use super::output::note;

/// The help of `--database`.
pub(crate) const DATABASE_HELP: &str = "The database. You can also append /NAME to the URL";

/// The help of a node's URL.
pub(crate) const URL_HELP: &str =
    "The node: http(s)://HOST:PORT[/DATABASE]. If it needs a token, set SYNCLINE_TOKEN";

/// A node, and the database to which its client sends requests.
#[derive(Debug, Args)]
pub struct TargetArgs {
    #[arg(env = "SYNCLINE_URL", hide_env_values = true, help = URL_HELP)]
    pub url: String,
    #[arg(long, value_name = "DB", help = DATABASE_HELP)]
    pub(super) database: Option<String>,
}

impl TargetArgs {
    pub(super) fn endpoint(&self) -> Result<Endpoint, Failure> {
        let mut endpoint = endpoint(&self.url)?;
        endpoint.database = for_path(endpoint.database.as_deref(), self.database.as_deref())?;
        Ok(endpoint)
    }

    /// A client whose endpoint names the chosen database.
    pub(crate) fn client(&self, timeout: Duration) -> Result<Client, Failure> {
        client(&self.url, self.endpoint()?, timeout)
    }

    /// Like [`client`](Self::client), for a command that also takes the database as an argument.
    pub(super) fn client_for(
        &self,
        argument: Option<&str>,
        timeout: Duration,
    ) -> Result<Client, Failure> {
        let explicit = one_database(argument, self.database.as_deref())?;
        let mut endpoint = endpoint(&self.url)?;
        note_override(endpoint.database.as_deref(), explicit);
        endpoint.database = explicit.map(str::to_owned).or(endpoint.database);
        client(&self.url, endpoint, timeout)
    }
}

/// Parses a node's address. Without a scheme it needs a port, and has TLS unless it is on this machine.
pub(crate) fn endpoint(url: &str) -> Result<Endpoint, Failure> {
    if let Some(port) = Port::of(url) {
        return local_node::find(port);
    }
    let host_and_port = url.split('/').next().unwrap_or_default();
    let has_port = host_and_port.rsplit_once(':').is_some_and(|(_, it)| it.parse::<u16>().is_ok());
    if !has_port {
        return Ok(Endpoint::parse(url)?);
    }
    let secure = Endpoint::parse(&format!("https://{url}"))?;
    let is_loopback = Target::read(&secure.base).is_ok_and(|it| it.is_loopback());
    let lists_it = |folder: ClusterFolder| folder.list.has_address(&secure.base);
    if is_loopback && !ClusterFolder::from_environment()?.is_some_and(lists_it) {
        return Ok(Endpoint::parse(&format!("http://{url}"))?);
    }
    Ok(secure)
}

/// Tells the user if an explicit name overrides a different one in the URL.
pub(crate) fn note_override(in_url: Option<&str>, explicit: Option<&str>) {
    // Some commands connect more than once.
    static NOTED: Once = Once::new();
    if let (Some(in_url), Some(explicit)) = (in_url, explicit)
        && in_url != explicit
    {
        NOTED.call_once(|| {
            note(format_args!(
                "note: using the database {explicit:?} instead of {in_url:?} from the URL"
            ));
        });
    }
}

/// The database that either of two places on the command line names. Fails if they name different ones.
pub(crate) fn one_database<'a>(
    first: Option<&'a str>,
    second: Option<&'a str>,
) -> Result<Option<&'a str>, Error> {
    match (first, second) {
        (Some(first), Some(second)) if first != second => {
            let message = format!("the command names two databases, {first:?} and {second:?}");
            let hint = "remove one of the two names";
            Err(Error::invalid(codes::ARGUMENT_INVALID, message).hint(hint))
        }
        _ => Ok(first.or(second)),
    }
}

/// The database for a URL's path. The option is checked, because a `/` or `?` in it would address something else.
fn for_path(in_url: Option<&str>, option: Option<&str>) -> Result<Option<String>, Error> {
    if let Some(name) = option {
        check_name(name)?;
    }
    note_override(in_url, option);
    Ok(option.or(in_url).map(str::to_owned))
}

/// Parses comma-separated URLs of nodes. `option` overrides the database in each of them.
pub(crate) fn endpoints(urls: &str, option: Option<&str>) -> Result<Vec<Endpoint>, Failure> {
    let parsed = urls.split(',').map(|url| endpoint(url.trim()));
    let mut endpoints: Vec<Endpoint> = parsed.collect::<Result<_, _>>()?;
    let Some(name) = option else { return Ok(endpoints) };
    let overridden =
        endpoints.iter().filter_map(|it| it.database.as_deref()).find(|it| *it != name);
    let database = for_path(overridden, option)?;
    for endpoint in &mut endpoints {
        endpoint.database.clone_from(&database);
    }
    Ok(endpoints)
}

/// The two sides of `diff` or `sync`, with `--database` applied to each side that is a node.
pub(crate) fn sides(a: &str, b: &str, option: Option<&str>) -> Result<(String, String), Error> {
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
    Ok(Address::new(url).with_base(&format!("{}/{name}", target.origin())))
}

/// Whether this is an HTTP address, as opposed to a file or another kind of server.
pub(crate) fn is_node(url: &str) -> bool {
    let scheme = Address::new(url).scheme.unwrap_or_default();
    ["http", "https"].iter().any(|it| it.eq_ignore_ascii_case(scheme))
}

/// The token and the CA certificates for `bases`, to which the argument `url` has led.
pub(crate) fn credentials(url: &str, bases: &[&str]) -> Result<Credentials, Error> {
    match Port::of(url) {
        Some(_) => Credentials::with_folder(bases, local_node::folder()?),
        None => Credentials::for_urls(bases),
    }
}

/// A client of `endpoint`, to which the argument `url` has led.
pub(crate) fn client(url: &str, endpoint: Endpoint, timeout: Duration) -> Result<Client, Failure> {
    let credentials = credentials(url, &[&endpoint.base])?;
    let admin = credentials.admin_of(&endpoint.base);
    let client = Client::trusting(endpoint, timeout, credentials.ca())?;
    Ok(client.with_admin(admin).with_token(credentials.login.token))
}
