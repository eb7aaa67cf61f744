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

fn objects_in(operator: &Operator, file: &str) -> Vec<Yaml<'static>> {
    Yaml::load_from_str(operator.read(file).leak()).unwrap()
}

fn manifest(operator: &Operator) -> Vec<Yaml<'static>> {
    objects_in(operator, "prod/workload.yaml")
}

fn replicas(operator: &Operator) -> i64 {
    objects_in(operator, "prod/kustomization.yaml")[0]["replicas"][0]["count"].as_integer().unwrap()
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
    let operator = initialized();
    let objects = manifest(&operator);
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

    let founders = replicas(&operator);
    operator.succeeds("syncline init --add --out prod");
    assert_eq!((founders, replicas(&operator)), (3, 4));
    let secret = secret(&operator, text(&spec["volumes"][0]["secret"]["secretName"]));
    assert_eq!(secret.len(), 3 + 4 * 3, "{:?}", secret.keys());
    assert!(!secret.contains_key("ca.key") && !secret.contains_key("admin.token"));
    assert!(secret.contains_key("syncline-3.toml"));
    for index in 0..founders {
        let pod = format!("{}-{index}", text(&objects[0]["metadata"]["name"]));
        let config: toml::Table = secret[&format!("{pod}.toml")].parse().unwrap();
        let host = format!("{pod}.{}", text(&set["serviceName"]));
        let members = config["cluster"]["members"].as_table().unwrap();
        assert_eq!(members.len() as i64, founders);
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
    let mut operator = initialized();
    let objects = manifest(&operator);
    let spec = &objects[0]["spec"]["template"]["spec"];
    let container = &spec["containers"][0];
    operator.succeeds("sed -i 's/^# SYNCLINE__/SYNCLINE__/' prod/settings.env");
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
        let shared = "set -a; . prod/settings.env; . prod/credentials.env; set +a; ";
        shared.to_owned()
            + &localize(&command_line(container, &format!("syncline-{index}"), words), index)
    };
    for index in 0..3 {
        operator.serve(&in_pod(index, &format!("syncline {}", joined(&container["args"]))));
    }
    for index in 0..3 {
        let probe = joined(&container["readinessProbe"]["exec"]["command"]);
        operator.waits_for(&in_pod(index, &probe), "ok");
    }
    assert!(operator.path("data-0/node-id").exists());
    let shown = operator.succeeds(&in_pod(2, "syncline config show -c secret/syncline-2.toml"));
    assert!(shown.contains("SYNCLINE__LIMITS__STATEMENT"), "{shown}");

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
    let metrics = client("127.0.0.1", &operator.read("prod/metrics.token"));
    metrics.request(ports.address(3), "GET /metrics", "").unwrap();
    assert!(metrics.execute(listen, "SELECT 1").unwrap_err().contains("AUTH_SCOPE"));
}

#[test]
fn later_commands_keep_an_edited_workload_and_add_none_to_a_folder_without_one() {
    let operator = initialized();
    operator.succeeds("echo '# edited' >> prod/workload.yaml");
    let edited = operator.read("prod/workload.yaml");
    let later = "syncline init --add --out prod && syncline init --renew --out prod \
        && syncline token create t$$ --scope main:read --dir prod";
    assert!(!operator.succeeds(later).contains("scale statefulset"));
    assert_eq!(operator.read("prod/workload.yaml"), edited);

    // This is the folder of version 0.4.0.
    operator.succeeds("cd prod && rm workload.yaml *.env && sed -i '/name: syncline-credentials/,$d' kustomization.yaml");
    assert!(operator.succeeds(later).contains("scale statefulset syncline --replicas 5"));
    assert!(!operator.path("prod/workload.yaml").exists());
    assert!(!operator.read("prod/kustomization.yaml").contains("resources"));
}

#[test]
fn nodes_that_are_no_pods_get_only_their_secret() {
    let operator = Operator::new();
    let init = "syncline init --kubernetes shop --out prod --node a=https://a:8080";
    operator.is_refused(&format!("{init} --image mine:1"), "INIT_NODES");
    assert!(operator.succeeds(init).contains("only their Secret"));
    assert!(!operator.read("prod/kustomization.yaml").contains("resources"));
}

/// The rules of https://kubernetes.io/docs/concepts/security/pod-security-standards, as lists of what a pod may have.
fn assert_restricted(pod: &Yaml<'static>) {
    let has_only = |yaml: &Yaml<'static>, allowed: &[&str]| {
        for key in yaml.as_mapping().unwrap().keys().map(text) {
            assert!(allowed.contains(&key), "{key} must be checked against the standard");
        }
    };
    has_only(
        pod,
        &[
            "automountServiceAccountToken",
            "containers",
            "securityContext",
            "terminationGracePeriodSeconds",
            "topologySpreadConstraints",
            "volumes",
        ],
    );
    let context = &pod["securityContext"];
    has_only(context, &["fsGroup", "runAsNonRoot", "runAsUser", "seccompProfile"]);
    assert_eq!(context["runAsNonRoot"].as_bool(), Some(true));
    assert!(context["runAsUser"].as_integer() > Some(0));
    assert_eq!(text(&context["seccompProfile"]["type"]), "RuntimeDefault");
    for volume in pod["volumes"].as_sequence().unwrap() {
        has_only(volume, &["name", "secret"]);
    }
    for container in pod["containers"].as_sequence().unwrap() {
        let context = &container["securityContext"];
        has_only(context, &["allowPrivilegeEscalation", "capabilities", "readOnlyRootFilesystem"]);
        assert_eq!(context["allowPrivilegeEscalation"].as_bool(), Some(false));
        has_only(&context["capabilities"], &["drop"]);
        assert_eq!(joined(&context["capabilities"]["drop"]), "ALL");
        has_only(&container["livenessProbe"]["httpGet"], &["path", "port", "scheme"]);
        for port in container["ports"].as_sequence().unwrap() {
            has_only(port, &["containerPort", "name"]);
        }
    }
}

#[test]
#[ignore = "it needs kubectl and Kubernetes' schema: ./test --ci"]
fn what_kubectl_would_apply_fits_the_schema_and_the_restricted_standard() {
    let operator = Operator::new();
    operator.succeeds(r#"printf '# keys\r\nexport AWS_SECRET_ACCESS_KEY="s=1"\r\n' > keys"#);
    operator.succeeds(
        "syncline init --kubernetes shop --out prod --image registry.example/syncline:7 --monitoring \
         --backup s3://backups/shop --backup-credentials keys && syncline init --add --out prod",
    );
    let tools = repository("target/clients/kubernetes/bin");
    let path = format!("PATH={}:{};", tools.display(), std::env::var("PATH").unwrap());
    operator.succeeds(&format!("{path} kubectl kustomize prod > all.yaml"));
    let report = operator.succeeds(&format!("{path} kubernetes-validate --strict all.yaml"));
    assert!(report.contains("statefulset/syncline"), "{report}");

    let objects = objects_in(&operator, "all.yaml");
    let find = |kind: &str, name: &str| {
        let is_it = |it: &&Yaml<'static>| {
            text(&it["kind"]) == kind && text(&it["metadata"]["name"]) == name
        };
        let object = objects.iter().find(is_it).unwrap_or_else(|| panic!("no {kind} {name}"));
        assert_eq!(text(&object["metadata"]["namespace"]), "shop");
        object
    };
    let set = &find("StatefulSet", "syncline")["spec"];
    assert_eq!(set["replicas"].as_integer(), Some(4));
    assert_restricted(&set["template"]["spec"]);
    let container = &set["template"]["spec"]["containers"][0];
    assert_eq!(text(&container["image"]), "registry.example/syncline:7");
    let settings = find("ConfigMap", text(&container["envFrom"][0]["configMapRef"]["name"]));
    assert_eq!(text(&settings["data"]["SYNCLINE__BACKUP__TO"]), "s3://backups/shop");
    let credentials = find("Secret", text(&container["envFrom"][1]["secretRef"]["name"]));
    assert_eq!(text(&credentials["data"]["AWS_SECRET_ACCESS_KEY"]), "cz0x", "s=1 in base64");

    let token = &find("PodMonitor", "syncline")["spec"]["podMetricsEndpoints"][0]["authorization"]
        ["credentials"];
    assert!(find("Secret", text(&token["name"]))["data"].contains_mapping_key(text(&token["key"])));
    let rules = &find("PrometheusRule", "syncline")["spec"]["groups"][0]["rules"];
    assert_eq!(text(&rules[0]["alert"]), "SynclineNodeDown");
    find("PodDisruptionBudget", "syncline");
}
