//! What packages install means what it should: no package manager and no init is needed to find a wrong name in it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::Parser;
use syncline_cli::cli::{Cli, Command as Runs};
use syncline_cli::config::{Config, Sources};

use crate::support::program::PROGRAM;

const UNITS: [&str; 3] = ["syncline.service", "syncline-sync.service", "syncline-gateway.service"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn file(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// The unit's settings; those that stand several times, with a space between.
fn unit() -> BTreeMap<String, String> {
    settings_of("syncline.service")
}

fn settings_of(unit: &str) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::<String, String>::new();
    for line in file(&format!("packaging/{unit}")).lines() {
        let Some((name, value)) = line.split_once('=').filter(|_| !line.starts_with('#')) else {
            continue;
        };
        let values = settings.entry(name.into()).or_default();
        *values = format!("{values} {value}").trim().to_owned();
    }
    settings
}

fn config() -> Config {
    let sources = Sources {
        file: Some(("packaging/syncline.toml".into(), file("packaging/syncline.toml"))),
        environment: Vec::new(),
        flags: Vec::new(),
        host: "here".into(),
        read: &|_| Err(std::io::ErrorKind::NotFound.into()),
    };
    Config::load(&sources).unwrap_or_else(|problems| panic!("{problems}"))
}

#[test]
fn the_unit_runs_the_configuration_that_is_installed() {
    let unit = unit();
    let cli = Cli::try_parse_from(unit["ExecStart"].split(' ')).unwrap();
    let Runs::Serve(serve) = cli.command else { panic!("{}", unit["ExecStart"]) };
    assert_eq!(serve.config.as_deref(), Some(Path::new("/etc/syncline/syncline.toml")));
    let config = config();
    let state = Path::new("/var/lib").join(&unit["StateDirectory"]);
    assert_eq!(config.node.data_dir, state, "the one place where it may write");
    assert!(config.node.listen.is_loopback() && config.node.admin_listen.is_loopback());
}

#[test]
fn the_unit_reloads_by_the_signal_that_the_node_knows() {
    assert_eq!(unit()["ExecReload"], "/bin/kill -HUP $MAINPID");
}

/// 2 is a wrong configuration and 4 waits for a person: a restart makes neither better. 5 and crashes are
/// restarted.
#[test]
fn the_unit_restarts_what_a_restart_may_help() {
    let unit = unit();
    assert_eq!(unit["Restart"], "on-failure");
    assert_eq!(unit["RestartPreventExitStatus"], "2 4");
    assert_eq!((unit["Type"].as_str(), unit["TimeoutStartSec"].as_str()), ("notify", "infinity"));
}

/// A user that is there only while the node runs can be given no file: the tokens and keys that root made were
/// unreadable, and a node with them did not start.
#[test]
fn the_units_user_is_made_with_the_package() {
    let unit = unit();
    assert!(!unit.contains_key("DynamicUser"));
    let users = file("packaging/syncline.sysusers");
    let made: Vec<&str> = users.lines().filter_map(|line| line.strip_prefix("u ")).collect();
    let [user] = made[..] else { panic!("{users}") };
    let state = Path::new("/var/lib").join(&unit["StateDirectory"]);
    assert!(
        user.starts_with(&format!("{} ", unit["User"])) && user.ends_with(state.to_str().unwrap())
    );
    assert_eq!(unit["User"], unit["Group"], "sysusers makes the group, too");
    let place = Path::new("/usr/lib/sysusers.d/syncline.conf");
    assert_eq!(installed()[place].0, Path::new("packaging/syncline.sysusers"));
    let script = file("packaging/postinst");
    let makes = script.find(&format!("systemd-sysusers {}", place.display()));
    // What cargo-deb adds about the unit comes after that.
    assert!(makes.is_some() && makes < script.find("\n#DEBHELPER#\n"), "{script}");
    let Ok(checked) = Command::new("systemd-sysusers")
        .args(["--dry-run", "--inline"])
        .args(users.lines().filter(|line| !line.starts_with('#')))
        .output()
    else {
        eprintln!("skipped: systemd-sysusers is not installed");
        return;
    };
    assert!(checked.status.success(), "{checked:?}");
}

#[test]
fn the_unit_waits_for_the_drain() {
    let stop: u64 = unit()["TimeoutStopSec"].parse().unwrap();
    let drain = config().limits.http.drain;
    assert!(Duration::from_secs(stop) > drain * 2, "{stop} s for a drain of {drain:?}");
}

#[test]
fn all_units_have_one_sandbox_a_file_for_credentials_and_a_valid_command() {
    let sandbox = |unit: &str| {
        file(&format!("packaging/{unit}"))
            .split_once("\nCapabilityBoundingSet=")
            .unwrap()
            .1
            .to_owned()
    };
    for unit in UNITS {
        let settings = settings_of(unit);
        // A gateway takes its database from that file.
        let endpoint = unit.contains("gateway").then_some("central.db");
        Cli::try_parse_from(settings["ExecStart"].split(' ').chain(endpoint)).unwrap();
        assert!(settings["EnvironmentFile"].contains("/etc/syncline/"), "{unit}");
        assert_eq!(sandbox(unit), sandbox(UNITS[0]), "{unit}");
    }
    for unit in &UNITS[1..] {
        assert!(installed().contains_key(&Path::new("/usr/lib/systemd/system").join(unit)));
    }
}

/// systemd reads over what it does not know: a wrong name would leave a door open in silence.
#[test]
fn systemd_knows_every_setting_of_the_unit() {
    let dir = tempfile::tempdir().unwrap();
    let installed = UNITS.map(|unit| dir.path().join(unit));
    for (unit, path) in UNITS.iter().zip(&installed) {
        // The program is where the package puts it only once that is installed.
        let here = format!("ExecStart={}", PROGRAM);
        let text = file(&format!("packaging/{unit}")).replace("ExecStart=/usr/bin/syncline", &here);
        fs::write(path, text).unwrap();
    }
    let verify = Command::new("systemd-analyze")
        .args(["verify", "--man=no", "--recursive-errors=no"])
        .args(&installed)
        .output();
    let Ok(verified) = verify else {
        eprintln!("skipped: systemd-analyze is not installed");
        return;
    };
    assert!(verified.status.success() && verified.stderr.is_empty(), "{verified:?}");
}

/// What `cargo deb` reads.
fn debian() -> toml::Table {
    let manifest: toml::Table = file("Cargo.toml").parse().unwrap();
    manifest["package"]["metadata"]["deb"].as_table().unwrap().clone()
}

fn texts(list: &toml::Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|text| text.as_str().unwrap()).collect()
}

/// The files that a source names: one, or all of a folder that end in a certain way. `**/` includes subfolders.
fn named(source: &str) -> Vec<PathBuf> {
    let Some((folder, pattern)) = source.split_once('*') else { return vec![source.into()] };
    let ending = pattern.rsplit('*').next().unwrap();
    let mut files = Vec::new();
    for entry in fs::read_dir(root().join(folder)).unwrap() {
        let path = format!("{folder}{}", entry.unwrap().file_name().display());
        if !root().join(&path).is_dir() {
            files.extend(path.ends_with(ending).then(|| path.into()));
        } else if pattern.starts_with("*/") {
            files.extend(named(&format!("{path}/*{pattern}")));
        }
    }
    files
}

/// The package's files, by the place where they are installed: where they are here, and their permissions.
fn installed() -> BTreeMap<PathBuf, (PathBuf, String)> {
    let mut installed = BTreeMap::new();
    for asset in debian()["assets"].as_array().unwrap() {
        let [pattern, place, mode] = texts(asset)[..] else { panic!("{asset}") };
        let sources = named(pattern);
        assert!(!sources.is_empty(), "{pattern} names nothing");
        // What follows the pattern's last literal folder is kept.
        let literal = pattern.split('*').next().unwrap();
        let folder = literal.rsplit_once('/').map_or("", |(folder, _)| folder);
        for source in sources {
            let name = place.ends_with('/').then(|| source.strip_prefix(folder).unwrap());
            let place = name.map_or(place.into(), |name| Path::new(place).join(name));
            let before = installed.insert(Path::new("/").join(place), (source, mode.to_owned()));
            assert!(before.is_none(), "{before:?} is overwritten");
        }
    }
    installed
}

#[test]
fn the_package_has_the_manual_in_its_folders() {
    let installed = installed();
    let pages = named("docs/**/*.md");
    assert!(pages.contains(&"docs/start/tutorial.md".into()), "{pages:?}");
    for page in pages {
        let place = Path::new("/usr/share/doc/syncline").join(&page);
        assert!(installed.contains_key(&place), "{} is not installed", page.display());
    }
}

/// `cargo package` follows a link, but ships nothing else from outside a crate's folder.
#[test]
fn each_crate_has_the_licence() {
    for name in super::sources::crates() {
        assert_eq!(file(&format!("crates/{name}/LICENSE")), file("LICENSE"), "{name}");
    }
}

#[test]
fn the_package_holds_files_that_are_there() {
    for (place, (source, mode)) in installed() {
        let is_program = source == Path::new("target/release").join(env!("CARGO_PKG_NAME"));
        assert!(is_program || root().join(&source).is_file(), "{} is missing", source.display());
        assert_eq!(mode, if is_program { "755" } else { "644" }, "{}", place.display());
    }
    let debian = debian();
    let license = texts(&debian["license-file"]);
    assert!(root().join(license[0]).is_file());
}

/// A page or a script that is made, but not installed, is missed by its users only.
#[test]
fn the_package_forgets_no_page_and_no_completion() {
    let installed = installed();
    for folder in ["packaging/man/*", "packaging/completions/*"] {
        for made in named(folder) {
            let is_installed = installed.values().any(|(source, _)| *source == made);
            assert!(is_installed, "{} is not installed", made.display());
        }
    }
}

/// The unit comes from the folder of the maintainer's scripts, by its name; what it names must be installed, and
/// an upgrade must not overwrite what an operator configured.
#[test]
fn the_package_installs_what_its_unit_starts() {
    let debian = debian();
    let folder = root().join(debian["maintainer-scripts"].as_str().unwrap());
    let name = debian["systemd-units"]["unit-name"].as_str().unwrap();
    assert!(folder.join(format!("{name}.service")).is_file(), "{name}");
    let command = unit()["ExecStart"].clone();
    let [program, "serve", "-c", config] = command.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{command}")
    };
    let installed = installed();
    assert!(installed.contains_key(Path::new(program)), "{program}");
    assert_eq!(installed[Path::new(config)].0, Path::new("packaging/syncline.toml"));
    assert_eq!(texts(&debian["conf-files"]), [config]);
}
