//! What an added node takes from an existing node's configuration: the settings that must agree in a cluster. A read
//! replica takes the names of the databases, and the settings that decide how it serves them.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{CONFIG, ClusterFolder, NodeName, node_file, unusable};
use toml::de::DeTable;
use toml::{Table, Value};

use crate::config::is_managed_preset;

/// The keys of a database that name one node's own files.
const OWN_FILES: [&str; 3] = ["backing", "backing_file", "copy_file"];

/// The keys of a database that a replica takes. It gets no backup, queue or source, nor their secrets.
const REPLICA_KEYS: [&str; 4] = ["default", "foreign_keys", "transactions", "max_size"];

#[derive(Default)]
pub(crate) struct Inherited {
    /// Lines for `[cluster]`.
    pub cluster_keys: String,
    /// Whole sections, for the end of the file.
    pub sections: String,
    /// Whether those have the address of a queue, which may include a password.
    pub has_secret: bool,
    /// Whether they have an application's files, so that the node starts with `run`.
    pub has_mirrors: bool,
    /// The keys and secrets that they name, by path, if those are in the node's folder.
    pub files: BTreeMap<String, Vec<u8>>,
    /// What was copied, for the operator.
    pub names: Vec<String>,
}

impl Inherited {
    /// For a replica that follows all members of the folder. `nodes` are those whose configuration it may read.
    pub fn for_replica(folder: &ClusterFolder, nodes: &[&NodeName]) -> Result<Inherited> {
        let (node, config) = model_config(folder, nodes)?;
        let mut databases = followed_databases(&config);
        if databases.is_empty() {
            let file = folder.path.join(node_file(node, CONFIG));
            return Err(unusable(&file, "it has no database for a replica to follow")
                .hint("a replica follows the cluster's [databases.NAME], so declare one there"));
        }
        let urls = Vec::from_iter(folder.list.members().map(|(_, node)| node.url.as_str()));
        for database in databases.iter_mut().filter_map(|(_, database)| database.as_table_mut()) {
            database.retain(|key, _| REPLICA_KEYS.contains(&key));
            database.insert("follow".into(), urls.clone().into());
        }

        let mut names = Vec::from_iter(databases.keys().map(|name| format!("[databases.{name}]")));
        let mut sections = Table::from_iter([("databases".into(), Value::Table(databases))]);
        if let Some(limits) = config.get("limits") {
            sections.insert("limits".into(), limits.clone());
            names.push("[limits]".into());
        }
        let sections = format!(
            "# A read replica. It follows the first of these nodes that reaches the leader.\n{sections}"
        );
        Ok(Inherited { sections, names, ..Inherited::default() })
    }

    /// For a further member of the cluster.
    pub fn for_member(folder: &ClusterFolder, nodes: &[&NodeName]) -> Result<Inherited> {
        let (node, config) = model_config(folder, nodes)?;
        let mut inherited = Inherited::default();
        let mut sections = Table::new();
        let databases = managed_databases(&config);
        inherited.names.extend(databases.keys().map(|name| format!("[databases.{name}]")));
        inherited.has_secret = databases.values().any(|it| it.get("queue").is_some());
        inherited.has_mirrors = databases.values().any(|it| it.get("mirror").is_some());
        if !databases.is_empty() {
            sections.insert("databases".into(), Value::Table(databases));
        }
        for name in ["backup", "template", "limits"] {
            if let Some(section) = config.get(name) {
                sections.insert(name.into(), section.clone());
                inherited.names.push(format!("[{name}]"));
            }
        }
        if !sections.is_empty() {
            let text = in_written_order(sections.clone(), &folder.read(node_file(node, CONFIG))?);
            inherited.sections = format!("# Keep these the same on every node.\n{text}");
        }

        let mut cluster = Table::new();
        for key in ["lease", "replace_after"] {
            if let Some(value) = config.get("cluster").and_then(|it| it.get(key)) {
                cluster.insert(key.into(), value.clone());
                inherited.names.push(format!("cluster.{key}"));
            }
        }
        inherited.cluster_keys = cluster.to_string();

        for path in named_files(&sections).into_iter().filter(|path| stays_in_folder(path)) {
            let source = folder.path.join(node_file(node, path));
            if source.exists() {
                let bytes = std::fs::read(&source).map_err(|error| unusable(&source, error))?;
                inherited.files.insert(path.trim_start_matches("./").into(), bytes);
            }
        }
        inherited.names.extend(inherited.files.keys().cloned());
        Ok(inherited)
    }
}

/// The first of `nodes` that has a database in the cluster, because others may only vote.
fn model_config<'a>(
    folder: &ClusterFolder,
    nodes: &[&'a NodeName],
) -> Result<(&'a NodeName, Table)> {
    for node in nodes {
        let config = read_config(folder, node)?;
        if !managed_databases(&config).is_empty() {
            return Ok((node, config));
        }
    }
    Ok((nodes[0], read_config(folder, nodes[0])?))
}

fn read_config(folder: &ClusterFolder, node: &NodeName) -> Result<Table> {
    let file = node_file(node, CONFIG);
    folder.read(&file)?.parse().map_err(|error: toml::de::Error| {
        unusable(&folder.path.join(&file), error.message())
            .hint("correct it: new nodes take their shared settings from this file")
    })
}

/// Renders `sections` with their databases in the order of `config`, which is that of an application's files.
fn in_written_order(mut sections: Table, config: &str) -> String {
    let Some(Value::Table(databases)) = sections.remove("databases") else {
        return sections.to_string();
    };
    let parsed = DeTable::parse(config).ok();
    let start_of = |name: &str| {
        Some(parsed.as_ref()?.get_ref().get("databases")?.get_ref().get(name)?.span().start)
    };
    let mut databases = Vec::from_iter(databases);
    databases.sort_by_key(|(name, _)| start_of(name));
    let mut text = String::new();
    for database in databases {
        let section =
            Table::from_iter([("databases".into(), Value::Table(Table::from_iter([database])))]);
        text += &format!("{section}\n");
    }
    text + &sections.to_string()
}

/// Any other database belongs to its node alone, and a second one with its settings could be a second writer.
fn managed_databases(config: &Table) -> Table {
    let mut databases =
        config.get("databases").and_then(Value::as_table).cloned().unwrap_or_default();
    databases.retain(|_, database| {
        let text = |key| database.get(key).and_then(Value::as_str);
        // A source implies the preset.
        let preset = text("preset").or(database.get("mirror").map(|_| "mirror"));
        is_managed_preset(preset, text("acknowledge"))
    });
    for database in databases.iter_mut().filter_map(|(_, database)| database.as_table_mut()) {
        database.retain(|key, _| !OWN_FILES.contains(&key));
    }
    databases
}

/// The databases of a member's cluster, or all those of a single node, which has `main` if it names none.
fn followed_databases(config: &Table) -> Table {
    if config.contains_key("cluster") {
        return managed_databases(config);
    }
    let named = config.get("databases").and_then(Value::as_table).filter(|it| !it.is_empty());
    named.cloned().unwrap_or_else(|| Table::from_iter([("main".into(), Table::new().into())]))
}

/// The values of all keys `…_file`, at any depth.
fn named_files(table: &Table) -> Vec<&str> {
    let mut paths = Vec::new();
    for (key, value) in table {
        match value {
            Value::Table(inner) => paths.extend(named_files(inner)),
            Value::String(path) if key.ends_with("_file") => paths.push(path.as_str()),
            _ => {}
        }
    }
    paths
}

fn stays_in_folder(path: &str) -> bool {
    Path::new(path).components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
}
