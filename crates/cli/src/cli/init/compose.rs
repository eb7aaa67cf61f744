//! The folder's file for Docker Compose.

use syncline_base::net::Address;
use syncline_base::net::cluster_folder::{CONFIG, ListedNode, NodeList};

use super::environment::{CREDENTIALS, SETTINGS};
use super::plan::NewNode;

pub(crate) const FILE: &str = "compose.yaml";

/// The line below which the nodes stand.
pub(crate) const NODES_LINE: &str = "services:";

/// Files of version 0.4.0 lack it, and their services name the image themselves.
const IMAGE_ANCHOR: &str = "x-image: &image ";

pub(crate) fn head(image: &str) -> String {
    format!(
        "# `docker compose up -d` starts the nodes. Each runs as the owner of its folder, and keeps its data there.
# {SETTINGS} has the settings of all nodes. After a change, run the command again.

{IMAGE_ANCHOR}\"{image}\"

{NODES_LINE}
"
    )
}

/// The name and the URL of the node with this number: a to z, and then n26.
pub(crate) fn node(number: usize) -> (String, String) {
    let name = ('a'..='z').nth(number).map_or(format!("n{number}"), String::from);
    let url = format!("https://{name}:8080");
    (name, url)
}

/// The first client port of 8080, 8180, … that no node publishes, and the admin port below it.
pub(crate) fn free_published_ports(list: &NodeList) -> (u32, u32) {
    let mut port = 8080;
    while list.nodes.values().any(|node| node.client.ends_with(&format!(":{port}"))) {
        port += 100;
    }
    (port, port - 1)
}

/// The text of a node for `file`.
pub(crate) fn service(file: &str, node: &NewNode, listed: &ListedNode) -> String {
    let shared = match file.contains(IMAGE_ANCHOR) {
        true => format!("image: *image\n    env_file: [{SETTINGS}, {CREDENTIALS}]"),
        false => "image: syncline".into(),
    };
    let NewNode { name, url, admin_port, .. } = node;
    let host = &url.host;
    let port = url.port;
    let published = Address::new(&listed.client).rest;
    let published_admin = Address::new(&listed.admin).rest;
    // The image's user could not read the private files.
    let user = rustix::process::geteuid().as_raw();
    let group = rustix::process::getegid().as_raw();
    format!(
        r#"  "{name}":
    {shared}
    command: [serve, -c, /var/lib/syncline/{CONFIG}]
    user: "{user}:{group}"
    environment: {{SYNCLINE__NODE__DATA_DIR: /var/lib/syncline/data}}
    volumes: ["./{name}:/var/lib/syncline"]
    networks: {{default: {{aliases: ["{host}"]}}}}
    ports: ["{published}:{port}", "{published_admin}:{admin_port}"]
    healthcheck:
      test: [CMD-SHELL, "syncline health --local http://127.0.0.1:{port} || exit 1"]
    stop_grace_period: 30s
    restart: unless-stopped
"#
    )
}
