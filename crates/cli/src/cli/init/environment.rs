//! The variables that all containers of a folder get. They override each node's `syncline.toml`, so a setting has one place.

use std::path::Path;

use syncline_backup::Place;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;

use super::arguments::InitArgs;
use super::changes::Changes;

pub(crate) const SETTINGS: &str = "settings.env";
pub(crate) const CREDENTIALS: &str = "credentials.env";

const SETTINGS_HEAD: &str = "\
# Settings for all nodes, one to a line and without quotes. They override each node's syncline.toml.
# For example, `statement` in the section [limits] is:
# SYNCLINE__LIMITS__STATEMENT=10s
";

const CREDENTIALS_HEAD: &str = "\
# Secret variables for all nodes, such as AWS_ACCESS_KEY_ID, one to a line and without quotes.
# Only under Docker Compose, put a value that has `$` or `#` in single quotes.
";

pub(crate) fn create(changes: &mut Changes, arguments: &InitArgs) -> Result<()> {
    let mut settings = SETTINGS_HEAD.to_owned();
    if let Some(location) = &arguments.backup {
        check_bucket(location)?;
        settings += &format!("SYNCLINE__BACKUP__TO={location}\n");
    }
    let read = |file| read_credentials(file, arguments.compose);
    let credentials = arguments.backup_credentials.as_deref().map(read).transpose()?;
    changes.create_public(SETTINGS, settings);
    changes.create_private(
        CREDENTIALS,
        CREDENTIALS_HEAD.to_owned() + &credentials.unwrap_or_default(),
    );
    Ok(())
}

/// A folder would be lost with its container. The other characters would need quotes in [`SETTINGS`].
fn check_bucket(location: &str) -> Result<()> {
    let is_bucket = Address::new(location).has_scheme(&["s3", "gs", "az"]);
    if !is_bucket || location.contains(|c: char| c.is_whitespace() || "\"'$#\\".contains(c)) {
        let hint = "write s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH, without spaces, quotes, `$` or `#`";
        let message = "containers cannot back up to the location of --backup";
        return Err(Error::invalid(codes::ARGUMENT_INVALID, message).hint(hint));
    }
    Place::parse(location).map(drop)
}

/// Takes the lines of a shell script too. Kustomize would keep their `export` and their quotes.
fn read_credentials(file: &Path, is_for_compose: bool) -> Result<String> {
    let refused = |why: String| {
        Error::invalid(codes::ARGUMENT_INVALID, format!("{} cannot be used: {why}", file.display()))
            .hint("write one variable to a line, such as AWS_ACCESS_KEY_ID=…")
    };
    let text = std::fs::read_to_string(file).map_err(|error| refused(error.to_string()))?;
    let mut lines = String::new();
    for (line, number) in text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '_'))
        };
        let assignment = line.trim_start_matches("export ").split_once('=');
        let (name, value) = assignment
            .filter(|(name, _)| is_name(name))
            .ok_or_else(|| refused(format!("line {number} sets no variable")))?;
        let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
        let value = unquoted('"').or(unquoted('\'')).unwrap_or(value);
        // Compose expands `$` and ends a value at ` #`, except in single quotes.
        if is_for_compose && value.contains(['$', '#']) {
            lines += &format!("{name}='{}'\n", value.replace('\'', "\\'"));
        } else {
            lines += &format!("{name}={value}\n");
        }
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_reaches_the_container_as_it_was_given() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "export A='du$mmy #x'\nB=\"plain\"\n").unwrap();
        assert_eq!(read_credentials(file.path(), true).unwrap(), "A='du$mmy #x'\nB=plain\n");
        assert_eq!(read_credentials(file.path(), false).unwrap(), "A=du$mmy #x\nB=plain\n");
    }
}
