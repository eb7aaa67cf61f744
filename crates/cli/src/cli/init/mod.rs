//! `init`: writes the [folder of a cluster](syncline_base::net::cluster_folder), adds nodes or read replicas to it, and renews its certificates.
//!
//! Each of the three checks its input and makes all files in memory first, so a refusal leaves nothing behind.
//!
//! Left out: copying the folders to their machines, revoking certificates, and replacing the authority.

mod arguments;
mod authority;
mod changes;
mod compose;
mod environment;
mod inherited;
mod kubernetes;
mod mirrors;
mod node_config;
mod plan;
mod report;

use std::time::SystemTime;

use syncline_api::{Entry, Grants, hash_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::cluster_folder::{
    ADMIN_TOKEN, CA_CERTIFICATE, CA_KEY, CONFIG, ClusterFolder, LOOPBACK_HOSTS, NODE_CERTIFICATE,
    NODE_KEY, NODE_LIST, NODE_TOKEN, NodeList, NodeName, TOKENS, node_file, unusable,
};

use super::exit::{Exit, Failure, Outcome};
use super::new_path;
use super::token;
use authority::{Authority, DAY, Validity};
use changes::{Changes, LockedFolder};
use inherited::Inherited;
use mirrors::Mirrors;
use node_config::Membership;
use plan::NewNode;
use report::Report;

pub(crate) use arguments::InitArgs;

const LIST_HEAD: &str = "# The nodes of this folder. Commands read it through SYNCLINE_DIR; the nodes do not need it.\n\n";

pub(crate) fn run(arguments: &InitArgs) -> Outcome {
    plan::check_options(arguments)?;
    mirrors::check_options(arguments)?;
    let now = SystemTime::now();
    let validity = Validity { now, expires: now + DAY * u32::from(arguments.days) };
    let report = if arguments.renew {
        renew(arguments, validity)?
    } else if arguments.add {
        add(arguments, validity)?
    } else {
        create(arguments, validity)?
    };
    report.print(arguments)?;
    Ok(Exit::Yes)
}

fn create(arguments: &InitArgs, validity: Validity) -> Result<Report, Failure> {
    new_path::check("--out", &arguments.out)?;
    let mut list = plan::new_list(arguments)?;
    let nodes = plan::add_nodes(&mut list, arguments)?;
    let mirrors = Mirrors::of(arguments)?;
    let admin_token = token::random()?;
    let node_token = token::random()?;
    let mut shared = SharedFiles {
        authority: Authority::create(validity.now)?,
        tokens: token_line("admin", "*:admin", &admin_token)
            + &token_line("node", "*:replicate", &node_token),
        node_token: format!("{node_token}\n"),
    };

    let mut changes = Changes::default();
    if arguments.monitoring {
        let metrics_token = token::random()?;
        shared.tokens += &token_line("prometheus", "*:monitor", &metrics_token);
        changes.create_private(kubernetes::METRICS_TOKEN, metrics_token);
    }
    changes.create_public(NODE_LIST, format!("{LIST_HEAD}{}", to_toml(&list)));
    changes.create_private(ADMIN_TOKEN, format!("{admin_token}\n"));
    changes.create_public(CA_CERTIFICATE, &shared.authority.pem);
    changes.create_private(CA_KEY, shared.authority.key_pem());
    let membership =
        if nodes.len() == 1 { Membership::Single } else { Membership::Founder(mirrors.as_ref()) };
    for node in &nodes {
        shared.create_node(&mut changes, node, &list, membership, validity)?;
        if let Some(key) = mirrors.as_ref().and_then(|it| it.key.as_ref()) {
            changes.create_private(node_file(&node.name, mirrors::BACKUP_KEY), key);
        }
    }
    if list.compose {
        let head = compose::head(arguments.image.as_deref().unwrap_or("syncline"));
        changes.create_public(compose::FILE, format!("{head}{}", services(&head, &nodes, &list)));
        environment::create(&mut changes, arguments)?;
    }
    if list.kubernetes.is_some() {
        kubernetes::create(&mut changes, arguments, &list, &nodes)?;
    }
    changes.apply(&LockedFolder::create(&arguments.out)?)?;
    let has_mirrors = mirrors.is_some();
    Ok(Report {
        list,
        nodes: names(nodes),
        expires: validity.expires,
        copied: Vec::new(),
        has_mirrors,
    })
}

fn add(arguments: &InitArgs, validity: Validity) -> Result<Report> {
    let locked = LockedFolder::open(&arguments.out)?;
    let folder = ClusterFolder::open(&arguments.out)?;
    let mut list = folder.list.clone();
    let nodes = plan::add_nodes(&mut list, arguments)?;
    // The list keeps the nodes that have left the cluster, whose folders may be gone.
    let members = || folder.list.members().map(|(name, _)| name);
    let has_folder = |name: &&NodeName| folder.path.join(name.as_str()).exists();
    let mut sources = Vec::from_iter(members().filter(has_folder));
    if sources.is_empty() {
        sources.extend(members().next());
    }
    let first = *sources.first().expect("an open folder has a node");
    let urls = Vec::from_iter(folder.list.members().map(|(_, node)| node.url.as_str())).join(", ");
    let shared = SharedFiles {
        authority: Authority::load(&folder)?,
        tokens: folder.read(node_file(first, TOKENS))?,
        node_token: folder.read(node_file(first, NODE_TOKEN))?,
    };

    let mut changes = Changes::default();
    let inherited;
    let membership = if arguments.replica {
        inherited = Inherited::for_replica(&folder, &sources)?;
        Membership::Replica(&inherited)
    } else {
        inherited = Inherited::for_member(&folder, &sources)?;
        Membership::Joins(&urls, &inherited)
    };
    let mut added = NodeList::default();
    for node in &nodes {
        shared.create_node(&mut changes, node, &list, membership, validity)?;
        for (path, bytes) in &inherited.files {
            changes.create_private(node_file(&node.name, path), bytes);
        }
        added.nodes.insert(node.name.clone(), list.nodes[&node.name].clone());
    }
    // These files only gain lines, and a count that `init` has written. So the operator's edits stay.
    if list.compose {
        let new = services(&folder.read(compose::FILE)?, &nodes, &list);
        let text = insert_below(&folder, compose::FILE, compose::NODES_LINE, &new)?;
        changes.replace(compose::FILE, text);
    }
    if list.kubernetes.is_some() {
        let text =
            insert_below(&folder, kubernetes::FILE, kubernetes::NODES_LINE, &pod_files(&nodes))?;
        let [before, after] =
            [folder.list.nodes.len(), list.nodes.len()].map(kubernetes::replicas_line);
        let has_only_pods = kubernetes::has_only_pods(&list);
        if !has_only_pods && folder.path.join(kubernetes::WORKLOAD).exists() {
            let message = "the nodes of this folder are the numbered pods of its StatefulSet";
            return Err(Error::invalid(codes::INIT_NODES, message)
                .hint("leave --node out to add the next pod"));
        }
        changes.replace(
            kubernetes::FILE,
            if has_only_pods { text.replacen(&before, &after, 1) } else { text },
        );
    }
    changes.replace(NODE_LIST, format!("{}\n{}", folder.read(NODE_LIST)?, to_toml(&added)));
    changes.apply(&locked)?;
    let Inherited { names: copied, has_mirrors, .. } = inherited;
    Ok(Report { list, nodes: names(nodes), expires: validity.expires, copied, has_mirrors })
}

/// The nodes keep their keys, so one file changes for each, and a certificate never meets the wrong key.
fn renew(arguments: &InitArgs, validity: Validity) -> Result<Report> {
    let locked = LockedFolder::open(&arguments.out)?;
    let folder = ClusterFolder::open(&arguments.out)?;
    let authority = Authority::load(&folder)?;
    let mut changes = Changes::default();
    for name in folder.list.nodes.keys() {
        let key = authority::read_key(&folder, &node_file(name, NODE_KEY))?;
        let hosts = certified_hosts(&folder.list, name);
        let certificate = authority.certify(name, &key, hosts, validity)?;
        changes.replace(node_file(name, NODE_CERTIFICATE), certificate);
    }
    changes.apply(&locked)?;
    let nodes = folder.list.nodes.keys().cloned().collect();
    Ok(Report {
        list: folder.list,
        nodes,
        expires: validity.expires,
        copied: Vec::new(),
        has_mirrors: false,
    })
}

/// What is the same for every node.
struct SharedFiles {
    authority: Authority,
    tokens: String,
    node_token: String,
}

impl SharedFiles {
    fn create_node(
        &self,
        changes: &mut Changes,
        node: &NewNode,
        list: &NodeList,
        membership: Membership<'_>,
        validity: Validity,
    ) -> Result<()> {
        let key = authority::new_key()?;
        let hosts = certified_hosts(list, &node.name);
        let certificate = self.authority.certify(&node.name, &key, hosts, validity)?;
        let file = |name| node_file(&node.name, name);
        let config = node_config::render(node, list, membership);
        match membership {
            Membership::Joins(_, inherited) if inherited.has_secret => {
                changes.create_private(file(CONFIG), config)
            }
            _ => changes.create_public(file(CONFIG), config),
        }
        changes.create_public(file(CA_CERTIFICATE), &self.authority.pem);
        changes.create_public(file(NODE_CERTIFICATE), certificate);
        changes.create_private(file(NODE_KEY), key.serialize_pem());
        changes.create_private(file(NODE_TOKEN), &self.node_token);
        changes.create_private(file(TOKENS), &self.tokens);
        Ok(())
    }
}

fn certified_hosts(list: &NodeList, node: &NodeName) -> Vec<String> {
    let listed = list.nodes[node].hosts.iter().chain(&list.hosts);
    let mut hosts: Vec<String> = listed.cloned().chain(LOOPBACK_HOSTS.map(String::from)).collect();
    hosts.sort();
    hosts.dedup();
    hosts
}

fn token_line(name: &str, scopes: &str, token: &str) -> String {
    let grants = Grants::parse(scopes).expect("the scopes are constants");
    format!("{}\n", Entry { name: name.into(), grants, hash: hash_of(token), expires: None })
}

fn to_toml(list: &NodeList) -> String {
    toml::to_string(list).expect("the list has only texts and tables")
}

fn services(file: &str, nodes: &[NewNode], list: &NodeList) -> String {
    nodes.iter().map(|node| compose::service(file, node, &list.nodes[&node.name])).collect()
}

fn pod_files(nodes: &[NewNode]) -> String {
    nodes.iter().map(|node| kubernetes::pod_files(&node.name)).collect()
}

fn names(nodes: Vec<NewNode>) -> Vec<NodeName> {
    nodes.into_iter().map(|node| node.name).collect()
}

/// The text of `file` with `new` below its line `line`.
fn insert_below(folder: &ClusterFolder, file: &str, line: &str, new: &str) -> Result<String> {
    let text = folder.read(file)?;
    let marker = format!("\n{line}\n");
    let Some((before, after)) = text.split_once(&marker) else {
        return Err(unusable(&folder.path.join(file), format!("it has no line {line:?}"))
            .hint("put that line back: new nodes go below it"));
    };
    Ok(format!("{before}{marker}{new}{after}"))
}
