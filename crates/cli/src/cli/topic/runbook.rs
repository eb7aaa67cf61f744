//! The sections of the runbook, as text for a terminal.

use super::wrapped;

const RUNBOOK: &str = include_str!("../../../embedded/runbook.md");

pub(super) struct Section {
    heading: &'static str,
    body: &'static str,
}

pub(super) fn sections() -> impl Iterator<Item = Section> {
    let parts = RUNBOOK.split("\n## ").skip(1).filter_map(|part| part.split_once('\n'));
    parts.map(|(heading, body)| Section { heading, body: body.trim() })
}

impl Section {
    pub fn anchor(&self) -> String {
        self.heading.to_lowercase().replace(' ', "-")
    }

    /// A section names the codes for which it gives the instructions in its first paragraph.
    pub fn is_about(&self, code: &str) -> bool {
        self.body.split("\n\n").next().is_some_and(|first| first.contains(&format!("`{code}`")))
    }

    pub fn plain_text(&self) -> String {
        let mut out = format!("\n{}\n{}\n", self.heading, "-".repeat(self.heading.len()));
        // Prose and fenced code take turns.
        for (index, part) in self.body.split("```").enumerate() {
            if index % 2 == 0 {
                out += &prose(part);
            } else {
                out += "\n";
                out.extend(part.trim_end().lines().skip(1).map(|line| format!("    {line}\n")));
            }
        }
        if out.contains("(docs/") {
            out += "\nThe paths refer to the manual, which the Debian package installs in /usr/share/doc/syncline.\n";
        }
        out
    }
}

fn prose(markdown: &str) -> String {
    let mut out = String::new();
    for paragraph in markdown.split("\n\n").map(str::trim).filter(|it| !it.is_empty()) {
        let text = without_links(paragraph.trim_start_matches("### ")).replace("**", "");
        out += "\n";
        for item in items(&text) {
            let indented_break = format!("\n{}", " ".repeat(marker_width(&item)));
            out += &wrapped(&item).trim_end().replace('\n', &indented_break);
            out += "\n";
        }
    }
    out
}

/// Splits a paragraph before each item of a list.
fn items(paragraph: &str) -> Vec<String> {
    let mut items: Vec<String> = Vec::new();
    for line in paragraph.lines().map(str::trim) {
        match items.last_mut() {
            Some(item) if marker_width(line) == 0 => *item += &format!(" {line}"),
            _ => items.push(line.to_owned()),
        }
    }
    items
}

/// The width of the "- " or "1. " that begins an item of a list, or else 0.
fn marker_width(line: &str) -> usize {
    let first = line.split(' ').next().unwrap_or_default();
    let is_number = first.strip_suffix('.').is_some_and(|it| it.parse::<u8>().is_ok());
    if first == "-" || is_number { first.len() + 1 } else { 0 }
}

/// Writes `[text](target)` as the text, followed by the page's path.
fn without_links(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((before, rest)) = text.split_once("](") {
        let (before, label) = before.rsplit_once('[').unwrap_or((before, ""));
        let (target, after) = rest.split_once(')').unwrap_or((rest, ""));
        let page = target.split('#').next().filter(|page| !page.is_empty()).unwrap_or("runbook.md");
        out += &format!("{before}{label} (docs/{page})");
        text = after;
    }
    out + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_reads_as_plain_text() {
        let body = "The `[log]` is **full**, see [the\nlimits](reference/limits.md#log).\n\n\
                    1. Stop\n   the node.\n2. Run:\n\n```sh\nsyncline verify\n```\n\nThat is all.";
        let text = Section { heading: "Full", body }.plain_text();
        let expected = "\nFull\n----\n\nThe `[log]` is full, see the limits (docs/reference/limits.md).\n\n\
                        1. Stop the node.\n2. Run:\n\n    syncline verify\n\nThat is all.\n\nThe paths refer";
        assert!(text.starts_with(expected), "{text}");
    }
}
