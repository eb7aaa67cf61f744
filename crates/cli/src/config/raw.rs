//! The first step: collects raw values and their origins.
//!
//! File, environment and flags become one table from key to setting. Later sources replace earlier
//! ones key by key; nothing is interpreted yet except that a key must exist.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, io};

use syncline_backup::Place;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::net::Address;
use syncline_base::net::http::Target;
use syncline_base::reloading::SecretFile;
use syncline_protocol::order::placement::is_name;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::keys;

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The key's default.
    Default,
    /// A line of the file.
    File(String, usize),
    /// A variable of the environment.
    Environment(String),
    /// A flag of the command line.
    Flag(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::File(name, line) => write!(f, "{name}:{line}"),
            Origin::Environment(name) => write!(f, "environment {name}"),
            Origin::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

/// A value before it is parsed into its key's type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Raw {
    /// A string; all that the environment and flags can say.
    Text(String),
    /// A whole number.
    Integer(i64),
    /// A truth value.
    Bool(bool),
    /// `["a", "b"]`.
    List(Vec<String>),
    /// `{ followers = 1 }`.
    Followers(i64),
    /// Anything else, by the name of its type.
    Other(&'static str),
    /// `{ a = "…", b = "…" }`.
    Table(Vec<(String, String)>),
}

impl fmt::Display for Raw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Raw::Text(text) => write!(f, "{text:?}"),
            Raw::Integer(n) => n.fmt(f),
            Raw::Bool(b) => b.fmt(f),
            Raw::List(items) => write!(f, "{items:?}"),
            Raw::Followers(n) => write!(f, "{{ followers = {n} }}"),
            Raw::Table(entries) => {
                let entries: Vec<_> = entries
                    .iter()
                    .map(|(name, text)| format!("{name:?} = {:?}", Address::new(text)))
                    .collect();
                write!(f, "{{ {} }}", entries.join(", "))
            }
            Raw::Other(kind) => write!(f, "<{kind}>"),
        }
    }
}

/// A value and its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The value.
    pub raw: Raw,
    /// Where it came from.
    pub origin: Origin,
}

/// A command-line flag that sets a key.
#[derive(Debug, Clone)]
pub struct Flag {
    /// The flag, for messages.
    pub flag: &'static str,
    /// The key it sets.
    pub key: &'static str,
    /// Its value.
    pub value: String,
}

/// All inputs of a configuration.
pub struct Sources<'a> {
    /// The file's name and text.
    pub file: Option<(String, String)>,
    /// The environment.
    pub environment: Vec<(String, String)>,
    /// The flags.
    pub flags: Vec<Flag>,
    /// The machine's name, the default of `node.name`.
    pub host: String,
    /// Reads the file that a `KEY_file` names.
    pub read: &'a dyn Fn(&Path) -> io::Result<String>,
}

/// All settings, by key.
#[derive(Debug, Clone, Default)]
pub struct RawConfig {
    settings: BTreeMap<String, Setting>,
    databases: Vec<String>,
    /// The files that `KEY_file` names, by `KEY`.
    secret_files: BTreeMap<String, SecretFile>,
    /// The original text of the paths that were joined to the configuration's folder, by key.
    unanchored: BTreeMap<String, String>,
    /// Whether `syncline run` has loaded it.
    pub(super) is_for_run: bool,
}

/// Whether a cluster chooses the leader of a database whose `preset` and `acknowledge` are written so. A mirror at the
/// level `disk` belongs to its node alone.
pub(crate) fn is_managed_preset(preset: Option<&str>, acknowledge: Option<&str>) -> bool {
    matches!(
        (preset, acknowledge),
        (None | Some("leader" | "quorum" | "writers"), _) | (Some("mirror"), Some("quorum"))
    )
}

impl RawConfig {
    /// Merges the sources; what is wrong with them goes to `problems`.
    pub(crate) fn merge(sources: &Sources<'_>, problems: &mut Vec<Error>) -> RawConfig {
        let mut written = RawConfig::default();
        if let Some((name, text)) = &sources.file {
            written.add_file(name, text, problems);
            if written.text(keys::RELATIVE_TO) == Some("file") {
                written.anchor_paths(Path::new(name));
            }
        }
        for (name, value) in &sources.environment {
            if let Some(rest) = name.strip_prefix("SYNCLINE__") {
                written.add_variable(name, rest, value, problems);
            }
        }
        for flag in &sources.flags {
            let raw = Raw::Text(flag.value.clone());
            match written.database_of(flag) {
                Ok(database) => written.put(
                    flag.key.replace('*', &database),
                    Setting { raw, origin: Origin::Flag(flag.flag) },
                ),
                Err(problem) => problems.push(problem),
            }
        }
        written.read_secret_files(sources, problems);
        if written.databases.is_empty() && !written.has_cluster() {
            written.databases.push("main".into());
        }
        written
    }

    /// The database whose key a flag sets, if it sets a database's key.
    fn database_of(&self, flag: &Flag) -> Result<String, Error> {
        let first = self.databases.first().map_or("main", String::as_str);
        if flag.key != keys::COPY_FILE {
            // The path of a URL may name it.
            let url = Target::read(&flag.value).ok();
            let named = url.as_ref().and_then(|url| url.path.strip_prefix('/'));
            return Ok(named.unwrap_or(first).into());
        }
        if self.databases.len() <= 1 {
            return Ok(first.into());
        }

        // A file holds one database: the one that `--follow` has chosen, or else the default one.
        let setting = |key: &str, name: &str| self.get(&key.replace('*', name));
        let is_followed = |name: &&String| {
            setting(keys::FOLLOW, name).is_some_and(|it| matches!(it.origin, Origin::Flag(_)))
        };
        let is_default = |name: &&String| {
            setting(keys::DEFAULT, name)
                .is_some_and(|it| it.raw == Raw::Bool(true) || it.raw == Raw::Text("true".into()))
        };
        let names = || self.databases.iter();
        names().find(is_followed).or_else(|| names().find(is_default)).cloned().ok_or_else(|| {
            let all = self.databases.join(", ");
            let message = format!("{} holds one database, but this node has {all}", flag.flag);
            Error::invalid(codes::CONFIG_CONFLICT, message).hint(
                "leave the flag out, and set copy_file in the [databases.NAME] of your choice",
            )
        })
    }

    /// The databases, in the order in which they were written.
    pub(crate) fn databases(&self) -> &[String] {
        &self.databases
    }

    /// The setting at `key`.
    pub(crate) fn get(&self, key: &str) -> Option<&Setting> {
        self.settings.get(key)
    }

    /// The file from which the secret at `key` was read.
    pub(crate) fn secret_file(&self, key: &str) -> Option<SecretFile> {
        self.secret_files.get(key).cloned()
    }

    /// Whether the file, the environment or a flag sets the key.
    pub(crate) fn is_explicit(&self, key: &str) -> bool {
        self.get(key).is_some_and(|setting| setting.origin != Origin::Default)
    }

    pub(super) fn has_cluster(&self) -> bool {
        self.is_explicit(keys::MEMBERS) || self.is_explicit(keys::JOIN)
    }

    /// Whether the cluster chooses this database's leader.
    pub(super) fn is_managed(&self, database: &str) -> bool {
        let text = |key: &str| self.text(&key.replace('*', database));
        self.has_cluster() && is_managed_preset(text(keys::PRESET), text(keys::ACKNOWLEDGE))
    }

    /// The text at a key, if it is one.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        match &self.get(key)?.raw {
            Raw::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The text of an explicit setting as the user wrote it, its value, and its origin.
    pub(super) fn as_written(&self, key: &str) -> Option<(&str, &str, &Origin)> {
        let origin = &self.get(key).filter(|it| it.origin != Origin::Default)?.origin;
        let value = self.text(key)?;
        Some((self.unanchored.get(key).map_or(value, String::as_str), value, origin))
    }

    /// Sets `key` unless it is already set.
    pub(crate) fn set_default(&mut self, key: String, value: String) {
        let setting = Setting { raw: Raw::Text(value), origin: Origin::Default };
        self.settings.entry(key).or_insert(setting);
    }

    /// Gives `key` the setting at `from`, with its origin, unless it is already set.
    pub(super) fn inherit(&mut self, key: String, from: &str) {
        if let Some(setting) = self.get(from).cloned() {
            self.settings.entry(key).or_insert(setting);
        }
    }

    fn put(&mut self, key: String, setting: Setting) {
        if let Some(name) = key.strip_prefix("databases.").and_then(|rest| rest.split('.').next())
            && !self.databases.iter().any(|known| known == name)
        {
            self.databases.push(name.into());
        }
        self.unanchored.remove(&key);
        self.settings.insert(key, setting);
    }

    fn add_file(&mut self, name: &str, text: &str, problems: &mut Vec<Error>) {
        let ends: Vec<_> = text.match_indices('\n').map(|(at, _)| at).collect();
        let line = |at: usize| ends.partition_point(|end| *end < at) + 1;
        match DeTable::parse(text) {
            Ok(table) => {
                self.add_table(table.get_ref(), "", &|at| (name.into(), line(at)), problems)
            }
            Err(e) => {
                let place =
                    e.span().map(|span| format!(":{}", line(span.start))).unwrap_or_default();
                problems.push(
                    Error::invalid(codes::CONFIG_SYNTAX, format!("{name}{place}: {}", e.message()))
                        .hint("the file is TOML: [section] lines, then key = value lines"),
                );
            }
        }
    }

    /// Makes the relative paths so far start from the folder of the configuration `file`.
    fn anchor_paths(&mut self, file: &Path) {
        // Symbolic links stay unresolved: Kubernetes updates a mounted Secret by replacing one.
        let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        let folder = file.parent().unwrap_or(&file);
        let exempt = self.databases.iter().filter(|name| {
            self.text(&keys::MIRROR_RELATIVE_TO.replace('*', name)) == Some("working-directory")
        });
        let exempt = Vec::from_iter(exempt.map(|name| keys::MIRROR_SOURCE.replace('*', name)));
        for (key, setting) in self.settings.iter_mut().filter(|(key, _)| !exempt.contains(key)) {
            let Raw::Text(path) = &mut setting.raw else { continue };
            let anchored = if key.ends_with(".mirror.source") {
                source_path(path).map(|source| format!("sqlite:{}", folder.join(source).display()))
            } else {
                is_path(key, path).then(|| folder.join(&*path).display().to_string())
            };
            if let Some(anchored) = anchored {
                self.unanchored.insert(key.clone(), std::mem::replace(path, anchored));
            }
        }
    }

    fn add_table(
        &mut self,
        table: &DeTable<'_>,
        prefix: &str,
        place: &dyn Fn(usize) -> (String, usize),
        problems: &mut Vec<Error>,
    ) {
        for (key, value) in table.iter() {
            let path = join(prefix, key.get_ref());
            let (file, line) = place(key.span().start);
            let origin = Origin::File(file, line);
            if prefix == "databases" && !is_name(key.get_ref()) {
                problems.push(bad_name(key.get_ref(), &origin));
            } else if keys::find(&path).or(keys::find_secret_file(&path)).is_some()
                && !(keys::is_section(&path) && value.get_ref().is_table())
            {
                self.put(path, Setting { raw: raw(value), origin });
            } else if let (true, DeValue::Table(inner)) = (keys::is_section(&path), value.get_ref())
            {
                self.note_database(&path);
                self.add_table(inner, &path, place, problems);
            } else {
                problems.push(unknown(&path, &origin));
            }
        }
    }

    /// `[databases.main]` alone is a database too.
    fn note_database(&mut self, path: &str) {
        if let Some(name) = path.strip_prefix("databases.")
            && !name.contains('.')
        {
            self.databases.push(name.into());
        }
    }

    fn add_variable(&mut self, name: &str, rest: &str, value: &str, problems: &mut Vec<Error>) {
        let origin = Origin::Environment(name.into());
        let mut parts: Vec<String> = rest.split("__").map(str::to_ascii_lowercase).collect();
        if parts[0] == "databases" && parts.len() > 1 {
            parts[1] = self.known_database(&parts[1]);
        }
        let path = parts.join(".");
        if keys::find(&path).or(keys::find_secret_file(&path)).is_none() {
            problems.push(unknown(&path, &origin));
        } else if parts[0] == "databases" && !is_name(&parts[1]) {
            problems.push(bad_name(&parts[1], &origin));
        } else {
            self.put(path, Setting { raw: Raw::Text(value.into()), origin });
        }
    }

    /// Matches a variable's database name, which has no case and no `-`, to a database of the file.
    fn known_database(&self, name: &str) -> String {
        let plain = |name: &str| name.to_ascii_lowercase().replace('-', "_");
        let known = self.databases.iter().find(|known| plain(known) == name);
        known.cloned().unwrap_or_else(|| name.into())
    }

    fn read_secret_files(&mut self, sources: &Sources<'_>, problems: &mut Vec<Error>) {
        let files = self.settings.keys().filter(|key| keys::find_secret_file(key).is_some());
        for key in files.cloned().collect::<Vec<_>>() {
            let Some(Setting { raw: Raw::Text(file), origin }) = self.settings.remove(&key) else {
                problems.push(invalid(&key, "is not the name of a file").hint("write a path"));
                continue;
            };
            let base = key.strip_suffix("_file").unwrap_or(&key).to_string();
            if let Some(other) = self.settings.get(&base) {
                problems.push(given_twice(&base, &other.origin, &key, &origin));
                continue;
            }
            self.secret_files.insert(base.clone(), SecretFile::at(&file));
            match (sources.read)(Path::new(&file)) {
                Ok(text) => self.put(base, Setting { raw: Raw::Text(text.trim().into()), origin }),
                Err(e) => problems.push(unreadable(&key, &file, &origin, e)),
            }
        }
    }
}

/// The file that `sqlite:PATH` or `PATH` names; none for the URL of a server.
pub(crate) fn source_path(text: &str) -> Option<&str> {
    let plain = Some(text).filter(|text| !Address::new(text).is_url());
    text.strip_prefix("sqlite:").or(plain).filter(|path| !path.is_empty())
}

fn is_path(key: &str, value: &str) -> bool {
    let is_location = key.ends_with("backup.to") || key.ends_with("backup.restore_from");
    let is_backup_folder = is_location && Place::is_path(value);
    let takes_path = keys::find(key).is_some_and(|key| key.kind == keys::Kind::Path);
    !value.is_empty() && (takes_path || is_backup_folder || keys::find_secret_file(key).is_some())
}

fn join(prefix: &str, key: &str) -> String {
    if prefix.is_empty() { key.into() } else { format!("{prefix}.{key}") }
}

fn raw(value: &Spanned<DeValue<'_>>) -> Raw {
    match value.get_ref() {
        DeValue::String(text) => Raw::Text(text.to_string()),
        DeValue::Integer(n) => integer(n).map_or(Raw::Other("number out of range"), Raw::Integer),
        DeValue::Boolean(b) => Raw::Bool(*b),
        DeValue::Array(items) => list(items).map_or(Raw::Other("array"), Raw::List),
        DeValue::Table(table) => followers(table)
            .map(Raw::Followers)
            .or_else(|| texts(table).map(Raw::Table))
            .unwrap_or(Raw::Other("table")),
        other => Raw::Other(other.type_str()),
    }
}

fn list(items: &toml::de::DeArray<'_>) -> Option<Vec<String>> {
    items.iter().map(|item| item.get_ref().as_str().map(String::from)).collect()
}

fn texts(table: &DeTable<'_>) -> Option<Vec<(String, String)>> {
    table
        .iter()
        .map(|(key, value)| Some((key.get_ref().to_string(), value.get_ref().as_str()?.into())))
        .collect()
}

fn integer(n: &toml::de::DeInteger<'_>) -> Option<i64> {
    i64::from_str_radix(n.as_str(), n.radix()).ok()
}

fn followers(table: &DeTable<'_>) -> Option<i64> {
    let mut entries = table.iter();
    let (key, value) = entries.next()?;
    let DeValue::Integer(n) = value.get_ref() else { return None };
    (key.get_ref() == "followers" && entries.next().is_none()).then(|| integer(n)).flatten()
}

fn bad_name(name: &str, origin: &Origin) -> Error {
    let message = format!("{name:?} cannot be the name of a database ({origin})");
    Error::invalid(codes::CONFIG_DATABASE_NAME, message)
        .hint("a name is part of a URL: use letters, digits, `_` and `-`")
}

fn unknown(path: &str, origin: &Origin) -> Error {
    let error =
        Error::invalid(codes::CONFIG_UNKNOWN_KEY, format!("{path} is not a key ({origin})"));
    match keys::nearest(path) {
        Some(near) => error.hint(format!("did you mean {near}?")),
        None => error.hint("`syncline config show` prints the keys and their defaults"),
    }
}

fn invalid(key: &str, what: &str) -> Error {
    Error::invalid(codes::CONFIG_INVALID, format!("{key} {what}"))
}

fn given_twice(key: &str, at: &Origin, file_key: &str, file_at: &Origin) -> Error {
    let message = format!("{key} ({at}) and {file_key} ({file_at}) both give one secret");
    Error::invalid(codes::CONFIG_CONFLICT, message)
        .hint("keep one of them; the file is the safer one")
}

fn unreadable(key: &str, file: &str, origin: &Origin, e: io::Error) -> Error {
    let message = format!("{key} names {file:?}, which cannot be read: {e} ({origin})");
    Error::invalid(codes::CONFIG_UNREADABLE, message)
        .hint("the file must exist and this user must be able to read it")
        .source(e)
}
