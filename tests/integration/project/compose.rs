//! `compose.yaml` and `Dockerfile` mean what they should: no Docker is needed to find a wrong name in them.
//!
//! Each node's environment goes through the loader that the program itself uses, with the image's own
//! variables below it and the secrets at the places where Docker puts them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use clap::Parser;
use saphyr::{LoadableYamlNode, Yaml};
use syncline_cli::cli::{Cli, Command as Runs};
use syncline_cli::config::{Auth, Config, Sources};
use syncline_engine::{BackingPlace, Role, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use crate::support::init::{Operator, commands_of};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn file(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// `compose.yaml`, for as long as the tests run.
fn compose() -> Yaml<'static> {
    let text: &'static str = file("compose.yaml").leak();
    Yaml::load_from_str(text).unwrap().remove(0)
}

/// Keys and values below a key; nothing, if it is not there.
fn entries<'a>(yaml: &'a Yaml<'static>, key: &str) -> Vec<(&'a str, &'a Yaml<'static>)> {
    let Some(below) = yaml.as_mapping_get(key) else { return Vec::new() };
    let all = below.as_mapping().unwrap_or_else(|| panic!("{key} is no mapping"));
    all.iter().map(|(name, value)| (name.as_str().unwrap(), value)).collect()
}

/// The texts in a list; nothing, if there is none.
fn list<'a>(yaml: &'a Yaml<'static>, key: &str) -> Vec<&'a str> {
    let list = yaml.as_mapping_get(key).map(|list| list.as_sequence().unwrap());
    list.into_iter().flatten().map(|item| item.as_str().expect("a text")).collect()
}

fn environment(service: &Yaml<'static>) -> BTreeMap<String, String> {
    let text = |value: &Yaml<'static>| value.as_str().expect("variables are text").to_owned();
    let all = entries(service, "environment").into_iter();
    all.map(|(name, value)| (name.to_owned(), text(value))).collect()
}

/// The services that run Syncline.
fn nodes(compose: &Yaml<'static>) -> Vec<(String, Yaml<'static>)> {
    let services = entries(compose, "services").into_iter();
    let ours = services.filter(|(_, service)| service.contains_mapping_key("build"));
    ours.map(|(name, service)| (name.to_owned(), service.clone())).collect()
}

/// The instructions of the Dockerfile: word, and what follows it.
fn instructions() -> Vec<(String, String)> {
    let text = file("Dockerfile").replace("\\\n", " ");
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let split = |line: &str| line.split_once(' ').map(|(word, rest)| (word.into(), rest.into()));
    lines.map(|line| split(line).unwrap_or_else(|| panic!("{line}"))).collect()
}

/// What follows the one instruction of its kind.
fn instruction(word: &str) -> String {
    let all: Vec<_> = instructions().into_iter().filter(|(is, _)| is == word).collect();
    assert_eq!(all.len(), 1, "{word} stands in the Dockerfile once");
    all[0].1.clone()
}

/// The URL as docs/setups/postgres-backing.md writes it into the secret, with a password.
fn backing_url() -> String {
    let docs = file("docs/setups/postgres-backing.md");
    let line = docs.lines().find(|line| line.ends_with("> secrets/backing-url"));
    let url = line.and_then(|line| line.split('"').nth(1)).expect("the docs say what is in it");
    url.replace("$password", "5ecre7")
}

/// What a node's process would find: the image's variables, and above them those of the service.
fn config(name: &str, service: &Yaml<'static>) -> Config {
    let mut variables = image_variables();
    variables.extend(environment(service));
    let secrets = list(service, "secrets");
    let read = |path: &Path| {
        let secret = path.strip_prefix("/run/secrets").ok().and_then(Path::to_str);
        match secret.filter(|secret| secrets.contains(secret)) {
            Some("backing-url") => Ok(backing_url()),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    };
    let sources = Sources {
        file: None,
        environment: variables.into_iter().collect(),
        flags: Vec::new(),
        host: "0123456789ab".into(),
        read: &read,
    };
    Config::load(&sources).unwrap_or_else(|problems| panic!("{name}:\n{problems}"))
}

fn image_variables() -> BTreeMap<String, String> {
    let variable = |pair: &str| {
        let (name, value) = pair.split_once('=').expect("NAME=VALUE");
        (name.to_owned(), value.to_owned())
    };
    instruction("ENV").split(' ').map(variable).collect()
}

#[test]
fn one_node_writes_and_two_read() {
    let compose = compose();
    let mut published = Vec::new();
    for (name, service) in nodes(&compose) {
        let config = config(&name, &service);
        let [database] = &config.databases[..] else { panic!("{name} has one database") };
        let role = if name == "writer" { Role::Writer } else { Role::Reader };
        assert_eq!((&config.node.name, database.role), (&name, role));
        assert_eq!(database.working_copy, WorkingCopy::Memory, "{name}");
        assert_eq!(database.acknowledge, Level::Disk, "{name}");
        assert_eq!(config.node.listen.to_string(), "0.0.0.0:8080");
        assert!(config.node.admin_listen.is_loopback(), "{name}: operators come by `exec`");
        assert_eq!(config.node.advertise, Some(format!("http://{name}:8080")));
        let BackingPlace::Server(place) = &database.backing else { panic!("{name}") };
        assert_eq!(place.to_string(), "postgres:5432/shop");
        let ports = list(&service, "ports");
        let [port] = ports[..] else { panic!("{name} publishes one port") };
        assert!(port.starts_with("127.0.0.1:") && port.ends_with(":8080"), "{name}: {port}");
        published.push((name, port.to_owned()));
        let folder = format!("{}:{}", config.node.name, config.node.data_dir.display());
        assert_eq!(list(&service, "volumes"), [folder], "what is held outlives the container");
    }
    let names: Vec<&str> = published.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["writer", "reader-1", "reader-2"]);
    let ports: BTreeSet<&String> = published.iter().map(|(_, port)| port).collect();
    assert_eq!(ports.len(), 3, "each has a port of its own");
}

/// The user and the database in the URL are those that the server makes, and no other service knows the password.
#[test]
fn the_server_makes_what_the_nodes_ask_for() {
    let compose = compose();
    let services = compose.as_mapping_get("services").unwrap();
    let server = services.as_mapping_get("postgres").unwrap();
    let made = environment(server);
    let url = backing_url();
    let start = format!("postgres://{}:5ecre7@postgres/", made["POSTGRES_USER"]);
    assert!(url.starts_with(&start), "{url}");
    assert_eq!(url[start.len()..].split('?').next(), Some(made["POSTGRES_DB"].as_str()));
    assert_eq!(made["POSTGRES_PASSWORD_FILE"], "/run/secrets/postgres-password");
    assert_eq!(list(server, "secrets"), ["postgres-password"]);
    for (name, service) in nodes(&compose) {
        assert_eq!(list(&service, "secrets"), ["backing-url"], "{name}");
    }
}

#[test]
fn every_name_leads_somewhere() {
    let compose = compose();
    let names = |key: &str| entries(&compose, key).into_iter().map(|(name, _)| name);
    let [services, secrets, volumes] =
        ["services", "secrets", "volumes"].map(|key| names(key).collect::<Vec<&str>>());
    for (name, service) in entries(&compose, "services") {
        let before = entries(service, "depends_on").into_iter();
        assert!(before.clone().all(|(other, _)| services.contains(&other)), "{name}");
        for (other, how) in before {
            let condition = how.as_mapping_get("condition").and_then(|how| how.as_str());
            let other = compose.as_mapping_get("services").unwrap().as_mapping_get(other).unwrap();
            assert_eq!(condition, Some("service_healthy"), "{name}");
            assert!(other.contains_mapping_key("healthcheck"), "{name}");
        }
        assert!(list(service, "secrets").iter().all(|secret| secrets.contains(secret)), "{name}");
        let is_known = |volume: &&str| volumes.contains(&volume.split(':').next().unwrap());
        assert!(list(service, "volumes").iter().all(is_known), "{name}");
    }
    let docs = file("docs/setups/postgres-backing.md");
    for (secret, from) in entries(&compose, "secrets") {
        let path = from.as_mapping_get("file").and_then(|path| path.as_str()).expect(secret);
        assert_eq!(path, format!("./secrets/{secret}"));
        assert!(docs.contains(&format!("> secrets/{secret}\n")), "the docs say how to make {path}");
    }
    assert!(file(".gitignore").lines().any(|line| line == "/secrets"), "secrets stay out of git");
}

#[test]
fn a_node_is_asked_what_it_is_used_for() {
    for (name, service) in nodes(&compose()) {
        let role = config(&name, &service).databases[0].role;
        let asked = list(service.as_mapping_get("healthcheck").unwrap(), "test");
        let line = format!("{HEALTH} --role {} || exit 1", role.as_str());
        assert_eq!(asked, ["CMD-SHELL", line.as_str()], "{name}");
        assert!(asks_for_health(&line), "{line}");
        assert!(!service.contains_mapping_key("command"), "{name}: the image's own command");
    }
    // The image does not know what it is used for.
    let line = format!("{HEALTH} || exit 1");
    assert!(instruction("HEALTHCHECK").ends_with(&format!(" CMD {line}")));
    assert!(asks_for_health(&line), "{line}");
}

/// Where a node listens in its container.
const HEALTH: &str = "syncline health --local http://127.0.0.1:8080";

/// Whether the program takes a check's line for one. Exit codes above 1 are Docker's.
fn asks_for_health(line: &str) -> bool {
    let line = line.strip_suffix(" || exit 1").unwrap();
    matches!(Cli::try_parse_from(line.split(' ')).unwrap().command, Runs::Health(_))
}

/// A process that root starts in a container is root outside it, too. SIGTERM must reach the node itself, and not
/// a shell before it; and Docker must wait for the drain.
#[test]
fn a_node_is_not_root_and_drains() {
    assert_eq!(instruction("USER"), "syncline");
    let after = instructions().into_iter().skip_while(|(word, _)| word != "USER");
    assert!(after.skip(1).all(|(word, _)| word != "USER" && word != "RUN"), "it stays so");
    assert_eq!(instruction("ENTRYPOINT"), "[\"syncline\"]", "the form without a shell");
    for (name, service) in nodes(&compose()) {
        let wait = service.as_mapping_get("stop_grace_period").and_then(|wait| wait.as_str());
        let wait: u64 = wait.and_then(|wait| wait.strip_suffix('s')).unwrap().parse().unwrap();
        let drain = config(&name, &service).limits.http.drain;
        assert!(Duration::from_secs(wait) > drain * 2, "{name}: {wait} s for {drain:?}");
    }
}

/// What the Dockerfile copies from here: each of it is there, and Docker is given it.
fn copied() -> Vec<PathBuf> {
    let given = file(".dockerignore");
    let copies = instructions().into_iter().filter(|(word, _)| word == "COPY");
    let mut copied: Vec<PathBuf> = Vec::new();
    for (_, line) in copies.filter(|(_, line)| !line.starts_with("--from=")) {
        let paths: Vec<&str> = line.split(' ').collect();
        for path in &paths[..paths.len() - 1] {
            assert!(root().join(path).exists(), "COPY {path}");
            assert!(given.lines().any(|line| line == format!("!{path}")), "{path} is ignored");
            copied.push(path.into());
        }
    }
    copied
}

/// A manifest that names a file which the image is not given is refused as a whole: a test with settings of its
/// own made the image impossible to build.
#[test]
fn cargo_takes_the_manifest_with_what_is_copied() {
    let given = tempfile::tempdir().unwrap();
    for path in copied() {
        let folder = given.path().join(path.parent().unwrap());
        std::fs::create_dir_all(&folder).unwrap();
        let copy = Command::new("cp").arg("-r").arg(root().join(&path)).arg(folder).status();
        assert!(copy.unwrap().success(), "{}", path.display());
    }
    // It reads the manifest before it asks a compiler, and nothing need be compiled to know that it could.
    let build = Command::new(env!("CARGO"))
        .args(["build", "--offline", "--locked", "--bin", "syncline"])
        .current_dir(given.path())
        .env("RUSTC", "no-compiler")
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&build.stderr);
    assert!(said.contains("`no-compiler -vV`"), "{said}");
}

/// The image runs `syncline serve`, and is built from files that are there and that Docker is given.
#[test]
fn the_image_is_built_from_what_is_there() {
    let command: Vec<String> = ["ENTRYPOINT", "CMD"]
        .iter()
        .flat_map(|word| serde_json::from_str::<Vec<String>>(&instruction(word)).unwrap())
        .collect();
    let cli = Cli::try_parse_from(&command).unwrap();
    assert!(matches!(cli.command, Runs::Serve(_)), "{command:?}");
    let copied = copied();
    let needed = ["Cargo.toml", "Cargo.lock", "src", "crates"];
    assert!(needed.iter().all(|path| copied.contains(&PathBuf::from(path))), "{copied:?}");
    let bases = instructions().into_iter().filter(|(word, _)| word == "FROM");
    for (_, image) in bases {
        assert!(!image.split(' ').next().unwrap().contains('/'), "{image} is Docker's own");
    }
}

/// These files are compiled in through links, so one that is not copied breaks only the image's build.
#[test]
fn the_image_gets_the_embedded_files() {
    let (copied, root) = (copied(), root().canonicalize().unwrap());
    let links: Vec<_> = std::fs::read_dir(root.join("crates/cli/embedded")).unwrap().collect();
    assert!(!links.is_empty());
    for link in links {
        let target = link.unwrap().path().canonicalize().unwrap();
        let is_copied = copied.iter().any(|path| target.starts_with(root.join(path)));
        assert!(is_copied, "{}", target.display());
    }
}

#[test]
fn the_manual_runs_the_image_so_that_its_published_port_is_served() {
    let manual = file("docs/operate/deploy.md");
    let (_, command) = manual.split_once("docker run ").unwrap();
    let (command, _) = command.split_once("```").unwrap();
    let given = command.split("-e ").skip(1).map(|rest| rest.split_whitespace().next().unwrap());
    let given = given.map(|pair| pair.split_once('=').unwrap());
    let mut variables = image_variables();
    assert!(variables.contains_key("container"));
    variables.extend(given.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let sources = Sources {
        file: None,
        environment: variables.into_iter().collect(),
        flags: Vec::new(),
        host: "0123456789ab".into(),
        read: &|_| unreachable!(),
    };
    let config = Config::load(&sources).unwrap_or_else(|problems| panic!("{problems}"));
    assert_eq!(config.node.listen.to_string(), "0.0.0.0:8080");
    assert!(command.contains("-p 127.0.0.1:8080:8080"));
}

#[test]
fn the_containers_of_init_reach_each_other_and_are_published_where_commands_look() {
    let operator = Operator::new();
    operator.succeeds(&commands_of("Compose")[0]);
    operator.succeeds("echo 'name: edited' >> prod/compose.yaml");
    operator.succeeds("syncline init --add --node d=https://fourth:9090 --out prod");
    let written = Yaml::load_from_str(operator.read("prod/compose.yaml").leak()).unwrap().remove(0);
    assert_eq!(written["name"].as_str(), Some("edited"));
    let listed: toml::Table = operator.read("prod/nodes.toml").parse().unwrap();
    let owner = operator.succeeds("echo $(id -u):$(id -g)");

    let mut published = BTreeSet::new();
    for (name, service) in entries(&written, "services") {
        let (folder, mount) = list(service, "volumes")[0].split_once(':').unwrap();
        let outside = |path: &Path| {
            operator.path("prod").join(folder).join(path.strip_prefix(mount).unwrap())
        };
        let ["serve", "-c", path] = list(service, "command")[..] else { panic!("{name}") };
        let read = |path: &Path| fs::read_to_string(outside(path));
        let mut variables = image_variables();
        variables.extend(environment(service));
        let sources = Sources {
            file: Some((path.into(), read(Path::new(path)).unwrap())),
            environment: variables.into_iter().collect(),
            flags: Vec::new(),
            host: "0123456789ab".into(),
            read: &read,
        };
        let Config { node, auth, .. } = Config::load(&sources).unwrap_or_else(|it| panic!("{it}"));
        assert!(matches!(auth, Auth::Tokens(file) if outside(&file).exists()));
        assert_eq!(outside(&node.data_dir), operator.path(&format!("prod/{name}/data")));
        assert_eq!(service["user"].as_str(), Some(owner.trim()));
        assert_eq!(service["image"].as_str(), Some("syncline"));
        assert_eq!(list(service, "env_file"), ["settings.env", "credentials.env"]);
        let alias = list(&service["networks"]["default"], "aliases")[0];
        assert_eq!(node.advertise, Some(format!("https://{alias}:{}", node.listen.port)));
        let check = list(&service["healthcheck"], "test")[1];
        assert!(asks_for_health(check) && check.contains(&format!(":{} ", node.listen.port)));

        let addresses = [("client", node.listen), ("admin", node.admin_listen)];
        for ((key, inner), port) in addresses.iter().zip(list(service, "ports")) {
            let outer = listed["nodes"][name][key].as_str().unwrap();
            assert_eq!(format!("https://{port}"), format!("{outer}:{}", inner.port));
            assert!(!inner.is_loopback() && port.starts_with("127.0.0.1:"), "{name}");
            published.insert(outer);
        }
    }
    assert_eq!(published.len(), 8);
    assert!(
        operator.path("prod/settings.env").exists()
            && operator.path("prod/credentials.env").exists()
    );
    assert!(operator.succeeds("syncline init --add --out prod").contains("\ne "));

    let shipped = Yaml::load_from_str(file("packaging/cluster/compose.yaml").leak()).unwrap();
    let shipped = nodes(&shipped[0]);
    assert_eq!(shipped.len(), 3);
    for (name, service) in &shipped {
        assert_eq!(service["extends"]["service"].as_str(), Some(name.as_str()));
        assert!(written["services"].contains_mapping_key(name));
        let context = root().join("packaging/cluster").join(service["build"].as_str().unwrap());
        assert!(context.join("Dockerfile").exists());
    }
}

#[test]
fn west_follows_east_through_the_broker_of_the_relay_recipe() {
    let compose = &Yaml::load_from_str(file("packaging/relay/compose.yaml").leak()).unwrap()[0];
    let [east, west] = ["east", "west"].map(|name| config(name, &compose["services"][name]));
    assert_eq!(west.databases[0].follow, [east.node.advertise.clone().unwrap()]);
    for (node, role) in [(east, Role::Writer), (west, Role::Reader)] {
        let database = &node.databases[0];
        assert_eq!(
            (database.role, database.queue.as_ref().unwrap().to_string()),
            (role, "nats://nats:4222/syncline".into())
        );
    }
}
