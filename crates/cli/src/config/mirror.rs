//! The defaults and checks of the preset `mirror`, and of `copy_file`.

use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_engine::{OnTimeout, Role, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use super::keys;
use super::raw::{Origin, RawConfig};
use super::resolved::Config;
use super::sections::Database;

/// The keys of `[mirror]` that need a `source`.
pub(super) const SETTINGS: [&str; 5] = [
    keys::MIRROR_RELATIVE_TO,
    keys::MIRROR_EXCLUDE,
    keys::MIRROR_EVERY,
    keys::MIRROR_LINGER,
    keys::MIRROR_MAX_DELETE,
];

/// What is wrong, and what to write instead.
type Conflict = (&'static str, &'static str);

/// A source, or `order = "source"`, implies the preset.
pub(super) fn fill_defaults(written: &mut RawConfig, name: &str) {
    let path = |key: &str| key.replace('*', name);
    let has_source = written.get(&path(keys::MIRROR_SOURCE)).is_some();
    if has_source || written.text(&path(keys::ORDER)) == Some("source") {
        written.set_default(path(keys::PRESET), "mirror".into());
    }
    if written.text(&path(keys::PRESET)) == Some("mirror") {
        written.set_default(path(keys::ORDER), "source".into());
        let level = if written.is_for_run && written.has_cluster() { "quorum" } else { "disk" };
        written.set_default(path(keys::ACKNOWLEDGE), level.into());
        if written.is_managed(name) {
            written.set_default(path(keys::READ), "latest".into());
            // Each failover restarts the application, so a busy moment must not cause one.
            written.set_default(keys::CLUSTER_LEASE.into(), "3s".into());
        }
    }
    if has_source {
        for key in SETTINGS {
            let default = keys::find(key).and_then(|key| key.default);
            written.set_default(path(key), default.unwrap_or_default().into());
        }
    }
}

impl Config {
    /// Puts the main file of a command first: that of the database `main`, or else the one that is written first.
    pub(crate) fn order_files(&mut self) {
        let written = &self.written;
        self.databases.sort_by_key(|database| {
            let source = written.get(&keys::MIRROR_SOURCE.replace('*', &database.name));
            let line = match source.map(|it| &it.origin) {
                Some(Origin::File(_, line)) => *line,
                _ => usize::MAX,
            };
            (source.is_none(), database.name != "main", line)
        });
    }
}

pub(super) fn check(config: &Config) -> Vec<Error> {
    let mut found = files_used_twice(config);
    for database in &config.databases {
        found.extend(missing_source(config, database));
        let conflicts = [check_preset(config, database), check_copy_file(config, database)];
        for (what, hint) in conflicts.into_iter().flatten() {
            let message = format!("databases.{}: {what}", database.name);
            found.push(Error::invalid(codes::CONFIG_CONFLICT, message).hint(hint));
        }
    }
    found
}

fn missing_source(config: &Config, database: &Database) -> Option<Error> {
    let written = &config.written;
    let path = |key: &str| key.replace('*', &database.name);
    let leads_mirror = database.mirrored && (database.role == Role::Writer || database.managed);
    let has_settings = SETTINGS.iter().any(|key| written.is_explicit(&path(key)));
    let key = path(keys::MIRROR_SOURCE);
    ((leads_mirror || has_settings) && written.get(&key).is_none()).then(|| {
        Error::invalid(codes::CONFIG_MISSING, format!("{key} is missing"))
            .hint("name the application's file: source = \"sqlite:PATH\"")
    })
}

fn check_preset(config: &Config, database: &Database) -> Option<Conflict> {
    let text = |key: &str| config.written.text(&key.replace('*', &database.name));
    let has_order = text(keys::ORDER) == Some("source");
    Some(match () {
        () if !database.mirrored && (has_order || database.mirror.is_some()) => (
            "only the preset `mirror` takes its commits from a source",
            "write preset = \"mirror\"; it can have followers, a `queue` and a backup",
        ),
        () if !database.mirrored => return None,
        () if !has_order => ("the application orders the writes of a mirror", "leave order out"),
        () if text(keys::SHIP) == Some("shared") => {
            ("a mirror and its followers share no database", "leave ship out")
        }
        () if database.mirror.is_none() => return None,
        () if config.written.is_for_run && config.cluster.is_some() && !database.managed => {
            ("in a cluster, the application's answers wait for a majority", "leave acknowledge out")
        }
        () if database.managed && database.on_timeout == OnTimeout::Degrade => {
            ("in a cluster, the application's answers wait for a majority", "leave on_timeout out")
        }
        () if database.acknowledge > Level::Disk && !database.managed => (
            "a mirror is asynchronous: the application does not wait for followers",
            "leave acknowledge out",
        ),
        // A leader in memory is refused under every preset that has followers.
        () if database.working_copy == WorkingCopy::Memory && database.role == Role::Reader => {
            ("a mirror keeps its copy on disk", "remove `working_copy`")
        }
        () => return None,
    })
}

fn check_copy_file(config: &Config, database: &Database) -> Option<Conflict> {
    database.copy_file.as_ref()?;
    let origin = &config.written.get(&keys::COPY_FILE.replace('*', &database.name))?.origin;
    Some(match () {
        () if database.working_copy == WorkingCopy::Memory => {
            ("a copy in memory has no file", "remove `working_copy` or `copy_file`")
        }
        () if !database.own_disk && matches!(origin, Origin::Flag(_)) => (
            "--copy-file is for a follower, and this node follows no other",
            "add --follow URL, or -c with the folder of a node from `syncline init --add --replica`",
        ),
        () if !database.own_disk => (
            "`copy_file` is for a node with a disk of its own",
            "set it on a follower: a node with follow = [\"http://HOST:PORT\"]",
        ),
        () => return None,
    })
}

/// Syncline writes its copies, so a source must be none of them. Two mirrors of one file would share its locks.
fn files_used_twice(config: &Config) -> Vec<Error> {
    let files: Vec<_> = config.databases.iter().flat_map(files_of).collect();
    let mut found = Vec::new();
    for (at, (key, file)) in files.iter().enumerate() {
        let Some((other, _)) = files[..at].iter().find(|(_, earlier)| earlier == file) else {
            continue;
        };
        // Another check reports a shared backing database.
        if !(key.ends_with(".backing") && other.ends_with(".backing")) {
            let message = format!("{other} and {key} are the same file, {}", file.display());
            let hint = "give each a file of its own, and keep the application's files outside node.data_dir";
            found.push(Error::invalid(codes::CONFIG_CONFLICT, message).hint(hint));
        }
    }
    found
}

/// The SQLite files that a database names, each with its key.
fn files_of(database: &Database) -> impl Iterator<Item = (String, PathBuf)> {
    let files = [
        (keys::BACKING, database.backing.file()),
        (keys::MIRROR_SOURCE, database.mirror.as_ref().map(|mirror| mirror.source.as_path())),
        (keys::COPY_FILE, database.copy_file.as_deref()),
    ];
    files
        .into_iter()
        .filter_map(|(key, file)| Some((key.replace('*', &database.name), real_path(file?)?)))
}

/// Resolves symbolic links as far as the path exists.
pub(crate) fn real_path(file: &Path) -> Option<PathBuf> {
    let file = std::path::absolute(file).ok()?;
    file.canonicalize().ok().or_else(|| Some(real_path(file.parent()?)?.join(file.file_name()?)))
}
