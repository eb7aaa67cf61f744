//! The folder that `syncline init` writes, and its list of nodes.
//!
//! ```text
//! DIR/nodes.toml    the list: each node's addresses, and the names in its certificate
//! DIR/admin.token   the operator's token
//! DIR/ca.pem        the authority, and ca.key, its private key
//! DIR/NAME/         all that one node needs
//! ```

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::http::Target;
use crate::codes;
use crate::error::{Error, Result};

pub const NODE_LIST: &str = "nodes.toml";
pub const ADMIN_TOKEN: &str = "admin.token";
pub const CA_CERTIFICATE: &str = "ca.pem";
pub const CA_KEY: &str = "ca.key";

// In a node's folder, beside a copy of `CA_CERTIFICATE`.
pub const CONFIG: &str = "syncline.toml";
pub const NODE_CERTIFICATE: &str = "node.pem";
pub const NODE_KEY: &str = "node.key";
pub const NODE_TOKEN: &str = "node.token";
pub const TOKENS: &str = "tokens";

/// Every certificate has these, for probes and tunnels.
pub const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The contents of `nodes.toml`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NodeList {
    /// Whether the folder has a file for Docker Compose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compose: bool,
    /// The namespace, if the nodes are pods.
    pub kubernetes: Option<String>,
    /// Names of every node, such as a load balancer's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<NodeName, ListedNode>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ListedNode {
    /// Where the other nodes reach it.
    pub url: String,
    /// Where the operator reaches `listen`. It differs from `url` for a container.
    pub client: String,
    /// Where the operator reaches `admin_listen`.
    pub admin: String,
    /// Its own names.
    pub hosts: Vec<String>,
    /// Whether it only follows the other nodes, and is no member of their cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replica: bool,
}

/// A name that is safe as one part of a path, and between quotes in TOML and YAML.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct NodeName(String);

impl TryFrom<String> for NodeName {
    type Error = &'static str;

    fn try_from(name: String) -> std::result::Result<NodeName, &'static str> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let begins_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if !begins_well || name.len() > 63 || !name.chars().all(is_plain) {
            return Err(
                "a name begins with a letter or digit, and has at most 63 letters, digits, `-`, `_` and `.`",
            );
        }
        Ok(NodeName(name))
    }
}

impl NodeName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Display for NodeName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl NodeList {
    /// The nodes that are no read replicas.
    pub fn members(&self) -> impl Iterator<Item = (&NodeName, &ListedNode)> {
        self.nodes.iter().filter(|(_, node)| !node.replica)
    }

    /// Whether `url` has TLS and a host that one of the certificates names.
    pub fn covers(&self, url: &str) -> bool {
        let Ok(target) = Target::read(url) else { return false };
        // `?ca=FILE` asks to trust another authority than the folder's.
        if !target.is_secure || target.ca.is_some() {
            return false;
        }
        let own = self.nodes.values().flat_map(|node| &node.hosts);
        let mut hosts = own.chain(&self.hosts).map(String::as_str).chain(LOOPBACK_HOSTS);
        hosts.any(|host| host.eq_ignore_ascii_case(&target.host))
    }

    /// The admin address of the node whose client address is `url`.
    pub fn admin_of(&self, url: &str) -> Option<&str> {
        Some(&self.nodes.values().find(|node| is_same_address(&node.client, url))?.admin)
    }

    /// Whether `url` is a node's client or admin address, or a local port that may be forwarded to a pod.
    pub fn has_address(&self, url: &str) -> bool {
        let mut listed = self.nodes.values().flat_map(|node| [&node.client, &node.admin]);
        self.kubernetes.is_some() || listed.any(|listed| is_same_address(listed, url))
    }
}

/// In `asked`, `localhost` stands for any loopback address.
fn is_same_address(listed: &str, asked: &str) -> bool {
    let (Ok(listed), Ok(asked)) = (Target::read(listed), Target::read(asked)) else { return false };
    let is_same_host = listed.host.eq_ignore_ascii_case(&asked.host)
        || (listed.is_loopback() && asked.host.eq_ignore_ascii_case("localhost"));
    is_same_host && listed.port == asked.port && listed.is_secure == asked.is_secure
}

pub struct ClusterFolder {
    pub path: PathBuf,
    pub list: NodeList,
}

impl ClusterFolder {
    pub fn open(path: &Path) -> Result<ClusterFolder> {
        let file = path.join(NODE_LIST);
        let text = std::fs::read_to_string(&file).map_err(|error| unusable(&file, error))?;
        let list: NodeList =
            toml::from_str(&text).map_err(|error| unusable(&file, error.message()))?;
        if list.members().next().is_none() {
            return Err(unusable(&file, "it lists no node"));
        }
        Ok(ClusterFolder { path: path.to_owned(), list })
    }

    /// The folder that `SYNCLINE_DIR` names, if the variable is set.
    pub fn from_environment() -> Result<Option<ClusterFolder>> {
        let path = std::env::var_os("SYNCLINE_DIR").filter(|path| !path.is_empty());
        path.map(|path| ClusterFolder::open(Path::new(&path))).transpose()
    }

    /// Reads a file, by its path within the folder.
    pub fn read(&self, file: impl AsRef<Path>) -> Result<String> {
        let file = self.path.join(file);
        std::fs::read_to_string(&file).map_err(|error| unusable(&file, error))
    }
}

/// The path of a node's file within the folder.
pub fn node_file(node: &NodeName, file: &str) -> PathBuf {
    Path::new(node.as_str()).join(file)
}

pub fn unusable(file: &Path, why: impl Display) -> Error {
    Error::invalid(codes::INIT_FOLDER, format!("{} cannot be used: {why}", file.display()))
        .hint("SYNCLINE_DIR, --out and --dir name the whole folder that `syncline init` wrote")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = r#"
        hosts = ["db.example"]
        [nodes.a]
        url = "https://db1.example:8080"
        client = "https://db1.example:8080"
        admin = "https://db1.example:8079"
        hosts = ["db1.example"]"#;

    #[test]
    fn the_list_covers_its_hosts_over_tls_only() {
        let list: NodeList = toml::from_str(LIST).unwrap();
        for url in ["https://DB1.example:8079/main", "https://db.example", "https://[::1]:1"] {
            assert!(list.covers(url), "{url}");
        }
        for url in [
            "http://db1.example:8080",
            "http://127.0.0.1:8080",
            "https://db2.example:8080",
            "https://db1.example.other.example:8080",
            "https://db1.example:8080@other.example",
            "https://db1.example:8080?ca=other.pem",
        ] {
            assert!(!list.covers(url), "{url}");
        }
    }

    #[test]
    fn localhost_finds_only_a_node_on_loopback() {
        let remote: NodeList = toml::from_str(LIST).unwrap();
        let local: NodeList = toml::from_str(&LIST.replace("db1.example", "127.0.0.1")).unwrap();
        assert_eq!(remote.admin_of("https://DB1.example:8080"), Some("https://db1.example:8079"));
        assert_eq!(remote.admin_of("https://localhost:8080"), None);
        assert_eq!(local.admin_of("https://localhost:8080"), Some("https://127.0.0.1:8079"));
        assert_eq!(local.admin_of("https://localhost:8180"), None);
    }

    #[test]
    fn a_list_whose_name_leaves_the_folder_is_refused() {
        let list = LIST.replace("nodes.a", "nodes.\"../a\"");
        let error = toml::from_str::<NodeList>(&list).unwrap_err();
        assert!(error.message().contains("a name begins with"), "{error}");
    }
}
