//! What the pages tell people to write must work: configurations, command lines, links.
//!
//! `tests/manual` runs the `console` blocks and checks their output.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{CommandFactory, Parser};
use syncline_cli::cli::Cli;
use syncline_cli::config::{Config, Sources};

use crate::support::markdown::anchors;
use crate::support::ports::Ports;
use crate::support::program::{PROGRAM, exit_and_text};
use crate::support::wait_until;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The pages at the top of the repository, everything below `docs/`, and the scenarios.
fn pages() -> Vec<(PathBuf, String)> {
    let top = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md"];
    let mut files = Vec::from(top.map(|name| root().join(name)));
    let mut folders = vec![root().join("docs"), root().join("tests/manual/scenarios")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "md") {
                files.push(path);
            }
        }
    }
    files.into_iter().map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// The fenced blocks of a language.
fn blocks<'a>(text: &'a str, language: &str) -> Vec<&'a str> {
    let open = format!("```{language}\n");
    let parts = text.split(open.as_str()).skip(1);
    parts.map(|part| part.split("\n```").next().unwrap_or_default()).collect()
}

/// Loads every block of a language; how many there are.
fn load(
    language: &str,
    as_what: fn(&Sources<'_>) -> Result<Config, syncline_cli::config::Problems>,
) -> usize {
    let mut checked = 0;
    for (path, text) in pages() {
        for block in blocks(&text, language) {
            let sources = Sources {
                file: Some((path.display().to_string(), block.into())),
                environment: Vec::new(),
                flags: Vec::new(),
                host: "docs".into(),
                read: &|file| match file.extension() {
                    Some(extension) if extension == "token" => Ok("secret".into()),
                    _ => Err(std::io::ErrorKind::NotFound.into()),
                },
            };
            if let Err(problems) = as_what(&sources) {
                panic!("{}:\n{block}\n{problems}", path.display());
            }
            checked += 1;
        }
    }
    checked
}

#[test]
fn every_configuration_in_the_docs_is_accepted() {
    assert!(load("toml", Config::load) >= 3);
    assert!(load("gateway", Config::load_gateway) >= 1);
}

#[test]
fn every_file_of_syncs_in_the_docs_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let url = dir.path().join("a.url");
    fs::write(&url, "postgres://u@h/d").unwrap();
    let mut checked = 0;
    for (path, text) in pages() {
        for block in blocks(&text, "sync") {
            let file = dir.path().join("sync.toml");
            let here = block.replace("/etc/syncline/warehouse.url", url.to_str().unwrap());
            fs::write(&file, here).unwrap();
            let count = syncline_cli::cli::check_sync_file(&file);
            assert!(count.is_ok_and(|n| n > 0), "{}:\n{block}", path.display());
            checked += 1;
        }
    }
    assert!(checked > 0, "none was found");
}

/// The arguments after the program's name, if the line runs this program.
fn invocation(line: &str) -> Option<Vec<String>> {
    let starts =
        ["syncline ", "./target/release/syncline ", "cargo run -- ", "cargo run --release -- "];
    let rest = starts.iter().find_map(|start| line.trim().strip_prefix(start))?;
    Some(words(rest).into_iter().take_while(|word| !ends_arguments(word)).collect())
}

/// Whether the word begins a pipe, a redirection, a comment or the next command.
fn ends_arguments(word: &str) -> bool {
    word.starts_with(['|', '>', '<', '&', '#']) || word.starts_with("2>")
}

/// The command lines of a page. Those of `console` blocks that depend on variables are left to `tests/manual`.
fn command_lines(page: &str) -> Vec<String> {
    let page = page.replace("\\\n", " ");
    let lines = |language| blocks(&page, language).into_iter().flat_map(str::lines);
    let typed = lines("console").filter_map(|line| line.strip_prefix("$ "));
    let exports = ["export SYNCLINE_URL=", "export SYNCLINE_ENDPOINT="];
    let typed = typed.take_while(|line| !exports.iter().any(|export| line.contains(export)));
    lines("sh").chain(typed.filter(|line| !line.contains('$'))).map(str::to_owned).collect()
}

/// Splits as a shell would, as far as the docs go: spaces and quotes, up to a semicolon.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, ';') => break,
            (None, ' ') => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[test]
fn every_command_line_in_the_docs_is_understood() {
    let mut checked = 0;
    for (path, text) in pages() {
        for line in command_lines(&text) {
            let Some(arguments) = invocation(&line) else { continue };
            let arguments = std::iter::once("syncline".to_string()).chain(arguments);
            if let Err(e) = Cli::try_parse_from(arguments) {
                // `--help` and `--version` are reported as errors too, but for standard output.
                assert!(!e.use_stderr(), "{}: {line}\n{e}", path.display());
            }
            checked += 1;
        }
    }
    assert!(checked >= 15, "only {checked} command lines were found");
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    for (path, text) in pages() {
        for (at, _) in text.match_indices("](") {
            let target = text[at + 2..].split(')').next().unwrap_or_default();
            if target.contains("://") {
                continue;
            }
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let there =
                if file.is_empty() { path.clone() } else { path.parent().unwrap().join(file) };
            assert!(there.exists(), "{} links to {target}, which is not there", path.display());
            if !anchor.is_empty() {
                let headings = anchors(&fs::read_to_string(there).unwrap());
                assert!(headings.contains(anchor), "{}: no heading for {target}", path.display());
            }
        }
    }
}

/// The pages below `docs/`, named relative to that folder.
fn manual() -> impl Iterator<Item = (String, String)> {
    pages().into_iter().filter_map(|(path, text)| {
        Some((path.strip_prefix(root().join("docs")).ok()?.display().to_string(), text))
    })
}

/// The text without the parts from each `open` to the next `close`.
fn without(mut text: &str, open: &str, close: &str) -> String {
    let mut kept = String::new();
    while let Some((before, inside)) = text.split_once(open) {
        kept += before;
        text = inside.split_once(close).map_or("", |(_, after)| after);
    }
    kept + text
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Guide,
    Reference,
    Generated,
    Internals,
}

fn kind_of(name: &str, text: &str) -> Kind {
    match name.split('/').next().unwrap() {
        _ if text.contains("\n*Generated from ") => Kind::Generated,
        "internals" => Kind::Internals,
        "reference" | "upgrades" => Kind::Reference,
        _ => Kind::Guide,
    }
}

#[test]
fn the_index_lists_the_manual_and_contributing_lists_the_internals() {
    let index = fs::read_to_string(root().join("docs/README.md")).unwrap();
    let contributing = fs::read_to_string(root().join("CONTRIBUTING.md")).unwrap();
    for (name, text) in manual().filter(|(name, _)| name != "README.md") {
        let kind = kind_of(&name, &text);
        let belongs_there = kind != Kind::Internals;
        assert_eq!(index.contains(&format!("]({name})")), belongs_there, "{name} in the index");
        if kind == Kind::Internals {
            assert!(contributing.contains(&format!("](docs/{name})")), "{name} in CONTRIBUTING.md");
        }
    }
}

/// Counts as `wc -w` does, so commands, output and hidden set-up count too.
fn word_count(text: &str) -> usize {
    text.split_whitespace().count()
}

#[test]
fn a_whole_guide_takes_at_most_ten_minutes_to_read() {
    const WORDS_PER_MINUTE: usize = 200;
    for (name, text) in manual() {
        // Nobody reads the runbook from top to bottom.
        if kind_of(&name, &text) == Kind::Guide && name != "runbook.md" {
            let words = word_count(&text);
            assert!(words <= 10 * WORDS_PER_MINUTE, "{name} has {words} words");
        }
    }
}

#[test]
fn the_manual_stays_short() {
    let in_pages = |kinds: &[Kind]| -> usize {
        let chosen = manual().filter(|(name, text)| kinds.contains(&kind_of(name, text)));
        chosen.map(|(_, text)| word_count(&text)).sum()
    };
    let in_file = |name| word_count(&fs::read_to_string(root().join(name)).unwrap());
    let written = in_pages(&[Kind::Guide, Kind::Reference]) + in_file("README.md");
    for (what, words, limit) in [
        ("the guides", in_pages(&[Kind::Guide]), 40_000),
        ("the hand-written pages", written, 86_753), // Their length in 0.5.0.
        ("the changelog", in_file("CHANGELOG.md"), 3_500),
    ] {
        assert!(words <= limit, "{what}: {words} words, at most {limit}");
    }
}

#[test]
fn only_the_pages_on_upgrading_mention_older_releases() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).unwrap();
    let older: Vec<_> = changelog
        .lines()
        .filter(|line| line.starts_with("## "))
        .flat_map(version_numbers)
        .filter(|version| *version != env!("CARGO_PKG_VERSION"))
        .collect();
    assert!(older.contains(&"0.1.0"), "{older:?}");

    // The generated pages describe the setting and the error that exist for upgrades.
    let exempt = [
        "README.md",
        "operate/upgrade.md",
        "upgrades/",
        "internals/formats.md",
        "reference/config.md",
        "reference/errors.md",
    ];
    let mut mentions = Vec::new();
    for (name, text) in manual() {
        if exempt.iter().any(|start| name.starts_with(start)) {
            continue;
        }
        for line in without(&text, "```", "```").lines() {
            // In "`package` 0.2.0", the version is that package's.
            let is_ours = |version: &str| !line.contains(&format!("` {version}"));
            if version_numbers(line).any(|version| older.contains(&version) && is_ours(version)) {
                mentions.push(format!("{name}: {line}"));
            }
        }
    }
    assert!(mentions.is_empty(), "move these to docs/upgrades:\n{}", mentions.join("\n"));
}

fn version_numbers(line: &str) -> impl Iterator<Item = &str> {
    let numbers = line.split(|c: char| c != '.' && !c.is_ascii_digit());
    numbers.map(|number| number.trim_matches('.')).filter(|number| number.split('.').count() == 3)
}

#[test]
fn the_help_lists_each_command_once_in_a_group() {
    let (code, help) = exit_and_text(&["--help"]);
    assert_eq!(code, 0);
    assert!(help.contains("\nRecover:\n  held "), "{help}");
    for command in Cli::command().get_subcommands() {
        let line = format!("  {:<9}  {}\n", command.get_name(), command.get_about().unwrap());
        assert_eq!(help.matches(&line).count(), 1, "{line}in\n{help}");
    }
}

/// Runs the block as a whole, because `tests/manual` would wait for each node between the lines.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_example_of_the_readme_works_when_it_is_pasted() {
    use std::os::unix::process::CommandExt;
    use std::process::{Child, Command};

    use rustix::process::{Pid, Signal, kill_process_group};

    /// Ends the shell and its nodes, also if the test fails.
    struct Shell(Child);
    impl Drop for Shell {
        fn drop(&mut self) {
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
            let _ = self.0.wait();
        }
    }

    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let example = blocks(&readme, "sh").into_iter().find(|block| block.contains("syncline serve"));
    let mut script = format!("{}\nwait", example.unwrap());
    let ports = Ports::reserve(4);
    for (index, port) in (0..).zip([8080, 8079, 8180, 8179]) {
        script =
            script.replace(&format!("127.0.0.1:{port} "), &format!("{} ", ports.address(index)));
    }

    let folder = tempfile::tempdir().unwrap();
    let output = folder.path().join("output");
    let programs = Path::new(PROGRAM).parent().unwrap().display();
    let mut bash = Command::new("bash");
    bash.args(["-ec", script.as_str()]).env_clear().env("TMPDIR", folder.path());
    bash.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
    // In place of the default ports. The follower's flags outrank these.
    bash.env("SYNCLINE__NODE__LISTEN", ports.address(0).to_string());
    bash.env("SYNCLINE__NODE__ADMIN_LISTEN", ports.address(1).to_string());
    bash.stdout(fs::File::create(&output).unwrap()).process_group(0);
    let mut shell = Shell(bash.spawn().unwrap());

    wait_until("the example and its nodes end", || shell.0.try_wait().unwrap().is_some());
    let printed = fs::read_to_string(output).unwrap();
    assert!(shell.0.wait().unwrap().success() && printed.contains("\nAda\n"), "{printed}");
}

#[test]
fn the_readme_names_the_three_commands_and_when_not_to_use_it() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    for part in [
        "cargo run -- demo quorum --for",
        "cargo install",
        "./test",
        "When Syncline is the wrong tool",
        "Apache-2.0",
    ] {
        assert!(readme.contains(part), "README.md misses {part:?}");
    }
}
