//! `[backup]` and `[databases.NAME.backup]`: their defaults, their values, and what they cannot be combined with.

use std::path::PathBuf;

use syncline_backup::Place;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_engine::{BackupOptions, RestoreSource};

use super::keys;
use super::raw::RawConfig;
use super::sections::Database;
use super::typed::SettingReader;

/// A database's section needs one of these.
const LOCATIONS: [&str; 2] = [keys::BACKUP_TO, keys::BACKUP_RESTORE_FROM];
const SETTINGS: [&str; 4] =
    [keys::BACKUP_EVERY, keys::BACKUP_KEEP_FOR, keys::BACKUP_KEY_FILE, keys::BACKUP_RESTORE];

/// The key of `[backup]` that is the default of a database's `key`.
fn node_key(key: &str) -> &str {
    key.trim_start_matches("databases.*.")
}

fn has_any(written: &RawConfig, database: &str, keys: &[&str]) -> bool {
    keys.iter().any(|key| written.get(&key.replace('*', database)).is_some())
}

/// A database takes from `[backup]` what its own section leaves out.
pub(super) fn fill_defaults(written: &mut RawConfig, name: &str) {
    let path = |key: &str| key.replace('*', name);
    for key in LOCATIONS {
        if let Some(parent) = written.text(node_key(key)) {
            written.set_default(path(key), Place::below(parent, name));
        }
    }
    if !has_any(written, name, &LOCATIONS) {
        return;
    }
    for key in SETTINGS {
        written.inherit(path(key), node_key(key));
        if let Some(default) = keys::find(key).and_then(|key| key.default) {
            written.set_default(path(key), default.into());
        }
    }
}

/// `[backup]` by itself, for the databases that are created at run time.
pub(super) fn of_node(read: &mut SettingReader<'_>) -> Option<BackupOptions> {
    let known_problems = read.problems.len();
    // `node_source` reads it, so here it is only validated.
    location(read, node_key(keys::BACKUP_RESTORE_FROM));
    let options = location(read, keys::NODE_BACKUP_TO).map(|to| BackupOptions {
        to,
        every: read.get(node_key(keys::BACKUP_EVERY)),
        keep_for: read.get(node_key(keys::BACKUP_KEEP_FOR)),
        key_file: key_file(read, node_key(keys::BACKUP_KEY_FILE)),
        restore_if_empty: read.written.text(node_key(keys::BACKUP_RESTORE)) == Some("if-empty"),
    });
    // A configured database has reported the same problems.
    if known_problems > 0 {
        read.problems.truncate(known_problems);
    }
    options
}

/// The parent of the backups from which placed databases start.
pub(super) fn node_source(written: &RawConfig) -> Option<RestoreSource> {
    Some(RestoreSource {
        location: written.text(node_key(keys::BACKUP_RESTORE_FROM))?.into(),
        key_file: written.text(node_key(keys::BACKUP_KEY_FILE)).map(PathBuf::from),
    })
}

pub(super) fn of_database(read: &mut SettingReader<'_>) -> Option<BackupOptions> {
    if !has_any(read.written, read.database, &LOCATIONS) {
        // A section without a location would look like a backup, and be none.
        if has_any(read.written, read.database, &SETTINGS) {
            let key = keys::BACKUP_TO.replace('*', read.database);
            read.missing(&key, "name the backup's folder or bucket");
        }
        return None;
    }
    let to = location(read, keys::BACKUP_TO);
    let key_file = key_file(read, keys::BACKUP_KEY_FILE);
    let every = read.get(keys::BACKUP_EVERY);
    let keep_for = read.get(keys::BACKUP_KEEP_FOR);
    let restore_if_empty = read.get::<String>(keys::BACKUP_RESTORE) == "if-empty";
    Some(BackupOptions { to: to?, every, keep_for, key_file, restore_if_empty })
}

pub(super) fn restore_source(read: &mut SettingReader<'_>) -> Option<RestoreSource> {
    let location = location(read, keys::BACKUP_RESTORE_FROM)?;
    Some(RestoreSource { location, key_file: read.get(keys::BACKUP_KEY_FILE) })
}

fn location(read: &mut SettingReader<'_>, key: &str) -> Option<String> {
    read.written.get(&key.replace('*', read.database))?;
    let text: String = read.get(key);
    read.problems.extend(Place::parse(&text).err());
    Some(text)
}

/// A key that is given in a wrong form must not mean "no encryption".
fn key_file(read: &mut SettingReader<'_>, key: &str) -> Option<PathBuf> {
    let key = key.replace('*', read.database);
    read.written.is_explicit(&key).then(|| read.file(&key))
}

pub(super) fn check(databases: &[Database], written: &RawConfig) -> Vec<Error> {
    let sources = databases.iter().flat_map(|database| &database.restore_from);
    let sources: Vec<PathBuf> = sources.filter_map(|it| Place::identity(&it.location)).collect();
    let mut found = Vec::new();
    for database in databases {
        let conflict = |what: &str, hint: &str| {
            let message = format!("databases.{}: {what}", database.name);
            Error::invalid(codes::CONFIG_CONFLICT, message).hint(hint)
        };
        let setting = match (&database.restore_from, &database.backup) {
            (Some(_), _) => "backup.restore_from",
            (None, Some(backup)) if backup.restore_if_empty => "backup.restore = \"if-empty\"",
            (None, _) => continue,
        };
        // The engine refuses the same when it opens the database.
        if database.backing.file().is_none() || database.writers.is_some() {
            found.push(conflict(
                &format!("{setting} needs one leader with a SQLite file"),
                "remove that key; `syncline restore --into` fills an empty database",
            ));
        }
        // A database without `restore_from` owns its backup, and another one may be cloned from that.
        if database.restore_from.is_some()
            && let Some(backup) = &database.backup
            && let Some(to) = Place::identity(&backup.to)
            && sources.iter().any(|from| to.starts_with(from) || from.starts_with(&to))
        {
            found.push(conflict(
                &format!("backup.restore_from must only be read, but overlaps with backup.to, {}", backup.to),
                "for a drill or a clone, remove or change `to`; only if this node owns that backup, \
                 replace restore_from with restore = \"if-empty\"",
            ));
        }
    }
    let parent = |key| Place::identity(written.text(node_key(key))?);
    if found.is_empty()
        && parent(keys::BACKUP_TO).is_some_and(|to| Some(to) == parent(keys::BACKUP_RESTORE_FROM))
    {
        let message =
            "backup.restore_from must only be read, but is the same location as backup.to";
        let conflict = Error::invalid(codes::CONFIG_CONFLICT, message);
        found.push(conflict.hint("for a drill or a clone, remove or change `to`"));
    }
    found
}
