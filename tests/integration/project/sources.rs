//! The product's source files, for the tests that read them.

use std::fs;

use crate::support::repository;

/// Modules that only tests use.
const TEST_MODULES: &[&str] = &["tests", "conformance", "random"];

pub struct Source {
    /// From the root of the repository.
    pub path: String,
    /// Without the unit tests at its end.
    pub text: String,
}

fn entries(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(repository(folder)).expect(folder);
    let mut names: Vec<_> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// The folders of `crates`.
pub fn crates() -> Vec<String> {
    let names = entries("crates");
    assert!(!names.is_empty());
    names
}

/// The files below `folder`, without tests. Fails if there are none, so that no check passes by finding nothing.
pub fn below(folder: &str) -> Vec<Source> {
    let mut files = Vec::new();
    collect(folder, &mut files);
    assert!(!files.is_empty(), "{folder} has no sources");
    files
}

fn collect(folder: &str, files: &mut Vec<Source>) {
    for name in entries(folder) {
        let path = format!("{folder}/{name}");
        if TEST_MODULES.contains(&name.trim_end_matches(".rs")) {
            continue;
        }
        if repository(&path).is_dir() {
            collect(&path, files);
        } else if name.ends_with(".rs") {
            let text = fs::read_to_string(repository(&path)).unwrap();
            let starts = ["#[cfg(test)]\nmod tests {", "#[cfg(test)]\npub(crate) mod tests {"];
            let end = starts.iter().find_map(|start| text.find(start)).unwrap_or(text.len());
            files.push(Source { path, text: text[..end].to_owned() });
        }
    }
}

/// The files of the root package and of all crates.
pub fn product() -> Vec<Source> {
    let mut files = below("src");
    files.extend(crates().iter().flat_map(|name| below(&format!("crates/{name}/src"))));
    files
}

/// Where a raw string that begins here ends.
pub fn raw_string_end(rest: &str) -> Option<usize> {
    let after = rest.strip_prefix('r')?;
    let hashes = after.chars().take_while(|c| *c == '#').count();
    let body = after[hashes..].strip_prefix('"')?;
    let close = format!("\"{}", "#".repeat(hashes));
    let begin = 1 + hashes + 1;
    Some(body.find(&close).map_or(rest.len(), |i| begin + i + close.len()))
}

/// Where the string that begins here ends.
pub fn string_end(rest: &str) -> usize {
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
