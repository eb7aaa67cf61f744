//! `syncline help CODE` and `syncline help ALERT`, for those who have the program but not the manual.
//!
//! Clap keeps its own `help` command, because replacing that would also remove `syncline cluster help`. A topic is
//! looked up only after clap has found no command of that name.

mod alerts;
mod runbook;

use std::ffi::OsString;

use clap::CommandFactory;
use syncline_base::codes::{self, Code};
use syncline_base::error::Retry;
use syncline_base::spelling::distance;

use super::command::Cli;
use super::exit::{Exit, Failure, Outcome};
use super::output::print;
use alerts::Alert;
pub use alerts::reference as alerts_reference;

const LINE_WIDTH: usize = 100;
/// How many letters of a name may be wrong for the name to be proposed.
const MAX_TYPOS: usize = 2;

/// Prints an entry if the program's arguments are `help TOPIC`. Returns None for any other arguments.
pub fn help_on_topic(arguments: impl IntoIterator<Item = OsString>) -> Option<Outcome> {
    let arguments: Vec<_> = arguments.into_iter().collect();
    let [_, command, topic] = &arguments[..] else { return None };
    (command == "help").then(|| print_entry(&topic.to_string_lossy()))
}

fn print_entry(topic: &str) -> Outcome {
    print(&entry(topic).ok_or_else(|| unknown(topic))?)?;
    Ok(Exit::Yes)
}

fn entry(topic: &str) -> Option<String> {
    let wanted = normalized(topic);
    if let Some(code) = codes::ALL.iter().find(|code| normalized(code.name) == wanted) {
        return Some(code_entry(code));
    }
    let spellings = [format!("syncline{wanted}"), wanted];
    let alert = alerts::all().find(|alert| spellings.contains(&normalized(alert.name)))?;
    Some(alert_entry(&alert))
}

/// Drops what varies as people copy or type a name: case and punctuation.
fn normalized(name: &str) -> String {
    name.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect()
}

fn code_entry(code: &Code) -> String {
    let retry = match code.retry {
        Retry::Yes => "yes; nothing has happened, so you can send the same request again",
        Retry::No => "no; the same request will fail again",
        Retry::Unknown => {
            "unknown; the request may have taken effect, so check before you repeat it"
        }
    };
    let mut out = wrapped(&format!("{}: {}", code.name, code.meaning));
    out += "\n";
    out += &wrapped(&format!("Next step: {}", code.hint));
    out += &wrapped(&format!("Retry: {retry}"));
    for section in runbook::sections().filter(|section| section.is_about(code.name)) {
        out += &section.plain_text();
    }
    out
}

fn alert_entry(alert: &Alert) -> String {
    let mut out = wrapped(&format!("{} ({}): {}", alert.name, alert.severity, alert.summary));
    out += "\n";
    out += &wrapped(&alert.description);
    out += &format!("\nFires {}:\n    {}\n", alert.delay(), alert.expression);
    for section in runbook::sections().filter(|section| section.anchor() == alert.anchor) {
        out += &section.plain_text();
    }
    out
}

fn unknown(topic: &str) -> Failure {
    let wanted = normalized(topic);
    let program = Cli::command();
    let commands = program.get_subcommands().map(clap::Command::get_name);
    let mut names: Vec<&str> = commands.collect();
    names.extend(codes::ALL.iter().map(|code| code.name));
    names.extend(alerts::all().map(|alert| -> &str { alert.name }));
    let nearest = names.into_iter().map(|name| (distance(&normalized(name), &wanted), name)).min();
    let hint = match nearest {
        Some((typos, name)) if typos <= MAX_TYPOS => format!("did you mean {name}?"),
        _ if wanted.starts_with("sqlite") => {
            "SQLite's own codes are explained at https://sqlite.org/rescode.html".to_owned()
        }
        _ => "`syncline --help` lists the commands".to_owned(),
    };
    let message = format!("there is no command, error code or alert named {topic}");
    Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, &message, &hint)
}

/// Breaks a paragraph into lines, but never inside backticks, so that a command can be copied.
fn wrapped(paragraph: &str) -> String {
    let mut pieces: Vec<String> = Vec::new();
    for word in paragraph.split_whitespace() {
        match pieces.last_mut() {
            Some(open) if open.matches('`').count() % 2 == 1 => *open += &format!(" {word}"),
            _ => pieces.push(word.to_owned()),
        }
    }
    let mut lines: Vec<String> = Vec::new();
    for piece in pieces {
        match lines.last_mut() {
            Some(line) if line.chars().count() + piece.chars().count() < LINE_WIDTH => {
                *line += &format!(" {piece}");
            }
            _ => lines.push(piece),
        }
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_topic_hides_another() {
        let mut names: Vec<_> = codes::ALL.iter().map(|code| normalized(code.name)).collect();
        names.extend(alerts::all().map(|alert| normalized(alert.name)));
        names.sort();
        let twice: Vec<_> = names.windows(2).filter(|pair| pair[0] == pair[1]).collect();
        assert!(twice.is_empty(), "{twice:?}");
    }

    #[test]
    fn a_command_stays_on_one_line() {
        let text = wrapped(&format!("{} `syncline verify --repair` ends it", "x".repeat(90)));
        assert_eq!(text.lines().nth(1), Some("`syncline verify --repair` ends it"));
    }
}
