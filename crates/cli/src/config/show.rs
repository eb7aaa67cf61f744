//! Renders `config show` and the reference page.

use std::fmt::Write as _;

use syncline_base::net::{Address, redact};

use super::keys::{FOREIGN_KEYS, KEYS, Key, Kind, MERGE, TEMPLATE_FOREIGN_KEYS, expand};
use super::raw::{Raw, RawConfig, Setting};
use super::typed::split_list;

impl RawConfig {
    /// Renders the settings as loadable TOML, with the origin of each value. Secrets are hidden.
    pub fn show(&self) -> String {
        let lines = expand(self.databases()).filter_map(|(key, path)| self.line(key, &path));
        render(&lines.collect::<Vec<_>>())
    }

    /// Section, assignment and setting of a key, if it has a value.
    fn line(&self, key: &Key, path: &str) -> Option<(String, String, Setting)> {
        // In TOML, `merge` is either a word or a section.
        let is_section = key.path == MERGE && self.get(&format!("{path}.default")).is_some();
        let setting = self.get(path).filter(|_| !is_section)?;
        let (section, name) = path.rsplit_once('.')?;
        let mut assignment = format!("{name} = {}", shown(key, &setting.raw));
        // Loading this default from a file would make it explicit, which lets DROP TABLE cascade.
        if [FOREIGN_KEYS, TEMPLATE_FOREIGN_KEYS].contains(&key.path) && !self.is_explicit(path) {
            assignment.insert_str(0, "# ");
        }
        Some((section.into(), assignment, setting.clone()))
    }
}

fn render(lines: &[(String, String, Setting)]) -> String {
    let width = lines.iter().map(|(_, text, _)| text.chars().count()).max().unwrap_or(0).min(48);
    let mut out = String::new();
    let mut current = "";
    for (section, assignment, setting) in lines {
        if section != current {
            let gap = if current.is_empty() { "" } else { "\n" };
            let _ = writeln!(out, "{gap}[{section}]");
            current = section;
        }
        let _ = writeln!(out, "{assignment:<width$}  # {}", setting.origin);
    }
    out
}

/// Renders a value in its TOML type (the environment and flags supply only strings), without secrets.
fn shown(key: &Key, raw: &Raw) -> String {
    match (key.kind, raw) {
        (Kind::Backing, Raw::Text(path)) if path.starts_with("sqlite:") => {
            format!("{:?}", redact(path))
        }
        (Kind::Backing | Kind::Url | Kind::Queue, Raw::Text(url)) => {
            format!("{:?}", Address::new(url))
        }
        (Kind::Rules, Raw::Table(rules)) => {
            toml::Value::from(rules.iter().cloned().collect::<std::collections::BTreeMap<_, _>>())
                .to_string()
        }
        _ if key.secret => "\"(hidden)\"".into(),
        (Kind::Bool | Kind::Count, Raw::Text(text)) => text.clone(),
        (Kind::List, Raw::Text(text)) => format!("{:?}", split_list(text)),
        (_, Raw::Text(text)) => format!("{:?}", redact(text)),
        _ => raw.to_string(),
    }
}

/// The page `docs/reference/config.md`.
pub fn reference() -> String {
    let mut out = String::from(HEAD);
    let mut current = String::new();
    for key in KEYS {
        let (section, name) = key.path.rsplit_once('.').unwrap_or(("", key.path));
        if section != current {
            current = section.into();
            let title = section.replace('*', "NAME");
            let _ = writeln!(
                out,
                "\n## [{title}]\n\n| key | value | default | meaning |\n| --- | --- | --- | --- |"
            );
        }
        let default = key.default.map(|d| format!("`{}`", quoted(key.kind, d))).unwrap_or_default();
        let file = if key.secret { format!(" Also `{name}_file`.") } else { String::new() };
        let about = key.about.replace('|', "\\|");
        let _ = writeln!(out, "| `{name}` | {} | {default} | {about}{file} |", kind(key.kind));
    }
    out
}

fn quoted(kind: Kind, default: &str) -> String {
    match kind {
        Kind::Bool | Kind::Count => default.into(),
        Kind::List => format!("{:?}", split_list(default)),
        _ => format!("{default:?}"),
    }
}

fn kind(kind: Kind) -> String {
    match kind {
        Kind::Text => "text".into(),
        Kind::Path => "path".into(),
        Kind::Address => "`HOST:PORT`".into(),
        Kind::Url => "`http(s)://HOST:PORT`".into(),
        Kind::Bool => "true, false".into(),
        Kind::Count => "number".into(),
        Kind::Duration => "duration".into(),
        Kind::Size => "size".into(),
        Kind::Choice(words) => {
            words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
        }
        Kind::List => "list of texts".into(),
        Kind::Members => "`{ NAME = \"URL\" }`".into(),
        Kind::Acknowledge => "level".into(),
        Kind::Queue => "URL".into(),
        Kind::Rules => "`{ \"TABLE.COLUMN\" = \"RULE\" }`".into(),
        Kind::Backing => "`sqlite:PATH`".into(),
    }
}

const HEAD: &str = r#"# Configuration

*Generated from the code (`crates/cli/src/config/keys.rs`); a test keeps it current.*

`syncline serve -c FILE` reads a TOML file. Every key has a default; without a file a node is the
writer of one database `main` in `--data-dir`. `syncline config check -c FILE` reports everything
that is wrong with a file, each with its line and what to write instead; `syncline config show -c
FILE` prints the resolved values, with their origins and secrets hidden.

- Unknown keys are errors, and the nearest known key is named.
- Durations are written `"250ms"`, `"40s"`, `"5m"`, `"24h"`, `"7d"`; sizes `"64KiB"`, `"8MiB"`, `"10GiB"`.
  A duration above 100 years, a size above 1,024 TiB and a count above a billion count as those limits.
- The environment overrides the file: `SYNCLINE__NODE__LISTEN` is `node.listen`,
  `SYNCLINE__DATABASES__MAIN__HEAL__CHECK_EVERY` is `databases.main.heal.check_every`. Flags of the
  command line override both.
- A secret can also be given as `KEY_file`, the path of a file that holds it. That file is [read again](../operate/security.md#renewing-secrets) when it changes.
- Relative paths are relative to the working directory, or with `node.relative_to = "file"` to the file; `backing` is relative to `node.data_dir`.
- An address that other machines can reach is refused without authentication and TLS, unless
  `auth.mode = "none"` and `tls.mode = "external"` are set explicitly.

A writer and a reader of one database on one machine, two files:

```toml
[node]
name = "writer"
data_dir = "/srv/syncline/writer"
listen = "127.0.0.1:8080"
admin_listen = "127.0.0.1:8079"

[databases.main]
role = "writer"
backing = "sqlite:/srv/syncline/main.db"
```

```toml
[node]
name = "reader-1"
data_dir = "/srv/syncline/reader-1"
listen = "127.0.0.1:8090"
admin_listen = "127.0.0.1:8089"

[databases.main]
role = "reader"
backing = "sqlite:/srv/syncline/main.db"
working_copy = "memory"

[databases.main.heal]
check_every = "40s"
full_every = "5m"
```

A `preset` chooses a database's `order`, `acknowledge`, `ship` and `merge`.
[How it works](../start/how-it-works.md) explains these settings and the section `heal`.
"#;
