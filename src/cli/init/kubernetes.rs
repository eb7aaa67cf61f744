//! The Secret that `packaging/cluster/kubernetes.yaml` mounts.
//!
//! It is a kustomization that names the folder's files, and no copy of them. So `kubectl apply -k` always applies the
//! current certificates, tokens and configurations.

use crate::net::cluster_folder::{
    CA_CERTIFICATE, CONFIG, NODE_CERTIFICATE, NODE_KEY, NODE_TOKEN, NodeName, TOKENS,
};

pub const FILE: &str = "kustomization.yaml";

/// The Service that clients use.
pub const SERVICE: &str = "syncline";

/// The line below which the nodes stand.
pub const NODES_LINE: &str = "    files:";

pub fn default_nodes() -> Vec<(String, String)> {
    let pod = |n| (format!("syncline-{n}"), format!("https://syncline-{n}.syncline-peers:8080"));
    (0..3).map(pod).collect()
}

pub fn is_namespace(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&text.len()) && text.chars().all(is_plain) && text.trim_matches('-') == text
}

/// The names that the cluster's DNS has for `host`.
pub fn host_names(host: &str, namespace: &str) -> Vec<String> {
    vec![
        host.to_owned(),
        format!("{host}.{namespace}"),
        format!("{host}.{namespace}.svc"),
        format!("{host}.{namespace}.svc.cluster.local"),
    ]
}

/// The file without its nodes. What all pods share comes from the folder of `first`.
pub fn head(namespace: &str, first: &NodeName) -> String {
    format!(
        r#"# `kubectl apply -k` of this folder creates or updates the Secret that the pods mount.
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

pub fn pod_files(pod: &NodeName) -> String {
    let files = [("toml", CONFIG), ("crt", NODE_CERTIFICATE), ("key", NODE_KEY)];
    files.map(|(ending, file)| format!("      - {pod}.{ending}={pod}/{file}\n")).concat()
}
