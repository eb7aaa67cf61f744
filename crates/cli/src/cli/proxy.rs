//! `--proxy`: the outbound HTTP proxy through which `diff`, `sync` and `sites` reach gateways and nodes.

use clap::Args;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::http::Target;
use syncline_base::net::proxy::{Proxy, from_variables};

use super::output::note;

const FROM_ENVIRONMENT: &str = "env";

#[derive(Debug, Clone, Args)]
pub(crate) struct ProxyArgs {
    /// Connects to http(s) addresses through this HTTP proxy: http://HOST:PORT, with a login before the host if it needs
    /// one. With `env`, the variables https_proxy, http_proxy, all_proxy and no_proxy decide.
    // Parsed later, because clap would quote a malformed URL with its password.
    #[arg(long, value_name = "URL|env")]
    pub proxy: Option<String>,
}

impl ProxyArgs {
    /// The proxy for each address. Warns if the option has no effect.
    pub fn choose<const N: usize>(&self, addresses: [&str; N]) -> Result<[Option<Proxy>; N]> {
        let mut proxies = [const { None }; N];
        let Some(option) = self.proxy.as_deref() else { return Ok(proxies) };
        let named = (option != FROM_ENVIRONMENT).then(|| parse("--proxy", option)).transpose()?;
        // Opening a malformed address reports it.
        let servers = addresses.map(|address| Target::read(address).ok());
        for (proxy, server) in proxies.iter_mut().zip(&servers) {
            let Some(server) = server else { continue };
            *proxy = match &named {
                Some(named) => Some(named.clone()),
                None => from_environment(server)?,
            };
        }
        if servers.iter().all(Option::is_none) {
            note("warning: --proxy has no effect, because it applies only to http(s) addresses");
        }
        Ok(proxies)
    }

    /// The addresses, each of which now carries its proxy to wherever it is opened.
    pub fn apply<const N: usize>(&self, addresses: [&str; N]) -> Result<[String; N]> {
        let proxies = self.choose(addresses)?;
        Ok(std::array::from_fn(|at| with_proxy(addresses[at], proxies[at].as_ref())))
    }
}

pub(crate) fn with_proxy(address: &str, proxy: Option<&Proxy>) -> String {
    proxy.map_or_else(|| address.to_owned(), |proxy| proxy.attach(address))
}

fn from_environment(server: &Target) -> Result<Option<Proxy>> {
    let variable = from_variables(server, |name| std::env::var(name).ok());
    variable.map(|(name, url)| parse(&name, &url)).transpose()
}

fn parse(source: &str, url: &str) -> Result<Proxy> {
    Proxy::parse(url).map_err(|why| {
        Error::invalid(codes::URL_INVALID, format!("{source} does not name a proxy: {why}"))
            .hint("write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, and percent-encode the login")
    })
}
