//! The second and later `--mirror`. Each becomes a database with the settings of the first file, and the name of its own.
//!
//! Its backup lies in a folder of that name below the first file's, which therefore stays where it is.

use std::path::{Path, PathBuf};
use std::time::Duration;

use syncline_api::RESERVED;
use syncline_backup::{Archive, Place, Surroundings, Survey};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::BackingPlace;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::{Config, real_path};

/// Names that the first file's database or its backup uses.
const TAKEN: [&str; 2] = ["main", "leases"];
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);

/// The name of the file's database, and of its backup's folder.
pub(crate) fn name_of(file: &Path) -> String {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let name = stem.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    let is_taken = TAKEN.iter().chain(RESERVED.iter()).any(|it| it.eq_ignore_ascii_case(&name));
    if is_taken || name.is_empty() { format!("{name}-file") } else { name }
}

pub(super) fn add(config: &mut Config, files: &[String]) -> Result<()> {
    for file in files {
        let source = PathBuf::from(file.strip_prefix("sqlite:").unwrap_or(file));
        let name = name_of(&source);
        for other in &config.databases {
            let is_same_file =
                other.mirror.as_ref().is_some_and(|it| real_path(&it.source) == real_path(&source));
            if is_same_file || other.name == name {
                let what =
                    if is_same_file { "is named twice" } else { "has the name of another file" };
                return Err(Error::invalid(
                    codes::CONFIG_CONFLICT,
                    format!("the file {file} {what}"),
                )
                .hint(
                    "name each file once; for files with equal names, use a configuration with -c",
                ));
            }
        }
        let mut database = config.databases[0].clone();
        let mirror = database.mirror.as_mut().expect("a flag names the first file");
        (mirror.source, mirror.exclude) = (source, Vec::new());
        database.backing = BackingPlace::File(config.node.data_dir.join(format!("{name}.db")));
        (database.default, database.copy_file, database.queue) = (false, None, None);
        if let Some(backup) = &mut database.backup {
            backup.to = Place::below(&backup.to, &name);
        }
        if let Some(source) = &mut database.restore_from {
            source.location = Place::below(&source.location, &name);
        }
        database.name = name;
        config.databases.push(database);
    }
    Ok(())
}

/// Refuses to restore the first file if its name was that of a further one. Blocks on the location.
pub(super) fn ensure_order_is_kept(config: &Config) -> Result<()> {
    let first = &config.databases[0];
    let (Some(mirror), Some(backup)) = (&first.mirror, &first.backup) else { return Ok(()) };
    let name = name_of(&mirror.source);
    if mirror.source.exists() || config.databases.iter().any(|it| it.name == name) {
        return Ok(());
    }
    let below = Place::parse(&Place::below(&backup.to, &name))?;
    if Survey::unless_empty(Archive::open(&below, backup.key_file.as_deref())?)?.is_none() {
        return Ok(());
    }
    let message = format!(
        "{} is the first --mirror, but {below} has it as a further file",
        mirror.source.display()
    );
    Err(Error::invalid(codes::BACKUP_FOREIGN, message).hint("name the same file first as before"))
}

/// Refuses to answer for only some of the files that an earlier `run` has mirrored. `known` has the identities of the
/// configured backups. A location that cannot be listed prevents no start.
pub(super) async fn ensure_none_is_forgotten(config: &Config, known: Vec<PathBuf>) -> Result<()> {
    let Some(backup) = &config.databases[0].backup else { return Ok(()) };
    let location = backup.to.clone();
    let looking = spawn_blocking(move || Surroundings::unknown_backup_below(&location, &known));
    let Ok(Ok(Ok(Some(place)))) = timeout(LOOK_TIMEOUT, looking).await else { return Ok(()) };
    let message = format!(
        "{place} has the backup of a further file, but no further --mirror names that file"
    );
    Err(Error::invalid(codes::CONFIG_MISSING, message)
        .hint("name the same file first as before, and each further one; if the application no longer uses that file, move its backup away"))
}
