//! The text of a node's `syncline.toml`.

use syncline_base::net::cluster_folder::{
    CA_CERTIFICATE, NODE_CERTIFICATE, NODE_KEY, NODE_TOKEN, NodeList, TOKENS,
};

use super::inherited::Inherited;
use super::mirrors::Mirrors;
use super::plan::{NewNode, listen_host};

/// How a node finds its cluster.
#[derive(Clone, Copy)]
pub(crate) enum Membership<'a> {
    /// It is in none.
    Single,
    /// It forms one with all nodes of the list.
    Founder(Option<&'a Mirrors>),
    /// It asks the nodes at these addresses, which commas separate.
    Joins(&'a str, &'a Inherited),
    /// It is in none, and follows the other nodes.
    Replica(&'a Inherited),
}

pub(crate) fn render(node: &NewNode, list: &NodeList, membership: Membership<'_>) -> String {
    let name = &node.name;
    let mut advertise = node.url.clone();
    if let Some(namespace) = &list.kubernetes {
        // A session's later requests go to this address, also from other namespaces.
        advertise.host += &format!(".{namespace}.svc");
    }
    let url = advertise.origin();
    let host = listen_host(&node.url);
    let listen = format!("listen = \"{host}:{}\"", node.url.port);
    let admin_listen = format!("admin_listen = \"{host}:{}\"", node.admin_port);

    let mut optional = String::new();
    let hosts = list.nodes[name].hosts.iter().chain(&list.hosts);
    let hosts: Vec<&String> = hosts.filter(|host| **host != advertise.host).collect();
    if !hosts.is_empty() {
        optional += &format!("hosts = {hosts:?}\n");
    }
    if let Some(zone) = &node.zone {
        optional += &format!("zone = \"{zone}\"\n");
    }

    let cluster = cluster_section(list, membership);
    let main = |preset: &str| format!("[databases.main]\n{preset}\n");
    let databases = match membership {
        Membership::Single => {
            main("preset = \"readers\"                   # one writer, which syncs each write")
        }
        Membership::Founder(Some(mirrors)) => mirrors.sections.clone(),
        Membership::Founder(None) => main(
            "preset = \"quorum\"                    # a write is done when most copies have it",
        ),
        Membership::Joins(_, inherited) | Membership::Replica(inherited) => {
            inherited.sections.clone()
        }
    };
    let start = match membership {
        Membership::Founder(Some(_))
        | Membership::Joins(_, Inherited { has_mirrors: true, .. }) => {
            "run this in your application's directory:\n# syncline run -c FOLDER --publish 80:3000 -- COMMAND"
        }
        _ => "run `syncline serve` in it.",
    };
    format!(
        r#"# Node {name}. Copy this folder to its machine, and {start}

[node]
name = "{name}"
relative_to = "file"                 # paths start from this folder
data_dir = "data"
{listen:<36} # clients and other nodes
{admin_listen:<36} # operators: commands, console, metrics
advertise = "{url}"
{optional}
[tls]
mode = "files"
cert = "{NODE_CERTIFICATE}"                    # `syncline init --renew` replaces it
key = "{NODE_KEY}"
ca = "{CA_CERTIFICATE}"

[auth]
mode = "tokens"
tokens_file = "{TOKENS}"               # hashes; the same on every node
node_token_file = "{NODE_TOKEN}"       # what this node sends to the others

{cluster}{databases}"#
    )
}

fn cluster_section(list: &NodeList, membership: Membership<'_>) -> String {
    match membership {
        Membership::Single | Membership::Replica(_) => String::new(),
        Membership::Founder(_) => {
            let members =
                list.nodes.iter().map(|(name, node)| format!("\"{name}\" = {:?}", node.url));
            let members = members.collect::<Vec<_>>().join(", ");
            format!(
                "[cluster]\n# The first nodes. Update this list only if you form the cluster again.\nmembers = {{ {members} }}\n\n"
            )
        }
        Membership::Joins(urls, Inherited { cluster_keys, .. }) => {
            format!(
                "[cluster]\n# Nodes of the cluster. One of them must be running.\njoin = {urls:?}\n{cluster_keys}\n"
            )
        }
    }
}
