//! The structure that the compiler cannot see: the layers within a crate, rings of files, and the pages that map both.
//!
//! It reads text, not syntax, and leaves out tests and macros.

mod imports;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::sources::{self, Source, raw_string_end, string_end};
use crate::support::repository;

/// Stands for a crate's modules that no row names. They may name each other.
const OTHERS: &str = "*";

/// The modules of a crate, in rows from the bottom up. A module names only those in the rows below its own.
const LAYERS: &[(&str, &[&str])] = &[
    (
        "base",
        &[
            "error mutex test_hooks uptime",
            "codes quantity quoting backoff spelling progress max_delete",
            "buffers background pacing reloading wire_error finding",
            "runtime",
            "change",
            "net functions sqlite_format",
        ],
    ),
    ("protocol", &["acknowledge heal merge order"]),
    ("transport", &["added_field", "queue", OTHERS]),
    (
        "engine",
        &[
            "sql options",
            "state",
            "replica",
            "read write follow",
            "database",
            "readers leader coordination",
            "relay writers mirror",
            "backup held",
            "local_only",
            "roles inspect",
            "application",
            "cluster",
        ],
    ),
    (
        "sync",
        &[
            "endpoint",
            "sides event display",
            "pair",
            "options contention compare",
            "record give_way",
            "limit report",
            "memory",
            "job",
            "find site",
            "guard",
            "schema write",
            "diff",
            "polling log",
            "repeat",
        ],
    ),
    ("api", &[OTHERS, "client"]),
    ("cli", &["config", "exit text", "import", "cli"]),
];

/// The text with comments and string literals blanked out, line by line as it was.
fn code_only(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skip = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |i| i + 2)
        } else if let Some(end) = raw_string_end(rest) {
            end
        } else if c == '"' {
            string_end(rest)
        } else if rest.starts_with("'\"'") {
            3
        } else {
            0
        };
        let (gone, kept) = if skip == 0 { ("", c.len_utf8()) } else { (&rest[..skip], skip) };
        match skip {
            0 => out.push(c),
            _ => out.extend(gone.chars().filter(|c| *c == '\n')),
        }
        rest = &rest[kept..];
    }
    out
}

/// `crates/engine/src/write/mod.rs` is `engine`, `write`.
fn module_of(path: &str) -> imports::Module {
    let (package, file) = path.split_once("src/").unwrap();
    let name = package.strip_prefix("crates/").map_or("syncline", |it| it.trim_end_matches('/'));
    let parts = file.trim_end_matches(".rs").split('/').filter(|it| !["lib", "mod"].contains(it));
    std::iter::once(name).chain(parts).map(String::from).collect()
}

fn graph_of(files: Vec<Source>) -> imports::Graph {
    let files: Vec<_> = files.into_iter().map(|file| (module_of(&file.path), file.text)).collect();
    imports::graph(&files)
}

fn invented_graph(files: &[(&str, &str)]) -> imports::Graph {
    let source = |(path, text): &(&str, &str)| Source {
        path: format!("crates/{path}"),
        text: text.to_string(),
    };
    graph_of(files.iter().map(source).collect())
}

/// The row of a file, and the name under which it stands there. A crate's root has none, nor has a crate without layers.
fn place(file: &imports::Module) -> Option<(usize, &str)> {
    let (_, rows) = LAYERS.iter().find(|(name, _)| *name == file[0])?;
    let module = file.get(1)?.as_str();
    let find = |name| {
        let row = rows.iter().position(|row| row.split(' ').any(|it| it == name))?;
        Some((row, name))
    };
    let place = find(module).or_else(|| find(OTHERS));
    assert!(place.is_some(), "give {}::{module} a row in LAYERS", file[0]);
    place
}

fn violations(graph: &imports::Graph) -> Vec<String> {
    let mut found = Vec::new();
    for (from, edges) in graph {
        let Some(mine) = place(from) else { continue };
        for (to, names) in edges {
            if place(to).is_some_and(|theirs| theirs != mine && theirs.0 >= mine.0) {
                found.push(format!("{} names {names:?} of {}", from.join("/"), to.join("/")));
            }
        }
    }
    found
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_module_names_only_modules_below_it() {
    let graph = graph_of(sources::product());
    for (name, rows) in LAYERS {
        let has_imports = graph.iter().any(|(file, edges)| file[0] == *name && !edges.is_empty());
        assert!(has_imports, "no import was found in {name}");
        for module in rows.iter().flat_map(|row| row.split(' ')).filter(|it| *it != OTHERS) {
            assert!(graph.keys().any(|file| *file == [*name, module]), "{name} has no {module}");
        }
    }
    let wrong = violations(&graph);
    assert!(wrong.is_empty(), "layers are broken:\n{}", wrong.join("\n"));
}

#[test]
fn a_violation_is_seen() {
    for (file, text, expected) in [
        ("base/src/error.rs", "use crate::{change::Value, net::{A, B}};", 2),
        ("base/src/functions/mod.rs", "fn f() { crate::net::connect() }", 1),
        ("base/src/functions/uuid.rs", "use super::super::net::Line;", 1),
        ("base/src/functions/mod.rs", "use crate::change::Value;", 0),
        ("base/src/error.rs", "// crate::net::Line\nconst S: &str = \"crate::net::Line\";", 0),
        ("base/src/error.rs", "const Q: char = '\"'; use crate::net::Line;", 1),
        ("sync/src/endpoint/mod.rs", "use crate::Job;", 1),
        ("sync/src/write/mod.rs", "use crate::Job;", 0),
    ] {
        let graph = invented_graph(&[
            ("base/src/change/mod.rs", ""),
            ("base/src/net/mod.rs", ""),
            ("sync/src/lib.rs", "mod job; pub use job::Job;"),
            ("sync/src/job.rs", ""),
            (file, text),
        ]);
        assert_eq!(violations(&graph).len(), expected, "{file}: {text}");
    }
}

/// The files below `folder` whose code contains `text`, named from that folder.
fn files_with(text: &str, folder: &str) -> Vec<String> {
    let files = sources::below(folder).into_iter();
    let found = files.filter(|file| code_only(&file.text).contains(text));
    found.map(|file| file.path[folder.len() + 1..].to_owned()).collect()
}

/// Cargo lets every file of a crate use a dependency that only a part of the crate should know.
#[test]
fn a_dependency_stays_in_its_part_of_a_crate() {
    assert_eq!(files_with("syncline_protocol", "crates/store/src"), ["sqlite/merge_tables.rs"]);
    assert_eq!(files_with("syncline_store", "crates/transport/src/queue"), [""; 0]);
}

/// A method call needs no import, so the test of the layers would not see these.
#[test]
fn the_shared_folders_of_the_engine_do_not_ask_for_the_preset() {
    for folder in ["database", "read", "write", "follow", "replica", "sql"] {
        for question in ["is_managed()", "merge_state()", "replication.writers", "Ship::"] {
            let askers = files_with(question, &format!("crates/engine/src/{folder}"));
            assert!(askers.is_empty(), "{question} in {folder}: {askers:?}");
        }
    }
}

/// A commit that is sealed anywhere else would skip the admission and the acknowledgement.
#[test]
fn the_engine_seals_commits_only_on_the_commit_path() {
    let expected = ["write/commit.rs", "write/run.rs"];
    assert_eq!(files_with(".commit_unit(", "crates/engine/src"), expected);
}

/// Files that import each other in a ring can only be understood together. Three of them still fit in one's head.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_ring_has_more_than_three_files() {
    let graph = graph_of(sources::product());
    let mut report = String::new();
    for ring in imports::rings(&graph).iter().filter(|ring| ring.len() > 3) {
        report += &format!("a ring of {} files:\n", ring.len());
        for from in ring {
            for (to, names) in graph[*from].iter().filter(|(to, _)| ring.contains(to)) {
                report += &format!("  {} -> {} {names:?}\n", from.join("/"), to.join("/"));
            }
        }
    }
    assert!(report.is_empty(), "{report}");
}

#[test]
fn a_ring_is_seen() {
    let sizes = |last: &str| {
        let graph = invented_graph(&[
            ("store/src/x/mod.rs", "pub use a::A; pub(crate) use d::{D as Last};"),
            ("store/src/x/a.rs", "use super::b::{self, B};"),
            ("store/src/x/b.rs", "fn f() { crate::x::c::g() }"),
            ("store/src/x/c.rs", "use crate::x::Last;"),
            ("store/src/x/d.rs", last),
        ]);
        imports::rings(&graph).iter().map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(sizes("use super::A;"), [4]);
    assert_eq!(sizes("use super::c; fn f() { c::g() }"), [2]);
    assert_eq!(sizes("// super::A\npub use super::A;"), [0; 0]);
}

/// The compiler's memory, and the wait after an edit, grow with the size of a crate.
#[test]
fn no_crate_has_more_than_60_000_lines() {
    for name in sources::crates() {
        let files = sources::below(&format!("crates/{name}/src"));
        let lines: usize = files.iter().map(|file| file.text.lines().count()).sum();
        assert!(lines <= 60_000, "{name} has {lines} lines of product code");
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(repository(path)).expect(path)
}

/// The other crates that a crate's manifest depends on.
fn dependencies(name: &str) -> BTreeSet<String> {
    let manifest: toml::Table = read(&format!("crates/{name}/Cargo.toml")).parse().unwrap();
    let all = manifest["dependencies"].as_table().unwrap().keys();
    all.filter_map(|it| it.strip_prefix("syncline-")).map(String::from).collect()
}

#[test]
fn the_map_draws_the_dependencies_of_the_crates() {
    let page = read("ARCHITECTURE.md");
    let (_, rest) = page.split_once("```text\n").unwrap();
    let (drawing, _) = rest.split_once("```").unwrap();
    let mut drawn = BTreeMap::<String, BTreeSet<String>>::new();
    for line in drawing.lines() {
        let mut names = line.split_whitespace().filter(|it| *it != "→").map(String::from);
        drawn.insert(names.next().unwrap(), names.collect());
    }
    let real = sources::crates().into_iter().map(|name| (name.clone(), dependencies(&name)));
    assert_eq!(drawn, real.collect::<BTreeMap<_, _>>());
}

#[test]
fn the_map_and_the_internals_name_paths_that_exist() {
    let internals = fs::read_dir(repository("docs/internals")).unwrap();
    let pages = internals.map(|entry| entry.unwrap().path()).chain([repository("ARCHITECTURE.md")]);
    let is_path = |text: &&str| ["crates/", "src/", "tests/"].iter().any(|it| text.starts_with(it));
    let mut checked = 0;
    for page in pages {
        for path in fs::read_to_string(&page).unwrap().split('`').filter(is_path) {
            assert!(repository(path).exists(), "{} names {path}", page.display());
            checked += 1;
        }
    }
    assert!(checked >= 100, "only {checked} paths were found");
}

#[test]
fn the_walkthrough_names_functions_that_exist() {
    let page = read("docs/internals/walkthrough.md");
    let stops: Vec<_> = page.lines().filter(|line| line.starts_with("| `")).collect();
    assert!(!stops.is_empty());
    for stop in stops {
        let quoted: Vec<_> = stop.split('`').collect();
        assert!(read(quoted[1]).contains(&format!("fn {}(", quoted[3])), "{stop}");
    }
}
