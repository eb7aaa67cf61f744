//! Which databases run a script.

use std::time::{Duration, Instant};

use syncline_api::client::{Client, DatabaseList, Endpoint};
use syncline_base::codes;
use syncline_engine::DatabaseEntry;

use crate::cli::database::arguments::RunArgs;
use crate::cli::database::list::ensure_not_doubted;
use crate::cli::exit::{Exit, Failure};

const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Patterns in which `*` stands for any text. There is at least one.
pub(crate) struct Selection(Vec<String>);

impl Selection {
    pub fn of(arguments: &RunArgs, endpoint: &Endpoint) -> Result<Selection, Failure> {
        let patterns = if arguments.all { vec!["*".into()] } else { arguments.patterns.clone() };
        match (&endpoint.database, patterns.is_empty()) {
            (None, false) => Ok(Selection(patterns)),
            (Some(name), true) => Ok(Selection(vec![name.clone()])),
            (None, true) => {
                let message = "the command names no databases";
                let hint = "add --match 'PREFIX*' or --all";
                Err(Failure::new(Exit::Usage, codes::DATABASE_MISSING, message, hint))
            }
            (Some(name), false) => {
                let message = format!("the command names {name:?}, but also has --match or --all");
                let hint = "to select several databases, end the URL after the port and leave --database out";
                Err(Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, &message, hint))
            }
        }
    }

    /// A list that has every database that matches. Waits up to `within` for the node to confirm that.
    pub async fn list(&self, client: &Client, within: Duration) -> Result<DatabaseList, Failure> {
        let began = Instant::now();
        loop {
            let (list, evidence) = client.list_with_evidence(self.prefix(), false).await?;
            // Databases that are named in full need no manager.
            if self.0.iter().all(|pattern| list.databases.iter().any(|it| it.name == *pattern)) {
                return Ok(list);
            }
            match ensure_not_doubted(&evidence, Exit::Usage) {
                Err(_) if began.elapsed() < within => tokio::time::sleep(RETRY_EVERY).await,
                checked => return checked.map(|()| list),
            }
        }
    }

    /// The dropped databases that match, and could come back without the script.
    pub async fn dropped(&self, client: &Client) -> Result<Vec<String>, Failure> {
        let dropped = client.dropped_databases(self.prefix()).await?.databases;
        Ok(dropped.into_iter().map(|entry| entry.name).filter(|name| self.has(name)).collect())
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| matches(pattern, name))
    }

    /// What all chosen names begin with.
    fn prefix(&self) -> &str {
        match &self.0[..] {
            [only] => only.split_once('*').map_or(only, |(prefix, _)| prefix),
            _ => "",
        }
    }

    /// Fails if a pattern matches nothing, because it is probably mistyped.
    pub fn choose(&self, databases: Vec<DatabaseEntry>) -> Result<Vec<String>, Failure> {
        let mut names: Vec<String> = databases.into_iter().map(|entry| entry.name).collect();
        for pattern in &self.0 {
            if !names.iter().any(|name| matches(pattern, name)) {
                let message = format!("no database matches {pattern:?}");
                let hint = "`syncline database list` shows those on which the token has a scope";
                return Err(Failure::new(Exit::Usage, codes::DATABASE_UNKNOWN, &message, hint));
            }
        }
        names.retain(|name| self.has(name));
        Ok(names)
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(name) = name.strip_prefix(prefix) else { return false };
    let Some(mut name) = name.strip_suffix(suffix) else { return false };
    for part in middle.split('*') {
        let Some((_, after)) = name.split_once(part) else { return false };
        name = after;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name, expected) in [
            ("t_1", "t_1", true),
            ("t_1", "t_10", false),
            ("t_*", "t_", true),
            ("t_*", "at_1", false),
            ("*_eu", "t_eu", true),
            ("*_eu", "t_eu1", false),
            ("ab*ba", "aba", false),
            ("a*b*c*d", "a1b2c3d", true),
            ("a*b*c*d", "a1c2b3d", false),
            ("*", "main", true),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }
}
