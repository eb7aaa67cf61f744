//! Checks the nodes that `init` is given, and chooses their ports.

use std::net::IpAddr;

use rustls::pki_types::ServerName;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use syncline_base::net::cluster_folder::{
    ADMIN_TOKEN, CA_CERTIFICATE, CA_KEY, ListedNode, NODE_LIST, NodeList, NodeName,
};
use syncline_base::net::http::Target;

use super::arguments::InitArgs;
use super::{compose, kubernetes};

const DEFAULT_ADMIN_PORT: u16 = 8079;
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// A node whose folder is to be written.
pub(crate) struct NewNode {
    pub name: NodeName,
    pub url: Target,
    pub admin_port: u16,
    pub zone: Option<String>,
}

pub(crate) fn check_options(arguments: &InitArgs) -> Result<()> {
    if arguments.replica && !arguments.add {
        let message =
            "--replica needs --add, because a replica follows the nodes of an existing folder";
        let hint = "if the folder exists, add --add; if not, first write it without --replica";
        return Err(Error::invalid(codes::ARGUMENT_INVALID, message).hint(hint));
    }
    Ok(())
}

/// The list of a new folder, without its nodes.
pub(crate) fn new_list(arguments: &InitArgs) -> Result<NodeList> {
    let mut list = NodeList { compose: arguments.compose, ..NodeList::default() };
    for host in &arguments.hosts {
        let checked = certifiable(host).map_err(|why| {
            invalid(format!("{:?} cannot be a host: {why}", Address::new(host)))
                .hint("give --host a DNS name or an IP address, without a scheme or a port")
        })?;
        list.hosts.push(checked);
    }
    if let Some(namespace) = &arguments.kubernetes {
        if !kubernetes::is_namespace(namespace) {
            return Err(invalid(format!("{namespace:?} cannot be a namespace"))
                .hint("use lower-case letters, digits and `-`"));
        }
        list.hosts.extend(kubernetes::host_names(kubernetes::SERVICE, namespace));
        list.kubernetes = Some(namespace.clone());
    }
    Ok(list)
}

/// Checks the nodes of the arguments, and adds them to `list`.
pub(crate) fn add_nodes(list: &mut NodeList, arguments: &InitArgs) -> Result<Vec<NewNode>> {
    let given = match &arguments.nodes[..] {
        [] if list.compose => next_nodes(list, compose::node),
        [] if list.kubernetes.is_some() => next_nodes(list, kubernetes::pod),
        [] => return Err(invalid("--add names no node").hint("add --node NAME=https://HOST:PORT")),
        nodes => nodes.to_vec(),
    };
    if arguments.replica {
        check_takes_replicas(list)?;
    } else {
        check_count(list.members().count(), given.len())?;
    }
    check_named(&given, "--zone", &arguments.zones)?;
    check_named(&given, "--admin-port", &arguments.admin_ports)?;

    let mut ports = PortsInUse::of(list);
    let mut nodes: Vec<NewNode> = Vec::new();
    for (name, url) in &given {
        let taken = list.nodes.keys().chain(nodes.iter().map(|node| &node.name));
        let name = parse_name(name, taken)?;
        let url = parse_url(&name, url)?;
        ports.claim(&name, &url, url.port)?;
        let zone = value_of(&arguments.zones, &name).map(parse_zone).transpose()?;
        nodes.push(NewNode { name, url, admin_port: DEFAULT_ADMIN_PORT, zone });
    }

    // The operator's choices come first, so that a default never takes one of them.
    for node in &mut nodes {
        if let Some(port) = value_of(&arguments.admin_ports, &node.name) {
            node.admin_port = parse_port(port)?;
            ports.claim(&node.name, &node.url, node.admin_port)?;
        }
    }
    for node in &mut nodes {
        if value_of(&arguments.admin_ports, &node.name).is_none() {
            node.admin_port = ports.free_below(&node.url);
            ports.claim(&node.name, &node.url, node.admin_port)?;
        }
        let listed = listing(node, list, arguments.replica)?;
        list.nodes.insert(node.name.clone(), listed);
    }
    Ok(nodes)
}

/// Three nodes for a new folder, and else one, with the first names that are free.
fn next_nodes(list: &NodeList, numbered: fn(usize) -> (String, String)) -> Vec<(String, String)> {
    let is_free = |(name, _): &(String, String)| {
        !list.nodes.keys().any(|taken| taken.as_str().eq_ignore_ascii_case(name))
    };
    (0..).map(numbered).filter(is_free).take(if list.nodes.is_empty() { 3 } else { 1 }).collect()
}

fn listing(node: &NewNode, list: &NodeList, replica: bool) -> Result<ListedNode> {
    let url = node.url.origin();
    let admin = Target { port: node.admin_port, ..node.url.clone() }.origin();
    let hosts = vec![node.url.host.clone()];
    let mut listed = ListedNode { client: url.clone(), url, admin, hosts, replica };
    if (list.compose || list.kubernetes.is_some()) && !is_dns_name(&node.url) {
        return Err(invalid(format!(
            "other containers cannot reach {} at {}",
            node.name, listed.url
        ))
        .hint("use its name in the containers' network, or leave --node out"));
    }
    if list.compose {
        let (client, admin) = compose::free_published_ports(list);
        listed.client = format!("https://127.0.0.1:{client}");
        listed.admin = format!("https://127.0.0.1:{admin}");
    }
    if let Some(namespace) = &list.kubernetes {
        listed.hosts = kubernetes::host_names(&node.url.host, namespace);
    }
    Ok(listed)
}

fn is_dns_name(url: &Target) -> bool {
    !url.is_loopback() && url.host.parse::<IpAddr>().is_err()
}

/// The Service would send the clients of the cluster to a replica too, whose reads may be stale.
fn check_takes_replicas(list: &NodeList) -> Result<()> {
    if list.kubernetes.is_some() {
        return Err(invalid("this folder is for Kubernetes, where each of its pods is a member").hint(
            "run `syncline serve --follow` in a workload of your own, with tls.ca and auth.node_token_file from the Secret `syncline`",
        ));
    }
    Ok(())
}

fn check_count(existing: usize, new: usize) -> Result<()> {
    if existing == 1 {
        return Err(invalid("this folder is for a single node, which no other can join")
            .hint("--replica adds a read replica; for a cluster, write a new folder with three nodes, and give one of them the data"));
    }
    if existing == 0 && new == 2 {
        return Err(invalid("a cluster needs three nodes")
            .hint("add a third; without [databases] in its configuration it only votes"));
    }
    Ok(())
}

/// Each value of `flag` must be for another of the given nodes.
fn check_named(nodes: &[(String, String)], flag: &str, values: &[(String, String)]) -> Result<()> {
    for (index, (name, _)) in values.iter().enumerate() {
        if !nodes.iter().any(|(node, _)| node == name) {
            return Err(invalid(format!("{flag} names {name:?}, which is none of the new nodes"))
                .hint("use a name of --node"));
        }
        if values[..index].iter().any(|(earlier, _)| earlier == name) {
            return Err(invalid(format!("{flag} names {name:?} twice")).hint("keep one"));
        }
    }
    Ok(())
}

fn value_of<'a>(values: &'a [(String, String)], node: &NodeName) -> Option<&'a str> {
    let (_, value) = values.iter().find(|(name, _)| name == node.as_str())?;
    Some(value)
}

/// Names are compared without case, as the file systems of macOS do.
fn parse_name<'a>(name: &str, taken: impl Iterator<Item = &'a NodeName>) -> Result<NodeName> {
    let refused = || invalid(format!("a node cannot be called {name:?}"));
    let parsed = NodeName::try_from(name.to_owned()).map_err(|why| refused().hint(why))?;
    let files = [NODE_LIST, ADMIN_TOKEN, CA_CERTIFICATE, CA_KEY, compose::FILE, kubernetes::FILE];
    if files.iter().any(|file| file.eq_ignore_ascii_case(name)) {
        return Err(refused().hint("a file beside the nodes' folders has this name"));
    }
    if taken.map(NodeName::as_str).any(|other| other.eq_ignore_ascii_case(name)) {
        return Err(invalid(format!("there is a node {name:?} already"))
            .hint("give each node a name of its own"));
    }
    Ok(parsed)
}

fn parse_url(node: &NodeName, url: &str) -> Result<Target> {
    let refused = |why: &str| {
        invalid(format!("{:?} cannot be the address of {node}: {why}", Address::new(url)))
            .hint("write https://HOST:PORT, as clients and the other nodes reach it")
    };
    let mut target = Target::read(url).map_err(refused)?;
    if !target.is_secure {
        return Err(refused("the nodes use TLS"));
    }
    // The parser takes a port that is out of range for none, and skips a fragment.
    let written = url.trim_end_matches('/');
    let origin = target.origin();
    let is_origin = written == origin || format!("{written}:443") == origin;
    if !is_origin || target.port == 0 {
        return Err(refused("only a port from 1 to 65535 may follow the host"));
    }
    target.host = certifiable(&target.host).map_err(refused)?;
    Ok(target)
}

/// The host as a certificate names it.
fn certifiable(host: &str) -> std::result::Result<String, &'static str> {
    if let Ok(address) = host.parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err("a node listens there, but no client can connect to it");
        }
        return Ok(address.to_string());
    }
    if host.ends_with('.') || ServerName::try_from(host).is_err() {
        return Err("a certificate cannot name this host");
    }
    Ok(host.to_ascii_lowercase())
}

fn parse_zone(zone: &str) -> Result<String> {
    match NodeName::try_from(zone.to_owned()) {
        Ok(_) => Ok(zone.to_owned()),
        Err(why) => Err(invalid(format!("a zone cannot be called {zone:?}")).hint(why)),
    }
}

fn parse_port(port: &str) -> Result<u16> {
    let parsed = port.parse().ok().filter(|port| *port > 0);
    parsed.ok_or_else(|| {
        invalid(format!("{port:?} is not a port number")).hint("give one from 1 to 65535")
    })
}

/// The ports that nodes listen on, each with its node's client address.
struct PortsInUse(Vec<(Target, u16)>);

impl PortsInUse {
    fn of(list: &NodeList) -> PortsInUse {
        let mut ports = Vec::new();
        for node in list.nodes.values() {
            let Ok(url) = Target::read(&node.url) else { continue };
            // With Compose, `admin` is a published port and not the node's own.
            if let (Ok(admin), false) = (Target::read(&node.admin), list.compose) {
                ports.push((url.clone(), admin.port));
            }
            ports.push((url.clone(), url.port));
        }
        PortsInUse(ports)
    }

    fn claim(&mut self, node: &NodeName, url: &Target, port: u16) -> Result<()> {
        if self.0.iter().any(|(other, used)| *used == port && is_same_host(other, url)) {
            let message = format!("{node} cannot have port {port} of {}: it is in use", url.host);
            return Err(
                invalid(message).hint("choose a port that is no node's client or admin port")
            );
        }
        self.0.push((url.clone(), port));
        Ok(())
    }

    /// Two host names may lead to one machine, unless their nodes have the same client port.
    fn free_below(&self, url: &Target) -> u16 {
        let may_share_machine = |other: &Target| other == url || other.port != url.port;
        let is_free = |port: &u16| {
            !self.0.iter().any(|(other, used)| used == port && may_share_machine(other))
        };
        let below = (FIRST_UNPRIVILEGED_PORT..url.port).rev();
        let mut candidates = below.chain(DEFAULT_ADMIN_PORT..=u16::MAX);
        candidates.find(is_free).expect("there are more ports than nodes")
    }
}

fn is_same_host(a: &Target, b: &Target) -> bool {
    if a.is_loopback() { listen_host(a) == listen_host(b) } else { a.host == b.host }
}

/// The address that a node binds. The host of its URL may be none of the machine's own, as behind NAT.
pub(crate) fn listen_host(url: &Target) -> String {
    let host = match url.host.parse::<IpAddr>() {
        Ok(IpAddr::V4(address)) if address.is_loopback() => &url.host,
        Ok(IpAddr::V6(address)) if address.is_loopback() => "[::1]",
        Ok(IpAddr::V6(_)) => "[::]",
        _ if url.is_loopback() => "127.0.0.1",
        _ => "0.0.0.0",
    };
    host.to_owned()
}

fn invalid(message: impl Into<String>) -> Error {
    Error::invalid(codes::INIT_NODES, message.into())
}
