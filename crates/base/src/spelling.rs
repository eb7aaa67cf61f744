//! Tells a misspelled name from a different one.

/// In shorter names, one letter is too much of the name to be taken for a slip.
const MIN_LETTERS: usize = 4;

/// Whether somebody who wrote `written` probably meant the table `name`.
///
/// That is so if one letter is wrong, missing, surplus or misplaced, if one name is the plural of the other, or if the name
/// comes with quotes or spaces, or only one has a schema. Names with different digits, such as `log_2023` and `log_2024`, are members of a series.
/// A list with the wrong separator, a schema, or a pattern such as `hr.*`, is a near miss of each table in it.
pub fn is_near_miss(written: &str, name: &str) -> bool {
    if written.split([' ', ';']).any(|item| bare(item) == bare(name)) {
        return true;
    }
    let (written, name) = (bare(written), bare(name));
    if written.strip_suffix(['*', '%']).is_some_and(|start| name.starts_with(start)) {
        return true;
    }
    // As `hr_salaries` for `hr.salaries`.
    if distance(&written, &name) == 1 && written.contains('.') != name.contains('.') {
        return true;
    }
    let (written, name) = match (written.split_once('.'), name.split_once('.')) {
        (None, Some((schema, _))) if schema == written => return true,
        (None, Some((_, table))) => (written, table.to_owned()),
        (Some((_, table)), None) => (table.to_owned(), name),
        _ => (written, name),
    };
    let digits = |text: &str| text.chars().filter(char::is_ascii_digit).collect::<String>();
    let letters = |text: &str| {
        let mut letters: Vec<char> = text.chars().collect();
        letters.sort_unstable();
        letters
    };
    let is_slip = match distance(&written, &name) {
        0 => return true,
        _ if is_plural_of(&written, &name) || is_plural_of(&name, &written) => true,
        1 => true,
        2 => letters(&written) == letters(&name),
        _ => false,
    };
    let length = written.chars().count().max(name.chars().count());
    is_slip && length >= MIN_LETTERS && digits(&written) == digits(&name)
}

/// The English plurals that differ from their singular by more than one letter.
fn is_plural_of(plural: &str, singular: &str) -> bool {
    plural.strip_suffix("es") == Some(singular)
        || plural.strip_suffix("ies").is_some_and(|stem| singular.strip_suffix('y') == Some(stem))
}

fn bare(name: &str) -> String {
    let name = name.trim().to_lowercase().replace(['"', '\'', '`', '[', ']'], "");
    let unqualified = ["public.", "main."].iter().find_map(|schema| name.strip_prefix(schema));
    unqualified.unwrap_or(&name).to_owned()
}

/// The Levenshtein distance.
pub fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let exchange = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = exchange.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}
