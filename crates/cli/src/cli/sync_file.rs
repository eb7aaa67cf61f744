//! `sync -c FILE`: several syncs in one process, each at its own pace.

use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde::Deserialize;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use syncline_base::net::proxy::Proxy;
use syncline_base::reloading::{self, Reloading, SecretFile};
use syncline_sync::SyncOptions;
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::watch::WatchOptions;
use syncline_sync::log::monitor::Monitor;
use syncline_sync::repeat::errors::GiveUp;
use syncline_sync::repeat::log::LogTask;
use syncline_sync::repeat::task::SyncTask;

use super::comparison::SelectionArgs;
use super::exit::{Exit, Failure, Outcome};
use super::new_path;
use super::output::note;
use super::proxy::{ProxyArgs, with_proxy};
use super::sync::{DEFAULT_EVERY, DeleteLimits, GivenLimit, follow, follow_log, serve_metrics};
use crate::config::{ListenAddress, units};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SyncFile {
    sync: Vec<RawSync>,
}

/// One raw `[[sync]]` table.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct RawSync {
    a: String,
    a_file: Option<String>,
    b: String,
    b_file: Option<String>,
    tables: Vec<String>,
    exclude: Vec<String>,
    r#where: Vec<String>,
    columns: Vec<String>,
    site: Option<Site>,
    version_column: Vec<String>,
    log: bool,
    slot: Option<String>,
    publication: Option<String>,
    ignore_statements: Vec<String>,
    allow_triggers: bool,
    every: Option<String>,
    overlap: Option<String>,
    walk: Option<String>,
    state: Option<std::path::PathBuf>,
    max_delete: Option<OneOrMore>,
    yes: bool,
    create: bool,
    constraints: bool,
    limit_rate: Option<String>,
    proxy: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a string, or a list of strings")]
enum OneOrMore {
    One(String),
    More(Vec<String>),
}

/// One resolved `[[sync]]` table.
#[derive(Debug)]
struct ResolvedSync {
    a: Reloading<String>,
    b: Reloading<String>,
    site: Option<Site>,
    every: Duration,
    options: SyncOptions,
    /// Set if the sync follows A's log.
    watch: Option<WatchOptions>,
}

impl ResolvedSync {
    /// Retries after errors, because other syncs share the process.
    fn serve(self, monitor: Monitor, json: bool, stop: &AtomicBool) -> Outcome {
        let ResolvedSync { a, b, site, every, options, watch } = self;
        let sync = SyncTask { a, b, site, options };
        let Some(watch) = watch else { return follow(sync, every, GiveUp::Never, json, stop) };
        let task = LogTask { sync, watch, every, finish: false, monitor };
        // The other syncs continue, so the message cannot wait for the end of the process.
        Ok(follow_log(&task, GiveUp::Never, json, stop).unwrap_or_else(Failure::report))
    }
}

fn invalid(file: &Path, what: impl std::fmt::Display) -> Error {
    Error::invalid(codes::CONFIG_INVALID, format!("{}: {what}", file.display()))
        .hint("the keys of [[sync]] are those of `syncline sync --help`, with _ for -")
}

fn read(file: &Path) -> Result<Vec<ResolvedSync>> {
    let text = std::fs::read_to_string(file).map_err(|e| invalid(file, e))?;
    let raw: SyncFile = toml::from_str(&text).map_err(|error| {
        // The error's own text quotes the line, which may hold a password.
        let before = error.span().map(|span| &text.as_bytes()[..span.start]);
        let line = before.map(|text| text.split(|byte| *byte == b'\n').count());
        let place = line.map(|line| format!("line {line}: ")).unwrap_or_default();
        invalid(file, format!("{place}{}", error.message()))
    })?;
    if raw.sync.is_empty() {
        return Err(invalid(file, "there is no [[sync]] in it"));
    }
    let syncs: Vec<_> =
        raw.sync.into_iter().map(|sync| resolve(file, sync)).collect::<Result<_>>()?;
    let mut slots = HashSet::new();
    for (number, sync) in (1..).zip(&syncs) {
        let name = format!("{}: [[sync]] {number}: ", file.display());
        new_path::check_sync(&name, &sync.b.get(), sync.options.state_file.as_deref())?;
        if let Some(WatchOptions { slot: Some(slot), .. }) = &sync.watch
            && !slots.insert((Address::new(&sync.a.get()).identity(), slot))
        {
            return Err(invalid(
                file,
                format!("two syncs have slot = {slot:?}; give each its own"),
            ));
        }
    }
    Ok(syncs)
}

fn watch_options(file: &Path, raw: &RawSync) -> Result<Option<WatchOptions>> {
    let options = WatchOptions {
        slot: raw.slot.clone(),
        publication: raw.publication.clone(),
        ignored_statements: raw.ignore_statements.clone(),
    };
    if !raw.log && (options != WatchOptions::default() || raw.allow_triggers) {
        return Err(invalid(
            file,
            "slot, publication, allow_triggers and ignore_statements need log = true",
        ));
    }
    if raw.log && (!raw.version_column.is_empty() || raw.overlap.is_some()) {
        return Err(invalid(file, "version_column and overlap have no effect with log = true"));
    }
    Ok(raw.log.then_some(options))
}

fn resolve(file: &Path, raw: RawSync) -> Result<ResolvedSync> {
    let time = |name: &str, text: Option<&String>, default: Duration| match text {
        None => Ok(default),
        Some(text) => units::duration(text).ok_or_else(|| {
            invalid(file, format!("{name} = {text:?}: write a number and a unit, such as 30s"))
        }),
    };
    if raw.constraints && !(raw.create && raw.site.is_some()) {
        return Err(invalid(file, "constraints needs site and create = true"));
    }
    let watch = watch_options(file, &raw)?;
    let every = raw.every.or_else(|| raw.log.then(|| DEFAULT_EVERY.to_owned()));
    let defaults = SyncOptions::default();
    let address = |name: &str, text: String, from: Option<String>| match from {
        Some(path) => {
            if !text.is_empty() {
                let file = file.display();
                note(format_args!("warning: {file}: {name} has no effect beside {name}_file"));
            }
            secret(file, &path)
        }
        None if text.is_empty() => {
            Err(invalid(file, format!("a [[sync]] needs {name} or {name}_file")))
        }
        None => Ok((text, None)),
    };
    let (a, a_file) = address("a", raw.a, raw.a_file)?;
    let (b, b_file) = address("b", raw.b, raw.b_file)?;
    let proxies = ProxyArgs { proxy: raw.proxy }.choose([&a, &b]);
    let [a_proxy, b_proxy] = proxies.map_err(|error| invalid(file, error.message()))?;
    let limit = raw.limit_rate.as_deref().map(|text| {
        let size = units::size(text.strip_suffix("/s").unwrap_or(text));
        size.ok_or_else(|| {
            invalid(file, format!("limit_rate = {text:?}: write a size a second, such as 1MiB/s"))
        })
    });
    let limits = match raw.max_delete {
        None => Vec::new(),
        Some(OneOrMore::One(limit)) => vec![limit],
        Some(OneOrMore::More(limits)) => limits,
    };
    let given: Vec<GivenLimit> = limits
        .iter()
        .map(|text| text.parse().map_err(|e| invalid(file, e)))
        .collect::<Result<_>>()?;
    let limits =
        DeleteLimits { given: &given, yes: raw.yes, is_unattended: !raw.log || raw.site.is_some() };
    let selected = SelectionArgs {
        tables: raw.tables,
        exclude: raw.exclude,
        filters: raw.r#where,
        columns: raw.columns,
        site: raw.site,
    };
    Ok(ResolvedSync {
        a: reloading_address(&a, a_file, a_proxy),
        b: reloading_address(&b, b_file, b_proxy),
        site: selected.site.clone(),
        watch,
        every: time("every", every.as_ref(), Duration::from_secs(30))?,
        options: SyncOptions {
            selection: selected.selection(&raw.version_column)?,
            create: raw.create,
            constraints: raw.constraints,
            allow_triggers: raw.allow_triggers,
            overlap: time("overlap", raw.overlap.as_ref(), defaults.overlap)?,
            walk_within: time("walk", raw.walk.as_ref(), defaults.walk_within)?,
            limit_rate: limit.transpose()?,
            state_file: raw.state,
            ..limits.into_options()?
        },
    })
}

/// Reads an address from the first line of a file, which can have stricter permissions than the configuration.
fn secret(file: &Path, path: &str) -> Result<(String, Option<SecretFile>)> {
    let watched = SecretFile::at(path);
    let text = std::fs::read_to_string(path).map_err(|e| invalid(file, format!("{path}: {e}")))?;
    Ok((first_line(&text).to_owned(), Some(watched)))
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default().trim()
}

/// If the address came from a file, later connections use the login that the file has then.
fn reloading_address(
    address: &str,
    file: Option<SecretFile>,
    proxy: Option<Proxy>,
) -> Reloading<String> {
    let current = Reloading::new(with_proxy(address, proxy.as_ref()));
    let Some(file) = file else { return current };
    let database = Address::new(address).identity();
    let parse = move |text: &str| {
        let next = first_line(text);
        match Address::new(next).identity() == database {
            true => Ok(with_proxy(next, proxy.as_ref())),
            false => Err(reloading::names_another_database()),
        }
    };
    current.watching_secret("the address of a sync", file, parse)
}

/// Validates the file and returns its number of syncs.
pub(crate) fn count(file: &Path) -> Result<usize> {
    Ok(read(file)?.len())
}

/// Runs all syncs of the file until `stop` is set.
pub(crate) fn run(
    file: &Path,
    metrics: Option<&ListenAddress>,
    json: bool,
    stop: &AtomicBool,
) -> Outcome {
    let syncs: Vec<_> = read(file)?.into_iter().map(|sync| (sync, Monitor::default())).collect();
    if let Some(address) = metrics {
        let with_log = (1..).zip(&syncs).filter(|(_, (sync, _))| sync.watch.is_some());
        let monitors: Vec<_> =
            with_log.map(|(number, (_, monitor))| (number, monitor.clone())).collect();
        if monitors.is_empty() {
            return Err(invalid(file, "--metrics-listen needs a [[sync]] with log = true").into());
        }
        serve_metrics(address, monitors)?;
    }
    std::thread::scope(|scope| {
        let running: Vec<_> = syncs
            .into_iter()
            .map(|(sync, monitor)| scope.spawn(move || sync.serve(monitor, json, stop)))
            .collect();
        let mut first_failure = Exit::Yes;
        for thread in running {
            let exit = thread
                .join()
                .map_err(|_| Failure::new(Exit::No, codes::INTERNAL, "a sync panicked", ""))??;
            if first_failure == Exit::Yes {
                first_failure = exit;
            }
        }
        Ok(first_failure)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> Result<Vec<ResolvedSync>> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("sync.toml");
        std::fs::write(&file, text).unwrap();
        read(&file)
    }

    #[test]
    fn keys_are_those_of_the_command_line() {
        let syncs = read_text(
            "[[sync]]\na = \"sqlite:a.db\"\nb = \"b.db\"\nevery = \"5s\"\nmax_delete = \"3\"\n\
             version_column = [\"t=v\"]\nwhere = [\"t:v > 3\"]\n[[sync]]\na = \"x\"\nb = \"y\"\n",
        )
        .unwrap();
        assert_eq!(syncs.len(), 2);
        assert_eq!(syncs[0].every, Duration::from_secs(5));
        assert_eq!(syncs[0].options.max_delete, syncline_base::max_delete::MaxDelete::Rows(3));
        assert_eq!(syncs[0].options.selection.versions, [("t".into(), "v".into())]);
        assert_eq!(syncs[0].options.selection.filters, [("t".into(), "v > 3".into())]);
    }

    #[test]
    fn an_address_follows_its_file_to_another_login_but_not_to_another_database() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("b.url");
        std::fs::write(&file, "postgres://u:old@h/shop\n").unwrap();
        let syncs = read_text(&format!("[[sync]]\na = 'a.db'\nb_file = {file:?}")).unwrap();
        std::fs::write(&file, "postgres://v:new@h/shop\n").unwrap();
        syncs[0].b.reload().unwrap();
        std::fs::write(&file, "postgres://v:new@h/other\n").unwrap();
        assert_eq!(syncs[0].b.reload().unwrap_err().code(), "SECRET_FILE");
        assert_eq!(*syncs[0].b.get(), "postgres://v:new@h/shop");
    }

    #[test]
    fn what_is_wrong_is_said() {
        for text in [
            "",
            "[[sync]]\n",
            "[[sync]]\na=\"x\"\nb=\"y\"\nevrey=\"5s\"\n",
            "[[sync]]\na=\"x\"\nb=\"y\"\nevery=\"soon\"\n",
        ] {
            assert_eq!(read_text(text).unwrap_err().code(), "CONFIG_INVALID", "{text}");
        }
    }
}
