//! Finds the node of a command that was given no address.
//!
//! Only `shell` and the commands that change nothing look for one. Their URL then has a placeholder as its default value, which
//! `SYNCLINE_URL` overrides like an argument.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

use clap::Command;
use syncline_api::client::Endpoint;
use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{
    CA_CERTIFICATE, CONFIG, ClusterFolder, ListedNode, NODE_LIST, NodeList,
};
use syncline_base::net::host_name;
use syncline_base::net::http::Target;

use super::config_file;
use super::exit::Failure;
use super::output::note;
use super::security::scheme;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Port {
    Client,
    Admin,
}

/// `held show` and `conflicts show` are missing, because clap could not tell a lone URL from their ID.
const READING_COMMANDS: [(&str, Port); 9] = [
    ("shell", Port::Client),
    ("export", Port::Client),
    ("health", Port::Client),
    ("status", Port::Admin),
    ("verify", Port::Admin),
    ("cluster status", Port::Admin),
    ("database list", Port::Admin),
    ("held list", Port::Admin),
    ("conflicts list", Port::Admin),
];

impl Port {
    /// The port that a placeholder stands for.
    pub fn of(url: &str) -> Option<Port> {
        [Port::Client, Port::Admin].into_iter().find(|port| port.placeholder() == url)
    }

    fn placeholder(self) -> &'static str {
        match self {
            Port::Client => "(local client address)",
            Port::Admin => "(local admin address)",
        }
    }

    fn address_of(self, node: &ListedNode) -> &str {
        match self {
            Port::Client => &node.client,
            Port::Admin => &node.admin,
        }
    }

    /// The variable that moves a node's port, and the port without it.
    fn setting(self) -> (&'static str, &'static str) {
        match self {
            Port::Client => ("SYNCLINE__NODE__LISTEN", "127.0.0.1:8080"),
            Port::Admin => ("SYNCLINE__NODE__ADMIN_LISTEN", "127.0.0.1:8079"),
        }
    }
}

/// Makes the URL optional, if `command` only reads. `path` has the words after `syncline`.
pub(crate) fn allow_missing_url(command: Command, path: &str) -> Command {
    let Some(&(_, port)) = READING_COMMANDS.iter().find(|(name, _)| *name == path) else {
        return command;
    };
    // Unlike `mut_arg`, this keeps the order of the positional arguments.
    command.mut_args(|argument| {
        if argument.get_id() != "url" {
            return argument;
        }
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        let optional = argument.required(false).default_value(port.placeholder());
        optional.hide_default_value(true).help(format!("{help}. Default: the local node"))
    })
}

/// Where a command gets its token and CA: the folder that `SYNCLINE_DIR` names, or else the one of `init` that you are in.
pub(crate) fn folder() -> Result<Option<ClusterFolder>> {
    if let Some(named) = ClusterFolder::from_environment()? {
        return Ok(Some(named));
    }
    let is_in_node = config_file::has_own_file();
    let mut candidates =
        [".", ".."].into_iter().take(if is_in_node { 2 } else { 1 }).map(Path::new);
    if let Some(path) = candidates.find(|path| path.join(NODE_LIST).is_file()) {
        return ClusterFolder::open(path).map(Some);
    }
    // A node's folder on its own machine has the CA, and neither the list nor the operator's token.
    let has_authority = is_in_node && Path::new(CA_CERTIFICATE).is_file();
    Ok(has_authority.then(|| ClusterFolder { path: ".".into(), list: NodeList::default() }))
}

pub(crate) fn find(port: Port) -> Result<Endpoint, Failure> {
    let (variable, default) = port.setting();
    let moved = std::env::var(variable).ok().filter(|it| !it.is_empty());
    let base = match (folder()?, moved) {
        _ if config_file::has_own_file() && ClusterFolder::from_environment()?.is_none() => {
            let config = config_file::load(None, Vec::new())?;
            let listen = match port {
                Port::Client => &config.node.listen,
                Port::Admin => &config.node.admin_listen,
            };
            on_this_machine(scheme(&config), &listen.to_string())
        }
        (Some(_), Some(listen)) => on_this_machine("https", &listen),
        (Some(folder), None) => in_folder(&folder, port),
        (None, Some(listen)) => on_this_machine("http", &listen),
        (None, None) => {
            let is_set = |port: Port| std::env::var_os(port.setting().0).is_some();
            if Path::new(CONFIG).exists() {
                note(format_args!(
                    "note: using {default}; {CONFIG} in the working directory is not read"
                ));
            } else if is_set(Port::Client) || is_set(Port::Admin) {
                note(format_args!("note: using {default}, because {variable} is not set"));
            }
            on_this_machine("http", default)
        }
    };
    Ok(Endpoint { base, database: None })
}

fn on_this_machine(scheme: &str, listen: &str) -> String {
    format!("{scheme}://{}", listen.replace("0.0.0.0:", "127.0.0.1:").replace("[::]:", "[::1]:"))
}

/// The first node that accepts a connection, with those on this machine first, and read replicas after the others.
fn in_folder(folder: &ClusterFolder, port: Port) -> String {
    let mut nodes = Vec::from_iter(folder.list.nodes.values());
    nodes.sort_by_key(|node| node.replica);
    let mut urls = Vec::from_iter(nodes.into_iter().map(|node| port.address_of(node)));
    let short = |host: &str| host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let here = short(&host_name());
    urls.sort_by_key(|url| {
        !Target::read(url).is_ok_and(|it| it.is_loopback() || short(&it.host) == here)
    });
    // Outside Kubernetes, a pod is reached through `kubectl port-forward`.
    let forwarded = format!("https://{}", port.setting().1);
    if folder.list.kubernetes.is_some() {
        urls.insert(0, &forwarded);
    }
    let found = urls.iter().find(|url| accepts_connections(url)).unwrap_or(&urls[0]);
    if *found != urls[0] {
        note(format_args!("note: {} does not answer, so this is the node at {found}", urls[0]));
    }
    found.to_string()
}

fn accepts_connections(url: &str) -> bool {
    let Ok(target) = Target::read(url) else { return false };
    let mut addresses = (target.host.as_str(), target.port).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
}
