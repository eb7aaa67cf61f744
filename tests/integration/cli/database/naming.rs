//! Every command accepts a database as `URL/NAME` and as `--database NAME`. The option overrides the URL.
//!
//! The node has the databases `main`, its default, and `shop`. A command that loses the name acts on `main`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use super::{Single, assert_has, expect, finish, sql};
use crate::cli::help::{all_commands, words};
use crate::support::process::request;
use crate::support::program::command;
use crate::support::relay::Forward;
use crate::support::wait_until;

const SPELLINGS: [&str; 4] =
    ["URL/NAME", "URL --database NAME", "URL/NAME --database NAME", OVERRIDE];
const OVERRIDE: &str = "URL/main --database NAME";

/// A command, its arguments with `@` for the database, its exit code, and a part of its output.
type Case = (&'static str, &'static str, i32, &'static str);

/// These run in order on `shop`.
const ON_SHOP: &[Case] = &[
    ("shell", "@ -c 'SELECT item FROM orders'", 0, "teapot"),
    ("export", "@ --to shop.db", 0, "wrote shop.db"),
    ("backup", "@ --to backup", 0, "can restore"),
    ("import", "@ --csv orders.csv --table orders", 0, "1 row imported"),
    ("diff", "@ shop.db", 1, "orders id=2: only in A"),
    ("sync", "@ shop.db", 0, "orders"),
    ("restore", "backup --yes --into @", 0, "/shop would do this"),
    ("status", "@", 0, "\nshop "),
    ("health", "@ --role writer", 0, "ok"),
    ("verify", "@", 0, "shop: every row agrees"),
    ("compact", "@", 0, "shop: "),
    ("held list", "@", 0, "nothing is held"),
    ("held show", "@ 1", 2, "HELD_UNKNOWN"),
    ("held replay", "@ 1", 2, "HELD_UNKNOWN"),
    ("held resolve", "@ 1 --sql fix.sql", 2, "HELD_UNKNOWN"),
    ("held discard", "@ 1", 2, "HELD_UNKNOWN"),
    ("conflicts list", "@", 0, "there are no conflicts"),
    ("conflicts show", "@ 1", 2, "CONFLICT_UNKNOWN"),
    ("conflicts resolve", "@ 1 --take a", 2, "CONFLICT_UNKNOWN"),
    ("promote", "@", 0, "writer of shop"),
    ("resolve", "@ --keep node", 2, "NOTHING_TO_RESOLVE"),
    ("cluster status", "@", 1, "shop has no list of followers"),
    ("cluster remove", "@ b", 1, "shop has no list of followers"),
    ("lock", "@ job -- echo locked", 0, "locked"),
    ("end lock", "@ job", 1, "LOCK_UNKNOWN"),
    ("end transaction", "@ 1", 2, "TRANSACTION_UNKNOWN"),
    ("dismiss", "@ few-copies", 0, "shop has no finding"),
    ("database list", "@", 0, "\nshop "),
    ("database run", "@ 'UPDATE orders SET item = item'", 0, "on 1 database"),
];

/// These run in order on a database that the first of them creates.
const ON_TENANT: &[Case] = &[
    ("database create", "@", 0, "tenant"),
    ("database move", "@ --to n0", 0, "tenant"),
    ("database drop", "@ --yes", 0, "dropped tenant"),
    ("database undrop", "@", 0, "tenant"),
    ("database drop", "@ --yes", 0, "dropped tenant"),
    ("database purge", "@ --yes", 0, "purged tenant"),
];

/// These have tests of their own below.
const OTHERS: [&str; 3] = ["cluster set", "explain", "forward"];

/// These act on a whole node, on files, or on a database outside any node.
const WITHOUT_DATABASE: &str = "adopt, backup expire, backup keep, backup list, backup verify, cluster add, cluster drain, cluster recover, cluster reset, \
    config check, config show, demo, gateway, init, release, run, serve, sites, token create, token list, token revoke";

fn two_databases() -> Single {
    let single = Single::start("[databases.shop]\n");
    sql(&single.node, "shop", "CREATE TABLE orders (id INTEGER PRIMARY KEY, item TEXT)");
    sql(&single.node, "shop", "INSERT INTO orders VALUES (1, 'teapot')");
    fs::write(single.dir.path().join("orders.csv"), "id,item\n2,kettle\n").unwrap();
    fs::write(single.dir.path().join("fix.sql"), "DELETE FROM orders").unwrap();
    single
}

/// Uses the address that the command's help names, so that a wrong help fails too.
fn invocation(single: &Single, path: &str, arguments: &str, target: &str) -> Command {
    let (_, definition) = all_commands().into_iter().find(|(it, _)| it == path).unwrap();
    let is_admin = definition.get_after_help().unwrap().to_string().contains("admin address");
    let address = if is_admin { single.node.admin } else { single.node.listen };
    let line = format!("{path} {}", arguments.replace('@', target));
    let mut command = command(&words(&line.replace("URL", &format!("http://{address}"))));
    command.current_dir(single.dir.path());
    command
}

#[test]
fn these_tests_cover_every_command() {
    let commands = all_commands();
    let runnable = commands.iter().filter(|(_, command)| !command.is_subcommand_required_set());
    let runnable: BTreeSet<&str> = runnable.map(|(path, _)| path.as_str()).collect();
    let cases = ON_SHOP.iter().chain(ON_TENANT).map(|case| case.0);
    let listed: BTreeSet<&str> = cases.chain(OTHERS).chain(WITHOUT_DATABASE.split(", ")).collect();
    assert_eq!(runnable, listed);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn each_spelling_selects_the_database() {
    for spelling in SPELLINGS {
        let single = two_databases();
        let mut wrong = Vec::new();
        for (name, cases) in [("shop", ON_SHOP), ("tenant", ON_TENANT)] {
            let target = spelling.replace("NAME", name);
            for &(path, arguments, exit, part) in cases {
                let (code, text) = finish(invocation(&single, path, arguments, &target));
                if spelling == OVERRIDE && cases == ON_TENANT {
                    assert!(code == 2 && text.contains("two databases"), "{path}: {text}");
                    continue;
                }
                let note =
                    format!("note: using the database {name:?} instead of \"main\" from the URL\n");
                let is_note_right =
                    text.matches(&note).count() == usize::from(spelling == OVERRIDE);
                let shows_main = text.replace(&note, "").contains("main");
                let is_whole_node = (path, spelling) == ("status", "URL/NAME");
                if code != exit
                    || !text.contains(part)
                    || !is_note_right
                    || shows_main != is_whole_node
                {
                    wrong.push(format!("{path} {target} exits with {code}: {text}"));
                }
            }
        }
        assert_eq!(sql(&single.node, "shop", "SELECT group_concat(item) FROM orders"), "teapot");

        // Some outputs above would be the same for `main`. An unknown name shows that the name is used.
        fs::remove_file(single.dir.path().join("shop.db")).unwrap();
        let target = spelling.replace("NAME", "absent");
        for &(path, arguments, ..) in ON_SHOP {
            let (code, text) = finish(invocation(&single, path, arguments, &target));
            let is_expected = match (path, spelling) {
                ("status", "URL/NAME") => code == 0,
                _ => {
                    code != 0
                        && text.lines().any(|it| it.contains("absent") && !it.starts_with("note:"))
                }
            };
            if !is_expected {
                wrong.push(format!("{path} {target} exits with {code}: {text}"));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

#[test]
fn an_explicit_name_overrides_the_environment_and_each_url() {
    let single = two_databases();
    for (path, arguments, part) in [
        ("verify", "--database shop", "shop: every row agrees"),
        ("database list", "URL/absent shop", "\nshop "),
        ("lock", "URL/absent,URL/main --database shop job -- echo locked", "locked"),
    ] {
        let mut command = invocation(&single, path, arguments, "");
        command.env("SYNCLINE_URL", format!("http://{}/absent", single.node.admin));
        let (code, text) = finish(command);
        assert!(code == 0 && text.contains(part), "{path} exits with {code}: {text}");
        assert_has(&text, r#"using the database "shop" instead of "absent""#);
    }
}

#[test]
fn end_lock_uses_the_default_database() {
    let single = Single::start("[databases.shop]\n");
    let taken =
        request(single.node.listen, "POST", "/v1/locks/job", r#"{"owner": "ann", "ttl": "60s"}"#)
            .unwrap();
    assert_eq!(taken.0, 200, "{}", taken.1);
    let (code, text) = finish(invocation(&single, "end lock", "URL job", ""));
    assert!(code == 0 && text.contains("ann no longer holds"), "{code}: {text}");
}

#[test]
fn two_different_explicit_names_are_refused() {
    let single = two_databases();
    for (path, arguments) in [
        ("explain", "main --database shop"),
        ("database list", "URL main --database shop"),
        ("database drop", "URL main --database shop"),
    ] {
        let (code, text) = finish(invocation(&single, path, arguments, ""));
        let is_refused = text.contains("two databases") && text.contains("ARGUMENT_INVALID");
        assert!(code == 2 && is_refused, "{path} {arguments} exits with {code}: {text}");
    }
}

#[test]
fn a_name_that_cannot_apply_is_refused() {
    let single = two_databases();
    for (path, arguments, part) in [
        ("diff", "a.db b.db --database shop", "neither A nor B is a node"),
        ("sync", "-c sync.toml --database shop", "cannot be used with"),
        ("restore", "backup --to a.db --database shop", "cannot be used with"),
        ("database run", "URL --database shop --all 'SELECT 1'", "ARGUMENT_INVALID"),
        ("shell", "URL --database shop/v2 -c 'SELECT 1'", "DATABASE_NAME_INVALID"),
    ] {
        let (code, text) = finish(invocation(&single, path, arguments, ""));
        assert!(code == 2 && text.contains(part), "{path} {arguments} exits with {code}: {text}");
    }
}

#[test]
fn explain_and_forward_select_the_database() {
    let single = two_databases();
    for target in ["shop", "--database shop"] {
        let (_, text) = finish(invocation(&single, "explain", "-c n0/syncline.toml @", target));
        assert!(text.starts_with("shop: ") && !text.contains("main: "), "{text}");
    }
    // Unlike the other commands, `forward` prefers the URL.
    for spelling in
        ["URL/NAME", "URL --database NAME", "URL/NAME --database NAME", "URL/NAME --database main"]
    {
        let log = single.dir.path().join("forward.log");
        let mut forward =
            invocation(&single, "forward", "@ URL", &spelling.replace("NAME", "shop"));
        forward.stderr(fs::File::create(&log).unwrap());
        let _forward = Forward::of(forward);
        wait_until(spelling, || fs::read_to_string(&log).unwrap().contains("forwarding shop to"));
        let has_warned = fs::read_to_string(&log).unwrap().contains("ignoring --database");
        assert_eq!(has_warned, spelling.ends_with("main"), "{spelling}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn cluster_set_selects_the_database() {
    let cluster = super::cluster_of(3);
    let node = &cluster.group.nodes[0];
    expect(0, node, "database create ADMIN shop", &[]);
    for spelling in SPELLINGS {
        let target = spelling.replace("URL", "ADMIN").replace("NAME", "shop");
        let text = expect(0, node, &format!("cluster set {target} --prefer n0"), &[]);
        assert_has(&text, "the leader of shop is preferred at n0");
    }
}
