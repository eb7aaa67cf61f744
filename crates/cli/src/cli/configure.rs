//! `config check` and `config show`, and the checks with which every command loads its configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;

use syncline_backup::{Place, check_key_file};
use syncline_base::net::cluster_folder::CONFIG;
use syncline_base::quoting;
use syncline_engine::Role;

use super::arguments::{ConfigAction, ConfigArgs};
pub(crate) use super::config_file::load;
use super::config_file::{load_by, locate};
use super::exit::{Exit, Failure, Outcome};
use super::new_path;
use super::output::{note, print, print_line};
use super::plain_links;
use crate::config::{Config, Database, Flag, keys};
pub(super) use syncline_base::net::host_name;

/// Checks or shows a configuration.
pub(crate) fn run(arguments: &ConfigArgs) -> Outcome {
    match &arguments.action {
        ConfigAction::Check { config: file } => {
            note_source(file.as_deref());
            if file.is_none() && !Path::new(CONFIG).exists() {
                note("note: checking the defaults and the environment; -c names a file");
            }
            let config = load_to_start(file.as_deref(), Vec::new())?;
            plain_links::check(&config)?;
            let unchecked = check_backups_if_readable(&config).map_err(Failure::at_start)?;
            print_line(format_args!("ok: {}", summary(&config)))?;
            for warning in unchecked.into_iter().chain(warnings(&config)) {
                note(format_args!("warning: {warning}"));
            }
            if has_cluster_mirror(&config) {
                note(format_args!("note: {}", start_with_run(file.as_deref())));
            }
            note_unmanaged_mirrors(&config);
        }
        ConfigAction::Show { config } => {
            note_source(config.as_deref());
            print(&load(config.as_deref(), Vec::new())?.written.show())?;
        }
    }
    Ok(Exit::Yes)
}

pub(super) fn has_cluster_mirror(config: &Config) -> bool {
    config.databases.iter().any(|it| it.managed && it.mirrored)
}

/// How a node with a cluster's mirror starts.
pub(super) fn start_with_run(file: Option<&Path>) -> String {
    let run = quoting::command(
        "syncline run -c {} --publish PORT:APP_PORT",
        &[&quoting::path(file.unwrap_or(Path::new(CONFIG)))],
    );
    format!("start this node with `{run} -- COMMAND`")
}

/// `serve` and `run` read such a mirror differently, and other commands cannot know which one is meant.
pub(super) fn note_unmanaged_mirrors(config: &Config) {
    for Database { name, mirror, managed, .. } in &config.databases {
        if config.cluster.is_some() && mirror.is_some() && !managed {
            note(format_args!(
                "note: under `serve`, the cluster does not fail the mirror {name} over; if this node starts \
                 with `run`, add acknowledge = \"quorum\" to [databases.{name}]"
            ));
        }
    }
}

/// Checks what loading cannot see: the backups' key files, and the variables that affect their locations.
pub(super) fn check_backups(config: &Config) -> syncline_base::error::Result<()> {
    check_backups_with(config, check_key_file)
}

/// Returns a warning for each key file that it cannot open: `config check` may run as another user, or on another machine.
fn check_backups_if_readable(config: &Config) -> syncline_base::error::Result<BTreeSet<String>> {
    let mut warnings = BTreeSet::new();
    check_backups_with(config, |file| {
        let Err(error) = File::open(file) else { return check_key_file(file) };
        warnings.insert(format!(
            "the key file {} cannot be read here, and the node does not start without it: {error}",
            file.display()
        ));
        Ok(())
    })?;
    Ok(warnings)
}

fn check_backups_with(
    config: &Config,
    mut check_key: impl FnMut(&Path) -> syncline_base::error::Result<()>,
) -> syncline_base::error::Result<()> {
    let backups = config.databases.iter().flat_map(|it| &it.backup).chain(&config.template.backup);
    let sources = config.databases.iter().flat_map(|it| &it.restore_from);
    let written = backups.map(|backup| (&backup.to, &backup.key_file));
    let read = sources.map(|source| (&source.location, &source.key_file));
    for (location, key_file) in written.chain(read) {
        Place::parse(location)?.check_settings()?;
        if let Some(file) = key_file {
            check_key(file)?;
        }
    }
    Ok(())
}

/// Likely mistakes that do not keep a node from starting.
pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::from_iter(no_default_database(config).map(String::from));
    warnings.extend(shared_backups(config));
    warnings.extend(backups_in_data_directory(config));
    warnings
}

fn backups_in_data_directory(config: &Config) -> BTreeSet<String> {
    let data_dir = Place::identity(&config.node.data_dir.to_string_lossy());
    let is_inside = |to: &&String| {
        Place::identity(to).zip(data_dir.as_ref()).is_some_and(|(to, dir)| to.starts_with(dir))
    };
    let backups = config.databases.iter().flat_map(|it| &it.backup).chain(&config.template.backup);
    let warning = |to| {
        format!(
            "the backup {to} is inside the data directory, and would be lost with it; set backup.to to \
             another disk or a bucket"
        )
    };
    backups.map(|backup| &backup.to).filter(is_inside).map(warning).collect()
}

/// A warning for each backup location that two databases use.
pub(super) fn shared_backups(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut owners = BTreeMap::new();
    for database in &config.databases {
        if let Some(backup) = &database.backup
            && let Some(location) = Place::identity(&backup.to)
            && let Some(other) = owners.insert(location, &database.name)
        {
            warnings.push(format!(
                "{other} and {} both back up to {}, so at least one backup will fail; give each \
                 database its own backup.to",
                database.name, backup.to
            ));
        }
    }
    warnings
}

/// An only database is the default one, so adding a second one can take the root address from its clients.
pub(crate) fn no_default_database(config: &Config) -> Option<&'static str> {
    let has_default = config.databases.iter().any(|database| database.default);
    (config.databases.len() > 1 && !has_default).then_some(
        "there is no default database, so clients must add /NAME to the URL; to choose one, set default \
         = true for it",
    )
}

/// The node's role for each database, on one line.
fn summary(config: &Config) -> String {
    let database = |db: &Database| format!("{} of {}", role_name(db), db.name);
    let voter = config.cluster.iter().map(|_| "a voter of its cluster".into());
    let databases: Vec<String> = voter.chain(config.databases.iter().map(database)).collect();
    format!("node {} is {}", config.node.name, databases.join(", "))
}

/// The configured role, by the name that the preset has for it.
pub(crate) fn role_name(db: &Database) -> &'static str {
    match (db.replication().own_disk, db.role) {
        _ if db.managed => "member",
        (true, Role::Writer) if db.mirror.is_some() => "mirror",
        (true, Role::Writer) => "leader",
        (true, Role::Reader) => "follower",
        (false, role) => role.as_str(),
    }
}

/// Like [`load`], for a node that serves rows. Also checks the paths that it would create.
pub(super) fn load_to_start(file: Option<&Path>, flags: Vec<Flag>) -> Result<Config, Failure> {
    let config = load_by(locate(file).as_deref(), flags, Config::load)?;
    new_path::check_config(&config)?;
    Ok(config)
}

pub(super) fn load_for_run(file: &Path, flags: Vec<Flag>) -> Result<Config, Failure> {
    let config = load_by(locate(Some(file)).as_deref(), flags, Config::load_for_run)?;
    new_path::check_config(&config)?;
    Ok(config)
}

/// The configuration of one mirror, from flags and the environment alone. Its default data directory is `FILE-syncline`.
pub(super) fn load_for_file(mut flags: Vec<Flag>) -> Result<Config, Failure> {
    let config = load_by(None, flags.clone(), Config::load_for_command)?;
    new_path::check_config(&config)?;
    if config.written.is_explicit(keys::DATA_DIR) {
        return Ok(config);
    }
    let mirror = config.databases[0].mirror.as_ref().expect("a flag names the source");
    let value = format!("{}-syncline", mirror.source.display());
    flags.push(Flag { flag: "--data-dir", key: keys::DATA_DIR, value });
    load_by(None, flags, Config::load_for_command)
}

/// Takes each flag with its key, and its value if it was given.
pub(super) fn given_flags(
    all: impl IntoIterator<Item = (&'static str, &'static str, Option<String>)>,
) -> Vec<Flag> {
    all.into_iter()
        .filter_map(|(flag, key, value)| Some(Flag { flag, key, value: value? }))
        .collect()
}

/// A warning if the working directory has a configuration file that is not read.
fn skipped_file(given: Option<&Path>) -> Option<String> {
    (locate(given).is_none() && Path::new(CONFIG).exists()).then(|| {
        format!("{CONFIG} in the working directory is not read, because `init` has not written it; to use it, add -c {CONFIG}")
    })
}

/// Tells a user who has named no file whether one is read.
pub(super) fn note_source(given: Option<&Path>) {
    if let Some(warning) = skipped_file(given) {
        note(format_args!("warning: {warning}"));
    } else if given.is_none() && locate(given).is_some() {
        note(format_args!("note: reading {CONFIG} in the working directory"));
    }
}

/// The first lines of a node's log.
pub(super) fn log_source(given: Option<&Path>, config: &Config) {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let file = match locate(given) {
        Some(file) => format!("the configuration {}", absolute(&file).display()),
        None => "no configuration file".into(),
    };
    let data_dir = absolute(&config.node.data_dir);
    tracing::info!("starting with {file}, and the data directory {}", data_dir.display());
    if let Some(warning) = skipped_file(given) {
        tracing::warn!("{warning}");
    }
}

pub(crate) fn load_gateway(file: Option<&Path>, flags: Vec<Flag>) -> Result<Config, Failure> {
    let config = load_by(file, flags, Config::load_gateway)?;
    new_path::check_config(&config)?;
    Ok(config)
}
