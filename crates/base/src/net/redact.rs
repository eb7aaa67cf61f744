//! Hides passwords and tokens in a message.
//!
//! A user can type a connection string wherever the program expects a file, a name or a number, and the error then
//! quotes it. So the program redacts each message where it prints it, and code that builds one need not know what it
//! quotes. Where the end of a secret is uncertain, too much is hidden rather than too little.
//!
//! Left out: a password that stands alone, since it looks like any other word.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

pub(super) const HIDDEN: &str = "(hidden)";
/// Hints show the form of an address with these.
const PLACEHOLDERS: [&str; 3] = ["USER", "PASSWORD", "TOKEN"];

/// In each pattern, the first group is the secret. A match without that group is an exception.
const LOGINS: [&str; 6] = [
    // `scheme://user:PASSWORD@host`. The password may contain any of `@/?#`.
    r"://[^\s:/]*:(\S+)@",
    // The same with spaces in the password, which must not be a port that prose follows.
    r#"://[^\s:/@\[]*:(\d*[^\s\d@:/,;.)'"`][^@:/\n]*)@"#,
    // `scheme://TOKEN@host`. Only the users of a database have names.
    r"(?:postgres|postgresql|mysql|mariadb)://|://([^\s:/@]+)@",
    // `user:PASSWORD@host`, after a mistyped scheme or none. An apostrophe means SQL, as in `t:mail='a@b'`.
    r"\bsqlite:[^\s:@]*@|[\w-]:([^\s/'][^\s']*)@",
    // Go's `user:PASSWORD@tcp(host)/db`, which escapes nothing.
    r"\w:(\S(?:[^:\n]|:\S)*)@(?:tcp|unix)\(",
    // Oracle's `user/PASSWORD@host:port`.
    r"(?:^|[\s':])\w+/([^\s/@]+)@[\w.-]+:\d",
];

/// A parameter's value: quoted, in braces, or up to `END`, which [`value_rules`] fills in.
const VALUE: &str = r#"('.*'\S*|\\?".*"\S*|\{.*\}\S*|(?:\\ |\S)+?)(?:END)"#;

/// A value that is no string of SQL. Hints quote schemas, which may compare a column named `token` with a string.
const UNQUOTED_VALUE: &str = r#"(\\?".*"\S*|\{.*\}\S*|(?:\\ |[^\s'])(?:\\ |\S)*?)(?:END)"#;

/// What precedes a secret value, and the form of that value.
const PARAMETERS: [(&str, &str); 5] = [
    // After a parenthesis, it is SQL.
    (
        r"(?:^|[^(\w])\w*(?:pass?wo?r?d|pwd|token|secret|(?:secret|api|access|account)[_-]?key|signature)=",
        UNQUOTED_VALUE,
    ),
    (r"(?:password|pwd)=", r"('(?:\\.|[^'\\])+')"),
    (r"[?&;-](?:password|pwd)=", VALUE),
    (r"[?&;](?:pass|jwt|sig|auth)=", VALUE),
    // Without another keyword, spaces around the `=` mean SQL.
    (
        r"\b(?:host|hostaddr|port|user|dbname|server|data source) *=.*?\b(?:password|pwd) *= *",
        VALUE,
    ),
];

/// A name with an escape, such as `pass%77ord`, may spell anything. After a space or a parenthesis, it is SQL.
const ESCAPED_NAME: (&str, &str) = (r#"(?:^|[?&;#'"])[\w%-]*%[0-9a-f]{2}[\w%-]*="#, VALUE);

/// Secrets that need no `@`, and that do not end as a [`VALUE`] does.
const OTHERS: [&str; 5] = [
    // In ADO and ODBC, a password may contain spaces, and only a `;` ends it.
    r"; *(?:password|pwd) *= *(?:\(hidden\)|(.+?)(?:;|: |$))",
    r"\b(?:password|pwd) *= *([^;=\n]+)[; ](?:host|dbname|user|user id|uid|server|data source|database) *=",
    // An address that was given as a name, and is now a part of a request's URL.
    r"(?:%3A%2F%2F|(?:password|pwd)%3D)(\S+)",
    // Our own tokens, and signed ones.
    r"(slt_[0-9a-f]{16,})",
    r"\b(eyJ[\w-]+\.[\w-]+\.[\w-]*)",
];

static LOGIN_RULES: LazyLock<Vec<Regex>> = LazyLock::new(|| LOGINS.map(compile).into());
/// An `&` ends no value, since it may be a part of a password.
static VALUE_RULES: LazyLock<Vec<Regex>> =
    LazyLock::new(|| value_rules(&[&PARAMETERS[..], &[ESCAPED_NAME]].concat(), r"\s|$"));
/// Backup records store what these leave of a location, so a new rule belongs only in [`VALUE_RULES`].
static RECORDED_RULES: LazyLock<Vec<Regex>> =
    LazyLock::new(|| value_rules(&PARAMETERS, r"&\w+=|\s|$"));

fn value_rules(parameters: &[(&str, &str)], end: &str) -> Vec<Regex> {
    let patterns = parameters.iter().map(|(name, value)| format!("{name}{value}"));
    patterns.map(|it| compile(&it.replace("END", end))).chain(OTHERS.map(compile)).collect()
}

fn compile(pattern: &str) -> Regex {
    let mut builder = RegexBuilder::new(pattern);
    builder.unicode(false).case_insensitive(true).multi_line(true);
    builder.build().expect("the patterns are valid")
}

/// Replaces each password or token in `text` with `(hidden)`.
pub fn redact(text: &str) -> Cow<'_, str> {
    let mut secrets = secret_values(&VALUE_RULES, text);
    if text.contains('@') {
        secrets.extend(find(&LOGIN_RULES, text));
    }
    hide(text, secrets)
}

/// Hides values as backup records do, and leaves the login to the caller.
pub(super) fn redact_as_recorded(text: &str) -> Cow<'_, str> {
    hide(text, secret_values(&RECORDED_RULES, text))
}

fn secret_values(rules: &LazyLock<Vec<Regex>>, text: &str) -> Vec<Range<usize>> {
    // Most commands then never compile the patterns.
    let may_have_one = ["=", "%3", "slt_", "eyJ"].iter().any(|mark| text.contains(mark));
    if may_have_one { find(rules, text) } else { Vec::new() }
}

fn find(rules: &[Regex], text: &str) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    for rule in rules {
        let mut from = 0;
        while let Some(found) = rule.captures_at(text.as_bytes(), from) {
            let secret = found.get(1);
            // What ends one secret may begin the next.
            from = secret.or(found.get(0)).expect("a match has group 0").end();
            let is_real = |it: &[u8]| PLACEHOLDERS.iter().all(|word| word.as_bytes() != it);
            secrets.extend(secret.filter(|it| is_real(it.as_bytes())).map(|it| it.range()));
        }
    }
    secrets
}

/// The ranges may overlap, because all rules see the original text.
fn hide(text: &str, mut secrets: Vec<Range<usize>>) -> Cow<'_, str> {
    if secrets.is_empty() {
        return Cow::Borrowed(text);
    }
    secrets.sort_by_key(|secret| secret.start);
    let mut shown = Vec::new();
    let mut done = 0;
    for secret in secrets {
        if secret.start >= done {
            shown.extend_from_slice(&text.as_bytes()[done..secret.start]);
            shown.extend_from_slice(HIDDEN.as_bytes());
        }
        done = done.max(secret.end);
    }
    shown.extend_from_slice(&text.as_bytes()[done..]);
    Cow::Owned(String::from_utf8_lossy(&shown).into_owned())
}
