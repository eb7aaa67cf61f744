//! Makes text from a site safe to store and to print.

const MAX_TEXT_BYTES: usize = 300;

/// Cuts text from a site to a fixed length. Replaces characters that could move the cursor or reorder a line.
pub fn bounded(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        if out.len() + c.len_utf8() > MAX_TEXT_BYTES {
            out.push('…');
            break;
        }
        let reorders = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        out.push(if c.is_control() || reorders { ' ' } else { c });
    }
    out
}
