//! No error, warning or help text prints a password, wherever the user has put it.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::{Duration, Instant};

use super::help::all_commands;
use crate::support::ports::Ports;
use crate::support::program::command;
use crate::support::wait_until;

/// Each part of each password has this word, so that a partial leak shows.
const SECRET: &str = "c0ffee";

/// `HOST` and `PORT` stand for a port of the test, on which nothing listens.
const FORMS: &[&str] = &[
    "host=127.0.0.1 port=PORT user=app password=c0ffee dbname=shop",
    "password='c0ffee c0ffee' host=127.0.0.1 port=PORT",
    "host = 127.0.0.1 port = PORT password = c0ffee@c0ffee",
    "Server=HOST;User Id=app;Password=c0ffee c0ffee;Database=shop",
    "Server=HOST;Uid=app;Pwd=c0ffee c0ffee",
    "Driver={PostgreSQL};Server=HOST;Pwd={c0ffee;c0ffee}",
    "jdbc:postgresql://HOST/shop?user=app&password=c0ffee",
    "jdbc:sqlserver://HOST;user=app;password=c0ffee@c0ffee",
    "app:c0ffee@tcp(HOST)/shop",
    "app:c0ffee' c0ffee@tcp(HOST)/shop",
    "app:c0ffee@HOST/shop",
    "postgress://app:c0ffee@HOST/shop",
    "postgres:/app:c0ffee@HOST/shop",
    "postgres//app:c0ffee@HOST/shop",
    "postgres://app:c0ffee@HOST/shop",
    "postgres://app:c0ffee@c0ffee@HOST/shop",
    "postgres://app:c0ffee@c0ffee/c0ffee@HOST/shop",
    "postgres://app:c0ffee c0ffee@HOST/shop",
    "postgres://app@HOST/shop?password=c0ffee&sslmode=nonsense",
    "mysql://app:c0ffee/c0ffee@HOST/shop",
    "mysql://app:c0ffee#c0ffee@HOST/shop",
    "mysql://app:c0ffee?c0ffee@HOST/shop",
    "http://app:c0ffee@c0ffee?c0ffee@HOST",
    "https://c0ffee@HOST",
    "libsql://HOST?authToken=c0ffee",
    "postgres://HOST/shop?user=app&pasword=c0ffee",
    "postgres://HOST/shop?user=app&pass%77ord=c0ffee",
    "postgres://app@HOST/shop?sslmode=require#token=c0ffee",
    "host=127.0.0.1 port=PORT password=c0ffee&c0ffee=c0ffee",
    "app:c0ffee@HOST//shop",
    "app/c0ffee@HOST/shop",
    "password='c0ffee c0ffee'",
    "user=app password='c0ffee c0ffee'",
];

struct Terminal {
    folder: tempfile::TempDir,
    ports: Ports,
}

impl Terminal {
    fn new() -> Terminal {
        Terminal { folder: tempfile::tempdir().unwrap(), ports: Ports::reserve(1) }
    }

    fn fill(&self, text: &str) -> String {
        let address = self.ports.address(0);
        text.replace("HOST", &address.to_string()).replace("PORT", &address.port().to_string())
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.path().join(name), self.fill(text)).unwrap();
    }

    /// All that a command prints. One that keeps trying is ended after its first messages.
    fn run(&self, arguments: &[&str], variables: &[(String, &str)]) -> String {
        let log = self.folder.path().join("output");
        let file = File::create(&log).unwrap();
        let mut program = command(&[]);
        program.args(arguments.iter().map(|it| self.fill(it))).current_dir(&self.folder);
        program.envs(variables.iter().map(|(name, value)| (name, self.fill(value))));
        for key in ["LISTEN", "ADMIN_LISTEN"] {
            program.env(format!("SYNCLINE__NODE__{key}"), "127.0.0.1:0");
        }
        program.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file);
        let mut child = program.spawn().unwrap();
        let began = Instant::now();
        wait_until("it ends or repeats", || {
            let has_spoken = log.metadata().unwrap().len() > 0;
            child.try_wait().unwrap().is_some()
                || (has_spoken && began.elapsed() > Duration::from_secs(1))
        });
        child.kill().unwrap();
        child.wait().unwrap();
        fs::read_to_string(log).unwrap()
    }

    fn assert_hidden(&self, arguments: &[&str]) -> String {
        let said = self.run(arguments, &[]);
        assert!(!said.is_empty() && !said.contains(SECRET), "{arguments:?}: {said}");
        said
    }
}

/// A value with which the command gets past its parser.
fn filler(argument: &clap::Arg) -> String {
    if let Some(choice) = argument.get_possible_values().first() {
        return choice.get_name().into();
    }
    let value = match argument.get_id().as_str() {
        "url" | "a" | "b" => "http://HOST",
        "keep_for" => "1d",
        "scopes" => "main:read",
        _ => "1",
    };
    value.into()
}

/// The command with `value` for `target`, and with the arguments that it needs besides.
fn line_with(path: &str, command: &clap::Command, target: &clap::Arg, value: &str) -> Vec<String> {
    let mut words: Vec<String> = path.split_whitespace().map(String::from).collect();
    let mut last = Vec::new();
    let mut precedes = target.is_positional();
    for argument in command.get_arguments() {
        let is_target = argument.get_id() == target.get_id();
        precedes &= !is_target;
        if !(is_target || argument.is_required_set() || (precedes && argument.is_positional())) {
            continue;
        }
        let value = if is_target { value.into() } else { filler(argument) };
        match argument.get_long() {
            Some(flag) => words.push(format!("--{flag}={value}")),
            None if argument.is_last_set() => last = vec!["--".into(), value],
            None => words.push(value),
        }
    }
    [words, last].concat()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_argument_of_any_command_is_repeated_with_its_password() {
    let terminal = Terminal::new();
    // Either form of secret must be hidden. No server has this scheme, so no command waits for one.
    let value = "postgress://app:c0ffee@HOST/shop password=c0ffee";
    for (path, command) in all_commands() {
        for argument in command.get_arguments().filter(|it| it.get_action().takes_values()) {
            let line = line_with(&path, &command, argument, value);
            terminal.assert_hidden(&Vec::from_iter(line.iter().map(String::as_str)));
        }
    }
}

#[test]
fn no_help_shows_the_value_of_a_variable() {
    let terminal = Terminal::new();
    let mut tested = 0;
    for (path, command) in all_commands() {
        let names = command.get_arguments().filter_map(clap::Arg::get_env);
        let variables: Vec<_> = names.map(|it| (it.to_str().unwrap().into(), SECRET)).collect();
        if !variables.is_empty() {
            let line: Vec<_> = path.split_whitespace().chain(["--help"]).collect();
            let help = terminal.run(&line, &variables);
            assert!(help.contains("[env: ") && !help.contains(SECRET), "{path}: {help}");
            tested += 1;
        }
    }
    assert!(tested > 20, "{tested}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_form_of_an_address_shows_its_password() {
    let terminal = Terminal::new();
    for form in FORMS {
        assert!(terminal.assert_hidden(&[form]).contains("unrecognized subcommand"));
        assert!(terminal.assert_hidden(&["diff", "a", "b", form]).contains("unexpected argument"));
        terminal.assert_hidden(&["diff", form, "b.db", "--json"]);
        terminal.assert_hidden(&["status", form]);
        terminal.assert_hidden(&["backup", "list", form]);
        let log = terminal.assert_hidden(&["serve", "--log-format", "json", "-c", form]);
        serde_json::from_str::<serde_json::Value>(&log).expect(&log);
    }
    let own_token = format!("slt_{}", SECRET.repeat(10));
    for word in ["--password=c0ffee", "SYNCLINE_TOKEN=c0ffee", "eyJhbGc.c0ffee.c0ffee", &own_token]
    {
        terminal.assert_hidden(&["diff", "a", "b", word]);
    }
}

#[test]
fn text_without_a_secret_is_printed_as_it_is() {
    let terminal = Terminal::new();
    for text in [
        "postgres://app@db1:5432/shop",
        "http://db1:8080 or postgres://app@db1/shop",
        "mysql://USER:PASSWORD@db1/shop",
        "sqlite:me@home.db",
        "users:mail='me@example.org'",
        "UPDATE users SET password = new.password",
        "CREATE TABLE t (token CHECK(token=lower(token)), password CHECK(1 OR password=''), b DEFAULT '')",
        "kafka://db1?cert=a.pem&key=b.pem",
    ] {
        let said = terminal.run(&["diff", "a", "b", text], &[]);
        assert!(said.contains(text), "{said}");
    }
}

#[test]
fn an_error_in_a_file_names_its_line_and_does_not_quote_it() {
    let terminal = Terminal::new();
    for line in [
        "a = 'c0ffee",
        "a = c0ffee",
        "aa = 'c0ffee'",
        "tables = 'postgres://app:c0ffee@HOST/shop'",
        "'postgres://app:c0ffee@HOST/shop' = 1",
    ] {
        terminal.write("syncs.toml", &format!("[[sync]]\n{line}\nb = 'b.db'\n"));
        let said = terminal.assert_hidden(&["sync", "-c", "syncs.toml"]);
        assert!(said.contains("syncs.toml: line 2: "), "{said}");
        terminal.write("node.toml", &format!("[auth]\n{line}\n"));
        let said = terminal.assert_hidden(&["config", "check", "-c", "node.toml"]);
        assert!(said.contains("node.toml:2"), "{said}");
    }
}

/// `sync -c` repeats both addresses with each failure.
#[test]
fn a_sync_that_keeps_trying_does_not_show_its_source() {
    let terminal = Terminal::new();
    let syncs = FORMS.iter().map(|form| format!("[[sync]]\na = {form:?}\nb = 'b.db'\n"));
    terminal.write("syncs.toml", &String::from_iter(syncs));
    assert!(terminal.assert_hidden(&["sync", "-c", "syncs.toml"]).contains("trying again"));
}

/// A key that has passed through a variable often loses its line ends. The parser then quotes it as a list of bytes.
#[test]
fn a_private_key_on_one_line_is_not_quoted() {
    let terminal = Terminal::new();
    terminal.write("key.pem", "-----BEGIN PRIVATE KEY----- c0ffee -----END PRIVATE KEY-----\n");
    terminal.write("node.toml", "[tls]\nmode = 'files'\ncert = 'key.pem'\nkey = 'key.pem'\n");
    let said = terminal.assert_hidden(&["serve", "-c", "node.toml"]);
    let bytes = format!("{:?}", SECRET.as_bytes());
    assert!(said.contains("key.pem") && !said.contains(bytes.trim_matches(['[', ']'])), "{said}");
}
