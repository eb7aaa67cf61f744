//! Finds a password in a file like libpq's `~/.pgpass`, whose lines are `host:port:database:user:password`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Once;

/// The password of the first line that matches these four fields. Like libpq, it ignores a file that others may read.
pub(super) fn look_up(file: &Path, wanted: [&str; 4]) -> Option<String> {
    if file.metadata().ok()?.permissions().mode() & 0o077 != 0 {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!(
                "{} is ignored, because other users may read it; run chmod 600 on it",
                file.display()
            );
        });
        return None;
    }
    find(&std::fs::read_to_string(file).ok()?, wanted)
}

fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    let matches = |fields: &Vec<String>| {
        fields.iter().zip(wanted).all(|(field, it)| field == "*" || field == it)
    };
    let lines = text.lines().filter(|line| !line.starts_with('#')).map(fields);
    lines.filter(matches).find_map(|fields| fields.into_iter().nth(4))
}

/// A backslash escapes the next character.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field) = (Vec::new(), String::new());
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.extend(characters.next()),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_first_matching_line_has_the_password() {
        let text = "# *:*:*:*:no\r\ndb:5432:shop:app\r\ndb:5433:*:app:other\r\ndb:*:shop:app:a\\:b\\\\\r\n*:*:*:*:last";
        assert_eq!(super::find(text, ["db", "5432", "shop", "app"]).unwrap(), "a:b\\");
        assert_eq!(super::find(text, ["db", "5432", "shop", "me"]).unwrap(), "last");
    }
}
