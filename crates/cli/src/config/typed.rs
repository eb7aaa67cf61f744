//! Parses raw values into their types.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use syncline_base::buffers::Buffers;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::max_delete::MaxDelete;
use syncline_base::net::Address;
use syncline_base::net::http::Target;
use syncline_engine::{
    BackingPlace, FormatUpgrade, FullMode, MirrorOptions, OnRestore, OnTimeout, Role, Ship,
    TransactionMode, WorkingCopy, WritersOptions,
};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::{Rule, Rules};
use syncline_store::sqlite::Evaluator;
use syncline_transport::queue::{self, Broker};

use super::keys::{self, Kind};
use super::raw::{Raw, RawConfig, Setting, source_path};
use super::sections::ListenAddress;
use super::server::server_place_from;
use super::units;

// People write huge numbers to mean "no limit". Larger values count as these, which nothing reaches either, and which
// can be added, multiplied and converted to microseconds without overflow.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 86_400);
const MAX_SIZE: u64 = 1 << 50;
const MAX_COUNT: usize = 1_000_000_000;

/// Reads typed values. It records an invalid value as a problem and continues with the default.
pub(super) struct SettingReader<'a> {
    pub written: &'a RawConfig,
    pub problems: &'a mut Vec<Error>,
    /// The database that `*` in a key stands for.
    pub database: &'a str,
    /// The base of a relative `backing` path.
    pub data_dir: &'a Path,
}

impl SettingReader<'_> {
    pub fn get<T: FromSetting>(&mut self, key: &str) -> T {
        let key = key.replace('*', self.database);
        T::parse(self, &key)
    }

    /// The value at `key` if `parse` takes it, else the default's.
    fn value<T>(&mut self, key: &str, hint: &str, parse: impl Fn(&Raw) -> Option<T>) -> T {
        let known = declared(key);
        if let Some(setting) = self.written.get(key) {
            if let Some(value) = parse(&setting.raw) {
                return value;
            }
            self.problems.push(bad_value(key, known, setting, hint));
        }
        // A key of `[backup]` has the default of the same key of a database.
        let default = known.default.or_else(|| keys::find(&format!("databases.*.{key}"))?.default);
        let default = Raw::Text(default.unwrap_or_default().into());
        parse(&default).expect("defaults can be read")
    }

    /// Like [`Self::value`], for a value that must be a string.
    fn text<T>(&mut self, key: &str, hint: &str, parse: impl Fn(&str) -> Option<T>) -> T {
        self.value(key, hint, |raw| if let Raw::Text(text) = raw { parse(text) } else { None })
    }

    /// A path that the chosen mode requires.
    pub fn file(&mut self, key: &str) -> PathBuf {
        self.get::<Option<PathBuf>>(key).unwrap_or_else(|| {
            self.missing(key, "name the file, or choose another mode");
            PathBuf::new()
        })
    }

    pub fn missing(&mut self, key: &str, hint: &str) {
        let missing = Error::invalid(codes::CONFIG_MISSING, format!("{key} is missing"));
        self.problems.push(missing.hint(hint));
    }
}

fn declared(key: &str) -> &'static keys::Key {
    keys::find(key).expect("only declared keys are read")
}

/// A type that a key can fill.
pub(super) trait FromSetting {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self;
}

impl FromSetting for String {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if let Kind::Choice(words) = declared(key).kind {
            let hint = format!("write one of: {}", words.join(", "));
            return read.text(key, &hint, |text| words.contains(&text).then(|| text.into()));
        }
        read.text(key, "write a non-empty string in quotes", |text| {
            (!text.is_empty() || declared(key).default.is_none()).then(|| text.into())
        })
    }
}

impl FromSetting for PathBuf {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        String::parse(read, key).into()
    }
}

impl FromSetting for Option<PathBuf> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.written.text(key).filter(|path| !path.is_empty()).map(PathBuf::from)
    }
}

impl FromSetting for Option<MirrorOptions> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let setting = read.written.get(key)?;
        let text = read.written.text(key).unwrap_or_default();
        if Address::new(text).is_postgres() {
            let message =
                format!("{key} ({}): a PostgreSQL source is not supported", setting.origin);
            let hint = "name a SQLite file; `syncline sync --follow` keeps a database in step with PostgreSQL";
            read.problems.push(Error::invalid(codes::CONFIG_NOT_YET, message).hint(hint));
            return None;
        }
        let Some(source) = source_path(text) else {
            read.problems.push(bad_value(key, declared(key), setting, "write \"sqlite:PATH\""));
            return None;
        };
        // The first step has applied it, so it is only validated.
        read.get::<String>(keys::MIRROR_RELATIVE_TO);
        Some(MirrorOptions {
            source: source.into(),
            exclude: read.get(keys::MIRROR_EXCLUDE),
            every: read.get(keys::MIRROR_EVERY),
            linger: read.get(keys::MIRROR_LINGER),
            max_delete: read.get(keys::MIRROR_MAX_DELETE),
        })
    }
}

impl FromSetting for MaxDelete {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.value(key, "write a share such as \"20%\", or a number of rows", |raw| match raw {
            Raw::Integer(rows) => u64::try_from(*rows).ok().map(MaxDelete::Rows),
            Raw::Text(text) => text.parse().ok(),
            _ => None,
        })
    }
}

impl FromSetting for Duration {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let hint =
            "write a number above zero and a unit: \"250ms\", \"40s\", \"5m\", \"24h\", \"7d\"";
        read.text(key, hint, |text| units::duration(text).filter(|time| !time.is_zero()))
            .min(MAX_DURATION)
    }
}

const SIZE_HINT: &str = "write a number above zero and a unit: \"64KiB\", \"8MiB\", \"10GiB\"";

fn positive_size(text: &str) -> Option<u64> {
    units::size(text).filter(|size| *size > 0).map(|size| size.min(MAX_SIZE))
}

/// A size in bytes.
impl FromSetting for u64 {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.text(key, SIZE_HINT, positive_size)
    }
}

/// A size without a default.
impl FromSetting for Option<u64> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.text(key, SIZE_HINT, |text| match text {
            "" => Some(None),
            _ => positive_size(text).map(Some),
        })
    }
}

impl FromSetting for usize {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if declared(key).kind == Kind::Size {
            return u64::parse(read, key) as usize;
        }
        let count = read.value(key, "write a whole number above zero", |raw| match raw {
            Raw::Integer(n) => usize::try_from(*n).ok().filter(|n| *n > 0),
            Raw::Text(text) => text.parse().ok().filter(|n| *n > 0),
            _ => None,
        });
        count.min(MAX_COUNT)
    }
}

impl FromSetting for Buffers {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        Buffers::new(read.get(key))
    }
}

impl FromSetting for bool {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.value(key, "write true or false", |raw| match raw {
            Raw::Bool(b) => Some(*b),
            Raw::Text(text) if text.is_empty() => Some(false),
            Raw::Text(text) => text.parse().ok(),
            _ => None,
        })
    }
}

impl FromSetting for Vec<String> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.value(key, "write [\"a\", \"b\"]", |raw| match raw {
            Raw::List(items) => Some(items.clone()),
            Raw::Text(text) => Some(split_list(text)),
            _ => None,
        })
    }
}

impl FromSetting for ListenAddress {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let hint = "write HOST:PORT, for example \"127.0.0.1:8080\" or \"[::1]:8080\"";
        read.text(key, hint, ListenAddress::parse)
    }
}

fn node_url(text: &str) -> Option<String> {
    let url = text.trim_end_matches('/');
    let target = Target::read(url).ok()?;
    let is_place = target.port > 0 && target.path.is_empty() && !url.contains('?');
    is_place.then(|| url.to_string())
}

/// A node's URL. `cluster.join` may have several, separated by commas.
impl FromSetting for Option<String> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        read.written.get(key)?;
        let hint = "write \"http://HOST:PORT\" or \"https://HOST:PORT\"";
        read.value(key, hint, |raw| match raw {
            Raw::Text(text) if text.is_empty() => Some(None),
            Raw::Text(text) if key == keys::JOIN => {
                let urls: Option<Vec<_>> = text.split(',').map(|it| node_url(it.trim())).collect();
                Some(Some(urls?.join(", ")))
            }
            Raw::Text(text) => node_url(text).map(Some),
            _ => None,
        })
    }
}

/// Nodes' addresses by name.
impl FromSetting for BTreeMap<String, String> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let member = |(name, url): (&str, &str)| {
            let target = Target::read(url.trim())
                .ok()
                .filter(|it| it.port > 0 && it.path.is_empty() && it.ca.is_none())?;
            Some((name.trim().to_owned(), target.origin()))
        };
        let hint = "write { a = \"http://HOST:PORT\", b = …, c = … }, with a name in quotes if it has a dot";
        read.value(key, hint, |raw| match raw {
            Raw::Table(entries) => entries.iter().map(|(name, url)| member((name, url))).collect(),
            Raw::Text(text) => {
                split_list(text).iter().map(|entry| member(entry.split_once('=')?)).collect()
            }
            _ => None,
        })
    }
}

impl FromSetting for Level {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let hint = "write \"memory\", \"disk\", { followers = 1 }, \"all\" or \"quorum\"";
        read.value(key, hint, |raw| match raw {
            Raw::Text(text) => text.parse().ok(),
            Raw::Followers(n) => u32::try_from(*n).ok().filter(|n| *n > 0).map(Level::Followers),
            _ => None,
        })
    }
}

impl FromSetting for Role {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if ["writer", "leader"].contains(&String::parse(read, key).as_str()) {
            Self::Writer
        } else {
            Self::Reader
        }
    }
}

impl FromSetting for WorkingCopy {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if String::parse(read, key) == "memory" { Self::Memory } else { Self::Disk }
    }
}

impl FromSetting for Ship {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let every = read.get(keys::PULL_EVERY);
        match String::parse(read, key).as_str() {
            "pull" => Self::Pull(every),
            "push" => Self::Push,
            "queue" => Self::Queue,
            _ => Self::Stream,
        }
    }
}

impl FromSetting for OnTimeout {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if String::parse(read, key) == "degrade" { Self::Degrade } else { Self::Unknown }
    }
}

impl FromSetting for FullMode {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if String::parse(read, key) == "always" { Self::Always } else { Self::Compare }
    }
}

impl FromSetting for TransactionMode {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if String::parse(read, key) == "concurrent" { Self::Concurrent } else { Self::Serial }
    }
}

impl FromSetting for FormatUpgrade {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        match String::parse(read, key).as_str() {
            "now" => Self::Now,
            "never" => Self::Never,
            _ => Self::Auto,
        }
    }
}

impl FromSetting for OnRestore {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if String::parse(read, key) == "adopt" { Self::Adopt } else { Self::Stop }
    }
}

impl FromSetting for BackingPlace {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        if let Some(Setting { raw: Raw::Text(url), origin }) = read.written.get(key)
            && Address::new(url).is_postgres()
        {
            let place = server_place_from(url, read.written.secret_file(key));
            return place.map(Self::Server).unwrap_or_else(|error| {
                let message = format!("{key} ({origin}): {}", error.message());
                let hint = error.hint_text();
                read.problems.push(Error::invalid(codes::CONFIG_INVALID, message).hint(hint));
                Self::File(PathBuf::new())
            });
        }
        let hint = "write \"sqlite:PATH\" (a relative PATH is in node.data_dir) or \"postgres://USER@HOST/DATABASE\"";
        let data_dir = read.data_dir;
        Self::File(read.text(key, hint, |text| match text.strip_prefix("sqlite:") {
            Some(path) => (!path.is_empty()).then(|| data_dir.join(path)),
            None => text.is_empty().then(PathBuf::new),
        }))
    }
}

impl FromSetting for Option<Arc<dyn Broker>> {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let origin = &read.written.get(key)?.origin;
        let url = read.written.text(key).unwrap_or_default();
        let broker = match read.written.secret_file(key) {
            Some(file) => queue::broker_from_file(url, file),
            None => queue::broker(url),
        };
        let report = |error: Error| {
            let message = format!("{key} ({origin}): {}", error.message());
            read.problems
                .push(Error::invalid(codes::CONFIG_INVALID, message).hint(error.hint_text()));
        };
        broker.map_err(report).ok()
    }
}

impl FromSetting for WritersOptions {
    fn parse(read: &mut SettingReader<'_>, key: &str) -> Self {
        let (key, hint) = (
            format!("{key}.columns"),
            "write { \"TABLE.COLUMN\" = \"sum\" }, with the name in quotes",
        );
        let columns: BTreeMap<String, String> = read.value(&key, hint, |raw| {
            let columns: BTreeMap<_, _> = match raw {
                Raw::Table(entries) => entries.iter().cloned().collect(),
                Raw::Text(text) if text.is_empty() => BTreeMap::new(),
                Raw::Text(text) => text.parse::<toml::Value>().ok()?.try_into().ok()?,
                _ => return None,
            };
            columns.keys().all(|name: &String| name.contains('.')).then_some(columns)
        });
        let columns: BTreeMap<_, _> =
            columns.into_iter().map(|(name, rule)| (name, Rule::from(rule.as_str()))).collect();
        for (name, rule) in &columns {
            // Names match in any case, and only the first matching rule would apply.
            let first = columns.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
            if let Some((other, _)) = first.filter(|(_, first)| *first != rule) {
                let message = format!("{key}: {other} and {name} give one column two rules");
                let error = Error::invalid(codes::CONFIG_CONFLICT, message);
                read.problems.push(error.hint("remove one of the two"));
            }
            if let Rule::Expression(sql) = rule
                && let Err(error) = Evaluator::new().and_then(|mut it| it.prepare(sql).map(drop))
            {
                read.problems.push(
                    Error::invalid(
                        codes::CONFIG_INVALID,
                        format!("{key}, {name}: {}", error.message()),
                    )
                    .hint(error.hint_text()),
                );
            }
        }
        let key = keys::MERGE_TOGETHER.replace('*', read.database);
        let together =
            read.value(&key, "write [\"TABLE.COLUMN,COLUMN\"], or [\"TABLE.*\"]", |raw| {
                let groups = match raw {
                    Raw::List(groups) => groups.clone(),
                    Raw::Text(text) => split_groups(text),
                    _ => return None,
                };
                groups.iter().all(|group| group.contains('.')).then_some(groups)
            });
        let [name, schema_writer] = [keys::WRITER_NAME, keys::SCHEMA_WRITER]
            .map(|key| Some(read.get::<String>(key)).filter(|it| !it.is_empty()));
        let named: String = read.get(keys::MERGE_DEFAULT);
        // `merge = "versions"` chooses the default rule, too.
        let is_chosen = [keys::MERGE_DEFAULT, keys::MERGE].iter().any(|key| {
            let key = key.replace('*', read.database);
            read.written.is_explicit(&key) && read.written.text(&key) == Some(named.as_str())
        });
        let mut rules = Rules { columns, together, ..Rules::default() };
        if is_chosen {
            (rules.default, rules.lists_conflicts) = (named.as_str().into(), false);
        }
        WritersOptions { name, schema_writer, rules }
    }
}

/// `a,b` as the environment writes a list.
pub(super) fn split_list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(String::from).collect()
}

/// `t.a,b,u.*` as the environment writes groups of columns: each begins with its table.
fn split_groups(text: &str) -> Vec<String> {
    let mut groups: Vec<String> = Vec::new();
    for item in split_list(text) {
        match groups.last_mut().filter(|_| !item.contains('.')) {
            Some(group) => *group += &format!(",{item}"),
            None => groups.push(item),
        }
    }
    groups
}

/// A value that cannot be read; secrets are not repeated.
fn bad_value(key: &str, known: &keys::Key, setting: &Setting, hint: &str) -> Error {
    let value = match &setting.raw {
        _ if known.secret => "its value".into(),
        // The value may contain a password.
        Raw::Text(text) => format!("{:?}", Address::new(text)),
        raw => raw.to_string(),
    };
    let message = format!("{key} cannot be {value} ({})", setting.origin);
    Error::invalid(codes::CONFIG_INVALID, message).hint(hint)
}
