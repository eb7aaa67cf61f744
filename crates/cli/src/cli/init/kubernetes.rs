//! The folder's files for Kubernetes.
//!
//! The kustomization names the folder's files, and has no copy of them. So `kubectl apply -k` always applies the current
//! certificates, tokens and configurations. The nodes reload the first two. A change of their variables renames the object
//! that holds those, which restarts the pods one by one.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::cluster_folder::{
    CA_CERTIFICATE, CONFIG, NODE_CERTIFICATE, NODE_KEY, NODE_TOKEN, NodeList, NodeName, TOKENS,
};

use super::arguments::InitArgs;
use super::changes::Changes;
use super::environment::{CREDENTIALS, SETTINGS};
use super::plan::NewNode;

pub(crate) const FILE: &str = "kustomization.yaml";
pub(crate) const WORKLOAD: &str = "workload.yaml";
pub(crate) const MONITORING: &str = "monitoring.yaml";
pub(crate) const METRICS_TOKEN: &str = "metrics.token";

/// The Service that clients use.
pub(crate) const SERVICE: &str = "syncline";

/// The line below which the nodes stand.
pub(crate) const NODES_LINE: &str = "    files:";

const MANIFEST: &str = include_str!("../../../embedded/kubernetes.yaml");
const ALERT_RULES: &str = include_str!("../../../embedded/syncline.rules.yml");

/// The name and the URL of the StatefulSet's pod with this number.
pub(crate) fn pod(number: usize) -> (String, String) {
    (format!("syncline-{number}"), format!("https://syncline-{number}.syncline-peers:8080"))
}

/// Whether the nodes are exactly the first pods of the StatefulSet. Other nodes need a workload of the operator's.
pub(crate) fn has_only_pods(list: &NodeList) -> bool {
    (0..list.nodes.len()).map(pod).all(|(name, url)| {
        list.nodes.iter().any(|(listed, node)| listed.as_str() == name && node.url == url)
    })
}

pub(crate) fn is_namespace(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&text.len()) && text.chars().all(is_plain) && text.trim_matches('-') == text
}

/// The names that the cluster's DNS has for `host`.
pub(crate) fn host_names(host: &str, namespace: &str) -> Vec<String> {
    vec![
        host.to_owned(),
        format!("{host}.{namespace}"),
        format!("{host}.{namespace}.svc"),
        format!("{host}.{namespace}.svc.cluster.local"),
    ]
}

pub(crate) fn create(
    changes: &mut Changes,
    arguments: &InitArgs,
    list: &NodeList,
    nodes: &[NewNode],
) -> Result<()> {
    let namespace = list.kubernetes.as_deref().expect("the folder is for Kubernetes");
    let mut text = secret(namespace, &nodes[0].name);
    text.extend(nodes.iter().map(|node| pod_files(&node.name)));
    if has_only_pods(list) {
        text += &deployment(nodes.len(), arguments.monitoring);
        let default = concat!("syncline:", env!("CARGO_PKG_VERSION"));
        changes.create_public(WORKLOAD, workload(arguments.image.as_deref().unwrap_or(default)));
        super::environment::create(changes, arguments)?;
        if arguments.monitoring {
            changes.create_public(MONITORING, monitoring());
        }
    } else if arguments.image.is_some() || arguments.backup.is_some() || arguments.monitoring {
        let (name, url) = pod(0);
        let message =
            "--image, --backup and --monitoring need nodes that are the pods of the StatefulSet";
        return Err(Error::invalid(codes::INIT_NODES, message)
            .hint(format!("leave --node out, or number the nodes from {name}={url}")));
    }
    changes.create_public(FILE, text);
    Ok(())
}

/// The beginning of the kustomization, up to its nodes. What all pods share comes from the folder of `first`.
fn secret(namespace: &str, first: &NodeName) -> String {
    format!(
        r#"# Run `kubectl apply -k` on this folder after every change to it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: "{namespace}"
secretGenerator:
  - name: syncline
    options: {{disableNameSuffixHash: true}}
{NODES_LINE}
      - {CA_CERTIFICATE}
      - {first}/{TOKENS}
      - {first}/{NODE_TOKEN}
"#
    )
}

/// The rest of the kustomization.
fn deployment(pods: usize, has_monitoring: bool) -> String {
    let mut text = format!("  - name: syncline-credentials\n    envs: [{CREDENTIALS}]\n");
    let mut resources = vec![WORKLOAD];
    if has_monitoring {
        text += "  - name: syncline-metrics\n    options: {disableNameSuffixHash: true}\n";
        text += &format!("    files: [{CA_CERTIFICATE}, {METRICS_TOKEN}]\n");
        resources.push(MONITORING);
    }
    text += &format!("configMapGenerator:\n  - name: syncline-settings\n    envs: [{SETTINGS}]\n");
    text + &format!("resources: [{}]\nreplicas:\n{}", resources.join(", "), replicas_line(pods))
}

pub(crate) fn replicas_line(pods: usize) -> String {
    format!("  - {{name: syncline, count: {pods}}}\n")
}

fn workload(image: &str) -> String {
    let (_, objects) =
        MANIFEST.split_once("\napiVersion:").expect("a comment precedes the first object");
    let objects = objects
        .replacen("image: syncline\n", &format!("image: \"{image}\"\n"), 1)
        .replacen("  replicas: 3\n", "", 1);
    format!(
        "# You may edit this file: `syncline init` never changes it. {FILE} has the number of pods.\napiVersion:{objects}"
    )
}

fn monitoring() -> String {
    let (_, groups) = ALERT_RULES.split_once("\ngroups:\n").expect("a comment precedes the groups");
    let indented = |line: &str| format!("  {line}").trim_end().to_owned() + "\n";
    let groups: String = groups.lines().map(indented).collect();
    format!(
        r"# For the Prometheus Operator. If your Prometheus selects these objects by a label, add that label to both.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{name: syncline}}
spec:
  # The alert rules expect the job `syncline`.
  jobLabel: app
  selector:
    matchLabels: {{app: syncline}}
  podMetricsEndpoints:
    - port: admin
      scheme: https
      authorization:
        credentials: {{name: syncline-metrics, key: {METRICS_TOKEN}}}
      tlsConfig:
        serverName: {SERVICE}
        ca:
          secret: {{name: syncline-metrics, key: {CA_CERTIFICATE}}}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{name: syncline}}
spec:
  groups:
{groups}"
    )
}

pub(crate) fn pod_files(pod: &NodeName) -> String {
    let files = [("toml", CONFIG), ("crt", NODE_CERTIFICATE), ("key", NODE_KEY)];
    files.map(|(ending, file)| format!("      - {pod}.{ending}={pod}/{file}\n")).concat()
}
