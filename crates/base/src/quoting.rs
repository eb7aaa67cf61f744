//! Writes the shell commands that messages propose.
//!
//! Names come from other people's files and databases, and an operator pastes a hint into a shell. So every proposed
//! command or option that contains run-time text is built by [`command`]. A value has to pass two readers:
//!
//! | reader | the value has | it is written as |
//! | --- | --- | --- |
//! | the shell | only letters, digits and `_-./:,=@%+` | `zip=TEXT` |
//! | | other visible characters, or none | `'Zip Code=TEXT'` |
//! | | a character that [cannot be shown](needs_escape) | `"$(printf 'Zip\012Code=TEXT')"` |
//! | the program | a leading `-` | `--site=-x`, or `-- -x` at the end |
//! | | the option's own separator | `'"net, EUR",tax'`: see [`list`] and [`items`] |
//!
//! The result is one line without control characters or backticks, so escaping it for a terminal does not change it.
//!
//! Left out: NUL, which no argument can contain; paths that are not UTF-8; the shells of Windows. A value that ends with a
//! newline needs `$'…'` of POSIX.1-2024. An older shell reads a different value there, but runs nothing.

use std::fmt::Display;

/// Replaces each `{}` of `template` with a value, quoted for a POSIX shell.
///
/// A `{}` directly after `--option ` is that option's value. Any other `{}` that begins a word is an operand, and only the
/// last operand may begin with `-`.
pub fn command(template: &'static str, values: &[&dyn Display]) -> String {
    debug_assert_eq!(template.matches("{}").count(), values.len(), "{template}");
    let mut parts = template.split("{}");
    let mut before = parts.next().unwrap_or_default();
    let mut line = before.to_owned();
    let mut last_operand = String::new();
    for (value, after) in values.iter().zip(parts) {
        let value = value.to_string();
        let previous_word = before.strip_suffix(' ').and_then(|text| text.rsplit(' ').next());
        match previous_word.filter(|_| value.starts_with('-')) {
            None => line += &word(&value),
            Some(previous) => {
                line.pop();
                if previous.starts_with("--") {
                    line += &format!("={}", word(&value));
                } else {
                    last_operand += &format!(" -- {}", word(&value));
                }
            }
        }
        line += after;
        before = after;
    }
    line + &last_operand
}

/// A path as a value for [`command`], which no program takes for an option.
pub fn path(path: impl AsRef<std::path::Path>) -> String {
    let text = path.as_ref().display().to_string();
    if text.starts_with('-') { format!("./{text}") } else { text }
}

fn word(text: &str) -> String {
    // zsh expands a leading `=`.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(needs_escape) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    // A command substitution drops the newlines at its end.
    let body = text.trim_end_matches('\n');
    let newlines = r"$'\n'".repeat(text.len() - body.len());
    let mut format = String::new();
    for c in body.chars() {
        let is_special = c == '%' || (c == '-' && format.is_empty());
        if c == ' ' || (is_plain(c) && !is_special) {
            format.push(c);
        } else {
            format.extend(c.to_string().bytes().map(|byte| format!("\\{byte:03o}")));
        }
    }
    format!("\"$(printf '{format}')\"{newlines}")
}

fn is_plain(c: char) -> bool {
    c.is_alphanumeric() || "_-./:,=@%+".contains(c)
}

/// Whether single quotes do not suffice. Output escapes control characters, and invisible ones may hide or reorder what
/// the operator reads. Backticks delimit commands in messages. A backslash is special between them, and in fish.
fn needs_escape(c: char) -> bool {
    let is_invisible = matches!(c, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}');
    c.is_control() || is_invisible || (c.is_whitespace() && c != ' ') || c == '`' || c == '\\'
}

/// The value of an option that takes a comma-separated list. [`items`] reads it back.
pub fn list(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let names: Vec<String> = names.into_iter().map(|name| item(name.as_ref(), ',')).collect();
    names.join(",")
}

/// The items of a list that has been split at every comma.
pub fn items(pieces: &[impl AsRef<str>]) -> Vec<String> {
    let pieces: Vec<&str> = pieces.iter().map(AsRef::as_ref).collect();
    let mut rest = &pieces[..];
    let mut items = Vec::new();
    while !rest.is_empty() {
        let (item, count) = first_item(rest, ',');
        items.push(item);
        rest = &rest[count..];
    }
    items
}

/// Puts a name in double quotes, as in CSV, if it could not be read back from before a `separator`.
pub fn item(name: &str, separator: char) -> String {
    if needs_double_quotes(name, separator) {
        format!("\"{}\"", name.replace('"', "\"\""))
    } else {
        name.to_owned()
    }
}

/// The first item of a text that has been split at every `separator`, and the number of pieces that it spans.
///
/// Double quotes count only where [`item`] writes them. So `"a"` names a table that has quotes in its name.
pub fn first_item(pieces: &[&str], separator: char) -> (String, usize) {
    let unquoted = |count: usize| {
        let text = pieces[..count].join(&separator.to_string());
        let name = text.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\"");
        (item(&name, separator) == text).then_some((name, count))
    };
    let quoted = pieces[0].starts_with('"').then(|| (1..=pieces.len()).find_map(unquoted));
    quoted.flatten().unwrap_or_else(|| (pieces[0].to_owned(), 1))
}

fn needs_double_quotes(name: &str, separator: char) -> bool {
    name.contains(separator) || name.starts_with('"')
}

/// Escapes control characters, including line ends.
pub fn printable(text: &str) -> String {
    let one = |c: char| match c.is_control() {
        true => c.escape_debug().to_string(),
        false => c.to_string(),
    };
    text.chars().map(one).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use syncline_test_kit::random::Random;
    use syncline_test_kit::tier::sized;

    #[rustfmt::skip]
    const PIECES: &[&str] = &[
        "a", "7", "ß", "名", "€", " ", "'", "\"", "\\", "`", "$", "$HOME", "$(echo ran)", "`echo ran`", "!", "!!", "*", "?",
        "[a-z]", "{a,b}", "{}", "&", "|", ";", "<", "(", ")", "#", "~", "-", "--", "=", ",", "%", "%s", "\\n", "\n", "\r",
        "\t", "\u{1}", "\u{1b}", "\u{7f}", "\u{9b}", "\u{a0}", "\u{202e}",
    ];

    fn name(random: &mut Random) -> String {
        (0..random.below(6)).map(|_: usize| random.pick(PIECES)).collect()
    }

    /// Runs `lines`, in which `show` prints its arguments. Returns the arguments of each call.
    fn arguments(shell: &str, lines: &[String]) -> Vec<Vec<String>> {
        let dir = tempfile::tempdir().unwrap();
        let script = format!(
            "show() {{ printf '%s\\0' \"$@\" END >&3; }}\nexec 3>&1\n{}\n",
            lines.join("\n")
        );
        std::fs::write(dir.path().join("script"), script).unwrap();
        let output = Command::new(shell).arg("script").current_dir(&dir).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{shell}");
        let text = String::from_utf8(output.stdout).unwrap();
        let calls = text.split_terminator("END\0");
        calls.map(|call| call.split_terminator('\0').map(String::from).collect()).collect()
    }

    #[test]
    #[ignore = "it is slower than its neighbours: ./test --ci"]
    fn a_shell_reads_every_value_as_it_was() {
        let mut random = Random::fresh();
        let names: Vec<String> =
            (0..sized(500, 5_000, 50_000)).map(|_| name(&mut random)).collect();
        let lines: Vec<String> =
            names.iter().map(|name| command("show --of {} z", &[name])).collect();
        for line in &lines {
            assert!(!line.contains(|c: char| c.is_control() || c == '`'), "{line:?}");
        }
        // Some people paste the backticks around a command too.
        let wrapped: Vec<String> = lines.iter().map(|line| format!("`{line}`")).collect();
        for (shell, lines) in
            [("sh", &lines), ("sh", &wrapped), ("bash", &lines), ("bash", &wrapped)]
        {
            let calls = arguments(shell, lines);
            assert_eq!(calls.len(), names.len(), "{shell}");
            for ((name, line), call) in names.iter().zip(lines).zip(calls) {
                let joined = format!("--of={name}");
                let expected = if name.starts_with('-') {
                    vec![&*joined, "z"]
                } else {
                    vec!["--of", &**name, "z"]
                };
                if shell == "sh" && name.ends_with('\n') {
                    assert_eq!(call.len(), expected.len(), "{line}");
                } else {
                    assert_eq!(call, expected, "{shell}: {line}");
                }
            }
        }
    }

    #[test]
    fn only_what_needs_quotes_gets_them() {
        for (value, written) in [
            ("Größe=TEXT,b.c", "Größe=TEXT,b.c"),
            ("https://me@host:8080/a%20b", "https://me@host:8080/a%20b"),
            ("s3://b/p?region=x&y", "'s3://b/p?region=x&y'"),
            ("", "''"),
            ("=ls", "'=ls'"),
            ("it's!", r"'it'\''s!'"),
            ("a\u{202e}!", r#""$(printf 'a\342\200\256\041')""#),
        ] {
            assert_eq!(command("x {}", &[&value]), format!("x {written}"));
        }
    }

    #[test]
    fn a_leading_hyphen_does_not_make_an_option() {
        let drain = |node: &str| command("drain URL {} --database {} --undo", &[&node, &"-d"]);
        assert_eq!(drain("n"), "drain URL n --database=-d --undo");
        assert_eq!(drain("-n 1"), "drain URL --database=-d --undo -- '-n 1'");
        assert_eq!(command("serve -c {}", &[&path("-x/a")]), "serve -c ./-x/a");
    }

    #[test]
    fn a_list_is_read_back_as_it_was() {
        let read = |text: &str| items(&text.split(',').collect::<Vec<_>>());
        let mut random = Random::fresh();
        for _ in 0..sized(5_000, 50_000, 500_000) {
            let mut name =
                || (0..random.below(5)).map(|_: usize| random.pick(&['a', '"', ','])).collect();
            let names: [String; 3] = [name(), name(), name()];
            assert_eq!(read(&list(&names)), names);
        }
        assert_eq!(list(["a b", "net, EUR"]), r#"a b,"net, EUR""#);
        // These named the same tables before lists had quotes.
        assert_eq!(read(r#""a",b"c,"d"#), [r#""a""#, r#"b"c"#, r#""d"#]);
    }
}
