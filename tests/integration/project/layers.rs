//! The layers that `ARCHITECTURE.md` and `crates/engine/src/lib.rs` draw: a module names only modules below it.
//!
//! Without this test, two layers begin to import each other at the first hurried change,
//! and from then on neither can be read, tested or replaced alone.
//!
//! It reads text, not syntax: `crate::x`, `crate::{x, y}`, `syncline::x` and `super::` chains that
//! leave a top-level module, outside comments and strings. Left out: names that reach a module
//! through a re-export of a lower one (there are none at the top of `lib.rs`), and macros.

mod imports;

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::repository;

/// From the bottom up. Modules in one row do not name each other.
const LAYERS: &[&[&str]] = &[
    &["error", "test_hooks"],
    &["codes", "quantity", "quoting", "backoff", "spelling", "progress"],
    &["buffers", "background", "pacing", "reloading", "wire_error"],
    &["runtime"],
    &["change"],
    &["net", "functions", "sqlite_format"],
    &["store", "endpoint", "queue"],
    &["protocol", "transport", "sync"],
    &["backup"],
    &["engine"],
    &["api"],
    &["client", "config"],
    &["exit"],
    &["import"],
    &["cli", "allocator"],
    &["main"],
];

/// Which row a top-level module stands in.
fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|row| row.contains(&module))
}

/// Whether `from` may name `to`.
fn allowed(from: &str, to: &str) -> bool {
    from == to || layer(to) < layer(from)
}

/// A name of a top-level module that a file uses.
#[derive(Debug, PartialEq, Eq)]
struct Use {
    line: usize,
    module: String,
}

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

/// Where a raw string that begins here ends.
pub(super) fn raw_string_end(rest: &str) -> Option<usize> {
    let after = rest.strip_prefix('r')?;
    let hashes = after.chars().take_while(|c| *c == '#').count();
    let body = after[hashes..].strip_prefix('"')?;
    let close = format!("\"{}", "#".repeat(hashes));
    let begin = 1 + hashes + 1;
    Some(body.find(&close).map_or(rest.len(), |i| begin + i + close.len()))
}

/// Where the string that begins here ends.
pub(super) fn string_end(rest: &str) -> usize {
    let mut escaped = false;
    for (i, c) in rest.char_indices().skip(1) {
        match c {
            '\\' if !escaped => escaped = true,
            '"' if !escaped => return i + 1,
            _ => escaped = false,
        }
    }
    rest.len()
}

/// The top-level modules that a file at `depth` modules below the crate names.
fn uses(text: &str, depth: usize) -> Vec<Use> {
    let code = code_only(text);
    let mut found = Vec::new();
    for root in ["crate::", "syncline::"] {
        for (at, _) in code.match_indices(root) {
            let before = code[..at].chars().next_back();
            if before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':') {
                continue;
            }
            let line = line_of(&code, at);
            let names = names_after(&code[at + root.len()..]);
            found.extend(names.into_iter().map(|module| Use { line, module }));
        }
    }
    let out = "super::".repeat(depth.max(1));
    for (at, _) in code.match_indices(&out) {
        if code[..at].ends_with("super::") || depth == 0 {
            continue;
        }
        let line = line_of(&code, at);
        let names = names_after(&code[at + out.len()..]);
        let modules = names.into_iter().filter(|name| layer(name).is_some());
        found.extend(modules.map(|module| Use { line, module }));
    }
    found
}

fn line_of(code: &str, at: usize) -> usize {
    code[..at].matches('\n').count() + 1
}

/// The first names of a path: one, or those of a `{…}` group.
fn names_after(rest: &str) -> Vec<String> {
    let word = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let Some(group) = rest.strip_prefix('{') else {
        return vec![word(rest)];
    };
    let mut names = vec![word(group)];
    let mut depth = 0;
    for (i, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => names.push(word(&group[i + 1..])),
            _ => {}
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// Every `.rs` file under `folder`.
pub(super) fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

fn src() -> PathBuf {
    repository("src")
}

fn module_of(file: &Path) -> imports::Module {
    file.strip_prefix(src())
        .unwrap()
        .iter()
        .map(|part| part.to_string_lossy().trim_end_matches(".rs").to_string())
        .filter(|part| part != "mod")
        .collect()
}

/// The top-level module of a file, and how many modules deep the file lies.
fn place(file: &Path) -> (String, usize) {
    let parts = module_of(file);
    (parts[0].clone(), parts.len())
}

/// The imports between the product's files, without tests and their generators.
fn product_graph() -> imports::Graph {
    let is_test = |part: &String| ["tests", "conformance", "random"].contains(&part.as_str());
    let read = |file: &PathBuf| (module_of(file), fs::read_to_string(file).unwrap());
    let mut files: Vec<_> = sources(&src()).iter().map(read).collect();
    files.retain(|(module, _)| !module.iter().any(is_test));
    imports::graph(&files)
}

/// What is wrong with a file's text, one line each.
fn violations(from: &str, depth: usize, text: &str) -> Vec<String> {
    uses(text, depth)
        .into_iter()
        .filter(|used| layer(&used.module).is_some() && !allowed(from, &used.module))
        .map(|used| format!("line {}: {from} names {}", used.line, used.module))
        .collect()
}

#[test]
fn a_module_names_only_modules_below_it() {
    let mut wrong = Vec::new();
    for file in sources(&src()) {
        let (from, depth) = place(&file);
        if from == "lib" {
            continue;
        }
        assert!(layer(&from).is_some(), "{from} has no place in the house: give it one in LAYERS");
        let text = fs::read_to_string(&file).unwrap();
        let name = file.strip_prefix(src()).unwrap().display().to_string();
        wrong.extend(violations(&from, depth, &text).into_iter().map(|v| format!("{name}, {v}")));
    }
    assert!(wrong.is_empty(), "layers are broken:\n{}", wrong.join("\n"));
}

#[test]
fn a_violation_is_seen() {
    let cases: &[(&str, usize, &str, usize)] = &[
        ("change", 2, "use crate::engine::Database;", 1),
        ("change", 2, "use crate::{error::Error, engine::{A, B}, store};", 2),
        ("protocol", 1, "fn f() {\n    crate::sync::fold()\n}", 1),
        ("store", 2, "use super::super::transport::Feed;", 1),
        ("store", 1, "use super::endpoint;", 1),
        ("api", 3, "let _ = syncline_cli::cli::run;", 1),
        ("engine", 2, "use crate::change::Value;\nuse crate::error::Result;", 0),
        ("change", 2, "// crate::engine is above\n/// See [`crate::engine`].", 0),
        ("change", 2, "let s = \"crate::engine\"; let r = r#\"crate::api\"#;", 0),
        ("change", 2, "let q = '\"'; use crate::engine::X;", 1),
        ("engine", 2, "mod tests { use super::super::options; }", 0),
    ];
    for (from, depth, text, expected) in cases {
        let found = violations(from, *depth, text);
        assert_eq!(found.len(), *expected, "{from}: {text:?} gave {found:?}");
    }
    assert_eq!(violations("net", 1, "\n\nuse crate::store;"), ["line 3: net names store"]);
}

/// A contributor opens `ARCHITECTURE.md` first. Its drawing must show every module, in the row that is enforced.
#[test]
fn the_map_draws_the_layers() {
    let page = fs::read_to_string(repository("ARCHITECTURE.md")).unwrap();
    let (_, rest) = page.split_once("```text\n").unwrap();
    let (drawing, _) = rest.split_once("```").unwrap();
    let drawn: Vec<Vec<&str>> =
        drawing.lines().rev().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(drawn, LAYERS);
}

#[test]
fn the_map_names_paths_that_exist() {
    let page = fs::read_to_string(repository("ARCHITECTURE.md")).unwrap();
    let is_path = |text: &&str| text.starts_with("src/") || text.starts_with("tests/");
    let paths: Vec<_> = page.split('`').filter(is_path).collect();
    assert!(!paths.is_empty());
    for path in paths {
        assert!(repository(path).exists(), "ARCHITECTURE.md names {path}");
    }
}

/// The engine's folders from the bottom up, as its map draws them.
const ENGINE: &[&[&str]] = &[
    &["sql", "options"],
    &["state"],
    &["replica"],
    &["read", "write", "follow"],
    &["database"],
    &["readers", "leader", "coordination"],
    &["relay", "writers", "mirror"],
    &["backup", "held"],
    &["local_only"],
    &["roles", "inspect"],
    &["cluster", "application"],
];

#[test]
fn a_folder_of_the_engine_names_only_folders_below_it() {
    let row = |module: &imports::Module| {
        let folder = module.get(1).filter(|_| module[0] == "engine")?;
        let row = ENGINE.iter().position(|row| row.contains(&folder.as_str()));
        Some(row.unwrap_or_else(|| panic!("{folder} has no place: give it one in ENGINE")))
    };
    for (from, edges) in product_graph() {
        let Some(mine) = row(&from) else { continue };
        for (to, names) in edges {
            let is_allowed = row(&to).is_none_or(|theirs| theirs < mine || to[1] == from[1]);
            assert!(is_allowed, "{} names {names:?} of {}", from.join("/"), to.join("/"));
        }
    }
}

/// `src/lib.rs` keeps these for users. Inside the crate they would hide from the layers what a file imports.
#[test]
fn no_file_uses_a_path_that_is_only_kept_for_users() {
    let kept = ["acknowledge", "dial", "heal", "manager", "merge", "order", "ship"];
    for file in sources(&src()).into_iter().filter(|file| !file.ends_with("lib.rs")) {
        let code = code_only(&fs::read_to_string(&file).unwrap());
        let found = kept.iter().find(|name| code.contains(&format!("crate::{name}::")));
        assert_eq!(found, None, "{}", file.display());
    }
}

#[test]
fn the_folders_of_the_protocol_do_not_name_each_other() {
    let folder =
        |module: &imports::Module| module.get(1).filter(|_| module[0] == "protocol").cloned();
    for (from, edges) in product_graph() {
        let Some(mine) = folder(&from) else { continue };
        for (to, names) in edges {
            let is_allowed = folder(&to).is_none_or(|theirs| theirs == mine);
            assert!(is_allowed, "{} names {names:?} of {}", from.join("/"), to.join("/"));
        }
    }
}

/// A method call needs no import, so the test of the layers would not see these.
#[test]
fn the_shared_folders_of_the_engine_do_not_ask_for_the_preset() {
    let questions = ["is_managed()", "merge_state()", "replication.writers", "Ship::"];
    for folder in ["database", "read", "write", "follow", "replica", "sql"] {
        for file in sources(&src().join("engine").join(folder)) {
            let code = code_only(&fs::read_to_string(&file).unwrap());
            let asked = questions.iter().find(|question| code.contains(**question));
            assert_eq!(asked, None, "{}", file.display());
        }
    }
}

/// A commit that is sealed anywhere else would skip the admission and the acknowledgement.
#[test]
fn the_engine_seals_commits_only_on_the_commit_path() {
    let engine = src().join("engine");
    let mut sealers = sources(&engine);
    sealers.retain(|file| code_only(&fs::read_to_string(file).unwrap()).contains(".commit_unit("));
    // The simulation is a test, and has no leader.
    let expected = ["write/commit.rs", "write/run.rs", "writers/merging/simulation.rs"];
    assert_eq!(sealers, expected.map(|file| engine.join(file)));
}

/// Files that import each other in a ring can only be understood together. Three of them still fit in one's head.
#[test]
fn no_ring_has_more_than_three_files() {
    let graph = product_graph();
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
        let files = [
            ("x", "mod a; mod b; mod c; mod d; pub use a::A; pub(crate) use d::{D as Last};"),
            ("x/a", "use super::b::{self, B};"),
            ("x/b", "fn f() { crate::x::c::g() }"),
            ("x/c", "use crate::x::Last;"),
            ("x/d", last),
        ];
        let files =
            files.map(|(at, text)| (at.split('/').map(String::from).collect(), text.into()));
        imports::rings(&imports::graph(&files)).iter().map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(sizes("use super::A;"), [4]);
    assert_eq!(sizes("use super::c; fn f() { c::g() }"), [2]);
    assert_eq!(sizes("// super::A\n#[cfg(test)]\nmod tests { use crate::x::A; }"), [0; 0]);
}

#[test]
fn the_walkthrough_names_functions_that_exist() {
    let page = fs::read_to_string(src().join("../docs/internals/walkthrough.md")).unwrap();
    let stops: Vec<_> = page.lines().filter(|line| line.starts_with("| `")).collect();
    assert!(!stops.is_empty());
    for stop in stops {
        let quoted: Vec<_> = stop.split('`').collect();
        let code = fs::read_to_string(src().join(quoted[1])).unwrap_or_default();
        assert!(code.contains(&format!("fn {}(", quoted[3])), "{stop}");
    }
}
