//! `backup FILE --to LOCATION`: backs a SQLite file up once, without a running node.

use std::path::{Path, PathBuf};

use serde_json::json;
use syncline_backup::Place;
use syncline_base::codes;
use syncline_engine::back_up_file;

use super::arguments::BackupArgs;
use super::report::with_progress;
use crate::cli::configure;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line, printable};
use crate::config::keys;

/// `HOST:PORT` is a URL without its scheme, unless such a file exists.
pub(super) fn is_file(source: &str) -> bool {
    source.starts_with("sqlite:") || !source.contains(':') || Path::new(source).exists()
}

pub(super) fn run(arguments: &BackupArgs) -> Outcome {
    if arguments.follow || arguments.database.is_some() {
        let message = "--follow and --database need the URL of a node";
        let hint =
            "to back a file up continuously, use `syncline run` or `syncline serve --mirror`";
        return Err(Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, message, hint));
    }
    let text = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let config = configure::load_for_file(configure::given_flags([
        ("FILE", keys::MIRROR_SOURCE, arguments.url.clone()),
        ("--to", keys::BACKUP_TO, arguments.to.clone()),
        ("--key-file", keys::BACKUP_KEY_FILE, text(&arguments.key_file)),
        ("--data-dir", keys::DATA_DIR, text(&arguments.data_dir)),
    ]))?;
    configure::check_backups(&config)?;
    let to = arguments.to.as_ref().expect("it is required without a subcommand");
    let place = Place::parse(to)?.to_string();
    let options = config.databases[0].options(&config, "", false);
    let (version, inexact) = with_progress(arguments.json, |progress| {
        back_up_file(options, arguments.keep_for, arguments.keep_source, progress)
    })?;

    if arguments.json {
        print_line(
            json!({"type": "summary", "place": place, "version": version.0, "inexact": inexact}),
        )?;
    } else {
        print_line(format_args!("{place} can restore up to version {version}"))?;
        for object in &inexact {
            note(printable(&format!(
                "warning: a restore differs in {}: {}",
                object.name, object.reason
            )));
        }
    }
    Ok(Exit::Yes)
}
