//! The pages of the manual.

use std::collections::BTreeSet;

/// The anchors of a Markdown page: those that GitHub makes of its headings, and those in HTML.
pub fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter_map(|line| line.trim_start_matches('#').strip_prefix(' '));
    let slug = |heading: &str| -> String {
        let kept = heading.to_lowercase().replace(' ', "-");
        kept.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    let ids = page.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    headings.map(slug).chain(ids.map(str::to_owned)).collect()
}
