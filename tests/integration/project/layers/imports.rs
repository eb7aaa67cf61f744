//! The import graph of the source files, and the rings in it.
//!
//! An edge leads to the file that defines a name, through any re-exports. A `mod` line is no edge, and neither is a
//! `pub use` that the file does not use itself.

use std::collections::{BTreeMap, BTreeSet};

use super::code_only;

/// A crate and a path from its root, such as `["engine", "write", "group"]`.
pub type Module = Vec<String>;

/// For each file, the files that it imports and the names that it takes from them.
pub type Graph = BTreeMap<Module, BTreeMap<Module, BTreeSet<String>>>;

/// The paths in one file, as they are written there.
#[derive(Default)]
struct Paths {
    /// What each name of a `use` stands for.
    aliases: BTreeMap<String, Module>,
    used: Vec<Module>,
}

fn is_word(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphanumeric() || c == '_')
}

/// Words, `::`, and single signs.
fn tokens(code: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let length = if rest.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
        found.push(&rest[..length]);
        rest = rest[length..].trim_start();
    }
    found
}

/// The leaves of a `use` tree, each with the name that it gets.
fn leaves(tree: &[&str]) -> Vec<(String, Module)> {
    let (mut found, mut path, mut prefixes) = (Vec::new(), Module::new(), vec![0]);
    let (mut name, mut renamed) = (None, false);
    for &token in tree.iter().chain(&[","]) {
        match token {
            "::" => {}
            "as" => renamed = true,
            "{" => prefixes.push(path.len()),
            "," | "}" => {
                found.extend(name.take().map(|name| (name, path.clone())));
                prefixes.truncate(prefixes.len() - usize::from(token == "}"));
                path.truncate(prefixes[prefixes.len() - 1]);
                renamed = false;
            }
            "self" if !path.is_empty() => name = path.last().cloned(),
            _ => {
                path.extend((!renamed).then(|| token.to_string()));
                name = Some(token.to_string());
            }
        }
    }
    found
}

fn paths(text: &str) -> Paths {
    let code = code_only(text);
    let tokens = tokens(&code);
    let mut paths = Paths::default();
    let mut at = 0;
    while at < tokens.len() {
        let before = tokens[at.saturating_sub(1)];
        if tokens[at] == "use" && tokens[at + 1] != "<" {
            let end = at + tokens[at..].iter().position(|token| *token == ";").unwrap();
            for (name, path) in leaves(&tokens[at + 1..end]) {
                paths.used.extend((before != "pub" && before != ")").then(|| path.clone()));
                paths.aliases.insert(name, path);
            }
            at = end;
        } else if is_word(tokens[at]) && !["::", ".", "mod", "fn", "in"].contains(&before) {
            let mut path = vec![tokens[at].to_string()];
            while tokens.get(at + 1) == Some(&"::") && is_word(tokens[at + 2]) {
                at += 2;
                path.push(tokens[at].to_string());
            }
            // A lone word in lower case that is not called is a variable.
            let is_item =
                path[0].starts_with(char::is_uppercase) || tokens.get(at + 1) == Some(&"(");
            paths.used.extend((path.len() > 1 || is_item).then_some(path));
        }
        at += 1;
    }
    paths
}

/// The file that defines `path`, as it is written in `module`.
fn resolve(files: &BTreeMap<Module, Paths>, module: &[String], path: &[String]) -> Module {
    let Some((first, rest)) = path.split_first() else { return module.to_vec() };
    let child = [module, &path[..1]].concat();
    let alias = files.get(module).and_then(|paths| paths.aliases.get(first));
    match (first.as_str(), alias) {
        ("crate", _) => resolve(files, &module[..1], rest),
        ("super", _) => resolve(files, &module[..(module.len() - 1).max(1)], rest),
        ("self", _) => resolve(files, module, rest),
        _ if files.contains_key(&child) && !rest.is_empty() => resolve(files, &child, rest),
        (_, Some(alias)) if alias[0] != *first || files.contains_key(&child) => {
            resolve(files, module, &[alias, rest].concat())
        }
        // A module's name alone imports nothing: the paths through it do.
        _ if files.contains_key(&child) => Module::new(),
        _ => module.to_vec(),
    }
}

/// The graph of these files, each given with its text.
pub fn graph(sources: &[(Module, String)]) -> Graph {
    let files: BTreeMap<_, _> =
        sources.iter().map(|(at, text)| (at.clone(), paths(text))).collect();
    let mut graph = Graph::new();
    for (from, paths) in &files {
        let edges = graph.entry(from.clone()).or_default();
        for path in &paths.used {
            let to = resolve(&files, from, path);
            if to != *from && files.contains_key(&to) {
                edges.entry(to).or_default().extend(path.last().cloned());
            }
        }
    }
    graph
}

/// The sets of files in which each imports every other, directly or not.
pub fn rings(graph: &Graph) -> BTreeSet<Vec<&Module>> {
    let reachable = |from| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(file) = next.pop() {
            next.extend(graph[file].keys().filter(|to| seen.insert(*to)));
        }
        seen
    };
    let reach: BTreeMap<_, _> = graph.keys().map(|file| (file, reachable(file))).collect();
    let ring = |file| reach[file].iter().copied().filter(|to| reach[to].contains(file)).collect();
    graph.keys().map(ring).filter(|ring: &Vec<_>| !ring.is_empty()).collect()
}
