//! What an added node takes from an existing node's configuration: the settings that must agree in a cluster.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{CONFIG, ClusterFolder, NodeName, node_file, unusable};
use toml::de::DeTable;
use toml::{Table, Value};

use crate::config::is_managed_preset;

/// The keys of a database that name one node's own files.
const OWN_FILES: [&str; 3] = ["backing", "backing_file", "copy_file"];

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
    /// Reads the first of `nodes` that has a database in the cluster, because others may only vote.
    pub fn read(folder: &ClusterFolder, nodes: &[&NodeName]) -> Result<Inherited> {
        for node in nodes {
            let config = read_config(folder, node)?;
            if !managed_databases(&config).is_empty() {
                return Inherited::of(folder, node, &config);
            }
        }
        Inherited::of(folder, nodes[0], &read_config(folder, nodes[0])?)
    }

    fn of(folder: &ClusterFolder, node: &NodeName, config: &Table) -> Result<Inherited> {
        let mut inherited = Inherited::default();
        let mut sections = Table::new();
        let databases = managed_databases(config);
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
