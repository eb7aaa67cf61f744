//! What an added node takes from an existing node's configuration: the settings that must agree in a cluster.

use std::path::{Component, Path};

use syncline_base::error::Result;
use syncline_base::net::cluster_folder::{CONFIG, ClusterFolder, NodeName, node_file, unusable};
use toml::{Table, Value};

#[derive(Default)]
pub(crate) struct Inherited {
    /// Lines for `[cluster]`.
    pub cluster_keys: String,
    /// Whole sections, for the end of the file.
    pub sections: String,
    /// The path and the bytes of the backup's key, if that is in the node's folder.
    pub key_file: Option<(String, Vec<u8>)>,
    /// What was copied, for the operator.
    pub names: Vec<String>,
}

impl Inherited {
    pub fn read(folder: &ClusterFolder, node: &NodeName) -> Result<Inherited> {
        let file = node_file(node, CONFIG);
        let config = folder.read(&file)?.parse::<Table>().map_err(|error| {
            unusable(&folder.path.join(&file), error.message())
                .hint("correct it: new nodes take their shared settings from this file")
        })?;

        let mut inherited = Inherited::default();
        let mut sections = Table::new();
        for name in ["backup", "template"] {
            if let Some(section) = config.get(name) {
                sections.insert(name.into(), section.clone());
                inherited.names.push(format!("[{name}]"));
            }
        }
        inherited.cluster_keys =
            inherited.pick(&config, "cluster", &["lease", "replace_after"]).to_string();
        let limits = inherited.pick(&config, "limits", &["databases"]);
        if !limits.is_empty() {
            sections.insert("limits".into(), Value::Table(limits));
        }
        if !sections.is_empty() {
            inherited.sections = format!("\n# Keep these the same on every node.\n{sections}");
        }

        let key_file = config.get("backup").and_then(|backup| backup.get("key_file")?.as_str());
        if let Some(path) = key_file.filter(|path| stays_in_folder(path))
            && let source = folder.path.join(node_file(node, path))
            && source.exists()
        {
            let key = std::fs::read(&source).map_err(|error| unusable(&source, error))?;
            inherited.key_file = Some((path.into(), key));
            inherited.names.push(path.into());
        }
        Ok(inherited)
    }

    /// Those of `keys` that the section has.
    fn pick(&mut self, config: &Table, section: &str, keys: &[&str]) -> Table {
        let mut picked = Table::new();
        for &key in keys {
            if let Some(value) = config.get(section).and_then(|it| it.get(key)) {
                picked.insert(key.into(), value.clone());
                self.names.push(format!("{section}.{key}"));
            }
        }
        picked
    }
}

fn stays_in_folder(path: &str) -> bool {
    Path::new(path).components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
}
