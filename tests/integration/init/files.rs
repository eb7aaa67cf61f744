//! What `init` writes, and what it refuses.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value as Json;

use crate::support::init::Operator;

const THREE: &str =
    "--node a=https://db1.example:8080 --node b=https://10.0.0.2:8080 --node c=https://[fd00::3]";

fn initialized(options: &str) -> Operator {
    let operator = Operator::new();
    operator.succeeds(&format!("syncline init {THREE} --out prod {options}"));
    operator
}

/// The names, modes and contents of all files.
fn contents(operator: &Operator) -> String {
    operator.succeeds("ls -lAR . | cut -c1-10; find . | sort; find . -type f | sort | xargs cksum")
}

fn config(operator: &Operator, node: &str) -> toml::Table {
    operator.read(&format!("prod/{node}/syncline.toml")).parse().unwrap()
}

#[test]
fn only_the_owner_can_read_a_secret() {
    let operator = initialized("");
    operator.succeeds("syncline init --add --node d=https://db4.example:8080 --out prod");
    operator.succeeds("syncline init --renew --out prod");
    let found = |test: &str| operator.succeeds(&format!("find prod {test} | LC_ALL=C sort"));
    let nodes = |files: &[&str]| -> Vec<String> {
        let of = |node| files.iter().map(move |file| format!("prod/{node}/{file}"));
        ["a", "b", "c", "d"].into_iter().flat_map(of).collect()
    };
    let listed = |test: &str| found(test).lines().map(String::from).collect::<BTreeSet<_>>();

    let mut private = nodes(&["node.key", "node.token", "tokens"]);
    private.extend(["prod/admin.token", "prod/ca.key"].map(String::from));
    assert_eq!(listed("-type f -perm 600"), BTreeSet::from_iter(private));
    let mut public = nodes(&["ca.pem", "node.pem", "syncline.toml"]);
    public.extend(["prod/ca.pem", "prod/nodes.toml"].map(String::from));
    assert_eq!(listed("-type f ! -perm 600"), BTreeSet::from_iter(public));
    assert_eq!(found("-type f ! -perm 600 ! -perm 644"), "");
    assert_eq!(found("-type d -perm 700"), "prod\nprod/a\nprod/b\nprod/c\nprod/d\n");
    assert_eq!(operator.succeeds("grep -rlF -f prod/admin.token prod"), "prod/admin.token\n");
}

#[test]
fn nothing_is_overwritten() {
    let operator = initialized("");
    operator.succeeds("mkdir prod/d used linked && echo mine > used/ca.key && ln -s gone linked/c");
    let before = contents(&operator);
    for folder in ["prod", "used", "linked"] {
        operator.is_refused(&format!("syncline init {THREE} --out {folder}"), "INIT_EXISTS");
    }
    let add = "syncline init --add --out prod --node e=https://db5.example:8080";
    operator.is_refused(&format!("{add} --node d=https://db4.example:8080"), "INIT_EXISTS");
    operator.is_refused(&format!("{add} --node A=https://db4.example:8080"), "INIT_NODES");
    operator.is_refused(&format!("{add} --node f=https://db1.example:8079"), "INIT_NODES");
    assert_eq!(contents(&operator), before);
}

#[test]
fn a_damaged_folder_is_left_as_it_is() {
    let renew = "syncline init --renew --out prod";
    let add = "syncline init --add --node d=https://db4.example:8080 --out prod";
    let token = "syncline token create web --scope main:read --dir prod";
    let other_key = "syncline init --node a=https://a --out other && cp other/ca.key prod";
    for (damage, command, code) in [
        ("rm prod/c/node.key", renew, "INIT_FOLDER"),
        ("rm prod/c/node.pem", renew, "INIT_FOLDER"),
        (other_key, renew, "INIT_FOLDER"),
        ("rm prod/ca.key", add, "INIT_FOLDER"),
        ("rm prod/c/tokens", token, "INIT_FOLDER"),
        ("echo broken >> prod/c/tokens", token, "TOKENS_FILE"),
    ] {
        let operator = initialized("");
        operator.succeeds(damage);
        let before = contents(&operator);
        operator.is_refused(command, code);
        assert_eq!(contents(&operator), before, "{damage}");
    }
}

#[test]
fn a_bad_name_or_address_writes_nothing() {
    let operator = Operator::new();
    let two = "syncline init --out prod --node a=https://a:8080 --node b=https://localhost:8080";
    let long = "x".repeat(64);
    let names =
        ["", "..", "../c", "/c", "c/d", ".c", "-c", "c d", "c\"", "é", "A", "ca.pem", &long];
    for name in names {
        operator.is_refused(&format!("{two} '--node={name}=https://c:8080'"), "INIT_NODES");
    }
    for url in [
        "",
        "c:8080",
        "http://c:8080",
        "https://c:0",
        "https://c:65536",
        "https://c:8080/main",
        "https://c:8080?ca=x",
        "https://c:8080#x",
        "https://me:hunter2@c:8080",
        "https://0.0.0.0:8080",
        "https://*.example:8080",
        "https://A:8080",
        "https://127.0.0.1:8080",
    ] {
        let text = operator.is_refused(&format!("{two} --node 'c={url}'"), "INIT_NODES");
        assert!(!text.contains("hunter2"), "{text}");
    }
    for option in [
        "--zone d=eu",
        "--zone 'a=e\"u'",
        "--zone a=eu --zone a=us",
        "--admin-port a=8080",
        "--admin-port a=0",
        "--host https://db",
        "--compose",
        "--kubernetes Shop",
    ] {
        operator.is_refused(&format!("{two} --node c=https://c:8080 {option}"), "INIT_NODES");
    }
    operator.is_refused(two, "a cluster needs three nodes");
    operator.is_refused("syncline init --renew --out prod", "INIT_FOLDER");
    assert_eq!(operator.succeeds("ls -A"), "");
}

#[test]
fn the_options_reach_the_configurations() {
    let operator = initialized("--zone a=eu-1 --admin-port b=9000 --host DB.example");
    let [a, b, c] = ["a", "b", "c"].map(|name| config(&operator, name)["node"].clone());
    let ports = |node: &toml::Value| format!("{} {}", node["listen"], node["admin_listen"]);
    assert_eq!(ports(&a), r#""0.0.0.0:8080" "0.0.0.0:8079""#);
    assert_eq!(ports(&b), r#""0.0.0.0:8080" "0.0.0.0:9000""#);
    // Its host may be another name of a's machine.
    assert_eq!(ports(&c), r#""[::]:443" "[::]:8081""#);
    assert_eq!(a["zone"].as_str(), Some("eu-1"));
    assert_eq!(b.get("zone"), None);
    assert_eq!(c["hosts"].to_string(), r#"["db.example"]"#);
    for node in ["b", "c"] {
        operator.succeeds(&format!("syncline config check -c prod/{node}"));
    }
}

#[test]
fn json_names_the_nodes_and_the_next_commands() {
    let operator = initialized("");
    let text = operator.succeeds("syncline init --add --node d=https://db4:8080 --out prod --json");
    let lines: Vec<Json> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let [node, next] = &lines[..] else { panic!("{text}") };
    assert_eq!(
        [&node["type"], &node["folder"], &node["admin"]],
        ["node", "prod/d", "https://db4:8079"]
    );
    assert_eq!(next["commands"][0], "scp -rp prod/d db4:");
    assert_eq!(
        config(&operator, "d")["cluster"].to_string(),
        r#"{ join = "https://db1.example:8080, https://10.0.0.2:8080, https://[fd00::3]:443" }"#
    );
}

#[test]
fn a_node_is_added_after_the_folder_of_the_first_was_deleted() {
    let operator = initialized("");
    operator.succeeds("rm -r prod/a && syncline init --add --node d=https://db4:8080 --out prod");
    operator.succeeds("cmp prod/b/node.token prod/d/node.token && syncline config check -c prod/d");
}

/// Chromium refuses Ed25519, Safari a long validity or no `serverAuth`, and Firefox a serial number that repeats.
#[test]
fn the_certificates_are_what_browsers_and_strict_clients_ask_for() {
    if Command::new("openssl").arg("version").output().is_err() {
        eprintln!("skipped: openssl is not installed");
        return;
    }
    let operator = initialized("--host db.example");
    let show =
        |options: &str| operator.run(&format!("openssl x509 -in prod/a/node.pem -noout {options}"));
    let is_valid_in = |days: u32| show(&format!("-checkend {}", days * 86_400)).0 == 0;
    let verify = |check: &str| {
        let strict = "openssl verify -x509_strict -purpose sslserver -CAfile prod/ca.pem";
        operator.run(&format!("{strict} {check}")).0 == 0
    };
    let serial = show("-serial");
    assert!(is_valid_in(364) && !is_valid_in(366));

    operator.succeeds("syncline init --renew --days 30 --out prod");
    assert_ne!(show("-serial"), serial);
    assert!(is_valid_in(29) && !is_valid_in(31));
    let (_, text) = show("-text");
    for part in ["ecdsa-with-SHA256", "prime256v1", "TLS Web Server Authentication", "CA:FALSE"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(verify("-verify_hostname db1.example prod/a/node.pem"));
    assert!(verify("-verify_hostname db.example prod/b/node.pem"));
    assert!(verify("-verify_ip 10.0.0.2 prod/b/node.pem"));
    assert!(verify("-verify_ip fd00::3 prod/c/node.pem"));
    assert!(!verify("-verify_hostname db1.example prod/b/node.pem"));
}

#[test]
fn an_added_node_gets_the_settings_that_must_agree() {
    let operator = initialized("");
    let added = "[template]\nkeep_dropped = '30d'\nlog.keep_for = '2h'\n[limits]\ndatabases = 7\n\
        [backup]\nto = 'backups'\nkey_file = 'backup.key'";
    operator.succeeds(&format!("echo \"{added}\" >> prod/a/syncline.toml"));
    operator.succeeds("sed -i '/^members/a replace_after = \"1h\"' prod/a/syncline.toml");
    operator.succeeds(r"printf '\377%064d' 7 > prod/a/backup.key");
    operator.succeeds("syncline init --add --node d=https://db4.example:8080 --out prod");
    for section in ["template", "limits", "backup"] {
        assert_eq!(config(&operator, "d")[section], config(&operator, "a")[section]);
    }
    assert_eq!(config(&operator, "d")["cluster"]["replace_after"].as_str(), Some("1h"));
    operator.succeeds("cmp prod/a/backup.key $(find prod/d/backup.key -perm 600) && syncline config check -c prod/d");
}

#[test]
fn an_added_node_gets_the_clusters_databases_but_no_nodes_own() {
    let operator = initialized("");
    let added = "foreign_keys = false\ncopy_file = 'mine.db'\n[databases.shop]\nmax_size = '1GiB'\n\
        backup = { to = 'shop', key_file = 'shop.key' }\n[databases.own]\npreset = 'readers'\n[limits]\nstatement = '1m'";
    // The first node only votes.
    operator.succeeds(r"sed -i '/^.databases.main/,$d' prod/a/syncline.toml");
    operator.succeeds(&format!("echo \"{added}\" >> prod/b/syncline.toml"));
    operator.succeeds("printf '%064d' 7 > prod/b/shop.key");
    operator.succeeds("syncline init --add --node d=https://db4.example:8080 --out prod");

    let mut expected = config(&operator, "b");
    expected["databases"].as_table_mut().unwrap().remove("own");
    expected["databases"]["main"].as_table_mut().unwrap().remove("copy_file");
    for section in ["databases", "limits"] {
        assert_eq!(config(&operator, "d").get(section), Some(&expected[section]));
    }
    operator.succeeds(
        "cmp prod/b/shop.key $(find prod/d/shop.key -perm 600) && syncline config check -c prod/d",
    );
}
