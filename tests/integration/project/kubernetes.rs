//! The StatefulSet's pods, run as processes: with their arguments, variables and probe, and the Secret that the manual makes.

use std::collections::BTreeMap;
use std::fs;

use saphyr::{LoadableYamlNode, Yaml};

use crate::support::init::{Operator, commands_of};
use crate::support::ports::Ports;
use crate::support::repository;
use crate::support::tls::HttpsClient;

fn text<'a>(yaml: &'a Yaml<'static>) -> &'a str {
    yaml.as_str().unwrap()
}

fn manifest() -> Vec<Yaml<'static>> {
    let manifest = fs::read_to_string(repository("packaging/cluster/kubernetes.yaml")).unwrap();
    Yaml::load_from_str(manifest.leak()).unwrap()
}

/// Runs the manual's commands of Syncline.
fn initialized() -> Operator {
    let operator = Operator::new();
    for line in commands_of("Kubernetes").iter().filter(|line| line.starts_with("syncline ")) {
        operator.succeeds(line);
    }
    operator
}

/// The files of the Secret called `name`, by their keys.
fn secret(operator: &Operator, name: &str) -> BTreeMap<String, String> {
    let file = Yaml::load_from_str(operator.read("prod/kustomization.yaml").leak()).unwrap();
    let generator = &file[0]["secretGenerator"][0];
    assert_eq!(text(&generator["name"]), name);
    let mut files = BTreeMap::new();
    for entry in generator["files"].as_sequence().unwrap().iter().map(text) {
        let (key, path) =
            entry.split_once('=').unwrap_or((entry.rsplit('/').next().unwrap(), entry));
        files.insert(key.to_owned(), operator.read(&format!("prod/{path}")));
    }
    files
}

/// A line for a shell that sets the container's variables, and runs `words`.
fn command_line(container: &Yaml<'static>, pod: &str, words: &str) -> String {
    let mut line = String::new();
    for variable in container["env"].as_sequence().unwrap() {
        match variable.as_mapping_get("valueFrom") {
            None => {
                line +=
                    &format!("export {}={}; ", text(&variable["name"]), text(&variable["value"]))
            }
            Some(source) => {
                assert_eq!(text(&variable["name"]), "POD");
                assert_eq!(text(&source["fieldRef"]["fieldPath"]), "metadata.name");
            }
        }
    }
    (line + words).replace("$(POD)", pod)
}

fn joined(words: &Yaml<'static>) -> String {
    words.as_sequence().unwrap().iter().map(text).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_pod_is_a_member_that_the_others_and_clients_of_any_namespace_can_find() {
    let objects = manifest();
    let set = &objects[0]["spec"];
    let peers = &objects[1];
    assert_eq!(set["serviceName"], peers["metadata"]["name"]);
    assert_eq!(text(&set["podManagementPolicy"]), "Parallel");
    assert_eq!(peers["spec"]["publishNotReadyAddresses"].as_bool(), Some(true));
    for service in &objects[1..3] {
        assert_eq!(service["spec"]["selector"], set["template"]["metadata"]["labels"]);
    }
    let spec = &set["template"]["spec"];
    assert_eq!(text(&spec["topologySpreadConstraints"][0]["nodeTaintsPolicy"]), "Honor");

    let operator = initialized();
    let fourth = "syncline-3=https://syncline-3.syncline-peers:8080";
    operator.succeeds(&format!("syncline init --add --node {fourth} --out prod"));
    let secret = secret(&operator, text(&spec["volumes"][0]["secret"]["secretName"]));
    assert_eq!(secret.len(), 3 + 4 * 3, "{:?}", secret.keys());
    assert!(!secret.contains_key("ca.key") && !secret.contains_key("admin.token"));
    let replicas = set["replicas"].as_integer().unwrap();
    for index in 0..replicas {
        let pod = format!("{}-{index}", text(&objects[0]["metadata"]["name"]));
        let config: toml::Table = secret[&format!("{pod}.toml")].parse().unwrap();
        let host = format!("{pod}.{}", text(&set["serviceName"]));
        let members = config["cluster"]["members"].as_table().unwrap();
        assert_eq!(members.len() as i64, replicas);
        assert_eq!(members[&pod], format!("https://{host}:8080").into());
        assert_eq!(config["node"]["advertise"], format!("https://{host}.shop.svc:8080").into());
        for (key, port) in ["listen", "admin_listen"].iter().zip(0..) {
            let port = spec["containers"][0]["ports"][port]["containerPort"].as_integer().unwrap();
            assert_eq!(config["node"][key], format!("0.0.0.0:{port}").into());
        }
    }
}

#[test]
fn the_pods_become_ready_ask_for_tokens_and_answer_to_all_their_names() {
    let objects = manifest();
    let spec = &objects[0]["spec"]["template"]["spec"];
    let container = &spec["containers"][0];
    let mut operator = initialized();
    let ports = Ports::reserve(6);

    // The pods share this machine, so they need other ports and paths.
    let localize = |value: &str, index: u16| {
        let mount = |at: usize| text(&container["volumeMounts"][at]["mountPath"]);
        let listen = ports.address(index).to_string();
        let mut value = value
            .replace(mount(0), &format!("data-{index}"))
            .replace(mount(1), "secret")
            .replace("127.0.0.1:8080", &listen)
            .replace("0.0.0.0:8080", &listen)
            .replace("0.0.0.0:8079", &ports.address(index + 3).to_string());
        for pod in 0..3 {
            for domain in ["", ".shop.svc"] {
                let address = format!("syncline-{pod}.syncline-peers{domain}:8080");
                value = value.replace(&address, &ports.address(pod).to_string());
            }
        }
        value
    };
    fs::create_dir(operator.path("secret")).unwrap();
    for (key, contents) in secret(&operator, text(&spec["volumes"][0]["secret"]["secretName"])) {
        let pod = (0..3).find(|index| key == format!("syncline-{index}.toml"));
        let contents = pod.map_or(contents.clone(), |index| localize(&contents, index));
        fs::write(operator.path("secret").join(key), contents).unwrap();
    }
    let in_pod = |index: u16, words: &str| {
        localize(&command_line(container, &format!("syncline-{index}"), words), index)
    };
    for index in 0..3 {
        operator.serve(&in_pod(index, &format!("syncline {}", joined(&container["args"]))));
    }
    for index in 0..3 {
        let probe = joined(&container["readinessProbe"]["exec"]["command"]);
        operator.waits_for(&in_pod(index, &probe), "ok");
    }
    assert!(operator.path("data-0/node-id").exists());

    let client = |host, token: &str| HttpsClient {
        trusted: operator.read("prod/ca.pem"),
        token: token.trim().into(),
        host,
    };
    let listen = ports.address(0);
    let app = operator.read("app.token");
    for host in [
        "syncline:8080",
        "syncline.shop:8080",
        "syncline.shop.svc:8080",
        "syncline.shop.svc.cluster.local.:8080",
        "syncline-0.syncline-peers:8080",
        "syncline-0.syncline-peers.shop.svc.cluster.local:8080",
    ] {
        client(host, &app).request(listen, "GET /v3", "").expect(host);
    }
    let refusal = |host, token| client(host, token).request(listen, "GET /v3", "").unwrap_err();
    assert!(refusal("syncline.other", &app).contains("HOST_REFUSED"));
    assert!(refusal("syncline", "").contains("AUTH_REQUIRED"));
    let liveness = &container["livenessProbe"]["httpGet"];
    assert_eq!(text(&liveness["scheme"]), "HTTPS");
    client("syncline", "")
        .request(listen, &format!("GET {}", text(&liveness["path"])), "")
        .unwrap();
    let metrics = client("127.0.0.1", &operator.read("metrics.token"));
    metrics.request(ports.address(3), "GET /metrics", "").unwrap();
}
