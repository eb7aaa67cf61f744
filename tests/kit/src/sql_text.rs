//! Random pieces of SQLite's SQL, for tests of tokenizers.

use crate::random::Random;

/// Fragments that mean something outside comments and quotes, separated by `|`.
const FRAGMENTS: &str = ";|;|'|\"|`|[|]|--|/*|*/|/|*|-|\\|\n|\r\n|\r| |\x0c|\u{a0}|é|(|)|; END;|\
                         \n.quit\n|\nDELETE FROM t;\n|;CREATE TRIGGER |;EXPLAIN CREATE TEMP TRIGGER ";

/// A few of the fragments.
pub fn noise(random: &mut Random) -> String {
    let fragments: Vec<_> = FRAGMENTS.split('|').collect();
    (0..random.below(7)).map(|_| random.pick(&fragments)).collect()
}

/// White space or a comment.
pub fn gap(random: &mut Random) -> String {
    match random.below(5) {
        0 => format!("/*{}*/", noise(random).replace("*/", "* /")),
        1 => format!(" --{}\n", noise(random).replace('\n', "")),
        _ => random.pick(&[" ", "\n", "\r\n", "\t", "\x0c", " \x0b", " \u{feff}"]).to_owned(),
    }
}

/// A name, bare or in any of the four kinds of quotes.
pub fn name(random: &mut Random) -> String {
    match random.pick(&["", "[", "'", "\"", "`"]) {
        "" => random.pick(&["a$b", "\u{a0}", "\u{2003}a", "a\u{feff}", "€", "_é"]).to_owned(),
        "[" => format!("[{}]", noise(random).replace(']', "")),
        quote => format!("{quote}{}{quote}", noise(random).replace(quote, &quote.repeat(2))),
    }
}
