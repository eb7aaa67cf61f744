//! `--mirror`: an application's files as databases of the cluster.
//!
//! They get the names and the backup locations that a single `run` gives them, so its backup goes on in the cluster.

use std::path::Path;

use syncline_backup::{Place, check_key_file};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::cluster_folder::unusable;
use toml::Value;

use super::arguments::InitArgs;
use crate::cli::new_path;
use crate::cli::run::further_file_name;
use crate::config::{real_path, source_path};

/// In each node's folder.
pub(crate) const BACKUP_KEY: &str = "backup.key";

pub(crate) struct Mirrors {
    /// For the end of each configuration.
    pub sections: String,
    /// The contents of [`BACKUP_KEY`].
    pub key: Option<Vec<u8>>,
}

/// Refuses the options that cannot work with `--mirror`.
pub(crate) fn check_options(arguments: &InitArgs) -> Result<()> {
    let (what, hint) = match () {
        () if arguments.mirror.is_empty() => return Ok(()),
        () if arguments.compose || arguments.kubernetes.is_some() => (
            "the containers of --compose and --kubernetes run `syncline serve`, and not your application",
            "name the nodes with --node, and start `syncline run` in your application's own image",
        ),
        () if arguments.add => {
            ("an added node takes its mirrors from the existing nodes", "leave --mirror out")
        }
        () if arguments.nodes.len() < 3 => (
            "--mirror needs three nodes",
            "a single machine needs no folder: `syncline run --mirror FILE --backup LOCATION --publish 80:3000 -- COMMAND`",
        ),
        () => return Ok(()),
    };
    Err(invalid(what.into(), hint))
}

impl Mirrors {
    /// None without `--mirror`.
    pub fn of(arguments: &InitArgs) -> Result<Option<Mirrors>> {
        if arguments.mirror.is_empty() {
            return Ok(None);
        }
        let backup = arguments.backup.as_deref().map(backup_location).transpose()?;
        let key = arguments.key_file.as_deref().map(read_key).transpose()?;
        let mut sections = Vec::new();
        for (name, file) in databases(&arguments.mirror)? {
            let is_main = sections.is_empty();
            let mut section = section(&name, file, is_main);
            if let Some(location) = &backup {
                let to = if is_main { location.clone() } else { Place::below(location, &name) };
                section += &format!("backup.to = {}\n", Value::from(to));
            }
            if key.is_some() {
                section += &format!("backup.key_file = \"{BACKUP_KEY}\"\n");
            }
            sections.push(section);
        }
        Ok(Some(Mirrors { sections: sections.join("\n"), key }))
    }
}

/// The name of each file's database, with its path.
fn databases(files: &[String]) -> Result<Vec<(String, &str)>> {
    let mut found: Vec<(String, &str)> = Vec::new();
    for file in files {
        let path = source_path(file).filter(|path| !path.ends_with('/')).ok_or_else(|| {
            invalid(
                "--mirror names no file".into(),
                "write the path of the application's SQLite file",
            )
        })?;
        new_path::check("--mirror", Path::new(path))?;
        let name =
            if found.is_empty() { "main".into() } else { further_file_name(Path::new(path)) };
        for (other_name, other) in &found {
            if real_path(Path::new(other)) == real_path(Path::new(path)) {
                return Err(invalid(format!("{path} is named twice"), "name each file once"));
            }
            if other_name.eq_ignore_ascii_case(&name) {
                let hint =
                    "leave one out, and add it to each node's syncline.toml under another name";
                return Err(invalid(
                    format!("{other} and {path} would both be the database {name}"),
                    hint,
                ));
            }
        }
        found.push((name, path));
    }
    Ok(found)
}

fn section(name: &str, file: &str, is_main: bool) -> String {
    let source = Value::from(format!("sqlite:{file}"));
    let mut text = format!(
        r#"[databases.{name}]
preset = "mirror"
acknowledge = "quorum"               # an answer waits until most copies have its commits
mirror.source = {source}
"#
    );
    if Path::new(file).is_relative() {
        text += "mirror.relative_to = \"working-directory\" # as the application sees it\n";
    }
    if is_main {
        text += "default = true\n";
    }
    text
}

/// In the configuration, a relative folder would be another one at each node.
fn backup_location(location: &str) -> Result<String> {
    new_path::check_backup("--backup", location)?;
    Place::parse(location)?;
    if !Place::is_path(location) {
        return Ok(location.into());
    }
    let folder =
        std::path::absolute(location).map_err(|error| unusable(Path::new(location), error))?;
    Ok(folder.display().to_string())
}

fn read_key(file: &Path) -> Result<Vec<u8>> {
    check_key_file(file)?;
    std::fs::read(file).map_err(|error| unusable(file, error))
}

fn invalid(message: String, hint: &str) -> Error {
    Error::invalid(codes::ARGUMENT_INVALID, message).hint(hint)
}
