mod what_works;

use std::io;
use std::path::Path;
use std::time::Duration;

use syncline_engine::{self as engine, DatabaseOptions, Role, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use super::*;

fn no_files(_: &Path) -> io::Result<String> {
    Err(io::Error::from(io::ErrorKind::NotFound))
}

fn sources<'a>(file: &str) -> Sources<'a> {
    Sources {
        file: Some(("s.toml".into(), file.into())),
        environment: Vec::new(),
        flags: Vec::new(),
        host: "here".into(),
        read: &no_files,
    }
}

fn load(file: &str) -> Config {
    Config::load(&sources(file)).unwrap_or_else(|problems| panic!("{problems}"))
}

/// The problems of a file, one line each.
fn wrong(file: &str) -> String {
    match Config::load(&sources(file)) {
        Ok(_) => panic!("this was accepted:\n{file}"),
        Err(problems) => problems.to_string(),
    }
}

#[test]
fn the_template_has_the_engines_defaults() {
    let config = load("[cluster]\njoin = 'http://127.0.0.1:8180'");
    let resolved = config.placed_options("http://127.0.0.1:8080");
    let engine = engine::PlacedOptions::around(DatabaseOptions::leader("data"));
    let counts = |o: &engine::PlacedOptions| (o.copies, o.keep_open, o.limit);
    assert_eq!(counts(&resolved), counts(&engine));
    let timers = |o: &engine::PlacedOptions| (o.close_after, o.keep_dropped, o.replace_after);
    assert_eq!(timers(&resolved), timers(&engine));
    assert_eq!(resolved.template.acknowledge, engine.template.acknowledge);
    assert_eq!(resolved.zone, engine.zone);
    assert_eq!(resolved.takes_copies, engine.takes_copies);
}

#[test]
fn the_flag_copy_file_is_for_the_followed_database_or_else_the_default_one() {
    let file = "[databases.crm]\nfollow = ['http://a']\n[databases.shop]\nfollow = ['http://a']\ndefault = true";
    let flag = |key, value: &str| Flag { flag: "--flag", key, value: value.into() };
    for (follow, expected) in [(None, "shop"), (Some("http://b/crm"), "crm")] {
        let mut from = sources(file);
        from.flags.extend(follow.map(|url| flag(keys::FOLLOW, url)));
        from.flags.push(flag(keys::COPY_FILE, "app.db"));
        let databases = Config::load(&from).unwrap().databases;
        let with_file = databases.iter().filter(|database| database.copy_file.is_some());
        assert_eq!(Vec::from_iter(with_file.map(|database| &database.name)), [expected]);
    }
}

#[test]
fn without_a_file_there_is_one_writer_with_the_engines_defaults() {
    let config = load("");
    let database = &config.databases[0];
    assert!(database.default);
    let resolved = database.options(&config, "http://127.0.0.1:8080", false);
    let engine = DatabaseOptions::writer("syncline-data/main.db");
    assert_eq!(resolved.name, engine.name);
    assert_eq!(resolved.node, "here");
    assert_eq!(resolved.backing.to_string(), engine.backing.to_string());
    assert_eq!(resolved.role, Role::Writer);
    assert_eq!(resolved.acknowledge, engine.acknowledge);
    assert_eq!(resolved.lease, engine.lease);
    assert_eq!(resolved.readers, engine.readers);
    let timers = |o: &DatabaseOptions| (o.flush_every, o.check_every, o.full_every);
    assert_eq!(timers(&resolved), timers(&engine));
    let log = |o: &DatabaseOptions| (o.log_keep_for, o.log_keep_size, o.reader_expiry);
    assert_eq!(log(&resolved), log(&engine));
    let http = syncline_api::HttpLimits::default();
    // What a library is not told to count, a node counts.
    let limits = engine::Limits { buffers: http.buffers.clone(), ..engine::Limits::default() };
    assert_eq!(format!("{:?}", resolved.limits), format!("{limits:?}"));
    assert_eq!(format!("{:?}", config.limits.http), format!("{http:?}"));
}

/// A second node on a machine finds the default admin port taken.
#[test]
fn only_the_default_admin_address_may_move() {
    assert!(load("").node.admin_may_move);
    assert!(!load("[node]\nadmin_listen = '127.0.0.1:8079'").node.admin_may_move);
}

#[test]
fn a_reader_is_read_as_written() {
    let config = load(
        r#"
        [node]
        name = "r1"
        data_dir = "/data/r1"
        hosts = ["r1.example", "r1"]
        listen = "[::1]:9000"
        [auth]
        mode = "none"
        [limits]
        statement = "2s"
        response_rows = 5
        [databases.orders]
        preset = "readers"
        role = "reader"
        backing = "sqlite:/data/orders.db"
        working_copy = "memory"
        writer = "http://127.0.0.1:8080/"
        [databases.orders.heal]
        check_every = "250ms"
        full = "always"
        [databases.orders.log]
        keep_size = "1GiB"
        "#,
    );
    let options = config.databases[0].options(&config, "x", true);
    assert_eq!(options.role, Role::Reader);
    assert_eq!(options.working_copy, WorkingCopy::Memory);
    assert_eq!(options.backing.file(), Some(Path::new("/data/orders.db")));
    assert_eq!(options.writer.as_deref(), Some("http://127.0.0.1:8080"));
    assert_eq!(options.check_every, Duration::from_millis(250));
    assert_eq!(options.limits.response_rows, 5);
    assert_eq!(options.log_keep_size, 1 << 30);
    assert!(options.take_over);
    assert_eq!(config.node.hosts, ["r1.example", "r1"]);
    assert_eq!(config.node.listen, ListenAddress { host: "::1".into(), port: 9000 });
}

#[test]
fn flags_stand_over_the_environment_and_the_environment_over_the_file() {
    let mut from =
        sources("[node]\nname = 'file'\nlisten = '127.0.0.1:1'\nadmin_listen = '127.0.0.1:2'");
    from.environment = vec![
        ("SYNCLINE__NODE__LISTEN".into(), "127.0.0.1:3".into()),
        ("SYNCLINE__NODE__ADMIN_LISTEN".into(), "127.0.0.1:4".into()),
        ("SYNCLINE__DATABASES__MAIN__HEAL__CHECK_EVERY".into(), "7s".into()),
        ("SYNCLINE_URL".into(), "http://not.ours".into()),
    ];
    from.flags = vec![Flag {
        flag: "--admin-listen",
        key: "node.admin_listen",
        value: "127.0.0.1:5".into(),
    }];
    let config = Config::load(&from).unwrap();
    assert_eq!(config.node.name, "file");
    assert_eq!(config.node.listen.port, 3);
    assert_eq!(config.node.admin_listen.port, 5);
    assert_eq!(config.databases[0].check_every, Duration::from_secs(7));
    let shown = config.written.show();
    for line in
        ["# s.toml:2", "# environment SYNCLINE__NODE__LISTEN", "# flag --admin-listen", "# default"]
    {
        assert!(shown.contains(line), "{line} is missing in\n{shown}");
    }
}

#[test]
fn the_environment_finds_a_database_whose_name_has_capitals_and_dashes() {
    let mut from = sources("[databases.Big-Orders]\nbacking = 'sqlite:b.db'");
    let variable = "SYNCLINE__DATABASES__BIG_ORDERS__ACKNOWLEDGE";
    from.environment = vec![(variable.into(), "memory".into())];
    let config = Config::load(&from).unwrap();
    assert_eq!(config.databases.len(), 1);
    assert_eq!(config.databases[0].acknowledge, Level::Memory);
}

#[test]
fn what_is_shown_can_be_used_again() {
    let first = load(
        "[databases.a]\ndefault = true\n[databases.b]\nacknowledge = 'memory'\nread_connections = 2",
    );
    let again = load(&first.written.show());
    let plain = |config: &Config| -> Vec<String> {
        config
            .written
            .show()
            .lines()
            .map(|line| line.split("  #").next().unwrap().trim().into())
            .collect()
    };
    assert_eq!(plain(&first), plain(&again));
}

#[test]
fn foreign_keys_are_explicit_only_where_they_are_written() {
    for (file, expected) in [
        ("", [false, false]),
        ("[databases.main]\nforeign_keys = true", [true, false]),
        ("[databases.main]\n[template]\nforeign_keys = true", [false, true]),
    ] {
        for config in [load(file), load(&load(file).written.show())] {
            let configured = config.databases[0].options(&config, "", false);
            let placed = config.placed_options("").template;
            assert_eq!([configured.explicit_foreign_keys, placed.explicit_foreign_keys], expected);
        }
    }
}

#[test]
fn conflicts_expire_only_where_no_rule_is_written() {
    use syncline_protocol::merge::Rule::{LastWriter, Versions};
    for (line, expected) in [
        ("", (LastWriter, true)),
        ("merge = 'rule'", (LastWriter, true)),
        ("merge.columns = { 't.a' = 'sum' }", (LastWriter, true)),
        ("merge = 'last-writer'", (LastWriter, false)),
        ("merge.default = 'last-writer'", (LastWriter, false)),
        ("merge = 'versions'", (Versions, false)),
        ("merge.default = 'versions'", (Versions, false)),
    ] {
        let file = format!(
            "[databases.main]\npreset = 'writers'\nqueue = 'http://127.0.0.1:8180'\n{line}"
        );
        let rules = load(&file).databases[0].writers.clone().unwrap().rules;
        assert_eq!((rules.default, rules.lists_conflicts), expected, "{line}");
    }
}

#[test]
fn secrets_come_from_files_and_are_never_shown() {
    let mut from = sources("[auth]\njwt_key_file = '/run/key'");
    from.read = &|path| {
        assert_eq!(path, Path::new("/run/key"));
        Ok("s3cret\n".into())
    };
    let mut problems = Vec::new();
    let shown = RawConfig::merge(&from, &mut problems).show();
    assert!(problems.is_empty() && shown.contains("jwt_key = \"(hidden)\""), "{shown}");
    assert!(!shown.contains("s3cret"));
    let missing = wrong("[auth]\njwt_key_file = '/nowhere'");
    assert!(missing.contains("CONFIG_UNREADABLE") && missing.contains("s.toml:2"), "{missing}");
    let twice = wrong("[auth]\njwt_key = 'a-secret'\njwt_key_file = '/run/key'");
    assert!(twice.contains("CONFIG_CONFLICT") && !twice.contains("a-secret"), "{twice}");
}

#[test]
fn a_password_in_a_url_is_never_shown() {
    let url = "postgres://u@h/db?sslmode=require";
    for (more, shown) in [("", ""), ("&password=s3cret", "&(hidden)")] {
        let config = load(&format!("[databases.main]\nbacking = '{url}{more}'"));
        let all = config.written.show();
        assert!(all.contains(&format!("backing = \"{url}{shown}\"")), "{all}");
    }
}

#[test]
fn a_password_in_a_url_stays_hidden_when_it_is_refused() {
    let refused = wrong("[databases.main]\nbacking = 'postgres://u:pass@h/db?sslmode=never'");
    assert!(refused.contains("CONFIG_INVALID") && !refused.contains("pass"), "{refused}");
    for key in ["[node]\nadvertise", "[databases.main]\nwriter"] {
        let refused = wrong(&format!("{key} = 'http://u:pass@h:1'"));
        assert!(refused.contains("CONFIG_INVALID") && !refused.contains("pass"), "{refused}");
    }
    let refused = wrong("[databases.main]\nbacking = 'mysql://u:pass@h/db'");
    assert!(refused.contains("CONFIG_INVALID") && !refused.contains("pass"), "{refused}");
}

#[test]
fn every_problem_is_reported_with_its_line() {
    let all = wrong(
        "[node]\nlistn = 'x'\n[databases.main.heal]\ncheck_every = 40\nfull_every = '5 weeks'\n[nodes]\na = 1\n",
    );
    insta::assert_snapshot!(all, @r#"
    error: node.listn is not a key (s.toml:2) (CONFIG_UNKNOWN_KEY)
      hint: did you mean node.listen?
    error: nodes is not a key (s.toml:6) (CONFIG_UNKNOWN_KEY)
      hint: did you mean node?
    error: databases.main.heal.check_every cannot be 40 (s.toml:4) (CONFIG_INVALID)
      hint: write a number above zero and a unit: "250ms", "40s", "5m", "24h", "7d"
    error: databases.main.heal.full_every cannot be "5 weeks" (s.toml:5) (CONFIG_INVALID)
      hint: write a number above zero and a unit: "250ms", "40s", "5m", "24h", "7d"
    "#);
}

/// Each line of the table: a file, and the words that its refusal must hold.
#[test]
fn what_cannot_work_is_refused_with_a_reason_and_a_way_out() {
    let cases: &[(&str, &[&str])] = &[
        ("[node", &["CONFIG_SYNTAX", "s.toml:1"]),
        ("[databases.v2]", &["CONFIG_DATABASE_NAME", "HTTP interface"]),
        ("[databases.Health]", &["CONFIG_DATABASE_NAME"]),
        ("[databases.'a/b']", &["CONFIG_DATABASE_NAME", "URL"]),
        (
            "[databases.a]\ndefault = true\n[databases.b]\ndefault = true",
            &["a and b", "for only one"],
        ),
        (
            "[databases.a]\nbacking = 'sqlite:x.db'\n[databases.b]\nbacking = 'sqlite:x.db'",
            &["x.db"],
        ),
        (
            "[databases.main]\npreset = 'leader'\nrole = 'follower'",
            &["CONFIG_CONFLICT", "follow = "],
        ),
        (
            "[databases.main]\npreset = 'leader'\nworking_copy = 'memory'",
            &["CONFIG_CONFLICT", "on disk"],
        ),
        ("[databases.main]\nfollow = ['a:8080']", &["CONFIG_INVALID", "http://"]),
        ("[databases.main]\nfollow = ['http://a/other']", &["CONFIG_INVALID", "same name"]),
        ("[databases.main]\nship = 'pull'", &["CONFIG_CONFLICT", "leader"]),
        ("[databases.main]\npreset = 'quorum'", &["CONFIG_CONFLICT", "consensus"]),
        ("[databases.main]\npreset = 'writers'", &["CONFIG_MISSING", "queue"]),
        ("[databases.main]\npreset = 'writers'\nqueue = 'sqs://eu/x'", &["one order"]),
        (
            "[databases.main]\npreset = 'writers'\nmerge.columns = { 't.c' = 'summ' }",
            &["no such column: summ", "sum, max"],
        ),
        ("[databases.main.merge]\ndefault = 'versions'", &["nothing to merge"]),
        ("[databases.main]\npreset = 'relay'", &["CONFIG_MISSING", "queue"]),
        ("[databases.main]\npreset = 'relay'\nqueue = 'amqp://a'", &["CONFIG_INVALID", "nats://"]),
        ("[databases.main]\npreset = 'reader'", &["CONFIG_INVALID", "readers, leader"]),
        ("[databases.main]\nacknowledge = 'quorum'\norder = 'clock'", &["CONFIG_CONFLICT", "raft"]),
        ("[databases.main]\ntopology = 'ring'", &["CONFIG_CONFLICT", "shared", "pull"]),
        ("[databases.main]\nmerge = 'last-writer'", &["CONFIG_CONFLICT", "nothing to merge"]),
        ("[databases.main]\nship = 'queue'", &["CONFIG_CONFLICT", "shared backing"]),
        ("[databases.main]\norder = 'raft'", &["CONFIG_CONFLICT", "leader"]),
        ("[databases.main]\nacknowledge = { followers = 1 }", &["CONFIG_CONFLICT", "followers(1)"]),
        ("[databases.main]\nacknowledge = { follower = 1 }", &["CONFIG_INVALID", "followers = 1"]),
        ("[databases.main]\nacknowledge = 'all'", &["CONFIG_CONFLICT", "disk"]),
        ("[databases.main]\nacknowledge = 'quorum'", &["CONFIG_CONFLICT", "disk"]),
        ("[databases.main]\nrole = 'reader'", &["CONFIG_MISSING", "what the writer has"]),
        (
            "[databases.main]\nrole = 'follower'\nbacking = 'sqlite:a'",
            &["CONFIG_CONFLICT", "reader"],
        ),
        (
            "[databases.main]\nwriter = 'http://h:1'",
            &["CONFIG_CONFLICT", "this node is the writer"],
        ),
        (
            "[databases.main]\nrole = 'reader'\nbacking = 'sqlite:a'\nwriter = 'ftp://h:1'",
            &["CONFIG_INVALID", "https://HOST:PORT"],
        ),
        ("[databases.main.heal]\nfull_every = '10s'", &["CONFIG_CONFLICT", "full_every"]),
        ("[databases.main.log]\nkeep_size = '0MiB'", &["CONFIG_INVALID", "above zero"]),
        ("[node]\norigins = [1]", &["CONFIG_INVALID", "node.origins"]),
        ("[limits]\nqueue = -1", &["CONFIG_INVALID", "above zero"]),
        ("[limits]\nstatement = true", &["CONFIG_INVALID"]),
        ("[tls]\nmode = 'files'", &["CONFIG_MISSING", "tls.cert", "tls.key"]),
        ("[auth]\nmode = 'jwt'", &["CONFIG_MISSING", "auth.jwt_key"]),
        ("[auth]\nmode = 'jwt'\njwt_key = 'short'", &["JWT_KEY", "PEM"]),
        ("[auth]\nmode = 'jwt'\njwt_algorithm = 'none'", &["CONFIG_INVALID", "EdDSA"]),
        ("[node]\nadvertise = 'http://u:secret@h:1'", &["CONFIG_INVALID"]),
        ("[auth]\ntokens_file = 't'", &["CONFIG_CONFLICT", "auth.mode = \"tokens\""]),
        ("[tls]\nmode = 'external'\ncert = 'c'", &["CONFIG_CONFLICT", "tls.mode = \"files\""]),
        ("[node]\nlisten = '127.0.0.1'", &["CONFIG_INVALID", "HOST:PORT"]),
        ("[node]\nlisten = '127.0.0.1:8079'", &["CONFIG_CONFLICT", "port of their own"]),
        ("[node]\nlisten = '0.0.0.0:8080'", &["CONFIG_OPEN_DOOR", "node.listen"]),
        ("[node]\nadmin_listen = '10.0.0.1:8079'", &["CONFIG_OPEN_DOOR", "node.admin_listen"]),
        ("[node]\nlisten = '[::]:8080'\n[tls]\nmode = 'external'", &["CONFIG_OPEN_DOOR"]),
        ("[node]\nlisten = 'db.example:8080'\n[auth]\nmode = 'none'", &["CONFIG_OPEN_DOOR"]),
    ];
    for (file, words) in cases {
        let refusal = wrong(file);
        for word in *words {
            assert!(refusal.contains(word), "{file:?} does not say {word:?}:\n{refusal}");
        }
    }
}

#[test]
fn an_exposed_address_needs_an_explicit_opt_out() {
    let said = "[auth]\nmode = 'none'\n[tls]\nmode = 'external'\n[node]\nlisten = '0.0.0.0:8080'";
    let refusal = wrong(said);
    assert!(refusal.contains("CONFIG_MISSING") && refusal.contains("node.advertise"), "{refusal}");
    load(&format!("{said}\nadvertise = 'http://db.example:8080'"));
}

#[test]
fn behind_a_proxy_a_node_or_gateway_needs_a_written_auth_mode() {
    for proxy in [
        "[tls]\nmode = 'external'\n",
        "[node]\nhosts = ['db.example']\n",
        "[node]\nadvertise = 'https://db.example'\n",
    ] {
        assert!(wrong(proxy).contains("CONFIG_OPEN_DOOR"), "{proxy}");
        let refusal = Config::load_gateway(&sources(proxy)).expect_err(proxy).to_string();
        assert!(refusal.contains("auth.mode"), "{refusal}");
        for auth in ["mode = 'none'", "mode = 'tokens'\ntokens_file = 't'"] {
            let file = format!("{proxy}[auth]\n{auth}");
            load(&file);
            assert!(Config::load_gateway(&sources(&file)).is_ok(), "{file}");
        }
    }
    assert!(wrong(&CLUSTER.replace("localhost", "db.example")).contains("CONFIG_OPEN_DOOR"));
    load("[node]\nhosts = ['localhost']\nadvertise = 'http://127.0.0.1:9000'");
}

#[test]
fn every_default_can_be_read_and_every_key_is_explained() {
    for key in keys::KEYS {
        assert!(key.about.ends_with('.') || key.about.ends_with('?'), "{}", key.path);
    }
    assert!(reference().contains("## [databases.NAME.heal]"));
}

#[test]
fn a_gateway_is_open_to_others_only_behind_tls_and_tokens_or_by_decision() {
    let problems = |file: &str| match Config::load_gateway(&sources(file)) {
        Ok(_) => String::new(),
        Err(problems) => problems.to_string(),
    };
    let open = |rest: &str| problems(&format!("[node]\nlisten = '0.0.0.0:9'\n{rest}"));
    let tls = "[tls]\nmode = 'files'\ncert = 'c.pem'\nkey = 'k.pem'\n";
    let tokens = "[auth]\nmode = 'tokens'\ntokens_file = 't'\n";
    let none = "[auth]\nmode = 'none'\n";
    let proxy = "[tls]\nmode = 'external'\n";
    for refused in ["", tls, tokens, none, proxy, &format!("{tls}{none}")] {
        assert!(open(refused).contains("CONFIG_OPEN_DOOR"), "{refused}");
    }
    for accepted in [[tls, tokens], [proxy, tokens], [proxy, none]] {
        assert_eq!(open(&accepted.concat()), "", "{accepted:?}");
    }
    for here in ["", tls, tokens] {
        assert_eq!(problems(here), "", "{here}");
    }
    assert!(problems("[auth]\nmode = 'tokens'").contains("auth.tokens_file is missing"));
    assert!(problems("[auth]\nmode = 'jwt'").contains("auth.jwt_key is missing"));
    assert!(problems(&format!("{tls}ca = 'x'")).contains("CONFIG_NOT_YET"));
}

const CLUSTER: &str =
    "[cluster]\nmembers = { here = 'http://localhost:1/', b = 'http://b:1', c = 'http://c:1' }\n";

#[test]
fn a_cluster_sets_the_defaults_and_is_shown_as_it_loads() {
    assert!(load(CLUSTER).databases.is_empty(), "it only votes");
    let config = load(&load(&format!("{CLUSTER}[databases.main]")).written.show());
    assert_eq!(config.cluster.unwrap().members["here"], "http://localhost:1");
    assert!(config.databases[0].managed && config.databases[0].acknowledge == Level::Quorum);
    assert_eq!(config.limits.http.forward_wait, Duration::from_secs(5));
}

#[test]
fn a_cluster_that_cannot_work_is_refused() {
    for (file, reason) in [
        (CLUSTER.replace(", c = 'http://c:1'", ""), "needs three voters"),
        (CLUSTER.replace("here", "a"), "does not list this node"),
        (CLUSTER.replace("//c", "//b"), "the same address"),
        (CLUSTER.replace("http://c", "c"), "cluster.members cannot be"),
        ("[cluster]\nlease = '1s'".into(), "neither members nor join"),
        (format!("{CLUSTER}lease = '1ms'"), "between 100ms"),
        (format!("{CLUSTER}join = 'http://b:1'"), "both members and join"),
        (format!("{CLUSTER}[databases.main]\nfollow = ['http://b:1']"), "which node leads"),
        (format!("{CLUSTER}[databases.main]\nbacking = 'sqlite:/shared.db'"), "share no file"),
    ] {
        assert!(wrong(&file).contains(reason), "{}", wrong(&file));
    }
}
