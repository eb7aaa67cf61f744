//! What `init` prints: the nodes that it wrote, and the next commands.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use syncline_base::change::Timestamp;
use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{CA_KEY, NODE_CERTIFICATE, NodeList, NodeName};
use syncline_base::net::http::Target;
use syncline_base::quoting;

use super::arguments::InitArgs;
use super::{compose, kubernetes};
use crate::cli::output::{print, print_line, short};

const APPLICATION_NOTE: &str = "\
Start each node in your application's working directory. COMMAND starts the application
at 127.0.0.1:3000, and its clients connect to port 80 of any node. Only one node may have
the application's files at the first start. Nodes on one machine need their own ports and files.
";

pub(crate) struct Report {
    pub list: NodeList,
    /// The nodes that are new, or have new certificates.
    pub nodes: Vec<NodeName>,
    pub expires: SystemTime,
    /// The settings and files that new nodes have taken from an existing one.
    pub copied: Vec<String>,
    /// Whether the new nodes start with `run`.
    pub has_mirrors: bool,
}

impl Report {
    pub fn print(&self, arguments: &InitArgs) -> Result<()> {
        let since_epoch = self.expires.duration_since(UNIX_EPOCH).unwrap_or_default();
        let expires = short(Timestamp(since_epoch.as_secs() * 1_000_000));
        let next = self.next_commands(arguments);
        if arguments.json {
            for name in &self.nodes {
                let node = &self.list.nodes[name];
                let folder = arguments.out.join(name.as_str()).display().to_string();
                print_line(json!({
                    "type": "node", "name": name, "folder": folder, "url": node.url,
                    "client": node.client, "admin": node.admin, "expires": expires,
                    "copied": self.copied, "replica": node.replica,
                }))?;
            }
            return print_line(json!({"type": "next", "commands": next}));
        }

        let mut text = self.table();
        text += &format!("\nThe certificates expire at {expires}.\n");
        if arguments.renew {
            text += &format!(
                "A node that runs from a copy of its folder needs its new {NODE_CERTIFICATE}. No node needs a restart.\n"
            );
        } else if arguments.add {
            if !self.copied.is_empty() {
                text += &format!(
                    "Copied from an existing node's folder: {}.\n",
                    self.copied.join(", ")
                );
            }
            text += "First copy any settings that you have changed only on the running nodes.\n";
        } else {
            let folder = arguments.out.display();
            text += &format!("Keep {folder} private: its {CA_KEY} signs certificates.\n");
        }
        if arguments.kubernetes.is_some() && !kubernetes::has_only_pods(&self.list) {
            text += "These nodes are not the pods of a StatefulSet, so the folder has only their Secret.\n";
        }
        if arguments.replica && !self.list.compose {
            text += "To read a replica with SQLite's own tools, start it with --copy-file FILE.\n";
        }
        if self.has_mirrors {
            text += &format!("\n{APPLICATION_NOTE}");
        }
        text += "\nNext:\n";
        for command in next {
            text += &format!("  {command}\n");
        }
        print(&text)
    }

    fn table(&self) -> String {
        let mut rows = vec![["NODE", "CLIENTS", "OPERATORS"]];
        for name in &self.nodes {
            let node = &self.list.nodes[name];
            rows.push([name.as_str(), &node.client, &node.admin]);
        }
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        let line = |[name, client, admin]: &[&str; 3]| {
            format!("{name:0$}  {client:1$}  {admin}\n", width(0), width(1))
        };
        rows.iter().map(line).collect()
    }

    fn next_commands(&self, arguments: &InitArgs) -> Vec<String> {
        let folder = &arguments.out;
        let is_replica = |name: &&NodeName| self.list.nodes[*name].replica;
        let first = self.nodes.iter().min_by_key(is_replica).expect("a report has a node");
        let mut admin = self.list.nodes[first].admin.clone();
        let mut commands = Vec::new();
        if let Some(namespace) = &self.list.kubernetes {
            let kubectl = quoting::command("kubectl -n {}", &[namespace]);
            commands.push(quoting::command("kubectl apply -k {}", &[&quoting::path(folder)]));
            let replicas = self.list.nodes.len();
            let file = std::fs::read_to_string(folder.join(kubernetes::FILE)).unwrap_or_default();
            if arguments.add && !file.contains(&kubernetes::replicas_line(replicas)) {
                commands
                    .push(format!("{kubectl} scale statefulset syncline --replicas {replicas}"));
            }
            commands.push(format!("{kubectl} port-forward {first} 8079   # in another terminal"));
            admin = "https://127.0.0.1:8079".into();
        } else if !arguments.renew {
            commands.extend(self.start_commands(folder));
        }
        let absolute = std::path::absolute(folder).unwrap_or_else(|_| folder.clone());
        commands.push(quoting::command("export SYNCLINE_DIR={}", &[&absolute.display()]));
        let is_in_cluster = !is_replica(&first) && self.list.members().count() > 1;
        commands.push(match is_in_cluster {
            true => quoting::command("syncline cluster status {}", &[&admin]),
            false => quoting::command("syncline status {}", &[&admin]),
        });
        commands
    }

    fn start_commands(&self, folder: &Path) -> Vec<String> {
        if self.list.compose {
            let file = quoting::path(folder.join(compose::FILE));
            return vec![quoting::command("docker compose -f {} up -d", &[&file])];
        }
        let mut commands = Vec::new();
        for name in &self.nodes {
            let own = quoting::path(folder.join(name.as_str()));
            match Target::read(&self.list.nodes[name].url) {
                Ok(url) if !url.is_loopback() => {
                    let host = &url.host;
                    let remote =
                        if host.contains(':') { format!("[{host}]") } else { host.clone() };
                    // scp takes what precedes a colon for a host, unless it has a slash.
                    let is_ambiguous =
                        own.split('/').next().is_some_and(|first| first.contains(':'));
                    let local = if is_ambiguous { format!("./{own}") } else { own };
                    commands
                        .push(quoting::command("scp -rp {} {}", &[&local, &format!("{remote}:")]));
                    let start = match self.has_mirrors {
                        true => quoting::command(
                            "syncline run -c ~/{} --publish 80:3000 -- COMMAND",
                            &[name],
                        ),
                        false => quoting::command("syncline serve -c {}", &[name]),
                    };
                    commands.push(format!("{start}   # on {host}"));
                }
                _ if self.has_mirrors => {
                    let own = folder.join(name.as_str());
                    let absolute = std::path::absolute(&own).unwrap_or(own);
                    commands.push(quoting::command(
                        "syncline run -c {} --publish 80:3000 -- COMMAND   # in a terminal of its own",
                        &[&absolute.display()],
                    ));
                }
                _ => commands.push(quoting::command(
                    "syncline serve -c {}   # in a terminal of its own",
                    &[&own],
                )),
            }
        }
        commands
    }
}
