//! Refuses to create a file or a folder whose name was meant as something else.
//!
//! Almost any text is a valid file name. So a connection string, or a variable that no shell has expanded, would become
//! a local file, and the command would report success while the data is not where the user expects it.
//!
//! Only the text that the user wrote is judged, and not the folder to which it is relative. What follows a `./` is
//! meant as it is written. A path that already holds data gets only a warning, because earlier versions created it.
//!
//! Left out: expanding anything, and names inside a bucket.

use std::path::Path;
use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};
use syncline_backup::Place;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{Address, decoded, redact};

use super::keys;
use super::raw::source_path;
use super::resolved::Config;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    Address,
    Variable,
    Home,
}

/// Forms that no ordinary name has.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        // A URL of any scheme, also with one slash or without its colon.
        r"://|^\s*[a-z][a-z0-9+.-]+[:;][/\\]|^(https?|postgres(ql)?|s3|gs)//",
        r"^(jdbc|odbc|postgres(ql)?|pgsql|mysql|mariadb|sqlserver|sqlsrv|sqlite3?|libsql|https?|s3|gs):",
        // libpq, ADO and ODBC. One pair alone may be a partition, as in `host=web1/logs.db`.
        r"(^|[\s;])(password|pwd|data source|accountkey)\s*=",
        r"^\s*[a-z_ ]+=.*[\s;](host|hostaddr|port|dbname|user|sslmode|server|database|uid|user id)\s*=",
        r"^\s*(host|hostaddr|dbname|service|server|driver|dsn|provider)\s*=.*[\s;][a-z_ ]+=",
        // The options of a URL.
        r"\?\w+=",
        // Go's driver for MySQL.
        r"(^|@)(tcp|unix)\(",
    ])
});

/// Forms that are an address unless they end like a file's name.
static LIKELY_ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        r"^\s*(host|hostaddr|dbname|service|server|dsn)\s*=[^/]*$",
        // `user:password@host`, `scheme//user:password@host`, and `user@host:path`.
        r"^(\w+//?)?[a-z_][\w.@-]*:.*@|^[\w.-]+@[\w.-]+:",
        // A host with a port.
        r"^(localhost|[\w-]+(\.[\w-]+)+):\d{2,5}(/|$)|^[\w-]+:(5432|6432|3306|1433|8080)(/|$)",
    ])
});

static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        r"(^|/)\$\d(/|$)|\$[{(]|\{\{.*\}\}|`.+`",
        // Inside a word, as in `Outer$Inner`, only a name in capitals counts.
        r"(^|[^a-z0-9])\$[a-z_]|\$(?-i:[A-Z][A-Z0-9_]*)\b",
    ])
});

static WINDOWS_VARIABLE: LazyLock<Regex> = LazyLock::new(|| any_of(&[r"%[a-z_]\w*%"]));
static HOME: LazyLock<Regex> = LazyLock::new(|| any_of(&[r"^~([\w.-]*/|$)"]));

fn any_of(patterns: &[&str]) -> Regex {
    let mut builder = RegexBuilder::new(&patterns.join("|"));
    builder.unicode(false).case_insensitive(true).build().expect("the patterns are valid")
}

/// What `written` looks like, if not like a path.
fn mistake(written: &str) -> Option<Mistake> {
    if written.starts_with("./") {
        return None;
    }
    let text = written.find("/./").map_or(written, |at| &written[..=at]);
    // Most paths end here, and no pattern is compiled.
    if !text.contains([':', ';', '=', '(', '$', '%', '{', '`', '~']) && !text.contains("//") {
        return None;
    }
    let is = |form: &Regex| form.is_match(text.as_bytes());
    let has_extension = [".db", ".sqlite", ".sqlite3", ".json"].iter().any(|it| text.ends_with(it));
    if is(&ADDRESS) || (!has_extension && is(&LIKELY_ADDRESS)) {
        return Some(Mistake::Address);
    }
    // `caf%C3%A9` is percent-encoded.
    if is(&VARIABLE) || (is(&WINDOWS_VARIABLE) && decoded(text).is_err()) {
        return Some(Mistake::Variable);
    }
    is(&HOME).then_some(Mistake::Home)
}

/// Checks a file or folder that is created if it is missing, and returns a warning if there is one.
///
/// `what` names the argument or the key, `written` is its text, and `path` is where that leads.
pub(crate) fn check(what: &str, written: &str, path: &Path) -> Result<Option<String>> {
    mistake(written).map(|mistake| judge(mistake, what, written, path)).transpose()
}

/// The same for a backup location. `written` and `location` differ if the location is relative to a configuration.
pub(crate) fn check_backup(what: &str, written: &str, location: &str) -> Result<Option<String>> {
    let Place::Folder(path) = Place::parse(location)? else { return Ok(None) };
    let Address { scheme, rest: written, .. } = Address::new(written);
    // `file://` says that it is not the address of a server.
    let found = mistake(written).filter(|it| scheme.is_none() || *it != Mistake::Address);
    found.map(|mistake| judge(mistake, what, written, &path)).transpose()
}

/// Checks every path that a node of this configuration may create.
pub(crate) fn check_config(config: &Config) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for (key, name) in keys::expand(config.written.databases()) {
        // A default is made of other settings, which are checked themselves.
        let Some((written, value, origin)) = config.written.as_written(&name) else { continue };
        let what = format!("{name} ({origin})");
        let found = match key.path {
            keys::DATA_DIR | keys::AUDIT_LOG | keys::COPY_FILE => {
                check(&what, written, Path::new(value))?
            }
            keys::NODE_BACKUP_TO | keys::BACKUP_TO => check_backup(&what, written, value)?,
            keys::BACKING => match written.strip_prefix("sqlite:") {
                Some(file) => check(&what, file, &config.node.data_dir.join(file))?,
                None => None,
            },
            keys::MIRROR_SOURCE => match source_path(written).zip(source_path(value)) {
                Some((written, file)) => check(&what, written, Path::new(file))?,
                None => None,
            },
            _ => None,
        };
        warnings.extend(found);
    }
    Ok(warnings)
}

/// The warning for a path that is in use, or else the refusal.
fn judge(mistake: Mistake, what: &str, written: &str, path: &Path) -> Result<String> {
    let shown = redact(written);
    let (problem, remedy) = match mistake {
        // No part of it is repeated, since it may have a password anywhere.
        Mistake::Address => (
            format!("{what} looks like a connection string, but is read as a local path"),
            "where a server or a bucket is allowed, write its URL, such as postgres://USER@HOST/DATABASE or s3://BUCKET/PATH",
        ),
        Mistake::Variable => (
            format!("{what} is {shown}, which looks like an unexpanded variable"),
            "Syncline expands no variables, so write the value, or let a shell expand it",
        ),
        Mistake::Home => (
            format!("{what} is {shown}, where ~ is not the home folder"),
            "only a shell expands ~, so write the full path",
        ),
    };
    let escape = "if you do mean that name, put ./ in front of it";
    if holds_data(path) || is_in_such_a_folder(Path::new(written)) {
        return Ok(format!("{problem}; using the local path, because it exists; {escape}"));
    }
    Err(Error::invalid(codes::PATH_AMBIGUOUS, format!("{problem}; nothing was created"))
        .hint(format!("{remedy}; {escape}")))
}

fn holds_data(path: &Path) -> bool {
    match path.read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => path.metadata().is_ok_and(|file| file.len() > 0),
    }
}

/// Whether an absolute path owes its odd look to a folder that exists, such as a mount.
fn is_in_such_a_folder(path: &Path) -> bool {
    let Some(folder) = path.ancestors().skip(1).find(|it| it.is_dir()) else { return false };
    let rest = path.strip_prefix(folder).expect("it is an ancestor");
    let is_odd = |path: &Path| mistake(&path.to_string_lossy()).is_some();
    path.is_absolute() && is_odd(folder) && !is_odd(rest)
}
